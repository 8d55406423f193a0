//! What a restore guarantees: a higher revision, one cluster, and checks before anything stops.

use quorate_engine::quorum::lineage::ClusterRecord;
use quorate_engine::state::Entry;
use quorate_engine::world::Op;
use quorate_operations::health::report::{Request, report};
use quorate_simulator::{API_SERVER, revision};
use quorate_transport::fake::ServiceSimulator as _;

use super::super::outages::Outage;
use super::*;
use crate::hosts::member_hosts;

/// Restores, and asserts that the restore is refused with this message and stops nothing.
pub(super) async fn assert_restore_stops_nothing(run: &mut Run, given: Option<u64>, message: &str) {
    let record = |run: &Run| run.bench.lock().state().clusters.clone();
    let (running, recorded) = (run.simulation.running(), record(run));
    let result = run.restore_from(given, FOREVER).await.unwrap();
    assert!(text(&result.diagnostics).contains(message), "{}", text(&result.diagnostics));
    assert_ne!(result.status, ApplyStatus::Complete);
    let now = run.simulation.running();
    assert!(running.iter().all(|(host, process)| now.get(host) == Some(process)), "{now:?}");
    assert_eq!(record(run), recorded);
    let is_server = |op: &_| format!("{op:?}").contains("kube-apiserver.yaml.stopped");
    assert!(!run.hosts.iter().any(|host| host.world().done.iter().any(is_server)));
}

/// Makes a host unreachable while its member keeps running.
fn stop_sshd(run: &Run, host: usize) {
    run.hosts[host].fault(0, HostFault::Unreachable);
}

#[tokio::test(start_paused = true)]
async fn repeated_restore_raises_the_revision() {
    scenario(3, |run| {
        Box::pin(async move {
            for loses_all_hosts in [false, false, true] {
                (0..3).for_each(|_| run.simulation.write());
                run.wait();
                let seen = run.simulation.served_revision();
                (0..3).filter(|_| loses_all_hosts).for_each(|host| reinstall(run, host));
                assert_eq!(run.restore().await?.status, ApplyStatus::Complete);
                assert!(run.simulation.served_revision() > seen, "{seen:?}");
            }
            Ok(())
        })
    })
    .await;
}

/// The state has no record of the first restore, and no member is left to report its revision.
#[tokio::test(start_paused = true)]
async fn restore_exceeds_the_revision_of_the_last_health_check() {
    scenario(3, |run| {
        Box::pin(async move {
            run.restore().await?;
            let mut state = run.bench.lock();
            let id = state.state().clusters[0].current().unwrap().clone();
            state.record(&[Entry::Cluster(ClusterRecord::new(id).into())]).unwrap();
            state.fold().unwrap();
            drop(state);
            let seen = run.simulation.served_revision();
            (0..3).for_each(|host| reinstall(run, host));
            assert_eq!(run.restore().await?.status, ApplyStatus::Complete);
            assert!(run.simulation.served_revision() > seen, "{seen:?}");
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn finished_restore_leaves_nothing_to_resume_although_a_host_is_off() {
    scenario(3, |run| {
        Box::pin(async move {
            run.kill_host(2);
            assert_eq!(run.restore().await?.status, ApplyStatus::Complete);
            let locked = run.bench.lock();
            assert!(locked.state().maintenance.is_empty());
            assert_eq!(locked.state().clusters[0].unfinished_restore(), None);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn restore_refuses_when_excluded_members_have_quorum() {
    scenario(3, |run| {
        Box::pin(async move {
            let split = "Restore would cause a split brain";
            (1..3).for_each(|host| stop_sshd(run, host));
            assert_restore_stops_nothing(run, Some(run.snapshot()), split).await;
            run.simulation.set_rejecting(true);
            assert_restore_stops_nothing(run, Some(run.snapshot()), split).await;
            run.simulation.set_rejecting(false);
            // Without a member on the reachable host, the cluster appears to have lost quorum.
            run.simulation.kill("h0");
            assert_restore_stops_nothing(run, None, split).await;
            Ok(())
        })
    })
    .await;
}

/// Such a start leaves a `member` directory, on a copy of which etcd would bootstrap a new cluster.
#[tokio::test(start_paused = true)]
async fn member_that_started_without_its_data_is_no_survivor() {
    scenario(3, |run| {
        Box::pin(async move {
            run.kill_host(2);
            run.begin_outage(1, Outage::Crashing);
            run.hosts[1].world().files.retain(|path, _| !path.starts_with("/var/lib/etcd/"));
            run.hosts[1].put("/var/lib/etcd/member/snap/db", 0o600, b"");
            let steps = run.steps();
            let refused = text(&run.restore_from(None, FOREVER).await?.diagnostics);
            assert!(refused.contains("has no member data. Is its disk mounted?"), "{refused}");
            assert_eq!(run.steps(), steps);

            run.end_outage(1);
            run.excluded_survivors.set(vec!["m1".to_owned()]);
            run.restore_from(None, FOREVER).await?;
            assert!(run.simulation.healthy().contains("h0"));
            Ok(())
        })
    })
    .await;
}

/// The old majority is back and the restored member is down, so only one cluster responds.
#[tokio::test(start_paused = true)]
async fn cluster_from_before_a_restore_is_named_by_status_and_plan() {
    scenario(3, |run| {
        Box::pin(async move {
            run.restore_minority().await?;
            run.begin_outage(0, Outage::Stopped);
            let request = Request { hosts: member_hosts(&run.bench), ..<_>::default() };
            let findings = report(&*run.bench.hosts, request).await.findings;
            assert!(findings.iter().any(|finding| finding.name == "predates_restore"));
            let warnings = text(&run.bench.plan(&run.hcl()).await.diagnostics);
            assert!(warnings.contains("Members predate the last restore"), "{warnings}");
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn restore_leaves_out_a_running_minority() {
    scenario(3, |run| {
        Box::pin(async move {
            stop_sshd(run, 2);
            let result = run.restore_from(Some(run.snapshot()), FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Complete);
            run.converge().await
        })
    })
    .await;
}

/// The lost members return while the prompt waits, with or without SSH.
#[tokio::test(start_paused = true)]
async fn restore_refuses_when_excluded_members_return_during_the_prompt() {
    for has_snapshot in [true, false] {
        let mut run = Run::bootstrapped(Desired::new(3, true, 0), SharedTrace::default()).await;
        (1..3).for_each(|host| run.kill_host(host));
        run.simulation.kill("h0");
        let (simulation, hosts) = (run.simulation.clone(), run.hosts.clone());
        run.before_apply(move || {
            for host in [1, 2, 1] {
                simulation.revive(&format!("h{host}"));
                simulation.before_query(&format!("h{host}"), &mut hosts[host].world());
                hosts[host].world().fault = has_snapshot.then_some((0, HostFault::Unreachable));
            }
        });
        let given = has_snapshot.then(|| run.snapshot());
        let message = if has_snapshot { "would cause a split brain" } else { "Plan is stale" };
        assert_restore_stops_nothing(&mut run, given, message).await;
    }
}

/// The host was dropped from `members` during or after the restore, and returns with its files.
#[tokio::test(start_paused = true)]
async fn host_that_a_restore_left_out_joins_with_its_data_set_aside() {
    for (is_systemd, keeps_running, name) in
        [(true, false, "m2"), (false, false, "other"), (true, true, "m2")]
    {
        let trace = SharedTrace::default();
        let mut run = Run::bootstrapped(Desired::new(3, is_systemd, 0), trace.clone()).await;
        if keeps_running {
            stop_sshd(&run, 2)
        } else {
            run.kill_host(2)
        }
        if !is_systemd {
            run.restore_from(Some(run.snapshot()), FOREVER).await.unwrap();
        }
        run.desired.members.remove("m2");
        match is_systemd {
            true => run.restore_from(Some(run.snapshot()), FOREVER).await.unwrap(),
            false => run.apply(PlanOptions::default(), FOREVER).await.unwrap(),
        };
        run.apply(PlanOptions::default(), FOREVER).await.unwrap();
        run.abandoned.clear();
        run.recover_host(2);
        run.desired.members.insert(name.to_owned(), placement(2));
        let status = run.apply(PlanOptions::default(), FOREVER).await.map(|result| result.status);
        assert_eq!(status, Ok(ApplyStatus::Complete), "{}", trace.lock().unwrap().text);
        assert_eq!(run.simulation.voters(), ["m0", "m1", name]);
        assert!(run.hosts[2].world().files.contains_key("/var/lib/etcd/member-TIME/id"));
    }
}

/// The etcd user could plant links in its data directory.
#[tokio::test(start_paused = true)]
async fn root_never_writes_below_the_data_directory() {
    let as_etcd =
        |desired: &mut Desired| (desired.is_systemd, desired.layout) = (true, Layout::Package);
    scenario_from(1, as_etcd, |run| {
        Box::pin(async move {
            run.hosts[0].world().done.clear();
            assert_eq!(run.restore().await?.status, ApplyStatus::Complete);
            let steps: Vec<String> = run.hosts[0].world().done.iter().map(Op::to_string).collect();
            let below: Vec<_> =
                steps.iter().filter(|step| step.contains("/var/lib/etcd/")).collect();
            assert!(below.iter().any(|step| step.contains("snapshot restore")), "{steps:#?}");
            // Removing and renaming a directory follow no links.
            let allowed = ["setpriv --reuid=etcd ", "remove ", "rename "];
            assert!(
                below.iter().all(|step| allowed.iter().any(|ok| step.starts_with(ok))),
                "{below:#?}"
            );
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn missing_restore_tool_is_found_before_anything_stops() {
    scenario(3, |run| {
        Box::pin(async move {
            run.add_control_planes(7..8).await?;
            run.hosts[0].world().missing_executables.insert("etcdctl".to_owned());
            assert_restore_stops_nothing(run, Some(run.snapshot()), "-etcdutl=FILE").await;
            assert!(run.hosts[7].world().files.contains_key(API_SERVER));
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn restore_without_a_snapshot_refuses_a_cluster_with_quorum() {
    scenario(3, |run| {
        Box::pin(async move {
            let result = run.restore_from(None, FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Refused);
            assert!(text(&result.diagnostics).contains("The cluster has quorum"));
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn restore_needs_a_configured_member_on_a_reachable_host() {
    scenario(1, |run| {
        Box::pin(async move {
            run.add_control_planes(7..9).await?;
            run.kill_host(0);
            assert_restore_stops_nothing(run, Some(run.snapshot()), "No member can be restored")
                .await;
            Ok(())
        })
    })
    .await;
}

/// The only reachable host has no certificate with which to query the other members.
#[tokio::test(start_paused = true)]
async fn operator_must_confirm_that_an_unknown_majority_is_powered_off() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            reinstall(run, 0);
            (1..3).for_each(|host| stop_sshd(run, host));
            let advice = "power them off, and run the command again with -powered-off=m1,m2";
            assert_restore_stops_nothing(run, Some(1), advice).await;
            run.desired.members.retain(|name, _| name == "m0");
            assert_restore_stops_nothing(run, Some(1), advice).await;
            assert_eq!(run.restore().await?.status, ApplyStatus::Complete);
            Ok(())
        })
    })
    .await;
}

/// Two of five members survive, and m1 has 15 writes that m0 lacks. Returns their revisions.
fn lose_three_of_five(run: &mut Run) -> [u64; 2] {
    run.begin_outage(0, Outage::Stopped);
    (0..15).for_each(|_| run.simulation.write());
    run.wait();
    (2..5).for_each(|host| run.kill_host(host));
    [0, 1].map(|host| revision(&run.hosts[host].world(), "/var/lib/etcd"))
}

/// Returns the hosts that have built restored data.
fn restored_on(run: &Run) -> Vec<usize> {
    let builds = |op: &Op| op.to_string().contains("--mark-compacted");
    (0..5).filter(|host| run.hosts[*host].world().done.iter().any(builds)).collect()
}

#[tokio::test(start_paused = true)]
async fn recovery_waits_until_the_newest_survivor_can_be_read() {
    on_both_runtimes(5, |run| {
        Box::pin(async move {
            let [older, newer] = lose_three_of_five(run);
            assert!(older + 15 <= newer);
            let message = "The revision of m1 is unknown";
            for fault in [HostFault::Fail, HostFault::Drop] {
                run.hosts[1].fault(4, fault);
                assert_restore_stops_nothing(run, None, message).await;
            }
            stop_sshd(run, 1);
            assert_restore_stops_nothing(run, None, message).await;
            run.recover_host(1);
            assert_eq!(run.restore_from(None, FOREVER).await?.status, ApplyStatus::Complete);
            assert_eq!(restored_on(run), [1]);
            assert_eq!(run.simulation.served_revision(), Some(newer + 1_000_000_000));
            Ok(())
        })
    })
    .await;
}

/// Hosts that boot without their hand-mounted disks look like this too.
#[tokio::test(start_paused = true)]
async fn only_the_operator_gives_up_the_members_without_data() {
    scenario(3, |run| {
        Box::pin(async move {
            (1..3).for_each(|host| run.lose_data(host));
            assert_restore_stops_nothing(run, None, "-exclude-survivor=m1").await;
            run.excluded_survivors.set(vec!["m1".to_owned()]);
            assert_restore_stops_nothing(run, None, "-exclude-survivor=m2").await;
            run.excluded_survivors.set(vec!["m1".to_owned(), "m2".to_owned()]);
            assert_eq!(run.restore_from(None, FOREVER).await?.status, ApplyStatus::Complete);
            assert_eq!(run.simulation.voters(), ["m0", "m1", "m2"]);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn operator_can_exclude_an_unreadable_survivor() {
    scenario(5, |run| {
        Box::pin(async move {
            lose_three_of_five(run);
            run.hosts[1].world().missing_executables.insert("systemd-run".to_owned());
            assert_restore_stops_nothing(run, None, "-exclude-survivor=m1").await;
            run.excluded_survivors.set(vec!["m11".to_owned()]);
            assert_restore_stops_nothing(run, None, "has no member m11").await;
            run.excluded_survivors.set(vec!["m1".to_owned()]);
            assert_eq!(run.restore_from(None, FOREVER).await?.status, ApplyStatus::Complete);
            assert_eq!(restored_on(run), [0]);
            assert_eq!(run.simulation.voters(), ["m0", "m1"]);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn restore_without_a_state_needs_empty_hosts() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.put_state_files(&Vec::new());
            (0..2).for_each(|host| reinstall(run, host));
            assert_restore_stops_nothing(run, Some(1), "quorate adopt h2").await;
            run.kill_host(2);
            assert_eq!(run.restore().await?.status, ApplyStatus::Complete);
            assert_eq!(run.simulation.voters(), ["m0", "m1"]);
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn cluster_is_restored_at_new_addresses() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            (0..3).for_each(|host| run.kill_host(host));
            run.desired.members.values_mut().for_each(|place| *place = placement(place.0 + 3));
            assert_eq!(run.restore().await?.status, ApplyStatus::Complete);
            assert_eq!(Vec::from_iter(run.simulation.healthy()), ["h3", "h4", "h5"]);
            assert_eq!(run.bench.plan(&run.hcl()).await.changes, [""; 0]);
            Ok(())
        })
    })
    .await;
}

/// The cluster briefly regains quorum after the survivor's database was copied.
#[tokio::test(start_paused = true)]
async fn recovery_is_refused_when_a_survivor_accepts_writes_during_the_prompt() {
    let mut run = Run::bootstrapped(Desired::new(2, true, 0), SharedTrace::default()).await;
    run.kill_host(1);
    let (simulation, hosts) = (run.simulation.clone(), run.hosts.clone());
    run.before_apply(move || {
        simulation.revive("h1");
        for host in [1, 0, 1] {
            simulation.before_query(&format!("h{host}"), &mut hosts[host].world());
        }
        simulation.write();
        simulation.kill("h1");
    });
    assert_restore_stops_nothing(&mut run, None, "may have accepted writes").await;
}

#[tokio::test(start_paused = true)]
async fn recovery_is_refused_while_a_learner_may_have_newer_data() {
    let mut run = Run::bootstrapped(Desired::new(1, true, 0), SharedTrace::default()).await;
    run.desired.members.insert("m1".to_owned(), placement(1));
    run.simulation.limit_promotions(Some(0));
    run.apply(PlanOptions::default(), FOREVER).await.unwrap();
    // The voter stops before this write reaches its database.
    run.simulation.write();
    run.simulation.kill("h0");
    assert_restore_stops_nothing(&mut run, None, "The learner m1 may have newer data").await;
}

/// A pod outlives its kubelet, so removing the manifest does not stop it.
#[tokio::test(start_paused = true)]
async fn restore_stops_a_pod_whose_kubelet_is_down() {
    scenario(3, |run| {
        Box::pin(async move {
            run.hosts[1].unit("kubelet.service", "inactive", "enabled", &[]);
            run.hosts[1].world().files.retain(|path, _| !path.contains("kubelet.service.d"));
            let restored = run.restore_from(Some(run.snapshot()), FOREVER).await?;
            assert_eq!(restored.status, ApplyStatus::Complete, "{}", text(&restored.diagnostics));
            assert_eq!(run.simulation.healthy().len(), 3);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn restore_chooses_a_host_that_can_start_the_member() {
    use quorate_engine::world::{Op, StartRequirement};

    use crate::restartable::obstruct;
    scenario(3, |run| {
        Box::pin(async move {
            run.hosts[..3].iter().for_each(|host| obstruct(host, StartRequirement::RuntimeRuns));
            let snapshot = run.snapshot();
            assert_restore_stops_nothing(run, Some(snapshot), "could not start again").await;

            run.hosts[2].world().unmet.clear();
            run.restore_from(Some(run.snapshot()), FOREVER).await?;
            let is_tested = |host: usize| {
                run.hosts[host].world().done.iter().any(|op| matches!(op, Op::TestPod { .. }))
            };
            assert_eq!([0, 1, 2].map(is_tested), [false, false, true]);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn host_that_cannot_start_its_member_delays_no_other_join_after_a_restore() {
    use quorate_engine::world::StartRequirement;

    use crate::restartable::obstruct;
    scenario(3, |run| {
        Box::pin(async move {
            obstruct(&run.hosts[1], StartRequirement::RuntimeRuns);
            run.begin_outage(1, Outage::Crashing);
            let restored = run.restore_from(Some(run.snapshot()), FOREVER).await?;
            assert_eq!(restored.status, ApplyStatus::Partial, "{}", text(&restored.diagnostics));
            assert_eq!(run.simulation.healthy(), ["h0", "h2"].map(str::to_owned).into());

            run.hosts[1].world().unmet.clear();
            run.end_outage(1);
            run.converge().await
        })
    })
    .await;
}
