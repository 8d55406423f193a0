//! Every later release must read the state and the backup that 0.1.0 wrote on real hosts.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_operations::backup::download;
use quorate_operations::backup::snapshot_file::Snapshot;
use quorate_operations::backup::source::SnapshotSource;
use quorate_operations::registry;
use quorate_providers::seal::Unsealer;

use super::saved::{path, succeeds, text};
use super::unreachable_hosts::applied;

pub fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("state-examples/0.1.0").join(name)
}

#[test]
fn every_object_in_a_state_of_0_1_0_fits_its_schema() {
    let text = fs::read(fixture("quorate.state.json")).unwrap();
    let state = quorate_engine::state::parse(&text, "state.json").unwrap();
    for kind in ["etcd_cluster", "etcd_service", "pki_ca", "kubeadm_cluster", "kubeadm_node"] {
        assert!(state.objects.iter().any(|(addr, _)| &*addr.block.kind == kind), "{kind}");
    }
    assert_eq!(state.known_backups.len(), 1);
    let mut registry = registry();
    quorate_engine::provider::terraform_data::register(&mut registry);
    for (addr, stored) in &state.objects {
        assert!(stored.value(addr, &registry).is_some(), "{addr}");
    }
}

#[test]
fn keys_and_history_in_a_state_of_0_1_0_are_read() {
    let workspace = applied("");
    fs::copy(fixture("quorate.state.json"), path(&workspace, "quorate.state.json")).unwrap();
    fs::copy(fixture("identity.txt"), path(&workspace, "identity.txt")).unwrap();
    succeeds(&workspace, "QUORATE_IDENTITY=identity.txt quorate kubernetes export-keys keys");
    assert!(fs::read_to_string(path(&workspace, "keys/sa.key")).unwrap().contains("PRIVATE KEY"));
    let history = succeeds(&workspace, "quorate history");
    for command in ["apply", "cert issue", "snapshot verify", "kubernetes export-keys keys"] {
        assert!(history.contains(&format!("succeeded    {command}")), "{history}");
    }
}

#[test]
fn backup_of_0_1_0_is_decrypted_and_matches_its_manifest() {
    let identity = fs::read_to_string(fixture("identity.txt")).unwrap();
    let identity = Unsealer::with_identities(&identity).unwrap();
    let mut files = fs::read_dir(fixture("")).unwrap().map(|entry| entry.unwrap().path());
    let name = files.find(|file| file.extension().unwrap() == "age").unwrap();
    let (object, source) = (fs::File::open(&name).unwrap(), SnapshotSource::File(name));
    let (manifest, plain) = download::decrypt(&source, object, &identity).unwrap();
    let mut file = tempfile::NamedTempFile::new().unwrap();
    download::copy(&source, plain, &mut file).unwrap();
    let snapshot = Snapshot::read(file.path()).unwrap();
    assert_eq!(snapshot.sha256, manifest.sha256);
    assert!(snapshot.has_checksum && manifest.hashkv.is_some());
    // The backup has the data of Kubernetes.
    assert!(snapshot.revision > 100);
}

/// `state-examples/README.md` invites readers to do this.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn plan_of_the_recorded_cluster_only_updates_the_snapshot_job() {
    let plan = text(&plan_recorded_cluster(|state| state));
    for line in ["Changes     Update the snapshot job\nDowntime    None for etcd", "6 to change"] {
        assert!(plan.contains(line), "{plan}");
    }
    assert!(!plan.contains("Unexplained"), "{plan}");
}

/// Since systemd 255, a refresh could record that for every unit, after any snap was refreshed.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn recorded_need_for_a_daemon_reload_restarts_nothing() {
    let output = plan_recorded_cluster(|state| {
        assert!(state.contains(r#""active, enabled""#) && state.contains(r#""loaded": true"#));
        state
            .replace(r#""active, enabled""#, r#""active, enabled, needs daemon-reload""#)
            .replace(r#""loaded": true"#, r#""loaded": false"#)
    });
    let plan = text(&output);
    assert!(plan.contains("\nPlan: ") && !plan.contains("etcd_service.member: "), "{plan}");
    // Only the snapshot job changes, as it does without that record.
    let mut restarts = plan.lines().filter(|line| line.contains("systemctl restart"));
    assert!(restarts.all(|line| line.ends_with("etcd-snapshot.service")), "{plan}");
}

fn plan_recorded_cluster(edit_state: fn(String) -> String) -> std::process::Output {
    let directory = tempfile::tempdir().unwrap();
    for entry in fs::read_dir(fixture("")).unwrap().map(Result::unwrap) {
        if entry.path().is_file() {
            fs::copy(entry.path(), directory.path().join(entry.file_name())).unwrap();
        }
    }
    let state = directory.path().join("quorate.state.json");
    fs::write(&state, edit_state(fs::read_to_string(&state).unwrap())).unwrap();
    // Months later, the plan renews the recorded certificates.
    Command::new("faketime")
        .args([
            "2027-03-01",
            env!("CARGO_BIN_EXE_quorate"),
            "plan",
            "-offline",
            "-detailed-exitcode",
        ])
        .current_dir(&directory)
        .env_clear()
        .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
        .output()
        .unwrap()
}
