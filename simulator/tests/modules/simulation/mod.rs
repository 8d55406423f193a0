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

use std::ops::Range;
use std::sync::PoisonError;

use desired::{Layout, RELEASES};
use optional_inputs::OptionalInputs;
use outages::Outage;
use run::{FOREVER, HOSTS, MACHINES, Run, SharedTrace};

use crate::seeds::{self, Rng, RunResult, Seeds};

/// Seeds that run by default. Together, they reach every [`coverage::Situation`].
const SEEDS: Range<u64> = 30..42;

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

fn simulate_on_thread(seed: u64, events: &[u64]) -> RunResult {
    let trace = SharedTrace::default();
    let (all, shared) = (events.to_vec(), trace.clone());
    let outcome = seeds::on_thread(async move || simulate(seed, &all, shared).await);
    let recorded = trace.lock().unwrap_or_else(PoisonError::into_inner);
    coverage::count_situations(seed, &recorded.situations);
    if let Ok(file) = std::env::var("QUORATE_SCRIPT") {
        std::fs::write(file, serde_json::to_string(&recorded.acts).unwrap()).unwrap();
    }
    outcome.map_err(|why| (why, recorded.text.clone()))
}

#[test]
fn random_runs_hold_invariants() {
    let is_measured = std::env::var_os("QUORATE_COVERAGE").is_some();
    is_measured.then(coverage::count_decisions);
    let failures =
        Seeds { default: SEEDS, event_count: 6..21, simulate: simulate_on_thread }.failures();
    is_measured.then(|| println!("{}", coverage::report()));
    assert_eq!(failures, [0; 0], "failing seeds");
    if seeds::requested().is_none() {
        assert_eq!(coverage::missed_situations(), [], "choose default seeds that reach these");
    }
}
