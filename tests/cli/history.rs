//! The audit trail in the state.

use std::fs;
use std::process::Command;

use quorate_engine::digest::sha256_hex;
use serde_json::Value as Json;

use super::Workspace;
use super::client_certificates::SYSTEMD;
use super::hardening::SNAPSHOT;
use super::kubeconfig::{KUBECONFIG, use_recorded_state};
use super::saved::{path, refused, succeeds};
use super::unreachable_hosts::applied;

const APPLY: &str = "quorate apply -auto-approve";
const OUTPUT: &str = "variable \"v\" {\ndefault = \"\"\nsensitive = true\n}\n\
                      output \"v\" {\nvalue = var.v\nsensitive = true\n}\n";

fn history(workspace: &Workspace) -> Vec<Json> {
    let lines = String::from_utf8(workspace.run("quorate history -json").stdout).unwrap();
    lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn change_records_operator_commit_plan_and_result() {
    let workspace = applied(OUTPUT);
    let script = "git init -q && git add main.hcl && git -c user.name=a -c user.email=a@b commit -qm a \
                  && git rev-parse HEAD";
    let git = Command::new("sh").args(["-c", script]).current_dir(path(&workspace, "")).output();
    let commit = String::from_utf8(git.unwrap().stdout).unwrap().trim().to_owned();
    let read = |file| fs::read(path(&workspace, file)).unwrap();
    let before = read("quorate.state.json");
    succeeds(&workspace, APPLY);
    succeeds(&workspace, "quorate plan -var=v=1 -out=saved");
    assert_eq!(read("quorate.state.json"), before);

    succeeds(&workspace, "USER=runner QUORATE_ACTOR=ada quorate apply saved");
    let run = &history(&workspace)[1];
    assert_eq!(
        [&run["who"], &run["command"], &run["commit"]],
        ["ada@desk", "apply saved", &commit]
    );
    assert_eq!(run["plan"], sha256_hex(&read("saved")));
    assert_eq!(run["exit_status"], 0);
    assert_eq!(read("quorate.state.json.backup"), before);

    let failing = "data \"host\" \"a\" { root = \"a\" }\nresource \"host_file\" \"a\" {\n\
                   host = data.host.a\npath = \"/a\"\nsource = \"missing\"\nsha256 = sha256(\"\")\n}";
    fs::write(path(&workspace, "main.hcl"), format!("{OUTPUT}{failing}")).unwrap();
    refused(&workspace, &format!("{APPLY} -var v=hunter2 --var=v=hunter2"), 3);
    let table = succeeds(&workspace, "quorate history");
    let last = table.lines().last().unwrap();
    assert!(last.contains(&format!("{commit:.8}-dirty")), "{table}");
    assert!(last.ends_with("failed       apply -auto-approve -var ... -var=..."), "{table}");
    assert_ne!(history(&workspace)[0]["plan"], history(&workspace)[2]["plan"]);
}

#[test]
fn reading_a_sensitive_output_is_recorded_and_changes_nothing_else() {
    let workspace = applied(OUTPUT);
    succeeds(&workspace, &format!("{APPLY} -var=v=hunter2"));
    succeeds(&workspace, "quorate plan -var=v=next -out=saved");
    let backup = || fs::read(path(&workspace, "quorate.state.json.backup")).unwrap();
    let before = backup();
    succeeds(&workspace, "quorate output");
    assert_eq!(history(&workspace).len(), 2, "the list of outputs masks the value");
    assert!(succeeds(&workspace, "quorate output -raw v").contains("hunter2"));
    let runs = history(&workspace);
    assert_eq!(runs[2]["command"], "output -raw v");
    assert_eq!(runs[2]["exit_status"], 0);
    assert_eq!(backup(), before);
    succeeds(&workspace, "quorate apply saved");

    let lock = fs::File::create(path(&workspace, "quorate.state.json.lock")).unwrap();
    lock.lock().unwrap();
    let locked_out = workspace.run("quorate output -raw v");
    assert!(locked_out.status.success());
    assert_eq!(locked_out.stdout, b"next");
    assert!(String::from_utf8_lossy(&locked_out.stderr).contains("Not recorded in the history"));
}

#[test]
fn kubeconfig_and_downloaded_snapshots_are_recorded() {
    let workspace = applied(SYSTEMD);
    use_recorded_state(&workspace, |_| {});
    let earlier = history(&workspace).len();
    let local = path(&workspace, "s.db");
    fs::write(&local, SNAPSHOT).unwrap();
    let remote = format!("cp0:{}", local.display());
    let run = |arguments: &str| succeeds(&workspace, &format!("quorate {arguments}"));

    succeeds(&workspace, &format!("{KUBECONFIG} config"));
    assert!(refused(&workspace, "quorate kubernetes kubeconfig config", 1).contains("overwritten"));
    for snapshot in ["s.db", &remote] {
        run(&format!("snapshot show {snapshot}"));
        run(&format!("snapshot diff s.db {snapshot}"));
    }

    let runs = history(&workspace).split_off(earlier);
    let operations: Vec<&Json> = runs.iter().map(|run| &run["operation"]).collect();
    assert_eq!(operations, ["kubernetes kubeconfig", "snapshot show", "snapshot diff"]);
    assert!(runs.iter().all(|run| run["exit_status"] == 0), "{runs:?}");
}

#[test]
fn pushing_an_earlier_state_erases_no_record() {
    let workspace = applied(SYSTEMD);
    fs::copy(path(&workspace, "quorate.state.json"), path(&workspace, "earlier")).unwrap();
    succeeds(&workspace, "quorate cert issue backdoor");
    succeeds(&workspace, "quorate state push -force earlier");
    succeeds(&workspace, "quorate state rm module.etcd");
    let runs = history(&workspace);
    let operations = Vec::from_iter(runs.iter().map(|run| &run["operation"]));
    assert_eq!(operations, ["apply", "cert issue", "state push", "state rm"]);
    assert!(runs.iter().all(|run| run["exit_status"] == 0), "{runs:?}");
    assert!(succeeds(&workspace, "quorate cert list").contains("backdoor"));
}

/// Returns the recipient of the workspace's identity.
pub fn own_recipient(workspace: &Workspace) -> String {
    let identity =
        fs::read_to_string(path(workspace, "../home/.config/quorate/identity.txt")).unwrap();
    identity.split_whitespace().find(|word| word.starts_with("age1")).unwrap().to_owned()
}

pub const OTHER: &str = "age1vsgldk2snl6hwcxqfwuaf6l4vyt87wzt89ntu73smc04ztm0nf0s0k37te";

pub fn set_recipients(workspace: &Workspace, recipients: &[&str]) {
    let seal = format!("quorate {{\nseal {{ recipients = {recipients:?} }}\n}}");
    fs::write(path(workspace, "seal.hcl"), seal).unwrap();
}

#[test]
fn changed_recipients_are_planned_until_the_state_is_resealed() {
    let workspace = applied(OUTPUT);
    let own = &*own_recipient(&workspace);
    let plan = "quorate plan -detailed-exitcode";
    for command in [APPLY, "quorate state reseal"] {
        for (recipients, sign) in [(&[own, OTHER][..], '+'), (&[own], '-')] {
            set_recipients(&workspace, recipients);
            let renewed = succeeds(&workspace, &format!("{APPLY} -renew-only"));
            assert!(renewed.contains("Recipients have changed"), "{renewed}");
            refused(&workspace, plan, 2);
            let summary = succeeds(&workspace, "quorate plan");
            assert!(summary.contains(&format!("{sign} {OTHER}")), "{summary}");
            succeeds(&workspace, command);
            succeeds(&workspace, plan);
        }
    }
    succeeds(&workspace, "quorate state push -force quorate.state.json.backup");
    refused(&workspace, plan, 2);
}

#[test]
fn apply_does_not_lock_out_its_user() {
    let workspace = applied(OUTPUT);
    set_recipients(&workspace, &[OTHER]);
    let why = refused(&workspace, APPLY, 1);
    assert!(why.contains("You would lose access"), "{why}");
    set_recipients(&workspace, &[OTHER, &own_recipient(&workspace)]);
    succeeds(&workspace, APPLY);
}

#[test]
fn saved_change_of_recipients_is_applied_only_once() {
    // Without a secret, the apply changes no object or output that would make the plan stale.
    let workspace = applied("output \"v\" {\nvalue = 1\n}\n");
    set_recipients(&workspace, &[OTHER, &own_recipient(&workspace)]);
    succeeds(&workspace, "quorate plan -out=saved");
    succeeds(&workspace, "quorate apply saved");
    let why = refused(&workspace, "quorate apply saved", 1);
    assert!(why.contains("its recipients have changed"), "{why}");
}
