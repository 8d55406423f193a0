//! Kills each procedure at the steps that [`sweep`] selects, and runs it again.

use std::time::Duration;

use quorate_engine::state::Entry;
use quorate_simulator::API_SERVER;
use quorate_simulator::RUNTIME_CONFIG;
use quorate_transport::fake::{HostFault, ServiceSimulator as _};
use tokio::time::sleep;

use super::{Cluster, NONE, assert_fails, reboot, restart, with_runtime, without};
use crate::sweep;

const KUBELET_CONF: &str = "/etc/kubernetes/kubelet.conf";

/// A moment in a run: some time after the hosts have run the steps of a round trip.
#[derive(Clone, Copy, Debug)]
pub(super) struct Kill {
    /// The number of earlier round trips that have run steps.
    pub round_trip: usize,
    pub delay: Duration,
}

impl Cluster {
    pub(super) async fn until(&self, is_reached: impl Fn() -> bool) {
        while !is_reached() {
            sleep(Duration::from_millis(50)).await;
        }
    }

    fn steps(&self) -> usize {
        self.fakes.steps()
    }

    /// Returns the number of steps at which the run was killed, or `None` if it has ended first.
    pub(super) async fn kill(&self, kill: Kill, run: impl Future) -> Option<usize> {
        let is_due = async {
            let mut steps = 0;
            for _ in 0..=kill.round_trip {
                self.until(|| self.steps() > steps).await;
                steps = self.steps();
            }
            sleep(kill.delay).await;
            steps
        };
        let steps = tokio::select! {
            biased;
            steps = is_due => steps,
            _ = run => return None,
        };
        // What was sent to a host still runs, and a host that is shutting down boots again.
        sleep(Duration::from_millis(1)).await;
        self.finish_reboots();
        Some(steps)
    }

    pub(super) fn finish_reboots(&self) {
        while self.simulation.is_shutting_down() {
            self.settle();
        }
    }

    /// Lets the simulated programs on all hosts react to their files.
    pub(super) fn settle(&self) {
        for name in self.fakes.names() {
            self.simulation.before_query(&name, &mut self.host(&name).world());
        }
    }
}

/// Kills `run` before the result of each round trip arrives, and in the wait that follows it.
async fn at_every_step<T>(run: impl AsyncFn(&Cluster) -> T, resume: impl AsyncFn(&Cluster)) {
    for delay in [Duration::ZERO, Duration::from_secs(2)] {
        let mut reached = 0;
        for round_trip in sweep::steps(3) {
            let cluster = Cluster::running().await;
            let kill = Kill { round_trip, delay };
            let Some(steps) = cluster.kill(kill, run(&cluster)).await else { break };
            println!("{kill:?}");
            resume(&cluster).await;
            cluster.assert_undisturbed();
            reached = steps;
        }
        assert!(reached >= 2, "too few runs were killed");
    }
}

#[tokio::test(start_paused = true)]
async fn reboot_covers_each_machine_once() {
    let run = async |cluster: &Cluster| cluster.roll(reboot(&[])).await.unwrap();
    at_every_step(run, async |cluster: &Cluster| {
        run(cluster).await;
        assert_eq!(cluster.reboots(), [1; 5]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn restart_of_components_is_resumed() {
    let run = async |cluster: &Cluster| cluster.roll(restart(&["cp0"])).await.unwrap();
    let manifest = |cluster: &Cluster| cluster.host("cp0").world().files[API_SERVER].clone();
    let before = manifest(&Cluster::running().await);
    at_every_step(run, async |cluster: &Cluster| {
        run(cluster).await;
        assert_ne!(manifest(cluster), before, "the API server has not restarted");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn runtime_change_is_resumed() {
    let run = async |cluster: &Cluster| cluster.apply(&with_runtime("new")).await.unwrap();
    at_every_step(run, async |cluster: &Cluster| {
        run(cluster).await;
        cluster.assert_runtimes_have("new");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn bad_runtime_change_is_still_rolled_back_and_reaches_no_other_host() {
    let run = async |cluster: &Cluster| cluster.apply(&with_runtime("no-cri")).await;
    let resume = async |cluster: &Cluster| {
        assert_fails(run(cluster).await, &["was rolled back"]);
        cluster.assert_runtimes_have("old");
        assert_eq!(cluster.steps(), cluster.host("cp0").world().done.len());
    };
    at_every_step(run, resume).await;
    // A lost connection also ends a run in the middle of a round trip.
    for step in sweep::steps(3) {
        let cluster = Cluster::running().await;
        cluster.host("cp0").fault(step, HostFault::Drop);
        run(&cluster).await.unwrap_err();
        if cluster.host("cp0").world().fault.is_some() {
            break;
        }
        resume(&cluster).await;
    }
}

#[tokio::test(start_paused = true)]
async fn removal_is_resumed() {
    let hcl = without(&["cp1", "worker0"]);
    let run = async |cluster: &Cluster| cluster.apply(&hcl).await.unwrap();
    at_every_step(run, async |cluster: &Cluster| {
        run(cluster).await;
        assert!(cluster.simulation.workload(|workload| workload.pods_on("worker0")).is_empty());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn node_that_stays_after_all_is_uncordoned() {
    for node in ["cp1", "worker0"] {
        let cluster = Cluster::running().await;
        cluster
            .kill(Kill { round_trip: 0, delay: Duration::ZERO }, cluster.apply(&without(&[node])))
            .await;
        assert_eq!(cluster.cordoned(), [node]);
        cluster.apply(&without(&[])).await.unwrap();
        cluster.assert_undisturbed();
        assert_eq!(cluster.bench.plan(&without(&[])).await.changes, NONE);
    }
}

#[tokio::test(start_paused = true)]
async fn node_that_stays_after_all_is_uncordoned_even_if_it_must_join_again() {
    for node in ["cp1", "worker0"] {
        let cluster = Cluster::running().await;
        // The drain is over by then, and the Node object is deleted last.
        let has_left = || !cluster.host(node).world().files.contains_key(KUBELET_CONF);
        let removed = without(&[node]);
        tokio::select! {
            biased;
            () = cluster.until(has_left) => {}
            _ = cluster.apply(&removed) => panic!("the removal of {node} was not killed"),
        }
        assert_eq!(cluster.cordoned(), [node]);
        cluster.apply(&without(&[])).await.unwrap();
        assert_eq!(cluster.cordoned(), NONE);
    }
}

#[tokio::test(start_paused = true)]
async fn runtime_change_that_is_killed_and_reverted_leaves_no_backup() {
    for round_trip in 0..4 {
        let cluster = Cluster::running().await;
        let kill = Kill { round_trip, delay: Duration::ZERO };
        cluster.kill(kill, cluster.apply(&with_runtime("new"))).await.unwrap();
        println!("{kill:?}");
        cluster.apply(&with_runtime("old")).await.unwrap();
        cluster.assert_runtimes_have("old");
        cluster.assert_undisturbed();
    }
}

#[tokio::test(start_paused = true)]
async fn file_that_is_managed_again_is_rolled_back_to_its_edit_by_hand() {
    let cluster = Cluster::running().await;
    let kill = Kill { round_trip: 0, delay: Duration::ZERO };
    cluster.kill(kill, cluster.apply(&with_runtime("new"))).await.unwrap();
    let host = cluster.host("cp0");
    assert!(host.world().files.keys().any(|path| path.contains("quorate-backup/file-")));
    let addr = r#"module.prepared.host_file.runtime["cp0"]"#.parse().unwrap();
    cluster.bench.lock().record(&[Entry::Gone { addr }]).unwrap();
    host.put(RUNTIME_CONFIG, 0o644, b"by hand");

    assert_fails(cluster.apply(&with_runtime("broken")).await, &["was rolled back"]);

    assert_eq!(host.world().text(RUNTIME_CONFIG), Some("by hand"));
}
