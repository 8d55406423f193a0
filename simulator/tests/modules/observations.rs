//! Tests that commands which only observe leave a saved plan valid.

use quorate_engine::provider::IssuedCertificate;
use quorate_engine::scope::PlanOptions;
use quorate_engine::state::{
    Entry, KnownBackup, MAX_KNOWN_BACKUPS, Overwrite, RestoreProof, RunRecord,
};
use quorate_engine::value::Value;
use quorate_operations::backup::verify;
use quorate_operations::health::report::{Request, report};
use quorate_operations::registry;

use crate::hosts::member_hosts;
use crate::members::{ALL, hcl, running};
use crate::{Bench, NOW};

const PROOF: RestoreProof = RestoreProof { time: NOW, seconds: 41 };

fn known_backup(name: usize, content: &str, since: i64) -> KnownBackup {
    let url = format!("s3://b/p/{name}");
    KnownBackup { url, sha256: content.to_owned(), head_sha256: content.to_owned(), since }
}

fn record_backup_test(bench: &Bench, run: &str, proof: Option<RestoreProof>) {
    let mut locked = bench.lock();
    locked.run = Some(RunRecord { id: run.to_owned(), ..RunRecord::default() });
    verify::record(&mut locked, &registry(), proof).unwrap();
}

/// Returns the last proven restore that `status` shows, and true if the last test failed.
async fn backup_status(bench: &Bench) -> (Option<(i64, i64)>, bool) {
    let state = bench.lock().state().clone();
    // Only a cluster with scheduled snapshots has this status. Fake hosts cannot run their job.
    let snapshots = Value::object([("directory", "/backups".into()), ("unit", "job".into())]);
    let cluster = state.values_of("etcd_cluster", &registry()).remove(0);
    let scheduled = cluster.with_parts(|name, value| match name {
        "snapshots" => snapshots.clone(),
        _ => value.clone(),
    });
    let request = Request {
        hosts: member_hosts(bench),
        recorded: vec![scheduled],
        backup_tests: state.backup_tests(),
        now: NOW,
        ..Request::default()
    };
    let cluster = report(&*bench.hosts, request).await.clusters.remove(0);
    (cluster.proven_restore, cluster.has_failed_restore)
}

#[tokio::test(start_paused = true)]
async fn saved_plan_survives_observations_and_keeps_them() {
    let (bench, ..) = running(1).await;
    // This change also updates the `etcd_cluster`.
    let changed = hcl(&ALL[..2], "");
    let saved = bench.save_plan(bench.make_plan(&changed, &PlanOptions::default()).await.unwrap());

    record_backup_test(&bench, "first", Some(PROOF));
    record_backup_test(&bench, "second", None);
    let issued = IssuedCertificate { is_client: true, ..IssuedCertificate::default() };
    bench.lock().save(&[Entry::Issued(issued.clone())]).unwrap();
    let backup = known_backup(0, "genuine", NOW);
    bench.lock().save(&[Entry::BackupKnown(backup.clone())]).unwrap();
    bench.apply(&hcl(&ALL[..1], "")).await;

    let (_, outcome) = bench.apply_plan(bench.load_plan(&saved).unwrap()).await.unwrap();
    assert!(outcome.is_complete(), "{outcome:?}");
    assert!(bench.lock().state().certificates.contains(&issued));
    assert_eq!(bench.lock().state().known_backups, [backup]);
    assert_eq!(backup_status(&bench).await, (Some((NOW, 41)), true));
    record_backup_test(&bench, "third", Some(PROOF));
    assert_eq!(backup_status(&bench).await, (Some((NOW, 41)), false));
    assert!(bench.load_plan(&saved).is_err(), "the apply has changed objects");
}

#[tokio::test(start_paused = true)]
async fn record_of_known_backups_is_bounded_and_keeps_the_first_content_of_a_name() {
    let (bench, ..) = running(1).await;
    let mut locked = bench.lock();
    let earlier = locked.state().clone();
    let first = known_backup(0, "genuine", NOW);
    let again = [known_backup(0, "genuine", NOW + 1), known_backup(0, "forged", NOW + 2)];
    locked.save(&[Entry::BackupKnown(first.clone())]).unwrap();
    locked.save(&again.map(Entry::BackupKnown)).unwrap();
    locked.push(earlier, Overwrite::Forced).unwrap();
    assert_eq!(locked.state().known_backups, [first]);

    let later: Vec<_> =
        (1..=MAX_KNOWN_BACKUPS).map(|name| known_backup(name, "genuine", NOW + 3)).collect();
    let entries: Vec<_> = later.iter().cloned().map(Entry::BackupKnown).collect();
    locked.save(&entries).unwrap();
    assert_eq!(locked.state().known_backups, later);
}
