//! The operator who runs `quorate restore`. The sequence itself is the command's own.

use std::sync::Arc;
use std::time::Duration;

use quorate_engine::apply::{self, Halt, Stop};
use quorate_engine::config_graph::build;
use quorate_engine::diag::{Diagnostic, Diagnostics, Reported};
use quorate_engine::event::IgnoreEvents;
use quorate_engine::observed::Observed;
use quorate_engine::plan::Plan;
use quorate_engine::quorum::RestoreRecord;
use quorate_engine::state::LockedState;
use quorate_engine::world::{Host, LocalFile};
use quorate_providers::etcd::backup::snapshot_file::Snapshot;
use quorate_providers::etcd::restore::{
    KnownMember, ObservedCluster, Operator, Proposal, Restoring, find_cluster,
};
use quorate_providers::transport::fake::HostFault;
use tokio::sync::{Notify, watch};

use super::run::{ApplyResult, ApplyStatus, FOREVER, Run};
use super::script::Act;
use crate::latency::Slow;
use crate::text;

/// What the operator saw during one run.
#[derive(Default)]
struct Session {
    diagnostics: Diagnostics,
    is_approved: bool,
    replaces_data: bool,
    is_resumed: bool,
    is_abandoned: bool,
    /// Faults that are armed when the plan starts, by host number.
    faults: Vec<(usize, (usize, HostFault))>,
}

/// Approves everything. Snapshots have no content, so none is read or saved.
struct Scripted<'a> {
    run: &'a Run,
    session: &'a mut Session,
    approved: &'a Notify,
}

/// The errors of a run, unless they are already among its diagnostics.
pub(super) struct Failure(pub Option<Diagnostic>);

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

fn snapshot(sha256: String, host: Option<Host>) -> Snapshot {
    let (path, saved, version) = ("snapshot.db".into(), None, None);
    Snapshot { path, host, size: 1, sha256, revision: 0, saved, has_checksum: true, version }
}

impl Operator for Scripted<'_> {
    type Error = Failure;

    fn fetch_releases(&self, _: &Plan, _: &Observed) -> Result<(), Diagnostic> {
        Ok(())
    }

    fn approve(&mut self, proposal: &Proposal<'_>, _: &LockedState) -> Result<(), Failure> {
        if let Proposal::Replace { plan, .. } | Proposal::Join { plan, .. } = proposal {
            plan.warnings.iter().for_each(|warning| self.session.diagnostics.push(warning.clone()));
        }
        self.session.replaces_data = matches!(proposal, Proposal::Replace { .. });
        self.session.is_abandoned = matches!(proposal, Proposal::Abandon { .. });
        self.session.is_resumed =
            matches!(proposal, Proposal::Replace { source, .. } if source.earlier.is_some());
        if let Some(event) = self.run.bench.before_apply.lock().unwrap().take() {
            event();
        }
        self.session.is_approved = true;
        self.approved.notify_one();
        Ok(())
    }

    fn begin_changes(&mut self) {}

    async fn during<T>(&mut self, jobs: usize, work: impl Future<Output = T>) -> T {
        for (host, fault) in self.session.faults.extract_if(.., |_| jobs > 0) {
            self.run.hosts[host].world().fault = Some(fault);
        }
        work.await
    }

    async fn reopen(
        &mut self,
        file: &LocalFile,
        member: Option<&KnownMember>,
        _: &LockedState,
    ) -> Result<Snapshot, Failure> {
        Ok(snapshot(file.sha256.clone(), member.map(|member| member.host.clone())))
    }

    async fn download(&mut self, _: &Host, from: &Snapshot) -> Result<Snapshot, Failure> {
        Ok(Snapshot { host: None, ..from.clone() })
    }

    async fn back_up(&mut self, _: &KnownMember) -> Result<(), Failure> {
        Ok(())
    }

    async fn recover(
        &mut self,
        _: Option<&RestoreRecord>,
        observed: &ObservedCluster,
        _: &mut LockedState,
    ) -> Result<Snapshot, Failure> {
        // Without a survivor, the operator falls back on a local snapshot.
        let host = observed.members.iter().find(|of| of.has_data).map(|of| of.host.clone());
        Ok(Snapshot { has_checksum: host.is_none(), ..snapshot(self.run.snapshot(), host) })
    }
}

impl Run {
    /// Restores the latest snapshot without the unreachable hosts. Scheduled faults count only the
    /// steps of the plan.
    pub async fn restore(&mut self) -> Result<ApplyResult, String> {
        self.abandon_unreachable_hosts();
        let reachable = (0..self.hosts.len()).filter(|host| !self.is_unreachable(*host));
        let faults = reachable.filter_map(|n| Some((n, self.hosts[n].world().fault.take()?)));
        let session = Session { faults: faults.collect(), ..Session::default() };
        let has_faults = !session.faults.is_empty();
        let result = self.checked_restore(Some(self.snapshot()), FOREVER, session).await?;
        match has_faults && result.status == ApplyStatus::Complete {
            true => Err("the restore ended before its scheduled fault".to_owned()),
            false => Ok(result),
        }
    }

    /// Powers off the unreachable hosts. They are wiped when they return.
    pub fn abandon_unreachable_hosts(&mut self) {
        for host in self.unreachable() {
            self.simulation.kill(&format!("h{host}"));
            self.abandoned.insert(host);
        }
    }

    /// Returns the SHA-256 of the latest snapshot.
    pub fn snapshot(&self) -> String {
        format!("{:016}", self.snapshots)
    }

    /// Runs the command with or without a snapshot, and kills it `time_limit` after approval.
    pub async fn restore_from(
        &mut self,
        given: Option<String>,
        time_limit: Duration,
    ) -> Result<ApplyResult, String> {
        let result = self.checked_restore(given, time_limit, Session::default()).await?;
        if !text(&result.diagnostics).contains("the state does not record which to keep") {
            return Ok(result);
        }
        // The command asks the user to choose a snapshot.
        self.snapshots += 1;
        self.checked_restore(Some(self.snapshot()), time_limit, Session::default()).await
    }

    /// Runs the command, then checks the invariants.
    async fn checked_restore(
        &mut self,
        given: Option<String>,
        time_limit: Duration,
        mut session: Session,
    ) -> Result<ApplyResult, String> {
        self.advance_seconds(1).await;
        self.simulation.write();
        self.wait();
        let (before, served) = (self.before(), self.simulation.served_revision());
        let clusters = self.simulation.clusters();
        self.act(Act::Restore { hcl: self.hcl(), has_snapshot: given.is_some() });
        let (approved, formed) = (Notify::new(), self.simulation.clusters_formed());
        let operator = Scripted { run: self, session: &mut session, approved: &approved };
        let status = tokio::select! {
            biased;
            status = run_command(operator, given) => status,
            () = async { approved.notified().await; tokio::time::sleep(time_limit).await } => ApplyStatus::Partial,
        };
        self.finish_sent_steps().await;
        // Before the approval, the only steps remove the copy of a survivor's data.
        let has_changed = session.is_approved && self.steps() != before.steps;
        let status = match status {
            ApplyStatus::Refused if has_changed => ApplyStatus::Partial,
            status => status,
        };
        let result = ApplyResult { status, diagnostics: session.diagnostics };
        self.log_steps(&before);
        self.log_result(&result);
        self.clear_faults();
        self.wait();
        if has_changed && session.replaces_data && !session.is_resumed {
            // The cluster of an interrupted restore may still form before its members are stopped.
            self.clusters += 1;
        } else if has_changed {
            self.clusters = self.clusters.max(formed + 1);
        }
        let is_applied = status == ApplyStatus::Complete && !session.is_abandoned;
        if is_applied || self.simulation.clusters() != clusters {
            self.applied = Some(self.desired.clone());
        }
        if session.replaces_data || clusters.len() > 1 {
            // This loss of quorum is intended.
            self.simulation.drop_connections();
        }
        self.check_safety()?;
        self.check_no_data_deleted(&before)?;
        // The cluster of a resumed restore may already have served at its new revision.
        let served = served.map(|revision| revision.saturating_sub(u64::from(session.is_resumed)));
        if !session.replaces_data {
            self.check_no_data_loss(&before)?;
        } else if status == ApplyStatus::Complete && self.simulation.served_revision() <= served {
            return Err(format!(
                "a restore did not raise the revision | {served:?} to {:?}",
                self.simulation.served_revision()
            ));
        }
        match text(&result.diagnostics).contains("Restored cluster is not serving yet") {
            true if self.simulation.clusters().len() > 1 => Err(format!(
                "a restore left a member of the old cluster | {}",
                self.simulation.describe()
            )),
            _ => Ok(result),
        }
    }
}

async fn run_command(operator: Scripted<'_>, given: Option<String>) -> ApplyStatus {
    let bench = &operator.run.bench;
    let (inputs, mut state) = (bench.inputs(&operator.run.hcl()), bench.lock());
    let config_graph = build(&inputs.config, &mut Diagnostics::default()).unwrap();
    let cluster = match find_cluster(state.state(), &inputs.registry, &[]) {
        Ok(cluster) => cluster,
        Err(error) => {
            operator.session.diagnostics.push(error);
            return ApplyStatus::Refused;
        }
    };
    let name = operator.run.snapshot_host.map(|host| format!("h{host}"));
    let mut hosts = cluster.members.iter().map(|member| member.host.clone());
    let host = hosts.find(|host| Some(&*host.name) == name.as_deref());
    let mut restoring = Restoring {
        run: apply::Run {
            inputs: &inputs,
            config_graph: &config_graph,
            world: Arc::new(Slow(bench.hosts.clone(), bench.latency)),
            env: bench.env.clone(),
            events: Arc::new(IgnoreEvents),
            parallelism: 10,
            stop: watch::channel(Stop::Run).1,
        },
        state: &mut state,
        cluster: &cluster,
        snapshot: given.map(|sha256| snapshot(sha256, host)),
        etcdutl: None,
        operator,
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
            ApplyStatus::Partial
        }
        Ok(_) => ApplyStatus::Complete,
        Err(Failure(error)) => {
            diagnostics.extend_with(error);
            ApplyStatus::Refused
        }
    }
}
