//! The part of `benches/workers.py` that needs hosts: `status`, a plan that reads every host, and
//! an upgrade.

use std::fs;

use super::Cluster;
use super::batches::with_pool;
use super::upgrades::{NEW, OLD};
use crate::nodes::status;

/// The kernel counts CPU time in these units (`USER_HZ` in proc(5)).
const TICKS_PER_SECOND: f64 = 100.0;

/// One run of a small cluster takes too few ticks.
const RUNS: u32 = 5;

/// Returns the CPU time of this process so far, in seconds.
fn cpu_time() -> f64 {
    let stat = fs::read_to_string("/proc/self/stat").unwrap();
    let (_, after_name) = stat.rsplit_once(") ").unwrap();
    let user_and_system = after_name.split(' ').skip(11).take(2);
    user_and_system.map(|ticks| ticks.parse::<f64>().unwrap()).sum::<f64>() / TICKS_PER_SECOND
}

/// Prints the CPU seconds of one run, and the peak memory in KiB. Both include the simulated hosts.
async fn measure(name: &str, runs: u32, run: impl AsyncFn()) {
    // This resets the peak, which the creation of the cluster has set.
    fs::write("/proc/self/clear_refs", "5").unwrap();
    let before = cpu_time();
    for _ in 0..runs {
        run().await;
    }
    let seconds = (cpu_time() - before) / f64::from(runs);
    let process = fs::read_to_string("/proc/self/status").unwrap();
    let peak = process.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    println!("\ncost of {name}: {seconds} s {}", peak.trim());
}

#[tokio::test(start_paused = true)]
#[ignore = "a benchmark, which benches/workers.py runs"]
async fn cost_of_many_workers() {
    let count: usize = std::env::var("QUORATE_WORKERS").map_or(3, |count| count.parse().unwrap());
    let names = Vec::from_iter((0..count).map(|number| format!("worker{number}")));
    let names = Vec::from_iter(names.iter().map(String::as_str));
    let [old, new] = [OLD, NEW].map(|version| with_pool(version, &names, "25%"));
    let mut cluster = Cluster::with_workers(&names, &old).await;
    cluster.bench.parallelism = count;
    let bench = &cluster.bench;

    measure("status", RUNS, async || {
        let report = status(bench).await;
        let reporting = report.kubernetes[0].nodes.iter().filter(|node| node.is_set_up());
        assert_eq!(reporting.count(), count + 2);
    })
    .await;
    measure("plan", RUNS, async || assert!(bench.plan(&old).await.changes.is_empty())).await;
    measure("upgrade", 1, async || {
        // Each of the two control plane nodes has two turns.
        println!("\nrounds of the workers: {:?}", &bench.apply(&new).await.rounds[4..]);
    })
    .await;
    cluster.assert_at(NEW, &names);
}
