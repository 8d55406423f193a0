//! Regression scenarios for snapshot restores.

use super::*;

/// The host of a renamed member was down while the other members were restored.
#[tokio::test(start_paused = true)]
async fn a_renamed_member_comes_back_after_a_restore() {
    scenario(3, |run| {
        Box::pin(async move {
            run.kill_host(2);
            let placement = run.desired.members.remove("m2").unwrap();
            run.desired.members.insert("other".to_owned(), placement);
            run.snapshots = 1;
            run.restore().await?;
            run.converge().await
        })
    })
    .await;
}

/// A member was renamed after the snapshot, and is restored along with the rest.
#[tokio::test(start_paused = true)]
async fn restore_applies_member_rename() {
    scenario(3, |run| {
        Box::pin(async move {
            let placement = run.desired.members.remove("m0").unwrap();
            run.desired.members.insert("other".to_owned(), placement);
            run.snapshots = 1;
            assert_eq!(run.restore().await?.status, ApplyStatus::Complete);
            assert_eq!(run.simulation.voters(), ["m1", "m2", "other"]);
            run.converge().await
        })
    })
    .await;
}

/// A host was down during a restore, and the data directory has changed by the time it returns.
#[tokio::test(start_paused = true)]
async fn a_member_that_missed_a_restore_joins_in_another_directory() {
    scenario(3, |run| {
        Box::pin(async move {
            run.kill_host(2);
            run.snapshots = 1;
            run.restore().await?;
            run.desired.data_dir = 1;
            run.converge().await
        })
    })
    .await;
}

/// All restored members are replaced: by one that missed the restore and had a different address
/// then, and by a new one. The old and new members have no address in common.
#[tokio::test(start_paused = true)]
async fn all_members_are_replaced_after_a_restore() {
    scenario(1, |run| {
        Box::pin(async move {
            run.kill_host(0);
            run.desired.members =
                [("m1".to_owned(), placement(1)), ("m2".to_owned(), placement(2))].into();
            run.desired.members.insert("m0".to_owned(), (0, "10.1.0.10".to_owned()));
            run.snapshots = 1;
            run.restore().await?;
            run.recover_host(0);
            run.desired.members =
                [("m0".to_owned(), placement(0)), ("m4".to_owned(), placement(4))].into();
            run.converge().await
        })
    })
    .await;
}

/// A host is down, and the remaining members are restored without it. Covers both runtimes, each of
/// which needs several files per member.
#[tokio::test(start_paused = true)]
async fn restore_skips_dead_host_with_either_runtime() {
    for is_systemd in [true, false] {
        let trace = SharedTrace::default();
        let mut run = Run::bootstrapped(Desired::new(3, is_systemd, 2), trace.clone()).await;
        run.kill_host(2);
        run.desired.members.remove("m2");
        run.desired.members.insert("other".to_owned(), (2, "10.1.0.12".to_owned()));
        run.snapshots = 1;
        run.restore().await.unwrap();
        assert_eq!(run.simulation.voters(), ["m0", "m1"]);
        assert_eq!(run.converge().await, Ok(()), "{}", trace.lock().unwrap().text);
    }
}

/// An apply was killed while renaming a member, and then the cluster was restored without that
/// member. It rejoins without its old data.
#[tokio::test(start_paused = true)]
async fn a_member_that_was_half_renamed_joins_after_a_restore() {
    for seconds in [4, 7, 10, 13] {
        let trace = SharedTrace::default();
        let mut run = Run::bootstrapped(Desired::new(3, false, 0), trace.clone()).await;
        let placement = run.desired.members.remove("m2").unwrap();
        run.desired.members.insert("other".to_owned(), placement);
        run.apply(PlanOptions::default(), Duration::from_secs(seconds)).await.unwrap();
        run.snapshots = 1;
        run.hosts[2].fault(1, HostFault::Drop);
        run.restore().await.unwrap();
        assert_eq!(run.converge().await, Ok(()), "{seconds} {}", trace.lock().unwrap().text);
    }
}

/// Two hosts are down and all certificates have expired. The remaining member is restored with new
/// certificates.
#[tokio::test(start_paused = true)]
async fn restore_works_with_expired_certificates() {
    scenario(3, |run| {
        Box::pin(async move {
            run.kill_host(0);
            run.kill_host(1);
            run.advance_days(400).await;
            run.snapshots = 1;
            assert_eq!(run.restore().await?.status, ApplyStatus::Complete);
            run.converge().await
        })
    })
    .await;
}

/// A restore removes one member while the host of another is down.
#[tokio::test(start_paused = true)]
async fn restore_leaves_no_member_of_old_cluster() {
    for is_systemd in [true, false] {
        let trace = SharedTrace::default();
        let mut run = Run::bootstrapped(Desired::new(3, is_systemd, 2), trace.clone()).await;
        run.kill_host(2);
        run.desired.members.remove("m1");
        run.desired.members.insert("m4".to_owned(), placement(4));
        run.snapshots = 1;
        let status = run.restore().await.map(|result| result.status);
        assert_eq!(status, Ok(ApplyStatus::Complete), "{}", trace.lock().unwrap().text);
        assert_eq!(run.converge().await, Ok(()), "{}", trace.lock().unwrap().text);
    }
}

/// The advised restore removes the last member that has data, and a different CA is configured by
/// then.
#[tokio::test(start_paused = true)]
async fn new_member_is_included_in_restore() {
    scenario(1, |run| {
        Box::pin(async move {
            run.desired.members = [("m3".to_owned(), placement(3))].into();
            run.apply(target(&run.desired.addr_of("m3")), FOREVER).await?;
            reinstall(run, 3);
            run.desired.authorities = vec!["ca-2028"];
            run.apply(exclude(&run.desired.addr_of("m3")), FOREVER).await?;
            run.converge().await
        })
    })
    .await;
}

/// Every member is healthy, and no file differs.
#[tokio::test(start_paused = true)]
async fn plan_detects_split_brain_when_old_majority_returns() {
    scenario(3, |run| {
        Box::pin(async move {
            run.restore_minority().await?;
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            let split = result.diagnostics.iter().find(|d| d.summary == "Split brain detected");
            assert!(split.is_some(), "{}", text(&result.diagnostics));
            assert_eq!(result.status, ApplyStatus::Partial);
            assert_eq!(
                result.diagnostics.worst_fault(),
                Some(quorate_engine::diag::Fault::External)
            );
            run.converge().await
        })
    })
    .await;
}

/// Only the old cluster has quorum, but the restored one may still hold data that would be lost.
#[tokio::test(start_paused = true)]
async fn restored_cluster_loses_quorum_while_old_cluster_runs() {
    scenario(5, |run| {
        Box::pin(async move {
            run.restore_minority().await?;
            run.lose_data(0);
            run.converge().await
        })
    })
    .await;
}
