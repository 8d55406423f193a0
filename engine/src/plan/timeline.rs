//! The order in which a plan changes members and nodes, as one list.
//!
//! The schedule is a graph, in which the members have one chain of jobs and the machines another.
//! Shown apart, the two chains would seem to contradict each other, and hide how they interleave.

use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};

use super::{Job, Plan, Schedule};
use crate::provider::machines::Disruption;
use crate::quorum::{ChangePhase, ChangeRef};

/// One change in [`Plan::timeline`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimelineEntry {
    /// What changes.
    pub change: TimelineChange,
    /// True if it does not wait for the previous entry, so that both can be under way at once.
    pub may_overlap: bool,
}

/// Where a plan has the details of a [`TimelineEntry`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TimelineChange {
    /// A member joins, restarts or leaves.
    Member {
        /// The index in [`Plan::rollouts`].
        rollout: usize,
        /// The index in the stages of that rollout.
        stage: usize,
    },
    /// A node or a runtime changes. Has the index in [`Plan::disruptions`].
    Machine(usize),
}

/// Sets the timeline of a plan, and its `disruptions` in the order in which their jobs run. Without
/// a `schedule`, the changes keep the order that they have.
pub(super) fn record(
    plan: &mut Plan,
    mut disruptions: Vec<(Job, Disruption)>,
    schedule: Option<&Schedule>,
) {
    let nodes = schedule.and_then(|schedule| schedule.graph.order().ok()).unwrap_or_default();
    let jobs =
        schedule.iter().flat_map(|Schedule { graph, .. }| nodes.iter().map(|it| *graph.get(*it)));
    let positions: FxHashMap<Job, usize> = jobs.zip(0..).collect();
    disruptions.sort_by_key(|(job, _)| positions.get(job).copied());

    let mut changes = Vec::new();
    for (rollout, stages) in plan.rollouts.iter().map(|rollout| &rollout.stages).enumerate() {
        for (stage, owner) in stages.iter().map(|stage| stage.owner).enumerate() {
            changes.push((job_of(plan, owner), TimelineChange::Member { rollout, stage }));
        }
    }
    for (index, (job, _)) in disruptions.iter().enumerate() {
        changes.push((*job, TimelineChange::Machine(index)));
    }
    changes.sort_by_key(|(job, _)| positions.get(job).copied());

    let jobs: Vec<Job> = changes.iter().map(|(job, _)| *job).collect();
    let awaited = schedule.map(|schedule| latest_awaited(schedule, &nodes, &jobs));
    for (index, (job, change)) in changes.into_iter().enumerate() {
        let may_overlap = match (index.checked_sub(1), &awaited) {
            (Some(previous), Some(awaited)) => {
                jobs[previous] != job && awaited.get(&job) != Some(&previous)
            }
            _ => false,
        };
        plan.timeline.push(TimelineEntry { change, may_overlap });
    }
    plan.disruptions = disruptions.into_iter().map(|(_, disruption)| disruption).collect();
}

fn job_of(plan: &Plan, ChangeRef { object, phase }: ChangeRef) -> Job {
    let has_two_phases = plan.objects.get(object).is_some_and(|it| it.change.has_two_phases());
    if phase == ChangePhase::Removal && has_two_phases {
        Job::Remove(object)
    } else {
        Job::Object(object)
    }
}

/// Returns for each job the last index in `listed` that it waits for, directly or through other
/// jobs. `nodes` are those of the schedule, in topological order.
fn latest_awaited(
    Schedule { graph, .. }: &Schedule,
    nodes: &[usize],
    listed: &[Job],
) -> FxHashMap<Job, usize> {
    let indices: FxHashMap<Job, usize> = listed.iter().copied().zip(0..).collect();
    let mut reached: Vec<Option<usize>> = vec![None; graph.len()];
    let mut awaited = FxHashMap::default();
    for &node in nodes {
        let job = *graph.get(node);
        let latest = graph.dependencies(node).filter_map(|earlier| reached[earlier]).max();
        awaited.extend(latest.map(|index| (job, index)));
        reached[node] = indices.get(&job).copied().or(latest);
    }
    awaited
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::graph::Graph;
    use crate::provider::machines::MachineAction;

    #[test]
    fn entry_overlaps_unless_it_waits_for_the_previous_one() {
        let mut graph = Graph::default();
        let [first, between, second, independent] =
            [Job::Object(0), Job::Gate, Job::Object(1), Job::Object(2)].map(|job| graph.add(job));
        graph.add_dependency(between, first);
        graph.add_dependency(second, between);
        graph.add_dependency(independent, between);
        let turns = [(2, "d"), (1, "c"), (0, "a"), (0, "b")]
            .map(|(job, name)| (Job::Object(job), Disruption::new(name, MachineAction::Reboot)));
        let mut plan = Plan::default();
        record(&mut plan, turns.into(), Some(&Schedule { graph, batches: FxHashMap::default() }));
        let names = plan.disruptions.iter().map(|turn| turn.name.as_str());
        let overlaps = plan.timeline.iter().map(|entry| entry.may_overlap);
        let expected = [("a", false), ("b", false), ("c", false), ("d", true)];
        assert_eq!(Vec::from_iter(names.zip(overlaps)), expected);
    }
}
