//! Regression scenarios in which a member or a cluster could be mistaken for another.

use quorate_engine::state::{Entry, Stored};
use quorate_engine::world::Op;

use super::super::outages::Outage;
use super::*;

/// Two new members would form an empty quorum, with the ID of the cluster on the stopped member.
#[tokio::test(start_paused = true)]
async fn forgotten_members_do_not_bootstrap_beside_a_stopped_one() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.begin_outage(0, Outage::Stopped);
            let mut state = run.bench.lock();
            let gone = ["m1", "m2"].map(|name| run.desired.addr_of(name).parse().unwrap());
            state.record(&gone.map(|addr| Entry::Gone { addr })).unwrap();
            state.fold().unwrap();
            drop(state);
            [1, 2].into_iter().for_each(|host| reinstall(run, host));
            assert_refused(run, PlanOptions::default(), "there is cluster data on m0").await
        })
    })
    .await;
}

/// m2 restarts with `--name=m0`. Removing it by that name could remove the real m0.
#[tokio::test(start_paused = true)]
async fn member_that_takes_the_name_of_another_is_not_removed_by_name() {
    scenario(3, |run| {
        Box::pin(async move {
            run.simulation.start_by_hand("https://10.0.0.12:2380", "m0");
            run.desired.members.remove("m2");
            assert_refused(run, PlanOptions::default(), "several members are named m0").await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn renamed_member_keeps_its_package() {
    let packaged = |of: &mut Desired| (of.is_systemd, of.layout) = (true, Layout::Package);
    scenario_from(3, packaged, |run| {
        Box::pin(async move {
            let placement = run.desired.members.remove("m0").unwrap();
            run.desired.members.insert("m0x".to_owned(), placement);
            run.converge().await?;
            let done = run.hosts[0].world().done.clone();
            let removes = |op: &&Op| matches!(op, Op::RemovePackages { .. });
            assert_eq!(done.iter().find(removes), None);
            Ok(())
        })
    })
    .await;
}

/// Updating a peer URL requires quorum, which the member can restore only at its old address.
#[tokio::test(start_paused = true)]
async fn stopped_member_keeps_its_address_until_there_is_quorum() {
    on_both_runtimes(2, |run| {
        Box::pin(async move {
            stop_and_change_address(run, &[0]);
            assert_refused(run, PlanOptions::default(), "Cannot update the peer URL").await?;
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn stopped_member_changes_its_address_after_the_others_restore_quorum() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            stop_and_change_address(run, &[0, 1]);
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
            Ok(())
        })
    })
    .await;
}

/// Stops the members on these hosts until an apply starts them, and gives m0 a new address.
fn stop_and_change_address(run: &mut Run, hosts: &[usize]) {
    hosts.iter().for_each(|host| run.begin_outage(*host, Outage::Stopped));
    run.stopped.clear();
    run.desired.members.insert("m0".to_owned(), (0, "10.1.0.10".to_owned()));
}

/// The learner starts once on the bare mount point. The disk then brings back the removed member.
#[tokio::test(start_paused = true)]
async fn learner_that_was_added_over_a_removed_member_rejoins() {
    scenario(3, |run| {
        Box::pin(async move {
            run.begin_outage(2, Outage::Unmounted);
            run.simulation.remove_by_hand("m2");
            run.simulation.add_by_hand("https://10.0.0.12:2380", true);
            run.wait();
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn member_moves_from_a_lost_host_under_its_name() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.kill_host(2);
            run.desired.members.insert("m2".to_owned(), placement(4));
            assert_eq!(
                run.apply(PlanOptions::default(), FOREVER).await?.status,
                ApplyStatus::Complete
            );
            assert_eq!(Vec::from_iter(run.simulation.healthy()), ["h0", "h1", "h4"]);
            Ok(())
        })
    })
    .await;
}

/// Asserts that a plan is refused until it replaces these members, and applies it.
pub(super) async fn assert_replaced_on_request(
    run: &mut Run,
    names: &[&str],
) -> Result<(), String> {
    let addrs = Vec::from_iter(names.iter().map(|name| run.desired.addr_of(name)));
    let refused = run.apply(PlanOptions::default(), FOREVER).await?;
    assert_eq!(refused.status, ApplyStatus::Refused);
    assert_eq!(refused.next(), Some(&NextStep::Replace { members: addrs.clone() }));
    let replace = addrs.iter().map(|addr| addr.parse().unwrap()).collect();
    let result = run.apply(PlanOptions { replace, ..PlanOptions::default() }, FOREVER).await?;
    assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
    Ok(())
}

/// Asserts that m1 has joined its peers and that its own data was kept.
async fn assert_m1_has_rejoined(run: &mut Run) -> Result<(), String> {
    let running = run.simulation.running();
    assert_eq!(running["h1"].0, running["h0"].0);
    assert!(run.hosts[1].world().files.contains_key("/var/lib/etcd/member-TIME/id"));
    run.converge().await
}

#[tokio::test(start_paused = true)]
async fn stopped_member_is_not_started_on_the_data_of_another_cluster() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.bootstrap_by_hand(1);
            run.begin_outage(1, Outage::Stopped);
            assert_replaced_on_request(run, &["m1"]).await?;
            assert_m1_has_rejoined(run).await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn member_with_other_data_is_not_started_while_its_peers_are_unreachable() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.bootstrap_by_hand(1);
            run.begin_outage(1, Outage::Stopped);
            for host in [0, 2] {
                run.hosts[host].fault(0, HostFault::Unreachable);
            }
            assert_refused(run, PlanOptions::default(), "the data of another cluster").await?;
            assert!(!run.simulation.running().contains_key("h1"));
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn members_that_a_restore_left_out_are_not_started_beside_it() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.restore_minority().await?;
            (0..3).for_each(|host| run.begin_outage(host, Outage::Stopped));
            assert_refused(run, PlanOptions::default(), "the data of another cluster").await?;
            let others = ["m1", "m2"].map(|name| run.desired.addr_of(name).parse().unwrap());
            let extent = Extent::Except(others.into());
            run.apply(PlanOptions { extent, ..PlanOptions::default() }, FOREVER).await?;
            assert_eq!(Vec::from_iter(run.simulation.healthy()), ["h0"]);
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
            assert_m1_has_rejoined(run).await
        })
    })
    .await;
}

/// m1 responds without a leader, so starting m2 would give the replaced cluster its quorum back.
#[tokio::test(start_paused = true)]
async fn members_that_a_restore_left_out_are_not_started_beside_one_that_responds() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.restore_minority().await?;
            run.wait();
            [0, 2].into_iter().for_each(|host| run.begin_outage(host, Outage::Stopped));
            assert_refused(run, PlanOptions::default(), "the data of another cluster").await?;
            let extent = Extent::Except(vec![run.desired.addr_of("m2").parse().unwrap()]);
            run.apply(PlanOptions { extent, ..PlanOptions::default() }, FOREVER).await?;
            assert_eq!(Vec::from_iter(run.simulation.healthy()), ["h0"]);
            run.converge().await?;
            assert_m1_has_rejoined(run).await
        })
    })
    .await;
}

/// The restored data may only be out of sight, as on a disk that is mounted by hand.
#[tokio::test(start_paused = true)]
async fn members_that_a_restore_left_out_are_not_started_if_its_data_is_missing() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.restore_minority().await?;
            (0..3).for_each(|host| run.begin_outage(host, Outage::Stopped));
            run.lose_data(0);
            assert_refused(run, PlanOptions::default(), "the data of another cluster").await?;
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn restore_decides_nothing_about_a_later_cluster() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            assert_eq!(run.restore().await?.status, ApplyStatus::Complete);
            run.bootstrap_by_hand(1);
            let addr = run.desired.addr_of("m1").parse().unwrap();
            let mut state = run.bench.lock();
            let mut object = Box::new(state.state().objects[&addr].clone());
            object.cluster_id = Some((*run.simulation.running()["h1"].0).into());
            state.record(&[Entry::Became { addr, object }]).unwrap();
            state.fold().unwrap();
            drop(state);
            run.begin_outage(1, Outage::Stopped);
            assert_replaced_on_request(run, &["m1"]).await?;
            assert_m1_has_rejoined(run).await
        })
    })
    .await;
}

/// Restores m0 alone and stops it. Its peers return, and so does the state from before the restore.
async fn forget_a_restore(run: &mut Run) -> Result<(), String> {
    let outdated = run.state_files();
    run.restore_minority().await?;
    run.wait();
    run.begin_outage(0, Outage::Stopped);
    run.put_state_files(&outdated);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn outdated_state_does_not_give_up_a_restored_member() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            forget_a_restore(run).await?;
            assert_refused(run, PlanOptions::default(), "the data of another cluster").await?;
            let extent = Extent::Except(vec![run.desired.addr_of("m0").parse().unwrap()]);
            run.apply(PlanOptions { extent, ..PlanOptions::default() }, FOREVER).await?;
            assert_eq!(Vec::from_iter(run.simulation.healthy()), ["h1", "h2"]);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn member_with_other_data_is_removed_only_on_request() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.bootstrap_by_hand(1);
            run.begin_outage(1, Outage::Stopped);
            run.desired.members.remove("m1");
            assert_replaced_on_request(run, &["m1"]).await?;
            assert_eq!(Vec::from_iter(run.simulation.voters()), ["m0", "m2"]);
            Ok(())
        })
    })
    .await;
}

/// The previous cluster responds, and no longer lists the member that the restore chose.
#[tokio::test(start_paused = true)]
async fn restored_member_is_not_rebuilt_into_the_previous_cluster() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.restore_minority().await?;
            run.wait();
            run.begin_outage(0, Outage::Stopped);
            run.simulation.remove_by_hand("m0");
            assert_refused(run, PlanOptions::default(), "the last restore left out").await?;
            let member = run.desired.members.remove("m0").unwrap();
            assert_refused(run, PlanOptions::default(), "the last restore left out").await?;
            run.desired.members.insert("m0".to_owned(), member);
            Ok(())
        })
    })
    .await;
}

/// Leaves the state as a first apply does that is killed before the members have agreed.
fn forget_the_cluster(run: &Run) {
    let mut locked = run.bench.lock();
    let mut entries = Vec::new();
    for (addr, stored) in &locked.state().objects {
        let Some(id) = stored.cluster_id.clone() else { continue };
        let object = Box::new(Stored { cluster_id: None, member_id: None, ..stored.clone() });
        entries.extend([Entry::Became { addr: addr.clone(), object }, Entry::ClusterGone { id }]);
    }
    entries.push(Entry::Gone { addr: "module.etcd.etcd_cluster.this".parse().unwrap() });
    locked.record(&entries).unwrap();
    locked.fold().unwrap();
}

/// Stops m0 with the data of another cluster, while the state records none.
fn forget_and_stop_m0_alone(run: &mut Run) {
    forget_the_cluster(run);
    run.bootstrap_by_hand(0);
    run.begin_outage(0, Outage::Stopped);
}

#[tokio::test(start_paused = true)]
async fn state_without_ids_starts_no_member_while_its_peers_are_unreachable() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            forget_and_stop_m0_alone(run);
            [1, 2].into_iter().for_each(|host| run.hosts[host].fault(0, HostFault::Unreachable));
            assert_refused(run, PlanOptions::default(), "the data of another cluster").await?;
            assert!(!run.simulation.running().contains_key("h0"));
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn state_without_ids_lets_the_operator_choose_between_stopped_clusters() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            forget_and_stop_m0_alone(run);
            [1, 2].into_iter().for_each(|host| run.begin_outage(host, Outage::Stopped));
            for name in ["m0", "m1", "m2"] {
                let row = format!("{} has cluster", run.desired.addr_of(name));
                assert_refused(run, PlanOptions::default(), &row).await?;
            }
            [1, 2].into_iter().for_each(|host| run.end_outage(host));
            run.wait();
            assert_replaced_on_request(run, &["m0"]).await?;
            assert_eq!(run.simulation.healthy().len(), 3);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn state_without_ids_starts_members_that_agree() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            forget_the_cluster(run);
            (0..3).for_each(|host| run.begin_outage(host, Outage::Stopped));
            run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(run.simulation.healthy().len(), 3);
            Ok(())
        })
    })
    .await;
}

/// The first apply has recorded no IDs, and members that never had quorum have no data to lose.
#[tokio::test(start_paused = true)]
async fn stopped_member_starts_beside_those_that_wait_for_their_bootstrap() {
    scenario_on_empty_hosts(3, true, |run| {
        Box::pin(async move {
            (0..3).for_each(|host| run.begin_outage(host, Outage::PeerPortBlocked));
            run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(run.bench.lock().state().clusters, []);
            run.end_outage(0);
            run.begin_outage(0, Outage::Stopped);
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_ne!(result.status, ApplyStatus::Refused, "{}", text(&result.diagnostics));
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn member_with_other_data_is_restored_if_its_peers_are_lost() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.bootstrap_by_hand(1);
            run.begin_outage(1, Outage::Stopped);
            [0, 2].into_iter().for_each(|host| run.kill_host(host));
            let refused = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(refused.next(), Some(&NextStep::Restore));
            run.abandon_unreachable_hosts();
            let result = run.restore_from(None, FOREVER).await?;
            let healthy = Vec::from_iter(run.simulation.healthy());
            assert_eq!(healthy, ["h1"], "{}", text(&result.diagnostics));
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn plan_is_stale_once_a_stopped_member_has_other_data() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.begin_outage(1, Outage::Stopped);
            let plan = run.plan(PlanOptions::default()).await?;
            run.bootstrap_by_hand(1);
            run.begin_outage(1, Outage::Stopped);
            let errors = crate::text(&run.apply_plan(plan, FOREVER).await?.diagnostics);
            assert!(errors.contains("the data of another member or cluster"), "{errors}");
            assert_replaced_on_request(run, &["m1"]).await?;
            assert_m1_has_rejoined(run).await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn stopped_cluster_starts_without_the_member_that_has_other_data() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.bootstrap_by_hand(1);
            (0..3).for_each(|host| run.begin_outage(host, Outage::Stopped));
            assert_refused(run, PlanOptions::default(), "the data of another cluster").await?;
            let extent = Extent::Except(vec![run.desired.addr_of("m1").parse().unwrap()]);
            run.apply(PlanOptions { extent, ..PlanOptions::default() }, FOREVER).await?;
            assert_eq!(Vec::from_iter(run.simulation.healthy()), ["h0", "h2"]);
            assert_replaced_on_request(run, &["m1"]).await?;
            assert_m1_has_rejoined(run).await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn member_that_was_bootstrapped_alone_rejoins_without_a_restore_of_its_peers() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.bootstrap_by_hand(1);
            assert!(run.findings().await.iter().all(|of| of.name != "member_missing"));
            let before = run.simulation.running();
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(result.next(), Some(&NextStep::Restore));
            assert_eq!(run.restore_from(None, FOREVER).await?.status, ApplyStatus::Complete);
            let after = run.simulation.running();
            assert!(["h0", "h2"].iter().all(|host| before[*host] == after[*host]));
            assert!(run.hosts[1].world().files.contains_key("/var/lib/etcd/member-TIME/id"));
            run.converge().await
        })
    })
    .await;
}
