//! A lost local state comes back from this computer's copies. The simulator and the lab test the
//! copies on hosts.

use std::fs;
use std::path::PathBuf;

use serde_json::Value as Json;

use super::Workspace;
use super::backups::with_lost_machines;
use super::client_certificates::SYSTEMD;
use super::file_forms::recorded_cluster;
use super::saved::{path, refused, succeeds, text};
use super::unreachable_hosts::applied;

const STATE: &str = "quorate.state.json";
const KEY: &str = "quorate.signing-key";

fn files(directory: PathBuf, part: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.file_name().unwrap().to_string_lossy().contains(part)).collect()
}

fn copies(workspace: &Workspace) -> Vec<PathBuf> {
    files(workspace.0.path().join("home/.local/share/quorate/backups/states"), ".state")
}

/// Does what `git clean -xdf` does to the state.
fn lose_state(workspace: &Workspace) {
    files(path(workspace, ""), STATE).iter().for_each(|file| fs::remove_file(file).unwrap());
}

fn objects(text: &[u8]) -> Json {
    serde_json::from_slice::<Json>(text).unwrap()["objects"].take()
}

fn stored(workspace: &Workspace) -> Json {
    objects(&fs::read(path(workspace, STATE)).unwrap())
}

#[test]
fn cleaned_directory_gets_its_state_back() {
    let workspace = applied(SYSTEMD);
    let before = stored(&workspace);
    lose_state(&workspace);
    assert!(refused(&workspace, "quorate plan", 1).contains("quorate state recover"));

    let printed = succeeds(&workspace, "quorate state recover");
    assert!(printed.contains("verified") && printed.contains(" old ("), "{printed}");
    assert_eq!(stored(&workspace), before);
    succeeds(&workspace, "quorate plan -detailed-exitcode");
    succeeds(&workspace, "quorate cert issue app");
    assert!(refused(&workspace, "quorate state recover", 1).contains("never overwrites"));
}

#[test]
fn lost_hosts_get_no_empty_cluster_while_this_computer_has_their_state() {
    let workspace = recorded_cluster(&[]);
    let quorate = format!("{} quorate", with_lost_machines(&workspace));
    succeeds(&workspace, &format!("{quorate} init"));
    succeeds(&workspace, &format!("{quorate} state rm module.kubernetes.host_file.api_proxy"));
    lose_state(&workspace);
    for command in ["plan", "apply -auto-approve"] {
        let why = refused(&workspace, &format!("{quorate} {command}"), 1);
        assert!(why.contains("State is missing") && why.contains("state recover"), "{why}");
    }
    fs::remove_file(path(&workspace, KEY)).unwrap();
    let why = refused(&workspace, &format!("{quorate} plan"), 3);
    assert!(why.contains("No host is reachable"), "{why}");
}

#[test]
fn list_of_snapshots_names_a_missing_state() {
    let workspace = applied(SYSTEMD);
    lose_state(&workspace);
    let printed = text(&workspace.run("quorate snapshot list"));
    assert!(printed.contains("quorate state recover"), "{printed}");
}

#[test]
fn recovery_does_not_make_a_copy_look_recent() {
    let workspace = applied(SYSTEMD);
    let read = || fs::read(&copies(&workspace)[0]).unwrap();
    let before = read();
    lose_state(&workspace);
    succeeds(&workspace, "quorate state recover");
    assert!(read() == before);
}

#[test]
fn each_change_replaces_the_copy_and_an_empty_apply_does_not() {
    let workspace = applied(SYSTEMD);
    let read = || copies(&workspace).iter().map(|file| fs::read(file).unwrap()).collect::<Vec<_>>();
    let mut previous = read();
    succeeds(&workspace, "quorate apply -auto-approve");
    assert_eq!(read(), previous);
    for command in ["cert issue app", "state mv module.etcd module.other"] {
        succeeds(&workspace, &format!("quorate {command}"));
        assert!(read().len() == 1 && read() != previous, "{command}");
        previous = read();
    }
}

#[test]
fn local_state_gets_its_key_from_the_next_apply_and_needs_no_identity() {
    let workspace = applied(SYSTEMD);
    fs::remove_file(path(&workspace, KEY)).unwrap();
    let printed = succeeds(&workspace, "quorate apply -auto-approve");
    assert!(printed.contains("Wrote a new signing key to quorate.signing-key. Commit it."));

    let line = "QUORATE_IDENTITY=absent quorate state mv module.etcd module.other";
    assert!(succeeds(&workspace, line).contains("State not copied"));
    assert!(succeeds(&workspace, "quorate state list").contains("module.other"));
}

#[test]
fn other_identity_is_told_the_recipients_and_changes_nothing() {
    let workspace = applied(SYSTEMD);
    let identity = workspace.0.path().join("home/.config/quorate/identity.txt");
    let text = fs::read_to_string(&identity).unwrap();
    let recipient = text.split_whitespace().find(|word| word.starts_with("age1")).unwrap();
    let key = fs::read(path(&workspace, KEY)).unwrap();
    fs::rename(&identity, path(&workspace, "old.txt")).unwrap();
    lose_state(&workspace);
    succeeds(&workspace, "quorate init");

    let printed = refused(&workspace, "quorate state recover", 1);
    assert!(printed.contains(&format!("  {recipient}\n")), "{printed}");
    assert!(!path(&workspace, STATE).exists());
    assert_eq!(fs::read(path(&workspace, KEY)).unwrap(), key);
    succeeds(&workspace, "QUORATE_IDENTITY=old.txt quorate state recover");
}

#[test]
fn destroyed_cluster_keeps_its_keys_through_later_applies_and_a_reseal() {
    let workspace = applied(SYSTEMD);
    let first = stored(&workspace);
    let printed = succeeds(&workspace, "quorate destroy -auto-approve");
    assert!(printed.contains("quorate.state.json.destroyed-"), "{printed}");
    succeeds(&workspace, "quorate apply -auto-approve");
    succeeds(&workspace, "quorate cert issue app");
    let dated = files(path(&workspace, ""), ".destroyed-");
    assert_eq!(objects(&fs::read(&dated[0]).unwrap()), first);

    // The copies pass to a new identity, under a new signing key.
    let identity = workspace.0.path().join("home/.config/quorate/identity.txt");
    fs::rename(identity, path(&workspace, "old.txt")).unwrap();
    succeeds(&workspace, "quorate init");
    assert!(succeeds(&workspace, "quorate state reseal -from=old.txt").contains("Commit it."));
    succeeds(&workspace, "quorate destroy -auto-approve");
    lose_state(&workspace);
    let printed = refused(&workspace, "quorate state recover", 1);
    assert!(printed.contains("The cluster no longer exists"), "{printed}");

    let oldest = printed.lines().rfind(|line| line.contains("  verified  ")).unwrap();
    let id = oldest.split_whitespace().next().unwrap();
    let printed = succeeds(&workspace, &format!("quorate state recover -confirm={id}"));
    let ca = &first["module.etcd.pki_ca.this[\"etcd-ca\"]"]["attributes"]["fingerprint"];
    assert!(printed.contains(ca.as_str().unwrap()), "{printed}");
    // The new identity decrypts the first CA's key.
    succeeds(&workspace, "quorate state reseal -dry-run");
}

#[test]
fn one_of_several_lineages_is_used_only_after_a_confirmation() {
    let workspace = applied("resource \"terraform_data\" \"first\" {}");
    lose_state(&workspace);
    succeeds(&workspace, "quorate apply -auto-approve");
    lose_state(&workspace);
    let printed = refused(&workspace, "quorate state recover", 1);
    assert!(printed.contains("several states"), "{printed}");
    assert!(!path(&workspace, STATE).exists());
    assert!(refused(&workspace, "quorate state recover -confirm=yes", 1).contains("no copy has"));

    let advised = printed.split([' ', ',']).find(|word| word.starts_with("-confirm=")).unwrap();
    succeeds(&workspace, &format!("quorate state recover {advised}"));
}

#[test]
fn object_with_a_later_schema_version_is_refused() {
    let workspace = applied(SYSTEMD);
    let text = fs::read_to_string(path(&workspace, STATE)).unwrap();
    let newer = text.replace("\"schema_version\": 0", "\"schema_version\": 9");
    fs::write(path(&workspace, "newer.json"), &newer).unwrap();
    let is_refused = |command: &str| {
        let printed = refused(&workspace, &format!("quorate {command}"), 1);
        assert!(printed.contains("has schema version 9"), "{command}: {printed}");
    };
    is_refused("state push -force newer.json");
    fs::write(path(&workspace, STATE), &newer).unwrap();
    for command in ["plan", "plan -offline", "apply -auto-approve", "state list", "cert issue app"]
    {
        is_refused(command);
    }
    assert_eq!(fs::read_to_string(path(&workspace, STATE)).unwrap(), newer);
}
