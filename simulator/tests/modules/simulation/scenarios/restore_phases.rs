//! The two phases of a restore, and the restore of a snapshot that stays on its host.

use quorate_engine::world::{Content, Op};
use quorate_simulator::API_SERVER;

use super::super::outages::Outage;
use super::*;

fn uploads(run: &Run, host: usize) -> usize {
    let is_upload = |op: &&Op| matches!(op, Op::WriteFile { content: Content::File(file), .. } if file.path.ends_with("snapshot.db"));
    run.hosts[host].world().done.iter().filter(is_upload).count()
}

fn api_server_was_stopped(run: &Run, host: usize) -> bool {
    let is_stop = |op: &Op| matches!(op, Op::RemoveFile { path, .. } if path == API_SERVER);
    run.hosts[host].world().done.iter().any(is_stop)
}

/// Each step of the restored member's host fails in turn, until the failure reaches the second
/// phase.
#[tokio::test(start_paused = true)]
async fn failure_while_preparing_stops_nothing() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            if !run.desired.is_systemd {
                run.add_control_planes(7..8).await?;
            }
            let (running, mut failures) = (run.simulation.running(), 0);
            loop {
                run.hosts[0].fault(failures, HostFault::Fail);
                let result = run.restore_from(Some(run.snapshot()), FOREVER).await?;
                if !text(&result.diagnostics).contains("No member or API server was stopped") {
                    break;
                }
                assert_eq!(run.simulation.running(), running);
                assert!(!api_server_was_stopped(run, 7));
                assert_eq!(run.bench.lock().state().clusters[0].ids().count(), 1);
                assert!(run.bench.lock().state().maintenance.is_empty());
                let is_built = |path: &String| path.starts_with("/var/lib/etcd/quorate-restore");
                assert!(!run.hosts.iter().any(|host| host.world().files.keys().any(is_built)));
                failures += 1;
            }
            assert!(failures >= 8, "{failures}");
            assert_eq!([1, 2].map(|host| uploads(run, host)), [0, 0]);
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn api_servers_start_although_a_member_cannot_join() {
    scenario(3, |run| {
        Box::pin(async move {
            run.add_control_planes(7..8).await?;
            run.hosts[2].fault(0, HostFault::Fail);
            assert_eq!(run.restore().await?.status, ApplyStatus::Partial);
            assert!(api_server_was_stopped(run, 7));
            assert_eq!(run.simulation.api_servers().get("h7"), Some(&true));
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn snapshot_on_a_host_is_restored_there_and_the_others_join() {
    on_both_runtimes(5, |run| {
        Box::pin(async move {
            run.snapshot_host = Some(2);
            assert_eq!(run.restore().await?.status, ApplyStatus::Complete);
            assert_eq!(run.simulation.voters(), ["m0", "m1", "m2", "m3", "m4"]);
            let builds = |host: usize| {
                run.hosts[host].world().done.iter().any(|op| op.to_string().contains("--mark-comp"))
            };
            assert_eq!(Vec::from_iter((0..5).filter(|host| builds(*host))), [2]);
            assert!((0..5).all(|host| uploads(run, host) == 0));
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn snapshot_on_a_host_that_loses_its_member_is_uploaded() {
    scenario(4, |run| {
        Box::pin(async move {
            run.desired.members.remove("m3");
            run.snapshot_host = Some(3);
            assert_eq!(run.restore().await?.status, ApplyStatus::Complete);
            assert_eq!([0, 1, 2, 3].map(|host| uploads(run, host)), [1, 0, 0, 0]);
            Ok(())
        })
    })
    .await;
}

/// The two removed members have the previous cluster's quorum.
#[tokio::test(start_paused = true)]
async fn removed_members_stop_before_the_restored_cluster_starts() {
    scenario(3, |run| {
        Box::pin(async move {
            run.desired.members.retain(|name, _| name == "m0");
            run.begin_outage(0, Outage::Crashing);
            assert_eq!(run.restore().await?.status, ApplyStatus::Partial);
            assert_eq!(run.simulation.running(), [].into());
            run.converge().await
        })
    })
    .await;
}

/// Building the data needs the binaries, and installing files later would extend the downtime.
#[tokio::test(start_paused = true)]
async fn empty_host_is_set_up_before_its_data_is_built() {
    on_both_runtimes(1, |run| {
        Box::pin(async move {
            reinstall(run, 0);
            run.hosts[0].world().done.clear();
            assert_eq!(run.restore().await?.status, ApplyStatus::Complete);
            let steps = Vec::from_iter(run.hosts[0].world().done.iter().map(Op::to_string));
            let last = |text| steps.iter().rposition(|step| step.contains(text));
            for input in [".key", if run.desired.is_systemd { "ca.crt" } else { "kubelet.service" }]
            {
                assert!(last(input).unwrap() < last("--mark-compacted").unwrap(), "{steps:#?}");
            }
            Ok(())
        })
    })
    .await;
}
