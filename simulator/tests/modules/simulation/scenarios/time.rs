//! Regression scenarios for clock skew and timeouts.

use super::*;

/// By the operator's clock, all certificates have expired. New ones would be valid on no host.
#[tokio::test(start_paused = true)]
async fn clock_skew_blocks_renewal() {
    scenario(1, |run| {
        Box::pin(async move {
            run.set_operator_clock(400 * 86_400).await;
            assert_refused(run, Goal::RenewOnly.into(), "h0: 400 days behind the local clock").await
        })
    })
    .await;
}

/// A CA has no host of its own whose clock could be compared.
#[tokio::test(start_paused = true)]
async fn clock_skew_blocks_ca_creation() {
    scenario(1, |run| {
        Box::pin(async move {
            run.set_operator_clock(86_400).await;
            run.desired.authorities.push(AUTHORITIES[1]);
            assert_refused(run, PlanOptions::default(), "Clock skew detected").await
        })
    })
    .await;
}

/// If they were treated as down, all members would be restarted at once.
#[tokio::test(start_paused = true)]
async fn members_that_time_out_are_not_treated_as_down() {
    scenario(3, |run| {
        Box::pin(async move {
            run.desired.flag = 1;
            run.simulation.overload(["h0", "h1", "h2"].map(str::to_owned));
            assert_refused(run, PlanOptions::default(), "no answer within").await
        })
    })
    .await;
}

/// The only responsive member has a leader, so the member that times out is needed for quorum.
#[tokio::test(start_paused = true)]
async fn member_that_times_out_may_be_needed_for_quorum() {
    scenario(3, |run| {
        Box::pin(async move {
            run.desired.flag_of = Some("m1".to_owned());
            run.simulation.kill("h0");
            run.simulation.overload(["h1".to_owned()]);
            assert_refused(run, PlanOptions::default(), "m1 was not changed").await
        })
    })
    .await;
}

/// The restored cluster does not list these members, but they were never removed from it.
#[tokio::test(start_paused = true)]
async fn members_that_time_out_may_be_another_cluster() {
    scenario(3, |run| {
        Box::pin(async move {
            run.restore_minority().await?;
            run.desired.flag = 1;
            run.simulation.overload(["h1", "h2"].map(str::to_owned));
            assert_refused(run, PlanOptions::default(), "Cannot determine the cluster status").await
        })
    })
    .await;
}

/// The plan relied on that member for quorum.
#[tokio::test(start_paused = true)]
async fn a_member_dies_before_the_plan_is_approved() {
    scenario(3, |run| {
        Box::pin(async move {
            run.desired.flag_of = Some("m1".to_owned());
            run.kill_before_apply(2);
            assert_eq!(
                run.apply(PlanOptions::default(), FOREVER).await?.status,
                ApplyStatus::Refused
            );
            Ok(())
        })
    })
    .await;
}

/// Neither the old nor the new version can be applied until the members respond.
#[tokio::test(start_paused = true)]
async fn certificates_expire_during_a_minor_upgrade() {
    scenario(3, |run| {
        Box::pin(async move {
            run.desired.release = 1;
            run.apply(target(&run.desired.addr_of("m1")), FOREVER).await?;
            run.advance_days(400).await;
            (0..3).for_each(|host| run.kill_host(host));
            run.recover_all();
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(result.next(), Some(&NextStep::Renew), "{}", text(&result.diagnostics));
            run.converge().await
        })
    })
    .await;
}

/// Only one member has a valid certificate, so no other member can add it again.
#[tokio::test(start_paused = true)]
async fn renewal_is_advised_when_the_other_members_reject_queries() {
    scenario(3, |run| {
        Box::pin(async move {
            run.advance_days(300).await;
            let only = target("module.etcd.etcd_static_pod.member[\"m1\"]");
            run.apply(only, FOREVER).await?;
            run.advance_days(100).await;
            run.desired.data_dir = 1;
            assert_refused(run, PlanOptions::default(), "apply -renew-only").await?;
            run.converge().await
        })
    })
    .await;
}
