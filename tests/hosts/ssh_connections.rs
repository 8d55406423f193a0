//! Each command opens its own SSH connections, because an address may now reach another machine.

use std::fs;
use std::time::{Duration, Instant};

use crate::lab::{self, HOSTS, lab};
use crate::workspace::Workspace;

const CONFIGURATION: &str = r#"
data "host" "h" {
  for_each    = { infra0 = "10.77.0.11", infra1 = "10.77.0.12", infra2 = "10.77.0.13" }
  name        = each.key
  address     = each.value
  config_file = "ssh_config"
}

resource "host_file" "note" {
  for_each = data.host.h
  host     = each.value
  path     = "/etc/note"
  content  = "1"
}
"#;
const APPLY: [&str; 2] = ["apply", "-auto-approve"];
const PLAN: [&str; 2] = ["plan", "-detailed-exitcode"];

/// Returns the number of SSH connections that each host has accepted since it was created.
fn connection_counts() -> [usize; 3] {
    let count = "journalctl -q -u ssh -o cat | grep -c 'Accepted publickey'; true";
    HOSTS.map(|(host, ..)| lab::on(host, count).trim().parse().unwrap())
}

/// Runs an empty plan and returns the number of new SSH connections per host.
fn plan(workspace: &Workspace) -> [usize; 3] {
    let (before, begun) = (connection_counts(), Instant::now());
    workspace.run(&PLAN).expect_exit(0);
    assert!(begun.elapsed() < Duration::from_secs(10), "{:?}", begun.elapsed());
    let after = connection_counts();
    // Resetting a host clears its journal.
    std::array::from_fn(|host| after[host].saturating_sub(before[host]))
}

#[test]
#[ignore = "needs the lab"]
fn each_command_connects_to_each_host_once() {
    lab::reset();
    let workspace = Workspace::new();
    let settings = fs::read_to_string(lab::env("LAB_SSH_CONFIG")).unwrap();
    fs::write(workspace.work().join("ssh_config"), &settings).unwrap();
    fs::write(workspace.work().join("main.hcl"), CONFIGURATION).unwrap();
    workspace.run(&APPLY).expect_exit(0);
    assert_eq!(plan(&workspace), [1; 3]);

    // A read whose shell is killed is repeated.
    let kill_once =
        "mkdir /run/killed 2>/dev/null && pkill -KILL -s 0; exec /usr/bin/sha256sum \"$@\"";
    let wrapper = "/usr/local/bin/sha256sum";
    lab::on("h1", &format!("echo '#!/bin/sh\n{kill_once}' > {wrapper}; chmod +x {wrapper}"));
    assert_eq!(plan(&workspace), [1; 3]);
    lab::on("h1", &format!("rmdir /run/killed && rm {wrapper}"));

    // An unreachable host is reported quickly.
    lab(&["link", "h3", "down"]);
    let begun = Instant::now();
    let run = workspace.run(&PLAN).expect_exit(3);
    assert!(run.err.contains("infra2") && begun.elapsed() < Duration::from_secs(15), "{}", run.err);
    lab(&["link", "h3", "up"]);
    lab(&["ready", "h3"]);
}
