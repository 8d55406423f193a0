//! The snapshot before a risky change, and the checks before an upgrade.

use crate::guides::APPLY;
use crate::lab;
use crate::snapshots::assert_prints;
use crate::workspace::{Workspace, signal};

const DESTROY: [&str; 2] = ["destroy", "-auto-approve"];

fn listed(workspace: &Workspace) -> Vec<String> {
    let out = workspace.run(&["snapshot", "list"]).expect_exit(0).out;
    out.split_whitespace().filter(|word| word.contains("before-change")).map(String::from).collect()
}

#[test]
#[ignore = "needs the lab"]
fn snapshot_precedes_risky_changes_is_pruned_and_survives_destroy() {
    lab::reset();
    let workspace = Workspace::single_service("user = \"a\"");
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&["etcdctl", "put", "key", "value"]).expect_exit(0);

    lab::lab(&["fulldisk", "h1", "/var/backups/etcd"]);
    let before = crate::cluster::host_fingerprints();
    workspace.edit("3.6.17", "3.7.4");
    for command in [APPLY, DESTROY] {
        assert_prints(&workspace.run(&command).expect_exit(3), "Cannot save snapshot");
    }
    assert_eq!(crate::cluster::host_fingerprints(), before);
    lab::lab(&["fulldisk", "h1", "/var/backups/etcd", "off"]);

    for (from, to) in [("\"a\"", "\"a\""), ("\"a\"", "\"b\""), ("\"b\"", "\"c\"")] {
        workspace.edit(from, to);
        workspace.run(&APPLY).expect_exit(0);
    }
    let first = listed(&workspace);
    assert_eq!(first.len(), 3);
    assert_prints(&workspace.run(&["snapshot", "verify", &first[0]]).expect_exit(0), "Proven");
    workspace.run(&DESTROY).expect_exit(0);
    let last = listed(&workspace);
    assert_eq!((last.len(), &last[..2]), (3, &first[1..]));
    workspace.run(&["restore", "-confirm=module.etcd", &last[2]]).expect_exit(0);
    assert_eq!(workspace.run(&["etcdctl", "get", "key"]).out, "key\nvalue\n");
}

#[test]
#[ignore = "needs the lab"]
fn upgrade_is_refused_until_the_v2_store_is_empty() {
    lab::reset();
    let workspace = Workspace::services("3.5.36").single_member();
    workspace.with_argument("enable-v2 = \"true\", snapshot-count = \"100000\"");
    workspace.run(&APPLY).expect_exit(0);
    let v2 = "cd /etc/etcd; ETCDCTL_API=2 etcdctl --endpoints=https://10.77.0.11:2379 \
          --ca-file=ca.crt --cert-file=member.crt --key-file=member.key";
    lab::on("h1", &format!("{v2} set /old/key value"));
    workspace.edit("enable-v2 = \"true\", ", "");
    workspace.edit("3.5.36", "3.6.17");

    let stopped = workspace.run_until(&APPLY, Some("  infra0: force"), |pid| signal("-TERM", pid));
    assert!(!stopped.expect_exit(4).out.contains("  infra0: check that"));
    assert_prints(&workspace.run(&APPLY).expect_exit(3), "etcdctl rm --recursive");
    assert_eq!(crate::cluster::service_starts("h1"), 1);
    lab::on("h1", &format!("{v2} rm --recursive /old"));
    workspace.run(&APPLY).expect_exit(0);
}
