//! Hosts that return after their members were removed.

use quorate_engine::world::Requirement;

use super::checks::assert_findings;
use super::*;
use crate::simulation::optional_inputs::{OptionalInputs, SnapshotJob};
use crate::simulation::run::HOSTS;

const DATA: &str = "/var/lib/etcd/member/id";
const SET_ASIDE: &str = "/var/lib/etcd/member-TIME/id";

const UNITS: [&str; 2] = ["etcd-firewall.service", "etcd-snapshot.timer"];

fn firewall_and_snapshots() -> OptionalInputs {
    let snapshots = Some(SnapshotJob::DAILY);
    OptionalInputs { clients: Some(&[]), snapshots, ..OptionalInputs::default() }
}

fn lost_hosts(run: &Run) -> usize {
    run.bench.lock().state().lost_hosts.len()
}

/// Returns the paths of a host's files, except for the data that was set aside.
fn files(run: &Run, host: usize) -> Vec<String> {
    let world = run.hosts[host].world();
    world.files.keys().filter(|path| !path.contains("/member-TIME/")).cloned().collect()
}

/// Asserts that a host has no more files than one that never had a member.
fn assert_clean(run: &Run, host: usize) {
    assert_eq!(files(run, host), files(run, HOSTS - 1));
    assert_eq!(lost_hosts(run), 0);
}

fn active_units(run: &Run, host: usize) -> Vec<&'static str> {
    let world = run.hosts[host].world();
    let is_active = |name: &&str| {
        let unit = world.units.get(*name).and_then(Option::as_ref);
        unit.is_some_and(|unit| unit.active == "active" || unit.enabled == "enabled")
    };
    UNITS.into_iter().filter(is_active).collect()
}

/// Creates a cluster of three members.
async fn created(is_systemd: bool, optional: OptionalInputs) -> Run {
    let desired = Desired { optional, ..Desired::new(3, is_systemd, 0) };
    let mut run = Run::bootstrapped(desired, SharedTrace::default()).await;
    run.wipes_lost_hosts = false;
    run
}

/// Applies with a time limit. Returns false if the apply finished within it.
async fn is_killed_after(run: &mut Run, seconds: u64) -> bool {
    let result = run.apply(PlanOptions::default(), Duration::from_secs(seconds)).await.unwrap();
    assert_ne!(result.status, ApplyStatus::Refused);
    result.status == ApplyStatus::Partial
}

/// Returns the options that limit a plan to a member and one of its certificates.
fn member_and_certificate(run: &Run, member: &str) -> PlanOptions {
    let block = if run.desired.is_systemd { "member" } else { "peer" };
    let certificate = format!("module.etcd.pki_certificate.{block}[{member:?}]");
    let targets = [run.desired.addr_of(member), certificate].map(|addr| addr.parse().unwrap());
    PlanOptions { extent: Extent::Only(targets.into()), ..PlanOptions::default() }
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
    assert_eq!(lost_hosts(run), 3 - first);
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
            assert_clean(run, 2);
            assert_findings(run, &[]).await;
            run.desired.members.insert("other".to_owned(), placement(2));
            apply_once(run).await?;
            assert_eq!((run.simulation.fault_tolerance(), lost_hosts(run)), (Some(1), 0));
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
            assert_eq!(lost_hosts(run), 1);
            run.abandoned.clear();
            boot(run, 2);
            apply_once(run).await?;
            assert!(run.hosts[2].world().text(SET_ASIDE).is_some());
            assert!(!run.simulation.running().contains_key("h2"));
            assert_clean(run, 2);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn restore_retires_a_returned_member_whose_files_are_still_in_the_state() {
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
            assert_eq!(result.status, ApplyStatus::Complete);
            assert_clean(run, 2);
            assert_eq!(run.simulation.voters(), ["m0", "m1"]);
            assert!(!run.simulation.running().contains_key("h2"));
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn host_is_reused_after_only_some_of_its_objects_have_left_the_state() {
    for (is_systemd, is_cleaned_first) in [(false, false), (false, true), (true, false)] {
        let run = &mut created(is_systemd, OptionalInputs::default()).await;
        run.kill_host(2);
        run.desired.members.remove("m2");
        run.apply(member_and_certificate(run, "m2"), FOREVER).await.unwrap();
        boot(run, 2);
        if is_cleaned_first {
            apply_once(run).await.unwrap();
            assert_clean(run, 2);
        }
        run.desired.members.insert("m2".to_owned(), placement(2));
        apply_once(run).await.unwrap();
        assert_eq!((run.simulation.fault_tolerance(), lost_hosts(run)), (Some(1), 0));
    }
}

/// The operator either goes on with the replacement, or reverts it.
#[tokio::test(start_paused = true)]
async fn host_returns_while_its_replacement_is_interrupted() {
    for is_reverted in [false, true] {
        for seconds in (2..).step_by(12) {
            let run = &mut created(is_reverted, firewall_and_snapshots()).await;
            let original = run.desired.clone();
            run.kill_host(2);
            run.desired.members.remove("m2");
            run.desired.members.insert("m3".to_owned(), placement(3));
            let is_killed = is_killed_after(run, seconds).await;
            boot(run, 2);
            if is_reverted {
                run.desired = original;
            }
            apply_once(run).await.unwrap();
            assert_eq!((run.simulation.fault_tolerance(), lost_hosts(run)), (Some(1), 0));
            assert_clean(run, if is_reverted { 3 } else { 2 });
            if !is_killed {
                break;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn cleanup_resumes_after_a_failure_at_any_step() {
    let run = &mut created(true, firewall_and_snapshots()).await;
    lose(run, 2).await.unwrap();
    boot(run, 2);
    let mut failures = 0;
    // Each apply gets one step further than the last.
    while lost_hosts(run) > 0 {
        run.hosts[2].fault(failures, HostFault::Fail);
        run.apply(PlanOptions::default(), FOREVER).await.unwrap();
        failures += 1;
        assert!(failures < 50);
    }
    assert!(failures > 3);
    assert!(run.hosts[2].world().text(SET_ASIDE).is_some());
    assert_clean(run, 2);
}

/// The old rules block the other members until the plan has removed them.
#[tokio::test(start_paused = true)]
async fn reused_host_loses_the_firewall_and_the_timer_that_are_no_longer_configured() {
    let peer_port = Requirement::Reachable("10.0.0.12:2380".parse().unwrap());
    for seconds in (0..).step_by(12) {
        let run = &mut created(true, firewall_and_snapshots()).await;
        lose(run, 2).await.unwrap();
        boot(run, 2);
        assert_eq!(active_units(run, 2), UNITS);
        run.desired.members.insert("other".to_owned(), placement(2));
        let is_killed = seconds == 0 || is_killed_after(run, seconds).await;

        run.desired.optional = OptionalInputs::default();
        if active_units(run, 2).contains(&UNITS[0]) {
            run.hosts[0].world().unmet.insert(peer_port.clone(), "timed out");
        }
        let plan = run.plan(PlanOptions::default()).await.unwrap();
        run.hosts[0].world().unmet.clear();
        assert_eq!(run.apply_plan(plan, FOREVER).await.unwrap().status, ApplyStatus::Complete);
        assert_eq!(active_units(run, 2), [""; 0]);
        assert_eq!((run.simulation.fault_tolerance(), lost_hosts(run)), (Some(1), 0));
        if !is_killed {
            break;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn files_are_deleted_only_from_the_machine_that_was_lost() {
    let run = &mut created(false, OptionalInputs::default()).await;
    lose(run, 2).await.unwrap();
    boot(run, 2);
    let plan = run.plan(PlanOptions::default()).await.unwrap();
    run.hosts[2].world().facts = Some(crate::cluster::facts("a clone"));
    let result = run.apply_plan(plan, FOREVER).await.unwrap();
    assert!(text(&result.diagnostics).contains("h2 has become another machine"));

    // The IDs in its data still identify the member.
    apply_once(run).await.unwrap();
    let world = run.hosts[2].world();
    assert!(world.text(SET_ASIDE).is_some());
    assert!(world.text("/etc/kubernetes/pki/etcd/peer.key").is_some());
    assert_eq!(lost_hosts(run), 0);
}

#[tokio::test(start_paused = true)]
async fn reinstalled_host_is_forgotten_without_a_step() {
    let run = &mut created(true, OptionalInputs::default()).await;
    lose(run, 2).await.unwrap();
    reinstall(run, 2);
    let steps = run.steps();
    apply_once(run).await.unwrap();
    assert_eq!((run.steps(), lost_hosts(run)), (steps, 0));
}

#[tokio::test(start_paused = true)]
async fn destroy_forgets_lost_hosts_without_changing_them() {
    let run = &mut created(true, OptionalInputs::default()).await;
    lose(run, 2).await.unwrap();
    boot(run, 2);
    let before = files(run, 2);
    let plan = run.bench.make_plan(&run.hcl(), &Goal::Destroy.into()).await.unwrap();
    run.bench.apply_plan(plan).await.unwrap();
    assert_eq!((files(run, 2), lost_hosts(run)), (before, 0));
}

#[tokio::test(start_paused = true)]
async fn record_has_no_secrets() {
    let mut run = created(true, OptionalInputs::default()).await;
    run.desired.blocks = r#"resource "host_file" "token" {
        host    = data.host.fake["h2"]
        path    = "/etc/token"
        content = sensitive("hunter2")
    }
    "#
    .to_owned();
    apply_once(&mut run).await.unwrap();
    run.desired.blocks.clear();
    lose(&mut run, 2).await.unwrap();
    let record = format!("{:?}", run.bench.lock().state().lost_hosts);
    assert!(record.contains("/etc/token") && !record.contains("SealedSecret"), "{record}");
    boot(&mut run, 2);
    apply_once(&mut run).await.unwrap();
    assert_clean(&run, 2);
}

#[tokio::test(start_paused = true)]
async fn restore_onto_new_hosts_records_the_previous_ones() {
    let run = &mut created(true, OptionalInputs::default()).await;
    for host in 0..3 {
        run.kill_host(host);
    }
    run.desired.members = (0..3).map(|host| (format!("m{host}"), placement(host + 3))).collect();
    run.restore_from(Some(run.snapshot()), FOREVER).await.unwrap();
    apply_once(run).await.unwrap();
    assert_eq!(lost_hosts(run), 3);
    boot(run, 0);
    assert_findings(run, &["former_member_returned"]).await;
    apply_once(run).await.unwrap();
    assert!(run.hosts[0].world().text(SET_ASIDE).is_some());
    assert_eq!((run.simulation.fault_tolerance(), lost_hosts(run)), (Some(1), 2));
}

#[tokio::test(start_paused = true)]
async fn returned_host_is_reused_by_a_new_or_a_moved_member() {
    on_both_runtimes(3, |run| {
        Box::pin(async move {
            for name in ["m2", "m1"] {
                lose(run, 2).await?;
                if name == "m1" {
                    run.desired.members.insert("m3".to_owned(), placement(3));
                    apply_once(run).await?;
                    reinstall(run, 1);
                }
                boot(run, 2);
                run.desired.members.insert(name.to_owned(), placement(2));
                apply_once(run).await?;
                assert!(run.hosts[2].world().text(SET_ASIDE).is_some());
                assert!(run.simulation.running().contains_key("h2") && lost_hosts(run) == 0);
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
                assert_eq!((run.steps(), lost_hosts(run)), (steps, remaining));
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
            assert_eq!(lost_hosts(run), 2);
            run.abandoned.clear();
            (1..3).for_each(|host| boot(run, host));
            assert_eq!(run.simulation.healthy().len(), 3);
            let steps = run.steps();
            run.apply(PlanOptions::default(), FOREVER).await?;
            assert_eq!(run.steps(), steps);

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
            run.desired.members.insert("m3".to_owned(), placement(3));
            apply_once(run).await?;
            reinstall(run, 1);
            run.desired.members.insert("m1".to_owned(), placement(2));
            assert_refused(run, PlanOptions::default(), CA).await?;
            assert_eq!(run.hosts[2].world().text(CA), Some("another CA"));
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
            assert!(
                found[0]
                    .diagnostic
                    .help
                    .as_ref()
                    .unwrap()
                    .plain()
                    .starts_with("Power that host off")
            );
            (1..3).for_each(|host| run.kill_host(host));
            assert_findings(run, &[]).await;
            Ok(())
        })
    })
    .await;
}
