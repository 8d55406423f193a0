//! Records the result of a change, and releases or skips its dependents.

use std::time::Duration;

use tokio::task::JoinError;

use super::replacement::Previous;
use super::stored::stored;
use super::task::{Done, Failure};
use super::{Coordinator, InFlight};
use crate::addr::InstanceAddr;
use crate::diag::Diagnostic;
use crate::event::Event;
use crate::plan::{Action, Change, Job, PlannedObject};
use crate::provider::RemovedCa;
use crate::scope::Goal;
use crate::state::{Entry, Origin, Stored};
use crate::value::Value;

impl Coordinator<'_> {
    pub(super) fn task_finished(&mut self, joined: Result<Done, JoinError>) {
        let Done { index, result } = match joined {
            Ok(done) => done,
            Err(error) => return self.task_panicked(&error),
        };
        let Some(InFlight { job, started }) = self.in_flight.remove(&index) else { return };
        match (result, self.early_job(job).map(|early| early.purpose)) {
            (Ok(_), Some(what)) => self.early_job_succeeded(job, index, what, started.elapsed()),
            (Ok(value), None) => self.succeeded(job, index, value, started.elapsed()),
            (Err(failure), _) => self.record_failure(job, index, failure),
        }
    }

    /// Gives the object its previous entry back, because nothing is half done until its next job.
    fn early_job_succeeded(
        &mut self,
        job: usize,
        index: usize,
        what: &'static str,
        took: Duration,
    ) {
        let addr = self.job_addr(job, index);
        if let Some(Previous::Object(object)) = self.previous.remove(&index) {
            self.entries.push(Entry::Became { addr: addr.clone(), object });
            // The next job reads that entry from the state. An error keeps that job from starting.
            self.flush();
        }
        self.run.events.emit(Event::PartFinished { addr, what, took });
        self.release(job);
    }

    /// Reports a panic as a failure if only one object can have caused it: the error does not name
    /// the object. In any case, the journal still marks the object as changing.
    fn task_panicked(&mut self, error: &JoinError) {
        if self.in_flight.len() == 1
            && let Some((index, InFlight { job, .. })) = self.in_flight.pop_first()
        {
            self.fail(job, index, Diagnostic::bug("Task panicked", error.to_string()));
        }
    }

    /// Records a completed job, and releases its dependents. `value` is the resulting object, or
    /// `None` if it was removed.
    pub(super) fn succeeded(
        &mut self,
        job: usize,
        index: usize,
        value: Option<Value>,
        took: Duration,
    ) {
        let addr = self.job_addr(job, index);
        let action = self.action(job, index);
        self.previous.remove(&index);
        if let Some(object) = &value {
            self.record_described_cluster(index, object);
            self.queue_found_certificates(&addr, object);
        }
        if action == Action::Delete {
            self.entries.extend(self.removed_ca(index).map(Entry::CaRemoved));
        }
        self.record_removed_nodes(job);
        // The state has no entries for data sources.
        if action != Action::Read {
            let entry = match &value {
                Some(object) => match self.updated_entry(index, object) {
                    Ok(entry) => entry,
                    Err(diagnostic) => return self.fail(job, index, diagnostic),
                },
                None => Entry::Gone { addr: addr.clone() },
            };
            self.entries.push(entry);
        }
        // Dependents are evaluated with the real object in place of the planned one.
        if let Some(object) = value
            && let Some(instance) = self.sources[index].instance
        {
            self.evaluator.tables.set_applied(instance, object);
        }
        self.outcome.done.count(action);
        self.run.events.emit(Event::Finished { addr: addr.clone(), action, took });
        self.release(job);
    }

    /// Returns what the state keeps of a deleted object. `destroy` keeps nothing.
    fn removed_ca(&self, index: usize) -> Option<RemovedCa> {
        if self.plan.options.goal == Goal::Destroy {
            return None;
        }
        let PlannedObject { addr, change, .. } = &self.plan.objects[index];
        let Change::Delete { before: Some(before), .. } = change else { return None };
        self.run.inputs.registry.find_resource(&addr.block.kind)?.removed_ca(addr, before)
    }

    fn updated_entry(&self, index: usize, value: &Value) -> Result<Entry, Diagnostic> {
        let addr = self.plan.objects[index].addr.clone();
        let registry = &self.run.inputs.registry;
        let stored = stored(&addr, value, &self.sources[index], registry, &*self.run.env)?;
        // The IDs are not attributes, so `value` lacks them. The health check updates them.
        let recorded = self.state.state().objects.get(&addr);
        let cluster_id = recorded.and_then(|recorded| recorded.cluster_id.clone());
        let member_id = recorded.and_then(|recorded| recorded.member_id.clone());
        let origin = self.origin(index);
        let reviewed = self.plan.reviewed_values(&addr);
        let object = Box::new(Stored { origin, cluster_id, member_id, reviewed, ..stored });
        Ok(Entry::Became { addr, object })
    }

    /// Returns the origin of a changed object. An imported object stays imported until it is
    /// replaced.
    fn origin(&self, index: usize) -> Origin {
        let object = &self.plan.objects[index];
        if matches!(object.change, Change::Replace { .. }) {
            return Origin::Made;
        }
        if object.importing.is_some() {
            return Origin::Imported;
        }
        let recorded = self.state.state().objects.get(&object.addr);
        recorded.map_or(Origin::Made, |recorded| recorded.origin)
    }

    /// Restores the previous state entry if the change failed and left the host as it was.
    /// Otherwise the object stays marked as changing, so that the next plan refreshes it.
    fn record_failure(&mut self, job: usize, index: usize, failure: Failure) {
        if let Some(previous) = self.previous.remove(&index) {
            let addr = self.job_addr(job, index);
            let entry = if failure.touched {
                Entry::Step { addr, begun: failure.begun, done: failure.done }
            } else {
                match previous {
                    Previous::Object(object) => Entry::Became { addr, object },
                    Previous::Nothing => Entry::Gone { addr },
                    Previous::Deposed(key) => {
                        self.deposed.remove(&index);
                        Entry::Moved { from: addr.with_deposed(key), to: addr }
                    }
                }
            };
            self.entries.push(entry);
        }
        self.fail(job, index, *failure.diagnostic);
    }

    pub(super) fn fail(&mut self, job: usize, index: usize, diagnostic: Diagnostic) {
        let addr = self.job_addr(job, index);
        let action = self.action(job, index);
        let diagnostic = diagnostic.about(addr.to_string());
        let event = Event::Failed { addr: addr.clone(), action, diagnostic: diagnostic.clone() };
        self.run.events.emit(event);
        self.outcome.failed.push((addr.clone(), diagnostic));
        // Another failure in the round of an early job has blocked the object's last job.
        self.outcome.skipped.retain(|(skipped, _)| *skipped != addr);
        if self.is_contained(job) {
            self.contain_failure(job, &addr);
        } else {
            self.note_failure_in_round(job, &addr);
            self.skip_dependents(job, &addr);
        }
    }

    /// Blocks every job that depends on a failed one, even indirectly, and reports each skipped
    /// change once.
    pub(super) fn skip_dependents(&mut self, failed_job: usize, because: &InstanceAddr) {
        let failed_index = self.index_of(failed_job);
        let mut queue = vec![failed_job];
        while let Some(job) = queue.pop() {
            let dependents: Vec<usize> = self.schedule.graph.dependents(job).collect();
            for dependent in dependents {
                if self.blocked[dependent] {
                    continue;
                }
                self.blocked[dependent] = true;
                queue.push(dependent);
                // A replacement whose first phase failed is already reported as failed.
                if self.index_of(dependent) != failed_index && !self.passed_over[dependent] {
                    self.report_skipped(dependent, because);
                }
            }
        }
    }

    /// Reports a job that will never start, if it has a change.
    pub(super) fn report_skipped(&mut self, job: usize, because: &InstanceAddr) {
        let Some(index) = self.index_of(job) else { return };
        if self.is_skipped_change(job, index) {
            let addr = self.job_addr(job, index);
            self.outcome.skipped.push((addr.clone(), Some(because.clone())));
            self.run.events.emit(Event::Skipped { addr, because: Some(because.clone()) });
        }
    }

    /// Returns the position in the plan of the object that a job changes, if it changes one.
    pub(super) fn index_of(&self, job: usize) -> Option<usize> {
        match *self.schedule.graph.get(job) {
            Job::Object(index) | Job::Remove(index) | Job::Early(index, _) => Some(index),
            Job::Value(..) | Job::Gate => None,
        }
    }

    /// Returns true if a job that never starts counts as a skipped change. A replacement counts
    /// once, for its create phase, unless that is done and has left a deposed object to destroy.
    pub(super) fn is_skipped_change(&self, job: usize, index: usize) -> bool {
        let creates_object = matches!(self.schedule.graph.get(job), Job::Object(_));
        let changes = self.plan.objects[index].change.action() != Action::NoOp;
        changes && (creates_object || self.deposed.contains_key(&index))
    }
}
