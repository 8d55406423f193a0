//! Serializes the changes to the members of a cluster.

use super::{Job, Scheduler};
use crate::diag::Diagnostic;
use crate::graph::Cycle;
use crate::quorum::{
    ChangePhase, ChangeRef, ClusterCondition, MemberChange, MemberChangeKind, Stage,
};

impl Scheduler<'_> {
    /// Makes the members of a running cluster change one at a time, in rollout order. A failure
    /// skips the remaining members.
    pub(super) fn one_member_at_a_time(&mut self) {
        for rollout in &self.planning.plan.rollouts {
            // Each phase of a replacement has its own job.
            let turn = |stage: &Stage| {
                let ChangeRef { object, phase } = stage.owner;
                let removal = self.removals.get(&object).filter(|_| phase == ChangePhase::Removal);
                (*removal.unwrap_or(&self.objects[object]), object)
            };
            let mut turns: Vec<_> = rollout.stages.iter().map(turn).collect();
            turns.dedup();
            for pair in turns.windows(2) {
                let ((earlier, first), (later, second)) = (pair[0], pair[1]);
                self.member_order.push((second, first));
                self.graph.add_dependency(later, earlier);
            }
        }
    }

    /// Stops all members that are recreated or dropped before any initial member starts. They could
    /// otherwise form a second cluster, or a quorum that the next removal would destroy.
    pub(super) fn stop_before_bootstrap(&mut self) {
        for cluster in self.planning.clusters.iter().filter(|cluster| cluster.is_new()) {
            let objects = &self.planning.plan.objects;
            let all =
                (0..objects.len()).filter(|at| cluster.members.contains_key(&objects[*at].addr));
            let members =
                Vec::from_iter(all.clone().filter(|at| objects[*at].change.after().is_some()));
            let dropped = all.filter(|at| self.leaves_bootstrap(*at)).map(|at| &self.objects[at]);
            let recreated = members.iter().filter(|index| !self.creates_before_destroy(**index));
            let removals = recreated.filter_map(|index| self.removals.get(index)).chain(dropped);
            for removal in Vec::from_iter(removals.copied()) {
                for index in &members {
                    self.graph.add_dependency(self.objects[*index], removal);
                }
            }
        }
    }

    /// Returns true if an object is removed from a cluster that waits for its initial members.
    pub(super) fn leaves_bootstrap(&self, index: usize) -> bool {
        let object = &self.planning.plan.objects[index];
        let own = self.planning.clusters.iter().find(|of| of.members.contains_key(&object.addr));
        object.change.after().is_none()
            && own.is_some_and(|own| matches!(own.condition, ClusterCondition::Bootstrapping(_)))
    }

    /// Makes the permanent learner of a new cluster wait for the members that form it.
    pub(super) fn initial_members_first(&mut self) {
        let is_join = |change: &MemberChange| change.kind == MemberChangeKind::Join;
        for cluster in self.planning.clusters.iter().filter(|cluster| cluster.running().is_none()) {
            let objects = self.planning.plan.objects.iter().zip(&self.objects);
            let members = objects
                .filter(|(of, _)| of.change.after().is_some())
                .filter(|(of, _)| cluster.members.contains_key(&of.addr));
            let (joining, initial): (Vec<_>, Vec<_>) =
                members.partition(|(of, _)| of.change.member_changes().iter().any(is_join));
            for (_, later) in joining {
                initial.iter().for_each(|(_, job)| self.graph.add_dependency(*later, **job));
            }
        }
    }

    /// Returns the diagnostic for a dependency cycle.
    pub(super) fn cycle_error(&self, cycle: &Cycle) -> Diagnostic {
        let objects = &self.planning.plan.objects;
        let jobs: Vec<Job> = cycle.0.iter().map(|job| *self.graph.get(*job)).collect();
        let has = |object: usize| {
            jobs.contains(&Job::Object(object)) || jobs.contains(&Job::Remove(object))
        };
        let contradicts = |(later, earlier): &&(usize, usize)| has(*later) && has(*earlier);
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
        let (later, earlier) = (&objects[later], &objects[earlier]);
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
