//! An interrupted run leaves a state from which the next run can resume.

use std::fs;

use crate::cluster::Client;
use crate::lab;
use crate::workspace::{Workspace, signal};

const APPLY: [&str; 2] = ["apply", "-auto-approve"];

/// Asserts that the next apply produces a healthy cluster and an empty plan.
fn the_next_apply_converges(workspace: &Workspace) {
    workspace.run(&APPLY).expect_exit(0);
    workspace.run(&["plan", "-detailed-exitcode"]).expect_exit(0);
    Client::new().assert_healthy();
}

/// Asserts that a run with a different state cannot change a locked host.
fn assert_host_is_locked(workspace: &Workspace) {
    let text = r#"
data "host" "one" {
  name        = "infra1"
  address     = "10.77.0.12"
  config_file = "SSH_CONFIG"
}

resource "host_file" "note" {
  host    = data.host.one
  path    = "/etc/note"
  content = ""
}
"#;
    let text = text.replace("SSH_CONFIG", &lab::env("LAB_SSH_CONFIG"));
    fs::create_dir_all(workspace.path().join("other")).unwrap();
    fs::write(workspace.path().join("other/main.hcl"), text).unwrap();
    let refused = workspace.run(&["-C", "../other", "apply", "-auto-approve"]).expect_exit(3);
    assert!(refused.err.contains("Host in use"), "{}", refused.err);
}

#[test]
#[ignore = "needs the lab"]
fn interrupt_cancels_waits_and_starts_no_new_changes() {
    lab::reset();
    let workspace = Workspace::new();
    let kubelet = Some("  infra0: wait until kubelet is healthy");
    let run = workspace.run_until(&APPLY, kubelet, |pid| signal("-INT", pid)).expect_exit(4);
    let members = run.created().iter().filter(|made| made.contains("etcd_static_pod")).count();
    assert_eq!(members, 0, "changes started after the interrupt:\n{}", run.out);
    workspace.assert_state_tracks(&run);
    the_next_apply_converges(&workspace);
}

#[test]
#[ignore = "needs the lab"]
fn killed_apply_is_resumed() {
    lab::reset();
    let workspace = Workspace::new();
    let certificate = Some("  infra0: write /etc/kubernetes/pki/etcd/server.crt");
    let run = workspace.run_until(&APPLY, certificate, |pid| signal("-KILL", pid));
    assert_eq!(run.code, None);
    workspace.assert_state_tracks(&run);
    // The host locks of the killed run were released.
    let start = Some("  infra0: wait until etcd has written its log");
    workspace.run_until(&APPLY, start, |_| assert_host_is_locked(&workspace)).expect_exit(0);
    the_next_apply_converges(&workspace);

    // A plan that targets one member also locks the other members' hosts.
    workspace.with_argument("heartbeat-interval = \"110\"");
    let one = "-target=module.etcd.etcd_static_pod.member[\"infra0\"]";
    let change = Some("member[\"infra0\"]: Modifying...");
    // Suspend the run: a member restart can finish within two seconds, before the other run starts.
    let others = |pid| {
        signal("-STOP", pid);
        assert_host_is_locked(&workspace);
        signal("-CONT", pid);
    };
    workspace.run_until(&["apply", "-auto-approve", one], change, others).expect_exit(0);
}
