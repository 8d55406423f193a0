//! SSH connections persist between commands, and are validated before reuse.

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
fn connection_is_reused_while_it_reaches_the_same_machine() {
    lab::reset();
    let workspace = Workspace::new();
    let settings = fs::read_to_string(lab::env("LAB_SSH_CONFIG")).unwrap();
    fs::write(workspace.work().join("ssh_config"), &settings).unwrap();
    fs::write(workspace.work().join("main.hcl"), CONFIGURATION).unwrap();
    workspace.run(&APPLY).expect_exit(0);
    assert_eq!(plan(&workspace), [0; 3]);

    // A different machine takes over one address, and another host is power-cycled.
    lab(&["reset", "h1"]);
    lab::power_cycle(&["h2"]);
    workspace.run(&APPLY).expect_exit(0);
    assert_eq!(plan(&workspace), [0; 3]);

    // An unreachable host is reported quickly.
    lab(&["link", "h3", "down"]);
    let begun = Instant::now();
    let run = workspace.run(&PLAN).expect_exit(3);
    assert!(run.err.contains("infra2") && begun.elapsed() < Duration::from_secs(15), "{}", run.err);
    lab(&["link", "h3", "up"]);
    lab(&["ready", "h3"]);
    assert_eq!(plan(&workspace), [0, 0, 1]);

    // Killing one run does not close the connections that another run uses.
    workspace.edit("content  = \"1\"", "content  = \"2\"");
    let writes = Some("write /etc/note");
    let killed = |_| {
        let mut second = workspace.spawn(&PLAN);
        std::thread::sleep(Duration::from_millis(300));
        second.kill().unwrap();
        second.wait().unwrap();
    };
    workspace.run_until(&APPLY, writes, killed).expect_exit(0);
    assert_eq!(plan(&workspace), [0; 3]);

    // Different SSH settings need a new connection, and `ControlPath none` disables sharing.
    fs::write(workspace.work().join("ssh_config"), format!("Compression yes\n{settings}")).unwrap();
    assert_eq!(plan(&workspace), [1; 3]);
    assert_eq!(plan(&workspace), [0; 3]);
    fs::write(workspace.work().join("ssh_config"), format!("ControlPath none\n{settings}"))
        .unwrap();
    assert_eq!([plan(&workspace), plan(&workspace)], [[1; 3]; 2]);
}
