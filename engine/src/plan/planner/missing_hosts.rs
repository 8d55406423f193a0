//! Finds the changes that must wait for a missing host although they are not on it.

use super::Planner;
use crate::addr::InstanceAddr;
use crate::plan::Exclusion;
use crate::provider::Planned;
use crate::quorum::lineage::Standing;
use crate::scope::{Extent, Goal, HeldBack};
use crate::state::Status;
use crate::world::Host;

impl Planner<'_> {
    /// Records that a resource type holds back the change of an object, if it does.
    pub(super) fn note_held_back(&mut self, addr: &InstanceAddr, planned: &Planned) {
        let Some(rule) = &planned.held_back else { return };
        let own_hosts = self.targeting.hosts_missing_from(addr).into_iter().flatten();
        let mut hosts = own_hosts.chain(self.targeting.missing_hosts());
        if let Some(host) = hosts.find(|host| self.is_awaited(host)).cloned() {
            self.held_back.insert(addr.clone(), HeldBack { host, rule: rule.clone() });
        }
    }

    /// Holds back each object that has a step on a missing host, such as a node that leaves through
    /// another one. That step would stop the whole apply when it locks the hosts.
    pub(super) fn hold_back_steps_on_missing_hosts(&mut self) {
        if self.options.goal != Goal::Converge || self.targeting.missing_hosts().is_empty() {
            return;
        }
        for object in &self.plan.objects {
            // The changes of members are ordered as a whole, and refused as a whole.
            if self.inputs.registry.has_member_type(&object.addr) {
                continue;
            }
            // Such an object is not in the scope, so it could not be left out of it.
            if object.addr.is_on_lost_host() {
                continue;
            }
            let mut hosts = object.change.steps().into_iter().filter_map(|step| step.host.as_ref());
            let Some(host) = hosts.find(|host| self.is_awaited(host)) else { continue };
            let rule = format!("{} waits, because a step of its change runs there.", object.addr);
            self.held_back.insert(object.addr.clone(), HeldBack { host: host.clone(), rule });
        }
    }

    /// Returns what `-exclude` keeps out of the plan. What waits for an unreachable host is listed
    /// with that host instead.
    pub(super) fn exclusion(&self) -> Option<Exclusion> {
        let Extent::Except(_) = self.options.extent else { return None };
        let mut exclusion = Exclusion::default();
        let stored = self.state.objects.keys().filter(|addr| !self.visited.contains(*addr));
        for addr in stored.chain(self.skipped.iter().map(|(addr, _)| addr)) {
            let is_forgotten = self.targeting.removed().contains(addr);
            let is_unreached = self.plan.unreached.iter().any(|host| host.objects.contains(addr));
            if !is_forgotten && !is_unreached {
                exclusion.resources.insert(addr.clone());
            }
        }
        for host in self.targeting.excluded_hosts() {
            exclusion.held_back.extend(self.targeting.rules_of(host));
        }
        Some(exclusion)
    }

    /// Returns true for a missing host that is still in the configuration.
    fn is_awaited(&self, host: &Host) -> bool {
        self.targeting.missing_hosts().contains(host) && !self.targeting.is_lost(host)
    }

    /// Returns true for a member that is skipped for a missing host, and is not in its cluster: it
    /// has not finished joining, or a restore has left it out.
    pub(super) fn is_missing_before_join(&self, addr: &InstanceAddr) -> bool {
        if self.inputs.registry.membership(addr).is_none() {
            return false;
        }
        if !self.targeting.is_skipped_for_host(addr) {
            return false;
        }
        let Some(stored) = self.state.objects.get(addr) else { return true };
        if stored.status == Status::Creating || self.options.is_in_restore(addr) {
            return true;
        }
        let Some(cluster_id) = &stored.cluster_id else { return false };
        let Some(record) = self.state.cluster(cluster_id) else { return false };
        record.standing(cluster_id) != Standing::Current
    }
}
