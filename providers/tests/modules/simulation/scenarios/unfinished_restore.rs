//! Regression scenarios for what happens between an interrupted restore and its end.

use quorate_engine::quorum::RestoreRecord;
use quorate_engine::state::{Entry, Status, Stored};

use super::super::outages::Outage;
use super::*;

fn record(run: &Run) -> RestoreRecord {
    run.bench.lock().state().restores["module.etcd"].clone()
}

/// Restores all members, but leaves the restore unfinished because one of them does not start.
async fn restore_without_finishing(run: &mut Run, host: usize) -> Result<(), String> {
    run.begin_outage(host, Outage::Crashing);
    assert_eq!(run.restore().await?.status, ApplyStatus::Partial);
    run.recover_all();
    Ok(())
}

/// The restored cluster accepts writes, but appears to be down once its certificates expire.
#[tokio::test(start_paused = true)]
async fn restore_resumes_only_if_a_majority_keeps_its_data() {
    type Change = fn(&mut Run);
    let changes: [(Change, bool); 5] = [
        (|run| drop(run.desired.change_flag()), true),
        (|run| drop(run.desired.members.insert("m3".to_owned(), placement(3))), false),
        (|run| run.desired.data_dir = 1, false),
        (|run| run.desired.user = Some("kv"), false),
        (|run| (0..2).for_each(|host| run.lose_data(host)), false),
    ];
    for (change, resumes) in changes {
        let mut run = Run::new(3, true, 0, SharedTrace::default());
        run.apply(PlanOptions::default(), FOREVER).await.unwrap();
        restore_without_finishing(&mut run, 2).await.unwrap();
        run.simulation.write();
        let (first, seen) = (record(&run), run.simulation.served_revision());
        run.advance_days(400).await;
        change(&mut run);
        // Only a copy of a survivor's data gets the new checksum.
        run.snapshots += 1;
        let result = run.restore_from(None, FOREVER).await.unwrap();
        assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
        assert_eq!(record(&run).restore.token == first.restore.token, resumes);
        let is_recovered = record(&run).restore.snapshot.sha256 == run.snapshot();
        assert_eq!(is_recovered, !resumes);
        assert!(run.simulation.served_revision() >= seen, "{seen:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn no_member_is_added_during_a_restore() {
    scenario(3, |run| {
        Box::pin(async move {
            restore_without_finishing(run, 2).await?;
            run.desired.members.insert("m3".to_owned(), placement(3));
            assert_refused(run, target(&run.desired.addr_of("m3")), "Unfinished restore").await
        })
    })
    .await;
}

/// The only old member keeps serving, while the two new members form the restored cluster.
#[tokio::test(start_paused = true)]
async fn restore_is_not_abandoned_once_new_members_have_their_data() {
    scenario(1, |run| {
        Box::pin(async move {
            run.desired.members.extend([1, 2].map(|host| (format!("m{host}"), placement(host))));
            run.hosts[0].fault(3, HostFault::Fail);
            assert_eq!(run.restore().await?.status, ApplyStatus::Partial);
            assert_eq!(run.simulation.clusters().len(), 2);
            assert!(!record(run).is_over);
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn abandoned_restore_keeps_the_record_of_the_previous_one() {
    scenario(3, |run| {
        Box::pin(async move {
            run.kill_host(2);
            run.restore().await?;
            let finished = record(run);
            // The restore cannot abandon itself, because no member responds when it fails.
            let simulation = run.simulation.clone();
            simulation.set_rejecting(true);
            (0..2).for_each(|host| run.hosts[host].fault(0, HostFault::Fail));
            run.restore().await?;
            assert!(!record(run).is_over);
            simulation.set_rejecting(false);
            assert_eq!(run.restore_from(None, FOREVER).await?.status, ApplyStatus::Complete);
            assert_eq!(record(run), finished);
            Ok(())
        })
    })
    .await;
}

/// The restored cluster has no member in common with the previous one, which is still serving.
#[tokio::test(start_paused = true)]
async fn finishing_a_restore_removes_the_previous_cluster() {
    scenario(1, |run| {
        Box::pin(async move {
            run.desired.members = [("m4".to_owned(), placement(4))].into();
            restore_without_finishing(run, 4).await?;
            run.converge().await?;
            assert_eq!(run.simulation.voters(), ["m4"]);
            Ok(())
        })
    })
    .await;
}

/// The state has the previous address and data directory of most members.
#[tokio::test(start_paused = true)]
async fn members_that_a_restore_moved_keep_their_data() {
    scenario(3, |run| {
        Box::pin(async move {
            let before = run.bench.lock().state().objects.clone();
            run.desired.data_dir = 1;
            for (host, address) in run.desired.members.values_mut().skip(1) {
                *address = format!("10.1.0.1{host}");
            }
            restore_without_finishing(run, 0).await?;
            let mut state = run.bench.lock();
            for name in ["m1", "m2"] {
                let addr = run.desired.addr_of(name).parse().unwrap();
                let object = Stored { status: Status::Updating, ..before[&addr].clone() }.into();
                state.record(&[Entry::Became { addr, object }]).unwrap();
            }
            state.fold().unwrap();
            drop(state);
            run.converge().await
        })
    })
    .await;
}

/// A member that keeps its existing configuration has no service user. Its certificate must not
/// wait for the user of a member that is lost, or the restore would list it but leave it out.
#[tokio::test(start_paused = true)]
async fn restore_includes_a_member_with_existing_config_while_a_host_is_lost() {
    let edit = |desired: &mut Desired| desired.is_systemd = true;
    scenario_from(3, edit, |run| {
        Box::pin(async move {
            run.desired.keep_existing_config = ["m0".to_owned()].into();
            run.converge().await?;
            run.kill_host(2);
            run.snapshots = 1;
            assert_eq!(run.restore().await?.status, ApplyStatus::Complete);
            assert_eq!(run.simulation.clusters().len(), 1, "{}", run.simulation.describe());
            run.converge().await
        })
    })
    .await;
}
