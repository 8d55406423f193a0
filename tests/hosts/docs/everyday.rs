//! The procedures for a healthy cluster.

use std::path::Path;

use super::reader::{Hosts, MEMBERS, Reader, assert_contains};
use crate::lab;

/// The members of `docs/etcd.md`.
pub const THREE: [&str; 3] = ["infra0", "infra1", "infra2"];

/// Returns the result of a command on each of the first three hosts.
pub fn on_each(script: &str) -> [String; 3] {
    ["h1", "h2", "h3"].map(|host| lab::on(host, script).trim().to_owned())
}

/// Returns a value for each member that changes whenever the member restarts.
pub fn invocations() -> [String; 3] {
    on_each("systemctl show etcd --property=InvocationID")
}

/// Asserts that each member runs this version of etcd.
pub fn assert_version(reader: &Reader, version: &str) {
    let status = reader.run("quorate etcdctl endpoint status --cluster");
    assert_eq!(status.matches(&format!(", {version}, ")).count(), 3, "{status}");
}

#[test]
#[ignore = "needs the lab"]
fn cluster_is_created_configured_used_and_deleted() {
    let mut reader = Reader::after_quick_start(Hosts::Bare, &MEMBERS[..4]);
    reader.follow_and_apply("etcd.md#change-etcd-flags");
    let has_flags =
        "grep -cE 'QUOTA_BACKEND_BYTES=.?8589934592|LOG_LEVEL=.?debug' /etc/default/etcd";
    assert_eq!(on_each(has_flags), ["1", "1", "2"]);
    connect_clients(&mut reader);
    read_hosts_from_inventories(&mut reader);
    reader.assert_converged(&THREE);

    reader.follow("destroy.md#destroy-a-cluster");
    let remains = "ls -d /var/lib/etcd/member /etc/etcd/*.key /opt/etcd* 2>/dev/null
                   grep -sx etcd /proc/[0-9]*/comm || true";
    assert_eq!(on_each(remains), ["", "", ""]);
}

fn connect_clients(reader: &mut Reader) {
    reader.run("echo '{}' > config.json");
    reader.follow("connect-clients.md#run-etcdctl");
    assert_eq!(reader.value("config"), "{}");
    let endpoints = reader.follow("connect-clients.md#get-the-endpoints");
    assert!(endpoints.ends_with(":2379,https://10.77.0.13:2379"), "{endpoints}");
    reader.follow("connect-clients.md#connect-patroni");
    reader.run("ls patroni/ca.crt patroni/tls.crt patroni/tls.key");
    reader.follow_and_apply("connect-clients.md#keep-clients-off-the-peer-port");

    let connect = "timeout 2 bash -c ': </dev/tcp/10.77.0.11/2379'";
    assert!(lab::succeeds_on("h4", connect));
    on_each("apt-get update && apt-get install -y nftables");
    reader.follow_and_apply("connect-clients.md#restrict-access-with-a-firewall");
    assert!(!lab::succeeds_on("h4", connect));
    reader.terminal.install(&Path::new(&lab::env("LAB_ETCD")).join("3.6.17/etcdctl"));
    assert_contains(&reader.follow("connect-clients.md#issue-a-client-certificate"), "is healthy");
}

/// The inventories list the hosts of `docs/etcd.md`, so no member may restart.
fn read_hosts_from_inventories(reader: &mut Reader) {
    let before = invocations();
    for (section, port) in [
        ("reference/hosts.md#read-terraform-outputs", "null"),
        ("reference/hosts.md#read-an-ansible-inventory", "22"),
    ] {
        reader.follow_and_apply(section);
        let members = r#".objects | with_entries(select(.key | contains("etcd_service")))"#;
        let hosts = format!("{members} | map(.attributes.host | [.user, .address, .port])");
        let hosts = reader.run(&format!("quorate state pull | jq -cM '{hosts}'"));
        let expected = r#"["ops","10.77.0.11",null],["ops","10.77.0.12",PORT],["ops","h3",null]"#;
        assert_contains(&hosts, &expected.replace("PORT", port));
    }
    assert_eq!(invocations(), before);
}

#[test]
#[ignore = "needs the lab"]
fn cluster_gets_new_certificates_and_versions_and_is_restarted() {
    let mut reader = Reader::after_quick_start(Hosts::Bare, &MEMBERS[..3]);
    renew_certificates_and_rotate_the_ca(&mut reader);
    upgrade_and_downgrade(&mut reader);
    restart_and_reboot(&mut reader);
}

fn upgrade_and_downgrade(reader: &mut Reader) {
    reader.follow("etcd.md#upgrade-etcd");
    assert_version(reader, "3.7.4");
    reader.assert_converged(&THREE);
    reader.follow_and_apply("etcd.md#downgrade-etcd");
    assert_version(reader, "3.6.17");
    let build =
        format!("mkdir bin; cp {}/3.6.17/etcd* bin; echo custom >> bin/etcd", lab::env("LAB_ETCD"));
    reader.run(&build);
    reader.follow("software.md#install-a-custom-build");
    let running = "tail -c 7 /proc/$(systemctl show etcd --property=MainPID --value)/exe";
    assert_eq!(on_each(running), ["custom"; 3]);
}

fn restart_and_reboot(reader: &mut Reader) {
    let before = invocations();
    reader.follow("restart-and-reboot.md#restart-members");
    assert!(invocations().iter().all(|invocation| !before.contains(invocation)));
    let boot_ids = || on_each("cat /proc/sys/kernel/random/boot_id");
    let before = boot_ids();
    reader.follow("restart-and-reboot.md#patch-the-operating-system-and-reboot");
    assert!(boot_ids().iter().all(|id| !before.contains(id)));
    reader.assert_converged(&THREE);
}

#[test]
#[ignore = "needs the lab"]
fn members_are_added_removed_replaced_and_rebuilt() {
    let mut reader = Reader::after_quick_start(Hosts::Bare, &MEMBERS);
    reader.follow_and_apply("etcd.md#add-a-member-scale-up");
    reader.assert_converged(&["infra0", "infra1", "infra2", "infra3", "infra4"]);
    reader.follow_and_apply("etcd.md#remove-a-member-scale-down");
    reader.assert_converged(&THREE);
    lab::on("h4", "ls -d /var/lib/etcd/member-*");

    lab::lab(&["off", "h2"]);
    reader.follow_and_apply("etcd.md#replace-a-failed-member");
    reader.assert_converged(&["infra0", "infra2", "infra3"]);
    let id = |reader: &Reader| reader.run("quorate etcdctl member list | grep infra0");
    let before = id(&reader);
    reader.follow("etcd.md#rebuild-a-member");
    assert_ne!(id(&reader), before);
    reader.assert_converged(&["infra0", "infra2", "infra3"]);
}

fn renew_certificates_and_rotate_the_ca(reader: &mut Reader) {
    let certificates = || on_each("openssl x509 -in /etc/etcd/member.crt -noout -text");
    let before = certificates();
    reader.follow("certificates.md#renew-certificates");
    let after = certificates();
    assert!(after[0] != before[0] && after[1..] == before[1..]);
    reader.follow_and_apply("certificates.md#add-subject-alternative-names-sans");
    certificates().iter().for_each(|text| assert_contains(text, "DNS:etcd.example.org"));

    for (trusted, issuer) in [("2", "etcd-ca"), ("2", "etcd-ca-2027"), ("1", "etcd-ca-2027")] {
        reader.step("certificates.md#rotate-the-ca");
        reader.run("quorate apply");
        assert_eq!(on_each("grep -c BEGIN /etc/etcd/ca.crt"), [trusted; 3]);
        let issuer = format!("Issuer: CN = {issuer}\n");
        certificates().iter().for_each(|text| assert_contains(text, &issuer));
        reader.assert_converged(&THREE);
    }
}
