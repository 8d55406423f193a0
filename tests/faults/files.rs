//! Uses `strace` to inject a full disk, a persistent I/O error or SIGKILL into each system call
//! that modifies a user's file. Every file must end up with its old or its new content.
//!
//! `QUORATE_FAULTS=all` tests every call. The default is a sample.

use std::collections::BTreeMap;
use std::fs;
use std::process::{Command, Output};

use serde_json::Value as Json;

use crate::workspace::{Workspace, printed};

/// The system calls that modify the file system.
const CALLS: &str = "ftruncate,fsync,fdatasync,rename,renameat,renameat2,\
                     link,linkat,unlink,unlinkat,chmod,fchmod,fchmodat,mkdir,flock";

/// Write calls, traced only for commands that contact no host. In other commands, threads also use
/// writes to wake each other.
const WRITES: &str = "write,writev,pwrite64,";

const HCL: &str = r#"
    data "host" "h" {
      name      = "h"
      transport = "directory"
      root      = "hosts/h"
    }
    resource "host_file" "a" {
      host    = data.host.h
      path    = "/a"
      content = "a"
    }
    resource "terraform_data" "x" { input = "x" }
"#;

/// A command and its setup.
struct Case {
    name: &'static str,
    args: &'static [&'static str],
    prepare: fn(&Workspace),
}

impl Case {
    fn calls(&self) -> String {
        // A command that changes the state also copies it to the hosts.
        let asks_hosts = ["plan", "state"].contains(&self.args[0]);
        if asks_hosts { CALLS.to_owned() } else { format!("{WRITES}{CALLS}") }
    }
}

fn nothing(_: &Workspace) {}

fn with_saved_plan(workspace: &Workspace) {
    workspace.expect_exit(&["plan", "-out=saved"], 0);
    workspace.write(&HCL.replace("input = \"x\"", "input = \"y\""));
}

fn unformatted(workspace: &Workspace) {
    workspace.write("locals {\na=1\n    bb  = 2\n}\n");
}

fn older(workspace: &Workspace) {
    fs::copy(workspace.state_file(""), workspace.work().join("old.json")).unwrap();
    workspace.expect_exit(&["state", "mv", "host_file.a", "host_file.b"], 0);
}

fn empty(workspace: &Workspace) {
    fs::write(workspace.state_file(""), "").unwrap();
    fs::copy(workspace.state_file(".backup"), workspace.work().join("old.json")).unwrap();
}

fn without_identity(workspace: &Workspace) {
    fs::remove_dir_all(workspace.path("home/.config")).unwrap();
}

const CASES: [Case; 8] = [
    Case { name: "plan -out", args: &["plan", "-out=saved"], prepare: nothing },
    Case {
        name: "plan -out over another",
        args: &["plan", "-out=saved"],
        prepare: with_saved_plan,
    },
    Case { name: "fmt", args: &["fmt"], prepare: unformatted },
    Case {
        name: "state mv",
        args: &["state", "mv", "host_file.a", "host_file.b"],
        prepare: nothing,
    },
    Case { name: "state rm", args: &["state", "rm", "host_file.a"], prepare: nothing },
    Case { name: "state push", args: &["state", "push", "-force", "old.json"], prepare: older },
    Case {
        name: "state push over an empty one",
        args: &["state", "push", "-force", "old.json"],
        prepare: empty,
    },
    Case { name: "init", args: &["init"], prepare: without_identity },
];

/// The faults that are injected into one call.
const FAULTS: [&str; 3] = ["error=ENOSPC", "error=EIO", "signal=SIGKILL"];

/// Runs the command under `strace` and injects the fault that `when` specifies.
fn run_with_fault(workspace: &Workspace, case: &Case, when: &str) -> Output {
    let calls = case.calls();
    let mut strace = Command::new("strace");
    strace.args(["-f", "-qq", "-o"]).arg(workspace.path("trace"));
    strace.args(["-e", &format!("trace={calls}")]);
    if !when.is_empty() {
        strace.args(["-e", &format!("inject={calls}:{when}")]);
    }
    workspace.under(strace, case.args).output().unwrap()
}

/// Returns the highest call count of any thread, because `strace` counts per thread.
fn calls(workspace: &Workspace) -> usize {
    let trace = fs::read_to_string(workspace.path("trace")).unwrap();
    let mut counts = BTreeMap::<&str, usize>::new();
    for thread in trace.lines().filter_map(|line| line.split_whitespace().next()) {
        *counts.entry(thread).or_default() += 1;
    }
    counts.into_values().max().unwrap_or_default()
}

/// Returns the objects of a state, without the fields that vary between runs.
fn objects(text: &[u8]) -> Option<Json> {
    let state: Json = serde_json::from_slice(text).ok()?;
    Some(state["objects"].clone())
}

/// A snapshot of the files that must never be partially written.
struct Files {
    configuration: Vec<u8>,
    state: Vec<u8>,
    has_plan: bool,
}

impl Files {
    fn of(workspace: &Workspace) -> Files {
        Files {
            configuration: fs::read(workspace.work().join("main.hcl")).unwrap(),
            state: fs::read(workspace.state_file("")).unwrap(),
            has_plan: workspace.work().join("saved").exists(),
        }
    }

    /// Checks that each file has either its old or its new content.
    fn must_be_old_or_new(
        &self,
        old: &Files,
        new: &Files,
        workspace: &Workspace,
    ) -> Result<(), String> {
        let configuration = [&old.configuration, &new.configuration];
        must(configuration.contains(&&self.configuration), "the configuration is corrupt")?;
        let state = self.state == old.state || objects(&self.state) == objects(&new.state);
        must(state, "the state is corrupt")?;
        must(self.has_plan || !old.has_plan, "the plan is gone")?;
        let plan = !self.has_plan || workspace.run(&["show", "saved"]).status.success();
        must(plan, "the plan is unreadable")?;
        let identity = workspace.path("home/.config/quorate/identity.txt");
        let whole =
            fs::read_to_string(identity).map_or(true, |text| text.contains("AGE-SECRET-KEY-"));
        must(whole, "the identity is half-written")
    }
}

fn must(holds: bool, otherwise: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(otherwise.to_owned()) }
}

impl Case {
    fn begin(&self, template: &Workspace) -> Workspace {
        let workspace = template.copy();
        (self.prepare)(&workspace);
        workspace
    }

    /// Runs the command with a fault, and then again without one.
    fn try_one(&self, begin: &Workspace, when: &str, new: &Files) -> Result<(), String> {
        let workspace = begin.copy();
        let old = Files::of(&workspace);
        let output = run_with_fault(&workspace, self, when);
        let panicked = printed(&output).contains("panicked");
        must(!panicked, &format!("it panicked: {}", printed(&output)))?;
        Files::of(&workspace).must_be_old_or_new(&old, new, &workspace)?;
        // The rerun may exit with status 1 if the first run already made the change.
        let again = workspace.run(self.args);
        must(matches!(again.status.code(), Some(0 | 1)), &format!("again: {}", printed(&again)))?;
        let end = Files::of(&workspace);
        must(objects(&end.state) == objects(&new.state), "the final state differs")?;
        must(end.configuration == new.configuration, "the final configuration differs")?;
        must(end.has_plan == new.has_plan, "the final plan differs")
    }
}

fn stride() -> usize {
    if std::env::var("QUORATE_FAULTS").is_ok_and(|value| value == "all") { 1 } else { 8 }
}

#[test]
fn user_files_are_written_atomically() {
    let template = Workspace::new(HCL);
    template.expect_exit(&["apply", "-auto-approve"], 0);
    let (mut tried, mut losses) = (0, Vec::new());
    for (n, case) in CASES.iter().enumerate() {
        let begin = case.begin(&template);
        let undisturbed = begin.copy();
        let output = run_with_fault(&undisturbed, case, "");
        assert!(output.status.success(), "{}: {}", case.name, printed(&output));
        let (calls, new) = (calls(&undisturbed), Files::of(&undisturbed));
        let all = (1..=calls).flat_map(|at| FAULTS.map(|fault| (at, fault)));
        for (_, (at, fault)) in all.enumerate().filter(|(m, _)| (m + n) % stride() == 0) {
            let from = if fault == "error=EIO" { "+" } else { "" };
            let when = format!("{fault}:when={at}{from}");
            let outcome = case.try_one(&begin, &when, &new);
            losses.extend(outcome.err().map(|loss| format!("{}, {when}: {loss}", case.name)));
            tried += 1;
        }
        println!("{}: {calls} calls", case.name);
    }
    println!("{tried} faults, {} losses", losses.len());
    assert!(losses.is_empty(), "{}", losses.join("\n"));
}

#[test]
fn plan_out_only_replaces_regular_files() {
    let workspace = Workspace::new(HCL);
    for path in ["/dev/null", "hosts"] {
        fs::create_dir_all(workspace.work().join("hosts")).unwrap();
        let printed = workspace.expect_exit(&["plan", &format!("-out={path}")], 1);
        assert!(printed.contains("Cannot save the plan"), "{path}: {printed}");
    }
    assert!(!fs::metadata("/dev/null").unwrap().is_file());
}
