//! A state, a saved plan or a configuration that is meant for another version of Quorate.

use std::fs;

use quorate_engine::digest::sha256_hex;
use serde_json::Value as Json;

use super::Workspace;
use super::hardening::CLUSTER;
use super::saved::{path, refused, succeeds};
use super::unreachable_hosts::applied;

const RUNNING: &str = env!("CARGO_PKG_VERSION");
const STATE: &str = "quorate.state.json";
const JOURNAL: &str = "quorate.state.json.journal";
const SETTINGS: &str = "hosts/infra0/etc/default/etcd";
const NEWER: &str = "State is from a newer Quorate";

const WRITING: [&str; 17] = [
    "apply -auto-approve",
    "apply -auto-approve -lock=false",
    "apply -renew-only -auto-approve",
    "destroy -auto-approve",
    "restore -confirm=module.etcd",
    "restart -auto-approve",
    "reboot -auto-approve",
    "defrag -auto-approve",
    "snapshot verify latest",
    "cert issue client",
    "state rm module.etcd",
    "state mv module.etcd module.other",
    "state reseal",
    "state push old.json",
    "state push -force old.json",
    "apply saved",
    "apply -lock=false saved",
];
const READING: [&str; 5] = ["status", "show", "history", "state list", "state pull"];

fn read(workspace: &Workspace, file: &str) -> String {
    fs::read_to_string(path(workspace, file)).unwrap()
}

fn edit_state(workspace: &Workspace, edit: impl FnOnce(&mut Json)) {
    let mut state = read(workspace, STATE).parse().unwrap();
    edit(&mut state);
    fs::write(path(workspace, STATE), format!("{state:#}")).unwrap();
}

/// Returns a cluster with a pending change, a saved plan of it, and a copy of the state.
fn with_pending_change() -> Workspace {
    let workspace = applied(CLUSTER);
    let changed =
        CLUSTER.replace("snapshots ", "extra_args = { log-level = \"warn\" }\nsnapshots ");
    fs::write(path(&workspace, "main.hcl"), changed).unwrap();
    succeeds(&workspace, "quorate plan -out=saved");
    fs::copy(path(&workspace, STATE), path(&workspace, "old.json")).unwrap();
    workspace
}

/// Returns a journal for the stored state with one entry.
fn journal(workspace: &Workspace, entry: &str) -> String {
    let state: Json = read(workspace, STATE).parse().unwrap();
    let header = serde_json::json!({
        "kind": "header", "version": state["version"], "lineage": state["lineage"],
        "serial": state["serial"], "run": "r",
    });
    let lines = [format!("1.1 {header}"), format!("2.2 {entry}")];
    lines.map(|line| format!("{} {line}\n", &sha256_hex(line.as_bytes())[..8])).concat()
}

#[test]
fn state_of_a_newer_quorate_is_read_but_never_written() {
    let workspace = with_pending_change();
    edit_state(&workspace, |state| {
        state["quorate_version"] = "99.0.0".into();
        state["future_field"] = true.into();
    });
    let journal = journal(&workspace, r#"{"kind":"machines","machines":[]}"#);
    fs::write(path(&workspace, JOURNAL), &journal).unwrap();
    let files = || [STATE, JOURNAL, SETTINGS].map(|file| read(&workspace, file));
    let before = files();

    for command in WRITING {
        let why = refused(&workspace, &format!("quorate {command}"), 1);
        assert!(why.contains(NEWER) && why.contains("Install Quorate 99.0.0"), "{command}: {why}");
    }
    for command in READING.iter().chain(&["plan", "state reseal -dry-run"]) {
        let shown = succeeds(&workspace, &format!("quorate {command}"));
        assert!(shown.contains(&format!("Warning: {NEWER}")), "{command}: {shown}");
    }
    assert!(succeeds(&workspace, "quorate state pull").contains("future_field"));
    assert_eq!(files(), before);

    // The version that wrote the state continues.
    edit_state(&workspace, |state| state["quorate_version"] = RUNNING.into());
    succeeds(&workspace, "quorate apply -auto-approve");
}

#[test]
fn unknown_content_from_a_newer_quorate_is_not_reported_as_damage() {
    let workspace = with_pending_change();
    let assert_refused = || {
        for command in ["plan", "state push -force old.json"] {
            let why = refused(&workspace, &format!("quorate {command}"), 1);
            assert!(why.contains(NEWER), "{command}: {why}");
        }
    };
    edit_state(&workspace, |state| state["quorate_version"] = "99.0.0".into());
    fs::write(path(&workspace, JOURNAL), journal(&workspace, r#"{"kind":"future"}"#)).unwrap();
    assert_refused();
    fs::remove_file(path(&workspace, JOURNAL)).unwrap();
    edit_state(&workspace, |state| state["objects"] = "future".into());
    assert_refused();
}

#[test]
fn state_file_and_saved_plan_of_a_newer_quorate_are_refused() {
    let workspace = with_pending_change();
    let as_newer = |text: &str| text.replacen(&format!("\"{RUNNING}\""), "\"99.0.0\"", 1);
    fs::write(path(&workspace, "newer.json"), as_newer(&read(&workspace, STATE))).unwrap();
    assert!(refused(&workspace, "quorate state push -force newer.json", 1).contains(NEWER));

    let saved = read(&workspace, "saved");
    let (header, body) = saved.trim_end().split_once('\n').unwrap();
    let format = header.split(' ').nth(1).unwrap();
    let body = as_newer(body);
    let digest = sha256_hex(body.as_bytes());
    let saved = format!("quorate-plan {format} {} {digest}\n{body}\n", body.len());
    fs::write(path(&workspace, "saved"), saved).unwrap();
    let why = refused(&workspace, "quorate apply saved", 1);
    assert!(why.contains("created by Quorate 99.0.0"), "{why}");
    assert_eq!(read(&workspace, STATE), read(&workspace, "old.json"));
}

#[test]
fn restart_that_only_a_new_quorate_causes_says_so_until_it_is_applied() {
    let workspace = applied(CLUSTER);
    // The older version generated one more setting.
    let new = read(&workspace, SETTINGS);
    let old = format!("{new}ETCD_LOG_LEVEL=\"info\"\n");
    fs::write(path(&workspace, SETTINGS), &old).unwrap();
    let state = read(&workspace, STATE)
        .replace(&Json::from(&*new).to_string(), &Json::from(&*old).to_string())
        .replace(&sha256_hex(new.as_bytes()), &sha256_hex(old.as_bytes()));
    fs::write(path(&workspace, STATE), state).unwrap();
    edit_state(&workspace, |state| state["quorate_version"] = "0.0.1".into());

    // Other commands write the state without applying the new version.
    succeeds(&workspace, "quorate cert issue client");
    succeeds(&workspace, "quorate apply -renew-only -auto-approve");
    let plan = succeeds(&workspace, "quorate plan");
    assert!(plan.contains(&format!("Restart infra0 only because Quorate {RUNNING}")), "{plan}");

    let changed =
        CLUSTER.replace("snapshots ", "extra_args = { log-level = \"warn\" }\nsnapshots ");
    fs::write(path(&workspace, "main.hcl"), &changed).unwrap();
    let plan = succeeds(&workspace, "quorate apply -auto-approve");
    assert!(plan.contains("First apply with Quorate") && !plan.contains("only because"), "{plan}");

    fs::write(path(&workspace, "main.hcl"), CLUSTER).unwrap();
    let plan = succeeds(&workspace, "quorate plan");
    assert!(!plan.contains(&format!("Quorate {RUNNING}")), "{plan}");
}

#[test]
fn required_version_also_stops_commands_that_load_no_configuration() {
    let workspace = with_pending_change();
    let require = |constraint: &str| {
        let block = format!("quorate {{ required_version = {constraint:?} }}");
        fs::write(path(&workspace, "version.hcl"), block).unwrap();
    };
    require(">= 99");
    // A saved plan is refused earlier, because the configuration has changed.
    for command in WRITING.iter().filter(|command| !command.ends_with("saved")) {
        let why = refused(&workspace, &format!("quorate {command}"), 1);
        assert!(why.contains("Error: Unsupported Quorate version"), "{command}: {why}");
    }
    for command in READING {
        let shown = succeeds(&workspace, &format!("quorate {command}"));
        assert!(shown.contains("Warning: Unsupported Quorate version"), "{command}: {shown}");
    }
    require(&format!(">= {RUNNING}"));
    succeeds(&workspace, "quorate apply -auto-approve");
}
