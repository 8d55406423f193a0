//! Groups members into clusters and determines the order in which they change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rustc_hash::FxHashMap as HashMap;

use super::involvement::Objection;
use super::returned_hosts::follows_former_member;
use super::{Planner, Reader, refuse_actions};
use crate::addr::InstanceAddr;
use crate::advice::{Argument, Help, Quorate, help};
use crate::diag::{Diagnostic, Diagnostics, NextStep};
use crate::evaluation::InstanceAt;
use crate::observed::Observed;
use crate::plan::{Change, PlannedObject};
use crate::provider::{Registry, Resource};
use crate::quorum::{
    ChangePhase, ChangeRef, ClusterCondition, ClusterId, Member, MemberChange, MemberChangeKind,
    ObservedCluster, ObservedMember, ProbeResult, Rollout, Turn, UnsafeChange, group_into_clusters,
};
use crate::scope::{Goal, PlanOptions};
use crate::state::lost_objects::DecodedHost;
use crate::value::Text;

/// The cluster of each member.
pub(crate) type ClustersByMember = HashMap<InstanceAddr, Arc<ObservedCluster>>;

/// The member changes in one cluster.
struct ClusterChanges {
    cluster: Arc<ObservedCluster>,
    /// Each member change, with the object change that performs it.
    changes: Vec<(ChangeRef, MemberChange)>,
}

/// Each member's place in its rollout, by change phase. Known once the rollouts are ordered.
pub(super) type Turns = HashMap<(InstanceAddr, ChangePhase), Arc<Turn>>;

/// Groups the members into clusters.
///
/// A new member on a lost host that has returned is probed where the former member's data still is.
/// The plan sets that data aside first, so the new member counts as having none.
pub(crate) fn observed_clusters(
    mut members: BTreeMap<InstanceAddr, ObservedMember>,
    observed: &Observed,
    lost_hosts: &[DecodedHost<'_>],
    registry: &Registry,
    options: &PlanOptions,
) -> ClustersByMember {
    for (addr, member) in &mut members {
        let Some(configured) = &member.configured else { continue };
        if !follows_former_member(addr, configured, lost_hosts, observed, registry) {
            continue;
        }
        // A member that moves there was probed on its previous host.
        if member.existing.is_some() {
            member.follows_former_member = true;
            continue;
        }
        // The probe of a new member has found the former one. If that has gained a leader since its
        // host was checked, clients can write to it, so its probe result must stay visible.
        if member.probe.as_ref().is_some_and(|probe| !probe.has_leader()) {
            member.follows_former_member = true;
            member.probe = Some(ProbeResult::NoData);
        }
    }
    let mut clusters = ClustersByMember::default();
    for mut cluster in group_into_clusters(&members, registry) {
        if cluster.members.keys().any(|addr| options.is_in_restore(addr)) {
            cluster.condition = ClusterCondition::Restoring;
        }
        let cluster = Arc::new(cluster);
        clusters.extend(cluster.members.keys().map(|addr| (addr.clone(), cluster.clone())));
    }
    clusters
}

impl Planner<'_> {
    /// Returns the cluster that a destroyed member leaves, if other members remain in it.
    ///
    /// # Errors
    /// Fails if the cluster cannot remove the member now. Its data may be needed to regain quorum.
    pub(super) fn cluster_to_leave(
        &self,
        addr: &InstanceAddr,
    ) -> Result<Option<Arc<ObservedCluster>>, Diagnostic> {
        let Some(cluster) = self.clusters.get(addr) else { return Ok(None) };
        // If the whole cluster is destroyed, no member list remains to be updated.
        if !self.others_stay(cluster, addr) {
            return Ok(None);
        }
        match cluster.condition {
            ClusterCondition::Running(_) => Ok(Some(cluster.clone())),
            // There is no member list yet, or a restore is about to replace it.
            ClusterCondition::NotBootstrapped
            | ClusterCondition::Bootstrapping(_)
            | ClusterCondition::Restoring => Ok(None),
            _ => {
                let membership = self.inputs.registry.membership(addr);
                let advice = membership.and_then(|membership| membership.rejection_advice());
                Err(removal_blocked(addr, &cluster.condition, advice))
            }
        }
    }

    /// Returns true if the cluster has a member other than `leaving` after this plan.
    fn others_stay(&self, cluster: &ObservedCluster, leaving: &InstanceAddr) -> bool {
        cluster.members.iter().filter(|(addr, _)| *addr != leaving).any(|(addr, member)| {
            let is_wanted = member.configured.is_some() && self.options.goal != Goal::Destroy;
            let is_left_alone = member.existing.is_some() && !self.targeting.covers_stored(addr);
            is_wanted || is_left_alone
        })
    }

    /// Returns true if an object must wait until the end of the apply, because the plan changes a
    /// member that it depends on and that may be down. Members that start without quorum do not
    /// wait for each other.
    pub(super) fn waits_for_member_recovery(
        &self,
        instance: &InstanceAt<'_>,
        resource: &dyn Resource,
    ) -> bool {
        if resource.whole_cluster().is_none() || self.clusters.is_empty() {
            return false;
        }
        let references = &self.references[instance.place.node];
        let mut changed = self.plan.objects.iter().filter(|object| {
            !object.change.steps().is_empty() && references.contains(&object.addr.config())
        });
        changed.any(|object| self.may_be_down(&object.addr))
    }

    /// Returns true if a member is down, or its cluster cannot report its health.
    fn may_be_down(&self, addr: &InstanceAddr) -> bool {
        let Some(cluster) = self.clusters.get(addr) else { return false };
        let listed = cluster.members.get(addr).and_then(|member| member.listed.as_ref());
        match &cluster.condition {
            ClusterCondition::Down(_) | ClusterCondition::QueryFailed { .. } => true,
            ClusterCondition::Running(_) => listed.is_some_and(|listed| !listed.has_leader),
            _ => false,
        }
    }

    /// Refuses modules whose members share a peer URL, which would be taken for one cluster.
    pub(super) fn check_peer_urls(&self) -> Option<Objection> {
        let mut owners = BTreeMap::new();
        for (addr, member) in &self.observed.members {
            let Some(membership) = self.inputs.registry.membership(addr) else { continue };
            let Some(configured) = &member.configured else { continue };
            let Some(key) = membership.member_key(configured) else { continue };
            let url = key.peer_url;
            let Some(other) = owners.insert(url.clone(), addr) else { continue };
            if other.module != addr.module {
                let detail = format!("{other} and {addr} both have {url}. Nothing was changed.");
                let help = "Correct the address. If these are separate networks, give each cluster \
                            its own directory and state.";
                let error = Diagnostic::error("Duplicate peer URL", detail).help(help);
                return Some(Objection { member: addr.clone(), error });
            }
        }
        None
    }

    /// Refuses what the lineage table does not permit for the members' data, in a cluster in any
    /// condition. Then orders the member changes of each running cluster, and refuses them unless
    /// each preserves quorum. Other clusters have no member list to check a change against.
    pub(super) fn plan_rollouts(&mut self, diagnostics: &mut Diagnostics) {
        let mut by_cluster = self.changes_by_cluster();
        self.add_restarts_by_inputs(&mut by_cluster, diagnostics);
        // This makes the command fail, but leaves the plan valid for the other objects.
        for ClusterChanges { cluster, .. } in &by_cluster {
            if let ClusterCondition::SplitBrain(cluster_ids) = &cluster.condition {
                self.plan.warnings.push(split_brain_error(cluster_ids));
            }
        }
        let actions = self.member_actions();
        for ClusterChanges { cluster, changes } in by_cluster {
            // Advice about the quorum would be wrong if the data is not the right one.
            if let Some(refusal) = refuse_actions(&cluster, &actions, self.options) {
                diagnostics.push(refusal);
                continue;
            }
            let Some(running) = cluster.running() else { continue };
            if changes.is_empty() {
                continue;
            }
            match Rollout::of(running.clone(), changes) {
                Ok(rollout) => self.plan.rollouts.push(rollout),
                Err((index, reason)) => {
                    diagnostics.push(self.refused(&self.plan.objects[index], &reason, &cluster));
                    // Warnings about the members may explain why they are down.
                    for warning in self.warnings_about(&cluster) {
                        diagnostics.push(warning.clone());
                    }
                }
            }
        }
    }

    /// Returns each cluster that has a member in the plan, even if no member changes.
    fn changes_by_cluster(&self) -> Vec<ClusterChanges> {
        let mut by_cluster: Vec<ClusterChanges> = Vec::new();
        for (index, object) in self.plan.objects.iter().enumerate() {
            let Some(cluster) = self.clusters.get(&object.addr) else { continue };
            let mut changes = Vec::new();
            if let Some(leave) = self.leaves(object) {
                changes.push((ChangeRef { object: index, phase: ChangePhase::Removal }, leave));
            }
            for change in object.change.member_changes() {
                let owner = ChangeRef { object: index, phase: ChangePhase::CreateOrUpdate };
                changes.push((owner, change.clone()));
            }
            match by_cluster.iter_mut().find(|entry| Arc::ptr_eq(&entry.cluster, cluster)) {
                Some(entry) => entry.changes.extend(changes),
                None => by_cluster.push(ClusterChanges { cluster: cluster.clone(), changes }),
            }
        }
        by_cluster
    }

    /// Gives a turn to each restart that the change of an input, such as the kubelet, causes.
    fn add_restarts_by_inputs(
        &self,
        by_cluster: &mut Vec<ClusterChanges>,
        diagnostics: &mut Diagnostics,
    ) {
        for (index, Reader { addr, cluster, .. }) in self.restarts_by_inputs() {
            // Members may be serving, but there is no member list to check their restarts against.
            if let ClusterCondition::QueryFailed { .. }
            | ClusterCondition::SplitBrain(_)
            | ClusterCondition::MemberListMismatch(_) = cluster.condition
            {
                diagnostics.push(restart_blocked(&self.plan.objects[index].addr, &addr));
                continue;
            }
            let listed = cluster.members.get(&addr).and_then(|member| member.listed.as_ref());
            let Some(Member { name, peer_url, .. }) = listed else { continue };
            let owner = ChangeRef { object: index, phase: ChangePhase::Input };
            let restart = (owner, MemberChange::new(MemberChangeKind::Restart, name, peer_url));
            match by_cluster.iter_mut().find(|entry| Arc::ptr_eq(&entry.cluster, &cluster)) {
                Some(entry) => entry.changes.push(restart),
                None => by_cluster.push(ClusterChanges { cluster, changes: vec![restart] }),
            }
        }
    }

    /// Returns the plan's warnings about the members of a cluster.
    fn warnings_about(&self, cluster: &ObservedCluster) -> Vec<&Diagnostic> {
        let members: BTreeSet<String> = cluster.members.keys().map(ToString::to_string).collect();
        let is_about_member = |warning: &&Diagnostic| {
            warning.address.as_ref().is_some_and(|addr| members.contains(addr))
        };
        self.plan.warnings.iter().filter(is_about_member).collect()
    }

    /// Explains why a member change is unsafe and how to proceed.
    fn refused(
        &self,
        object: &PlannedObject,
        reason: &UnsafeChange,
        cluster: &ObservedCluster,
    ) -> Diagnostic {
        let addr = &object.addr;
        let detail = format!("Cannot change {addr}: {reason}. Nothing was changed.");
        let refused = Diagnostic::error("The quorum would be lost", detail).about(addr.to_string());
        let Some(running) = cluster.running() else { return refused };
        if let Some(help) = start_first(cluster, addr) {
            return refused.help(help);
        }
        let next = reason.next_step(running);
        // A member with a leader proves quorum, even if too few members were probed to count it.
        let has_quorum = next.is_none() || running.voters_up() > 0;
        let mut down = running.members.iter().filter(|member| reason.down().contains(&member.name));
        // Without quorum, no member can be removed, so this advice would not work.
        if has_quorum && let Some(unmanaged) = down.find(|member| !cluster.is_managed(member)) {
            let Member { id, name, peer_url, .. } = unmanaged;
            let membership = self.inputs.registry.membership(addr);
            let remove = membership
                .map(|membership| Help::from(membership.remove_command(id)))
                .unwrap_or_default();
            let help = help!(
                "{name} is not in the state or the configuration, so it was not probed and counts \
                 as down. Check the member at {peer_url}. If it is running, restore the state that \
                 contains it. Only if it is permanently lost, remove it with `{}`.",
                remove
            );
            return refused.help(help).next(NextStep::RemoveMember { id: id.to_string() });
        }
        // Where `reason` has a next step of its own, such as a restore, that advice takes
        // precedence.
        if next.is_none() && self.may_have_expired_certificates(cluster) {
            let help = help!(
                "{} If a member is running but its certificates have expired, run `{}` first.",
                reason.remediation(running),
                Quorate::Apply.with(Argument::RenewOnly)
            );
            return refused.help(help).next(NextStep::Renew);
        }
        refused.help(reason.remediation(running)).maybe_next(next)
    }

    /// Returns true if an expired certificate could explain the probe result of any member.
    fn may_have_expired_certificates(&self, cluster: &ObservedCluster) -> bool {
        let has_other_cause =
            self.warnings_about(cluster).iter().any(|warning| warning.next.is_some());
        cluster.members.values().any(|member| match member.probe {
            // A member that starts with an expired certificate never serves, so it appears down.
            Some(ProbeResult::Down(_)) => !has_other_cause,
            Some(ProbeResult::QueryFailed { .. }) => true,
            _ => false,
        })
    }

    /// Returns the `Leave` change for a destroyed member, unless it has already left its cluster.
    pub(super) fn leaves(&self, object: &PlannedObject) -> Option<MemberChange> {
        let must_leave = match object.change {
            Change::Delete { .. } => matches!(self.cluster_to_leave(&object.addr), Ok(Some(_))),
            _ => object.change.has_two_phases(),
        };
        if !must_leave {
            return None;
        }
        let member = self.clusters.get(&object.addr)?.members.get(&object.addr)?;
        let Member { name, peer_url, .. } = member.listed.as_ref()?;
        Some(MemberChange::new(MemberChangeKind::Leave, name, peer_url))
    }

    /// Returns the turns of all members that are part of a rollout.
    pub(super) fn turns(&self) -> Turns {
        let mut turns = Turns::default();
        for (object, planned) in self.plan.objects.iter().enumerate() {
            let cluster = self.clusters.get(&planned.addr);
            let Some(running) = cluster.and_then(|cluster| cluster.running()) else { continue };
            let rollout = self.plan.rollouts.iter().find(|rollout| rollout.before == *running);
            let Some(rollout) = rollout else { continue };
            for phase in [ChangePhase::Removal, ChangePhase::CreateOrUpdate] {
                let turn = Arc::new(rollout.turn(ChangeRef { object, phase }));
                turns.insert((planned.addr.clone(), phase), turn);
            }
        }
        turns
    }
}

/// Explains why a member cannot be removed from a cluster that has no agreed member list. The
/// advice depends on the `condition`, and suggests a restore only if the members neither fail
/// queries nor disagree. `advice` is the resource type's advice for a member that rejects requests.
fn removal_blocked(
    addr: &InstanceAddr,
    condition: &ClusterCondition,
    advice: Option<Help>,
) -> Diagnostic {
    let because = match condition {
        ClusterCondition::QueryFailed { member, why, .. } => format!(" ({member} {why})"),
        _ => String::new(),
    };
    let detail = format!(
        "Cannot remove {addr} from its cluster, because the members did not return a consistent \
         member list{because}. Its data may be needed to regain quorum. Nothing was changed."
    );
    let refused = Diagnostic::error("Cannot remove member", detail).about(addr.to_string());
    if matches!(condition, ClusterCondition::QueryFailed { .. }) {
        let advice = advice.map(|advice| help!(" {}", advice)).unwrap_or_default();
        let help = help!(
            "If certificates have expired, run `{}` first.{} A slow member still votes: restart it \
             only if `{}` shows that the cluster has quorum without it.",
            Quorate::Apply.with(Argument::RenewOnly),
            advice,
            Quorate::Status
        );
        return refused.help(help).next(NextStep::Renew);
    }
    if let ClusterCondition::MemberListMismatch(lists) = condition {
        let row = |(name, list): (&Text, &Vec<Text>)| format!("\n  - {name}: {}", list.join(", "));
        return refused.help(format!(
            "If the membership has just changed, wait a few seconds and plan again. If one member \
             keeps reporting a different list, treat it as compromised: stop it once the others \
             have quorum without it, and plan again. The members report:{}",
            lists.iter().map(row).collect::<String>()
        ));
    }
    let help = help!(
        "Start the members that can be recovered, and plan again. If they do not form a cluster, \
         `{}` shows each member's progress and asks before acting.",
        Quorate::Restore
    );
    refused.help(help).next(NextStep::Restore)
}

/// Refuses the change of an `input` that restarts a `member` of a cluster in an unknown condition.
fn restart_blocked(input: &InstanceAddr, member: &InstanceAddr) -> Diagnostic {
    let detail = format!(
        "The change of {input} restarts {member}, but the members did not return a consistent \
         member list. Nothing was changed."
    );
    let help = help!(
        "Run `{}` for the cause. To repair the cluster first, keep the current settings of this \
         object in the configuration.",
        Quorate::Status
    );
    Diagnostic::error("Cannot restart member", detail).about(input.to_string()).help(help)
}

/// Reports that members belong to different clusters. They are not changed until the user decides
/// which cluster to keep. As with an unreachable host, the plan is valid but the command fails.
fn split_brain_error(clusters: &BTreeMap<Text, ClusterId>) -> Diagnostic {
    let each: Vec<String> = clusters.iter().map(|(name, id)| format!("{name} to {id}")).collect();
    let detail = format!("The members belong to different clusters: {}.", each.join(", "));
    let help = help!(
        "Run `{}` to compare the members and, after approval, reunite them.",
        Quorate::Restore
    );
    Diagnostic::external("Split brain detected", detail).help(help).next(NextStep::Restore)
}

/// Returns how to regain quorum, if starting the stopped members would do so while the change of
/// the `refused` member has to wait for an unreachable host.
///
/// A plan that also contains that change is refused as a whole, so the advice is to target only the
/// starts.
fn start_first(cluster: &ObservedCluster, refused: &InstanceAddr) -> Option<Help> {
    let running = cluster.running()?;
    let has_unreachable_member = cluster.members.values().any(|member| member.probe.is_none());
    if !has_unreachable_member {
        return None;
    }
    // A voter with a leader proves that the cluster has quorum already.
    if running.voters_up() > 0 {
        return None;
    }
    let mut responding_voters = 0;
    let mut stopped_voters = Vec::new();
    for (addr, member) in &cluster.members {
        let is_voter = member.listed.as_ref().is_some_and(|listed| listed.is_voter);
        if !is_voter {
            continue;
        }
        match member.probe {
            Some(ProbeResult::Responding(_)) => responding_voters += 1,
            Some(ProbeResult::Down(_)) if addr != refused => stopped_voters.push(addr),
            _ => {}
        }
    }
    let too_few_respond = responding_voters < running.quorum();
    let starting_is_enough = responding_voters + stopped_voters.len() >= running.quorum();
    if !too_few_respond || !starting_is_enough {
        return None;
    }
    let targets = stopped_voters.into_iter().map(|addr| Argument::Target(addr.to_string()));
    Some(help!(
        "That has to wait until the unreachable hosts are back or removed. To regain quorum now, \
         start only the stopped members:\n  {}",
        Quorate::Apply.with_all(targets)
    ))
}
