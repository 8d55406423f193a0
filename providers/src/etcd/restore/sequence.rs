//! The sequence of `quorate restore`: probe, plan, approve, prepare the hosts, revalidate, and
//! switch to the restored data. An interrupted switch resumes from the record in the state.

use std::collections::BTreeSet;

use quorate_engine::apply::{Halt, HostSteps, Outcome, Revalidated, Run, Stop, revalidate};
use quorate_engine::diag::{Diagnostic, Diagnostics, NextStep, Severity};
use quorate_engine::observe::ObserveContext;
use quorate_engine::observed::Observed;
use quorate_engine::plan::{Extent, PlanOptions, Planning, Schedule, schedule};
use quorate_engine::prepare::prepare;
use quorate_engine::quorum::{Restore, RestoreRecord};
use quorate_engine::state::{Entry, LockedState, rfc3339};
use quorate_engine::value::Text;
use quorate_engine::world::{Host, LocalFile, Step, WorldError};

use super::cluster::{self, Cluster};
use super::operator::{Operator, Proposal, RestoreSource};
use super::{ObservedCluster, Preparation, RestoreAction, Survivor, observe_members, preflight};
use crate::etcd::backup::snapshot_file::Snapshot;
use crate::etcd::wait;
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
        self.stopped = found.api_servers.iter().filter(|s| s.is_stopped).cloned().collect();
        let outcome = match (found.action, self.recorded().cloned()) {
            (RestoreAction::Join, Some(record)) => self.join(&found, record).await?,
            (RestoreAction::Nothing, _) if self.stopped.is_empty() => {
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

    /// Replaces the data of all reachable members.
    async fn replace(
        &mut self,
        found: &Survey,
        last: Option<&RestoreRecord>,
    ) -> Result<Outcome, O::Error> {
        preflight::check_no_split(&*self.run.world, self.cluster, &found.members, None).await?;
        let mut source = self.source(found).await?;
        let (plan, record) = match self.prepare_switch(&mut source, found, last).await {
            Ok(prepared) => prepared,
            Err(error) => return self.remove_copy(source.copy).await.and(Err(error)),
        };
        // This record keeps other plans from changing the members.
        self.record(Some(record.clone()))?;
        let stop = self.stop_other_members(plan.plan(), &record.restore);
        self.switch(plan, (&found.api_servers, stop), &record).await
    }

    /// Does everything that needs no downtime.
    async fn prepare_switch(
        &mut self,
        source: &mut RestoreSource,
        found: &Survey,
        last: Option<&RestoreRecord>,
    ) -> Result<(Revalidated, RestoreRecord), O::Error> {
        let (restore, prepared, mut preparation) = self.plan_restore(source, found).await?;
        let (plan, registry) = (&prepared.0.0.plan, &self.run.inputs.registry);
        let members = self.cluster.initial_members(plan, registry, &restore);
        preflight::check_tool_versions(self.cluster, &members, &restore)?;
        preflight::check_disk_space(&preparation.space)?;
        let record = RestoreRecord {
            service: cluster::restored_id(&members, &restore.token),
            restore,
            since: rfc3339(self.run.inputs.now),
            is_over: false,
            has_served: source.earlier.as_ref().is_some_and(|earlier| earlier.has_served),
            follows_unfinished: last.is_some_and(|r| !r.is_over && found.members.has_begun(r)),
            excluded: self.cluster.excluded(&found.members, last),
            previous: last.and_then(RestoreRecord::last_finished).map(Box::new),
        };
        let proposal = Proposal::Replace { source, found, preparation: &preparation, plan };
        self.operator.approve(&proposal, self.state)?;
        self.operator.begin_changes();
        let ready = async {
            self.prepare_hosts(&mut preparation).await?;
            // The transfer can take hours, so the plan is checked afterwards.
            let (plan, now) = self.revalidate(prepared, found).await?;
            let look = &*self.run.world;
            preflight::check_no_split(look, self.cluster, &now, Some(plan.plan())).await?;
            let is_running = *self.run.stop.borrow() == Stop::Run;
            if is_running { Ok(plan) } else { Err(O::Error::from(Halt::Interrupted)) }
        };
        match ready.await {
            Ok(plan) => Ok((plan, record)),
            Err(error) => self.discard(preparation).await.and(Err(error)),
        }
    }

    /// Plans both phases. The plan is repeated if it shows that a host cannot build its data in
    /// advance, or that an interrupted restore cannot resume. All members then get a new token and
    /// a higher revision.
    async fn plan_restore(
        &mut self,
        source: &mut RestoreSource,
        found: &Survey,
    ) -> Result<(Restore, Prepared, Preparation), O::Error> {
        let mut ready =
            BTreeSet::from_iter(found.members.members.iter().map(|m| m.host.name.clone()));
        loop {
            let restore = self.parameters(source, &found.members, ready.clone());
            let options = PlanOptions { restore: Some(restore.clone().into()), ..<_>::default() };
            let prepared = self.plan(options, &found.api_servers).await?;
            let (plan, registry) = (&prepared.0.0.plan, &self.run.inputs.registry);
            let members = self.cluster.planned_members(plan, registry).into_iter();
            let members = Vec::from_iter(members.filter(|of| of.1).map(|(member, _)| member));
            let preparation = Preparation::of(&*self.run.world, plan, &members, &restore).await?;
            ready.retain(|host| !preparation.unready.contains(host));
            let resumes = |id: &str| self.cluster.resumes(id, &restore, plan, registry);
            if let Some(earlier) = source.earlier.take_if(|earlier| !resumes(&earlier.service)) {
                if earlier.has_served && self.snapshot.is_none() && !restore.done.is_empty() {
                    *source = self.recover(Some(&earlier), found).await?;
                }
                continue;
            }
            let has_voter = !self.cluster.initial_members(plan, registry, &restore).is_empty();
            let host = source.snapshot.host.as_ref();
            if let Some(host) = host.filter(|host| !has_voter || !ready.contains(&host.name)) {
                source.snapshot = self.operator.download(host, &source.snapshot).await?;
            } else if ready == restore.prepared {
                return Ok((restore, prepared, preparation));
            }
        }
    }

    /// Picks the data to restore: the given snapshot, an interrupted restore's, or a survivor's.
    async fn source(&mut self, found: &Survey) -> Result<RestoreSource, O::Error> {
        let unfinished = self.recorded().filter(|record| !record.is_over).cloned();
        let earlier = unfinished.clone().filter(|_| found.action == RestoreAction::Resume);
        let known = match (self.snapshot.clone(), &earlier) {
            (None, Some(RestoreRecord { restore, .. })) => {
                let mut members = self.cluster.members.iter();
                let on = members.find(|of| restore.source_host.as_ref() == Some(&of.host.name));
                match self.operator.reopen(&restore.snapshot, on, self.state).await {
                    // The survivor's data can be copied again.
                    Err(_) if restore.is_from_survivor() => None,
                    reopened => Some(reopened?),
                }
            }
            (given, _) => given,
        };
        match known {
            Some(snapshot) => {
                Ok(RestoreSource { snapshot, earlier, is_rescued: false, copy: None })
            }
            None => self.recover(unfinished.as_ref(), found).await,
        }
    }

    async fn recover(
        &mut self,
        unfinished: Option<&RestoreRecord>,
        found: &Survey,
    ) -> Result<RestoreSource, O::Error> {
        let snapshot = self.operator.recover(unfinished, &found.members, self.state).await?;
        Ok(RestoreSource { copy: snapshot.host.clone(), snapshot, earlier: None, is_rescued: true })
    }

    /// Removes the copy of a survivor's data that the restore did not use.
    async fn remove_copy(&mut self, host: Option<Host>) -> Result<(), O::Error> {
        let mut members = self.cluster.members.iter();
        let Some(member) = members.find(|of| Some(&of.host) == host.as_ref()) else {
            return Ok(());
        };
        self.clean_up(member.survivor.iter().flat_map(Survivor::remove).collect()).await
    }

    /// Returns the restore parameters. A resumed restore keeps its token and its revision, and
    /// skips the members that are already restored.
    fn parameters(
        &self,
        source: &RestoreSource,
        before: &ObservedCluster,
        prepared: BTreeSet<Text>,
    ) -> Restore {
        let Snapshot { path, host, size, sha256, version, has_checksum, revision, .. } =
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
            source_host: host.map(|host| host.name),
            prepared,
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
        self.switch(plan, (&servers, Vec::new()), &record).await
    }

    /// Abandons a restore that changed no member, and starts the API servers that it stopped.
    async fn abandon(&mut self, found: &Survey) -> Result<(), O::Error> {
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
        self.operator.fetch_releases(&planning.plan, &observed)?;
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
        let has_written = now.members.has_written_since(&found.members);
        let change = if now.action != found.action {
            "The cluster gained or lost quorum"
        } else if now.action == RestoreAction::FromSurvivors && has_written {
            "The surviving members may have accepted writes"
        } else if restored(&now) != restored(found) {
            "Members of the restored or the previous cluster started or stopped"
        } else if now.api_servers != found.api_servers {
            "The API servers changed"
        } else {
            return Ok(now.members);
        };
        let detail = format!("{change} since the restore was planned. Nothing was changed.");
        let help = "Check `quorate status` before you run the command again.";
        Err(Diagnostic::external("Plan is stale", detail).help(help))
    }

    /// Journals steps that are not part of the plan. They are canceled from the stop level given.
    pub(super) fn journal(&mut self, steps: Vec<Step>, cancel_at: Stop) -> Result<HostSteps, Halt> {
        let operation = (OPERATION, self.run.inputs.now);
        Ok(HostSteps::journal(self.state, operation, steps, wait::CONDITIONS, cancel_at)?)
    }

    /// Runs steps on all their hosts at once, and returns the hosts that did not finish.
    pub(super) async fn on_hosts(
        &mut self,
        steps: Vec<Step>,
        cancel_at: Stop,
    ) -> Result<Vec<(Host, Halt)>, Halt> {
        let steps = self.journal(steps, cancel_at)?;
        Ok(self.operator.during(0, steps.run(&self.run)).await)
    }

    /// Reports each failure as `explain` words it, and fails if there is any.
    pub(super) fn report(
        &mut self,
        failed: Vec<(Host, Halt)>,
        explain: impl Fn(WorldError) -> WorldError,
    ) -> Result<(), O::Error> {
        let errors = failed.into_iter().map(|(_, halt)| match halt {
            Halt::World(error) => self.diagnostics.error(explain(error).diagnostic()).into(),
            other => other.into(),
        });
        errors.collect::<Vec<O::Error>>().pop().map_or(Ok(()), Err)
    }

    /// Removes temporary files, and ends the operation. A failed removal is only a warning.
    pub(super) async fn clean_up(&mut self, steps: Vec<Step>) -> Result<(), O::Error> {
        for (_, halt) in self.on_hosts(steps, Stop::Abort).await? {
            if let Halt::World(error) = halt {
                self.diagnostics.push(preflight::left_behind(&error));
            }
        }
        Ok(self.clear_journal()?)
    }

    pub(super) fn clear_journal(&mut self) -> Result<(), Halt> {
        self.save(Entry::Maintenance { operation: OPERATION.into(), work: None })
    }

    pub(super) fn cluster_now(&self) -> Result<Cluster, Diagnostic> {
        cluster::find(self.state.state(), &self.run.inputs.registry, &self.cluster.targets)
    }

    /// Returns the state's record of this cluster's last restore.
    pub fn recorded(&self) -> Option<&RestoreRecord> {
        self.state.state().restores.get(&*self.cluster.name.to_string())
    }

    pub(super) fn record(&mut self, record: Option<RestoreRecord>) -> Result<(), Halt> {
        let of = self.cluster.name.to_string().into();
        self.save(Entry::Restore { of, record: record.map(Box::new) })
    }

    fn save(&mut self, entry: Entry) -> Result<(), Halt> {
        self.state.record(&[entry])?;
        Ok(self.state.fold()?)
    }
}
