//! A cluster leaves the state only on request, and every form of a plan says what goes with it.

use std::fs;

use serde_json::Value as Json;

use super::Workspace;
use super::client_certificates::SYSTEMD;
use super::saved::{path, refused, succeeds};
use super::unreachable_hosts::applied;

const CA: &str = "module.etcd.pki_ca.this[\"etcd-ca\"]";
const REMOVED: &str = "removed {\n  from = module.etcd\n  lifecycle { destroy = false }\n}\n";

fn configure(workspace: &Workspace, hcl: &str) {
    fs::write(path(workspace, "main.hcl"), hcl).unwrap();
}

fn summary(workspace: &Workspace) -> Json {
    let output = workspace.run("quorate show -json saved");
    serde_json::from_slice::<Json>(&output.stdout).unwrap()["summary"].take()
}

#[test]
fn deleted_module_is_destroyed_only_by_destroy() {
    let workspace = applied(SYSTEMD);
    configure(&workspace, "");
    for command in ["quorate apply -auto-approve", "quorate plan -out=saved"] {
        let printed = refused(&workspace, command, 1);
        assert!(printed.contains("quorate destroy -target='module.etcd'"), "{printed}");
    }
    assert!(!path(&workspace, "saved").exists());
    succeeds(&workspace, "quorate plan -destroy -target=module.etcd -out=saved");
    succeeds(&workspace, "quorate apply saved");
    assert_eq!(succeeds(&workspace, "quorate state list"), "");
}

#[test]
fn refusal_reminds_of_the_options_of_the_run() {
    let workspace = applied(SYSTEMD);
    configure(&workspace, "variable \"site\" { default = 1 }");
    for flag in ["", "-target=module.etcd.etcd_service.member"] {
        let why = refused(&workspace, &format!("quorate plan -var=site=b {flag}"), 1);
        assert!(why.contains("site=b"), "{why}");
        assert_eq!(why.contains("without your -target"), !flag.is_empty(), "{why}");
    }
}

#[test]
fn removed_block_names_the_keys_that_leave_the_state() {
    let workspace = applied(SYSTEMD);
    configure(&workspace, REMOVED);
    let terminal = succeeds(&workspace, "quorate plan -out=saved");
    let summary = summary(&workspace);
    assert_eq!(summary["clusters"][0]["changes"][0]["kind"], "stop_managing");
    assert_eq!(summary["forgotten_keys"][0]["address"], CA);
    let export = summary["forgotten_keys"][0]["export_command"].as_str().unwrap();
    assert!(terminal.contains(export), "{terminal}");
    let markdown = succeeds(&workspace, "quorate show -markdown saved");
    assert!(markdown.replace('\\', "").replace("&gt;", ">").contains(export), "{markdown}");

    succeeds(&workspace, "quorate apply saved");
    assert_eq!(succeeds(&workspace, "quorate state list"), "");
    assert!(path(&workspace, "hosts/infra0/etc/etcd/ca.crt").exists());
}

#[test]
fn state_rm_names_the_keys_that_it_drops() {
    const WARNING: &str = "Keys leave the state";
    let workspace = applied(SYSTEMD);
    let state = || fs::read(path(&workspace, "quorate.state.json")).unwrap();
    let printed = succeeds(&workspace, "quorate state rm module.etcd.etcd_cluster.this");
    assert!(!printed.contains(WARNING), "{printed}");
    let before = state();
    for arguments in [&format!("-dry-run {CA}"), "module.etcd"] {
        assert_eq!(state(), before);
        let printed = succeeds(&workspace, &format!("quorate state rm {arguments}"));
        for part in [WARNING, &format!("the private key of {CA}"), "quorate state pull | jq"] {
            assert!(printed.contains(part), "{printed}");
        }
    }
    succeeds(&workspace, "quorate state push -force quorate.state.json.backup");
    assert!(succeeds(&workspace, "quorate state list").contains(CA));
}

#[test]
fn state_rm_clears_the_record_of_a_removed_node() {
    const NODE: &str = r#"module.etcd.removed_node.this["w0"]"#;
    let workspace = applied(SYSTEMD);
    let state =
        || serde_json::from_slice::<Json>(&workspace.run("quorate state pull").stdout).unwrap();
    let mut edited = state();
    edited["removed_nodes"][NODE] = 1_767_225_600.into();
    fs::write(path(&workspace, "edited.json"), edited.to_string()).unwrap();
    succeeds(&workspace, "quorate state push -force edited.json");
    assert!(state()["removed_nodes"][NODE].is_number());

    succeeds(&workspace, &format!("quorate state rm {NODE}"));

    assert_eq!(state()["removed_nodes"], Json::Null);
    assert!(succeeds(&workspace, "quorate state list").contains(CA));
}
