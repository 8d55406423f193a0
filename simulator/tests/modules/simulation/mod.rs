//! Randomized simulation of whole cluster lifetimes. A seed bootstraps a cluster and generates
//! events: configuration edits, manual `etcdctl` commands, failed and killed applies, host failures
//! and recoveries, the passing of years, clock jumps and timeouts. External events also happen
//! between plan and apply. The invariants in `invariants.rs` are checked after every apply.
//!
//! Once all hosts are back, applying must converge on the configuration by following the next steps
//! that errors advise. Finally, the state is lost and the cluster is adopted.
//!
//! To run many seeds: `QUORATE_SEEDS=0..5000 cargo test --test modules simulation::random_runs`.
//! Each run takes one or two seconds of CPU time. `QUORATE_SEEDS=17` runs one seed, and shrinks it
//! if it fails. `QUORATE_SCRIPT=FILE` saves its actions for replay in the lab, and
//! `QUORATE_NO_SHRINK=1` skips shrinking. `QUORATE_COVERAGE=1` prints how often each decision and
//! each error was reached.

mod adopted;
mod apply;
mod bootstrapped;
mod coverage;
mod desired;
mod events;
mod findings;
mod hand_made;
mod in_effect;
mod invariants;
mod kubernetes;
mod missing_host;
mod offline;
mod optional_inputs;
mod outages;
mod restore;
mod revocations;
mod rolling;
mod run;
mod scenarios;
mod script;
mod settle;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use desired::{Layout, RELEASES};
use optional_inputs::OptionalInputs;
use outages::Outage;
use run::{FOREVER, HOSTS, MACHINES, Run, SharedTrace};

/// Seeds that run by default. Together, they reach every [`coverage::Situation`].
const SEEDS: Range<u64> = 30..42;

/// The simulated time that the commands of one run may take in total. It turns an endless wait into
/// a failure of that seed. Events that advance the calendar do not count.
const TIME_LIMIT: Duration = Duration::from_secs(24 * 3600);

/// As much as the CLI has on its main thread. Unoptimized, the nested futures exceed the default.
const STACK_BYTES: usize = 8 << 20;

/// A portable, deterministic RNG (splitmix64).
struct Rng(u64);

impl Rng {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((z ^ (z >> 31)) % limit as u64) as usize
    }

    fn pick<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.below(values.len())]
    }
}

/// The result of a run. A failure holds the reason and the trace.
type RunResult = Result<(), (String, String)>;

/// Returns the events of a run. Each has its own seed, so that dropping one does not change the
/// rest.
fn events(seed: u64) -> Vec<u64> {
    let mut rng = Rng(!seed);
    let count = 6 + rng.below(15);
    (0..count).map(|_| rng.below(usize::MAX) as u64).collect()
}

/// Returns true if the run is recorded for the lab, which cannot replay every kind of event.
fn is_for_lab() -> bool {
    std::env::var_os("QUORATE_SCRIPT").is_some()
}

/// Bootstraps the cluster of a run.
async fn bootstrap(seed: u64, trace: SharedTrace) -> Result<Run, String> {
    let mut rng = Rng(seed);
    let count = [1, 3, 3, 5][rng.below(4)];
    let mut run = Run::new(count, rng.below(2) == 0, rng.below(RELEASES.len()), trace);
    run.bench.latency.seed = Some(seed);
    let is_foreign = rng.below(3) == 0;
    if is_foreign {
        run.desired.layout = [Layout::Package, Layout::Kubespray, Layout::Document][rng.below(3)];
        run.log(format!("set up by another tool; systemd layout: {:?}", run.desired.layout));
    } else if !is_for_lab() {
        run.desired.optional = OptionalInputs::random(&mut Rng(seed.rotate_left(8) ^ 0x0b7));
        run.log(format!("{:?}", run.desired.optional));
    }
    if !run.desired.is_systemd && rng.below(2) == 0 {
        run.add_control_planes(if rng.below(2) == 0 { 0..count.min(3) } else { HOSTS..MACHINES })
            .await?;
    }
    // Sometimes a firewall keeps the cluster from forming, or the first apply hits a fault.
    let is_blocked = rng.below(6) == 0;
    if is_blocked {
        (0..count).for_each(|host| run.begin_outage(host, Outage::PeerPortBlocked));
    }
    let fault = if rng.below(4) == 0 { run.maybe_inject_fault(&mut rng) } else { String::new() };
    run.log(format!("apply{fault}"));
    run.apply(Default::default(), FOREVER).await?;
    if is_blocked {
        run.edit_and_apply_later(&mut rng).await?;
    }
    if is_foreign {
        run.adopt_foreign_cluster().await?;
    }
    Ok(run)
}

async fn simulate(seed: u64, events: &[u64], trace: SharedTrace) -> Result<(), String> {
    let mut run = bootstrap(seed, trace).await?;
    // A separate stream keeps the seed's other events unchanged. The lab does not replay it.
    run.enables_auth = Rng(seed.rotate_left(32) ^ 0xa07).below(3) == 0 && !is_for_lab();
    run.wipes_lost_hosts = Rng(seed.rotate_left(16) ^ 0x70b).below(2) == 0;
    // A separate stream again. These plans are never applied.
    let offline_edits = &mut Rng(seed.rotate_left(40) ^ 0x0ff);
    run.compare_offline_plans(offline_edits).await?;
    for event in events {
        if !is_for_lab() {
            run.preceding_event(&mut Rng(event.rotate_left(32))).await?;
        }
        run.event(&mut Rng(*event)).await?;
        // A separate stream, so that these draws do not change the other events of a seed.
        run.maybe_restart(&mut Rng(!*event)).await?;
    }
    run.converge().await?;
    run.follow_findings().await?;
    run.compare_offline_plans(offline_edits).await?;
    if !is_for_lab() {
        run.converge_without_one_host(&mut Rng(seed.rotate_left(24) ^ 0x0ff)).await?;
    }
    run.adopt_and_converge().await?;
    run.compare_offline_plans(offline_edits).await
}

/// Runs a simulation on its own thread, to contain panics.
fn simulate_on_thread(seed: u64, events: &[u64]) -> RunResult {
    let trace = SharedTrace::default();
    let (all, shared) = (events.to_vec(), trace.clone());
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(move || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().start_paused(true).build().unwrap();
        let run = async { tokio::time::timeout(TIME_LIMIT, simulate(seed, &all, shared)).await };
        runtime.block_on(run).unwrap_or_else(|_| Err("a command never finished".to_owned()))
    });
    let outcome = thread.unwrap().join().unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        Err(format!("panic | {}", text.unwrap_or_default()))
    });
    let recorded = trace.lock().unwrap_or_else(PoisonError::into_inner);
    coverage::count_situations(seed, &recorded.situations);
    if let Ok(file) = std::env::var("QUORATE_SCRIPT") {
        std::fs::write(file, serde_json::to_string(&recorded.acts).unwrap()).unwrap();
    }
    outcome.map_err(|why| (why, recorded.text.clone()))
}

/// Returns the part of a failure reason that is shared by runs that fail in the same way.
fn failure_kind(why: &str) -> &str {
    why.split(" | ").next().unwrap_or_default()
}

/// Shrinks a failing run: drops events, in ever smaller chunks, while it still fails the same way.
fn shrink(seed: u64, outcome: &(String, String)) -> (String, String) {
    let (mut events, mut smallest) = (events(seed), outcome.clone());
    let mut count = events.len().div_ceil(2);
    while count > 0 {
        let mut from = events.len();
        while from > 0 {
            let to = from;
            from = from.saturating_sub(count);
            let fewer = [&events[..from], &events[to..]].concat();
            if let Err(other) = simulate_on_thread(seed, &fewer)
                && failure_kind(&other.0) == failure_kind(&outcome.0)
            {
                (events, smallest) = (fewer, other);
            }
        }
        count /= 2;
    }
    smallest
}

/// Runs the seeds in parallel, one per CPU. Returns the reason and trace of each failure.
fn run_seeds(seeds: Range<u64>) -> BTreeMap<u64, (String, String)> {
    let (next, failures) = (Mutex::new(seeds), Mutex::new(BTreeMap::new()));
    let work = || {
        while let Some(seed) = { next.lock().unwrap().next() } {
            if let Err(outcome) = simulate_on_thread(seed, &events(seed)) {
                println!("seed {seed} failed: {}", outcome.0.lines().next().unwrap_or_default());
                failures.lock().unwrap().insert(seed, outcome);
            }
        }
    };
    let count = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    std::thread::scope(|scope| (0..count).for_each(|_| drop(scope.spawn(work))));
    failures.into_inner().unwrap()
}

#[test]
fn random_runs_hold_invariants() {
    let requested = std::env::var("QUORATE_SEEDS").ok();
    let number = |text: &str| text.parse::<u64>().unwrap();
    let seeds =
        match requested.as_deref().map(|requested| requested.split_once("..").ok_or(requested)) {
            Some(Ok((from, to))) => number(from)..number(to),
            Some(Err(seed)) => number(seed)..number(seed) + 1,
            None => SEEDS,
        };
    let is_one = seeds.end - seeds.start == 1 && std::env::var_os("QUORATE_NO_SHRINK").is_none();
    let is_measured = std::env::var_os("QUORATE_COVERAGE").is_some();
    is_measured.then(coverage::count_decisions);
    let failures = run_seeds(seeds);
    is_measured.then(|| println!("{}", coverage::report()));
    let mut kinds = BTreeMap::new();
    for (seed, outcome) in &failures {
        kinds.entry(failure_kind(&outcome.0)).or_insert((*seed, outcome));
    }
    for (seed, outcome) in kinds.into_values() {
        let (why, trace) = if is_one { &shrink(seed, outcome) } else { outcome };
        println!("== seed {seed} failed: {why}\n{trace}");
    }
    assert_eq!(failures.into_keys().collect::<Vec<_>>(), [0; 0], "failing seeds");
    if requested.is_none() {
        assert_eq!(coverage::missed_situations(), [], "choose default seeds that reach these");
    }
}
