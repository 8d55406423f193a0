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
            if self.is_member(index) {
                let before: Vec<usize> = self.graph.dependencies(create).collect();
                before.into_iter().for_each(|on| self.graph.add_dependency(removal, on));
            }
            self.graph.add_dependency(create, removal);
        }
    }

    /// True if a change disrupts a member of a cluster.
    pub(super) fn is_member(&self, index: usize) -> bool {
        let mut stages = self.planning.plan.rollouts.iter().flat_map(|rollout| &rollout.stages);
        stages.any(|stage| stage.owner.object == index)
    }

    /// Destroys each object before creating the object that takes over its path.
    pub(super) fn remove_displaced_first(&mut self) {
        for (displaced, successor) in &self.planning.removed_before {
            let removal = self.removals.get(displaced).unwrap_or(&self.objects[*displaced]);
            self.graph.add_dependency(self.objects[*successor], *removal);
        }
    }

    /// Returns the job that destroys an object, if it must wait for the object's dependents.
    fn removal_after_users(&self, index: usize) -> Option<usize> {
        if self.is_removed(index) {
            let mut early = self.planning.removed_before.iter();
            let is_early = early.any(|(old, _)| *old == index) || self.leaves_bootstrap(index);
            let waits = !is_early && !self.is_leaving_without_clients(index);
            return waits.then(|| self.objects[index]);
        }
        // A member's removal must not wait for dependents: the next member waits for the removal.
        let can_wait = self.creates_before_destroy(index) && !self.is_member(index);
        self.removals.get(&index).copied().filter(|_| can_wait)
    }

    /// Returns true if an object is a member that is being removed, and is down or a learner. Such
    /// a member has no clients, and leaves before other members join.
    fn is_leaving_without_clients(&self, index: usize) -> bool {
        self.planning.plan.rollouts.iter().any(|rollout| {
            // An object may first remove other members, so its last stage is its own change.
            let own = rollout.stages.iter().rfind(|stage| stage.owner.object == index);
            let is_unused = |name: &str| {
                rollout.before.find(name).is_some_and(|m| !m.has_leader || !m.is_voter)
            };
            own.is_some_and(|s| {
                s.change.kind == MemberChangeKind::Leave && is_unused(&s.change.member)
            })
        })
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
            self.graph.add_dependency(gate, self.objects[index]);
            let removal = self.removals.get(&index).copied();
            let removal = removal.filter(|_| self.creates_before_destroy(index));
            self.wait(Some(gate), removal);
        }
        for (gate, index) in self.clients(state, &gates) {
            self.graph.add_dependency(gate, self.objects[index]);
        }
    }

    /// Returns (gate job, object index) pairs for the transitive dependents of each block that
    /// loses members. These clients switch to the remaining members before a member leaves.
    fn clients(&self, state: &State, gates: &BTreeMap<ConfigAddr, usize>) -> Vec<(usize, usize)> {
        let objects = &self.planning.plan.objects;
        let leaves = |index: &usize| self.is_removed(*index) && self.is_member(*index);
        let blocks: BTreeSet<ConfigAddr> =
            (0..objects.len()).filter(leaves).map(|index| objects[index].addr.config()).collect();
        let mut clients = Vec::new();
        for (block, gate) in blocks.iter().filter_map(|block| gates.get_key_value(block)) {
            let dependents = self.transitive_dependents(state, block);
            let users =
                objects.iter().enumerate().filter(|(_, o)| dependents.contains(&o.addr.config()));
            clients.extend(users.map(|(index, _)| (*gate, index)));
        }
        clients
    }

    /// Returns (gate job, object index) pairs for the direct dependents of each block in `gates`.
    fn users(&self, state: &State, gates: &BTreeMap<ConfigAddr, usize>) -> Vec<(usize, usize)> {
        let mut users = Vec::new();
        for (index, object) in self.planning.plan.objects.iter().enumerate() {
            let Some(stored) = state.objects.get(&object.addr) else { continue };
            let own = object.addr.config();
            let on = stored.depends_on.iter().filter(|config| **config != own);
            users.extend(on.filter_map(|config| Some((*gates.get(config)?, index))));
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
        let soft_edges: Vec<(usize, usize)> = (self.users(state, &gates).into_iter())
            .filter_map(|(gate, index)| Some((gate, self.early_removal(index)?)))
            .collect();
        soft_edges.iter().for_each(|(gate, job)| self.graph.add_dependency(*gate, *job));
        if soft_edges.is_empty() || self.graph.order().is_ok() {
            return;
        }
        let component = self.graph.components();
        for (gate, job) in soft_edges {
            if component[gate] == component[job] {
                self.graph.remove_dependency(gate, job);
            }
        }
    }

    /// Returns the blocks that transitively depend on a block, in the state or in the plan.
    fn transitive_dependents(&self, state: &State, block: &ConfigAddr) -> BTreeSet<ConfigAddr> {
        let known = state.objects.iter().map(|(addr, stored)| (addr, &stored.depends_on));
        let planned = self.planning.plan.objects.iter().zip(&self.planning.sources);
        let planned = planned.map(|(object, source)| (&object.addr, &source.depends_on));
        let all: Vec<_> = known.chain(planned).collect();
        let mut dependents = BTreeSet::from([block.clone()]);
        let mut before = 0;
        while before < dependents.len() {
            before = dependents.len();
            for (addr, depends_on) in &all {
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
        match self.is_removed(index) {
            true => Some(self.objects[index]),
            false => self.removals.get(&index).copied().filter(|_| !self.is_member(index)),
        }
    }
}
