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
use crate::plan::Change;
use crate::provider::Seen;
use crate::quorum::{ClusterCondition, ObservedCluster, ProbeResult};
use crate::state::State;

/// The jobs that affect one member.
#[derive(Default)]
struct MemberJobs {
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
    /// True if a rollout orders the jobs of the member itself.
    is_in_rollout: bool,
}

impl Scheduler<'_> {
    /// Orders the input changes of each existing cluster so that they affect one member at a time.
    pub(super) fn one_input_at_a_time(&mut self, state: &State) {
        let mut turns_by_member = self.turns();
        for cluster in &self.planning.clusters {
            if cluster.is_new() {
                continue;
            }
            let members = self.in_rollout_order(cluster, state).into_iter();
            let mut turns: Vec<MemberJobs> =
                members.filter_map(|addr| turns_by_member.remove(addr)).collect();
            // A member that stays down goes last, so that it gets no input that no other member
            // has verified.
            let stays_down = |turn: &MemberJobs| turn.is_down && turn.member.is_empty();
            turns.sort_by_key(stays_down);
            self.chain(&turns);
        }
    }

    /// Groups the jobs of the plan by the member that they affect.
    fn turns(&self) -> BTreeMap<InstanceAddr, MemberJobs> {
        let mut turns: BTreeMap<InstanceAddr, MemberJobs> = BTreeMap::new();
        let objects = self.planning.plan.objects.iter().zip(&self.planning.sources);
        for (index, (object, source)) in objects.enumerate() {
            let job = self.objects[index];
            if let Some(reader) = &source.reader {
                let turn = turns.entry(reader.addr.clone()).or_default();
                let member = reader.cluster.members.get(&reader.addr);
                let probe = member.and_then(|member| member.probe.as_ref());
                turn.is_down = matches!(probe, Some(ProbeResult::Down(_)));
                // A new file can do no harm to a member that is not installed, so it needs no turn.
                let is_new = matches!(object.change, Change::Create { .. });
                if is_new && matches!(reader.seen, Some(Seen::Absent)) {
                    continue;
                }
                if reader.in_flight && object.change.rollbacks().next().is_some() {
                    turn.resumed.push(job);
                }
                match object.change.after() {
                    Some(_) => turn.inputs.push(job),
                    None => turn.removals.push(job),
                }
            } else if self.takes_a_turn(index) {
                let turn = turns.entry(object.addr.clone()).or_default();
                if let Some(removal) = self.removals.get(&index) {
                    turn.member.push(*removal);
                }
                turn.member.push(job);
                turn.is_in_rollout = self.is_in_rollout(index);
            }
        }
        turns
    }

    /// Returns true if a member is part of a rollout, or starts while its cluster is down. A member
    /// that only waits for quorum must not block the members that restore quorum.
    fn takes_a_turn(&self, index: usize) -> bool {
        let object = &self.planning.plan.objects[index];
        let is_probed_member = self.planning.assumed.contains_key(&object.addr);
        if !is_probed_member {
            return false;
        }
        if self.is_in_rollout(index) {
            return true;
        }
        let has_steps = object.change.planned().is_some_and(|planned| !planned.steps.is_empty());
        has_steps && object.change.member_changes().is_empty()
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
        let rollout =
            plan.rollouts.iter().find(|rollout| Some(&rollout.before) == cluster.running());
        let last_stage = |addr: &InstanceAddr| {
            let mut stages = rollout?.stages.iter();
            stages.rposition(|stage| plan.objects[stage.owner.object].addr == *addr)
        };
        let mut failed = Vec::new();
        if matches!(cluster.condition, ClusterCondition::Down(_)) {
            for addr in cluster.members.keys() {
                if state.objects.get(addr).is_some_and(|stored| stored.status.is_in_flight()) {
                    failed.push(addr);
                }
            }
        }
        // If a second member has failed too, the change itself is suspect and must not spread.
        let goes_last = |addr: &InstanceAddr| failed.len() == 1 && failed[0] == addr;
        let mut members: Vec<&InstanceAddr> = cluster.members.keys().collect();
        // `None` sorts before every stage, and `false` before `true`.
        members.sort_by_key(|addr| (last_stage(addr), goes_last(addr)));
        members
    }

    /// Makes each input change wait for all earlier jobs. The jobs of members outside a rollout,
    /// as in a cluster that is not running, are ordered here too.
    fn chain(&mut self, turns: &[MemberJobs]) {
        let jobs = self.jobs_in_order(turns);
        let in_rollout = turns.iter().filter(|turn| turn.is_in_rollout);
        let rollout_jobs: BTreeSet<&usize> = in_rollout.flat_map(|turn| &turn.member).collect();
        for (position, job) in jobs.iter().enumerate() {
            let dependents = self.waiting_for(*job, &[]);
            for earlier in &jobs[..position] {
                // The dependencies of the configuration take precedence over this order.
                if dependents.contains(earlier) {
                    continue;
                }
                let is_ordered_by_rollout =
                    rollout_jobs.contains(job) && rollout_jobs.contains(earlier);
                if !is_ordered_by_rollout {
                    self.graph.add_dependency(*job, *earlier);
                }
            }
        }
    }

    /// Returns the jobs of all turns in the order in which they should run.
    fn jobs_in_order(&self, turns: &[MemberJobs]) -> Vec<usize> {
        // What an interrupted run wrote may be bad, so it is verified or rolled back first.
        let resumed: Vec<usize> = turns.iter().flat_map(|turn| &turn.resumed).copied().collect();
        let mut before_restarts = resumed.clone();
        // A member that is down may restart first, but still gets its certificate last. It cannot
        // test one, so it would accept a bad one and lose the previous pair.
        let mut serving_first: Vec<&MemberJobs> = turns.iter().collect();
        serving_first.sort_by_key(|turn| turn.is_down);
        for turn in serving_first {
            for input in &turn.inputs {
                if !resumed.contains(input) && self.is_awaited_by_others(*input, turn, turns) {
                    before_restarts.push(*input);
                }
            }
        }
        let mut jobs = before_restarts.clone();
        for turn in turns {
            jobs.extend(turn.inputs.iter().filter(|input| !before_restarts.contains(input)));
            jobs.extend(&turn.member);
        }
        for turn in turns {
            jobs.extend(&turn.removals);
        }
        jobs
    }

    /// Returns true if the member of another turn waits for an input of `turn`.
    fn is_awaited_by_others(&self, input: usize, turn: &MemberJobs, turns: &[MemberJobs]) -> bool {
        // Later members wait for this member's restart, but not for its input as such.
        let dependents = self.waiting_for(input, &turn.member);
        let others = turns.iter().filter(|other| !std::ptr::eq(*other, turn));
        others.flat_map(|other| &other.member).any(|job| dependents.contains(job))
    }

    /// Returns the jobs that wait for a job, directly or through any jobs but the `skipped` ones.
    pub(super) fn waiting_for(&self, job: usize, skipped: &[usize]) -> BTreeSet<usize> {
        let mut found = BTreeSet::new();
        let mut queue = vec![job];
        while let Some(job) = queue.pop() {
            for dependent in self.graph.dependents(job) {
                if !skipped.contains(&dependent) && found.insert(dependent) {
                    queue.push(dependent);
                }
            }
        }
        found
    }
}
