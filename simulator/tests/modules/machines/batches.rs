//! Workers that change at the same time, up to the `max_unavailable` of their pool.

use std::time::Duration;

use quorate_engine::plan::Job;
use quorate_engine::scope::PlanOptions;
use quorate_simulator::{RUNTIME_CONFIG, fake_hosts};
use quorate_transport::fake::HostFault;
use tokio::sync::OnceCell;

use super::upgrades::{NEW, OLD, at};
use super::{CONTAINERD, Cluster, MACHINES, NONE, assert_fails, reboot};
use crate::Bench;
use crate::cluster::{healthy_host, simulated};
use crate::fixture::Fixture;
use crate::latency::Latency;

const WORKERS: [&str; 6] = ["worker0", "worker1", "worker2", "worker3", "worker4", "worker5"];

/// Returns the cluster at a version, with these workers in one pool.
pub(super) fn with_pool(version: &str, workers: &[&str], max_unavailable: &str) -> String {
    let entry = |(number, name): (usize, &&str)| {
        format!("{name} = \"10.1.{}.{}\"", number / 250, number % 250 + 1)
    };
    let entries = Vec::from_iter(workers.iter().enumerate().map(entry)).join(", ");
    let workers = format!("{{ {entries} }}");
    let pool = format!("{{ workers = {workers}, max_unavailable = {max_unavailable:?} }}");
    at(version).replace(r#"{ worker0 = "10.0.1.3", worker1 = "10.0.1.4" }"#, &workers).replace(
        &format!("workers                = {workers}"),
        &format!("pools = {{ web = {pool} }}"),
    )
}

fn half_at_once(version: &str) -> String {
    with_pool(version, &WORKERS, "50%")
}

fn with_runtime(content: &str) -> String {
    half_at_once(OLD).replace(r#"content = "old""#, &format!("content = {content:?}"))
}

impl Cluster {
    pub(super) async fn with_workers(workers: &[&str], hcl: &str) -> Cluster {
        let (fakes, simulation) = simulated();
        for name in MACHINES[..3].iter().chain(workers) {
            healthy_host(&fakes, name).unit(CONTAINERD, "active", "enabled", &[]);
        }
        let bench = Bench::with(fake_hosts(fakes.clone()));
        bench.apply(hcl).await;
        simulation.kubernetes(|kubernetes| kubernetes.kube_proxy = Some(OLD.to_owned()));
        Cluster { bench, fakes, simulation }
    }

    /// Returns the cluster with [`WORKERS`], and watches that at most three are disrupted at once.
    async fn with_six_workers() -> Cluster {
        static FIXTURE: OnceCell<Fixture> = OnceCell::const_new();
        let create = async || {
            let cluster = Cluster::with_workers(&WORKERS, &half_at_once(OLD)).await;
            Fixture::of(&cluster.bench, cluster.fakes, cluster.simulation)
        };
        let (mut bench, fakes, simulation) = FIXTURE.get_or_init(create).await.copy();
        bench.latency = Latency { pause: Duration::from_secs(2), seed: Some(1) };
        for name in fakes.names() {
            fakes.host(&name).world().done.clear();
            simulation.watch_node(&name, &fakes.host(&name).world());
        }
        simulation.watch_pool(WORKERS.map(str::to_owned).into(), 3);
        Cluster { bench, fakes, simulation }
    }

    /// Returns the largest number of nodes that were disrupted at once.
    #[track_caller]
    fn most_disrupted(&self) -> usize {
        let report = self.simulation.end_node_watch();
        assert_eq!(report.violations, NONE);
        report.most_disrupted
    }

    fn reboots_of_workers(&self) -> [u32; 6] {
        WORKERS.map(|name| self.host(name).world().reboots)
    }

    fn have_runtime(&self, content: &str) -> [bool; 6] {
        WORKERS.map(|name| self.host(name).world().text(RUNTIME_CONFIG) == Some(content))
    }

    /// Makes the first restart of containerd on a host fail.
    async fn break_restart_on(&self, name: &str) {
        let complete = Cluster::with_six_workers().await;
        complete.apply(&with_runtime("new")).await.unwrap();
        let steps = complete.host(name).world().done.clone();
        let restart = steps.iter().position(|op| op.to_string().contains("restart containerd"));
        self.host(name).fault(restart.unwrap(), HostFault::Fail);
    }
}

#[tokio::test(start_paused = true)]
async fn upgrade_takes_a_canary_and_then_half_of_the_pool() {
    let cluster = Cluster::with_six_workers().await;
    let planned = cluster.bench.apply(&half_at_once(NEW)).await;
    assert_eq!(planned.rounds, [1, 1, 1, 1, 1, 3, 2]);
    assert_eq!(cluster.most_disrupted(), 3);
    cluster.assert_at(NEW, &WORKERS);
    assert_eq!(cluster.bench.plan(&half_at_once(NEW)).await.steps, NONE);
}

#[tokio::test(start_paused = true)]
async fn all_nodes_stage_at_the_same_time_and_before_any_is_upgraded() {
    let cluster = Cluster::with_six_workers().await;
    let hcl = with_pool(NEW, &WORKERS, "1");
    let pending = cluster.bench.make_plan(&hcl, &PlanOptions::default()).await.ok().unwrap();
    let graph = pending.schedule().graph;
    let early_jobs = |wanted: usize| {
        let is_wanted = |job: &usize| matches!(graph.get(*job), Job::Early(_, it) if *it == wanted);
        Vec::from_iter((0..graph.len()).filter(is_wanted))
    };
    let (staging, components) = (early_jobs(0), early_jobs(1));
    assert_eq!((staging.len(), components.len()), (8, 2));
    for &job in &staging {
        assert!(staging.iter().all(|&other| other == job || !graph.depends_on(other, job)));
        assert!(components.iter().all(|&later| graph.depends_on(later, job)));
    }
}

#[tokio::test(start_paused = true)]
async fn settings_of_the_kubelet_and_of_the_runtime_use_the_same_batches() {
    let kubelet = "kubelet_configuration = { maxPods = 50 }\ncontrol_plane_endpoint";
    for hcl in [with_runtime("new"), half_at_once(OLD).replace("control_plane_endpoint", kubelet)] {
        let cluster = Cluster::with_six_workers().await;
        assert_eq!(cluster.bench.apply(&hcl).await.rounds, [1, 1, 1, 3, 2]);
        assert!(cluster.most_disrupted() <= 3);
        assert_eq!(cluster.bench.plan(&hcl).await.steps, NONE);
    }
}

#[tokio::test(start_paused = true)]
async fn failure_lets_its_batch_finish_and_starts_no_further_worker() {
    for (failing, parallelism, changed) in [
        ("worker0", 10, [false; 6]),
        ("worker1", 10, [true, false, true, true, false, false]),
        ("worker1", 1, [true, false, false, false, false, false]),
    ] {
        let mut cluster = Cluster::with_six_workers().await;
        cluster.bench.parallelism = parallelism;
        cluster.break_restart_on(failing).await;
        assert_fails(cluster.apply(&with_runtime("new")).await, &["was rolled back"]);
        assert_eq!(cluster.have_runtime("new"), changed, "{failing}, {parallelism}");
        cluster.apply(&with_runtime("new")).await.unwrap();
        assert_eq!(cluster.have_runtime("new"), [true; 6]);
    }
}

#[tokio::test(start_paused = true)]
async fn worker_that_is_off_does_not_count_against_the_limit() {
    let cluster = Cluster::with_six_workers().await;
    cluster.power_off("worker0");
    let planned = cluster.bench.apply(&with_runtime("new")).await;
    assert_eq!(planned.rounds, [1, 1, 1, 3, 1]);
    assert_eq!(cluster.have_runtime("new"), [false, true, true, true, true, true]);
}

#[tokio::test(start_paused = true)]
async fn reboot_takes_the_same_batches() {
    let cluster = Cluster::with_six_workers().await;
    let plan = cluster.plan(reboot(&[])).await.unwrap();
    let rounds = plan.turns.chunk_by(|first, next| first.round == next.round);
    assert_eq!(Vec::from_iter(rounds.map(<[_]>::len)), [1, 1, 1, 1, 3, 2]);
    cluster.roll(reboot(&[])).await.unwrap();
    assert_eq!(cluster.most_disrupted(), 3);
    assert_eq!(cluster.reboots_of_workers(), [1; 6]);
    cluster.assert_undisturbed();
}

#[tokio::test(start_paused = true)]
async fn failed_reboot_lets_its_batch_finish_and_is_resumed() {
    let cluster = Cluster::with_six_workers().await;
    cluster.host("worker2").world().missing_executables.insert("env".to_owned());
    assert_fails(cluster.roll(reboot(&WORKERS)).await, &["stopped at worker2"]);
    assert_eq!(cluster.reboots_of_workers(), [1, 1, 0, 1, 0, 0]);
    cluster.assert_undisturbed();
    cluster.host("worker2").world().missing_executables.clear();
    cluster.roll(reboot(&WORKERS)).await.unwrap();
    assert_eq!(cluster.reboots_of_workers(), [1; 6]);
}
