//! One run: a cluster, its configuration, and the commands of its operator.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use quorate_engine::diag::Diagnostics;
use quorate_engine::provider::machines::Disruption;
use quorate_engine::scope::PlanOptions;
use quorate_simulator::{App, Placement, PublishedCas};

use super::desired::{Desired, MACHINES, WORKERS};
use super::invariants::{check_failure, check_refusal};
use crate::commands::PendingPlan;
use crate::fixture::Fixture;
use crate::machines::kills::Kill;
use crate::machines::{Cluster, reboot};
use crate::seeds::{self, Rng};
use crate::text;

/// What has happened in a run, for the report of its failure.
pub(super) type Trace = Arc<Mutex<String>>;

/// The applies within which a cluster must converge. A replacement can postpone an upgrade, and an
/// interrupted change is finished or rolled back before the next one.
const MAX_APPLIES: usize = 4;

pub(super) struct Run {
    pub cluster: Cluster,
    pub desired: Desired,
    /// The machines that have been in the configuration.
    pub used: BTreeSet<&'static str>,
    /// The machines that have left the configuration while they were off.
    pub lost: Vec<&'static str>,
    /// What the ConfigMaps had when the run began.
    pub first_cas: PublishedCas,
    trace: Trace,
}

/// How a command has ended.
#[derive(Debug, PartialEq)]
pub(super) enum Ending {
    /// Its plan was empty.
    Unchanged,
    Complete,
    /// It has changed nothing, for this reason.
    Refused(String),
    Failed(String),
    Killed,
}

impl Run {
    /// Returns the cluster after its first apply. Each node has one replica of a workload.
    pub fn new(has_workers: bool, trace: Trace) -> Run {
        // This blocks: while a run awaited another thread, its paused clock would skip to its time
        // limit.
        static FIXTURES: [OnceLock<Fixture>; 2] = [const { OnceLock::new() }; 2];
        let create = async move || {
            let desired = Desired::new(has_workers);
            Ok(Run::bootstrap(&desired, &desired.hcl()).await)
        };
        let fixture =
            FIXTURES[usize::from(has_workers)].get_or_init(|| seeds::on_thread(create).unwrap());
        Run::of(fixture, Desired::new(has_workers), trace)
    }

    /// Like [`Run::new`], for [`Desired::with_batches`].
    pub fn with_batches(trace: Trace) -> Run {
        static FIXTURE: OnceLock<Fixture> = OnceLock::new();
        let create = async || {
            let desired = Desired::with_batches();
            Ok(Run::bootstrap(&desired, &desired.hcl()).await)
        };
        let fixture = FIXTURE.get_or_init(|| seeds::on_thread(create).unwrap());
        Run::of(fixture, Desired::with_batches(), trace)
    }

    /// Applies `hcl`, which has the nodes of `desired`, to fresh machines.
    pub async fn bootstrap(desired: &Desired, hcl: &str) -> Fixture {
        let cluster = Cluster::empty();
        for name in MACHINES.into_iter().chain(WORKERS) {
            cluster.install(name);
        }
        cluster.apply(hcl).await.unwrap();
        let Cluster { bench, fakes, simulation } = cluster;
        simulation.kubernetes(|api| api.kube_proxy = Some(desired.version().to_owned()));
        simulation.rewrite_secrets(desired.machines[0]);
        for node in desired.nodes() {
            simulation
                .workload(|pods| pods.add_pod(&format!("web-{node}"), node, Some("ReplicaSet")));
        }
        Fixture::of(&bench, fakes, simulation)
    }

    pub fn of(fixture: &Fixture, desired: Desired, trace: Trace) -> Run {
        let (mut bench, fakes, simulation) = fixture.copy();
        bench.latency.pause = Duration::from_secs(2);
        let used = desired.nodes().into_iter().collect();
        let first_cas = simulation.keys(|keys| keys.published.clone());
        Run {
            cluster: Cluster { bench, fakes, simulation },
            desired,
            used,
            lost: Vec::new(),
            first_cas,
            trace,
        }
    }

    /// Adds apps of each shape, on random nodes.
    pub fn deploy_apps(&self, rng: &mut Rng) {
        let nodes = self.desired.nodes();
        for name in ["a", "b", "c"] {
            let replicas = rng.pick(&[1, 2, 2, 3, 8]);
            let app = App {
                start: Duration::from_secs(rng.pick(&[1, 20, 40])),
                min_available: rng.pick(&[None, None, None, Some(0), Some(replicas - 1)]),
                ..App::slow(name)
            };
            // A budget rightly blocks for good once several of its pods are tied to one node.
            let has_volumes = app.min_available.is_none() && rng.below(3) == 0;
            let placement = if has_volumes { Placement::LocalVolume } else { Placement::Anywhere };
            let app = App { placement, ..app };
            let on: Vec<&str> = (0..replicas).map(|_| rng.pick(&nodes)).collect();
            self.log(format!("deploy {app:?} on {on:?}"));
            self.cluster.simulation.workload(|workload| workload.apps.add(app, &on));
        }
    }

    pub fn log(&self, line: impl AsRef<str>) {
        *self.trace.lock().unwrap() += &format!("{}\n", line.as_ref());
    }

    /// Plans and applies, and checks the invariants.
    pub async fn apply(
        &self,
        hcl: &str,
        options: &PlanOptions,
        kill: Option<Kill>,
    ) -> Result<Ending, String> {
        match Box::pin(self.cluster.bench.make_plan(hcl, options)).await {
            Ok(pending) => self.apply_plan(pending, kill).await,
            Err(errors) => self.refused(&errors),
        }
    }

    /// Applies a plan, and checks the invariants.
    pub async fn apply_plan(
        &self,
        pending: PendingPlan,
        kill: Option<Kill>,
    ) -> Result<Ending, String> {
        let bench = &self.cluster.bench;
        if pending.planned.changes.is_empty() {
            return Ok(Ending::Unchanged);
        }
        let announced = pending.planned.disruptions.clone();
        let mut result = None;
        let command = async { result = Some(Box::pin(bench.apply_plan(pending)).await) };
        self.run_watched(&announced, kill, command).await?;
        let ending = match result {
            None => Ending::Killed,
            Some(Err(errors)) => return self.refused(&errors),
            Some(Ok((_, outcome))) if outcome.is_complete() => Ending::Complete,
            Some(Ok((_, outcome))) => {
                let mut errors = Diagnostics::default();
                for error in
                    outcome.failed.into_iter().map(|(_, error)| error).chain(outcome.unhealthy)
                {
                    check_failure(&error)?;
                    errors.push(error);
                }
                Ending::Failed(text(&errors))
            }
        };
        self.log(format!("  apply: {ending:?}"));
        Ok(ending)
    }

    /// Checks that a refusal has a next step.
    pub fn refused(&self, errors: &Diagnostics) -> Result<Ending, String> {
        self.log(format!("  refused: {}", text(errors)));
        check_refusal(errors)?;
        Ok(Ending::Refused(text(errors)))
    }

    /// Reboots all machines, and checks the invariants.
    pub async fn reboot(&self, kill: Option<Kill>) -> Result<Ending, String> {
        let announced: Vec<Disruption> = match self.cluster.plan(reboot(&[])).await {
            Ok(plan) => plan.disruptions().cloned().collect(),
            Err(refusal) => return Ok(Ending::Refused(refusal)),
        };
        let mut result = None;
        let command = async { result = Some(self.cluster.roll(reboot(&[])).await) };
        self.run_watched(&announced, kill, command).await?;
        let ending = match result {
            None => Ending::Killed,
            Some(Ok(_)) => Ending::Complete,
            Some(Err(error)) => Ending::Failed(error),
        };
        self.log(format!("  reboot: {ending:?}"));
        Ok(ending)
    }

    async fn run_watched(
        &self,
        announced: &[Disruption],
        kill: Option<Kill>,
        command: impl Future<Output = ()>,
    ) -> Result<(), String> {
        for disruption in announced {
            self.log(format!("    {}", disruption.description()));
        }
        let ready = self.cluster.simulation.workload(|workload| workload.apps.ready());
        self.watch_nodes();
        match kill {
            Some(kill) => drop(self.cluster.kill(kill, command).await),
            None => command.await,
        }
        self.cluster.finish_reboots();
        self.check_apps(announced, &ready)?;
        self.check_command(announced)
    }

    /// Applies until the plan is empty, and returns the refusal or the failure if it never is.
    pub async fn apply_until_unchanged(&self, hcl: &str) -> Result<Ending, String> {
        let mut ending = Ending::Complete;
        for _ in 0..=MAX_APPLIES {
            ending = self.apply(hcl, &PlanOptions::default(), None).await?;
            if matches!(ending, Ending::Unchanged | Ending::Refused(_)) {
                break;
            }
        }
        Ok(ending)
    }

    /// Brings the cluster to the configuration. If that is refused, the operator splits the change,
    /// as the refusals advise, and first applies one of the `intermediate` configurations.
    pub async fn converge(&self, intermediate: &[Desired]) -> Result<(), String> {
        let mut ending = self.apply_until_unchanged(&self.desired.hcl()).await?;
        for first in intermediate {
            if !matches!(ending, Ending::Refused(_)) {
                break;
            }
            self.log(format!("  first: {first:?}"));
            self.apply_until_unchanged(&first.hcl()).await?;
            ending = self.apply_until_unchanged(&self.desired.hcl()).await?;
        }
        match ending {
            Ending::Unchanged => self.check_converged(),
            Ending::Refused(why) | Ending::Failed(why) => {
                let summary = why.split(':').next().unwrap_or_default();
                Err(format!("dead end: {summary} | {why}"))
            }
            Ending::Complete | Ending::Killed => Err("the plan never becomes empty".to_owned()),
        }
    }
}
