//! Whatever Quorate reports as done survives the loss of a host's page cache.

use std::fs;

use crate::guides::{APPLY, PLAN};
use crate::lab::{self, lab};
use crate::workspace::{Workspace, signal};

const ALL: [&str; 3] = ["h1", "h2", "h3"];
const RESTORE: [&str; 3] = ["restore", "-confirm=module.etcd", "latest"];

/// Resources whose apply ends with a different kind of step each. One sync can commit every
/// earlier change of an ext4 journal, so each gets its own power cut.
const CHANGES: [(&str, &[&str]); 6] = [
    (
        "host_file",
        &["path = \"/srv/a/b\"\ncontent = \"1\"", "path = \"/srv/a/b\"\ncontent = \"2\""],
    ),
    (
        "host_directory",
        &["path = \"/srv/c\"", "path = \"/srv/c\"\nmode = \"0710\"\nowner = \"ops\""],
    ),
    ("host_system_user", &["name = \"app\""]),
    ("host_kernel", &["sysctls = { \"vm.swappiness\" = \"1\" }"]),
    ("host_package", &["names = [\"age\"]"]),
    ("systemd_service", &["name = \"app.service\""]),
];

/// Lists what the steps change, with owners, modes and sizes.
const LISTING: &str = r"cd /; find etc srv opt usr/bin usr/local var/lib/dpkg/status var/backups \
    -printf '%p %u %m %l' \( -type f -printf ' %s\n' -o -printf '\n' \) | sort";

fn cut_power(hosts: &[&str]) {
    lab(&[&["powercut"], hosts].concat());
    hosts.iter().for_each(|host| drop(lab(&["boot", host])));
    lab(&[&["ready"], hosts].concat());
}

#[track_caller]
fn assert_durable(listing: &str) {
    let before = lab::on("h1", listing);
    cut_power(&["h1"]);
    let after = lab::on("h1", listing);
    assert!(before == after, "{}", similar::TextDiff::from_lines(&before, &after).unified_diff());
}

/// Cuts the power when a command announces a step. The operator's machine loses power too.
fn cut_power_at(workspace: &Workspace, args: &[&str], step: &str, hosts: &[&str]) {
    workspace.run_until(args, Some(step), |pid| {
        signal("-KILL", pid);
        cut_power(hosts);
    });
}

fn assert_has_key(workspace: &Workspace) {
    let get = ["etcdctl", "--dial-timeout=30s", "--command-timeout=30s", "get", "key"];
    assert_eq!(workspace.run(&get).expect_exit(0).out, "key\nvalue\n");
}

/// Returns a cluster of one member, right after a snapshot job has saved its key.
fn with_snapshot() -> Workspace {
    lab(&["ondisk", "h1"]);
    let workspace = Workspace::single_service("snapshots = {}");
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&["etcdctl", "put", "key", "value"]).expect_exit(0);
    lab::on("h1", "sleep 1; systemctl start etcd-snapshot.service");
    workspace
}

#[test]
#[ignore = "needs the lab"]
fn each_kind_of_step_is_durable() {
    lab(&["ondisk", "h1"]);
    let unit = r"[Service]\nExecStart=sleep infinity\n[Install]\nWantedBy=multi-user.target\n";
    lab::on("h1", &format!("printf '{unit}' >/etc/systemd/system/app.service; sync -f /"));
    lab::on("h1", "echo unsynced >/srv/lost");
    cut_power(&["h1"]);
    assert!(!lab::succeeds_on("h1", "test -s /srv/lost"), "the page cache has survived");

    let workspace = Workspace::empty();
    fs::write(workspace.work().join("main.hcl"), "data \"host\" \"h\" { address = \"h1\" }\n")
        .unwrap();
    for (kind, bodies) in CHANGES {
        for body in bodies {
            workspace.add(&format!("resource {kind:?} \"a\" {{\nhost = data.host.h\n{body}\n}}\n"));
            workspace.run(&APPLY).expect_exit(0);
            assert_durable(LISTING);
        }
        workspace.run(&["destroy", "-auto-approve"]).expect_exit(0);
        assert_durable(LISTING);
    }
}

#[test]
#[ignore = "needs the lab"]
fn snapshot_job_and_restore_are_durable() {
    let workspace = with_snapshot();
    assert_durable("sha256sum /var/backups/etcd/*.db");
    workspace.run(&RESTORE).expect_exit(0);
    assert_durable(&format!("{LISTING}; ls -A /var/lib/etcd; find /var/lib/etcd -type f -empty"));
    assert_has_key(&workspace);
    workspace.run(&PLAN).expect_exit(0);
}

/// In CI, `kills` resumes a first apply, and each kind of step is tested for durability.
#[test]
#[ignore = "needs the lab"]
fn first_apply_resumes_after_all_hosts_lose_power() {
    ALL.iter().for_each(|host| drop(lab(&["ondisk", host])));
    let workspace = Workspace::new();
    cut_power_at(&workspace, &APPLY, "  wait until all 3 members", &ALL);
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&["etcdctl", "put", "key", "value"]).expect_exit(0);
    cut_power(&ALL);
    assert_has_key(&workspace);
    workspace.run(&PLAN).expect_exit(0);
}

#[test]
#[ignore = "needs the lab"]
fn restore_resumes_after_a_power_cut_at_each_kind_of_step() {
    let workspace = with_snapshot();
    workspace.run(&["snapshot", "save", "etcd.db"]).expect_exit(0);
    let restore = [RESTORE[0], RESTORE[1], "etcd.db"];
    let output = workspace.run(&restore).expect_exit(0).out;
    let steps = regex::Regex::new("(?m)^  infra0: [a-z -]+").unwrap();
    let steps: std::collections::BTreeSet<_> =
        steps.find_iter(&output).map(|step| step.as_str()).collect();
    assert!(steps.len() > 10, "{output}");
    for step in steps {
        println!("{step}");
        workspace.run(&["etcdctl", "del", "key"]).expect_exit(0);
        cut_power_at(&workspace, &restore, step, &["h1"]);
        workspace.run(&restore).expect_exit(0);
        assert_has_key(&workspace);
    }
}
