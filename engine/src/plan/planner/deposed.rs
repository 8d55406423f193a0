//! Orders objects that take over the path of another object, or that another is in the way of.

use std::collections::{BTreeMap, BTreeSet};

use super::Planner;
use crate::addr::ConfigAddr;
use crate::plan::path_conflicts::{managed_files, removes_file};
use crate::plan::{Change, PlannedObject, ReplaceOrder};
use crate::value::Value;
use crate::world::{Host, Step};

impl Planner<'_> {
    /// Handles deposed objects (replaced but not yet destroyed) whose path a successor needs. If
    /// the successor is yet to be created, the deposed object is destroyed first. Otherwise the
    /// successor owns the path, and the deposed object is only removed from the state.
    pub(super) fn order_after_deposed(&mut self) {
        for old_index in 0..self.plan.objects.len() {
            if self.plan.objects[old_index].addr.deposed.is_none() {
                continue;
            }
            let Some(successor) = self.successor_of(old_index) else { continue };
            if self.occupies_path(successor, old_index) {
                let object = &mut self.plan.objects[old_index];
                let before = object.change.before().cloned().unwrap_or(Value::NULL);
                object.change = Change::Forget { before };
            } else {
                self.removed_before.push((old_index, successor));
            }
        }
    }

    /// Handles replacements whose old path another object needs. The old object is destroyed first,
    /// unless the other object already occupies the path, in which case the files are kept.
    ///
    /// Otherwise the destroy steps could run last, and delete the file that the other object has
    /// just written.
    pub(super) fn order_after_moved(&mut self) {
        let is_replaced = |index: &usize| self.plan.objects[*index].change.has_two_phases();
        let replaced: Vec<usize> = (0..self.plan.objects.len()).filter(is_replaced).collect();
        if replaced.is_empty() {
            return;
        }
        let mut next_owners: BTreeMap<(Host, String), usize> = BTreeMap::new();
        for (index, object) in self.plan.objects.iter().enumerate() {
            for file in managed_files(object, object.change.after(), &self.inputs.registry) {
                next_owners.insert(file, index);
            }
        }
        for old_index in replaced {
            let steps = self.plan.objects[old_index].change.steps();
            let mut successors = BTreeSet::new();
            for ((host, path), owner) in &next_owners {
                if *owner != old_index && steps.iter().any(|step| removes_file(step, host, path)) {
                    successors.insert(*owner);
                }
            }
            for successor in successors {
                if !self.occupies_path(successor, old_index) {
                    self.removed_before.push((old_index, successor));
                    continue;
                }
                // The destroy steps would delete a file that is now the successor's.
                if let Change::Replace { destroy, .. } = &mut self.plan.objects[old_index].change {
                    destroy.clear();
                }
            }
        }
    }

    /// Creates objects that move to another host before destroying them on the old host, where a
    /// process such as an API server uses them until it has moved too. Does not apply if another
    /// instance of the block moves to the old host.
    pub(super) fn create_relocated_first(&mut self) {
        let mut relocated: Vec<(usize, BTreeSet<Host>)> = Vec::new();
        for (index, object) in self.plan.objects.iter().enumerate() {
            // A member must leave its cluster before another can join under the same name.
            if self.inputs.registry.membership(&object.addr).is_some() {
                continue;
            }
            relocated.extend(hosts_left_by(object).map(|hosts| (index, hosts)));
        }
        if relocated.is_empty() {
            return;
        }
        let mut next_hosts: BTreeSet<(ConfigAddr, Host)> = BTreeSet::new();
        for object in &self.plan.objects {
            let Some(after) = object.change.after() else { continue };
            for ask in self.inputs.registry.look(&object.addr, after) {
                next_hosts.insert((object.addr.config(), ask.host));
            }
        }
        let already_ordered: BTreeSet<usize> = self
            .removed_before
            .iter()
            .flat_map(|(old_index, successor)| [*old_index, *successor])
            .collect();
        for (index, old_hosts) in relocated {
            let object = &mut self.plan.objects[index];
            let block = object.addr.config();
            let is_old_host_reused =
                old_hosts.into_iter().any(|host| next_hosts.contains(&(block.clone(), host)));
            if is_old_host_reused || already_ordered.contains(&index) {
                continue;
            }
            if let Change::Replace { order, .. } = &mut object.change {
                *order = ReplaceOrder::CreateThenDestroy;
            }
        }
    }

    /// Removes a firewall that the members no longer have before they change, rather than after.
    /// Its rules are no longer updated, so they would shut out a member with a new address.
    pub(super) fn remove_filters_first(&mut self) {
        let objects = &self.plan.objects;
        let is_deleted = |index: &usize| matches!(objects[*index].change, Change::Delete { .. });
        let deleted: Vec<usize> = (0..objects.len()).filter(is_deleted).collect();
        for (member_index, member) in objects.iter().enumerate() {
            let Some(membership) = self.inputs.registry.membership(&member.addr) else { continue };
            let Some(attrs) = member.change.after() else { continue };
            for &index in &deleted {
                let addr = &objects[index].addr;
                if addr.module == member.addr.module && membership.drops_firewall(attrs, addr) {
                    self.removed_before.push((index, member_index));
                }
            }
        }
    }

    /// Returns the object that will take over the path of an old object.
    fn successor_of(&self, old_index: usize) -> Option<usize> {
        let steps = self.plan.objects[old_index].change.steps();
        if steps.is_empty() {
            return None;
        }
        for (index, object) in self.plan.objects.iter().enumerate() {
            if index != old_index && self.removes_file_of(&steps, object, object.change.after()) {
                return Some(index);
            }
        }
        None
    }

    /// Returns true if an object already occupies the old object's path, or is imported there.
    fn occupies_path(&self, successor: usize, old_index: usize) -> bool {
        let object = &self.plan.objects[successor];
        if let Change::Create { planned } = &object.change {
            return planned.steps.is_empty();
        }
        self.removes_file_of(
            &self.plan.objects[old_index].change.steps(),
            object,
            object.change.before(),
        )
    }

    /// Returns true if `steps` remove a file that `object` manages, given its `attrs`.
    fn removes_file_of(
        &self,
        steps: &[&Step],
        object: &PlannedObject,
        attrs: Option<&Value>,
    ) -> bool {
        let places = managed_files(object, attrs, &self.inputs.registry);
        places.iter().any(|(host, path)| steps.iter().any(|step| removes_file(step, host, path)))
    }
}

/// Returns the hosts from which an object is removed, if it is replaced by one on other hosts.
fn hosts_left_by(object: &PlannedObject) -> Option<BTreeSet<Host>> {
    let Change::Replace { destroy, planned, .. } = &object.change else { return None };
    let hosts_of = |steps: &[Step]| -> BTreeSet<Host> {
        steps.iter().filter_map(|step| step.host.clone()).collect()
    };
    let old_hosts = hosts_of(destroy);
    let new_hosts = hosts_of(&planned.steps);
    if old_hosts.is_empty() || new_hosts.is_empty() {
        return None;
    }
    old_hosts.is_disjoint(&new_hosts).then_some(old_hosts)
}
