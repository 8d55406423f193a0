//! Regression scenarios in which the cluster changes between plan and apply, or has no quorum.

use std::collections::BTreeMap;

use quorate_engine::apply::check_unchanged;
use quorate_engine::quorum::{ObservedMember, ProbeResult};
use quorate_engine::scope::PlanOptions;
use tokio::time::Instant;

use super::super::apply::Plan;
use super::super::outages::Outage;
use super::super::run::{ApplyStatus, FOREVER, Run};
use super::{assert_refused, on_both_runtimes, scenario, scenario_from, scenario_on_empty_hosts};
use crate::status::status;
use crate::text;

/// Changes a flag on all members, and returns the plan as a file or waiting at its prompt.
async fn plan_flag_change(run: &mut Run, is_saved: bool) -> Result<Plan, String> {
    run.desired.change_flag();
    let plan = run.plan(PlanOptions::default()).await?;
    Ok(if is_saved { run.save(plan) } else { plan })
}

/// Asserts that a plan is refused as stale, which implies that no step ran.
async fn assert_stale(run: &mut Run, plan: Plan, change: &str) -> Result<(), String> {
    let result = run.apply_plan(plan, FOREVER).await?;
    let errors = text(&result.diagnostics);
    assert_eq!(result.status, ApplyStatus::Refused, "{errors}");
    assert!(errors.contains("Plan is stale") && errors.contains(change), "{errors}");
    Ok(())
}

async fn cluster_forms_after_plan(run: &mut Run, is_saved: bool) -> Result<(), String> {
    (0..3).for_each(|host| run.begin_outage(host, Outage::PeerPortBlocked));
    assert_eq!(run.apply(PlanOptions::default(), FOREVER).await?.status, ApplyStatus::Partial);
    let plan = plan_flag_change(run, is_saved).await?;
    run.recover_all();
    let cluster = run.simulation.clusters();
    assert_stale(run, plan, "The cluster has formed since the plan").await?;
    run.converge().await?;
    assert_eq!(run.simulation.clusters(), cluster);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn saved_plan_is_refused_after_the_cluster_has_formed() {
    scenario_on_empty_hosts(3, true, |run| Box::pin(cluster_forms_after_plan(run, true))).await;
}

#[tokio::test(start_paused = true)]
async fn waiting_plan_is_refused_after_the_cluster_has_formed() {
    scenario_on_empty_hosts(3, false, |run| Box::pin(cluster_forms_after_plan(run, false))).await;
}

#[tokio::test(start_paused = true)]
async fn plan_for_stopped_members_is_refused_after_they_have_started() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            for (outage, is_saved) in [(Outage::Stopped, true), (Outage::Crashing, false)] {
                (0..3).for_each(|host| run.begin_outage(host, outage));
                let plan = plan_flag_change(run, is_saved).await?;
                run.recover_all();
                assert_stale(run, plan, "was down and is now healthy").await?;
            }
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn plan_is_refused_when_another_member_is_down_than_planned() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.begin_outage(0, Outage::Stopped);
            let plan = plan_flag_change(run, true).await?;
            run.recover_all();
            run.begin_outage(1, Outage::Stopped);
            assert_stale(run, plan, "was healthy and is now down").await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn plan_is_refused_after_a_manual_membership_change() {
    scenario(3, |run| {
        Box::pin(async move {
            let plan = plan_flag_change(run, true).await?;
            run.simulation.add_by_hand("https://10.0.0.15:2380", false);
            assert_stale(run, plan, "member list").await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn saved_plan_survives_new_writes_and_a_new_leader() {
    scenario(3, |run| {
        Box::pin(async move {
            let plan = plan_flag_change(run, true).await?;
            run.begin_outage(0, Outage::PeerPortBlocked);
            run.simulation.write();
            run.recover_all();
            assert_eq!(run.apply_plan(plan, FOREVER).await?.status, ApplyStatus::Complete);
            Ok(())
        })
    })
    .await;
}

async fn survivors_are_not_restarted(run: &mut Run, survivors: usize) -> Result<(), String> {
    let size = run.desired.members.len();
    (survivors..size).for_each(|host| run.kill_host(host));
    run.desired.change_flag();
    let counts = format!("{survivors} of {size} members are up, {} are needed", size / 2 + 1);
    for message in [&counts, "back online", "quorate restore"] {
        assert_refused(run, PlanOptions::default(), message).await?;
    }
    let report = status(&run.bench, &*run.bench.hosts).await;
    let cluster = &report.clusters[0];
    assert_eq!((cluster.voters(), cluster.fault_tolerance()), (size, None));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn restart_is_refused_without_quorum() {
    scenario(5, |run| Box::pin(survivors_are_not_restarted(run, 2))).await;
    let edit = |desired: &mut super::Desired| desired.is_systemd = true;
    scenario_from(3, edit, |run| Box::pin(survivors_are_not_restarted(run, 1))).await;
}

/// New CAs could let members reconnect, but not while most hosts are off.
#[tokio::test(start_paused = true)]
async fn tls_change_is_refused_while_a_majority_of_the_hosts_is_off() {
    on_both_runtimes(5, |run| {
        Box::pin(async move {
            (2..5).for_each(|host| run.kill_host(host));
            run.desired.authorities.push(super::AUTHORITIES[1]);
            assert_refused(run, PlanOptions::default(), "2 of 5 members are up").await
        })
    })
    .await;
}

/// The hosts are reachable, so the apply tries to start the members that are down.
#[tokio::test(start_paused = true)]
async fn survivor_is_not_restarted_while_the_other_members_crash() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            (1..3).for_each(|host| run.begin_outage(host, Outage::Crashing));
            let survivor = run.simulation.running();
            run.desired.change_flag();
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_ne!(result.status, ApplyStatus::Complete);
            assert_eq!(run.simulation.running(), survivor);
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn member_is_down_only_if_two_probes_fail() {
    scenario(3, |run| {
        Box::pin(async move {
            run.desired.add(&mut super::super::Rng(1));
            let drop_queries = |run: &Run, count| run.hosts[0].world().dropped_queries = count;
            drop_queries(run, usize::MAX);
            assert_refused(run, PlanOptions::default(), "m0 is down").await?;
            drop_queries(run, 1);
            assert_eq!(
                run.apply(PlanOptions::default(), FOREVER).await?.status,
                ApplyStatus::Complete
            );
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn plan_is_stale_only_if_a_difference_outlasts_a_leader_election() {
    let members = |probe| {
        let member = ObservedMember { probe, ..ObservedMember::default() };
        BTreeMap::from([("etcd_service.a".parse().unwrap(), member)])
    };
    for (seconds, is_stale) in [(2, false), (10, true)] {
        let (assumed, start) = (members(Some(ProbeResult::Down(None))), Instant::now());
        let is_reachable = || start.elapsed().as_secs() >= seconds;
        let probe = || async { members(is_reachable().then_some(ProbeResult::Down(None))) };
        assert_eq!(check_unchanged(&assumed, probe).await.is_err(), is_stale, "{seconds} s");
    }
}
