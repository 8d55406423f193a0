//! Records the result of a change, and releases or skips its dependents.

use std::time::Duration;

use super::Coordinator;
use super::replacement::Previous;
use super::stored::stored;
use super::task::{Done, Failure};
use crate::addr::InstanceAddr;
use crate::diag::Diagnostic;
use crate::event::Event;
use crate::plan::{Action, Change, Job};
use crate::state::{Entry, Origin, Stored};
use crate::value::Value;

impl Coordinator<'_> {
    pub(super) fn task_finished(&mut self, joined: Result<Done, tokio::task::JoinError>) {
        let done = match joined {
            Ok(done) => done,
            // The task panicked. The journal still marks its object as changing.
            Err(error) => {
                let diagnostic = Diagnostic::bug("Task panicked", error.to_string());
                let lost: Vec<usize> = self.in_flight.keys().copied().collect();
                if let [index] = lost[..]
                    && let Some((job, _)) = self.in_flight.remove(&index)
                {
                    self.fail(job, index, diagnostic);
                }
                return;
            }
        };
        let Some((job, begun)) = self.in_flight.remove(&done.index) else { return };
        match done.result {
            Ok(value) => self.succeeded(job, done.index, value, begun.elapsed()),
            Err(failure) => self.record_failure(job, done.index, failure),
        }
    }

    pub(super) fn succeeded(
        &mut self,
        job: usize,
        index: usize,
        value: Option<Value>,
        took: Duration,
    ) {
        let (addr, action) = (self.target(job, index), self.action(job, index));
        self.previous.remove(&index);
        if let Some(object) = &value {
            self.record_described_cluster(index, object);
        }
        let entry = match (&value, action) {
            (_, Action::Read) => None,
            (Some(value), _) => match self.updated_entry(index, value) {
                Ok(entry) => Some(entry),
                Err(diagnostic) => return self.fail(job, index, diagnostic),
            },
            (None, _) => Some(Entry::Gone { addr: addr.clone() }),
        };
        self.entries.extend(entry);
        if let (Some(value), Some(at)) = (value, self.sources[index].instance) {
            self.evaluator.tables.set_applied(at, value);
        }
        self.outcome.done.count(action);
        self.run.events.emit(Event::Finished { addr: addr.clone(), action, took });
        self.release(job);
    }

    fn updated_entry(&self, index: usize, value: &Value) -> Result<Entry, Diagnostic> {
        let addr = self.plan.objects[index].addr.clone();
        let (registry, env) = (&self.run.inputs.registry, &*self.run.env);
        let stored = stored(&addr, value, &self.sources[index], registry, env)?;
        let old = self.state.state().objects.get(&addr);
        let cluster_id = old.and_then(|old| old.cluster_id.clone());
        let member_id = old.and_then(|old| old.member_id.clone());
        let origin = self.origin(index);
        let reviewed = self.plan.reviewed_values(&addr);
        let object = Box::new(Stored { origin, cluster_id, member_id, reviewed, ..stored });
        Ok(Entry::Became { addr, object })
    }

    /// Returns the origin of a changed object. An imported object stays imported until it is
    /// replaced.
    fn origin(&self, index: usize) -> Origin {
        let object = &self.plan.objects[index];
        let stored = self.state.state().objects.get(&object.addr);
        match &object.change {
            Change::Replace { .. } => Origin::Made,
            _ if object.importing.is_some() => Origin::Imported,
            _ => stored.map_or(Origin::Made, |stored| stored.origin),
        }
    }

    /// Restores the previous state entry if the change failed before its first step. Otherwise the
    /// object stays marked as changing, so that the next plan refreshes it.
    fn record_failure(&mut self, job: usize, index: usize, failure: Failure) {
        if let Some(previous) = self.previous.remove(&index) {
            let addr = self.target(job, index);
            self.entries.push(match previous {
                _ if failure.touched => {
                    Entry::Step { addr, begun: failure.begun, done: failure.done }
                }
                Previous::Object(object) => Entry::Became { addr, object },
                Previous::Nothing => Entry::Gone { addr },
                Previous::Deposed(key) => {
                    self.deposed.remove(&index);
                    Entry::Moved { from: addr.with_deposed(key), to: addr }
                }
            });
        }
        self.fail(job, index, *failure.diagnostic);
    }

    pub(super) fn fail(&mut self, job: usize, index: usize, diagnostic: Diagnostic) {
        let (addr, action) = (self.target(job, index), self.action(job, index));
        let diagnostic = diagnostic.about(addr.to_string());
        let event = Event::Failed { addr: addr.clone(), action, diagnostic: diagnostic.clone() };
        self.run.events.emit(event);
        self.outcome.failed.push((addr.clone(), diagnostic));
        self.skip_dependents(job, &addr);
    }

    pub(super) fn skip_dependents(&mut self, job: usize, because: &InstanceAddr) {
        let failed = self.index_of(job);
        let mut queue = vec![job];
        while let Some(job) = queue.pop() {
            for dependent in self.schedule.graph.dependents(job) {
                if std::mem::replace(&mut self.blocked[dependent], true) {
                    continue;
                }
                queue.push(dependent);
                let index = self.index_of(dependent).filter(|index| failed != Some(*index));
                let index = index.filter(|index| self.is_skipped_change(dependent, *index));
                if let Some(index) = index {
                    let (addr, because) = (self.target(dependent, index), Some(because.clone()));
                    self.outcome.skipped.push((addr.clone(), because.clone()));
                    self.run.events.emit(Event::Skipped { addr, because });
                }
            }
        }
    }

    pub(super) fn index_of(&self, job: usize) -> Option<usize> {
        match *self.schedule.graph.get(job) {
            Job::Object(index) | Job::Remove(index) => Some(index),
            Job::Value(..) | Job::Gate => None,
        }
    }

    /// Returns true if a job that never starts counts as a skipped change. A replacement counts
    /// once, for its create phase.
    fn is_skipped_change(&self, job: usize, index: usize) -> bool {
        let creates_object = matches!(self.schedule.graph.get(job), Job::Object(_));
        let changes = self.plan.objects[index].change.action() != Action::NoOp;
        changes && (creates_object || self.deposed.contains_key(&index))
    }
}
