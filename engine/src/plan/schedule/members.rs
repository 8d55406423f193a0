//! Serializes the changes to the members of a cluster.

use std::collections::BTreeSet;

use super::{Job, Scheduler};
use crate::diag::Diagnostic;
use crate::graph::Cycle;
use crate::quorum::{ChangePhase, ChangeRef, ClusterCondition, MemberChange, MemberChangeKind};

impl Scheduler<'_> {
    /// Makes the members of a running cluster change one at a time, in rollout order. A failure
    /// skips the remaining members.
    pub(super) fn one_member_at_a_time(&mut self) {
        for rollout in &self.planning.plan.rollouts {
            let mut owners: Vec<ChangeRef> =
                rollout.stages.iter().map(|stage| stage.owner).collect();
            // One job can perform several stages in a row, and must not wait for itself.
            owners.dedup_by_key(|owner| self.job_of_change(*owner));
            for (earlier, later) in owners.iter().zip(owners.iter().skip(1)) {
                self.member_order.push((later.object, earlier.object));
                self.graph.add_dependency(self.job_of_change(*later), self.job_of_change(*earlier));
            }
        }
    }

    /// Returns the job that performs a change. Each phase of a replacement has its own job.
    fn job_of_change(&self, ChangeRef { object, phase }: ChangeRef) -> usize {
        match self.removals.get(&object) {
            Some(removal) if phase == ChangePhase::Removal => *removal,
            _ => self.objects[object],
        }
    }

    /// Stops all members that are recreated or dropped before any initial member starts. They could
    /// otherwise form a second cluster, or a quorum that the next removal would destroy.
    pub(super) fn stop_before_bootstrap(&mut self) {
        for cluster in self.planning.clusters.iter().filter(|cluster| cluster.is_new()) {
            let mut members = Vec::new();
            let mut removals = Vec::new();
            for (index, object) in self.planning.plan.objects.iter().enumerate() {
                if !cluster.members.contains_key(&object.addr) {
                    continue;
                }
                if self.leaves_bootstrap(index) {
                    removals.push(self.objects[index]);
                } else if object.change.after().is_some() {
                    members.push(self.objects[index]);
                    if !self.creates_before_destroy(index) {
                        removals.extend(self.removals.get(&index).copied());
                    }
                }
            }
            if removals.is_empty() {
                continue;
            }
            // An interrupted run may have left a member's files on its host. That member starts as
            // soon as it has what it lacked, such as a kubelet or a certificate.
            let needed_by_removals = self.dependencies_of(&removals);
            let mut starters = self.dependencies_of(&members);
            starters.retain(|job| matches!(self.graph.get(*job), Job::Object(_)));
            // A job that a removal needs cannot also wait for it.
            starters.retain(|job| !removals.contains(job) && !needed_by_removals.contains(job));
            for job in starters.into_iter().chain(members) {
                for removal in &removals {
                    self.graph.add_dependency(job, *removal);
                }
            }
        }
    }

    /// Returns the jobs that any of `jobs` waits for, directly or through other jobs.
    fn dependencies_of(&self, jobs: &[usize]) -> BTreeSet<usize> {
        let mut found = BTreeSet::new();
        let mut queue = jobs.to_vec();
        while let Some(job) = queue.pop() {
            queue.extend(self.graph.dependencies(job).filter(|earlier| found.insert(*earlier)));
        }
        found
    }

    /// Returns true if an object is removed from a cluster that waits for its initial members.
    pub(super) fn leaves_bootstrap(&self, index: usize) -> bool {
        let object = &self.planning.plan.objects[index];
        if object.change.after().is_some() {
            return false;
        }
        let mut clusters = self.planning.clusters.iter();
        let cluster = clusters.find(|cluster| cluster.members.contains_key(&object.addr));
        cluster
            .is_some_and(|cluster| matches!(cluster.condition, ClusterCondition::Bootstrapping(_)))
    }

    /// Makes the permanent learner of a new cluster wait for the members that form it.
    pub(super) fn initial_members_first(&mut self) {
        let is_join = |change: &MemberChange| change.kind == MemberChangeKind::Join;
        // A running cluster has a rollout, which orders its joins.
        for cluster in self.planning.clusters.iter().filter(|cluster| cluster.running().is_none()) {
            let mut initial = Vec::new();
            let mut joining = Vec::new();
            for (object, job) in self.planning.plan.objects.iter().zip(&self.objects) {
                if object.change.after().is_none() || !cluster.members.contains_key(&object.addr) {
                    continue;
                }
                if object.change.member_changes().iter().any(is_join) {
                    joining.push(*job);
                } else {
                    initial.push(*job);
                }
            }
            for later in joining {
                for earlier in &initial {
                    self.graph.add_dependency(later, *earlier);
                }
            }
        }
    }

    /// Returns the diagnostic for a dependency cycle.
    pub(super) fn cycle_error(&self, cycle: &Cycle) -> Diagnostic {
        let objects = &self.planning.plan.objects;
        let jobs: Vec<Job> = cycle.0.iter().map(|job| *self.graph.get(*job)).collect();
        let is_in_cycle = |object: usize| {
            jobs.contains(&Job::Object(object)) || jobs.contains(&Job::Remove(object))
        };
        let contradicts =
            |(later, earlier): &&(usize, usize)| is_in_cycle(*later) && is_in_cycle(*earlier);
        if let Some((later, earlier)) = self.member_order.iter().find(contradicts) {
            return self.member_order_error(*later, *earlier);
        }
        let name = |job: &Job| match job {
            Job::Object(index) => objects[*index].addr.to_string(),
            Job::Remove(index) => format!("{} (removal)", objects[*index].addr),
            job => format!("{job:?}"),
        };
        let names: Vec<String> = jobs.iter().map(name).collect();
        let detail = format!("These jobs depend on each other: {}.", names.join(", "));
        Diagnostic::bug("Dependency cycle in the plan", detail)
    }

    fn member_order_error(&self, later: usize, earlier: usize) -> Diagnostic {
        let objects = &self.planning.plan.objects;
        let later = &objects[later];
        let earlier = &objects[earlier];
        let detail = format!(
            "{0} and {1} are members of the same cluster, which change one at a time: members that \
             are down first, the leader last. {0} must change before {1}, but the configuration \
             makes {0} depend on {1}.",
            earlier.addr, later.addr
        );
        Diagnostic::error("Dependency cycle in the plan", detail)
            .about(earlier.addr.to_string())
            .help("Remove the reference or depends_on that makes one member wait for the other.")
    }
}
