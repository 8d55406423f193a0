//! Hosts that return after their members were removed.

use quorate_engine::resource::is_tombstone;

use super::checks::assert_findings;
use super::*;

const DATA: &str = "/var/lib/etcd/member/id";
const SET_ASIDE: &str = "/var/lib/etcd/member-TIME/id";

fn tombstones(run: &Run) -> usize {
    run.bench.lock().state().objects.keys().filter(|addr| is_tombstone(addr)).count()
}

async fn apply_once(run: &mut Run) -> Result<(), String> {
    assert_eq!(run.apply(PlanOptions::default(), FOREVER).await?.status, ApplyStatus::Complete);
    assert_eq!(run.bench.plan(&run.hcl()).await.changes, [""; 0]);
    Ok(())
}

/// Removes the members from host `first` on while their hosts are off.
async fn lose(run: &mut Run, first: usize) -> Result<(), String> {
    (first..3).for_each(|host| run.kill_host(host));
    run.desired.members.retain(|_, (host, _)| *host < first);
    if first == 1 {
        assert_eq!(run.restore_from(None, FOREVER).await?.status, ApplyStatus::Complete);
    }
    apply_once(run).await?;
    assert_eq!(tombstones(run), 3 - first);
    assert_findings(run, &[]).await;
    run.abandoned.clear();
    Ok(())
}

fn boot(run: &mut Run, host: usize) {
    run.recover_host(host);
    run.wait();
}

#[tokio::test(start_paused = true)]
async fn returned_member_is_retired_and_its_host_can_be_reused_later() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            lose(run, 2).await?;
            boot(run, 2);
            assert_findings(run, &["former_member_returned"]).await;
            apply_once(run).await?;
            assert!(run.hosts[2].world().text(SET_ASIDE).is_some());
            assert_findings(run, &[]).await;
            run.desired.members.insert("other".to_owned(), placement(2));
            apply_once(run).await?;
            assert_eq!((run.simulation.fault_tolerance(), tombstones(run)), (Some(1), 0));
            Ok(())
        })
    })
    .await;
}

/// The apply ends after it has removed the member, so the host's other objects are still recorded.
#[tokio::test(start_paused = true)]
async fn returned_member_is_retired_before_the_rest_of_its_objects() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            let member = target(&run.desired.addr_of("m2"));
            run.kill_host(2);
            // No peer tells the member of its removal after a restore, so it keeps running.
            run.restore_from(Some(run.snapshot()), FOREVER).await?;
            run.desired.members.remove("m2");
            run.apply(member, FOREVER).await?;
            assert_eq!(tombstones(run), 1);
            run.abandoned.clear();
            boot(run, 2);
            assert_refused(run, PlanOptions::default(), "`-target` for its tombstone").await?;
            run.apply(target(r#"module.etcd.tombstone.member["h2"]"#), FOREVER).await?;
            apply_once(run).await?;
            assert!(run.hosts[2].world().text(SET_ASIDE).is_some());
            assert!(!run.simulation.running().contains_key("h2"));
            Ok(())
        })
    })
    .await;
}

/// Follows the workaround of a known issue in `docs/limitations.md`.
#[tokio::test(start_paused = true)]
async fn restore_that_stops_at_a_returned_member_is_finished_by_apply() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            let member = target(&run.desired.addr_of("m2"));
            run.kill_host(2);
            run.restore_from(Some(run.snapshot()), FOREVER).await?;
            run.desired.members.remove("m2");
            run.apply(member, FOREVER).await?;
            run.abandoned.clear();
            boot(run, 2);
            let result = run.restore_from(Some(run.snapshot()), FOREVER).await?;
            assert!(text(&result.diagnostics).contains("`-target` for its tombstone"));
            assert_eq!(Vec::from_iter(run.simulation.running().into_keys()), ["h0", "h2"]);

            run.apply(target(r#"module.etcd.tombstone.member["h2"]"#), FOREVER).await?;
            apply_once(run).await?;
            assert_eq!(run.simulation.voters(), ["m0", "m1"]);
            assert!(!run.simulation.running().contains_key("h2"));
            Ok(())
        })
    })
    .await;
}

/// Follows the workaround of a known issue in `docs/limitations.md`.
#[tokio::test(start_paused = true)]
async fn host_is_reused_after_its_forgotten_files_are_deleted() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            let name = if run.desired.is_systemd { "member" } else { "peer" };
            let certificate = format!(r#"module.etcd.pki_certificate.{name}["m2"]"#);
            let forgotten = [run.desired.addr_of("m2"), certificate].map(|of| of.parse().unwrap());
            run.kill_host(2);
            run.desired.members.remove("m2");
            let extent = Extent::Only(forgotten.into());
            run.apply(PlanOptions { extent, ..PlanOptions::default() }, FOREVER).await?;
            run.abandoned.clear();
            boot(run, 2);
            run.apply(target(r#"module.etcd.tombstone.member["h2"]"#), FOREVER).await?;
            apply_once(run).await?;

            run.desired.members.insert("m2".to_owned(), placement(2));
            let refused = run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(refused.status, ApplyStatus::Refused);
            let listed = text(&refused.diagnostics);
            let is_listed = |path: &str| listed.contains(&path.replace(".crt", ".key"));
            run.hosts[2].world().files.retain(|path, _| !is_listed(path));
            apply_once(run).await?;
            assert_eq!(run.simulation.fault_tolerance(), Some(1));
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn returned_host_is_reused_by_a_new_or_a_moved_member() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            for name in ["m2", "m1"] {
                lose(run, 2).await?;
                boot(run, 2);
                run.desired.members.insert(name.to_owned(), placement(2));
                apply_once(run).await?;
                assert!(run.hosts[2].world().text(SET_ASIDE).is_some());
                assert!(run.simulation.running().contains_key("h2") && tombstones(run) == 0);
            }
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn host_with_other_ids_is_left_alone() {
    scenario(3, |run| {
        Box::pin(async move {
            lose(run, 2).await?;
            let steps = run.steps();
            let cluster =
                run.hosts[2].world().text(DATA).unwrap().split(' ').next().unwrap().to_owned();
            for (cluster, remaining) in [(&*cluster, 1), ("abc", 0)] {
                run.hosts[2].put(DATA, 0o600, format!("{cluster} def").as_bytes());
                boot(run, 2);
                apply_once(run).await?;
                assert_eq!((run.steps(), tombstones(run)), (steps, remaining));
            }
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn second_cluster_is_reported_and_only_a_restore_stops_it() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            // The usual latency exceeds the time that a former member has to respond.
            run.bench.latency.pause = Duration::from_secs(1);
            lose(run, 1).await?;
            boot(run, 1);
            // The plan finds no quorum, but there is one by the time that it is applied.
            let plan = run.plan(PlanOptions::default()).await?;
            boot(run, 2);
            assert_eq!(run.apply_plan(plan, FOREVER).await?.status, ApplyStatus::Partial);
            assert_findings(run, &["former_member_serving"; 2]).await;
            let before = run.simulation.running();
            run.apply(PlanOptions::default(), FOREVER).await?;
            run.desired.members.insert("m1".to_owned(), placement(1));
            assert_refused(run, PlanOptions::default(), "serves another cluster").await?;
            assert!(before.len() == 3 && run.simulation.running() == before);

            assert_eq!(run.restore_from(None, FOREVER).await?.status, ApplyStatus::Complete);
            assert!(run.simulation.running()["h0"] == before["h0"]);
            assert!((1..3).all(|host| run.hosts[host].world().text(SET_ASIDE).is_some()));
            assert_findings(run, &[]).await;
            assert_eq!(run.simulation.voters(), ["m0", "m1"]);
            Ok(())
        })
    })
    .await;
}

/// The hosts' other objects are still recorded, and the second cluster uses their files.
#[tokio::test(start_paused = true)]
async fn restore_stops_a_second_cluster_whose_files_are_yet_to_be_deleted() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.bench.latency.pause = Duration::from_secs(1);
            let members = ["m1", "m2"].map(|name| run.desired.addr_of(name).parse().unwrap());
            (1..3).for_each(|host| run.kill_host(host));
            run.restore_from(None, FOREVER).await?;
            run.desired.members.retain(|_, (host, _)| *host == 0);
            let extent = Extent::Only(members.into());
            run.apply(PlanOptions { extent, ..PlanOptions::default() }, FOREVER).await?;
            assert_eq!(tombstones(run), 2);
            run.abandoned.clear();
            (1..3).for_each(|host| boot(run, host));
            assert_eq!(run.simulation.healthy().len(), 3);
            assert_refused(run, PlanOptions::default(), "leave it running").await?;

            assert_eq!(run.restore_from(None, FOREVER).await?.status, ApplyStatus::Complete);
            assert_eq!(Vec::from_iter(run.simulation.running().into_keys()), ["h0"]);
            assert!((1..3).all(|host| run.hosts[host].world().text(SET_ASIDE).is_some()));
            apply_once(run).await
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn retired_host_of_another_cluster_is_not_overwritten() {
    const CA: &str = "/etc/kubernetes/pki/etcd/ca.crt";
    scenario(3, |run| {
        Box::pin(async move {
            lose(run, 2).await?;
            boot(run, 2);
            apply_once(run).await?;
            run.hosts[2].put(CA, 0o644, b"another CA");
            run.desired.members.insert("m1".to_owned(), placement(2));
            run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(run.hosts[2].world().text(CA), Some("another CA"));
            run.desired.members.insert("m1".to_owned(), placement(1));
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn second_cluster_is_reported_although_its_hosts_refuse_ssh() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            run.bench.latency.pause = Duration::from_secs(1);
            lose(run, 1).await?;
            (1..3).for_each(|host| boot(run, host));
            (1..3).for_each(|host| run.hosts[host].fault(0, HostFault::Unreachable));
            let found = run.findings().await;
            assert_eq!(
                Vec::from_iter(found.iter().map(|of| of.name)),
                ["former_member_serving"; 2]
            );
            assert!(found[0].diagnostic.help.as_ref().unwrap().starts_with("Power that host off"));
            (1..3).for_each(|host| run.kill_host(host));
            assert_findings(run, &[]).await;
            Ok(())
        })
    })
    .await;
}
