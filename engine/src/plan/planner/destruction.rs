//! Only `quorate destroy` destroys a cluster, or deletes keys that its data is useless without.
//!
//! A deleted block, a bad merge and a wrong `count` all look the same to a plan, and a pipeline
//! applies them without a prompt. A warning would not do, because a pipeline does not read it.
//!
//! The rule asks whether the configuration still has a member, not whether the plan leaves one, so
//! `-target` cannot take a cluster apart. The keys count as the only copy even while the nodes run,
//! because a plan cannot decrypt the earlier ones to compare them.

use std::collections::{BTreeMap, BTreeSet};

use super::Planner;
use crate::addr::{InstanceAddr, ModuleInstance};
use crate::advice::{Argument, Help, Quorate, help};
use crate::diag::{Diagnostic, Diagnostics};
use crate::quorum::lineage::ClusterRecord;
use crate::quorum::{ObservedCluster, ObservedMember, block_of, group_into_clusters};

impl Planner<'_> {
    /// Refuses a plan that would destroy a cluster or delete irreplaceable keys. The declared
    /// objects must have been planned.
    ///
    /// A deleted block or a bad merge looks like any other change to a plan, and a pipeline applies
    /// it without a prompt. So only `quorate destroy`, which does not call this, may do either.
    pub(super) fn refuse_destruction(&self, diagnostics: &mut Diagnostics) {
        let deleted: Vec<&InstanceAddr> =
            self.state.objects.keys().filter(|addr| self.is_deleted(addr)).collect();
        if deleted.is_empty() {
            return;
        }
        let mut doomed_modules = BTreeSet::new();
        for cluster in self.unconfigured_clusters() {
            // With -target, or with an unreachable host, the plan deletes only a part of the
            // cluster. That part can be its CA or its quorum.
            if deleted.iter().any(|addr| is_part_of(addr, &cluster)) {
                diagnostics.push(self.cluster_refusal(&cluster));
                doomed_modules.extend(cluster.members.into_keys().map(|member| member.module));
            }
        }
        // The keys of a cluster that was just reported need no error of their own.
        for addr in deleted.into_iter().filter(|addr| !doomed_modules.contains(&addr.module)) {
            if let Some(keys) = self.irreplaceable_keys(addr) {
                diagnostics.push(self.keys_refusal(addr, keys));
            }
        }
    }

    /// Refuses a `destroy` that cannot reach all members. Such a destroy would keep every member,
    /// because they depend on each other, but delete the tools and the snapshot job elsewhere.
    pub(super) fn refuse_partial_destroy(&self, diagnostics: &mut Diagnostics) {
        let is_member = |addr: &InstanceAddr| {
            self.state.objects.contains_key(addr) && self.inputs.registry.membership(addr).is_some()
        };
        let mut hosts = Vec::new();
        for (host, skipped) in self.targeting.unreached_hosts() {
            if skipped.iter().any(is_member) {
                hosts.push(host.to_string());
            }
        }
        if hosts.is_empty() {
            return;
        }
        let detail = format!(
            "These hosts are unreachable, so their members cannot be stopped: {}. Nothing was \
             changed.",
            hosts.join(", ")
        );
        let help = "Bring the hosts back, and destroy again. If a host is lost, remove only its \
                    member from the configuration, apply, and then destroy. If most hosts are lost, \
                    replace the module with a `removed` block, which leaves the hosts as they are.";
        diagnostics.push(Diagnostic::external("Cannot destroy the cluster", detail).help(help));
    }

    /// Returns the instances of the configuration, whether or not the plan covers them.
    fn declared(&self) -> impl Iterator<Item = &InstanceAddr> {
        self.visited.iter().chain(self.targeting.skipped())
    }

    /// Returns true if the plan deletes an object because the configuration no longer has it, or
    /// would if all hosts responded. Otherwise a missing host would hide the mistake until it
    /// returns.
    fn is_deleted(&self, addr: &InstanceAddr) -> bool {
        let is_declared = self.visited.contains(addr) || !self.targeting.covers(addr);
        !is_declared && (self.targeting.covers_stored(addr) || self.targeting.is_waiting(addr))
    }

    fn irreplaceable_keys(&self, addr: &InstanceAddr) -> Option<&'static str> {
        let registry = &self.inputs.registry;
        let object = self.state.objects.get(addr)?.value(addr, registry)?;
        let attrs = &registry.find_resource(&addr.block.kind)?.schema().attrs;
        let is_set = |name| object.attr(name).is_some_and(|value| value.as_str().is_some());
        attrs.iter().filter(|attr| is_set(attr.name)).find_map(|attr| attr.irreplaceable_keys)
    }

    /// Returns the clusters in the state of which the configuration has no member.
    fn unconfigured_clusters(&self) -> Vec<ObservedCluster> {
        let registry = &self.inputs.registry;
        let is_member = |addr: &InstanceAddr| registry.membership(addr).is_some();
        let mut members: BTreeMap<InstanceAddr, ObservedMember> = BTreeMap::new();
        for (addr, stored) in &self.state.objects {
            let Some(membership) = registry.membership(addr) else { continue };
            // A `removed` block leaves the member running, so its cluster is not destroyed.
            if self.targeting.removed().contains(addr) {
                continue;
            }
            let existing = stored.value(addr, registry);
            let member = ObservedMember { existing, ..self.state.recorded_member(addr) };
            let key = member.existing.as_ref().and_then(|attrs| membership.member_key(attrs));
            // Without a peer URL or an ID, nothing says that the object is in a cluster.
            if key.is_some() || member.id.is_some() {
                members.insert(addr.clone(), member);
            }
        }
        for object in self.plan.objects.iter().filter(|object| is_member(&object.addr)) {
            let member = members.entry(object.addr.clone()).or_default();
            member.configured = object.change.after().cloned();
        }
        let clusters = group_into_clusters(&members, registry);
        // Members that the plan does not cover count too, so `-target` does not change the answer.
        let mut configured = Vec::new();
        for addr in self.declared().filter(|addr| is_member(addr)) {
            let cluster = clusters.iter().find(|cluster| cluster.members.contains_key(addr));
            let record = cluster.and_then(record_of).cloned();
            configured.push(ConfiguredMember { addr, record });
        }
        let goes_on =
            |cluster: &ObservedCluster| configured.iter().any(|member| member.continues(cluster));
        clusters.into_iter().filter(|cluster| !goes_on(cluster)).collect()
    }

    /// Returns an object's module, if the configuration has nothing of that module instance.
    fn deleted_module<'o>(&self, addr: &'o InstanceAddr) -> Option<&'o ModuleInstance> {
        let module = &addr.module;
        if module.0.is_empty() || self.declared().any(|declared| module.contains(declared)) {
            return None;
        }
        Some(module)
    }

    fn cluster_refusal(&self, cluster: &ObservedCluster) -> Diagnostic {
        let members: Vec<&InstanceAddr> = cluster.members.keys().collect();
        let addresses = self.addresses_of(&members);
        let detail = format!(
            "The configuration no longer has any member of the cluster in {}. Only `quorate \
             destroy` destroys a cluster. Nothing was changed.",
            addresses.join(", ")
        );
        let help = self.ways_out(&members, "To stop the members and delete their data");
        Diagnostic::error("Plan would destroy a cluster", detail).help(help)
    }

    fn keys_refusal(&self, addr: &InstanceAddr, keys: &str) -> Diagnostic {
        let detail = format!(
            "The configuration no longer has {addr}, which holds {keys}. The state may have their \
             only copy, and snapshots are useless without them. Nothing was changed."
        );
        let help = self.ways_out(&[addr], "To destroy it and delete the keys");
        Diagnostic::error("Plan would delete irreplaceable keys", detail).help(help)
    }

    /// Returns the addresses by which a command names these objects: their module if all of it is
    /// gone from the configuration, and otherwise their own.
    fn addresses_of(&self, objects: &[&InstanceAddr]) -> Vec<String> {
        let address = |addr: &&InstanceAddr| match self.deleted_module(addr) {
            Some(module) => module.to_string(),
            None => addr.instance().to_string(),
        };
        objects.iter().map(address).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Returns the advice for objects that a plan must not delete, the most harmless first.
    fn ways_out(&self, objects: &[&InstanceAddr], to_destroy: &str) -> Help {
        let addresses = self.addresses_of(objects);
        help!(
            "If this is a mistake, revert the change. After a rename, run `{}`.\n{}\n{to_destroy}, \
             run:\n  {}",
            Quorate::StateMv.with_all(["OLD", "NEW"]),
            self.how_to_stop_managing(objects, &addresses),
            Quorate::Destroy.with_all(addresses.iter().cloned().map(Argument::Target))
        )
    }

    fn how_to_stop_managing(&self, objects: &[&InstanceAddr], addresses: &[String]) -> Help {
        let paths: BTreeSet<_> = objects.iter().map(|addr| addr.module.path()).collect();
        // A `removed` block takes every instance of a module, with everything in it.
        let whole_module = paths.first().filter(|path| {
            let is_still_declared = self.declared().any(|declared| path.contains(declared));
            paths.len() == 1 && !path.0.is_empty() && !is_still_declared
        });
        match whole_module {
            Some(path) => help!(
                "To stop managing it and leave the hosts as they are, replace the module block \
                 with:\n  removed {{\n    from = {path}\n    lifecycle {{ destroy = false }}\n  }}"
            ),
            None => help!(
                "A `removed` block takes only a whole module. To stop managing just this and leave \
                 the hosts as they are, run this, first with -dry-run:\n  {}",
                Quorate::StateRm.with_all(addresses.iter().cloned().map(Argument::Address))
            ),
        }
    }
}

/// A member in the configuration.
struct ConfiguredMember<'a> {
    addr: &'a InstanceAddr,
    /// The record of the cluster that it belongs to or joins, if the state has one.
    record: Option<ClusterRecord>,
}

impl ConfiguredMember<'_> {
    /// Returns true if a cluster of the state goes on in this member.
    fn continues(&self, cluster: &ObservedCluster) -> bool {
        // One block with `for_each` can hold the members of several clusters.
        if let (Some(own), Some(other)) = (&self.record, record_of(cluster))
            && own != other
        {
            return false;
        }
        // After all members were replaced or restored elsewhere, the old ones share no URL or ID
        // with the new ones. Their block is what shows that the cluster goes on.
        cluster.members.keys().any(|addr| block_of(addr) == block_of(self.addr))
    }
}

fn record_of(cluster: &ObservedCluster) -> Option<&ClusterRecord> {
    cluster.members.values().find_map(|member| member.cluster_record.as_deref())
}

/// Returns true for an object in the module of a member, or in a module that it calls. The root
/// module calls all modules, so only its own objects count.
fn is_part_of(addr: &InstanceAddr, cluster: &ObservedCluster) -> bool {
    cluster.members.keys().any(|member| {
        let is_root = member.module.0.is_empty();
        if is_root { addr.module.0.is_empty() } else { member.module.contains(addr) }
    })
}
