//! Regression scenarios: minimized versions of simulation runs that once failed.

mod adopted;
mod api_servers;
mod certificates;
mod checks;
mod identity;
mod interrupted;
mod lineage;
mod lost_hosts;
mod lying_member;
mod member_inputs;
mod member_types;
mod missing_data;
mod moves;
mod open_change;
mod optional_inputs;
mod outdated_state;
mod restore_phases;
mod restore_safety;
mod restore_settings;
mod restores;
mod rolling;
mod safeguards;
mod stale_plans;
mod time;
mod unfinished_restore;

use std::pin::Pin;
use std::time::Duration;

use quorate_engine::diag::NextStep;
use quorate_engine::scope::{Extent, Goal, PlanOptions};
use quorate_transport::fake::HostFault;

use super::desired::{AUTHORITIES, Desired, Layout, placement};
use super::events::exclude;
use super::run::{ApplyStatus, FOREVER, Run, SharedTrace};
use crate::text;

type ScenarioFuture<'l> = Pin<Box<dyn Future<Output = Result<(), String>> + 'l>>;

fn target(addr: &str) -> PlanOptions {
    PlanOptions { extent: Extent::Only(vec![addr.parse().unwrap()]), ..PlanOptions::default() }
}

fn reinstall(run: &mut Run, host: usize) {
    run.wipe(host);
    run.recover_host(host);
    run.wait();
}

/// Applies, and asserts that the plan is refused with this message.
async fn assert_refused(run: &mut Run, options: PlanOptions, message: &str) -> Result<(), String> {
    let result = run.apply(options, FOREVER).await?;
    assert!(
        result.status == ApplyStatus::Refused && text(&result.diagnostics).contains(message),
        "{}",
        text(&result.diagnostics)
    );
    Ok(())
}

/// Runs a scenario on a new cluster of static pods.
async fn scenario(members: usize, scenario: fn(&mut Run) -> ScenarioFuture<'_>) {
    scenario_from(members, |_| (), scenario).await;
}

/// Runs a scenario on a new cluster of static pods, and on one under systemd.
async fn on_both_runtimes(members: usize, steps: fn(&mut Run) -> ScenarioFuture<'_>) {
    scenario(members, steps).await;
    scenario_from(members, |desired| desired.is_systemd = true, steps).await;
}

/// Runs a scenario before the first apply.
async fn scenario_on_empty_hosts(
    members: usize,
    is_systemd: bool,
    scenario: fn(&mut Run) -> ScenarioFuture<'_>,
) {
    let trace = SharedTrace::default();
    let outcome = scenario(&mut Run::new(members, is_systemd, 0, trace.clone())).await;
    assert_eq!(outcome, Ok(()), "{}", trace.lock().unwrap().text);
}

/// Like `scenario`, but edits the initial configuration first.
async fn scenario_from(
    members: usize,
    edit: fn(&mut Desired),
    scenario: fn(&mut Run) -> ScenarioFuture<'_>,
) {
    let trace = SharedTrace::default();
    let mut desired = Desired::new(members, false, 0);
    edit(&mut desired);
    let mut run = Run::bootstrapped(desired, trace.clone()).await;
    let outcome = scenario(&mut run).await;
    assert_eq!(outcome, Ok(()), "{}", trace.lock().unwrap().text);
}

/// `-target` selects a new member while the state has a half-created member that sorts first.
#[tokio::test(start_paused = true)]
async fn targeted_apply_does_not_bootstrap_second_cluster() {
    scenario(3, |run| {
        Box::pin(async move {
            run.desired.members.insert("a".to_owned(), placement(4));
            run.hosts[4].fault(17, HostFault::Fail);
            run.apply(PlanOptions::default(), FOREVER).await?;
            run.desired.members = [("m3".to_owned(), placement(3))].into();
            let m3 = target("module.etcd.etcd_static_pod.member[\"m3\"]");
            let result = run.apply(m3, FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
            assert_eq!(run.simulation.voters(), ["m0", "m1", "m2", "m3"]);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn member_cannot_join_two_minors_ahead() {
    scenario(3, |run| {
        Box::pin(async move {
            run.desired.release = 2;
            run.desired.members.insert("m3".to_owned(), placement(3));
            let part = target(&run.desired.addr_of("m3"));
            assert_refused(run, part, "Intermediate etcd upgrade required").await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn member_cannot_be_upgraded_two_minors_ahead() {
    scenario(3, |run| {
        Box::pin(async move {
            let part = target(&run.desired.addr_of("m0"));
            run.desired.release = 1;
            assert_eq!(run.apply(part.clone(), FOREVER).await?.status, ApplyStatus::Complete);
            run.desired.release = 2;
            assert_refused(run, part, "Intermediate etcd upgrade required").await
        })
    })
    .await;
}

/// No member can be told to migrate its data, so none could read it afterwards.
#[tokio::test(start_paused = true)]
async fn expired_ca_is_not_replaced_together_with_a_downgrade() {
    scenario_from(
        3,
        |desired| desired.release = 1,
        |run| {
            Box::pin(async move {
                run.advance_days(4000).await;
                run.simulation.drop_connections();
                (run.desired.release, run.desired.authorities) = (0, vec![AUTHORITIES[1]]);
                let refusal = "Cannot change the etcd minor version now";
                assert_refused(run, PlanOptions::default(), refusal).await?;
                run.converge().await
            })
        },
    )
    .await;
}

/// The new member would run an older etcd than its cluster, and would fail to start.
#[tokio::test(start_paused = true)]
async fn member_does_not_join_with_older_etcd() {
    scenario(3, |run| {
        Box::pin(async move {
            run.desired.release = 1;
            run.converge().await?;
            run.desired.release = 0;
            run.desired.members.insert("m3".to_owned(), placement(3));
            run.converge().await
        })
    })
    .await;
}

/// An apply was killed while a learner was catching up. Then a member that had just rejoined,
/// either that learner or another, lost its data again.
#[tokio::test(start_paused = true)]
async fn member_joins_while_learner_exists() {
    for promotions in [0, 1] {
        let trace = SharedTrace::default();
        let mut run = Run::bootstrapped(Desired::new(5, true, 1), trace.clone()).await;
        reinstall(&mut run, 0);
        reinstall(&mut run, 4);
        run.simulation.limit_promotions(Some(promotions));
        run.apply(PlanOptions::default(), Duration::from_secs(60)).await.unwrap();
        run.simulation.limit_promotions(None);
        assert!(run.simulation.describe().contains("learner=true"));
        run.lose_data(0);
        assert_eq!(run.converge().await, Ok(()), "{}", trace.lock().unwrap().text);
    }
}

/// All certificates have expired and the peers are disconnected. They reconnect as soon as the
/// certificates are renewed, so the same plan must not restart them for another reason.
#[tokio::test(start_paused = true)]
async fn disconnected_members_are_not_treated_as_down() {
    scenario(3, |run| {
        Box::pin(async move {
            run.advance_days(400).await;
            run.simulation.drop_connections();
            run.desired.flag = 1;
            run.converge().await
        })
    })
    .await;
}

/// A sole member needs a temporary second member to change its data directory or address.
#[tokio::test(start_paused = true)]
async fn sole_member_moves_using_temporary_member() {
    scenario(1, |run| {
        Box::pin(async move {
            run.desired.data_dir = 1;
            run.converge().await
        })
    })
    .await;
    scenario(1, |run| {
        Box::pin(async move {
            run.desired.members.insert("m0".to_owned(), (0, "10.1.0.10".to_owned()));
            run.converge().await
        })
    })
    .await;
}

/// A sole member keeps its existing configuration, while a different name and address are
/// configured for it. A second member joins it at its current address, and then it moves.
#[tokio::test(start_paused = true)]
async fn member_joins_peer_whose_configured_name_differs() {
    scenario(1, |run| {
        Box::pin(async move {
            run.desired.members = [("other".to_owned(), (0, "10.1.0.10".to_owned()))].into();
            run.desired.keep_existing_config = ["other".to_owned()].into();
            run.converge().await
        })
    })
    .await;
}

/// The sole member failed to start after a change, and a new minor version is already configured.
#[tokio::test(start_paused = true)]
async fn down_member_starts_with_its_previous_version() {
    let trace = SharedTrace::default();
    let mut run = Run::bootstrapped(Desired::new(1, true, 0), trace.clone()).await;
    run.desired.change_flag();
    run.begin_outage(0, super::Outage::Crashing);
    assert_eq!(
        run.apply(PlanOptions::default(), FOREVER).await.unwrap().status,
        ApplyStatus::Partial
    );
    run.desired.release = 1;
    assert_eq!(run.converge().await, Ok(()), "{}", trace.lock().unwrap().text);
}

/// A member has lost its data, and a new data directory is configured for all members.
#[tokio::test(start_paused = true)]
async fn a_member_joins_while_the_others_move_their_data() {
    scenario(3, |run| {
        Box::pin(async move {
            run.lose_data(2);
            run.desired.data_dir = 1;
            run.converge().await
        })
    })
    .await;
}

/// A member was removed and re-added manually, and its host still has the old data.
#[tokio::test(start_paused = true)]
async fn readded_member_joins_without_old_data() {
    scenario(5, |run| {
        Box::pin(async move {
            run.simulation.remove_by_hand("m4");
            run.simulation.add_by_hand("https://10.0.0.14:2380", false);
            run.wait();
            run.converge().await
        })
    })
    .await;
}

/// An initial member never started and is removed from the configuration. It counts toward quorum
/// until it is removed from the cluster.
#[tokio::test(start_paused = true)]
async fn initial_member_that_never_started_can_be_removed() {
    let trace = SharedTrace::default();
    let mut run = Run::new(3, true, 0, trace.clone());
    run.kill_host(2);
    run.apply(PlanOptions::default(), FOREVER).await.unwrap();
    run.desired.members.remove("m2");
    assert_eq!(run.converge().await, Ok(()), "{}", trace.lock().unwrap().text);
}

/// The plan that drops the member cannot query the cluster, and so cannot remove it.
#[tokio::test(start_paused = true)]
async fn initial_member_that_was_dropped_without_a_removal_is_reported() {
    let mut run = Run::new(3, true, 0, SharedTrace::default());
    run.hosts[2].fault(6, HostFault::Fail);
    run.apply(PlanOptions::default(), FOREVER).await.unwrap();
    run.desired.members.remove("m2");
    run.simulation.overload(["h0".to_owned(), "h1".to_owned()]);
    let planned = run.bench.make_plan(&run.hcl(), &PlanOptions::default()).await.unwrap();
    run.simulation.overload([]);
    run.bench.apply_plan(planned).await.unwrap();
    let warnings = text(&run.apply(PlanOptions::default(), FOREVER).await.unwrap().diagnostics);
    assert!(warnings.contains("etcdctl member remove"), "{warnings}");
}

/// A stale state predates a change of data directory. Applying with it must neither
/// bootstrap the members again nor restart them together.
#[tokio::test(start_paused = true)]
async fn stale_state_does_not_break_quorum() {
    for is_systemd in [true, false] {
        let trace = SharedTrace::default();
        let mut run = Run::new(3, is_systemd, 0, trace.clone());
        let whole = PlanOptions::default;
        run.apply(whole(), FOREVER).await.unwrap();
        run.desired.change_flag();
        run.hosts[0].fault(9, HostFault::Fail);
        run.apply(exclude(&run.desired.addr_of("m0")), FOREVER).await.unwrap();
        let old = run.state_files();
        run.desired.data_dir = 1;
        run.apply(whole(), FOREVER).await.unwrap();
        let now = run.state_files();
        run.put_state_files(&old);
        let outcome = run.apply(whole(), FOREVER).await.map(drop);
        assert_eq!(outcome, Ok(()), "{}", trace.lock().unwrap().text);
        run.put_state_files(&now);
        assert_eq!(run.converge().await, Ok(()), "{}", trace.lock().unwrap().text);
    }
}

/// A manually removed member still has its data, but cannot restore the quorum that was lost.
#[tokio::test(start_paused = true)]
async fn removed_member_does_not_count_toward_quorum() {
    scenario(3, |run| {
        Box::pin(async move {
            run.simulation.remove_by_hand("m2");
            run.wait();
            run.desired.members.remove("m2");
            run.apply(exclude("module.etcd.etcd_static_pod.member[\"m1\"]"), FOREVER).await?;
            run.lose_data(0);
            run.converge().await
        })
    })
    .await;
}

/// An apply was killed while a new member joined at a wrong address. It rejoins at the right one.
#[tokio::test(start_paused = true)]
async fn learner_changes_address() {
    for seconds in [2, 4, 6, 8, 10, 12, 14] {
        let trace = SharedTrace::default();
        let mut run = Run::bootstrapped(Desired::new(3, true, 2), trace.clone()).await;
        run.desired.members.insert("m5".to_owned(), placement(5));
        run.apply(PlanOptions::default(), Duration::from_secs(seconds)).await.unwrap();
        run.desired.members.insert("m5".to_owned(), (5, "10.1.0.15".to_owned()));
        assert_eq!(run.converge().await, Ok(()), "{seconds} {}", trace.lock().unwrap().text);
    }
}

/// A member changes name and address at once. It keeps its member ID and its host.
#[tokio::test(start_paused = true)]
async fn member_keeps_id_when_name_and_address_change() {
    scenario(3, |run| {
        Box::pin(async move {
            let before = run.simulation.running()["h1"].1.clone();
            run.desired.members.remove("m1");
            run.desired.members.insert("other".to_owned(), (1, "10.1.0.11".to_owned()));
            run.converge().await?;
            assert_eq!(run.simulation.running()["h1"].1, before);
            Ok(())
        })
    })
    .await;
}

/// A member's join after a restore was interrupted, and the member is then listed in
/// `keep_existing_config`.
#[tokio::test(start_paused = true)]
async fn stopped_member_cannot_keep_existing_config() {
    for step in [0, 2, 4, 6] {
        let trace = SharedTrace::default();
        let mut run = Run::bootstrapped(Desired::new(3, true, 0), trace.clone()).await;
        run.snapshots = 1;
        run.hosts[2].fault(step, HostFault::Drop);
        run.restore().await.unwrap();
        run.desired.keep_existing_config = ["m2".to_owned()].into();
        assert_eq!(run.converge().await, Ok(()), "{step} {}", trace.lock().unwrap().text);
    }
}

/// A member has lost its data, and a new name and address are configured for it.
#[tokio::test(start_paused = true)]
async fn member_without_data_rejoins_with_new_name_and_address() {
    scenario(3, |run| {
        Box::pin(async move {
            run.lose_data(2);
            run.desired.members.remove("m2");
            run.desired.members.insert("other".to_owned(), (2, "10.1.0.12".to_owned()));
            run.converge().await
        })
    })
    .await;
}

/// A member is added manually at the address that another member is about to vacate.
#[tokio::test(start_paused = true)]
async fn two_members_at_one_address_are_distinguished() {
    scenario(3, |run| {
        Box::pin(async move {
            run.desired.members.get_mut("m1").unwrap().1 = "10.1.0.11".to_owned();
            run.hosts[2].fault(4, HostFault::Fail);
            run.apply(PlanOptions::default(), Duration::from_secs(10)).await?;
            run.simulation.add_by_hand("https://10.0.0.11:2380", false);
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
            run.converge().await
        })
    })
    .await;
}

/// A stale state is missing a member, whose host then dies.
#[tokio::test(start_paused = true)]
async fn member_missing_from_state_is_removed_as_advised() {
    scenario(3, |run| {
        Box::pin(async move {
            let old = run.state_files();
            run.desired.members.insert("m3".to_owned(), placement(3));
            run.apply(PlanOptions::default(), FOREVER).await?;
            run.put_state_files(&old);
            run.desired.members.remove("m3");
            run.kill_host(3);
            run.desired.members.insert("m4".to_owned(), placement(4));
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            let Some(NextStep::RemoveMember { id }) = result.next() else {
                return Err(text(&result.diagnostics));
            };
            run.simulation.remove_by_hand(id);
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
            assert_eq!(run.simulation.voters(), ["m0", "m1", "m2", "m4"]);
            Ok(())
        })
    })
    .await;
}

/// A member that keeps its existing configuration ignores a rename, which is then reverted.
#[tokio::test(start_paused = true)]
async fn member_rename_can_be_reverted() {
    scenario(1, |run| {
        Box::pin(async move {
            let members = run.desired.members.clone();
            run.desired.members = [("other".to_owned(), placement(0))].into();
            run.desired.keep_existing_config = ["other".to_owned()].into();
            run.apply(PlanOptions::default(), FOREVER).await?;
            assert!(run.findings().await.iter().all(|of| of.name != "member_missing"));
            run.desired.members = members;
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn one_refusal_names_the_existing_files_of_all_hosts() {
    let mut run = Run::new(3, true, 0, SharedTrace::default());
    run.hosts[..3].iter().for_each(|host| host.put("/usr/local/bin/etcdctl", 0o755, b"other"));
    let result = run.apply(PlanOptions::default(), FOREVER).await.unwrap();
    let Some(NextStep::Import { objects }) = result.next() else {
        panic!("{}", text(&result.diagnostics))
    };
    assert_eq!(objects.len(), 3);
}

/// A learner is waiting for promotion when an older etcd version is configured.
#[tokio::test(start_paused = true)]
async fn learner_finishes_joining_with_running_version() {
    scenario(3, |run| {
        Box::pin(async move {
            run.desired.release = 1;
            run.converge().await?;
            run.desired.members.insert("m3".to_owned(), placement(3));
            run.simulation.limit_promotions(Some(0));
            run.apply(PlanOptions::default(), Duration::from_secs(60)).await?;
            run.simulation.limit_promotions(None);
            let (running, voters) = (run.simulation.running(), run.simulation.voters());
            assert_eq!((running.len(), voters.len()), (4, 3));
            run.desired.release = 0;
            run.converge().await
        })
    })
    .await;
}

/// A member's host is reinstalled, and a new name and address are configured for the member.
#[tokio::test(start_paused = true)]
async fn reinstalled_member_gets_new_name_and_address() {
    scenario(3, |run| {
        Box::pin(async move {
            reinstall(run, 2);
            run.desired.members.remove("m2");
            run.desired.members.insert("other".to_owned(), (2, "10.1.0.12".to_owned()));
            run.converge().await
        })
    })
    .await;
}

/// The first candidate for the leadership transfer is down.
#[tokio::test(start_paused = true)]
async fn leadership_transfers_to_running_member() {
    scenario(5, |run| {
        Box::pin(async move {
            run.simulation.kill("h1");
            for name in ["m0", "m2"] {
                run.desired.flag_of = Some(name.to_owned());
                let result = run.apply(target(&run.desired.addr_of(name)), FOREVER).await?;
                assert_eq!(result.status, ApplyStatus::Complete);
            }
            Ok(())
        })
    })
    .await;
}
