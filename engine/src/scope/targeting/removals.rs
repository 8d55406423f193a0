//! Decides which removals on the hosts that respond must wait for a missing host.
//!
//! An object that stays as it is must not lose what it uses. The state records dependencies between
//! blocks, and following those would keep nearly everything, because all objects of a cluster are
//! connected. These rules follow objects and their hosts instead.

use std::collections::{BTreeMap, BTreeSet};

use super::{HeldBack, Links, is_in, slot};
use crate::addr::{ConfigAddr, InstanceAddr};
use crate::provider::Registry;
use crate::state::State;
use crate::world::Host;

const STILL_USED: &str = "Nothing is removed that a skipped resource may still use.";

/// The objects that a plan would remove.
pub(super) struct Removals<'a> {
    state: &'a State,
    registry: &'a Registry,
    /// The links from each stored block to those that it depends on.
    dependencies: Links,
    /// The host of each stored object that has one.
    hosts: BTreeMap<&'a InstanceAddr, Host>,
    /// The stored objects that are no longer configured, except for those on lost hosts.
    removed: Vec<&'a InstanceAddr>,
}

impl<'a> Removals<'a> {
    pub fn new(
        state: &'a State,
        registry: &'a Registry,
        lost: &BTreeSet<Host>,
        mut removed: Vec<&'a InstanceAddr>,
    ) -> Self {
        let mut hosts = BTreeMap::new();
        for (addr, stored) in &state.objects {
            if let Some(host) = stored.value(addr, registry).as_ref().and_then(Host::of_object) {
                hosts.insert(addr, host);
            }
        }
        // Nothing can use an object on a lost host, and a dead member keeps others from joining.
        removed.retain(|addr| !hosts.get(addr).is_some_and(|host| lost.contains(host)));
        let dependencies = Links::new(state, |dependent, dependency| (dependent, dependency));
        Removals { state, registry, dependencies, hosts, removed }
    }

    /// Returns the removals that must wait. `waiting` has the stored objects that are skipped for a
    /// missing host, and `incomplete` the objects that go on without some of their hosts.
    pub fn held_back(
        &self,
        waiting: &BTreeMap<&InstanceAddr, Host>,
        incomplete: &BTreeMap<InstanceAddr, BTreeSet<Host>>,
    ) -> BTreeMap<InstanceAddr, HeldBack> {
        let mut held_back = BTreeMap::new();
        for (spanning, hosts) in incomplete {
            if let Some(host) = hosts.first() {
                self.keep_members(spanning, host, &mut held_back);
            }
        }
        for (addr, host) in waiting {
            // It is skipped as a whole, so its clients keep the endpoints of the old members.
            if self.registry.spans_hosts(addr) {
                self.keep_members(addr, host, &mut held_back);
            }
        }

        // What stays needs its own dependencies in turn.
        let mut queue: Vec<(InstanceAddr, Host)> = Vec::new();
        queue.extend(waiting.iter().map(|(addr, host)| ((*addr).clone(), host.clone())));
        queue.extend(held_back.iter().map(|(addr, held)| (addr.clone(), held.host.clone())));
        while let Some((staying, host)) = queue.pop() {
            for &removed in &self.removed {
                if held_back.contains_key(removed) || !self.must_stay_with(removed, &staying) {
                    continue;
                }
                let rule = match held_back.get(&staying) {
                    Some(HeldBack { rule, .. }) => rule.clone(),
                    None => STILL_USED.to_owned(),
                };
                held_back.insert(removed.clone(), HeldBack { host: host.clone(), rule });
                queue.push((removed.clone(), host.clone()));
            }
        }
        held_back
    }

    /// Keeps the members below an object that spans the missing `host`. A member leaves only after
    /// its successors have joined and every client has the new endpoints.
    fn keep_members(
        &self,
        spanning: &InstanceAddr,
        host: &Host,
        held_back: &mut BTreeMap<InstanceAddr, HeldBack>,
    ) {
        let dependencies = self.dependencies.reach([slot(spanning)]);
        for &member in &self.removed {
            if self.registry.membership(member).is_none() || !is_in(&dependencies, member) {
                continue;
            }
            if are_in_different_instances(member, spanning) {
                continue;
            }
            let name = self.hosts.get(member).map_or_else(|| member.to_string(), Host::to_string);
            let rule = format!(
                "The member on {name} is not removed until all other members and all API servers \
                 respond."
            );
            held_back.entry(member.clone()).or_insert(HeldBack { host: host.clone(), rule });
        }
    }

    /// Returns true if `removed` must stay for as long as `staying` stays as it is.
    fn must_stay_with(&self, removed: &InstanceAddr, staying: &InstanceAddr) -> bool {
        // A replaced object serves until its successor exists.
        if removed.deposed.is_some() && slot(removed) == slot(staying) {
            return true;
        }
        let removed_from = self.hosts.get(removed);
        let stays_on = self.hosts.get(staying);
        // A member that was meant to leave keeps everything, including its snapshot job.
        let is_leaving_member =
            self.registry.membership(staying).is_some() && self.removed.contains(&staying);
        if is_leaving_member && removed_from.is_some() && removed_from == stays_on {
            return true;
        }
        if are_in_different_instances(removed, staying) {
            return false;
        }
        // It takes part in the removal of its dependents, as a control plane drains its nodes.
        if self.registry.spans_hosts(staying) && self.depends_on(removed, &staying.config()) {
            return true;
        }
        if !self.depends_on(staying, &removed.config()) {
            return false;
        }
        match (removed_from, stays_on) {
            (Some(removed_from), Some(stays_on)) if removed_from != stays_on => {
                self.is_used_across_hosts(removed, staying, stays_on)
            }
            _ => true,
        }
    }

    /// Returns true if `staying` may use an object on another host, whose block it depends on.
    fn is_used_across_hosts(
        &self,
        removed: &InstanceAddr,
        staying: &InstanceAddr,
        stays_on: &Host,
    ) -> bool {
        // In a block with an object for each host, it uses the one on its own host.
        let block = removed.config();
        if self.hosts.iter().any(|(addr, host)| host == stays_on && addr.config() == block) {
            return false;
        }
        // Nodes of one cluster use that cluster, whichever other nodes it has.
        let used = self.dependencies.reach([slot(staying)]);
        let objects = self.state.objects.keys();
        let mut clusters = objects.filter(|addr| self.registry.spans_hosts(addr));
        let share_a_cluster = clusters
            .any(|cluster| self.depends_on(removed, &cluster.config()) && is_in(&used, cluster));
        !share_a_cluster
    }

    fn depends_on(&self, addr: &InstanceAddr, block: &ConfigAddr) -> bool {
        self.state.objects.get(addr).is_some_and(|stored| stored.depends_on.contains(block))
    }
}

/// Returns true for objects in two instances of one module call, which cannot refer to each other.
fn are_in_different_instances(first: &InstanceAddr, second: &InstanceAddr) -> bool {
    first.module != second.module && first.module.path() == second.module.path()
}
