//! Clusters that are bootstrapped once, and copied for each scenario that starts from one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use quorate_engine::scope::PlanOptions;
use quorate_simulator::Simulation;
use quorate_transport::fake::Fakes;
use tokio::sync::OnceCell;

use super::desired::Desired;
use super::run::{ApplyStatus, FOREVER, Run, SharedTrace, StateFiles};
use crate::sent_certificates::SentCertificate;

/// The clusters by their configuration, in its `Debug` format.
static CLUSTERS: Mutex<BTreeMap<String, Arc<OnceCell<Bootstrapped>>>> = Mutex::new(BTreeMap::new());

/// All that the first apply of a run changes.
struct Bootstrapped {
    fakes: Fakes,
    simulation: Arc<Simulation>,
    state_files: StateFiles,
    sent_certificates: Vec<SentCertificate>,
    /// The operator's clock, as a Unix time.
    now: i64,
    is_guarded: bool,
}

impl Bootstrapped {
    async fn create(desired: Desired) -> Bootstrapped {
        let mut run = Run::on_empty_hosts(desired, SharedTrace::default());
        run.desired.control_planes.clone().for_each(|host| run.start_kubelet(host));
        let created = run.apply(PlanOptions::default(), FOREVER).await.unwrap();
        assert_eq!(created.status, ApplyStatus::Complete);
        assert_eq!(run.bench.plan(&run.hcl()).await.changes, [""; 0]);
        Bootstrapped {
            fakes: run.fakes.clone(),
            simulation: run.simulation.clone(),
            state_files: run.state_files(),
            sent_certificates: run.sent_certificates(),
            now: run.bench.env.now,
            is_guarded: run.is_guarded,
        }
    }
}

impl Run {
    /// Returns a run whose first apply has created this cluster, without a fault.
    pub async fn bootstrapped(desired: Desired, trace: SharedTrace) -> Run {
        let cell = CLUSTERS.lock().unwrap().entry(format!("{desired:?}")).or_default().clone();
        let original = cell.get_or_init(|| Box::pin(Bootstrapped::create(desired.clone()))).await;

        let simulation = Arc::new(Simulation::clone(&original.simulation));
        let fakes = original.fakes.copy(simulation.clone());
        let mut run = Run::on_hosts(fakes, simulation, desired, trace);
        run.put_state_files(&original.state_files);
        run.bench.sent_certificates = Some(Arc::new(original.sent_certificates.clone().into()));
        run.bench.advance_clock(original.now - run.bench.env.now);
        run.applied = Some(run.desired.clone());
        run.is_guarded = original.is_guarded;
        run.log("bootstrapped");
        run
    }
}
