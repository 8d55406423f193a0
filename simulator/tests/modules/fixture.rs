//! Cluster fixtures for tests.

use std::fs;
use std::sync::Arc;

use quorate_simulator::{Simulation, fake_hosts};
use quorate_transport::fake::Fakes;

use crate::Bench;
use crate::cluster::{healthy_host, simulated};

/// A cluster that is created once and copied for each test that needs it.
pub(crate) struct Fixture {
    state: Vec<u8>,
    fakes: Fakes,
    simulation: Arc<Simulation>,
}

impl Fixture {
    /// Applies a configuration to these hosts.
    pub async fn new(hosts: &[&str], hcl: &str) -> Fixture {
        let (fakes, simulation) = simulated();
        hosts.iter().for_each(|name| drop(healthy_host(&fakes, name)));
        let bench = Bench::with(fake_hosts(fakes.clone()));
        bench.apply(hcl).await;
        Fixture::of(&bench, fakes, simulation)
    }

    /// Keeps the state of a workspace with its hosts.
    pub fn of(bench: &Bench, fakes: Fakes, simulation: Arc<Simulation>) -> Fixture {
        let state = fs::read(bench.dir.path().join("state.json")).unwrap();
        Fixture { state, fakes, simulation }
    }

    pub fn copy(&self) -> (Bench, Fakes, Arc<Simulation>) {
        let simulation = Arc::new(Simulation::clone(&self.simulation));
        let fakes = self.fakes.copy(simulation.clone());
        let bench = Bench::with(fake_hosts(fakes.clone()));
        fs::write(bench.dir.path().join("state.json"), &self.state).unwrap();
        (bench, fakes, simulation)
    }
}
