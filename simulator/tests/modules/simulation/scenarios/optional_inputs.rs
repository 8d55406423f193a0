//! Regression scenarios for `snapshots`, `clients`, `restrict_peers` and `revoked_serials`.

use super::super::optional_inputs::SnapshotJob;
use super::*;

fn with_firewall(desired: &mut Desired) {
    desired.optional.clients = Some(&[]);
}

/// The new state finds both units running.
#[tokio::test(start_paused = true)]
async fn firewall_and_timer_can_be_removed_after_a_lost_state() {
    scenario_from(1, with_firewall, |run| {
        Box::pin(async move {
            run.desired.optional.snapshots = Some(SnapshotJob::DAILY);
            run.adopt_with_ca_key().await?;
            run.desired.optional.snapshots = None;
            run.desired.optional.clients = None;
            run.converge().await
        })
    })
    .await;
}

/// systemd still lists the removed job, so the plan does not enable it. The firewall's reload then
/// drops the unit before its file is back. It is static, so it needs no enabling when it returns.
#[tokio::test(start_paused = true)]
async fn removed_snapshot_job_returns_in_one_apply_after_a_lost_state() {
    scenario_from(1, with_firewall, |run| {
        Box::pin(async move {
            run.desired.optional.snapshots = Some(SnapshotJob::DAILY);
            run.adopt_with_ca_key().await?;
            run.desired.optional.snapshots = None;
            run.converge().await?;

            run.desired.optional.snapshots = Some(SnapshotJob::DAILY);
            run.desired.optional.clients = Some(&["10.9.0.0/24"]);
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
            let (planned, _) = run.bench.attempt(&run.hcl(), PlanOptions::default(), false).await?;
            assert!(planned.changes.is_empty(), "{:?}", planned.changes);
            run.check_optional_inputs_in_effect()
        })
    })
    .await;
}

/// The rules of the firewalls do not have the new member.
#[tokio::test(start_paused = true)]
async fn member_joins_while_the_firewalls_are_removed() {
    scenario_from(3, with_firewall, |run| {
        Box::pin(async move {
            run.desired.optional.clients = None;
            run.desired.members.insert("m3".to_owned(), placement(3));
            run.converge().await
        })
    })
    .await;
}

/// The members no longer record a firewall, but the rules are still loaded.
#[tokio::test(start_paused = true)]
async fn member_joins_after_a_partial_removal_of_the_firewalls() {
    scenario_from(3, with_firewall, |run| {
        Box::pin(async move {
            run.desired.optional.clients = None;
            run.apply(target("module.etcd.etcd_static_pod.member"), FOREVER).await?;
            run.desired.members.insert("m3".to_owned(), placement(3));
            run.converge().await
        })
    })
    .await;
}

/// The other firewalls drop the member's current address before it gets its new certificates.
#[tokio::test(start_paused = true)]
async fn member_changes_its_address_behind_firewalls() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            with_firewall(&mut run.desired);
            run.converge().await?;
            run.desired.members.insert("m1".to_owned(), (1, "10.1.0.11".to_owned()));
            run.apply(target("module.etcd.systemd_service.firewall"), FOREVER).await?;
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
            run.converge().await
        })
    })
    .await;
}
