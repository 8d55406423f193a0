//! Orders removals after the changes of their dependents.

use std::collections::{BTreeMap, BTreeSet};

use super::{Job, Scheduler};
use crate::addr::ConfigAddr;
use crate::plan::{Action, Change, ReplaceOrder};
use crate::quorum::MemberChangeKind;
use crate::state::State;

impl Scheduler<'_> {
    fn change(&self, index: usize) -> &Change {
        &self.planning.plan.objects[index].change
    }

    pub(super) fn creates_before_destroy(&self, index: usize) -> bool {
        matches!(self.change(index), Change::Replace { order: ReplaceOrder::CreateThenDestroy, .. })
    }

    fn delays_removals(&self, index: usize) -> bool {
        self.change(index).planned().is_none_or(|planned| !planned.delays_no_removal)
    }

    fn is_removed(&self, index: usize) -> bool {
        matches!(self.change(index).action(), Action::Delete | Action::Forget)
    }

    /// Orders the two phases of each replacement. A cluster member is destroyed only after all
    /// dependencies of its successor are ready.
    pub(super) fn order_replacement_phases(&mut self) {
        for (index, removal) in self.removals.clone() {
            let create = self.objects[index];
            if self.creates_before_destroy(index) {
                self.graph.add_dependency(removal, create);
                continue;
            }
            if self.is_in_rollout(index) {
                let before: Vec<usize> = self.graph.dependencies(create).collect();
                for dependency in before {
                    self.graph.add_dependency(removal, dependency);
                }
            }
            self.graph.add_dependency(create, removal);
        }
    }

    /// True if a change disrupts a member of a cluster.
    pub(super) fn is_in_rollout(&self, index: usize) -> bool {
        let mut stages = self.planning.plan.rollouts.iter().flat_map(|rollout| &rollout.stages);
        stages.any(|stage| stage.owner.object == index)
    }

    /// Destroys each object before the change that it is in the way of.
    pub(super) fn remove_displaced_first(&mut self) {
        for (displaced, successor) in &self.planning.removed_before {
            let removal = self.removals.get(displaced).unwrap_or(&self.objects[*displaced]);
            self.graph.add_dependency(self.objects[*successor], *removal);
        }
    }

    /// Returns the job that destroys an object, if it must wait for the object's dependents.
    fn removal_after_users(&self, index: usize) -> Option<usize> {
        if self.is_removed(index) {
            // Other changes wait for these removals, so the removals cannot wait for them.
            let is_in_the_way = self.planning.removed_before.iter().any(|(old, _)| *old == index);
            if is_in_the_way
                || self.leaves_bootstrap(index)
                || self.is_leaving_without_clients(index)
            {
                return None;
            }
            return Some(self.objects[index]);
        }
        // The dependents wait for the new object, which here waits for the removal.
        if !self.creates_before_destroy(index) {
            return None;
        }
        // A member's removal must not wait for dependents: the next member waits for the removal.
        if self.is_in_rollout(index) {
            return None;
        }
        self.removals.get(&index).copied()
    }

    /// Returns true if an object is a member that is being removed, and is down or a learner. Such
    /// a member has no clients, and leaves before other members join.
    fn is_leaving_without_clients(&self, index: usize) -> bool {
        for rollout in &self.planning.plan.rollouts {
            // An object may first remove other members, so its last stage is its own change.
            let last_stage = rollout.stages.iter().rfind(|stage| stage.owner.object == index);
            let Some(stage) = last_stage else { continue };
            if stage.change.kind != MemberChangeKind::Leave {
                continue;
            }
            let Some(member) = rollout.before.find(&stage.change.member) else { continue };
            if !member.has_leader || !member.is_voter {
                return true;
            }
        }
        false
    }

    /// Makes the removals of a block's objects wait for the changes of all the block's dependents.
    pub(super) fn delete_dependents_first(&mut self, state: &State) {
        let mut gates: BTreeMap<ConfigAddr, usize> = BTreeMap::new();
        for (index, object) in self.planning.plan.objects.iter().enumerate() {
            let Some(job) = self.removal_after_users(index) else { continue };
            let gate = gates.entry(object.addr.config());
            let gate = *gate.or_insert_with(|| self.graph.add(Job::Gate));
            self.graph.add_dependency(job, gate);
        }
        for (gate, index) in self.users(state, &gates) {
            if !self.delays_removals(index) {
                continue;
            }
            self.graph.add_dependency(gate, self.objects[index]);
            // The dependent's old object outlives the creation of its new one, and still uses this.
            if self.creates_before_destroy(index) {
                self.wait(Some(gate), self.removals.get(&index).copied());
            }
        }
        for (gate, index) in self.clients(state, &gates) {
            self.graph.add_dependency(gate, self.objects[index]);
        }
    }

    /// Returns (gate job, object index) pairs for the transitive dependents of each block that
    /// loses members. These clients switch to the remaining members before a member leaves.
    fn clients(&self, state: &State, gates: &BTreeMap<ConfigAddr, usize>) -> Vec<(usize, usize)> {
        let objects = &self.planning.plan.objects;
        let mut shrinking_blocks = BTreeSet::new();
        for (index, object) in objects.iter().enumerate() {
            if self.is_removed(index) && self.is_in_rollout(index) {
                shrinking_blocks.insert(object.addr.config());
            }
        }
        let mut clients = Vec::new();
        for block in &shrinking_blocks {
            let Some(gate) = gates.get(block) else { continue };
            let dependents = self.transitive_dependents(state, block);
            for (index, object) in objects.iter().enumerate() {
                if dependents.contains(&object.addr.config()) && self.delays_removals(index) {
                    clients.push((*gate, index));
                }
            }
        }
        clients
    }

    /// Returns (gate job, object index) pairs for the direct dependents of each block in `gates`.
    fn users(&self, state: &State, gates: &BTreeMap<ConfigAddr, usize>) -> Vec<(usize, usize)> {
        let mut users = Vec::new();
        for (index, object) in self.planning.plan.objects.iter().enumerate() {
            let Some(stored) = state.objects.get(&object.addr) else { continue };
            let block = object.addr.config();
            for dependency in stored.depends_on.iter().filter(|dependency| **dependency != block) {
                if let Some(gate) = gates.get(dependency) {
                    users.push((*gate, index));
                }
            }
        }
        users
    }

    /// Destroys objects before their dependencies, even if those are being replaced. Edges that
    /// would form a cycle are dropped, so this order never blocks a plan.
    pub(super) fn remove_dependents_first(&mut self, state: &State) {
        let mut gates: BTreeMap<ConfigAddr, usize> = BTreeMap::new();
        for (index, removal) in &self.removals {
            if !self.creates_before_destroy(*index) {
                let config = self.planning.plan.objects[*index].addr.config();
                let gate = *gates.entry(config).or_insert_with(|| self.graph.add(Job::Gate));
                self.graph.add_dependency(*removal, gate);
            }
        }
        let mut soft_edges = Vec::new();
        for (gate, index) in self.users(state, &gates) {
            if let Some(job) = self.early_removal(index) {
                self.graph.add_dependency(gate, job);
                soft_edges.push((gate, job));
            }
        }
        if soft_edges.is_empty() || self.graph.order().is_ok() {
            return;
        }
        // An edge is part of a cycle if both ends are in one strongly connected component.
        let component = self.graph.components();
        for (gate, job) in soft_edges {
            if component[gate] == component[job] {
                self.graph.remove_dependency(gate, job);
            }
        }
    }

    /// Returns the blocks that transitively depend on a block, in the state or in the plan.
    fn transitive_dependents(&self, state: &State, block: &ConfigAddr) -> BTreeSet<ConfigAddr> {
        let stored = state.objects.iter().map(|(addr, stored)| (addr, &stored.depends_on));
        let planned = self.planning.plan.objects.iter().zip(&self.planning.sources);
        let planned = planned.map(|(object, source)| (&object.addr, &source.depends_on));
        let objects: Vec<_> = stored.chain(planned).collect();
        let mut dependents = BTreeSet::from([block.clone()]);
        let mut previous_count = 0;
        while previous_count < dependents.len() {
            previous_count = dependents.len();
            for (addr, depends_on) in &objects {
                if depends_on.iter().any(|config| dependents.contains(config)) {
                    dependents.insert(addr.config());
                }
            }
        }
        dependents.remove(block);
        dependents
    }

    /// Returns the job that removes an object, if it is a separate job and stops no member.
    fn early_removal(&self, index: usize) -> Option<usize> {
        if self.is_removed(index) {
            return Some(self.objects[index]);
        }
        if self.is_in_rollout(index) {
            return None;
        }
        self.removals.get(&index).copied()
    }
}
