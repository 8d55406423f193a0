//! A restore changes no setting, except that it can roll an upgrade back.

use quorate_operations::backup::snapshot_file::Snapshot;

use super::restore_safety::assert_restore_stops_nothing;
use super::*;

#[tokio::test(start_paused = true)]
async fn pending_change_is_refused_with_the_line_to_revert() {
    scenario_from(
        3,
        |desired| desired.is_systemd = true,
        |run| {
            Box::pin(async move {
                run.desired.authorities.push(AUTHORITIES[1]);
                run.converge().await?;
                type Edit = fn(&mut Desired);
                let edits: [(Edit, &str); 7] = [
                    (|desired| desired.release = 2, r#"etcd_version = "3.5.36""#),
                    (|desired| desired.flag = 1, r#"snapshot-count = "10000""#),
                    (|desired| desired.flag_of = Some("m2".to_owned()), "remove log-level"),
                    (|desired| desired.user = Some("kv"), r#"user = "etcd""#),
                    (|desired| desired.data_dir = 1, r#"data_dir = "/var/lib/etcd""#),
                    (|desired| desired.authorities.truncate(1), r#"authorities = ["etcd-ca","#),
                    (|desired| desired.authorities.reverse(), r#"authorities = ["etcd-ca","#),
                ];
                let (applied, steps) = (run.desired.clone(), run.steps());
                for (edit, line) in edits {
                    run.desired = applied.clone();
                    edit(&mut run.desired);
                    assert_restore_stops_nothing(run, Some(1), line).await;
                }
                assert_eq!(run.steps(), steps);
                Ok(())
            })
        },
    )
    .await;
}

async fn restore_written_by(run: &Run, version: &str) -> Result<(), String> {
    let snapshot = Snapshot { version: Some(version.to_owned()), ..run.bench.snapshot(1) };
    run.bench.restore_snapshot(&run.hcl(), snapshot).await
}

#[tokio::test(start_paused = true)]
async fn version_returns_only_to_the_one_that_wrote_the_snapshot() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            let newer = restore_written_by(run, "3.6.0").await.unwrap_err();
            assert!(newer.contains("The snapshot is from etcd 3.6"), "{newer}");
            for release in [1, 2] {
                run.desired.release = release;
                run.converge().await?;
            }
            let skipped = restore_written_by(run, "3.5.0").await.unwrap_err();
            assert!(skipped.contains("Configure a release of etcd 3.5"), "{skipped}");
            run.desired.release = 1;
            let other = restore_written_by(run, "3.5.0").await.unwrap_err();
            assert!(other.contains("A restore cannot change settings"), "{other}");
            run.desired.release = 0;
            restore_written_by(run, "3.5.0").await?;
            assert!(run.simulation.runs_only("3.5.36") && run.simulation.healthy().len() == 3);
            assert_eq!(run.bench.plan(&run.hcl()).await.changes, [""; 0]);
            Ok(())
        })
    })
    .await;
}

/// Only the members on control plane nodes listen on loopback.
#[tokio::test(start_paused = true)]
async fn stacked_cluster_is_restored_on_external_hosts() {
    scenario_from(
        3,
        |desired| desired.control_planes = 0..3,
        |run| {
            Box::pin(async move {
                (1..3).for_each(|host| run.lose_data(host));
                run.desired.members = [("m3".to_owned(), placement(3))].into();
                run.converge().await
            })
        },
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn restore_is_advised_if_the_upgraded_member_of_two_loses_its_data() {
    scenario_from(
        2,
        |desired| desired.is_systemd = true,
        |run| {
            Box::pin(async move {
                run.desired.release = 1;
                run.apply(target(&run.desired.addr_of("m1")), FOREVER).await?;
                run.lose_data(1);
                run.begin_outage(0, super::super::outages::Outage::Stopped);
                assert_refused(run, PlanOptions::default(), "Too few members have data").await?;
                run.converge().await
            })
        },
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn deleted_ca_that_kept_members_record_is_no_pending_change() {
    scenario(3, |run| {
        Box::pin(async move {
            run.desired.authorities.push(AUTHORITIES[1]);
            run.converge().await?;
            run.desired.keep_existing_config = run.desired.members.keys().cloned().collect();
            run.desired.authorities.truncate(1);
            let dropped = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(dropped.status, ApplyStatus::Complete, "{}", text(&dropped.diagnostics));
            run.desired.keep_existing_config.clear();
            let result = run.restore_from(Some(run.snapshot()), FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
            Ok(())
        })
    })
    .await;
}

/// The state has no installed version of m1's package, which the plan for m0 does not cover.
#[tokio::test(start_paused = true)]
async fn interrupted_installation_on_another_host_does_not_block_a_restore() {
    let edit = |desired: &mut Desired| {
        (desired.is_systemd, desired.layout) = (true, Layout::Package);
    };
    scenario_from(1, edit, |run| {
        Box::pin(async move {
            run.desired.members.insert("m1".to_owned(), placement(1));
            run.hosts[1].fault(0, HostFault::Drop);
            let package = target(r#"module.etcd.host_package.etcd["m1"]"#);
            assert_eq!(run.apply(package, FOREVER).await?.status, ApplyStatus::Partial);
            let result = run.restore_from(Some(run.snapshot()), FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
            Ok(())
        })
    })
    .await;
}

/// Kubespray names each member's certificate after its host.
#[tokio::test(start_paused = true)]
async fn new_members_have_certificate_paths_of_their_own() {
    let edit = |desired: &mut Desired| {
        (desired.is_systemd, desired.layout) = (true, Layout::Kubespray);
    };
    scenario_from(1, edit, |run| {
        Box::pin(async move {
            run.lose_data(0);
            run.desired.members = [("m2".to_owned(), placement(2))].into();
            run.converge().await
        })
    })
    .await;
}

/// Seed 913371010: the new member kept a key that belonged to another user, and never started.
#[tokio::test(start_paused = true)]
async fn new_member_that_keeps_its_configuration_is_refused_before_the_switch() {
    let edit = |desired: &mut Desired| {
        (desired.is_systemd, desired.layout) = (true, Layout::Package);
    };
    scenario_from(3, edit, |run| {
        Box::pin(async move {
            run.desired.members.insert("m3".to_owned(), placement(3));
            run.desired.keep_existing_config = run.desired.members.keys().cloned().collect();
            assert_restore_stops_nothing(run, Some(1), "Remove m3 from keep_existing_config").await;
            run.desired.keep_existing_config.remove("m3");
            let result = run.restore_from(Some(run.snapshot()), FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
            Ok(())
        })
    })
    .await;
}
