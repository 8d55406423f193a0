//! Makes results and intentions durable in the journal.

use std::collections::BTreeMap;

use super::Coordinator;
use super::replacement::Previous;
use super::task::{Intent, Task};
use crate::refactor::{converted, in_order};
use crate::state::Entry;

impl Coordinator<'_> {
    /// Records the new addresses of moved objects before anything else happens.
    pub(super) fn move_objects(&mut self) {
        let objects = self.plan.objects.iter();
        let moved = objects.filter_map(|object| Some((object.moved_from.clone()?, object)));
        let (mut moves, mut wanted) = (Vec::new(), BTreeMap::new());
        for (from, object) in moved {
            // One that is removed needs its new type too, in case the removal is interrupted.
            if let Some(last) = object.change.after().or(object.change.before()) {
                wanted.insert(&object.addr, last);
            }
            moves.push((from, object.addr.clone()));
        }
        for (from, to) in in_order(moves) {
            let stored = self.state.state().objects.get(&from);
            // An object whose type stays the same is not converted.
            let converted = stored.zip(wanted.get(&to)).and_then(|(stored, wanted)| {
                converted(stored, [&from, &to], wanted, &self.run.inputs.registry).map(Box::new)
            });
            self.entries.push(Entry::Moved { from, to, converted });
        }
        // An error is in the outcome, and nothing begins after it.
        self.flush();
    }

    /// Writes all facts to the journal, and lets the tasks continue that wait for them. Returns
    /// false if this or an earlier flush failed. Nothing may begin then.
    pub(super) fn flush(&mut self) -> bool {
        let promised = std::mem::take(&mut self.promised);
        if self.outcome.store_error.is_none() {
            match self.state.record(&self.entries) {
                Ok(()) => self.entries.clear(),
                Err(error) => self.outcome.store_error = Some(error),
            }
        }
        let durable = self.outcome.store_error.is_none();
        // A change that has begun continues if a state on a server cannot be reached for a moment,
        // because that state already says that the object is changing.
        if durable || self.state.is_elsewhere() {
            // An aborted task does not wait any more, so sending may fail.
            promised.into_iter().for_each(|waits| waits.send(()).unwrap_or_default());
        }
        if !durable {
            // No further job begins, but the results of finished jobs stay true.
            self.entries.retain(|e| !matches!(e, Entry::Began { .. }));
        }
        durable
    }

    /// Adds the next steps of a task to the journal, which the next flush writes.
    pub(super) fn promise(&mut self, intent: Intent) {
        let Intent { index, begun, done, durable } = intent;
        if let Some((job, _)) = self.in_flight.get(&index) {
            let addr = self.target(*job, index);
            self.entries.push(Entry::Step { addr, begun, done });
        }
        self.promised.push(durable);
    }

    pub(super) fn not_begun(&mut self, task: &Task) {
        if let Some(Previous::Deposed(_)) = self.previous.remove(&task.index) {
            self.deposed.remove(&task.index);
        }
        if let Some((job, _)) = self.in_flight.remove(&task.index) {
            self.ready.push_back(job);
        }
    }
}
