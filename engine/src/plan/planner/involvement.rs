//! Finds the clusters that a plan involves: those that it changes, waits for or warns about.
//!
//! Only these can refuse the plan. A cluster that it leaves alone must not block a change of
//! another one, or a check for drift.

use std::collections::BTreeSet;

use super::Planner;
use crate::addr::InstanceAddr;
use crate::diag::{Diagnostic, Diagnostics};
use crate::evaluation::Configured;
use crate::plan::Change;
use crate::provider::Planned;
use crate::quorum::{ClusterCondition, with_peers};
use crate::world::Host;

/// An error that refuses a plan only if the plan involves the cluster of `member`.
pub(super) struct Objection {
    pub member: InstanceAddr,
    pub error: Diagnostic,
}

impl Planner<'_> {
    /// Records what the plan of an existing member says about its cluster.
    pub(super) fn note_involvement(
        &mut self,
        addr: &InstanceAddr,
        configured: &Configured,
        planned: &Planned,
    ) {
        if planned.depends_on_peers {
            self.dependent_on_peers.insert(addr.clone());
        }
        if let Some(refusal) = planned.objection.as_deref() {
            let error = configured.refused(refusal.clone(), addr);
            self.objections.push(Objection { member: addr.clone(), error });
        }
    }

    /// Reports the objections in the clusters that the plan involves.
    pub(super) fn raise_objections(&self, diagnostics: &mut Diagnostics) {
        for Objection { member, error } in &self.objections {
            if self.plan.involved_members.contains(member) {
                diagnostics.push(error.clone());
            }
        }
    }

    /// Returns all members of the clusters that the plan involves.
    pub(super) fn involved_members(&self) -> BTreeSet<InstanceAddr> {
        let mut members = self.dependent_on_peers.clone();
        members.extend(self.members_of_affected_objects());
        members.extend(self.members_on_changed_hosts());
        for (addr, cluster) in &self.clusters {
            // Most steps of a restore are in no plan.
            if cluster.condition == ClusterCondition::Restoring {
                members.insert(addr.clone());
            }
            // Clients write to both sides, so no plan may pass over it in silence.
            if matches!(cluster.condition, ClusterCondition::SplitBrain(_)) {
                members.insert(addr.clone());
            }
        }
        with_peers(&members, self.clusters.values().map(|cluster| &**cluster))
    }

    /// Returns the members that the plan changes or warns about, and those that such an object
    /// waits for.
    fn members_of_affected_objects(&self) -> Vec<InstanceAddr> {
        let with_remarks: BTreeSet<&InstanceAddr> =
            self.observed.remarks.iter().map(|(about, _)| about).collect();
        let mut members = Vec::new();
        for (object, source) in self.plan.objects.iter().zip(&self.sources) {
            let addr = &object.addr;
            let has_steps = !object.change.steps().is_empty();
            // A member on a lost host may be deleted without a step.
            let is_deleted = matches!(object.change, Change::Delete { .. });
            let is_affected = has_steps || is_deleted || with_remarks.contains(addr);
            if !is_affected {
                continue;
            }
            let resource = self.inputs.registry.find_resource(&addr.block.kind);
            if self.clusters.contains_key(addr) {
                members.push(addr.clone());
            } else if resource.is_some_and(|resource| resource.whole_cluster().is_some()) {
                let stored = self.clusters.keys().filter(|addr| self.stored.contains_key(addr));
                let awaited = stored.filter(|member| source.depends_on.contains(&member.config()));
                members.extend(awaited.cloned());
            }
        }
        members
    }

    /// Returns the members in the state whose hosts the plan changes in any way. A change of
    /// another object on the host, such as a certificate, can also take a member down.
    fn members_on_changed_hosts(&self) -> Vec<InstanceAddr> {
        let changed_hosts = self.plan.changed_hosts();
        let mut members = Vec::new();
        for (addr, member) in &self.observed.members {
            let host = member.recorded.as_ref().and_then(Host::of_object);
            if host.is_some_and(|host| changed_hosts.contains(&host)) {
                members.push(addr.clone());
            }
        }
        members
    }
}
