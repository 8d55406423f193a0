//! Orders the changes of certificates, binaries and packages so that they reach one member at a
//! time.
//!
//! An input that only its own member waits for, such as a binary, changes right before that member
//! restarts. An input that other members wait for, such as a certificate, changes before the first
//! restart. Removals come last.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Scheduler;
use crate::addr::InstanceAddr;
use crate::quorum::{ClusterCondition, ObservedCluster, ProbeResult};
use crate::state::State;

/// The jobs that affect one member.
#[derive(Default)]
struct Turn {
    /// The jobs of the member itself.
    member: Vec<usize>,
    /// The jobs that create or update its inputs.
    inputs: Vec<usize>,
    /// The jobs among `inputs` that may have to roll back what an interrupted run wrote.
    resumed: Vec<usize>,
    /// The jobs that remove its inputs.
    removals: Vec<usize>,
    /// True if the member is down, and so cannot verify a new input.
    is_down: bool,
}

impl Scheduler<'_> {
    /// Orders the input changes of each existing cluster so that they affect one member at a time.
    pub(super) fn one_input_at_a_time(&mut self, state: &State) {
        let mut turns = self.turns();
        for cluster in &self.planning.clusters {
            if cluster.is_new() {
                continue;
            }
            let members = self.in_rollout_order(cluster, state).into_iter();
            let mut turns: Vec<Turn> = members.filter_map(|addr| turns.remove(addr)).collect();
            // A member that stays down must not get an input that no other member has verified.
            turns.sort_by_key(|turn| turn.is_down && turn.member.is_empty());
            self.chain(&turns, cluster.running().is_some());
        }
    }

    fn turns(&self) -> BTreeMap<InstanceAddr, Turn> {
        let mut turns: BTreeMap<InstanceAddr, Turn> = BTreeMap::new();
        let objects = self.planning.plan.objects.iter().zip(&self.planning.sources);
        for (index, (object, source)) in objects.enumerate() {
            let job = self.objects[index];
            if let Some(reader) = &source.reader {
                let turn = turns.entry(reader.addr.clone()).or_default();
                let probe =
                    reader.cluster.members.get(&reader.addr).and_then(|of| of.probe.as_ref());
                turn.is_down = matches!(probe, Some(ProbeResult::Down(_)));
                let is_resumed = reader.in_flight && object.change.rollback().is_some();
                turn.resumed.extend(is_resumed.then_some(job));
                match object.change.after() {
                    Some(_) => turn.inputs.push(job),
                    None => turn.removals.push(job),
                }
            } else if self.takes_a_turn(index) {
                let jobs = self.removals.get(&index).copied().into_iter().chain([job]);
                turns.entry(object.addr.clone()).or_default().member.extend(jobs);
            }
        }
        turns
    }

    /// Returns true if a member is part of a rollout, or starts while its cluster is down. A member
    /// that only waits for quorum must not block the members that restore quorum.
    fn takes_a_turn(&self, index: usize) -> bool {
        let object = &self.planning.plan.objects[index];
        let starts = || {
            object.change.member_changes().is_empty()
                && object.change.planned().is_some_and(|planned| !planned.steps.is_empty())
        };
        self.planning.assumed.contains_key(&object.addr) && (self.is_member(index) || starts())
    }

    /// Returns a cluster's members in rollout order, starting with those not in the rollout. If the
    /// cluster is down, a member whose last change failed goes last: it may be unable to start, as
    /// after its removal from the cluster, and must not keep the others from forming a quorum.
    fn in_rollout_order<'c>(
        &self,
        cluster: &'c Arc<ObservedCluster>,
        state: &State,
    ) -> Vec<&'c InstanceAddr> {
        let plan = &self.planning.plan;
        let rollout = plan.rollouts.iter().find(|one| Some(&one.before) == cluster.running());
        let stage = |addr: &InstanceAddr| {
            let mut stages = rollout?.stages.iter();
            stages.rposition(|stage| plan.objects[stage.owner.object].addr == *addr)
        };
        let mut members: Vec<_> = cluster.members.keys().collect();
        let is_down = matches!(cluster.condition, ClusterCondition::Down(_));
        let has_failed = |addr: &&&InstanceAddr| {
            is_down && state.objects.get(*addr).is_some_and(|stored| stored.status.is_in_flight())
        };
        // If a second member has failed too, the change itself is suspect and must not spread.
        let last = match members.iter().filter(has_failed).collect::<Vec<_>>()[..] {
            [only] => Some(*only),
            _ => None,
        };
        members.sort_by_key(|addr| (stage(addr), last == Some(*addr)));
        members
    }

    /// Makes each input change wait for all earlier jobs. A cluster that is not running has no
    /// rollout, so the jobs of its members are ordered here too.
    fn chain(&mut self, turns: &[Turn], has_rollout: bool) {
        let is_shared = |turn: &Turn, input: usize| {
            // Later members wait for this member's restart, but not for its input as such.
            let waiting = self.waiting_for(input, &turn.member);
            let others = turns.iter().filter(|other| !std::ptr::eq(*other, turn));
            others.flat_map(|other| &other.member).any(|job| waiting.contains(job))
        };
        // A member that is down may restart first, but still gets its certificate last.
        let mut serving_first = Vec::from_iter(turns);
        serving_first.sort_by_key(|turn| turn.is_down);
        let inputs = serving_first
            .into_iter()
            .flat_map(|turn| turn.inputs.iter().map(move |job| (turn, *job)));
        let shared = inputs.filter(|(turn, job)| is_shared(turn, *job)).map(|(_, job)| job);
        let resumed: Vec<usize> = turns.iter().flat_map(|turn| &turn.resumed).copied().collect();
        let shared = shared.filter(|job| !resumed.contains(job));
        let first: Vec<usize> = resumed.iter().copied().chain(shared).collect();
        let rolling = turns.iter().flat_map(|turn| {
            turn.inputs.iter().filter(|job| !first.contains(job)).chain(&turn.member)
        });
        let removals = turns.iter().flat_map(|turn| &turn.removals);
        let jobs: Vec<usize> = first.iter().chain(rolling).chain(removals).copied().collect();
        let is_member = |job: &usize| turns.iter().any(|turn| turn.member.contains(job));
        for (position, job) in jobs.iter().enumerate() {
            // The dependencies of the configuration take precedence over this order.
            let waiting = self.waiting_for(*job, &[]);
            let is_ordered = |earlier: &usize| {
                waiting.contains(earlier) || has_rollout && is_member(job) && is_member(earlier)
            };
            for earlier in jobs[..position].iter().filter(|earlier| !is_ordered(earlier)) {
                self.graph.add_dependency(*job, *earlier);
            }
        }
    }

    /// Returns the jobs that wait for a job, directly or through any jobs but the `skipped` ones.
    fn waiting_for(&self, job: usize, skipped: &[usize]) -> BTreeSet<usize> {
        let (mut found, mut queue) = (BTreeSet::new(), vec![job]);
        while let Some(job) = queue.pop() {
            let dependents = self.graph.dependents(job).filter(|next| !skipped.contains(next));
            queue.extend(dependents.filter(|dependent| found.insert(*dependent)));
        }
        found
    }
}
