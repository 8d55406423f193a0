//! Runs `quorate restore` as an operator who approves everything. The sequence is the command's
//! own.

use std::sync::Arc;

use quorate_engine::apply::{self, Halt, Stop};
use quorate_engine::config_graph::{ConfigGraph, build};
use quorate_engine::diag::{Diagnostic, Diagnostics, Reported};
use quorate_engine::evaluation::Inputs;
use quorate_engine::event::IgnoreEvents;
use quorate_engine::observed::Observed;
use quorate_engine::plan::{Plan, Planning};
use quorate_engine::prepare::prepare;
use quorate_engine::quorum::ClusterId;
use quorate_engine::scope::PlanOptions;
use quorate_engine::state::State;
use quorate_engine::world::{Host, Op};
use quorate_operations::backup::snapshot_file::Snapshot;
use quorate_operations::restore::{
    ClusterToRestore, Operator, Origin, Proposal, Request, Restoring, Survey,
};
use quorate_providers::etcd::KnownMember;
use quorate_transport::fake::{Fake, HostFault};
use tokio::sync::{Notify, watch};

use crate::Bench;

/// The circumstances of one run, and what the operator saw.
#[derive(Default)]
pub(crate) struct Session {
    /// The hosts `h0`, `h1` and so on, if the run reads their data.
    pub hosts: Vec<Arc<Fake>>,
    /// Faults that are armed once the restored member serves, by host number.
    pub faults: Vec<(usize, (usize, HostFault))>,
    /// Notified at each approval.
    pub approved: Arc<Notify>,
    pub diagnostics: Diagnostics,
    /// The warnings that accompany a proposal.
    pub warnings: Diagnostics,
    /// True if every plan that issues a certificate fails, as with a signer that is down.
    pub is_signer_down: bool,
    /// True if a change of the members was approved.
    pub is_approved: bool,
    pub replaces_data: bool,
    pub is_resumed: bool,
    pub is_restored: bool,
    /// The revision of the survivor whose data was approved.
    pub recovered: Option<u64>,
}

struct Scripted<'a> {
    bench: &'a Bench,
    config: (&'a Inputs, &'a ConfigGraph),
    session: &'a mut Session,
}

/// The errors of a run, unless they are already among its diagnostics.
pub(crate) struct Failure(pub Option<Diagnostic>);

impl From<Diagnostic> for Failure {
    fn from(error: Diagnostic) -> Failure {
        Failure(Some(error))
    }
}

impl From<Reported> for Failure {
    fn from(_: Reported) -> Failure {
        Failure(None)
    }
}

impl From<Halt> for Failure {
    fn from(halt: Halt) -> Failure {
        let Halt::World(error) = halt else { panic!("{halt:?}") };
        error.diagnostic().into()
    }
}

impl Operator for Scripted<'_> {
    type Error = Failure;

    async fn plan(
        &mut self,
        state: &State,
        options: &PlanOptions,
        diagnostics: &mut Diagnostics,
    ) -> Result<(Planning, Observed), Failure> {
        let (inputs, graph) = self.config;
        Ok(Box::pin(prepare(inputs, graph, state, options, self.bench.context(), diagnostics))
            .await?)
    }

    fn approve(&mut self, proposal: &Proposal<'_>, _: &Survey) -> Result<(), Failure> {
        let session = &mut *self.session;
        session.approved.notify_one();
        match proposal {
            Proposal::ReadSurvivors { .. } => return Ok(()),
            Proposal::Replace { origin, .. } => {
                session.replaces_data = true;
                session.is_resumed = matches!(origin, Origin::Interrupted(_));
                if let Origin::Survivor(_, _, copy) = origin {
                    session.recovered = Some(copy.revision);
                }
            }
            Proposal::Rejoin { .. } | Proposal::Abandon => {}
        }
        if let Some(event) = self.bench.before_apply.lock().unwrap().take() {
            event();
        }
        session.is_approved = true;
        Ok(())
    }

    async fn sign(&mut self, plan: &Plan) -> Result<(), Failure> {
        let mut steps = plan.objects.iter().flat_map(|object| object.change.steps());
        if self.session.is_signer_down && steps.any(|step| matches!(step.op, Op::Compute { .. })) {
            return Err(Diagnostic::external("Sign command failed", "It is down.").into());
        }
        Ok(())
    }

    fn warn(&mut self, warning: Diagnostic) {
        self.session.warnings.push(warning);
    }

    fn restored(&mut self, _: &ClusterId) -> Result<(), Failure> {
        self.session.is_restored = true;
        for (host, fault) in self.session.faults.drain(..) {
            self.session.hosts[host].world().fault = Some(fault);
        }
        Ok(())
    }

    async fn during<T>(&mut self, _: usize, work: impl Future<Output = T>) -> T {
        work.await
    }

    async fn inspect(&mut self, host: &Host, path: &str) -> Option<Snapshot> {
        let fake = self.session.hosts.get(host.name[1..].parse::<usize>().ok()?)?;
        let copy = self.bench.snapshot(fake.world().snapshot_revision(path));
        let (name, host) = (format!("{host}:{path}"), Some(host.clone()));
        Some(Snapshot { name, host, path: path.into(), has_checksum: false, ..copy })
    }

    async fn download(&mut self, _: &Host, from: &Snapshot) -> Result<Snapshot, Failure> {
        Ok(self.bench.snapshot(from.revision))
    }

    async fn back_up(&mut self, _: &KnownMember) -> Result<(), Failure> {
        Ok(())
    }
}

impl Bench {
    /// Saves a local snapshot with this revision.
    pub(crate) fn snapshot(&self, revision: u64) -> Snapshot {
        let (path, sha256) = (self.dir.path().join("snapshot.db"), format!("{revision:064}"));
        std::fs::write(&path, revision.to_string()).unwrap();
        Snapshot {
            name: "etcd.db".to_owned(),
            path,
            host: None,
            size: 1,
            sha256,
            revision,
            saved: None,
            has_checksum: true,
            version: None,
        }
    }

    /// Restores a local snapshot. Returns the text of the errors, unless all members have joined.
    pub(crate) async fn restore(&self, hcl: &str) -> Result<(), String> {
        self.restore_snapshot(hcl, self.snapshot(1)).await
    }

    pub(crate) async fn restore_snapshot(
        &self,
        hcl: &str,
        snapshot: Snapshot,
    ) -> Result<(), String> {
        let request =
            |_: &ClusterToRestore| Request { snapshot: Some(snapshot), ..Request::default() };
        let mut session = Session::default();
        let is_complete = self.run_restore(hcl, request, &mut session).await;
        if is_complete { Ok(()) } else { Err(crate::text(&session.diagnostics)) }
    }

    /// Runs the command, and returns true if it completes.
    pub(crate) async fn run_restore(
        &self,
        hcl: &str,
        request: impl FnOnce(&ClusterToRestore) -> Request,
        session: &mut Session,
    ) -> bool {
        let (inputs, mut state) = (&self.inputs(hcl), self.lock());
        let config_graph = &build(&inputs.config, &mut Diagnostics::default()).unwrap();
        let cluster = ClusterToRestore::find(inputs, config_graph, state.state(), &[]);
        let Ok(cluster) = cluster.map_err(|error| session.diagnostics.push(error)) else {
            return false;
        };
        let mut restoring = Restoring {
            run: apply::Run {
                inputs,
                config_graph,
                world: self.world(),
                env: self.env.clone(),
                events: Arc::new(IgnoreEvents),
                parallelism: 10,
                stop: watch::channel(Stop::Run).1,
            },
            state: &mut state,
            request: request(&cluster),
            cluster,
            operator: Scripted { bench: self, config: (inputs, config_graph), session },
            diagnostics: Diagnostics::default(),
            stopped: Vec::new(),
        };
        let result = Box::pin(restoring.run()).await;
        let diagnostics = &mut restoring.operator.session.diagnostics;
        diagnostics.extend(restoring.diagnostics);
        match result {
            Ok(Some(outcome)) if !outcome.is_complete() => {
                let failed = outcome.failed.into_iter().map(|(_, why)| why);
                failed.chain(outcome.unhealthy).for_each(|why| diagnostics.push(why));
            }
            Ok(_) => return true,
            Err(Failure(error)) => diagnostics.extend_with(error),
        }
        false
    }
}
