//! Orders objects that take over the path of another object.

use std::collections::{BTreeMap, BTreeSet};

use super::Planner;
use crate::addr::ConfigAddr;
use crate::plan::check::{managed_files, removes_file};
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

    /// Creates objects that move to another host before destroying them on the old host, because a
    /// member that also moves needs its certificates and kubelet until it has left. Does not apply
    /// if another instance of the block moves to the old host.
    pub(super) fn create_relocated_first(&mut self) {
        if !self.plan.objects.iter().any(|object| changes_host(&object.change)) {
            return;
        }
        let registry = &self.inputs.registry;
        let mut next_hosts: BTreeSet<(ConfigAddr, Host)> = BTreeSet::new();
        for object in &self.plan.objects {
            let Some(after) = object.change.after() else { continue };
            for ask in registry.look(&object.addr, after) {
                next_hosts.insert((object.addr.config(), ask.host));
            }
        }
        let already_ordered: BTreeSet<usize> = self
            .removed_before
            .iter()
            .flat_map(|(old_index, successor)| [*old_index, *successor])
            .collect();
        for (index, object) in self.plan.objects.iter_mut().enumerate() {
            if !changes_host(&object.change) || already_ordered.contains(&index) {
                continue;
            }
            // A member must leave its cluster before another can join under the same name.
            if registry.membership(&object.addr).is_some() {
                continue;
            }
            let block = object.addr.config();
            let Change::Replace { destroy, order, .. } = &mut object.change else { continue };
            let mut old_hosts = destroy.iter().filter_map(|step| step.host.clone());
            let is_old_host_reused =
                old_hosts.any(|host| next_hosts.contains(&(block.clone(), host)));
            if !is_old_host_reused {
                *order = ReplaceOrder::CreateThenDestroy;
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

/// Returns true for a replacement whose phases both have steps on hosts, but no host in common.
fn changes_host(change: &Change) -> bool {
    let Change::Replace { destroy, planned, .. } = change else { return false };
    let hosts = |steps: &[Step]| -> BTreeSet<Host> {
        steps.iter().filter_map(|step| step.host.clone()).collect()
    };
    let old_hosts = hosts(destroy);
    let new_hosts = hosts(&planned.steps);
    !old_hosts.is_empty() && !new_hosts.is_empty() && old_hosts.is_disjoint(&new_hosts)
}
