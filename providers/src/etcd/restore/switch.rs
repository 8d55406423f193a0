//! The only part of a restore with downtime: stops the API servers and all members, starts the
//! restored member, and starts the API servers again. Every step can be repeated.

use quorate_engine::apply::{Halt, Stop};
use quorate_engine::diag::Diagnostic;
use quorate_engine::observe::join_all;
use quorate_engine::quorum::RestoreRecord;
use quorate_engine::world::Step;

use super::steps::{forget, remember};
use super::{KnownMember, Operator, Preview, Proposal, Restoring, Survey};
use crate::kubeadm::api_servers::ApiServer;

impl<O: Operator> Restoring<'_, O> {
    /// Returns the steps of [`Self::switch`], for the operator to review.
    pub(super) fn switch_steps(
        &self,
        member: &KnownMember,
        swap: &[Step],
        preview: &Preview,
        found: &Survey,
    ) -> Vec<Step> {
        let own = preview.plan().objects.iter().filter(|object| object.addr == member.addr);
        let servers = found.api_servers.iter();
        (servers.clone().flat_map(ApiServer::stop))
            .chain(stop_members(member, found))
            .chain(swap.iter().chain(own.flat_map(|object| object.change.steps())).cloned())
            .chain(servers.flat_map(ApiServer::start))
            .chain(others(member, found).flat_map(KnownMember::set_aside))
            .collect()
    }

    /// Makes `member` the cluster, with the data that `swap` moves into place. Returns the record
    /// of the finished restore.
    pub(super) async fn switch(
        &mut self,
        member: &KnownMember,
        swap: Vec<Step>,
        mut record: RestoreRecord,
        found: &Survey,
    ) -> Result<RestoreRecord, O::Error> {
        let planned = self.plan_restored(vec![member.addr.clone().into()]).await?;
        let unreached =
            planned.0.plan.unreached.iter().find(|of| of.objects.contains(&member.addr));
        unreached.map_or(Ok(()), |host| Err(host.error.diagnostic()))?;
        let start = self.revalidate(planned).await?;
        // Building the data can take hours, so the cluster is checked afterward.
        let now = self.survey_again(found).await?;
        self.check_no_split(&now, Some(member)).await?;
        record.excluded.extend(self.cluster.unreached(&now.members).map(|of| of.address.clone()));
        // This record keeps other plans from starting the previous members.
        self.save(vec![remember(&record)])?;
        if let Err(error) = self.stop_servers(now.api_servers.clone()).await {
            // Unless an earlier run has stopped members, the cluster is intact.
            if now.last.iter().all(|last| last.unfinished.is_none()) {
                self.start_servers().await?;
                self.save(vec![forget(&record)])?;
            }
            return Err(error);
        }
        self.on_all_hosts(stop_members(member, &now)).await?;
        self.on_all_hosts(swap).await?;
        self.apply_completely(start).await?;
        self.check_restored(member, &record)?;
        self.start_servers().await?;
        record.excluded.remove(&member.address);
        let record = self.finish(record, others(member, &now).collect()).await?;
        let members = others(member, &now).chain([member]);
        self.clean_up(members.flat_map(KnownMember::remove_restore_files).collect()).await?;
        Ok(record)
    }

    /// Fails unless the health check has seen the member serve the restored cluster.
    fn check_restored(&self, member: &KnownMember, record: &RestoreRecord) -> Result<(), O::Error> {
        let seen = self.state.state().objects.get(&member.addr).and_then(|of| of.member.as_ref());
        let id = &seen.ok_or(Halt::Interrupted)?.cluster_id;
        let detail =
            format!("{} serves cluster {id} instead of {}.", member.name, record.cluster_id);
        let help = "Its data was replaced during the restore. Start over: quorate restore SNAPSHOT";
        let error = Diagnostic::external("Member does not have the restored data", detail);
        if *id == record.cluster_id { Ok(()) } else { Err(error.help(help).into()) }
    }

    /// Stops the members that have the data of another cluster, and sets that data aside.
    pub(super) async fn rejoin(&mut self, cluster_id: &str, found: Survey) -> Result<(), O::Error> {
        let (preview, found) = self.preview(found).await?;
        self.check_settings(&preview, &found, None)?;
        self.approve(&Proposal::Rejoin { cluster_id, preview: &preview }, &found).await?;
        let now = self.survey_again(&found).await?;
        let foreign = now.members.members.iter().filter(|member| member.is_foreign(cluster_id));
        // Back up the other cluster first, because clients may have written to it.
        if let Some(newest) = foreign.clone().max_by_key(|member| member.revision()) {
            self.operator.back_up(&newest.known).await?;
        }
        let foreign = Vec::from_iter(foreign.map(|member| &member.known));
        let mut servers = now.api_servers.clone();
        servers.retain(|of| of.is_stopped || foreign.iter().any(|member| member.host == of.host));
        self.stop_servers(servers).await?;
        self.on_all_hosts(foreign.iter().flat_map(|member| member.stop()).collect()).await?;
        self.start_servers().await?;
        self.on_all_hosts(foreign.iter().flat_map(|member| member.set_aside()).collect()).await?;
        self.clean_up(Vec::new()).await
    }

    /// Sets aside the data of the `stopped` members, and records the restored cluster. A host that
    /// fails here counts as left out: the plan that joins its member sets its data aside.
    async fn finish(
        &mut self,
        mut record: RestoreRecord,
        stopped: Vec<&KnownMember>,
    ) -> Result<RestoreRecord, O::Error> {
        let steps = stopped.iter().flat_map(|member| member.set_aside()).collect();
        let failed = self.on_hosts(steps, Stop::Abort).await?;
        let left = stopped.iter().filter(|of| failed.iter().any(|(host, _)| *host == of.host));
        record.excluded.extend(left.map(|member| member.address.clone()));
        record.unfinished = None;
        let mut entries = self.cluster.record_identity(self.state.state(), &self.run, &record);
        entries.push(remember(&record));
        let earlier = self.records().into_iter().filter(|of| of.cluster_id != record.cluster_id);
        entries.extend(earlier.map(|earlier| forget(&earlier)));
        self.save(entries)?;
        Ok(record)
    }

    async fn stop_servers(&mut self, servers: Vec<ApiServer>) -> Result<(), O::Error> {
        if *self.run.stop.borrow() != Stop::Run {
            return Err(Halt::Interrupted.into());
        }
        self.stopped = servers;
        self.on_all_hosts(self.stopped.iter().flat_map(ApiServer::stop).collect()).await?;
        let exits = self.stopped.iter().map(|server| server.wait_for_exit(&*self.run.world));
        Ok(join_all(exits).await.into_iter().try_for_each(|exit| exit.map_err(Halt::World))?)
    }

    pub(super) async fn start_servers(&mut self) -> Result<(), O::Error> {
        let start = self.stopped.iter().flat_map(ApiServer::start).collect();
        let failed = self.on_hosts(start, Stop::Abort).await?;
        self.stopped.retain(|server| failed.iter().any(|(host, _)| *host == server.host));
        self.report(failed, |error| error)
    }
}

/// Returns the reachable members that are not on the restored member's host.
fn others<'s>(own: &'s KnownMember, found: &'s Survey) -> impl Iterator<Item = &'s KnownMember> {
    found.members.members.iter().map(|of| &of.known).filter(|of| of.address != own.address)
}

/// Returns the steps that stop every reachable member, and any on the restored member's host.
fn stop_members(own: &KnownMember, found: &Survey) -> Vec<Step> {
    let known = found.members.members.iter().map(|of| &of.known);
    let new = known.clone().all(|of| of.address != own.address).then_some(own);
    known.chain(new).flat_map(KnownMember::stop).collect()
}
