//! Compares offline plans with real ones, on hosts whose facts and replies are real.

use std::collections::BTreeSet;
use std::fs;

use serde_json::Value;

use crate::findings::assert_no_findings;
use crate::guides::APPLY;
use crate::lab;
use crate::workspace::{Run, Workspace};

/// Returns what a reviewer and a policy learn from a saved plan, apart from the order of the
/// members, which the leader decides, and from the warnings, which include findings on the hosts.
fn review(json: &str) -> BTreeSet<String> {
    let plan: Value = serde_json::from_str(json).unwrap();
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let mut lines = BTreeSet::new();
    for object in list(&plan["resource_changes"]) {
        lines.insert(format!("{} {}", object["address"], object["change"]["actions"]));
    }
    let summary = &plan["summary"];
    for cluster in list(&summary["clusters"]) {
        let condition = cluster["condition"].as_str().unwrap().trim_end_matches(" (assumed)");
        lines.insert(format!("condition: {condition}"));
        for field in ["changes", "in_progress", "downtime"] {
            lines.insert(format!("{field}: {}", cluster[field]));
        }
    }
    for step in list(&summary["order"]) {
        let description = step["description"].as_str().unwrap().replace(", the leader,", "");
        lines.insert(format!("{description}: tolerates {}", step["etcd"]["tolerance"]));
    }
    for cluster in list(&summary["kubernetes"]) {
        lines
            .extend(list(&cluster["changes"]).iter().map(|change| format!("Kubernetes: {change}")));
    }
    for field in ["other_changes", "set_aside", "deleted", "forgotten_keys", "rollback"] {
        lines.insert(format!("{field}: {}", summary[field]));
    }
    lines.insert(format!("{} safeguards", list(&summary["safeguards"]).len()));
    lines
}

fn error_titles(run: &Run) -> Vec<String> {
    run.err.lines().filter(|line| line.contains("Error: ")).map(str::to_owned).collect()
}

/// Asserts that the offline plan has the exit status, changes and errors of the real one, and that
/// its output has the `expected` text.
pub fn assert_same_offline(workspace: &Workspace, expected: &str) {
    let real = workspace.run(&["plan", "-detailed-exitcode", "-out=real.plan"]);
    let offline = workspace.run(&["plan", "-offline", "-detailed-exitcode", "-out=offline.plan"]);
    let printed = format!("{}{}", offline.out, offline.err);
    assert_eq!(offline.code, real.code, "{printed}\n{}{}", real.out, real.err);
    assert_eq!(error_titles(&offline), error_titles(&real), "{printed}");
    assert!(printed.contains(expected), "{expected}: {printed}");
    if real.code == Some(1) {
        return;
    }
    let json = |file| workspace.run(&["show", "-json", file]).expect_exit(0).out;
    assert_same_review(&json("real.plan"), &json("offline.plan"));
}

/// Compares the output of `show -json` for a real and an offline plan.
pub fn assert_same_review(real: &str, offline: &str) {
    let real = review(real);
    let offline = review(offline);
    let differences: Vec<&String> = real.symmetric_difference(&offline).collect();
    assert!(differences.is_empty(), "{differences:#?}\nThe offline plan has: {offline:#?}");
}

/// Compares the plans of an edit, and reverts it.
fn compare_edit(workspace: &Workspace, from: &str, to: &str, expected: &str) {
    let file = workspace.work().join("main.hcl");
    let before = fs::read_to_string(&file).unwrap();
    workspace.edit(from, to);
    assert_same_offline(workspace, expected);
    fs::write(file, before).unwrap();
}

#[test]
#[ignore = "needs the lab"]
fn upgrade_and_replacement_plan_the_same_offline() {
    lab::lab(&["reset", "h1", "h2", "h3", "h4"]);
    let workspace = Workspace::services("3.5.36");
    workspace.with_inputs("snapshots = {}");
    assert_same_offline(&workspace, "Create an etcd");
    workspace.run(&APPLY).expect_exit(0);
    assert_same_offline(&workspace, "No changes");

    compare_edit(&workspace, "3.5.36", "3.6.17", "3.6.17");
    compare_edit(&workspace, "3.5.36", "3.7.4", "Intermediate etcd upgrade required");
    let old_member = "infra2 = \"10.77.0.13\"";
    compare_edit(&workspace, old_member, "infra3 = \"10.77.0.14\"", "infra3 joins");

    assert_no_findings(&workspace);
}
