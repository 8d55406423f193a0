//! Concurrent runs: one holds the state lock, and the others wait or fail.

use std::fs;
use std::process::{Command, Output};

use crate::workspace::{Workspace, printed, unwrapped};

const HCL: &str = r#"
    variable "n" { type = number }
    data "host" "h" {
      name      = "h"
      transport = "directory"
      root      = "hosts/h"
    }
    resource "terraform_data" "x" { input = var.n }
    resource "host_file" "n" {
      host    = data.host.h
      path    = "/n"
      content = "${terraform_data.x.output}"
    }
"#;

const CONCURRENT_RUNS: usize = 12;

fn apply_concurrently(workspace: &Workspace, lock_timeout: &str) -> Vec<(usize, Output)> {
    let begin = |n: usize| {
        let (number, timeout) = (format!("-var=n={n}"), format!("-lock-timeout={lock_timeout}"));
        let args = ["apply", "-auto-approve", &number, &timeout];
        (n, workspace.command(&args).spawn().unwrap())
    };
    let running: Vec<_> = (0..CONCURRENT_RUNS).map(begin).collect();
    running.into_iter().map(|(n, child)| (n, child.wait_with_output().unwrap())).collect()
}

/// Asserts that the state and the host hold the same number, whichever run was last.
fn assert_state_matches_host(workspace: &Workspace) {
    let state = workspace.state();
    let input = &state["objects"]["terraform_data.x"]["attributes"]["input"]["value"];
    let on_host = fs::read_to_string(workspace.work().join("hosts/h/n")).unwrap();
    assert_eq!(input.to_string(), on_host);
}

#[test]
fn runs_with_a_lock_timeout_are_serialized() {
    let workspace = Workspace::new(HCL);
    let outputs = apply_concurrently(&workspace, "120s");
    for (n, output) in &outputs {
        assert!(output.status.success(), "{n}: {}", printed(output));
    }
    assert_state_matches_host(&workspace);
    assert_eq!(
        workspace.state()["history"].as_array().unwrap().len(),
        CONCURRENT_RUNS,
        "each changed the state once"
    );
}

#[test]
fn runs_without_a_lock_timeout_fail() {
    let workspace = Workspace::new(HCL);
    let mut done = 0;
    for _ in 0..3 {
        for (n, output) in apply_concurrently(&workspace, "0s") {
            match output.status.code() {
                Some(0) => done += 1,
                code => {
                    assert_eq!(code, Some(3), "{n}: {}", printed(&output));
                    assert!(printed(&output).contains("State locked"), "{n}: {}", printed(&output));
                }
            }
        }
    }
    assert_state_matches_host(&workspace);
    assert!(done >= 3, "one run must succeed in each round");
    let changes = workspace.state()["history"].as_array().unwrap().len();
    assert!(changes <= done, "{changes} changes of {done} runs");
}

/// Starts an apply and suspends it while it holds the lock. Returns `None` if it finishes first.
fn suspended_with_lock(workspace: &Workspace) -> Option<std::process::Child> {
    let mut holder = workspace.command(&["apply", "-auto-approve", "-var=n=1"]).spawn().unwrap();
    let (lock, pid) = (workspace.state_file(".lock"), holder.id());
    let is_held = || {
        let text = fs::read_to_string(&lock).unwrap_or_default();
        serde_json::from_str::<serde_json::Value>(&text).is_ok_and(|lock| lock["pid"] == pid)
    };
    while !is_held() {
        if holder.try_wait().unwrap().is_some() {
            return None;
        }
    }
    let signal = |name: &str| Command::new("kill").args([name, &pid.to_string()]).status().unwrap();
    signal("-STOP");
    // Only a live process holds the lock itself.
    if is_held() && fs::File::open(&lock).unwrap().try_lock().is_err() {
        return Some(holder);
    }
    signal("-CONT");
    holder.wait().unwrap();
    None
}

#[test]
fn lock_is_released_when_its_holder_is_killed() {
    let workspace = Workspace::new(HCL);
    let lock = workspace.state_file(".lock");
    let mut holder = (0..20).find_map(|_| suspended_with_lock(&workspace)).unwrap();
    let refused = workspace.expect_exit(&["apply", "-auto-approve", "-var=n=2"], 3);
    let by = "by tester@";
    let process = format!("(process {}) for apply in ", holder.id());
    let flat = unwrapped(&refused);
    assert!(flat.contains(by) && flat.contains(&process), "{refused}");
    let id: serde_json::Value = serde_json::from_slice(&fs::read(&lock).unwrap()).unwrap();
    let unlock = ["force-unlock", "-force", id["id"].as_str().unwrap()];
    let held = unwrapped(&workspace.expect_exit(&unlock, 1));
    assert!(held.contains("that process is still running"), "{held}");
    holder.kill().unwrap();
    holder.wait().unwrap();
    let released = unwrapped(&workspace.expect_exit(&unlock, 1));
    assert!(released.contains("is released automatically when a process exits"), "{released}");
    workspace.expect_exit(&["apply", "-auto-approve", "-var=n=2"], 0);
    assert_state_matches_host(&workspace);
}
