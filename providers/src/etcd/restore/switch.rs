//! The second phase of a restore: stops the API servers, applies the plan, which swaps the data
//! directories, and starts each API server as soon as the restored cluster can serve it.

use std::time::Duration;

use quorate_engine::apply::{Halt, HostSteps, Outcome, Revalidated, Run, Stop, apply};
use quorate_engine::observe::join_all;
use quorate_engine::plan::{Plan, PlannedObject};
use quorate_engine::quorum::{Restore, RestoreRecord};
use quorate_engine::world::{Host, Op, Step};
use tokio::sync::watch;

use super::{KnownMember, Operator, Restoring, observe_members, wait_until_serving};
use crate::attrs;
use crate::etcd::api::Endpoints;
use crate::etcd::api::membership::Change;
use crate::etcd::runner;
use crate::kubeadm::api_servers::ApiServer;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long the remaining members get to elect a leader after another one has failed.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(5);

impl<O: Operator> Restoring<'_, O> {
    /// Stops the API servers, runs the steps that `stop` members, and applies the plan.
    pub(super) async fn switch(
        &mut self,
        plan: Revalidated,
        (servers, stop): (&[ApiServer], Vec<Step>),
        record: &RestoreRecord,
    ) -> Result<Outcome, O::Error> {
        self.stopped = servers.to_vec();
        if let Err(error) = self.stop_servers().await {
            self.try_abandon(record).await?;
            return Err(error);
        }
        // A member that still serves may be about to exit, so a failure here abandons nothing.
        let failed = self.on_hosts(stop, Stop::Finish).await?;
        self.report(failed, |error| error)?;
        let changed: Vec<Host> = plan.plan().changed_hosts().into_iter().cloned().collect();
        let outcome = self.apply_and_start_servers(plan, &record.service).await?;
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
                && (changed.contains(&member.host) || !member.is_excluded_by(record))
        });
        let wait = wait_until_serving(look, &members, &record.service);
        self.operator.during(0, wait).await.map_err(Halt::World)?;
        if let Err(error) = self.disarm_inherited_alarms(members.first()).await {
            self.try_abandon(record).await?;
            return Err(error);
        }
        let finished = |record| RestoreRecord { is_over: true, previous: None, ..record };
        self.end(self.recorded().cloned().map(finished)).await?;
        Ok(outcome)
    }

    /// Returns the steps that stop the members that the plan removes or joins later. They must not
    /// keep the previous cluster's quorum while the restored one starts.
    pub(super) fn stop_other_members(&self, plan: &Plan, restore: &Restore) -> Vec<Step> {
        let initial = self.cluster.initial_members(plan, &self.run.inputs.registry, restore);
        let initial = Vec::from_iter(initial.iter().filter_map(|of| attrs::host(of).ok()));
        let changed = plan.changed_hosts();
        let is_other = |KnownMember { host, .. }: &&KnownMember| {
            changed.iter().any(|on| on.name == host.name)
                && initial.iter().all(|on| on.name != host.name)
        };
        let stop = |of: &KnownMember| runner::of(&of.object).stop(&of.object, &of.host);
        self.cluster.members.iter().filter(is_other).flat_map(stop).flatten().collect()
    }

    /// Lets the restored cluster accept writes if its snapshot was saved during an alarm.
    async fn disarm_inherited_alarms(&mut self, via: Option<&KnownMember>) -> Result<(), O::Error> {
        let Some(member) = via else { return Ok(()) };
        if member.status(&*self.run.world).await.is_some_and(|status| !status.has_alarm) {
            return Ok(());
        }
        let (host, credentials) = (member.host.clone(), member.credentials.clone());
        let endpoints = Endpoints { host, urls: [member.client_url.clone()].into(), credentials };
        let disarm = endpoints.step(Change::DisarmInheritedAlarms);
        let failed = self.on_hosts(vec![disarm], Stop::Finish).await?;
        self.report(failed, |error| error)
    }

    async fn stop_servers(&mut self) -> Result<(), O::Error> {
        let servers = self.stopped.iter().flat_map(ApiServer::stop).collect();
        let failed = self.on_hosts(servers, Stop::Finish).await?;
        self.report(failed, |error| error)?;
        let exits = self.stopped.iter().map(|server| server.wait_for_exit(&*self.run.world));
        Ok(join_all(exits).await.into_iter().try_for_each(|exit| exit.map_err(Halt::World))?)
    }

    /// Applies the plan. An API server whose files the plan may change is left to [`Self::end`].
    async fn apply_and_start_servers(
        &mut self,
        plan: Revalidated,
        cluster_id: &str,
    ) -> Result<Outcome, Halt> {
        let (registry, jobs) = (&self.run.inputs.registry, plan.plan().job_count());
        let (members, others): (Vec<&PlannedObject>, Vec<_>) =
            plan.plan().objects.iter().partition(|of| registry.membership(&of.addr).is_some());
        let members = members.iter().filter(|member| self.cluster.contains(&member.addr));
        let members = Vec::from_iter(members.filter_map(|of| KnownMember::of(of.change.after()?)));
        let steps = others.iter().flat_map(|object| object.change.steps());
        let changes = steps.filter(|step| !matches!(step.op, Op::Await { .. }));
        let changed = Vec::from_iter(changes.filter_map(|step| Some(&step.host.as_ref()?.name)));
        let mut servers = self.stopped.clone();
        servers.retain(|server| !changed.contains(&&server.host.name));
        let start =
            self.journal(servers.iter().flat_map(ApiServer::start).collect(), Stop::Abort)?;
        let (run, (grace, ended)) = (&self.run, watch::channel(None));
        let applying = async {
            let outcome = apply(run.clone(), plan, self.state).await;
            let has_failed = !outcome.is_complete() && !outcome.interrupted;
            grace.send_replace(Some(if has_failed { ELECTION_TIMEOUT } else { Duration::ZERO }));
            outcome
        };
        let starting = servers.iter().map(|server| {
            start_when_served(run, server, &start, (&members, cluster_id), ended.clone())
        });
        let work = async { tokio::join!(applying, join_all(starting)) };
        let (outcome, started) = self.operator.during(jobs, work).await;
        self.stopped.retain(|server| !started.contains(&Some(&server.host)));
        Ok(outcome)
    }

    /// After a failure, abandons the restore if the original cluster is intact and serving. If the
    /// restored one serves, records that its data is newer than the snapshot.
    async fn try_abandon(&mut self, record: &RestoreRecord) -> Result<(), O::Error> {
        // The members that this run added may have been restored too.
        let now = observe_members(&*self.run.world, &self.cluster_now()?.members).await;
        if !record.is_over && now.serving().contains(&record.service) {
            let served = |record| RestoreRecord { has_served: true, ..record };
            return Ok(self.record(self.recorded().cloned().map(served))?);
        }
        if record.is_over || now.has_begun(record) || now.serving().is_empty() {
            return Ok(());
        }
        self.end(record.last_finished()).await
    }

    /// Starts the remaining API servers, records the result, and removes the temporary files from
    /// the hosts. A failed removal is only a warning.
    pub(super) async fn end(&mut self, record: Option<RestoreRecord>) -> Result<(), O::Error> {
        let start = self.stopped.iter().flat_map(ApiServer::start).collect();
        let failed = self.on_hosts(start, Stop::Abort).await?;
        self.stopped.retain(|server| failed.iter().any(|(host, _)| *host == server.host));
        self.report(failed, |error| error)?;
        self.record(record)?;
        let steps = self.cluster_now()?.members.iter().flat_map(KnownMember::clean_up).collect();
        self.clean_up(steps).await
    }
}

/// Starts an API server once one of its members serves the restored cluster, and none serves
/// another. Gives up when the time that `ended` announces has passed. Returns the host on success.
async fn start_when_served<'s>(
    run: &Run<'_>,
    server: &'s ApiServer,
    start: &HostSteps,
    (members, cluster_id): (&[KnownMember], &str),
    mut ended: watch::Receiver<Option<Duration>>,
) -> Option<&'s Host> {
    let is_used = |of: &&KnownMember| server.uses(&[(of.host.clone(), of.client_url.clone())]);
    let served = async {
        loop {
            let asks = members.iter().filter(is_used).map(|member| member.status(&*run.world));
            let statuses = Vec::from_iter(join_all(asks).await.into_iter().flatten());
            if statuses.iter().all(|status| *status.cluster == *cluster_id)
                && statuses.iter().any(|status| status.has_quorum)
            {
                break;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let given_up = async {
        let grace = ended.wait_for(Option::is_some).await.ok().and_then(|grace| *grace);
        tokio::time::sleep(grace.unwrap_or_default()).await;
    };
    tokio::select! {
        biased;
        () = served => start.run_on(run, &server.host).await.ok().map(|()| &server.host),
        () = given_up => None,
    }
}
