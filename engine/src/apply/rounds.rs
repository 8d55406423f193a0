//! Starts no further machine of a round once one has failed.
//!
//! The schedule makes the next round wait. Within a round, machines can still wait for a free slot
//! of `-parallelism`, and would otherwise get a change that is known to be bad.

use std::collections::{BTreeMap, BTreeSet};

use super::Coordinator;
use crate::addr::InstanceAddr;
use crate::plan::BatchSlot;

/// How far the rounds with several machines have come.
#[derive(Default)]
pub(super) struct Rounds {
    started: BTreeSet<BatchSlot>,
    /// The first object that has failed in a round, by the index of the round.
    failures: BTreeMap<usize, InstanceAddr>,
}

impl Coordinator<'_> {
    pub(super) fn note_start_in_round(&mut self, job: usize) {
        self.rounds.started.extend(self.schedule.batches.get(&job));
    }

    pub(super) fn note_failure_in_round(&mut self, job: usize, addr: &InstanceAddr) {
        if let Some(slot) = self.schedule.batches.get(&job) {
            self.rounds.failures.entry(slot.round).or_insert_with(|| addr.clone());
        }
    }

    /// Returns true if the machine of a job has begun its turn. Such a job goes first, and runs
    /// despite a failure elsewhere, because the machine may have files that are not tested yet.
    pub(super) fn continues_turn(&self, job: usize) -> bool {
        self.schedule.batches.get(&job).is_some_and(|slot| self.rounds.started.contains(slot))
    }

    /// Skips a job whose machine has not begun, if another of its round has failed.
    pub(super) fn skip_after_failure_in_round(&mut self, job: usize) -> bool {
        let Some(slot) = self.schedule.batches.get(&job) else { return false };
        let Some(because) = self.rounds.failures.get(&slot.round).cloned() else { return false };
        if self.continues_turn(job) {
            return false;
        }
        self.report_skipped(job, &because);
        self.skip_dependents(job, &because);
        true
    }
}
