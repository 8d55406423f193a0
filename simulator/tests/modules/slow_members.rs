//! Tests that waits follow the progress of a member instead of the clock.

use std::sync::Arc;
use std::time::Duration;

use quorate_engine::scope::PlanOptions;
use quorate_engine::world::Op;
use quorate_simulator::{Simulation, Transfer};
use tokio::time::{Instant, timeout};

use crate::Bench;
use crate::members::{ALL, NAMES, assert_converges, hcl, running, running_services, with_systemd};
use crate::status::status;

const FLAG: &str = "member_extra_args = { infra1 = { max-txn-ops = \"200\" } }";

/// Returns a cluster of three members under systemd.
async fn services() -> (Bench, Arc<Simulation>) {
    let (mut bench, _, simulation) = running_services(3).await;
    bench.latency.pause = Duration::from_millis(500);
    (bench, simulation)
}

fn config(members: usize, more: &str) -> String {
    with_systemd(&hcl(&ALL[..members], more))
}

/// Kills an apply after a minute.
async fn interrupt(bench: &Bench, hcl: &str) {
    assert!(timeout(Duration::from_secs(60), bench.apply(hcl)).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn slow_learner_joins_in_one_apply() {
    let (bench, simulation) = services().await;
    simulation.send_snapshot("infra3", Transfer::Takes(900), true);
    let starts = simulation.started();
    assert_converges(&bench, &simulation, &config(4, ""), &NAMES[..4]).await;
    assert_eq!(simulation.started(), starts + 1);
}

#[tokio::test(start_paused = true)]
async fn second_apply_does_not_restart_a_learner() {
    let (bench, simulation) = services().await;
    simulation.send_snapshot("infra3", Transfer::Takes(400), true);
    interrupt(&bench, &config(4, "")).await;
    let (report, starts) = (status(&bench, &*bench.hosts).await, simulation.started());
    let members = report.clusters.iter().flat_map(|cluster| &cluster.members);
    let errors: Vec<_> = members.filter_map(|member| member.error.as_deref()).collect();
    assert!(
        matches!(errors[..], [one] if one.starts_with("is receiving a snapshot")),
        "{errors:?}"
    );
    assert_converges(&bench, &simulation, &config(4, ""), &NAMES[..4]).await;
    assert_eq!(simulation.started(), starts);
}

#[tokio::test(start_paused = true)]
async fn learner_with_new_settings_restarts_after_its_transfer() {
    let (bench, simulation) = services().await;
    simulation.send_snapshot("infra3", Transfer::Takes(400), false);
    let begun = Instant::now();
    interrupt(&bench, &config(4, "")).await;
    let starts = simulation.started();
    let changed = config(4, &FLAG.replace("infra1", "infra3"));
    assert_converges(&bench, &simulation, &changed, &NAMES[..4]).await;
    assert_eq!(simulation.started(), starts + 1);
    assert!(begun.elapsed().as_secs() >= 400, "{:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn restarted_member_is_not_rolled_back_during_its_transfer() {
    let (bench, simulation) = services().await;
    simulation.send_snapshot("infra1", Transfer::Takes(400), true);
    let starts = simulation.started();
    assert_converges(&bench, &simulation, &config(3, FLAG), &NAMES[..3]).await;
    assert_eq!(simulation.started(), starts + 1);
}

#[tokio::test(start_paused = true)]
async fn second_apply_lets_a_transfer_finish_unless_it_stalls() {
    for (transfer, took) in [(Transfer::Takes(400), 400..500), (Transfer::StallsAfter(9), 90..190)]
    {
        let (bench, simulation) = services().await;
        simulation.send_snapshot("infra1", transfer, false);
        let begun = Instant::now();
        interrupt(&bench, &config(3, FLAG)).await;
        assert_converges(&bench, &simulation, &config(3, FLAG), &NAMES[..3]).await;
        assert!(took.contains(&begun.elapsed().as_secs()), "{:?}", begun.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn member_is_rolled_back_once_its_progress_stops() {
    for (transfer, setting, took) in [
        (Transfer::StallsAfter(200), "", 320..360),
        (Transfer::StallsAfter(200), "wait_timeout = 20", 220..260),
        (Transfer::RepeatsAfter(100), "", 410..460),
    ] {
        let (bench, simulation) = services().await;
        simulation.send_snapshot("infra1", transfer, false);
        let (changed, begun) = (config(3, &format!("{FLAG}\n{setting}")), Instant::now());
        let (_, outcome) = bench.attempt(&changed, PlanOptions::default(), true).await.unwrap();
        let detail = &outcome.unwrap().failed[0].1.detail;
        assert!(detail.contains("progress stopped while receiving a snapshot"), "{detail}");
        assert!(detail.contains("The change was rolled back"), "{detail}");
        assert!(took.contains(&begun.elapsed().as_secs()), "{:?}", begun.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn wait_timeout_is_printed_and_restarts_no_member() {
    let (bench, _, _) = running(3).await;
    assert_eq!(bench.plan(&hcl(&ALL[..3], "wait_timeout = 900")).await.steps, [""; 0]);
    let steps = bench.plan(&hcl(&ALL[..3], &format!("wait_timeout = 900\n{FLAG}"))).await.steps;
    let wait = "wait until infra1 is healthy again (at most 900 s without progress)";
    assert!(steps.iter().any(|step| step == wait), "{steps:#?}");
    let zero = hcl(&ALL[..3], "wait_timeout = 0");
    let refused = bench.attempt(&zero, PlanOptions::default(), false);
    assert!(refused.await.is_err_and(|why| why.contains("from 10 to 86400")));

    let (bench, _) = services().await;
    assert_eq!(bench.plan(&config(3, "wait_timeout = 900")).await.steps, [""; 0]);
}

const MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";
const ONE_DAY: &str = "failureThreshold: 8640\n";
const FOUR_MINUTES: &str = "failureThreshold: 24\n";

/// The first manifest of a learner is the one with which it receives its snapshot.
#[tokio::test(start_paused = true)]
async fn every_manifest_of_a_new_pod_gives_it_a_day_to_start() {
    let (bench, hosts, simulation) = running(3).await;
    assert_converges(&bench, &simulation, &hcl(&ALL[..4], ""), &NAMES[..4]).await;
    let mut manifests = 0;
    for op in &hosts[3].world().done {
        if let Op::WriteFile { path, content, .. } = op
            && path == MANIFEST
        {
            assert!(String::from_utf8_lossy(content.bytes().unwrap()).contains(ONE_DAY));
            manifests += 1;
        }
    }
    assert_eq!(manifests, 2);
}

#[tokio::test(start_paused = true)]
async fn kubeadms_startup_probe_is_extended_only_with_another_change() {
    let (bench, hosts, simulation) = running(3).await;
    let manifest = || hosts[1].world().text(MANIFEST).unwrap().to_owned();
    assert!(manifest().contains(ONE_DAY));
    hosts[1].put(MANIFEST, 0o600, manifest().replace(ONE_DAY, FOUR_MINUTES).as_bytes());
    assert_eq!(bench.plan(&hcl(&ALL[..3], "")).await.steps, [""; 0]);
    assert_converges(&bench, &simulation, &hcl(&ALL[..3], FLAG), &NAMES[..3]).await;
    assert!(manifest().contains(ONE_DAY));
}
