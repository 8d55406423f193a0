//! Finds the changes that must wait for a missing host although they are not on it.

use super::Planner;
use crate::addr::InstanceAddr;
use crate::diag::Diagnostic;
use crate::plan::targeting::HeldBack;
use crate::plan::{Goal, Targeting};
use crate::quorum::lineage::Standing;
use crate::resource::Planned;
use crate::state::Status;
use crate::value::Value;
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

    /// See [`crate::resource::DestroyRequest::spanning`].
    ///
    /// The destroy steps need these values because the object's own copy may be outdated: a worker
    /// could otherwise be drained through a control plane node that is gone.
    pub(super) fn spanning_dependencies(&self, addr: &InstanceAddr) -> Vec<Value> {
        let registry = &self.inputs.registry;
        let Some(dependent) = self.stored.get(addr) else { return Vec::new() };
        let mut values = Vec::new();
        for block in dependent.depends_on.iter() {
            if !registry.find_resource(&block.block.kind).is_some_and(|kind| kind.spans_hosts()) {
                continue;
            }
            for (other, stored) in &self.state.objects {
                if other.module != addr.module || other.config() != *block {
                    continue;
                }
                // A change without steps only records what is so already.
                let planned = self.plan.objects.iter().find(|object| object.addr == *other);
                let recorded_only = planned.filter(|object| object.change.steps().is_empty());
                let current = recorded_only.and_then(|object| object.change.after().cloned());
                values.extend(current.or_else(|| stored.value(other, registry)));
            }
        }
        values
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

/// Warns about the changes on other hosts that wait for an excluded host. Those that wait for an
/// unreachable one are listed with that host.
pub(super) fn held_back_by_exclusion(targeting: &Targeting) -> Vec<Diagnostic> {
    let mut warnings = Vec::new();
    for host in targeting.missing_hosts().iter().filter(|host| targeting.excludes(host)) {
        let rules = targeting.rules_of(host);
        if rules.is_empty() {
            continue;
        }
        let detail = format!("{} is excluded. {}", host.with_address(), rules.join(" "));
        let help = "Apply without -exclude once that host responds. If it is permanently lost, \
                    remove it from the configuration.";
        warnings.push(Diagnostic::warning("Changes are held back", detail).help(help));
    }
    warnings
}
