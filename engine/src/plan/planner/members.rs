//! Groups members into clusters and determines the order in which they change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rustc_hash::FxHashMap as HashMap;

use super::returned_hosts::follows_former_member;
use super::{Planner, refuse_actions};
use crate::addr::{InstanceAddr, shell_quoted};
use crate::diag::{Diagnostic, Diagnostics, NextStep};
use crate::evaluation::InstanceAt;
use crate::lost_host::DecodedHost;
use crate::observed::Observed;
use crate::plan::{Change, Goal, PlanOptions, PlannedObject};
use crate::quorum::{
    ChangePhase, ChangeRef, ClusterCondition, ClusterId, Member, MemberChange, MemberChangeKind,
    ObservedCluster, ObservedMember, ProbeResult, Rollout, Turn, UnsafeChange, group_into_clusters,
};
use crate::resource::{Registry, Resource};
use crate::value::Text;

/// The cluster of each probed member.
pub(crate) type ClustersByMember = HashMap<InstanceAddr, Arc<ObservedCluster>>;

/// The member changes in one cluster, each with the object change that performs it.
type MemberChanges = Vec<(ChangeRef, MemberChange)>;

/// Each member's place in its rollout, by change phase. Known once the rollouts are ordered.
pub(super) type Turns = HashMap<(InstanceAddr, ChangePhase), Arc<Turn>>;

/// Groups the probed members into clusters.
pub(crate) fn observed_clusters(
    mut peers: BTreeMap<InstanceAddr, ObservedMember>,
    observed: &Observed,
    lost_hosts: &[DecodedHost<'_>],
    registry: &Registry,
    options: &PlanOptions,
) -> ClustersByMember {
    let membership = |addr: &InstanceAddr| registry.membership(addr);
    for (addr, peer) in &mut peers {
        let Some(desired) = &peer.configured else { continue };
        if !follows_former_member(addr, desired, lost_hosts, observed, registry) {
            continue;
        }
        // A member that moves there was probed on its previous host.
        if peer.existing.is_some() {
            peer.follows_former_member = true;
            continue;
        }
        // The probe of a new member has found the former one, which may have gained quorum since.
        if peer.probe.as_ref().is_some_and(|probe| !probe.has_leader()) {
            peer.follows_former_member = true;
            peer.probe = Some(ProbeResult::NoData);
        }
    }
    let mut all = ClustersByMember::default();
    for mut cluster in group_into_clusters(&peers, &membership) {
        if cluster.members.keys().any(|addr| options.is_in_restore(addr)) {
            cluster.condition = ClusterCondition::Restoring;
        }
        let cluster = Arc::new(cluster);
        all.extend(cluster.members.keys().map(|addr| (addr.clone(), cluster.clone())));
    }
    all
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
        let Some(cluster) = self.clusters.get(addr).filter(|s| self.others_stay(s, addr)) else {
            return Ok(None);
        };
        match cluster.condition {
            ClusterCondition::Running(_) => Ok(Some(cluster.clone())),
            ClusterCondition::NotBootstrapped
            | ClusterCondition::Bootstrapping(_)
            | ClusterCondition::Restoring => Ok(None),
            _ => {
                let membership = self.inputs.registry.membership(addr);
                let advice = membership.and_then(|of| of.rejection_advice());
                Err(removal_blocked(addr, &cluster.condition, advice))
            }
        }
    }

    fn others_stay(&self, cluster: &ObservedCluster, addr: &InstanceAddr) -> bool {
        let stays = |(other, peer): (&InstanceAddr, &ObservedMember)| {
            let declared = peer.configured.is_some() && self.options.goal != Goal::Destroy;
            let is_out_of_scope = !self.targeting.covers_stored(other);
            other != addr && (declared || (peer.existing.is_some() && is_out_of_scope))
        };
        cluster.members.iter().any(stays)
    }

    /// Returns true if an object must wait until the end of the apply, because the plan changes an
    /// unhealthy member that it depends on. Members that start without quorum do not wait for each
    /// other.
    pub(super) fn waits_for_member_recovery(
        &self,
        at: &InstanceAt<'_>,
        resource: &dyn Resource,
    ) -> bool {
        if !resource.waits_for_members() || self.clusters.is_empty() {
            return false;
        }
        let references = &self.references[at.place.node];
        let mut changed = self.plan.objects.iter().filter(|object| {
            !object.change.steps().is_empty() && references.contains(&object.addr.config())
        });
        changed.any(|object| self.is_unhealthy(&object.addr))
    }

    /// Returns true if a member is down, or its cluster cannot report its health.
    fn is_unhealthy(&self, addr: &InstanceAddr) -> bool {
        let Some(cluster) = self.clusters.get(addr) else { return false };
        let listed = cluster.members.get(addr).and_then(|member| member.listed.as_ref());
        match &cluster.condition {
            ClusterCondition::Down(_) | ClusterCondition::QueryFailed { .. } => true,
            ClusterCondition::Running(_) => listed.is_some_and(|listed| !listed.has_leader),
            _ => false,
        }
    }

    /// Returns the unprobed members that the plan changes or waits for, or that have warnings.
    pub(super) fn unprobed(&self) -> BTreeSet<InstanceAddr> {
        let registry = &self.inputs.registry;
        let is_member = |addr: &InstanceAddr| registry.membership(addr).is_some();
        let waits_for_members = |addr: &InstanceAddr| {
            registry.find_resource(&addr.block.kind).is_some_and(|kind| kind.waits_for_members())
        };
        let changes = |object: &PlannedObject| {
            !object.change.steps().is_empty() || matches!(object.change, Change::Delete { .. })
        };
        let remarked: BTreeSet<&InstanceAddr> =
            self.observed.remarks.iter().map(|(about, _)| about).collect();
        let mut touched = BTreeSet::from_iter(self.members_on_changed_hosts());
        for (object, source) in self.plan.objects.iter().zip(&self.sources) {
            let addr = &object.addr;
            let is_affected = changes(object) || remarked.contains(addr);
            if is_member(addr) && is_affected {
                touched.insert(addr.clone());
            } else if is_affected && waits_for_members(addr) {
                let all = self.state.objects.keys().filter(|addr| is_member(addr));
                let used = all.filter(|addr| source.depends_on.contains(&addr.config()));
                touched.extend(used.cloned());
            }
        }
        touched.retain(|addr| !self.clusters.contains_key(addr));
        touched
    }

    /// Refuses to change a member that was not probed. Such a member was planned as if no cluster
    /// existed, and would bootstrap a second cluster.
    pub(super) fn refuse_unprobed(&self, diagnostics: &mut Diagnostics) {
        let is_missed = |object: &&PlannedObject| {
            self.inputs.registry.membership(&object.addr).is_some()
                && !self.clusters.contains_key(&object.addr)
                && !object.change.steps().is_empty()
        };
        let Some(PlannedObject { addr, .. }) = self.plan.objects.iter().find(is_missed) else {
            return;
        };
        let detail = format!(
            "{addr} depends on other changes in this plan, so its cluster could not be queried \
             about it. Nothing was changed."
        );
        let refused =
            Diagnostic::error("Member not known until apply", detail).about(addr.to_string());
        diagnostics.push(refused.help("Apply its dependencies first, using -target."));
    }

    /// Refuses modules whose members share a peer URL, which would be taken for one cluster.
    pub(super) fn check_peer_urls(&self) -> Option<Diagnostic> {
        let mut owners = BTreeMap::new();
        self.observed.members.iter().flatten().find_map(|(addr, member)| {
            let (kind, attrs) =
                self.inputs.registry.membership(addr).zip(member.configured.as_ref())?;
            let url = kind.member_key(attrs).filter(|_| kind.has_api(attrs))?.peer_url;
            let other = owners.insert(url.clone(), addr).filter(|of| of.module != addr.module)?;
            let detail = format!("{other} and {addr} both have {url}. Nothing was changed.");
            let help = "Correct the address. If these are separate networks, give each cluster its \
                        own directory and state.";
            Some(Diagnostic::error("Duplicate peer URL", detail).help(help))
        })
    }

    /// Orders the member changes of each running cluster, and checks that they preserve quorum.
    pub(super) fn plan_rollouts(&mut self, diagnostics: &mut Diagnostics) {
        let mut services: Vec<(Arc<ObservedCluster>, MemberChanges)> = Vec::new();
        for (object, planned) in self.plan.objects.iter().enumerate() {
            let Some(cluster) = self.clusters.get(&planned.addr) else { continue };
            let leaves = self.leaves(planned).map(|next| (ChangePhase::Removal, next));
            let stays = planned
                .change
                .member_changes()
                .iter()
                .map(|next| (ChangePhase::CreateOrUpdate, next.clone()));
            let member_changes = leaves.into_iter().chain(stays);
            let member_changes =
                member_changes.map(|(phase, next)| (ChangeRef { object, phase }, next));
            match services.iter_mut().find(|(known, _)| Arc::ptr_eq(known, cluster)) {
                Some((_, all)) => all.extend(member_changes),
                None => services.push((cluster.clone(), member_changes.collect())),
            }
        }
        let split = services.iter().filter_map(|(cluster, _)| match &cluster.condition {
            ClusterCondition::SplitBrain(clusters) => Some(split_brain_error(clusters)),
            _ => None,
        });
        self.plan.warnings.extend(split);
        let actions = self.member_actions();
        for (cluster, member_changes) in &services {
            // Advice about the quorum would be wrong if the data is not the right one.
            if let Some(refusal) = refuse_actions(cluster, &actions) {
                diagnostics.push(refusal);
                continue;
            }
            let Some(running) = cluster.running() else { continue };
            if member_changes.is_empty() {
                continue;
            }
            match Rollout::of(running.clone(), member_changes.clone()) {
                Ok(rollout) => self.plan.rollouts.push(rollout),
                Err((index, reason)) => {
                    diagnostics.push(self.refused(&self.plan.objects[index], &reason, cluster));
                    // Warnings about the members may explain why they are down.
                    let addrs: BTreeSet<String> =
                        cluster.members.keys().map(ToString::to_string).collect();
                    let about = |warning: &&Diagnostic| {
                        warning.address.as_ref().is_some_and(|addr| addrs.contains(addr))
                    };
                    let warnings = self.plan.warnings.iter().filter(about);
                    warnings.for_each(|warning| diagnostics.push(warning.clone()));
                }
            }
        }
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
        let Some(now) = cluster.running() else { return refused };
        if let Some(help) = start_first(cluster, addr) {
            return refused.help(help);
        }
        let is_down = |member: &&Member| reason.down().contains(&member.name);
        let mut down = now.members.iter().filter(is_down);
        let next = reason.next_step(now);
        // A member that starts with an expired certificate never serves, so it appears to be down.
        let mut advised = self.plan.warnings.iter().filter(|warning| warning.next.is_some());
        let has_other_cause = advised.any(|warning| {
            cluster.members.keys().any(|addr| warning.address == Some(addr.to_string()))
        });
        let may_have_expired = |member: &ObservedMember| match member.probe {
            Some(ProbeResult::Down(_)) => !has_other_cause,
            _ => matches!(member.probe, Some(ProbeResult::QueryFailed { .. })),
        };
        // A member with a leader proves quorum, even if too few members were probed to count it.
        let has_quorum = next.is_none() || now.voters_up() > 0;
        match down.find(|member| has_quorum && !cluster.is_managed(member)) {
            Some(Member { id, name, peer_url, .. }) => {
                let membership = self.inputs.registry.membership(addr);
                let remove = membership.map(|of| of.remove_command(id)).unwrap_or_default();
                let help = format!(
                    "{name} is not in the state or the configuration, so it was not probed and \
                     counts as down. Check the member at {peer_url}. If it is running, restore the \
                     state that contains it. Only if it is permanently lost, remove it with \
                     `{remove}`."
                );
                refused.help(help).next(NextStep::RemoveMember { id: id.to_string() })
            }
            None if next.is_none() && cluster.members.values().any(may_have_expired) => {
                let help = format!(
                    "{} If a member is running but its certificates have expired, run `quorate \
                     apply -renew-only` first.",
                    reason.remediation(now)
                );
                refused.help(help).next(NextStep::Renew)
            }
            None => refused.help(reason.remediation(now)).maybe_next(next),
        }
    }

    /// Returns the `Leave` change for a destroyed member, unless it has already left its cluster.
    pub(super) fn leaves(&self, object: &PlannedObject) -> Option<MemberChange> {
        let is_deleted = matches!(object.change, Change::Delete { .. });
        let leaves = || self.cluster_to_leave(&object.addr).is_ok_and(|cluster| cluster.is_some());
        let is_destroyed = object.change.has_two_phases() || is_deleted && leaves();
        let cluster = self.clusters.get(&object.addr).filter(|_| is_destroyed)?;
        let Member { name, peer_url, .. } = cluster.members.get(&object.addr)?.listed.as_ref()?;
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

fn removal_blocked(
    addr: &InstanceAddr,
    status: &ClusterCondition,
    advice: Option<&str>,
) -> Diagnostic {
    let because = match status {
        ClusterCondition::QueryFailed { member, why, .. } => format!(" ({member} {why})"),
        _ => String::new(),
    };
    let detail = format!(
        "Cannot remove {addr} from its cluster, because the members did not return a consistent \
         member list{because}. Its data may be needed to regain quorum. Nothing was changed."
    );
    let refused = Diagnostic::error("Cannot remove member", detail).about(addr.to_string());
    if matches!(status, ClusterCondition::QueryFailed { .. }) {
        let advice = advice.map(|advice| format!(" {advice}")).unwrap_or_default();
        let help = format!(
            "If certificates have expired, run `quorate apply -renew-only` first.{advice} A slow \
             member still votes: restart it only if `quorate status` shows that the cluster has \
             quorum without it."
        );
        return refused.help(help).next(NextStep::Renew);
    }
    if let ClusterCondition::MemberListMismatch(lists) = status {
        let row = |(name, list): (&Text, &Vec<Text>)| format!("\n  - {name}: {}", list.join(", "));
        return refused.help(format!(
            "If the membership has just changed, wait a few seconds and plan again. If one member \
             keeps reporting a different list, treat it as compromised: stop it once the others \
             have quorum without it, and plan again. The members report:{}",
            lists.iter().map(row).collect::<String>()
        ));
    }
    let help = "Start the members that can be recovered, and plan again. If they do not form a \
                cluster, `quorate restore` shows each member's progress and asks before acting.";
    refused.help(help).next(NextStep::Restore)
}

/// Reports that members belong to different clusters. They are not changed until the user decides
/// which cluster to keep. As with an unreachable host, the plan is valid but the command fails.
fn split_brain_error(clusters: &BTreeMap<Text, ClusterId>) -> Diagnostic {
    let each: Vec<String> = clusters.iter().map(|(name, id)| format!("{name} to {id}")).collect();
    let detail = format!("The members belong to different clusters: {}.", each.join(", "));
    let help = "Run `quorate restore` to compare the members and, after approval, reunite them.";
    Diagnostic::external("Split brain detected", detail).help(help).next(NextStep::Restore)
}

/// Returns how to regain quorum, if starting the stopped members would do so while the change of
/// the `refused` member has to wait for an unreachable host.
fn start_first(cluster: &ObservedCluster, refused: &InstanceAddr) -> Option<String> {
    let (now, all) = (cluster.running()?, cluster.members.iter());
    all.clone().find(|(_, of)| of.probe.is_none() && now.voters_up() == 0)?;
    let voters = all.filter(|(_, of)| of.listed.as_ref().is_some_and(|own| own.is_voter));
    let running = voters.clone().filter(|(_, of)| of.view().is_some()).count();
    let stopped =
        voters.filter(|of| of.0 != refused && matches!(of.1.probe, Some(ProbeResult::Down(_))));
    let targets = Vec::from_iter(stopped.map(|of| format!(" -target={}", shell_quoted(of.0))));
    let help = "That has to wait until the unreachable hosts are back or removed. To regain quorum \
                now, start only the stopped members:\n  quorate apply";
    (running < now.quorum() && running + targets.len() >= now.quorum())
        .then(|| help.to_owned() + &targets.concat())
}
