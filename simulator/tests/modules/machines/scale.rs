//! The part of `benches/workers.py` that needs hosts: `status`, and a plan that reads every host.

use std::fs;

use quorate_simulator::fake_hosts;

use super::{CONTAINERD, MACHINES, without};
use crate::Bench;
use crate::cluster::{healthy_host, simulated};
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
async fn measure(name: &str, run: impl AsyncFn()) {
    // This resets the peak, which the creation of the cluster has set.
    fs::write("/proc/self/clear_refs", "5").unwrap();
    let before = cpu_time();
    for _ in 0..RUNS {
        run().await;
    }
    let seconds = (cpu_time() - before) / f64::from(RUNS);
    let process = fs::read_to_string("/proc/self/status").unwrap();
    let peak = process.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    println!("\ncost of {name}: {seconds} s {}", peak.trim());
}

#[tokio::test(start_paused = true)]
#[ignore = "a benchmark, which benches/workers.py runs"]
async fn cost_of_reading_many_workers() {
    let count: usize = std::env::var("QUORATE_WORKERS").map_or(3, |count| count.parse().unwrap());
    let (fakes, _simulation) = simulated();
    let mut names: Vec<String> = MACHINES[..3].iter().map(|name| (*name).to_owned()).collect();
    let mut entries = Vec::new();
    for number in 0..count {
        names.push(format!("worker{number}"));
        entries.push(format!("worker{number} = \"10.1.{}.{}\"", number / 250, number % 250 + 1));
    }
    for name in &names {
        healthy_host(&fakes, name).unit(CONTAINERD, "active", "enabled", &[]);
    }
    let hcl = without(&["worker1"]).replace(r#"worker0 = "10.0.1.3""#, &entries.join(", "));
    let bench = Bench::with(fake_hosts(fakes));
    bench.apply(&hcl).await;

    measure("status", async || {
        let report = status(&bench).await;
        let reporting = report.kubernetes[0].nodes.iter().filter(|node| node.is_set_up());
        assert_eq!(reporting.count(), count + 2);
    })
    .await;
    measure("plan", async || assert!(bench.plan(&hcl).await.changes.is_empty())).await;
}
