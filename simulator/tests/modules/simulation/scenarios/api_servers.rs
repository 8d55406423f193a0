//! Regression scenarios for clusters that API servers use.

use quorate_engine::world::Op;
use quorate_simulator::{API_SERVER, api_server_manifest};

use super::*;

/// A control plane was unreachable in the first step of a CA rotation, so no API server restarted.
#[tokio::test(start_paused = true)]
async fn no_ca_issues_before_api_servers_trust_it() {
    scenario(1, |run| {
        Box::pin(async move {
            run.add_control_planes(7..9).await?;
            run.hosts[8].fault(0, HostFault::Unreachable);
            run.desired.authorities.push(AUTHORITIES[1]);
            run.apply(PlanOptions::default(), FOREVER).await?;
            run.desired.authorities.rotate_left(1);
            assert_refused(
                run,
                PlanOptions::default(),
                "An API server does not trust the new CA yet",
            )
            .await?;
            run.converge().await
        })
    })
    .await;
}

/// The members keep their existing configuration, so only control planes would get the new CA.
#[tokio::test(start_paused = true)]
async fn api_servers_do_not_switch_ca_without_members() {
    scenario(1, |run| {
        Box::pin(async move {
            run.add_control_planes(7..9).await?;
            run.desired.keep_existing_config = ["m0".to_owned()].into();
            run.desired.authorities = vec![AUTHORITIES[1]];
            assert_refused(
                run,
                exclude("module.etcd.etcd_cluster.this"),
                "Cannot rotate the CA in one step",
            )
            .await
        })
    })
    .await;
}

/// The restore plan must not wait for the API servers that the command stopped.
#[tokio::test(start_paused = true)]
async fn restore_onto_different_members_completes() {
    scenario(1, |run| {
        Box::pin(async move {
            run.add_control_planes(7..9).await?;
            run.desired.members = [("m1".to_owned(), placement(1))].into();
            let result = run.restore().await?;
            assert_eq!(result.status, ApplyStatus::Complete);
            run.check_api_servers_reach_etcd()?;
            run.converge().await
        })
    })
    .await;
}

/// A plan reports stopped API servers, and a restore finds them although their member has left.
#[tokio::test(start_paused = true)]
async fn api_servers_are_not_left_stopped() {
    scenario(1, |run| {
        Box::pin(async move {
            run.add_control_planes(7..8).await?;
            run.hosts[7].world().files.remove("/etc/kubernetes/manifests/kube-apiserver.yaml");
            let manifest = api_server_manifest("https://10.0.0.15:2379");
            run.hosts[7].put(
                "/etc/kubernetes/kube-apiserver.yaml.stopped",
                0o600,
                manifest.as_bytes(),
            );
            assert_eq!(
                run.apply(PlanOptions::default(), FOREVER).await?.next(),
                Some(&NextStep::Restore)
            );
            run.converge().await
        })
    })
    .await;
}

/// The member has no kubelet drop-in, and must not wait for the drop-in of a dead host.
#[tokio::test(start_paused = true)]
async fn a_member_on_a_control_plane_is_restored_without_the_others() {
    scenario_from(
        3,
        |desired| desired.control_planes = 0..1,
        |run| Box::pin(async move { run.restore_minority().await }),
    )
    .await;
}

/// Rejoining is a repair, not a migration back from external etcd.
#[tokio::test(start_paused = true)]
async fn last_member_on_control_plane_rejoins() {
    scenario_from(
        3,
        |desired| desired.control_planes = 0..1,
        |run| {
            Box::pin(async move {
                reinstall(run, 0);
                run.converge().await
            })
        },
    )
    .await;
}

/// The control plane was unreachable when the members switched to a new CA in one step.
#[tokio::test(start_paused = true)]
async fn a_control_plane_catches_up_after_its_ca_has_expired() {
    scenario(1, |run| {
        Box::pin(async move {
            run.add_control_planes(7..9).await?;
            run.advance_days(4000).await;
            run.hosts[8].fault(0, HostFault::Unreachable);
            run.desired.authorities = vec![AUTHORITIES[1]];
            assert_eq!(
                run.apply(PlanOptions::default(), FOREVER).await?.status,
                ApplyStatus::Complete
            );
            run.converge().await
        })
    })
    .await;
}

/// The only endpoint that would remain belongs to a member that missed a restore.
#[tokio::test(start_paused = true)]
async fn down_member_does_not_count_as_api_server_endpoint() {
    scenario(2, |run| {
        Box::pin(async move {
            run.add_control_planes(7..9).await?;
            run.kill_host(0);
            run.snapshots = 1;
            run.restore().await?;
            run.desired.members.get_mut("m1").unwrap().1 = "10.1.0.11".to_owned();
            let part = exclude(&run.desired.addr_of("m0"));
            assert_refused(run, part, "Clients would lose access to the cluster").await?;
            run.converge().await
        })
    })
    .await;
}

/// `destroy -target` also destroys the object that records which CAs the API servers have loaded.
#[tokio::test(start_paused = true)]
async fn destroying_a_member_does_not_drop_api_servers_from_state() {
    scenario(3, |run| {
        Box::pin(async move {
            run.add_control_planes(7..9).await?;
            let one = PlanOptions { goal: Goal::Destroy, ..target(&run.desired.addr_of("m0")) };
            assert_refused(run, one, "Plan would abandon an API server").await?;
            // Control planes whose machines are lost can be dropped.
            (7..9).for_each(|host| run.kill_host(host));
            run.desired.control_planes = 0..0;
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
async fn cluster_is_not_destroyed_under_running_api_servers() {
    scenario(3, |run| {
        Box::pin(async move {
            run.add_control_planes(7..9).await?;
            assert_refused(run, Goal::Destroy.into(), "move kube-apiserver.yaml out").await?;
            for host in &run.hosts[7..9] {
                host.world().files.remove(API_SERVER);
            }
            let destroyed = run.bench.attempt(&run.hcl(), Goal::Destroy.into(), true).await?;
            assert!(destroyed.1.unwrap().is_complete());
            Ok(())
        })
    })
    .await;
}

/// The configuration no longer names the only CA that the API server has loaded.
#[tokio::test(start_paused = true)]
async fn advice_names_the_ca_that_an_api_server_has_loaded() {
    scenario(1, |run| {
        Box::pin(async move {
            run.add_control_planes(7..9).await?;
            run.hosts[8].fault(0, HostFault::Unreachable);
            run.desired.authorities.push(AUTHORITIES[1]);
            run.apply(PlanOptions::default(), FOREVER).await?;
            run.desired.authorities.remove(0);
            run.converge().await
        })
    })
    .await;
}

/// The API server may have cached the data of m1, although it runs on another host.
#[tokio::test(start_paused = true)]
async fn api_server_restarts_when_a_member_of_another_cluster_rejoins() {
    scenario(3, |run| {
        Box::pin(async move {
            run.add_control_planes(7..8).await?;
            run.bootstrap_by_hand(1);
            let earlier_steps = run.hosts[7].world().done.len();
            let result = run.restore_from(None, FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
            let stops = |op: &Op| matches!(op, Op::RemoveFile { path, .. } if path == API_SERVER);
            assert!(run.hosts[7].world().done[earlier_steps..].iter().any(stops));
            run.check_api_servers_reach_etcd()
        })
    })
    .await;
}
