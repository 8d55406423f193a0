//! A killed run leaves a state from which the next run can resume.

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
fn killed_apply_is_resumed() {
    lab::reset();
    let workspace = Workspace::new();
    let certificate = Some("  infra0: write /etc/etcd/member.crt");
    let run = workspace.run_until(&APPLY, certificate, |pid| signal("-KILL", pid));
    assert_eq!(run.code, None);
    workspace.assert_state_tracks(&run);
    // The host locks of the killed run were released.
    // Suspend the run: it could otherwise finish before the other run starts.
    let others = |pid| {
        signal("-STOP", pid);
        assert_host_is_locked(&workspace);
        signal("-CONT", pid);
    };
    let start = Some("  infra0: write /etc/default/etcd");
    workspace.run_until(&APPLY, start, others).expect_exit(0);
    the_next_apply_converges(&workspace);

    // A plan that targets one member also locks the other members' hosts.
    workspace.with_argument("heartbeat-interval = \"110\"");
    let one = "-target=module.etcd.etcd_service.member[\"infra0\"]";
    let change = Some("member[\"infra0\"]: Modifying...");
    workspace.run_until(&["apply", "-auto-approve", one], change, others).expect_exit(0);
}
