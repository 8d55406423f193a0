//! The audit trail in the state.

use std::fs;
use std::process::Command;

use quorate_engine::digest::sha256_hex;
use serde_json::Value as Json;

use super::Workspace;
use super::client_certificates::SYSTEMD;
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

#[test]
fn changed_recipients_are_drift_until_the_state_is_resealed() {
    let workspace = applied(OUTPUT);
    let identity =
        fs::read_to_string(path(&workspace, "../home/.config/quorate/identity.txt")).unwrap();
    let own = identity.split_whitespace().find(|word| word.starts_with("age1")).unwrap();
    let other = "age1vsgldk2snl6hwcxqfwuaf6l4vyt87wzt89ntu73smc04ztm0nf0s0k37te";
    for (recipients, sign) in [(&[own, other][..], "+"), (&[own], "-")] {
        let seal = format!("quorate {{\nseal {{ recipients = {recipients:?} }}\n}}");
        fs::write(path(&workspace, "seal.hcl"), seal).unwrap();
        let applied = succeeds(&workspace, &format!("{APPLY} -var=v={sign}"));
        assert!(applied.contains("Recipients have changed"), "{applied}");
        let plan = format!("quorate plan -detailed-exitcode -var=v={sign}");
        let why = refused(&workspace, &plan, 2);
        assert!(why.contains(&format!("{sign} {other}")), "{why}");
        succeeds(&workspace, "quorate state reseal");
        succeeds(&workspace, &plan);
    }
    succeeds(&workspace, "quorate state push -force quorate.state.json.backup");
    assert!(succeeds(&workspace, "quorate plan").contains("Recipients have changed"));
}
