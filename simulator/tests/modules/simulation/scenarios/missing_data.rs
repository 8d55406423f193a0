//! Regression scenarios in which members have no data, or only seem to have none.

use quorate_engine::diag::NextStep;
use quorate_engine::scope::{Extent, Goal, PlanOptions};

use super::super::desired::Desired;
use super::super::outages::Outage;
use super::super::run::{ApplyStatus, FOREVER, Run};
use super::{assert_refused, on_both_runtimes, scenario, scenario_from, target};
use crate::text;

const REVISION: &str = "/var/lib/etcd/member/revision";

/// Returns the cluster ID and member ID of each running member.
fn identities(run: &Run) -> Vec<(String, String)> {
    run.simulation.running().into_values().map(|(cluster, id, _)| (cluster, id)).collect()
}

#[tokio::test(start_paused = true)]
async fn missing_mount_is_named_and_nothing_is_rebuilt() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            let before = identities(run);
            run.begin_outage(2, Outage::Unmounted);
            let message = "/var/lib/etcd, which is not mounted on h2";
            assert_refused(run, PlanOptions::default(), message).await?;
            run.converge().await?;
            assert_eq!(identities(run), before);
            Ok(())
        })
    })
    .await;
}

/// The member first moves off the missing file system, and then back while it is healthy.
#[tokio::test(start_paused = true)]
async fn member_does_not_move_to_a_missing_mount() {
    scenario(3, |run| {
        Box::pin(async move {
            run.begin_outage(2, Outage::Unmounted);
            run.desired.data_dir = 1;
            run.apply(PlanOptions::default(), FOREVER).await?;
            run.desired.data_dir = 0;
            let errors = text(&run.apply(PlanOptions::default(), FOREVER).await?.diagnostics);
            assert!(errors.contains("/var/lib/etcd is not mounted"), "{errors}");
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn manifests_that_are_rewritten_without_quorum_keep_the_guard() {
    scenario(3, |run| {
        Box::pin(async move {
            (0..3).for_each(|host| run.begin_outage(host, Outage::Stopped));
            run.apply(PlanOptions::default(), FOREVER).await?;
            (0..3).for_each(|host| run.begin_outage(host, Outage::Unmounted));
            assert_eq!(identities(run), []);
            run.check_safety()
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn targeted_apply_does_not_bootstrap_a_cluster_that_lost_all_data() {
    scenario(1, |run| {
        Box::pin(async move {
            run.lose_data(0);
            let member = target(&run.desired.addr_of("m0"));
            assert_refused(run, member, "The data of all members is missing").await
        })
    })
    .await;
}

/// No running peer can tell the members that they have been bootstrapped before.
#[tokio::test(start_paused = true)]
async fn members_that_all_boot_without_their_mounts_do_not_start() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            let before = identities(run);
            (0..3).for_each(|host| run.begin_outage(host, Outage::Unmounted));
            assert_eq!((identities(run), run.simulation.clusters_formed()), (Vec::new(), 1));
            assert_refused(run, PlanOptions::default(), "not mounted").await?;
            run.converge().await?;
            assert_eq!(identities(run), before);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn cluster_that_lost_all_data_is_restored_instead_of_bootstrapped() {
    on_both_runtimes(1, |run| {
        Box::pin(async move {
            // The guard must survive the restore too.
            for _ in 0..2 {
                run.lose_data(0);
                run.wait();
                assert_eq!(identities(run), []);
                let result = run.apply(PlanOptions::default(), FOREVER).await?;
                assert_eq!(result.status, ApplyStatus::Refused);
                assert_eq!(result.next(), Some(&NextStep::RestoreSnapshot));
                run.converge().await?;
            }
            Ok(())
        })
    })
    .await;
}

/// The disks of all hosts are rolled back to an earlier image.
#[tokio::test(start_paused = true)]
async fn plan_reports_a_revision_below_the_recorded_one() {
    scenario(3, |run| {
        Box::pin(async move {
            run.desired.change_flag();
            run.converge().await?;
            (0..3).for_each(|host| run.kill_host(host));
            run.hosts[..3].iter().for_each(|host| drop(host.world().files.remove(REVISION)));
            run.recover_all();
            let warnings = run.bench.plan(&run.hcl()).await.warnings;
            assert!(warnings.contains("The revision went backwards"), "{warnings}");
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn second_cluster_on_the_same_addresses_has_other_ids() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            let before = identities(run);
            run.bench.run(&run.hcl(), Goal::Destroy, true).await;
            run.simulation.forget_quorum_losses();
            run.is_guarded = false;
            run.converge().await?;
            let mut pairs = identities(run).into_iter().zip(before);
            assert!(pairs.all(|(new, old)| new.0 != old.0 && new.1 != old.1));
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn injected_log_does_not_make_a_stopped_member_rejoin() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            let before = identities(run);
            run.inject_log_lines();
            run.begin_outage(1, Outage::Stopped);
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
            assert_eq!(identities(run), before);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn injected_log_does_not_make_a_stopped_cluster_count_as_new() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.inject_log_lines();
            (0..3).for_each(|host| run.begin_outage(host, Outage::Stopped));
            run.desired.members.remove("m2");
            assert_refused(run, PlanOptions::default(), "m2").await
        })
    })
    .await;
}

/// Two of the three members in the state have data, but only one of those is still a voter.
#[tokio::test(start_paused = true)]
async fn restore_is_advised_when_a_removed_member_hides_the_loss_of_quorum() {
    let edit = |desired: &mut Desired| desired.is_systemd = true;
    scenario_from(3, edit, |run| {
        Box::pin(async move {
            run.simulation.remove_by_hand("m1");
            run.kill_host(2);
            run.lose_data(0);
            run.converge().await
        })
    })
    .await;
}

/// The cluster never had quorum, so an initial member without data simply starts again.
#[tokio::test(start_paused = true)]
async fn initial_member_that_loses_its_data_during_bootstrap_starts_again() {
    super::scenario_on_empty_hosts(3, true, |run| {
        Box::pin(async move {
            let blocked = Outage::PeerPortBlocked;
            (0..3).for_each(|host| run.begin_outage(host, blocked));
            run.apply(PlanOptions::default(), FOREVER).await?;
            run.lose_data(0);
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_ne!(result.status, ApplyStatus::Refused, "{}", text(&result.diagnostics));
            run.converge().await
        })
    })
    .await;
}

/// `etcdctl member add` without `--learner` costs a single-member cluster its quorum.
#[tokio::test(start_paused = true)]
async fn voter_that_was_added_manually_starts_as_listed() {
    scenario(1, |run| {
        Box::pin(async move {
            run.simulation.add_by_hand("https://10.0.0.11:2380", false);
            run.desired.members.insert("m1".to_owned(), super::placement(1));
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
            assert_eq!(run.simulation.voters(), ["m0", "m1"]);
            Ok(())
        })
    })
    .await;
}

/// A targeted apply bootstrapped one member again with other peers, and the rest then got quorum.
#[tokio::test(start_paused = true)]
async fn member_of_a_different_bootstrap_rejoins() {
    super::scenario_on_empty_hosts(3, false, |run| {
        Box::pin(async move {
            (0..3).for_each(|host| run.begin_outage(host, Outage::PeerPortBlocked));
            run.apply(PlanOptions::default(), FOREVER).await?;
            run.desired.members.remove("m1");
            run.desired.members.insert("m3".to_owned(), super::placement(3));
            run.apply(target(&run.desired.addr_of("m0")), FOREVER).await?;
            run.converge().await
        })
    })
    .await;
}

/// The excluded member keeps the initial cluster of three, so it has another cluster ID.
#[tokio::test(start_paused = true)]
async fn member_that_missed_a_larger_bootstrap_rejoins() {
    super::scenario_on_empty_hosts(3, true, |run| {
        Box::pin(async move {
            (0..3).for_each(|host| run.begin_outage(host, Outage::PeerPortBlocked));
            run.apply(PlanOptions::default(), FOREVER).await?;
            run.desired.members.insert("m3".to_owned(), super::placement(3));
            run.apply(super::exclude(&run.desired.addr_of("m2")), FOREVER).await?;
            run.converge().await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn status_reports_a_deleted_bootstrap_guard() {
    use quorate_operations::health::report::{Request, report};
    use quorate_operations::health::status::MemberHost;

    scenario_from(
        3,
        |desired| desired.is_systemd = true,
        |run| {
            Box::pin(async move {
                let guard = "/etc/systemd/system/etcd.service.d/bootstrap-guard.conf";
                run.hosts[1].world().files.remove(guard).unwrap();
                let hosts =
                    MemberHost::all(run.bench.lock().state(), &crate::registry_with_builtins());
                let request = Request { hosts, now: run.bench.env.now, ..Request::default() };
                let mut findings = report(&*run.bench.hosts, request).await.findings;
                findings.retain(|finding| finding.name == "no_bootstrap_guard");
                let members =
                    Vec::from_iter(findings.iter().map(|finding| finding.member.as_deref()));
                assert_eq!(members, [Some("m1")]);
                Ok(())
            })
        },
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn initial_member_that_was_never_created_leaves_the_member_list() {
    super::scenario_on_empty_hosts(3, true, |run| {
        Box::pin(async move {
            let created = ["m0", "m1"].map(|name| run.desired.addr_of(name).parse().unwrap());
            let extent = Extent::Only(created.to_vec());
            run.apply(PlanOptions { extent, ..PlanOptions::default() }, FOREVER).await?;
            assert_eq!(run.simulation.voters().len(), 3);

            run.desired.members.remove("m2");
            let result = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(result.status, ApplyStatus::Complete, "{}", text(&result.diagnostics));
            assert_eq!(run.simulation.voters(), ["m0", "m1"]);
            Ok(())
        })
    })
    .await;
}

/// Boots a host without the disk that was mounted on it by hand.
fn lose_mount_by_hand(run: &mut Run, host: usize) {
    run.hosts[host].world().mounted.clear();
    run.lose_data(host);
}

async fn assert_only_replace_rebuilds(run: &mut Run, host: usize) -> Result<(), String> {
    let message = format!("was on the file system at /var/lib, which is not mounted on h{host}");
    // A refused run must not forget the mount.
    for _ in 0..2 {
        assert_refused(run, PlanOptions::default(), &message).await?;
    }
    let replace = [run.desired.addr_of(&format!("m{host}")).parse().unwrap()].into();
    run.apply(PlanOptions { replace, ..PlanOptions::default() }, FOREVER).await?;
    assert_eq!(identities(run).len(), 3);
    run.converge().await
}

#[tokio::test(start_paused = true)]
async fn mount_by_hand_is_recorded_without_a_restart_and_is_missed() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            let before = run.simulation.running();
            run.hosts[2].world().mounted.insert("/var/lib".to_owned());
            run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(run.simulation.running(), before);
            lose_mount_by_hand(run, 2);
            assert_only_replace_rebuilds(run, 2).await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn mount_by_hand_is_recorded_when_its_member_is_created() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.hosts[2].world().mounted.insert("/var/lib".to_owned());
            let replace = [run.desired.addr_of("m2").parse().unwrap()].into();
            run.apply(PlanOptions { replace, ..PlanOptions::default() }, FOREVER).await?;
            lose_mount_by_hand(run, 2);
            assert_only_replace_rebuilds(run, 2).await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn member_is_rebuilt_on_a_new_disk_at_the_same_mount_point() {
    scenario(3, |run| {
        Box::pin(async move {
            run.hosts[2].world().mounted.insert("/var/lib".to_owned());
            run.apply(PlanOptions::default(), FOREVER).await?;
            run.lose_data(2);
            run.converge().await
        })
    })
    .await;
}
