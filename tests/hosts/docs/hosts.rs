//! The promises of the requirements page, on hosts as companies have them.

use super::everyday::{THREE, on_each};
use super::reader::{Hosts, MEMBERS, Reader, assert_contains};
use crate::kubernetes::until;
use crate::lab::{self, lab};

const RESTORE: &str = "quorate etcdctl put first written; quorate snapshot save ~/etcd.db
    quorate etcdctl del first; quorate restore ~/etcd.db; rm ~/etcd.db";

/// Writes the default configuration for these hosts, and returns the output.
fn init(reader: &Reader, hosts: usize) -> String {
    let members =
        String::from_iter((0..hosts).map(|n| format!(" infra{n}=ops@10.77.0.1{}", n + 1)));
    reader
        .run(&format!("mkdir prod; cd prod; quorate init -etcd-mirror={}{members}", lab::mirror()))
}

/// Asserts that `plan` fails, and that its error has these words.
#[track_caller]
fn assert_refused(reader: &Reader, words: &[&str]) {
    let output = reader.run_expecting("quorate plan", 1).replace("\n│", "");
    words.iter().for_each(|word| assert_contains(&output, word));
}

/// Returns the script that overrides settings of sshd.
fn sshd(settings: &str) -> String {
    format!("echo '{settings}' >/etc/ssh/sshd_config.d/00.conf; systemctl restart ssh")
}

/// Makes a host's firewall admit only SSH.
fn firewall(host: &str, verdict: &str) {
    let rules = format!(
        "iif lo accept; ct state established,related accept; tcp dport 22 accept; {verdict}"
    );
    let chain = format!("chain input {{ type filter hook input priority 10; {rules}; }}");
    lab::on(host, "command -v nft || { apt-get update && apt-get install -y nftables; }");
    lab::on(host, &format!("nft delete table inet deny; nft 'table inet deny {{ {chain}; }}'"));
}

#[test]
#[ignore = "needs the lab"]
fn plan_names_what_a_host_lacks_and_the_input_that_avoids_it() {
    let reader = Reader::new(Hosts::Bare, &MEMBERS[..1]);
    lab::on("h1", "chgrp ops /opt; chmod 2775 /opt");
    assert_contains(&init(&reader, 1), "install_dir");
    assert_refused(&reader, &["other than root can change /opt", "install_dir"]);
    lab::on("h1", "chmod 755 /opt; mount --bind -o noexec /opt /opt");
    assert_refused(&reader, &["/opt is mounted noexec", "install_dir"]);
    reader.configure("etcd", "install_dir = \"/srv/etcd\"");

    lab::on("h1", "mkdir -m 700 /srv/etcd");
    assert_refused(&reader, &["only root can enter /srv/etcd", "install_dir"]);
    lab(&["readonly", "h1", "/var/lib/etcd"]);
    assert_refused(&reader, &["/var/lib/etcd is mounted read-only", "data_dir"]);
    reader.configure("etcd", "data_dir = \"/srv/data\"");

    lab::on("h1", "rm /usr/bin/setpriv /usr/bin/apt-get");
    assert_refused(&reader, &["setpriv", "`user`"]);
    reader.configure("etcd", "user = \"root\"");

    let recipient = reader.run("grep -o 'age1.*' ~/.config/quorate/identity.txt");
    let s3 = format!("bucket = \"backups\", prefix = \"a\", recipients = [{:?}]", recipient.trim());
    for packages in ["", ", packages = []"] {
        reader.configure("etcd", &format!("snapshots = {{ s3 = {{ {s3}{packages} }} }}"));
        assert_refused(&reader, &["Host not ready", "rclone"]);
    }
    reader.configure("etcd", "snapshots = {}");

    lab(&["readonly", "h1", "/usr"]);
    reader.run(&format!("quorate apply; {RESTORE}; quorate snapshot verify latest"));
    reader.assert_converged(&["infra0"]);
    lab::on("h1", "/srv/etcd/bin/etcdctl version && ln -s etcd /srv/link");
    reader.configure("etcd", "install_dir = \"/srv/link\"");
    // With /usr read-only, the scripts that run the tools follow `install_dir`.
    assert_refused(&reader, &["Cannot move a file onto itself", "/srv/link/bin/etcdctl"]);
    reader.configure("etcd", "binaries_dir = \"/srv/etcd/bin\"");
    assert_refused(&reader, &["are the same directory", "etcd_version"]);
    reader.configure("etcd", "etcd_version = \"3.7.4\"");
    reader.run("quorate apply");
    reader.assert_converged(&["infra0"]);
    lab::on("h1", "/srv/link/bin/etcdctl version | grep -F 3.7.4");
}

fn check_session_limits_and_login_scripts(reader: &Reader) {
    lab::on("h1", &sshd("AllowTcpForwarding no\nMaxSessions 4"));
    lab::on("h2", &sshd("AllowTcpForwarding yes\nMaxSessions 1"));
    lab::on("h3", &sshd("DisableForwarding yes"));
    on_each(r#"echo 'printf "no line break"; trap "echo Bye" EXIT' >>/home/ops/.bashrc"#);
    reader.run(&format!("quorate restart; {RESTORE}; quorate status -detailed-exitcode"));
    reader.assert_converged(&THREE);
    // No relay outlives its session.
    on_each("timeout 10 sh -c 'while pgrep -x cat; do sleep 0.1; done'");
}

/// Checks that firewalld is named, and opens the ports on each host as documented.
fn open_ports_in_firewalld(reader: &Reader) {
    on_each("timeout 120 sh -c 'until firewall-cmd --state; do sleep 1; done'");
    assert_refused(reader, &["port 2380 of 10.77.0.1", "firewall"]);
    on_each(&format!("set -e\n{}", reader.code_of("requirements.md#network-ports")));
}

#[test]
#[ignore = "needs the lab"]
fn static_pods_survive_a_power_loss_on_hosts_like_rhel() {
    let reader = Reader::new(Hosts::LikeRhel, &MEMBERS[..3]);
    on_each("test -n \"$BASH\" && ! systemctl is-enabled kubelet");
    reader.run(
        "mkdir prod; cd prod
         quorate init infra0=ops@10.77.0.11 infra1=ops@10.77.0.12 infra2=ops@10.77.0.13
         grep etcd-static-pod main.hcl",
    );
    open_ports_in_firewalld(&reader);
    reader.run(&format!("quorate apply; {RESTORE}"));
    lab::power_cycle(&["h1", "h2", "h3"]);
    until("the members are back", || {
        let (status, _) = reader.terminal.run("sleep 2; quorate status");
        status == Some(0)
    });
    reader.assert_converged(&THREE);
}

#[test]
#[ignore = "needs the lab"]
fn release_and_its_firewall_work_on_hosts_like_rhel() {
    let reader = Reader::new(Hosts::LikeRhel, &MEMBERS[..4]);
    init(&reader, 3);
    open_ports_in_firewalld(&reader);
    reader.run("quorate apply");
    let connect = "timeout 5 bash -c ': </dev/tcp/10.77.0.11/2379'";
    assert!(lab::succeeds_on("h4", connect));
    reader.configure("etcd", "clients = [\"10.77.0.1\"]");
    reader.run(&format!("quorate apply; {RESTORE}; quorate snapshot verify latest"));
    on_each("firewall-cmd --reload");
    assert!(!lab::succeeds_on("h4", connect));
    reader.assert_converged(&THREE);
}

#[test]
#[ignore = "needs the lab"]
fn blocked_peer_port_is_named_and_session_limits_have_no_effect() {
    let reader = Reader::new(Hosts::Bare, &MEMBERS[..3]);
    // ufw drops, and firewalld rejects.
    firewall("h2", "drop");
    assert_contains(&init(&reader, 3), "port 2380 of 10.77.0.12");
    for verdict in ["reject with icmpx admin-prohibited", "reject"] {
        firewall("h2", verdict);
        assert_refused(&reader, &["port 2380 of 10.77.0.12", "firewall"]);
    }
    firewall("h2", "tcp dport { 2379, 2380 } accept; drop");
    reader.run("quorate apply");
    check_session_limits_and_login_scripts(&reader);
    lab(&["readonly", "h2", "/usr"]);
    reader.run("quorate plan -detailed-exitcode");
}

#[test]
#[ignore = "needs the lab"]
fn slow_login_works_with_the_users_own_timeouts() {
    let reader = Reader::new(Hosts::Bare, &MEMBERS[..1]);
    init(&reader, 1);
    reader.run("quorate apply");
    let delay = "session optional pam_exec.so type=open_session /bin/sleep 25";
    lab::on("h1", &format!("echo {delay} >>/etc/pam.d/sshd"));
    assert_contains(&reader.run_expecting("quorate plan", 3), "ServerAliveInterval");
    reader.run("QUORATE_TIMEOUT_SCALE=3 quorate plan -detailed-exitcode");
    reader.run(&format!("sed -i '1i ServerAliveInterval 30' {}", lab::env("LAB_SSH_CONFIG")));
    reader.run("quorate plan -detailed-exitcode; quorate status");
}

#[test]
#[ignore = "needs the lab"]
fn busybox_is_refused() {
    let reader = Reader::new(Hosts::Bare, &MEMBERS[..1]);
    lab(&["userland", "h1", "busybox"]);
    assert_contains(&init(&reader, 1), "coreutils");
    assert_refused(&reader, &["without the GNU options: coreutils"]);
}

#[test]
#[ignore = "needs the lab"]
fn quick_start_and_restore_work_with_uutils_sudo_rs_and_an_immutable_usr() {
    let mut reader = Reader::new(Hosts::Bare, &MEMBERS[..3]);
    for host in ["h1", "h2", "h3"] {
        lab(&["userland", host, "sudo-rs"]);
        lab(&["userland", host, "coreutils"]);
        lab(&["readonly", host, "/usr"]);
    }
    on_each("sync --version | grep uutils && sudo --version 2>&1 | grep sudo-rs");
    reader.follow("etcd.md#create-a-cluster");
    reader.run(&format!("{RESTORE}; quorate snapshot verify latest"));
    reader.assert_converged(&THREE);
}
