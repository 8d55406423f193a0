//! The only part of a restore with downtime: stops the API servers and all members, starts the
//! restored member, and starts the API servers again. Every step can be repeated.

use quorate_engine::advice::{Quorate, help};
use quorate_engine::apply::{Halt, Stop};
use quorate_engine::diag::Diagnostic;
use quorate_engine::event::IgnoreEvents;
use quorate_engine::quorum::lineage::{ClusterRecord, Standing, UnfinishedRestore};
use quorate_engine::quorum::{ClusterId, MemberIds};
use quorate_engine::state::Entry;
use quorate_engine::world::{Step, join_all};
use quorate_providers::kubeadm::status::api_servers::ApiServer;

use super::members::{remove_restore_files, set_data_aside, stop_member};
use super::{
    KnownMember, Operator, Preview, Proposal, Restoring, Survey, SurveyedMember, observe_members,
};

impl<O: Operator> Restoring<'_, O> {
    /// Returns the steps of [`Self::switch`], for the operator to review.
    pub(super) fn switch_steps(
        &self,
        member: &KnownMember,
        swap: &[Step],
        preview: &Preview,
        found: &Survey,
    ) -> Vec<Step> {
        let mut steps: Vec<Step> = found.api_servers.iter().flat_map(ApiServer::stop).collect();
        steps.extend(stop_members(member, found));
        steps.extend_from_slice(swap);
        for object in &preview.plan().objects {
            if object.addr == member.addr {
                steps.extend(object.change.steps().into_iter().cloned());
            }
        }
        steps.extend(self.forget_restored_cas(member));
        steps.extend(found.api_servers.iter().flat_map(ApiServer::start));
        steps.extend(others(member, found).flat_map(set_data_aside));
        steps
    }

    /// Makes `member` the cluster, with the data that `swap` moves into place. Returns the ID of
    /// the restored cluster. `swap` is empty if an interrupted run has already moved the data.
    ///
    /// Whatever can be refused comes before the first stop. All reachable members stop before the
    /// restored one starts, so that clients never find two clusters.
    pub(super) async fn switch(
        &mut self,
        member: &KnownMember,
        swap: Vec<Step>,
        restore: &UnfinishedRestore,
        found: &Survey,
    ) -> Result<ClusterId, O::Error> {
        let planned = self.plan_restored(vec![member.addr.clone().into()]).await?;
        let unreached = &planned.planning.plan.unreached;
        if let Some(host) = unreached.iter().find(|host| host.objects.contains(&member.addr)) {
            return Err(host.error.diagnostic().into());
        }
        let start = self.revalidate(planned).await?;
        // Building the data can take hours, so the cluster is checked afterward.
        let latest = self.survey_again(found).await?;
        self.check_no_split(&latest, Some(member)).await?;
        // This record keeps other plans from starting the previous members.
        let record = self.record().unwrap_or_default().with_restore(restore);
        self.save(vec![Entry::Cluster(Box::new(record.clone()))])?;
        if let Err(error) = self.stop_servers(latest.api_servers.clone()).await {
            // Unless an earlier run has stopped members, the cluster is intact.
            if latest.unfinished_restore().is_none() {
                self.start_servers().await?;
                self.forget_restore()?;
            }
            return Err(error);
        }
        self.on_all_hosts(stop_members(member, &latest)).await?;
        self.on_all_hosts(swap).await?;
        self.apply_completely(start).await?;
        let restored = record.restored();
        let ids = self.check_restored(member, &restored).await?;
        let forget_cas = self.forget_restored_cas(member);
        if !forget_cas.is_empty() {
            self.on_all_hosts(forget_cas).await?;
        }
        // All API servers start now, even those that use only other members. Waiting for the joins
        // would leave work that `apply` cannot finish.
        self.start_servers().await?;
        // Until the restored member serves, the other members' data is the fallback. Once that is
        // renamed, no apply can start them as the previous cluster. A host that fails here keeps
        // superseded data, which the plan that joins it sets aside.
        let set_aside = others(member, &latest).flat_map(set_data_aside).collect();
        self.on_hosts(set_aside, Stop::Abort).await?;
        self.record_restored(member, ids, restore, restored)?;
        let members = others(member, &latest).chain([member]);
        self.clean_up(members.flat_map(remove_restore_files).collect()).await?;
        Ok(restore.cluster_id.clone())
    }

    /// Returns the IDs of the restored member. Fails unless it serves the restored cluster: etcd is
    /// healthy on any data, and the caller is about to set the other members' data aside.
    async fn check_restored(
        &self,
        member: &KnownMember,
        restored: &ClusterRecord,
    ) -> Result<MemberIds, Diagnostic> {
        let found =
            observe_members(&*self.run.world, std::slice::from_ref(member), &IgnoreEvents).await;
        let Some(header) = found.members.first().and_then(SurveyedMember::header) else {
            let detail = format!("{} has started, but no longer responds.", member.name);
            let error = Diagnostic::external("Cannot check the restored member", detail);
            return Err(error.help(help!(
                "Check `{}`, and resume: {}",
                Quorate::Status,
                Quorate::Restore
            )));
        };
        if restored.standing(&header.cluster_id) != Standing::Current {
            let detail = format!(
                "{} serves cluster {} instead of the restored one.",
                member.name, header.cluster_id
            );
            let help = help!(
                "Its data was replaced during the restore. Start over: {}",
                Quorate::Restore.with("SNAPSHOT")
            );
            let error = Diagnostic::external("Member does not have the restored data", detail);
            return Err(error.help(help));
        }
        Ok(header.ids())
    }

    /// Stops the members that have the data of another cluster, and sets that data aside.
    ///
    /// They may have accepted writes, so this needs the operator's approval and is not left to
    /// `apply`.
    pub(super) async fn rejoin(
        &mut self,
        record: &ClusterRecord,
        found: Survey,
    ) -> Result<(), O::Error> {
        let (preview, found) = self.preview(found).await?;
        self.check_settings(&preview, &found, None)?;
        self.approve(&Proposal::Rejoin { record, preview: &preview }, &found).await?;
        let latest = self.survey_again(&found).await?;
        let foreign = latest.members.members.iter().filter(|member| member.must_rejoin(record));
        // Back up the other cluster first, because clients may have written to it.
        if let Some(newest) = foreign.clone().max_by_key(|member| member.revision()) {
            self.operator.back_up(&newest.known).await?;
        }
        let foreign: Vec<&KnownMember> = foreign.map(|member| &member.known).collect();
        self.stop_servers(latest.api_servers_to_restart(record)).await?;
        self.on_all_hosts(foreign.iter().flat_map(|member| stop_member(member)).collect()).await?;
        self.start_servers().await?;
        self.on_all_hosts(foreign.iter().flat_map(|member| set_data_aside(member)).collect())
            .await?;
        self.clean_up(Vec::new()).await
    }

    /// Makes the restored cluster the current one in the state, in one batch of the journal.
    fn record_restored(
        &mut self,
        member: &KnownMember,
        ids: MemberIds,
        restore: &UnfinishedRestore,
        restored: ClusterRecord,
    ) -> Result<(), Halt> {
        let state = self.state.state();
        let stored = state.objects.get(&member.addr).ok_or(Halt::Interrupted)?;
        let object = Box::new(stored.with_member_ids(ids));
        let mut entries = vec![Entry::Became { addr: member.addr.clone(), object }];
        entries.extend(self.cluster.describe_restored(state, &self.run, restore));
        // If the batch is cut short, the restore stays unfinished and repeats it.
        entries.push(Entry::Cluster(Box::new(restored)));
        self.save(entries)
    }

    /// Removes the last unfinished restore from the state, if there is one.
    pub(super) fn forget_restore(&mut self) -> Result<(), Halt> {
        let Some(record) = self.record() else { return Ok(()) };
        let Some(restore) = record.unfinished_restore() else { return Ok(()) };
        let entry = match record.without_restore() {
            Some(previous) => Entry::Cluster(Box::new(previous)),
            None => Entry::ClusterGone { id: restore.cluster_id.clone() },
        };
        self.save(vec![entry])
    }

    async fn stop_servers(&mut self, servers: Vec<ApiServer>) -> Result<(), O::Error> {
        if *self.run.stop.borrow() != Stop::Run {
            return Err(Halt::Interrupted.into());
        }
        self.stopped = servers;
        self.on_all_hosts(self.stopped.iter().flat_map(ApiServer::stop).collect()).await?;
        let exits = self.stopped.iter().map(|server| server.wait_for_exit(&*self.run.world));
        for exit in join_all(exits).await {
            exit.map_err(Halt::World)?;
        }
        Ok(())
    }

    pub(super) async fn start_servers(&mut self) -> Result<(), O::Error> {
        let start = self.stopped.iter().flat_map(ApiServer::start).collect();
        let failed = self.on_hosts(start, Stop::Abort).await?;
        self.stopped.retain(|server| failed.iter().any(|(host, _)| *host == server.host));
        self.report(failed, |error| error)
    }
}

/// Returns the reachable members that are not on the restored member's host.
fn others<'s>(
    restored: &'s KnownMember,
    found: &'s Survey,
) -> impl Iterator<Item = &'s KnownMember> {
    let reached = found.members.members.iter().map(|member| &member.known);
    reached.filter(|member| member.address != restored.address)
}

/// Returns the steps that stop every reachable member, and any on the restored member's host.
fn stop_members(restored: &KnownMember, found: &Survey) -> Vec<Step> {
    let reached = &found.members.members;
    let mut steps: Vec<Step> =
        reached.iter().flat_map(|member| stop_member(&member.known)).collect();
    let is_on_new_host = reached.iter().all(|member| member.known.address != restored.address);
    if is_on_new_host {
        steps.extend(stop_member(restored));
    }
    steps
}
