//! `snapshot show`, `diff` and `export` with local files.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use super::Workspace;
use super::hardening::CLUSTER;
use super::saved::{path, refused, succeeds};
use super::unreachable_hosts::applied;

/// The same snapshot as in the case `snapshot-contents`.
const BEFORE: &[u8] = include_bytes!("../transcripts/snapshot-contents/work/before.db");

fn without_configuration() -> Workspace {
    Workspace::of(&super::cases().join("snapshot-contents"))
}

fn files(workspace: &Workspace) -> Vec<String> {
    let entries = fs::read_dir(path(workspace, ".")).unwrap();
    let mut names: Vec<String> =
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

#[test]
fn local_files_need_no_configuration_and_leave_only_the_export() {
    let workspace = without_configuration();
    for command in ["show before.db", "diff before.db after.db", "export before.db -prefix=/app/"] {
        let printed = succeeds(&workspace, &format!("quorate snapshot {command}"));
        assert!(!printed.contains("hunter2") && !printed.contains('\x1b'), "{printed}");
    }
    assert_eq!(files(&workspace), ["after.db", "before.db", "keys.export.txt"]);
    let export = path(&workspace, "keys.export.txt");
    assert_eq!(fs::metadata(&export).unwrap().permissions().mode() & 0o777, 0o600);
    let text = fs::read_to_string(export).unwrap();
    assert!(text.contains("\"/app/config/password\" \"hunter2\"\n"), "{text}");
}

#[test]
fn damaged_snapshot_is_refused_by_every_command_but_an_export() {
    let workspace = without_configuration();
    let mut damaged = BEFORE.to_vec();
    damaged[BEFORE.len() / 2] ^= 1;
    fs::write(path(&workspace, "bad.db"), damaged).unwrap();
    for command in
        ["show bad.db", "diff bad.db after.db", "diff before.db bad.db", "export bad.db -prefix=/"]
    {
        let why = refused(&workspace, &format!("quorate snapshot {command}"), 3);
        assert!(why.contains("bad.db does not match its checksum"), "{why}");
    }
    assert_eq!(files(&workspace), ["after.db", "bad.db", "before.db", "keys.export.txt"]);

    fs::write(path(&workspace, "db"), &BEFORE[..BEFORE.len() - 32]).unwrap();
    assert!(succeeds(&workspace, "quorate snapshot show db").contains("db has no checksum"));
}

#[test]
fn preallocated_space_of_a_member_is_not_counted_as_free() {
    let workspace = without_configuration();
    let mut database = BEFORE[..BEFORE.len() - 32].to_vec();
    database.resize(16 << 20, 0);
    fs::write(path(&workspace, "db"), database).unwrap();
    let [of_snapshot, of_database] = ["before.db", "db"].map(|file| {
        let printed = succeeds(&workspace, &format!("quorate snapshot show {file}"));
        printed.lines().find(|line| line.starts_with("Mostly")).unwrap().to_owned()
    });
    assert_eq!(of_database, of_snapshot);
    let json = succeeds(&workspace, "quorate snapshot show db -json");
    assert!(!json.contains(&(16 << 20).to_string()), "{json}");
}

#[test]
fn export_is_recorded_in_the_history() {
    let workspace = applied(CLUSTER);
    fs::write(path(&workspace, "s.db"), BEFORE).unwrap();
    succeeds(&workspace, "quorate snapshot export s.db -prefix=/app/");
    let history = succeeds(&workspace, "quorate history");
    assert!(history.ends_with("succeeded    snapshot export s.db '-prefix=/app/'\n"), "{history}");

    let why = refused(&workspace, "quorate snapshot export s.db -namespace=shop", 3);
    assert!(why.contains("No control plane node"), "{why}");
    assert!(!path(&workspace, "shop.export.yaml").exists());
}
