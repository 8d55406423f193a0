//! The sequence of `quorate restore`: probe, plan, approve, revalidate, stop the API servers,
//! apply, and start them again. An interrupted restore resumes from the record in the state.

use std::collections::BTreeSet;

use quorate_engine::apply::{Halt, Maintenance, Outcome, Revalidated, Run, apply, revalidate};
use quorate_engine::diag::{Diagnostic, Diagnostics, NextStep, Severity};
use quorate_engine::observe::ObserveContext;
use quorate_engine::observed::Observed;
use quorate_engine::plan::{Extent, PlanOptions, Planning, Schedule, schedule};
use quorate_engine::prepare::prepare;
use quorate_engine::quorum::{Restore, RestoreRecord};
use quorate_engine::state::{Entry, LockedState, rfc3339};
use quorate_engine::value::Text;
use quorate_engine::world::{Host, LocalFile, Step};

use super::cluster::{self, Cluster};
use super::operator::{Operator, Proposal, RestoreSource};
use super::{ObservedCluster, RestoreAction, observe_members, preflight, wait_until_serving};
use crate::etcd::backup::snapshot_file::Snapshot;
use crate::kubeadm::api_servers::{self, ApiServer};

/// The name under which the journal records steps that are not part of the plan.
pub const OPERATION: &str = "restore";

/// The status of the members and API servers, and the action that follows from it.
pub struct Survey {
    /// The members.
    pub members: ObservedCluster,
    /// The API servers that use the members.
    pub api_servers: Vec<ApiServer>,
    action: RestoreAction,
}

/// One run of `quorate restore`.
pub struct Restoring<'a, O> {
    /// The configuration and the hosts.
    pub run: Run<'a>,
    /// The locked state.
    pub state: &'a mut LockedState,
    /// The cluster to restore.
    pub cluster: &'a Cluster,
    /// The snapshot given on the command line.
    pub snapshot: Option<Snapshot>,
    /// The `etcdutl` binary to upload to the hosts.
    pub etcdutl: Option<LocalFile>,
    /// The user interface.
    pub operator: O,
    /// Collects warnings and errors.
    pub diagnostics: Diagnostics,
    /// Collects the API servers that the run leaves stopped.
    pub stopped: Vec<ApiServer>,
}

type Prepared = ((Planning, Schedule), Observed);

impl<O: Operator> Restoring<'_, O> {
    /// Starts, resumes or abandons a restore. Returns the outcome of the plan, if one was applied.
    ///
    /// # Errors
    /// Fails if the restore is unsafe or not approved, or if a step outside the plan fails.
    pub async fn run(&mut self) -> Result<Option<Outcome>, O::Error> {
        let found = self.survey().await;
        preflight::check_access(&found.members)?;
        let is_stopped = found.api_servers.iter().any(|server| server.is_stopped);
        let outcome = match (found.action, self.recorded().cloned()) {
            (RestoreAction::Join, Some(record)) => self.join(&found, record).await?,
            (RestoreAction::Nothing, _) if !is_stopped => {
                return Err(preflight::recovery_refused(&found.members).into());
            }
            (RestoreAction::Nothing | RestoreAction::Abandon, _) => {
                return self.abandon(&found).await.map(|()| None);
            }
            (_, last) => self.replace(&found, last.as_ref()).await?,
        };
        Ok(Some(outcome))
    }

    async fn survey(&self) -> Survey {
        let (look, members, state) = (&*self.run.world, &self.cluster.members, self.state.state());
        let used: Vec<(Host, String)> =
            members.iter().map(|m| (m.host.clone(), m.client_url.clone())).collect();
        let all = Vec::from_iter(BTreeSet::from_iter(state.hosts(&self.run.inputs.registry)));
        let (members, mut api_servers) =
            tokio::join!(observe_members(look, members), api_servers::find(look, &all, &used));
        let own = self.cluster.name.to_string();
        if state.restores.iter().any(|(of, record)| **of != *own && !record.is_over) {
            // Other API servers may have been stopped for the restore of another cluster.
            api_servers.retain(|server| server.uses(&used));
        }
        let sha256 = self.snapshot.as_ref().map(|snapshot| &*snapshot.sha256);
        let action = RestoreAction::of(self.recorded(), sha256, &members);
        Survey { members, api_servers, action }
    }

    /// Restores all reachable members from a snapshot.
    async fn replace(
        &mut self,
        found: &Survey,
        last: Option<&RestoreRecord>,
    ) -> Result<Outcome, O::Error> {
        preflight::check_no_split(&*self.run.world, self.cluster, &found.members, None).await?;
        let mut source = self.source(found).await?;
        preflight::check_space_for_snapshot(&found.members, source.snapshot.size)?;
        let (restore, prepared) = self.plan_restore(&mut source, found).await?;
        let (plan, registry) = (&prepared.0.0.plan, &self.run.inputs.registry);
        let members = self.cluster.planned_members(plan, registry);
        let tools = preflight::tool_checks(self.cluster, plan, &members, &restore)?;
        let record = RestoreRecord {
            service: cluster::restored_id(&members, &restore.token),
            restore,
            since: rfc3339(self.run.inputs.now),
            is_over: false,
            follows_unfinished: last.is_some_and(|r| !r.is_over && found.members.has_begun(r)),
            excluded: self.cluster.excluded(&found.members, last),
            previous: last.and_then(RestoreRecord::last_finished).map(Box::new),
        };
        self.operator.approve(&Proposal::Replace { source: &source, found, plan }, self.state)?;
        let (plan, now) = self.revalidate(prepared, found).await?;
        preflight::check_no_split(&*self.run.world, self.cluster, &now, Some(plan.plan())).await?;
        self.operator.begin_changes();
        for (check, clean_up) in tools {
            let checked = self.steps(&check, false).await;
            let cleaned = self.steps(&clean_up, true).await;
            checked.map_err(preflight::unusable_tool).and(cleaned)?;
        }
        // This record keeps other plans from changing the members.
        self.record(Some(record.clone()))?;
        self.execute(plan, &found.api_servers, &record).await
    }

    /// Plans the restore. An interrupted restore that cannot resume is dropped from `source`, so
    /// that all members get a new token and a higher revision.
    async fn plan_restore(
        &mut self,
        source: &mut RestoreSource,
        found: &Survey,
    ) -> Result<(Restore, Prepared), O::Error> {
        loop {
            let restore = self.parameters(source, &found.members);
            let options = PlanOptions { restore: Some(restore.clone().into()), ..<_>::default() };
            let prepared = self.plan(options, &found.api_servers).await?;
            let (plan, registry) = (&prepared.0.0.plan, &self.run.inputs.registry);
            let resumes = |id: &str| self.cluster.resumes(id, &restore, plan, registry);
            if source.earlier.take_if(|earlier| !resumes(&earlier.service)).is_none() {
                return Ok((restore, prepared));
            }
        }
    }

    /// Picks the data to restore: the given snapshot, an interrupted restore's, or a survivor's.
    async fn source(&mut self, found: &Survey) -> Result<RestoreSource, O::Error> {
        let earlier = self.recorded().filter(|_| found.action == RestoreAction::Resume).cloned();
        let snapshot = match (self.snapshot.clone(), &earlier) {
            (Some(given), _) => given,
            (None, Some(record)) => self.operator.reopen(&record.restore.snapshot)?,
            (None, None) => self.operator.recover(&found.members, self.state).await?,
        };
        let is_rescued = found.action == RestoreAction::FromSurvivors;
        Ok(RestoreSource { snapshot, earlier, is_rescued })
    }

    /// Returns the restore parameters. A resumed restore keeps its token and its revision, and
    /// skips the members that are already restored.
    fn parameters(&self, source: &RestoreSource, before: &ObservedCluster) -> Restore {
        let Snapshot { path, size, sha256, version, has_checksum, revision, .. } =
            source.snapshot.clone();
        let known = self.cluster.recorded_revision(self.state.state(), &self.run.inputs.registry);
        let highest = revision.max(known).max(before.revision().unwrap_or_default());
        let earlier = source.earlier.as_ref().map(|record| &record.restore);
        let mark = sha256.get(..16).unwrap_or_default();
        let token = || format!("{mark}-{}", self.run.inputs.now).into();
        let revision_bump = earlier.map_or_else(
            || (highest - revision).saturating_add(Restore::REVISION_MARGIN),
            |earlier| earlier.revision_bump,
        );
        Restore {
            version: version.as_deref().map(Text::from),
            token: earlier.map_or_else(token, |earlier| earlier.token.clone()),
            revision_bump,
            revision: revision.saturating_add(revision_bump),
            lacks_checksum: !has_checksum,
            done: source.earlier.as_ref().map(|record| before.done(record)).unwrap_or_default(),
            snapshot: LocalFile { path, size, sha256 },
            // The program runs as root, so it never comes from the state.
            program: self.etcdutl.clone(),
        }
    }

    /// Rejoins members that have another cluster's data to the restored cluster.
    async fn join(&mut self, found: &Survey, record: RestoreRecord) -> Result<Outcome, O::Error> {
        let foreign = || found.members.foreign(&record);
        // Stop only the API servers on the hosts of rejoining members.
        let mut servers = found.api_servers.clone();
        servers.retain(|server| server.is_stopped || foreign().any(|m| m.host == server.host));
        let rejoin = Some(foreign().map(|member| member.name.clone()).collect());
        let prepared = self.plan(PlanOptions { rejoin, ..<_>::default() }, &servers).await?;
        let proposal = Proposal::Join { record: &record, found, plan: &prepared.0.0.plan };
        self.operator.approve(&proposal, self.state)?;
        let (plan, now) = self.revalidate(prepared, found).await?;
        self.operator.begin_changes();
        // Back up the other cluster first, because clients may have written to it.
        let revisions = now.foreign(&record).filter_map(|member| {
            let known = self.cluster.members.iter().find(|known| known.name == member.name)?;
            Some((member.endpoint_status.as_ref()?.revision, known))
        });
        if let Some((_, member)) = revisions.max_by_key(|(revision, _)| *revision) {
            self.operator.back_up(member).await?;
        }
        self.execute(plan, &servers, &record).await
    }

    /// Abandons a restore that changed no member, and starts the API servers that it stopped.
    async fn abandon(&mut self, found: &Survey) -> Result<(), O::Error> {
        self.stopped = found.api_servers.iter().filter(|s| s.is_stopped).cloned().collect();
        self.operator.approve(&Proposal::Abandon { stopped: &self.stopped }, self.state)?;
        self.probe_again(found).await?;
        self.operator.begin_changes();
        self.end(self.recorded().and_then(RestoreRecord::last_finished)).await
    }

    /// Creates a plan that is applied while these API servers are stopped.
    async fn plan(
        &mut self,
        options: PlanOptions,
        stopped: &[ApiServer],
    ) -> Result<Prepared, O::Error> {
        let moved_away = stopped.iter().map(ApiServer::manifest_location).collect();
        let extent = Extent::Only(self.cluster.targets.clone());
        let options = PlanOptions { extent, moved_away, ..options };
        let Run { inputs, config_graph, world, env, events, .. } = &self.run;
        let context = ObserveContext { look: &**world, env: &**env, events: &**events };
        let state = self.state.state();
        let work = prepare(inputs, config_graph, state, &options, context, &mut self.diagnostics);
        let prepared = self.operator.during(0, work).await;
        // Advice to run this command would hide the warning that says how to unblock it.
        let is_circular = |found: &Diagnostic| {
            found.severity == Severity::Warning && found.next_step() == Some(&NextStep::Restore)
        };
        self.diagnostics.retain(|found| prepared.is_ok() || !is_circular(found));
        let (mut planning, observed) = prepared?;
        // The restore resolves the members' existing problems, so drop those warnings.
        self.diagnostics.retain(|found| observed.remarks.iter().all(|(_, remark)| remark != found));
        // The operator must see the other warnings before the approval, and only gets the plan.
        planning.plan.warnings.extend(std::mem::take(&mut self.diagnostics).iter().cloned());
        // Order the steps now, so that scheduling cannot fail after the API servers are stopped.
        let schedule = schedule(&planning, config_graph, &inputs.config, state)?;
        Ok(((planning, schedule), observed))
    }

    /// Checks under the host locks that the plan and the action are still safe.
    async fn revalidate(
        &mut self,
        (plan, observed): Prepared,
        found: &Survey,
    ) -> Result<(Revalidated, ObservedCluster), O::Error> {
        let plan = revalidate(&self.run, plan, &observed, self.state).await;
        let plan = plan.map_err(|rejection| rejection.report(&mut self.diagnostics))?;
        Ok((plan, self.probe_again(found).await?))
    }

    /// Locks the members' hosts, and fails if the approved action no longer fits the cluster.
    async fn probe_again(&self, found: &Survey) -> Result<ObservedCluster, Diagnostic> {
        let hosts: Vec<Host> = self.cluster.members.iter().map(|m| m.host.clone()).collect();
        self.run.world.lock(&hosts, self.state.holder()).await.map_err(|e| e.diagnostic())?;
        let now = self.survey().await;
        let restored = |survey: &Survey| {
            let record = self.recorded().filter(|_| found.action != RestoreAction::FromSnapshot)?;
            let foreign = survey.members.foreign(record).map(|member| member.name.clone());
            Some((foreign.collect::<Vec<_>>(), survey.members.done(record)))
        };
        let has_written = now.members.revision() > found.members.revision();
        let change = if now.action != found.action {
            "The cluster gained or lost quorum"
        } else if now.action == RestoreAction::FromSurvivors && has_written {
            "The surviving members accepted writes"
        } else if restored(&now) != restored(found) {
            "Members of the restored or the previous cluster started or stopped"
        } else if now.api_servers != found.api_servers {
            "The API servers changed"
        } else {
            return Ok(now.members);
        };
        let detail = format!("{change} while the restore awaited approval. Nothing was changed.");
        let help = "Check `quorate status` before you run the command again.";
        Err(Diagnostic::external("Plan is stale", detail).help(help))
    }

    /// Stops the API servers, applies the plan, and starts them once the cluster is restored.
    async fn execute(
        &mut self,
        plan: Revalidated,
        servers: &[ApiServer],
        record: &RestoreRecord,
    ) -> Result<Outcome, O::Error> {
        self.stopped = servers.to_vec();
        if let Err(halt) = self.stop_servers(servers).await {
            self.try_abandon(record).await?;
            return Err(halt.into());
        }
        let jobs = plan.plan().job_count();
        let changed: Vec<Host> = plan.plan().changed_hosts().into_iter().cloned().collect();
        let outcome = self.operator.during(jobs, apply(self.run.clone(), plan, self.state)).await;
        if !outcome.is_complete() || outcome.interrupted {
            if let Err(error) = self.try_abandon(record).await {
                outcome.failed.into_iter().for_each(|(_, why)| self.diagnostics.push(why));
                return Err(error);
            }
            return Ok(outcome);
        }
        let (look, mut members) = (&*self.run.world, self.cluster_now()?.members);
        let unreached = observe_members(look, &members).await.unreached;
        // A host that the plan left out still has the previous cluster, even if it is back now.
        members.retain(|member| {
            !unreached.contains(&member.host)
                && !member.is_learner
                && (changed.contains(&member.host) || !record.excluded.contains(&member.address))
        });
        let wait = wait_until_serving(look, &members, &record.service);
        self.operator.during(0, wait).await.map_err(Halt::World)?;
        let finished = |record| RestoreRecord { is_over: true, previous: None, ..record };
        self.end(self.recorded().cloned().map(finished)).await?;
        Ok(outcome)
    }

    /// Abandons the restore if the original cluster is intact and serving. Otherwise, the API
    /// servers stay stopped.
    async fn try_abandon(&mut self, record: &RestoreRecord) -> Result<(), O::Error> {
        // The members that this run added may have been restored too.
        let now = observe_members(&*self.run.world, &self.cluster_now()?.members).await;
        if record.is_over || now.has_begun(record) || now.serving().is_empty() {
            return Ok(());
        }
        self.end(record.last_finished()).await
    }

    /// Starts the API servers, records the result, and removes the temporary files from the hosts.
    /// A failed removal is only a warning.
    async fn end(&mut self, record: Option<RestoreRecord>) -> Result<(), O::Error> {
        self.start_servers().await?;
        self.record(record)?;
        for member in self.cluster_now()?.members {
            match self.steps(&member.clean_up(), true).await {
                Err(Halt::World(error)) => self.diagnostics.push(preflight::left_behind(&error)),
                Err(Halt::Store(error)) => return Err(Halt::Store(error).into()),
                Ok(()) | Err(Halt::Interrupted) => {}
            }
        }
        Ok(self.save(Entry::Maintenance { operation: OPERATION.into(), work: None })?)
    }

    async fn stop_servers(&mut self, servers: &[ApiServer]) -> Result<(), Halt> {
        self.steps(&servers.iter().flat_map(ApiServer::stop).collect::<Vec<_>>(), false).await?;
        for server in servers {
            server.wait_for_exit(&*self.run.world).await.map_err(Halt::World)?;
        }
        Ok(())
    }

    /// Tries to start each API server, even if another one fails.
    async fn start_servers(&mut self) -> Result<(), O::Error> {
        let mut result = Ok(());
        for server in std::mem::take(&mut self.stopped) {
            let Err(halt) = self.steps(&server.start(), true).await else { continue };
            self.stopped.push(server);
            result = Err(match halt {
                Halt::World(error) => self.diagnostics.error(error.diagnostic()).into(),
                other => other.into(),
            });
        }
        result
    }

    /// Runs steps that are not part of the plan. Cleanup steps run even after an interrupt.
    async fn steps(&mut self, steps: &[Step], is_cleanup: bool) -> Result<(), Halt> {
        let (world, now, stop) = (&*self.run.world, self.run.inputs.now, self.run.stop.clone());
        let operation = OPERATION.into();
        let mut maintenance = Maintenance { operation, world, state: self.state, now, stop };
        let print = |step: &Step| self.operator.step_started(step);
        match is_cleanup {
            true => maintenance.clean_up(steps, print).await,
            false => maintenance.run(steps, print).await,
        }
    }

    fn cluster_now(&self) -> Result<Cluster, Diagnostic> {
        cluster::find(self.state.state(), &self.run.inputs.registry, &self.cluster.targets)
    }

    /// Returns the state's record of this cluster's last restore.
    pub fn recorded(&self) -> Option<&RestoreRecord> {
        self.state.state().restores.get(&*self.cluster.name.to_string())
    }

    fn record(&mut self, record: Option<RestoreRecord>) -> Result<(), Halt> {
        let of = self.cluster.name.to_string().into();
        self.save(Entry::Restore { of, record: record.map(Box::new) })
    }

    fn save(&mut self, entry: Entry) -> Result<(), Halt> {
        self.state.record(&[entry])?;
        Ok(self.state.fold()?)
    }
}
