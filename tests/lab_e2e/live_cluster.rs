//! Apply is safe for the cluster as it is now: after it has changed since the plan, while binaries
//! and keys change, and when data is missing.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use crate::cluster::{self, Client};
use crate::lab::{self, HOSTS};
use crate::traffic::Traffic;
use crate::workspace::{self, Workspace};

const APPLY: [&str; 2] = ["apply", "-auto-approve"];
const PLAN: [&str; 2] = ["plan", "-detailed-exitcode"];
const INPUTS: &str = "  # inputs\n";
/// Makes `/var/lib/etcd` a separate file system, without which the host still boots.
const MOUNT: &str = "mkdir -p /srv/disk /var/lib/etcd && \
    echo '/srv/disk /var/lib/etcd none bind,nofail 0 0' >> /etc/fstab && \
    systemctl daemon-reload && mount /var/lib/etcd";

/// Returns the configuration of three members that systemd runs from Debian's package.
pub fn packaged() -> Workspace {
    lab::reset();
    let workspace = Workspace::new();
    workspace.edit("etcd-static-pod", "etcd-systemd");
    workspace.edit("  kubernetes_version = \"1.34.3\"\n", INPUTS);
    workspace
}

pub fn client() -> Client {
    let paths = ["ca.crt", "member.crt", "member.key"].map(|name| format!("/etc/etcd/{name}"));
    Client::with(HOSTS[0].0, paths)
}

fn partition(state: &str) {
    for [a, b] in [["h1", "h2"], ["h1", "h3"], ["h2", "h3"]] {
        lab::lab(&["part", a, b, state]);
    }
}

fn put_keys(client: &Client) {
    for key in 0..5 {
        assert!(client.run(HOSTS[0].2, &["put", &format!("key{key}"), "x"]).status.success());
    }
}

fn has_keys(client: &Client) -> bool {
    client.keys("key").iter().filter(|key| !key.is_empty()).count() == 5
}

/// Writes to a member's log without a certificate: etcd logs the server name of a failed handshake.
fn inject_log_line(host: &str, address: &str, text: &str) {
    let mut openssl = lab::operator("openssl");
    openssl.args(["s_client", "-connect", &format!("{address}:2379"), "-servername", text]);
    openssl.output().unwrap();
    let is_logged = format!("journalctl -u etcd | grep -qF \"{text}\"");
    lab::on(host, &format!("timeout 10 sh -c 'until {is_logged}; do sleep 0.1; done'"));
}

/// Makes the configuration install a release of the lab, labeled with a version.
fn use_binaries(workspace: &Workspace, release: &str, label: &str) {
    let source = format!("{}/{release}/etcd", lab::env("LAB_ETCD"));
    fs::copy(source, workspace.work().join("etcd")).unwrap();
    workspace.add(&format!("locals {{\n  label = {label:?}\n}}\n"));
}

/// Applies a configuration that must fail, and checks that clients notice nothing.
fn assert_fails_harmlessly(workspace: &Workspace, client: &Client, cause: &str) {
    let failed = workspace.run(&APPLY).expect_exit(3);
    assert!(failed.err.contains(cause), "{}", failed.err);
    client.assert_healthy();
}

#[test]
#[ignore = "needs the lab"]
fn stale_plan_and_missing_mount_do_not_replace_data() {
    let workspace = packaged();
    lab::on("h3", MOUNT);
    partition("on");
    let waits = Some("wait until all 3 members");
    let is_applying = |pid| workspace::signal("-INT", pid);
    workspace.run(&["plan", "-out=first"]).expect_exit(0);
    assert_ne!(workspace.run_until(&["apply", "first"], waits, is_applying).code, Some(0));
    workspace.edit(INPUTS, "  extra_args = { snapshot-count = \"5000\" }\n");
    let plan = workspace.run(&["plan", "-out=second"]).expect_exit(0);
    assert!(plan.out.contains("never had quorum"), "{}", plan.out);

    partition("off");
    let client = client();
    client.wait_until_healthy();
    put_keys(&client);
    let refused = workspace.run(&["apply", "second"]).expect_exit(3);
    assert!(refused.err.contains("The cluster has formed since"), "{}", refused.err);
    workspace.run(&APPLY).expect_exit(0);
    assert!(has_keys(&client));

    // Text that a client gets into the log must not make a stopped member look empty.
    inject_log_line("h2", HOSTS[1].2, "x C | has already been bootstrapped");
    lab::on("h2", "systemctl stop etcd");
    let plan = workspace.run(&["plan"]).expect_exit(0);
    assert!(!plan.out.contains("remove infra1"), "{}", plan.out);
    workspace.run(&APPLY).expect_exit(0);

    // The disk fails to mount. Neither systemd nor Quorate starts the member without it.
    lab::on("h3", "systemctl stop etcd && umount /var/lib/etcd && mv /srv/disk /srv/away");
    lab::on("h3", "touch /srv/disk; systemctl start etcd; true");
    assert!(!cluster::runs("h3"));
    let refused = workspace.run(&APPLY).expect_exit(1);
    assert!(refused.err.contains("Data mount is missing"), "{}", refused.err);
    assert!(lab::succeeds_on("h3", "test ! -e /var/lib/etcd/member"));
    lab::on("h3", "rm /srv/disk && mv /srv/away /srv/disk && mount /var/lib/etcd");
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&PLAN).expect_exit(0);

    for (host, ..) in HOSTS {
        lab::on(
            host,
            "systemctl stop etcd; rm -r /var/lib/etcd/member; systemctl start etcd; true",
        );
        assert!(!cluster::runs(host));
    }
    let refused = workspace.run(&APPLY).expect_exit(1);
    assert!(refused.err.contains("The data of all members is missing"), "{}", refused.err);

    // A mount point cannot be removed, so it is emptied.
    lab::on("h3", "mkdir /var/lib/etcd/member-old");
    workspace.run(&["destroy", "-auto-approve"]).expect_exit(0);
    assert_eq!(lab::on("h3", "ls -A /srv/disk"), "");
}

#[test]
#[ignore = "needs the lab"]
fn package_binaries_and_user_change_one_member_at_a_time() {
    let workspace = packaged();
    workspace.run(&APPLY).expect_exit(0);
    let client = client();
    put_keys(&client);

    let apply_under_traffic = |owner: &str| {
        let traffic = Traffic::begin(&client, &HOSTS.map(|(_, _, address)| address));
        workspace.run(&APPLY).expect_exit(0);
        traffic.end(&client).assert_no_disruption();
        client.assert_healthy();
        assert_eq!(lab::on("h1", "stat -c %U /etc/etcd/member.key").trim(), owner);
    };

    // Removing the package must not stop the service, and the user stays the same.
    let binaries = "  binaries = { etcd = \"etcd\" }\n  binary_version = local.label\n";
    workspace.edit(INPUTS, &format!("{binaries}{INPUTS}"));
    use_binaries(&workspace, "3.5.36", "3.5.36");
    apply_under_traffic("etcd");
    assert!(lab::succeeds_on("h1", "test ! -e /usr/bin/etcd"));

    // The members would restart, and then reject every write.
    let quota = "  extra_args = { quota-backend-bytes = \"10000\" }\n";
    workspace.edit(INPUTS, quota);
    let refused = workspace.run(&APPLY).expect_exit(1);
    assert!(refused.err.contains("Database exceeds the space quota"), "{}", refused.err);
    workspace.edit(quota, INPUTS);

    // The keys and the data get another owner.
    workspace.edit(INPUTS, "  user = \"store\"\n");
    apply_under_traffic("store");
    workspace.run(&PLAN).expect_exit(0);

    // The copy of the running binary is made before the new one is validated.
    let fingerprints = || {
        let lines = cluster::host_fingerprints().concat();
        lines.lines().filter(|line| !line.contains("/.etcd-")).collect::<String>()
    };
    let before = fingerprints();
    use_binaries(&workspace, "3.5.36", "3.6.17");
    assert_fails_harmlessly(&workspace, &client, "etcd Version: 3.5.36");
    fs::write(workspace.work().join("etcd"), b"\x7fELF for another architecture").unwrap();
    assert_fails_harmlessly(&workspace, &client, "--version");
    assert_eq!(fingerprints(), before);

    // A build of the same version that does not start is rolled back, on the first member.
    let script = "#!/bin/sh\n[ \"$1\" = --version ] && exec echo 'etcd Version: 3.5.36'\n\
                  echo 'panic: broken build'; exit 1\n";
    use_binaries(&workspace, "3.5.36", "3.5.36");
    fs::write(workspace.work().join("etcd"), script).unwrap();
    fs::set_permissions(workspace.work().join("etcd"), fs::Permissions::from_mode(0o755)).unwrap();
    assert_fails_harmlessly(&workspace, &client, "rolled back");
    let is_broken =
        |host: &&str| lab::succeeds_on(host, "grep -q 'broken build' /usr/local/bin/etcd");
    assert_eq!(["h1", "h2", "h3"].iter().filter(|host| is_broken(host)).count(), 1);
    use_binaries(&workspace, "3.5.36", "3.5.36");
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&PLAN).expect_exit(0);
    assert!(has_keys(&client));
}

#[test]
#[ignore = "needs the lab"]
fn rejected_certificate_is_rolled_back_and_empty_pods_do_not_bootstrap() {
    lab::reset();
    let workspace = Workspace::new();
    workspace.edit("\"1.34.3\"\n", "\"1.34.3\"\n  sans = [\"peer.test\"]\n");
    workspace.with_argument("peer-cert-allowed-hostname = \"peer.test\"");
    workspace.run(&APPLY).expect_exit(0);
    let client = Client::new();

    // Peers reject a certificate without that name.
    let peer_certificates =
        || HOSTS.map(|(host, ..)| cluster::read(host, "/etc/kubernetes/pki/etcd/peer.crt"));
    let before = peer_certificates();
    workspace.edit("[\"peer.test\"]", "[\"other.test\"]");
    assert_fails_harmlessly(&workspace, &client, "rolled back");
    assert_eq!(peer_certificates(), before);
    workspace.edit("[\"other.test\"]", "[\"peer.test\"]");

    // The kubelet does not start without the member's file system.
    let broken = "/srv/none /var/lib/etcd none bind,nofail 0 0";
    lab::on(
        "h3",
        &format!("touch /srv/none; echo {broken} >> /etc/fstab; systemctl daemon-reload"),
    );
    assert!(!lab::succeeds_on("h3", "systemctl stop kubelet; systemctl start kubelet"));
    lab::on("h3", "sed -i /srv.none/d /etc/fstab; systemctl daemon-reload");

    for (host, ..) in HOSTS {
        lab::on(host, "systemctl stop kubelet; kill -9 $(pidof etcd); rm -r /var/lib/etcd/member");
    }
    HOSTS.iter().for_each(|(host, ..)| drop(lab::on(host, "systemctl start kubelet")));
    let has_tried =
        "for _ in $(seq 60); do test -d /var/lib/etcd/member && exit; sleep 1; done; false";
    HOSTS.iter().for_each(|(host, ..)| drop(lab::on(host, has_tried)));
    let refused = workspace.run(&APPLY).expect_exit(1);
    assert!(refused.err.contains("The data of all members is missing"), "{}", refused.err);
    assert!(!client.run(HOSTS[0].2, &["--command-timeout=2s", "get", "key"]).status.success());
}
