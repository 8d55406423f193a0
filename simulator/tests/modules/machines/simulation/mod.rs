//! Randomized simulation of the README's Kubernetes cluster, with and without workers.
//!
//! Each event is a task of an operator, such as an upgrade or a reboot. Its first attempt may be
//! killed, hit a fault or lose a machine. The operator then runs it again, and the cluster must
//! match the configuration. `invariants.rs` judges every command by the simulated machines.
//!
//! `QUORATE_SEEDS` selects the seeds, as for the simulation of etcd.

mod desired;
mod events;
mod inputs;
mod invariants;
mod key_rotation;
mod lies;
mod pairs;
mod run;
mod secret_files;

use std::sync::PoisonError;

use self::run::{Run, Trace};
use crate::seeds::{self, Rng, RunResult, Seeds};

fn simulate(seed: u64, events: &[u64]) -> RunResult {
    let trace = Trace::default();
    let (events, shared) = (events.to_vec(), trace.clone());
    let outcome = seeds::on_thread(async move || {
        let mut run = match seed % 4 {
            3 => Run::with_batches(shared),
            rest => Run::new(rest == 1, shared),
        };
        run.cluster.bench.latency.seed = Some(seed);
        run.deploy_apps(&mut Rng(seed));
        for event in events {
            run.event(&mut Rng(event)).await?;
        }
        Ok(())
    });
    outcome.map_err(|why| (why, trace.lock().unwrap_or_else(PoisonError::into_inner).clone()))
}

#[test]
fn random_kubernetes_runs_hold_invariants() {
    let seeds = Seeds { default: 0..8, event_count: 3..7, simulate };
    assert_eq!(seeds.failures(), [0; 0], "failing seeds");
}
