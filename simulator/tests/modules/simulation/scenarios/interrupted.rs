//! Regression scenarios for interrupted member changes.

use super::super::outages::{MANIFEST, Outage};
use super::*;

/// An apply was killed while replacing a member, which is then removed from the configuration.
#[tokio::test(start_paused = true)]
async fn half_replaced_member_can_be_removed() {
    for seconds in [4, 7, 10, 13, 20] {
        let trace = SharedTrace::default();
        let mut run = Run::bootstrapped(Desired::new(5, true, 0), trace.clone()).await;
        let replace = ["module.etcd.etcd_service.member[\"m0\"]".parse().unwrap()].into();
        let options = PlanOptions { replace, ..PlanOptions::default() };
        run.apply(options, Duration::from_secs(seconds)).await.unwrap();
        run.desired.members.remove("m0");
        assert_eq!(run.converge().await, Ok(()), "{seconds} {}", trace.lock().unwrap().text);
    }
}

/// An apply was killed while renaming a member, which is then removed from the configuration. It
/// leaves the cluster under either name.
#[tokio::test(start_paused = true)]
async fn half_renamed_member_can_be_removed() {
    for seconds in [4, 7, 10, 13] {
        let trace = SharedTrace::default();
        let mut run = Run::bootstrapped(Desired::new(3, false, 0), trace.clone()).await;
        run.desired.members.remove("m1");
        run.desired.members.insert("other".to_owned(), placement(1));
        run.apply(PlanOptions::default(), Duration::from_secs(seconds)).await.unwrap();
        run.desired.members.remove("other");
        run.desired.members.insert("m4".to_owned(), placement(4));
        assert_eq!(run.converge().await, Ok(()), "{seconds} {}", trace.lock().unwrap().text);
    }
}

/// An apply was killed while the members moved to a new data directory. Those that already vote
/// from there are not replaced again.
#[tokio::test(start_paused = true)]
async fn already_moved_members_are_not_replaced_again() {
    for seconds in [4, 7, 10, 13, 20] {
        let trace = SharedTrace::default();
        let mut run = Run::bootstrapped(Desired::new(3, true, 0), trace.clone()).await;
        run.desired.data_dir = 1;
        let before = run.simulation.running();
        run.apply(PlanOptions::default(), Duration::from_secs(seconds)).await.unwrap();
        let mut moved = run.simulation.running();
        moved.retain(|host, (_, id, _)| before.get(host).is_none_or(|(_, old, _)| old != id));
        assert_eq!(run.converge().await, Ok(()), "{seconds} {}", trace.lock().unwrap().text);
        let now = run.simulation.running();
        assert!(moved.iter().all(|(host, (_, id, _))| now[host].1 == *id), "{moved:?} {now:?}");
    }
}

/// An address change and its revert were both killed. The member is found at its actual address.
#[tokio::test(start_paused = true)]
async fn a_member_that_was_half_moved_is_found() {
    for milliseconds in [4_000, 7_000, 10_000, 13_000] {
        let trace = SharedTrace::default();
        let mut run = Run::bootstrapped(Desired::new(3, false, 1), trace.clone()).await;
        run.desired.members.insert("m1".to_owned(), (1, "10.1.0.11".to_owned()));
        let time_limit = Duration::from_millis(milliseconds);
        run.apply(PlanOptions::default(), time_limit).await.unwrap();
        run.desired.members.insert("m1".to_owned(), placement(1));
        run.apply(PlanOptions::default(), time_limit).await.unwrap();
        assert_eq!(run.converge().await, Ok(()), "{milliseconds} {}", trace.lock().unwrap().text);
    }
}

/// An apply was killed while renaming a member, and then a new address is configured too. It still
/// matches its entry in the member list.
#[tokio::test(start_paused = true)]
async fn a_member_that_was_half_renamed_can_move() {
    for seconds in [4, 7, 10, 13] {
        let trace = SharedTrace::default();
        let mut run = Run::bootstrapped(Desired::new(3, false, 2), trace.clone()).await;
        run.desired.members.remove("m1");
        run.desired.members.insert("other".to_owned(), placement(1));
        run.apply(PlanOptions::default(), Duration::from_secs(seconds)).await.unwrap();
        run.desired.members.insert("other".to_owned(), (1, "10.1.0.11".to_owned()));
        run.simulation.add_by_hand("https://10.0.0.16:2380", false);
        run.wait();
        assert_eq!(run.converge().await, Ok(()), "{seconds} {}", trace.lock().unwrap().text);
    }
}

/// An apply was killed while changing the sole member's name. The configuration is then reverted,
/// and a second member is added.
#[tokio::test(start_paused = true)]
async fn another_member_joins_one_that_was_half_renamed() {
    for seconds in [4, 7, 10, 13] {
        let trace = SharedTrace::default();
        let mut run = Run::bootstrapped(Desired::new(1, true, 2), trace.clone()).await;
        let previous = run.desired.clone();
        run.desired.members = [("other".to_owned(), placement(0))].into();
        run.apply(PlanOptions::default(), Duration::from_secs(seconds)).await.unwrap();
        run.desired = previous;
        run.desired.members.insert("m4".to_owned(), placement(4));
        assert_eq!(run.converge().await, Ok(()), "{seconds} {}", trace.lock().unwrap().text);
    }
}

/// An apply was killed while renaming a member, which is then destroyed. It is removed from the
/// member list under either name.
#[tokio::test(start_paused = true)]
async fn a_member_that_was_half_renamed_leaves_when_it_is_destroyed() {
    for seconds in [4, 7, 10, 13] {
        let trace = SharedTrace::default();
        let mut run = Run::bootstrapped(Desired::new(3, false, 1), trace.clone()).await;
        run.desired.members.remove("m1");
        run.desired.members.insert("other".to_owned(), placement(1));
        run.apply(PlanOptions::default(), Duration::from_secs(seconds)).await.unwrap();
        let other = target(&run.desired.addr_of("other"));
        run.apply(PlanOptions { goal: Goal::Destroy, ..other }, FOREVER).await.unwrap();
        assert_eq!(run.simulation.voters(), ["m0", "m2"]);
        assert_eq!(run.converge().await, Ok(()), "{seconds} {}", trace.lock().unwrap().text);
    }
}

/// The creation of the member is unfinished, but it counts toward quorum.
#[tokio::test(start_paused = true)]
async fn unrecorded_member_changes_address() {
    scenario(3, |run| {
        Box::pin(async move {
            run.desired.members.insert("m3".to_owned(), placement(3));
            for seconds in 1.. {
                run.apply(PlanOptions::default(), Duration::from_secs(seconds)).await?;
                if run.simulation.voters().len() == 4 {
                    break;
                }
            }
            run.simulation.kill("h0");
            run.desired.members.insert("m3".to_owned(), (3, "10.1.0.13".to_owned()));
            assert_refused(run, PlanOptions::default(), "Another change is unfinished").await?;
            let placement = run.desired.members.remove("m3").unwrap();
            run.desired.members.insert("other".to_owned(), placement);
            run.converge().await
        })
    })
    .await;
}

/// The second apply records the new address, and is killed before the member uses it.
#[tokio::test(start_paused = true)]
async fn a_member_that_was_never_recorded_is_found_after_two_killed_runs() {
    for seconds in [2, 4, 6, 8, 12] {
        let trace = SharedTrace::default();
        let mut run = Run::new(1, false, 2, trace.clone());
        run.bench.latency.seed = Some(3603);
        run.add_control_planes(7..9).await.unwrap();
        run.converge().await.unwrap();
        run.desired.members = [("m3".to_owned(), placement(3))].into();
        for seconds in 1.. {
            run.apply(PlanOptions::default(), Duration::from_secs(seconds)).await.unwrap();
            if run.simulation.voters().len() == 2 {
                break;
            }
        }
        run.desired.members.insert("m3".to_owned(), (3, "10.1.0.13".to_owned()));
        run.apply(PlanOptions::default(), Duration::from_secs(seconds)).await.unwrap();
        assert_eq!(run.converge().await, Ok(()), "{seconds} {}", trace.lock().unwrap().text);
    }
}

/// m0 was started by a failed apply. It cannot become healthy before the members that follow it.
#[tokio::test(start_paused = true)]
async fn interrupted_member_does_not_wait_for_a_quorum_that_follows_it() {
    scenario(5, |run| {
        Box::pin(async move {
            [0, 1, 3, 4].into_iter().for_each(|host| run.begin_outage(host, Outage::Stopped));
            run.begin_outage(0, Outage::Crashing);
            run.desired.change_flag();
            run.apply(PlanOptions::default(), FOREVER).await?;
            run.simulation.set_crashing("h0", false);
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
            Ok(())
        })
    })
    .await;
}

/// One member of a stopped cluster was upgraded. Only finishing the upgrade starts the others.
#[tokio::test(start_paused = true)]
async fn upgrade_of_a_stopped_cluster_is_finished_before_it_is_undone() {
    scenario_from(
        3,
        |desired| desired.release = 1,
        |run| {
            Box::pin(async move {
                (0..3).for_each(|host| run.begin_outage(host, Outage::Stopped));
                run.desired.release = 2;
                run.apply(target(&run.desired.addr_of("m0")), FOREVER).await?;
                run.desired.release = 1;
                let result = run.apply(PlanOptions::default(), FOREVER).await?;
                let version = "3.7.4".to_owned();
                assert_eq!(result.next(), Some(&NextStep::IntermediateVersion { version }));
                run.converge().await
            })
        },
    )
    .await;
}

/// Only the manifest on the host shows where the member runs.
#[tokio::test(start_paused = true)]
async fn interrupted_change_of_address_can_be_undone() {
    scenario(1, |run| {
        Box::pin(async move {
            run.add_control_planes(7..9).await?;
            run.desired.members.get_mut("m0").unwrap().1 = "10.1.0.10".to_owned();
            let host = run.hosts[0].clone();
            let has_moved = async || {
                while !host.world().text(MANIFEST).unwrap().contains("10.1.0.10") {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            };
            tokio::select! {
                biased;
                () = has_moved() => {}
                _ = run.apply(PlanOptions::default(), FOREVER) => panic!("not interrupted"),
            }
            run.desired.members.insert("m0".to_owned(), placement(0));
            run.converge().await
        })
    })
    .await;
}

/// The members have quorum but reject queries, and the new data directory is empty.
#[tokio::test(start_paused = true)]
async fn half_created_cluster_is_not_bootstrapped_again_in_another_data_dir() {
    for seconds in 5..12 {
        let trace = SharedTrace::default();
        let mut run = Run::new(3, true, 0, trace.clone());
        run.apply(PlanOptions::default(), Duration::from_secs(seconds)).await.unwrap();
        run.advance_days(400).await;
        run.desired.data_dir = 1;
        assert_eq!(run.converge().await, Ok(()), "{}", trace.lock().unwrap().text);
    }
}

#[tokio::test(start_paused = true)]
async fn half_joined_learner_restarts_if_its_binary_has_changed() {
    scenario_from(
        1,
        |desired| desired.is_systemd = true,
        |run| {
            Box::pin(async move {
                run.desired.members.insert("m1".to_owned(), placement(1));
                run.simulation.limit_promotions(Some(0));
                run.apply(PlanOptions::default(), FOREVER).await?;
                run.simulation.limit_promotions(None);
                run.desired.release = 1;
                run.converge().await?;
                // `adopt` refuses members that run different versions.
                run.adopt(None).await
            })
        },
    )
    .await;
}

/// m0 loses its flags but keeps the data of a bootstrap with three members, and m1 starts over.
#[tokio::test(start_paused = true)]
async fn interrupted_second_bootstrap_resumes_with_fewer_members() {
    scenario_on_empty_hosts(3, true, |run| {
        Box::pin(async move {
            let blocked = super::super::outages::Outage::PeerPortBlocked;
            (0..3).for_each(|host| run.begin_outage(host, blocked));
            run.apply(PlanOptions::default(), FOREVER).await?;
            run.desired.members.remove("m2");
            run.hosts[0].fault(2, HostFault::Drop);
            run.apply(PlanOptions::default(), FOREVER).await?;
            run.converge().await
        })
    })
    .await;
}

/// The members run with a new flag only after all of them have been stopped. Otherwise, a recreated
/// member would form a quorum with one that is about to lose its data.
#[tokio::test(start_paused = true)]
async fn members_are_all_stopped_before_they_bootstrap_again() {
    scenario_on_empty_hosts(3, true, |run| {
        Box::pin(async move {
            (0..3).for_each(|host| run.begin_outage(host, Outage::PeerPortBlocked));
            run.apply(PlanOptions::default(), FOREVER).await?;
            run.desired.change_flag();
            let (before, steps) = (run.simulation.running(), run.hosts[2].world().done.len());
            run.hosts[2].fault(0, HostFault::Fail);
            run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(run.hosts[2].world().done.len(), steps);
            let running = run.simulation.running();
            assert!(running.iter().all(|(host, now)| before[host] == *now), "{running:?}");
            run.converge().await
        })
    })
    .await;
}

/// m0 was removed with etcdctl, so it exits on every start. Its peers are stopped.
#[tokio::test(start_paused = true)]
async fn member_that_cannot_start_does_not_keep_the_cluster_down() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.simulation.remove_by_hand("m0");
            (1..3).for_each(|host| run.begin_outage(host, Outage::Stopped));
            run.desired.change_flag();
            run.apply(PlanOptions::default(), FOREVER).await?;
            run.apply(PlanOptions::default(), FOREVER).await?;
            assert!(run.simulation.fault_tolerance().is_some(), "{}", run.simulation.describe());
            run.converge().await
        })
    })
    .await;
}

/// m2 still has the data of a bootstrap with three members.
#[tokio::test(start_paused = true)]
async fn member_of_an_earlier_bootstrap_rejoins() {
    scenario_on_empty_hosts(3, true, |run| {
        Box::pin(async move {
            (0..3).for_each(|host| run.begin_outage(host, Outage::PeerPortBlocked));
            run.apply(PlanOptions::default(), FOREVER).await?;
            run.desired.members.insert("m3".to_owned(), placement(3));
            run.apply(exclude(&run.desired.addr_of("m2")), FOREVER).await?;
            run.converge().await
        })
    })
    .await;
}

/// The member has started as root, and the state does not record it as created.
#[tokio::test(start_paused = true)]
async fn half_created_member_gets_its_data_when_the_user_changes() {
    for seconds in (8..40).step_by(4) {
        let trace = SharedTrace::default();
        let mut run = Run::new(3, true, 0, trace.clone());
        run.desired.user = Some("root");
        run.apply(PlanOptions::default(), FOREVER).await.unwrap();
        run.desired.members.insert("m5".to_owned(), placement(5));
        run.apply(PlanOptions::default(), Duration::from_secs(seconds)).await.unwrap();
        run.desired.user = None;
        run.apply(PlanOptions::default(), FOREVER).await.unwrap();
        assert_eq!(run.converge().await, Ok(()), "{seconds} {}", trace.lock().unwrap().text);
    }
}

/// The service user cannot create the directory, and the bootstrap guard refuses an empty one.
#[tokio::test(start_paused = true)]
async fn learner_gets_a_deleted_data_directory_back() {
    scenario_from(
        3,
        |desired| desired.is_systemd = true,
        |run| {
            Box::pin(async move {
                run.simulation.remove_by_hand("m1");
                run.simulation.add_by_hand("https://10.0.0.11:2380", true);
                run.lose_data(1);
                run.converge().await
            })
        },
    )
    .await;
}

/// An interrupted rename wrote a certificate that the state does not record, and it has expired.
#[tokio::test(start_paused = true)]
async fn renewal_replaces_the_certificate_of_an_interrupted_rename() {
    for seconds in (4..20).step_by(2) {
        let trace = SharedTrace::default();
        let mut run = Run::bootstrapped(Desired::new(3, false, 0), trace.clone()).await;
        run.desired.members.remove("m2");
        run.desired.members.insert("m2x".to_owned(), placement(2));
        run.apply(PlanOptions::default(), Duration::from_secs(seconds)).await.unwrap();
        run.advance_days(400).await;
        let renewed = run.apply(Goal::RenewOnly.into(), FOREVER).await.unwrap();
        let warnings = text(&renewed.diagnostics);
        assert!(!warnings.contains("does not match the certificate"), "{seconds} {warnings}");
    }
}

/// The two dropped members are a majority of the first bootstrap.
#[tokio::test(start_paused = true)]
async fn members_dropped_during_a_blocked_bootstrap_form_no_cluster() {
    for is_systemd in [false, true] {
        scenario_on_empty_hosts(3, is_systemd, |run| {
            Box::pin(async move {
                let blocked = super::super::outages::Outage::PeerPortBlocked;
                (0..3).for_each(|host| run.begin_outage(host, blocked));
                run.apply(PlanOptions::default(), FOREVER).await?;
                run.desired.members = [1, 4].map(|n| (format!("m{n}"), placement(n))).into();
                let kind = if run.desired.is_systemd { "etcd_service" } else { "etcd_static_pod" };
                let dropped = format!("module.etcd.{kind}.member[\"m0\"]").parse().unwrap();
                let extent = quorate_engine::scope::Extent::Except(vec![dropped]);
                let partial = PlanOptions { extent, ..PlanOptions::default() };
                super::assert_refused(run, partial, "Dropped initial member").await?;
                run.apply(PlanOptions::default(), FOREVER).await?;
                run.converge().await
            })
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn move_to_a_host_that_is_cut_off_can_be_reverted() {
    for is_systemd in [true, false] {
        for steps in (1..).step_by(5) {
            let mut run =
                Run::bootstrapped(Desired::new(3, is_systemd, 0), SharedTrace::default()).await;
            reinstall(&mut run, 1);
            run.desired.members.insert("m1".to_owned(), placement(4));
            run.hosts[4].fault(steps, HostFault::Drop);
            let moved = run.apply(PlanOptions::default(), FOREVER).await.unwrap();
            if moved.status == ApplyStatus::Complete {
                assert!(steps > 10);
                break;
            }
            run.kill_host(4);
            run.desired.members.insert("m1".to_owned(), placement(1));
            let reverted = run.apply(PlanOptions::default(), FOREVER).await.unwrap();
            assert_eq!(reverted.status, ApplyStatus::Complete, "after {steps} steps");
            assert_eq!(run.simulation.fault_tolerance(), Some(1));
            assert_eq!(run.bench.plan(&run.hcl()).await.changes, [""; 0]);
        }
    }
}

/// The kubelet could start the first manifest at any time, which writes data with the removed ID.
#[tokio::test(start_paused = true)]
async fn unstarted_initial_member_is_stopped_before_it_is_added_again() {
    use quorate_engine::world::Op;
    scenario_on_empty_hosts(3, false, |run| {
        Box::pin(async move {
            run.begin_outage(0, Outage::Crashing);
            run.apply(PlanOptions::default(), FOREVER).await?;
            assert!(run.hosts[0].world().text(MANIFEST).is_some());
            run.apply(PlanOptions::default(), FOREVER).await?;
            let done = run.hosts[0].world().done.clone();
            assert!(
                done.iter().any(|op| matches!(op, Op::RemoveFile { path, .. } if path == MANIFEST))
            );
            assert!(done.iter().any(|op| matches!(op, Op::SetAside { .. })));
            run.converge().await
        })
    })
    .await;
}

/// The kubelet on h1 starts the manifest that is already there. If the previous m0 still ran at
/// that time, the two would form a quorum, and recreating m0 would discard its writes.
#[tokio::test(start_paused = true)]
async fn leftover_manifest_starts_only_after_recreated_members_have_stopped() {
    for seed in 0..3 {
        let trace = SharedTrace::default();
        let mut run = Run::new(3, false, 0, trace.clone());
        (0..3).for_each(|host| run.begin_outage(host, Outage::PeerPortBlocked));
        run.apply(PlanOptions::default(), FOREVER).await.unwrap();
        let manifest = run.hosts[1].world().text(MANIFEST).unwrap().to_owned();
        for host in [1, 2] {
            run.end_outage(host);
            reinstall(&mut run, host);
        }
        run.hosts[1].put(MANIFEST, 0o600, manifest.as_bytes());
        run.end_outage(0);
        run.desired.flag_of = Some("m0".to_owned());
        run.bench.latency.seed = Some(seed);
        let status = run.apply(PlanOptions::default(), FOREVER).await.map(|result| result.status);
        assert_eq!(status, Ok(ApplyStatus::Complete), "{}", trace.lock().unwrap().text);
    }
}

/// The running version from a package would be a third value for m1, so the advice also names how
/// etcd is installed. It works whichever of the two refusals comes first.
#[tokio::test(start_paused = true)]
async fn advice_ends_a_failed_downgrade_beside_a_reinstalled_host() {
    for (release, advice) in
        [(1, "Configure etcd 3.7.4 without a package"), (2, "Another change is unfinished")]
    {
        let trace = SharedTrace::default();
        let mut run = Run::bootstrapped(Desired::new(5, true, 2), trace.clone()).await;
        reinstall(&mut run, 2);
        run.desired.release = 1;
        run.desired.layout = Layout::Package;
        let failed = run.apply(target(&run.desired.addr_of("m1")), FOREVER).await.unwrap();
        assert_eq!(failed.status, ApplyStatus::Partial, "{}", text(&failed.diagnostics));
        run.desired.release = release;
        assert_refused(&mut run, PlanOptions::default(), advice).await.unwrap();
        assert_eq!(run.converge().await, Ok(()), "{}", trace.lock().unwrap().text);
    }
}

/// The manifest of a new static pod is replaced or removed between its first start and its start
/// with the guard. A plain apply must finish from there, without a restore.
#[tokio::test(start_paused = true)]
async fn new_pod_gets_its_guard_after_a_kill_between_its_two_starts() {
    for (before, after) in [(0, 1), (0, 3), (1, 2)] {
        let host = after - 1;
        let mut rehearsal = growing_pods(before, after).await;
        let stopped_after = time_until_first_manifest_is_gone(&mut rehearsal, host).await;

        let mut run = growing_pods(before, after).await;
        let plan = run.plan(PlanOptions::default()).await.unwrap();
        let killed = run.apply_plan(plan, stopped_after).await.unwrap();
        assert_eq!(killed.status, ApplyStatus::Partial);
        let resumed = run.apply(PlanOptions::default(), FOREVER).await.unwrap();
        let errors = text(&resumed.diagnostics);
        assert_eq!(resumed.status, ApplyStatus::Complete, "{before} to {after}: {errors}");
        assert_eq!(run.converge().await, Ok(()), "{before} to {after}");
        let manifest = run.hosts[host].world().text(MANIFEST).unwrap().to_owned();
        assert!(manifest.contains("bootstrap-guard"), "{manifest}");
    }
}

/// Returns a run in which `before` static pods exist, and `after` are configured.
async fn growing_pods(before: usize, after: usize) -> Run {
    let mut run = Run::new(before.max(1), false, 0, SharedTrace::default());
    if before > 0 {
        run.apply(PlanOptions::default(), FOREVER).await.unwrap();
    }
    run.desired.members = (0..after).map(|host| (format!("m{host}"), placement(host))).collect();
    run
}

/// Applies the configuration, and measures when the unguarded manifest on a host is gone.
async fn time_until_first_manifest_is_gone(run: &mut Run, host: usize) -> Duration {
    let host = run.hosts[host].clone();
    let is_unguarded =
        || host.world().text(MANIFEST).is_some_and(|text| !text.contains("bootstrap-guard"));
    let plan = run.plan(PlanOptions::default()).await.unwrap();
    let begun = tokio::time::Instant::now();
    let replacement = async {
        for awaited in [true, false] {
            while is_unguarded() != awaited {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
        begun.elapsed()
    };
    tokio::select! {
        elapsed = replacement => elapsed,
        _ = run.apply_plan(plan, FOREVER) => panic!("the manifest never changed"),
    }
}
