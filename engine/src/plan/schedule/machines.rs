//! Orders the changes that disrupt machines, so that a failure on one reaches no other.

use super::{Job, Scheduler};
use crate::provider::machines::MachineTurn;

impl Scheduler<'_> {
    /// Makes each job wait for its prerequisites, except for those that depend on it.
    pub(super) fn prerequisites_first(&mut self) {
        let planning = self.planning;
        for prerequisite in &planning.prerequisites {
            let Some(job) = self.node_of(prerequisite.job) else { continue };
            let Some(needed) = self.node_of(prerequisite.needs) else { continue };
            self.wait_if_possible(job, needed);
        }
    }

    /// Chains the turns of the machines. The order of the members and the dependencies of the
    /// configuration take precedence over the provider's order.
    pub(super) fn one_machine_at_a_time(&mut self) {
        let planning = self.planning;
        let mut jobs: Vec<usize> = Vec::new();
        let mut turns: Vec<&MachineTurn> = Vec::new();
        for turn in &planning.machine_turns {
            let Some(job) = self.node_of(turn.job) else { continue };
            let position = self.insert_into_chain(job, &jobs);
            jobs.insert(position, job);
            turns.insert(position, turn);
        }
        for (position, turn) in turns.into_iter().enumerate() {
            // A bad file that waits on the other machines would break them at their next boot.
            for input in &turn.inputs {
                let Some(input) = self.node_of(*input) else { continue };
                self.insert_into_chain(input, &jobs[..position]);
            }
            for later in &turn.precedes {
                let Some(later) = self.node_of(*later) else { continue };
                self.wait_if_possible(later, jobs[position]);
            }
            for earlier in &turn.follows {
                let Some(earlier) = self.node_of(*earlier) else { continue };
                self.wait_if_possible(jobs[position], earlier);
            }
        }
    }

    /// Makes `job` wait for `on`, unless that would be a cycle.
    fn wait_if_possible(&mut self, job: usize, on: usize) {
        if !self.graph.depends_on(on, job) {
            self.graph.add_dependency(job, on);
        }
    }

    /// Makes `job` wait for as many jobs of a chain as it can without a cycle, and returns their
    /// number. The rest of the chain already waits for `job`.
    fn insert_into_chain(&mut self, job: usize, chain: &[usize]) -> usize {
        let dependents = self.waiting_for(job, &[]);
        let can_precede = |other: &&usize| **other != job && !dependents.contains(*other);
        let position = chain.iter().take_while(can_precede).count();
        self.wait(Some(job), chain[..position].last().copied());
        position
    }

    fn node_of(&self, job: Job) -> Option<usize> {
        match job {
            Job::Object(index) => self.objects.get(index).copied(),
            Job::Remove(index) => self.removals.get(&index).copied(),
            Job::Value(..) | Job::Gate => None,
        }
    }
}
