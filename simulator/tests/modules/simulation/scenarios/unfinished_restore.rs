//! Regression scenarios for what happens between an interrupted restore and its end.

use quorate_engine::quorum::lineage::{ClusterRecord, UnfinishedRestore};
use quorate_operations::restore::Request;

use super::super::outages::Outage;
use super::restore_safety::assert_restore_stops_nothing;
use super::*;
use crate::restore_command::Session;
use crate::sweep;

fn records(run: &Run) -> Vec<ClusterRecord> {
    run.bench.lock().state().clusters.clone()
}

fn unfinished(run: &Run) -> Option<UnfinishedRestore> {
    records(run).iter().find_map(|record| record.unfinished_restore().cloned())
}

fn is_unfinished(run: &Run) -> bool {
    unfinished(run).is_some()
}

/// Leaves a restore unfinished, because the member on this host starts only afterward.
async fn restore_without_finishing(run: &mut Run, host: usize) -> Result<(), String> {
    run.begin_outage(host, Outage::Crashing);
    assert_eq!(run.restore().await?.status, ApplyStatus::Partial);
    assert!(is_unfinished(run));
    run.recover_all();
    run.wait();
    Ok(())
}

/// The connection to the restored member's host drops after each step in turn.
#[tokio::test(start_paused = true)]
async fn restore_resumes_after_any_step_and_keeps_later_writes() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            let (mut resumed, mut with_writes) = (0, 0);
            for steps in sweep::steps(2) {
                run.hosts[0].fault(steps, HostFault::Drop);
                if run.restore_from(Some(1), FOREVER).await?.status == ApplyStatus::Complete {
                    break;
                }
                let Some(record) = unfinished(run) else {
                    continue;
                };
                run.simulation.write();
                let served = run.simulation.served_revision();
                assert_refused(run, PlanOptions::default(), "Unfinished restore").await?;
                assert_eq!(run.restore_from(None, FOREVER).await?.status, ApplyStatus::Complete);
                assert_eq!(run.simulation.clusters(), [record.cluster_id.to_string()].into());
                assert!(run.simulation.served_revision() >= served);
                assert_eq!(run.simulation.voters(), ["m0", "m1", "m2"]);
                resumed += 1;
                with_writes += usize::from(served > Some(record.revision));
            }
            let expected = if sweep::is_exhaustive() { 5 } else { 2 };
            assert!(resumed >= expected && with_writes > 0, "{resumed} {with_writes}");
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn failure_after_the_restored_member_serves_needs_only_apply() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            for (host, steps) in [(0, 0), (1, 0), (1, 2), (2, 2)] {
                run.hosts[host].fault(steps, HostFault::Drop);
                assert_eq!(run.restore().await?.status, ApplyStatus::Partial);
                assert!(!is_unfinished(run));
                let result = run.apply(PlanOptions::default(), FOREVER).await?;
                assert_eq!(result.status, ApplyStatus::Complete);
                assert_eq!(run.simulation.voters(), ["m0", "m1", "m2"]);
            }
            Ok(())
        })
    })
    .await;
}

/// Restores while no certificate can be issued. Returns true if the restored member serves.
async fn restores_without_signer(run: &Run, request: Request) -> bool {
    let mut session =
        Session { hosts: run.hosts.clone(), is_signer_down: true, ..Session::default() };
    assert!(!run.bench.run_restore(&run.hcl(), |_| request, &mut session).await);
    let errors = text(&session.diagnostics);
    assert!(errors.contains("Sign command failed"), "{errors}");
    session.is_restored
}

#[tokio::test(start_paused = true)]
async fn signer_that_is_down_blocks_a_new_restore_but_only_the_joins_of_a_resumed_one() {
    scenario_from(
        3,
        |desired| desired.is_systemd = true,
        |run| {
            Box::pin(async move {
                // A key that others can read is replaced.
                run.hosts[2].world().files.get_mut("/etc/etcd/member.key").unwrap().mode = 0o644;
                let request =
                    Request { snapshot: Some(run.bench.snapshot(1)), ..Request::default() };
                assert!(!restores_without_signer(run, request).await);
                assert!(!is_unfinished(run));
                assert_eq!(run.simulation.voters(), ["m0", "m1", "m2"]);

                restore_without_finishing(run, 0).await?;
                assert!(restores_without_signer(run, Request::default()).await);
                assert!(!is_unfinished(run));
                let result = run.apply(PlanOptions::default(), FOREVER).await?;
                assert_eq!(result.status, ApplyStatus::Complete);
                assert_eq!(run.simulation.voters(), ["m0", "m1", "m2"]);
                Ok(())
            })
        },
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn no_partial_plan_bypasses_an_unfinished_restore() {
    scenario(3, |run| {
        Box::pin(async move {
            restore_without_finishing(run, 0).await?;
            run.desired.members.insert("m3".to_owned(), placement(3));
            let [m0, m2, m3] = ["m0", "m2", "m3"].map(|name| run.desired.addr_of(name));
            let destroy = |addr| PlanOptions { goal: Goal::Destroy, ..target(addr) };
            for options in [target(&m3), exclude(&m0), destroy(&m2)] {
                assert_refused(run, options, "Unfinished restore").await?;
            }
            run.bench.attempt(&run.hcl(), destroy("module.etcd"), true).await?;
            assert_eq!(records(run), []);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn unfinished_restore_follows_a_renamed_module() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            restore_without_finishing(run, 0).await?;
            let restored = run.simulation.clusters();
            let renamed = run.hcl().replace("module \"etcd\"", "module \"main\"");
            let refused = run.bench.attempt(&renamed, PlanOptions::default(), false).await;
            assert!(refused.err().unwrap().contains("Unfinished restore"));
            let session = &mut Session::default();
            let is_complete =
                run.bench.run_restore(&renamed, |_| Request::default(), session).await;
            assert!(is_complete && session.is_resumed, "{}", text(&session.diagnostics));
            assert_eq!((run.simulation.clusters(), run.simulation.voters().len()), (restored, 3));
            assert_eq!(run.bench.plan(&renamed).await.changes, [""; 0]);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn only_the_operator_gives_up_the_restored_member() {
    scenario(3, |run| {
        Box::pin(async move {
            restore_without_finishing(run, 0).await?;
            // The restored member has quorum alone.
            run.hosts[0].fault(0, HostFault::Unreachable);
            run.simulation.overload(["h0".to_owned()]);
            assert_restore_stops_nothing(run, Some(1), "cause a split brain").await;
            run.kill_host(0);
            assert_restore_stops_nothing(run, None, "-exclude-survivor=m0").await;
            run.excluded_survivors.set(vec!["m0".to_owned()]);
            assert_eq!(run.restore_from(None, FOREVER).await?.status, ApplyStatus::Complete);
            assert_eq!(run.simulation.voters(), ["m1", "m2"]);
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn restored_member_that_has_lost_its_data_is_not_started_again() {
    scenario(3, |run| {
        Box::pin(async move {
            run.begin_outage(0, Outage::Crashing);
            assert_eq!(run.restore().await?.status, ApplyStatus::Partial);
            run.hosts[0].world().files.retain(|path, _| !path.starts_with("/var/lib/etcd/member/"));
            run.hosts[0].put("/var/lib/etcd/member/snap/db", 0o600, b"");
            assert_restore_stops_nothing(run, None, "has lost that data").await;
            run.recover_all();
            run.wait();
            assert_eq!(run.restore().await?.status, ApplyStatus::Complete);
            run.converge().await
        })
    })
    .await;
}

/// The flag was meant for the empty host that then received the restored data.
#[tokio::test(start_paused = true)]
async fn repeated_exclusion_keeps_a_restored_member_that_serves() {
    scenario(3, |run| {
        Box::pin(async move {
            restore_without_finishing(run, 0).await?;
            let restored = run.simulation.running()["h0"].0.clone();
            run.excluded_survivors.set(vec!["m0".to_owned()]);
            assert_eq!(run.restore_from(None, FOREVER).await?.status, ApplyStatus::Complete);
            assert_eq!(run.simulation.running()["h0"].0, restored);
            run.converge().await
        })
    })
    .await;
}

/// Two members cannot be stopped, so the previous cluster keeps its quorum.
#[tokio::test(start_paused = true)]
async fn abandoned_restore_keeps_the_record_of_the_previous_one() {
    scenario(3, |run| {
        Box::pin(async move {
            run.restore().await?;
            let (finished, cluster) = (records(run), run.simulation.clusters());
            (1..3).for_each(|host| run.hosts[host].fault(0, HostFault::Fail));
            run.restore_from(Some(1), FOREVER).await?;
            assert!(is_unfinished(run));
            assert_eq!(run.restore_from(None, FOREVER).await?.status, ApplyStatus::Complete);
            assert_eq!((records(run), run.simulation.clusters()), (finished, cluster));
            run.converge().await
        })
    })
    .await;
}

/// The restored cluster has no member in common with the previous one.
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

/// The previous member has no data left, so its removal takes no endpoint from the clients.
#[tokio::test(start_paused = true)]
async fn unfinished_restore_starts_over_on_a_replacement_host() {
    scenario(1, |run| {
        Box::pin(async move {
            restore_without_finishing(run, 0).await?;
            run.desired.members = [("m5".to_owned(), placement(5))].into();
            run.converge().await?;
            assert_eq!(run.simulation.voters(), ["m5"]);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn restore_resumes_on_the_member_that_has_the_restored_data() {
    scenario(2, |run| {
        Box::pin(async move {
            run.snapshot_host = Some(1);
            restore_without_finishing(run, 1).await?;
            let restored = run.simulation.clusters();
            assert_eq!(run.restore_from(None, FOREVER).await?.status, ApplyStatus::Complete);
            assert_eq!(run.simulation.clusters(), restored);
            Ok(())
        })
    })
    .await;
}
