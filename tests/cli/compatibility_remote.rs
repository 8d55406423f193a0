//! Every later release must open the signed state and the journal that 0.1.0 wrote on real hosts.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_engine::state::{FileStore, Signing, State, parse, peek};
use quorate_operations::registry;
use quorate_providers::seal::Unsealer;
use serde_json::Value as Json;

use super::saved::text;

const REMOTE: &str = "0.1.0-remote";
const KILLED: &str = "0.1.0-killed-upgrade";

fn recorded(directory: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("state-examples").join(directory)
}

/// Returns a copy of a recorded directory, because a command may write to its own.
fn copied(directory: &str) -> tempfile::TempDir {
    let copy = tempfile::tempdir().unwrap();
    for entry in fs::read_dir(recorded(directory)).unwrap().map(Result::unwrap) {
        if entry.path().is_file() {
            fs::copy(entry.path(), copy.path().join(entry.file_name())).unwrap();
        }
    }
    copy
}

/// Returns a copy of the remote recording, which needs no backend.
fn copied_with_local_state() -> tempfile::TempDir {
    let directory = copied(REMOTE);
    let path = |name| directory.path().join(name);
    fs::remove_file(path("backend.hcl")).unwrap();
    fs::rename(path("state.json"), path("quorate.state.json")).unwrap();
    directory
}

fn offline_plan(directory: &Path) -> String {
    succeeds(directory, &["plan", "-offline", "-out=saved"])
}

fn succeeds(directory: &Path, arguments: &[&str]) -> String {
    let output = Command::new("faketime")
        .args(["2027-03-01", env!("CARGO_BIN_EXE_quorate")])
        .args(arguments)
        .current_dir(directory)
        .env_clear()
        .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", text(&output));
    text(&output)
}

fn assert_is_whole(state: &State) {
    let mut registry = registry();
    quorate_engine::provider::terraform_data::register(&mut registry);
    state.check_schema_versions(&registry).unwrap();
    for (addr, stored) in &state.objects {
        assert!(stored.value(addr, &registry).is_some(), "{addr}");
    }
    assert_eq!(state.workers(&registry).len(), 2);
}

#[test]
fn signed_state_of_0_1_0_is_verified_and_its_key_is_decrypted() {
    const PLACE: &str = "s3://states/prod/state.json";
    let read = |name| fs::read_to_string(recorded(REMOTE).join(name)).unwrap();
    let key: Json = serde_json::from_str(&read("quorate.signing-key")).unwrap();
    let public_key = key["public_key"].as_str().unwrap();
    let state = read("state.json");
    Signing::Verify(public_key.to_owned()).verify(state.as_bytes(), PLACE).unwrap();
    assert_is_whole(&parse(state.as_bytes(), PLACE).unwrap());

    let identity = Unsealer::with_identities(&read("identity.txt")).unwrap();
    let seed = identity.unseal(key["sealed_key"].as_str().unwrap()).unwrap();
    assert_eq!(Signing::from_seed(&seed).unwrap().public_key().unwrap(), public_key);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn plan_of_the_cluster_with_workers_of_0_1_0_changes_no_host() {
    let directory = copied_with_local_state();
    let plan = offline_plan(directory.path());
    assert!(plan.contains("terraform_data.joined: destroy"), "{plan}");
    assert!(plan.contains("Plan: 0 to add, 0 to change, 1 to destroy."), "{plan}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn journal_of_a_killed_upgrade_of_0_1_0_is_replayed() {
    let directory = copied(KILLED);
    let store = FileStore::new(directory.path().join("quorate.state.json"));
    let state = peek(&store, &Signing::Off).unwrap();
    assert_is_whole(&state);
    let upgrade = &state.under_way[&"module.kubernetes.kubeadm_cluster.this".parse().unwrap()];
    assert_eq!((upgrade.begun, upgrade.done), (86, 65));
    assert_eq!(state.history.last().unwrap().exit_status, None);
    let plan = offline_plan(directory.path());
    assert!(plan.contains("1.34.3"), "{plan}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn upgrade_that_waits_for_a_corrected_setting_is_held_back_in_the_json() {
    let directory = copied(KILLED);
    let path = directory.path().join("main.hcl");
    let hcl = fs::read_to_string(&path).unwrap();
    fs::write(&path, hcl.replace("failCgroupV1 = false", "failCgroupV1 = false, maxPods = 150"))
        .unwrap();
    let plan = offline_plan(directory.path());
    let json = succeeds(directory.path(), &["show", "-json", "saved"]);
    let json: Json = serde_json::from_str(&json).unwrap();
    assert_eq!(json["complete"], false, "{plan}");
    assert!(json["summary"]["held_back"].to_string().contains("upgrades no node"), "{plan}");
    let changes = json["summary"]["kubernetes"][0]["changes"].to_string();
    assert!(changes.contains("maxPods") && !changes.contains("1.34.3"), "{changes}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn many_workers_share_one_column_of_the_rollout() {
    let directory = copied_with_local_state();
    let main = directory.path().join("main.hcl");
    let recorded_workers = r#"{ w0 = "10.77.0.14", w1 = "10.77.0.15" }"#;
    let workers = r#"{ for i in range(100) : "w${i}" => "10.77.0.${i + 14}" }"#;
    let edited = fs::read_to_string(&main).unwrap().replace(recorded_workers, workers);
    fs::write(&main, edited).unwrap();
    succeeds(directory.path(), &["plan", "-offline", "-out=plan"]);
    let page = succeeds(directory.path(), &["show", "-html", "plan"]);
    assert_eq!(page.matches("<th scope=\"col\" class=\"machine\">").count(), 1);
    assert_eq!(page.matches("<td class=\"machine joins\"").count(), 98);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn comment_on_an_offline_upgrade_does_not_promise_that_apps_stay_up() {
    let directory = copied_with_local_state();
    let path = |name| directory.path().join(name);
    fs::copy(recorded(KILLED).join("quorate.lock"), path("quorate.lock")).unwrap();
    let main = fs::read_to_string(path("main.hcl")).unwrap();
    fs::write(path("main.hcl"), main.replace("1.33.4", "1.34.3")).unwrap();
    offline_plan(directory.path());
    let comment = succeeds(directory.path(), &["show", "-markdown", "saved"]);
    assert!(comment.contains("| Unknown for apps |"), "{comment}");
}
