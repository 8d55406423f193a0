//! Journals and starts the change of an object.

#![expect(clippy::disallowed_methods, reason = "events report the duration of each change")]

use std::sync::Arc;
use std::time::Instant;

use super::replacement::{Part, Previous};
use super::stored::{imported, object_store_error};
use super::task::{Task, Work};
use super::{Coordinator, InFlight};
use crate::diag::Diagnostic;
use crate::event::Event;
use crate::plan::{Action, Change, Job, PlannedObject, ReplaceOrder};
use crate::provider::footprint::Footprint;
use crate::provider::machines::EarlyJob;
use crate::provider::schema::Schema;
use crate::quorum::MemberChangeKind;
use crate::state::{Entry, Record, Status, StepProgress, Stored};
use crate::value::Value;

impl Coordinator<'_> {
    /// Prepares a task, and queues the journal entry that must be flushed before it runs. On
    /// failure, records the error and returns `None`.
    pub(super) fn begin(&mut self, job: usize, index: usize) -> Option<(Task, Work)> {
        let work = match self.prepare_and_journal(job, index) {
            Ok(work) => work,
            Err(diagnostic) => {
                self.fail(job, index, diagnostic);
                return None;
            }
        };
        let addr = self.job_addr(job, index);
        let action = self.action(job, index);
        self.run.events.emit(Event::Started { addr: addr.clone(), action });
        self.in_flight.insert(index, InFlight { job, started: Instant::now() });
        self.note_start_in_round(job);
        let mut protections = self.sources[index].protections.iter();
        let advice = match self.early_job(job) {
            Some(early) => early.advice.clone(),
            None => protections.find_map(|protection| protection.advice.clone()),
        };
        let task = Task {
            index,
            addr,
            conditions: self.run.inputs.registry.conditions,
            advice,
            world: self.run.world.clone(),
            env: self.run.env.clone(),
            events: self.run.events.clone(),
            intent_sender: self.intent_sender.clone(),
            stop: self.run.stop.clone(),
            touched: false,
            is_refused: false,
            begun: work.first_batch_len(),
            done: 0,
        };
        Some((task, work))
    }

    fn prepare_and_journal(&mut self, job: usize, index: usize) -> Result<Work, Diagnostic> {
        let work = self.prepare(job, index)?;
        self.journal_intent(job, index, &work)?;
        self.mark_awaiting_object(job, index);
        Ok(work)
    }

    /// Marks the object that an early job runs ahead of as changing. It records the result of all
    /// such jobs, so the next run must know that its hosts may differ from its entry.
    fn mark_awaiting_object(&mut self, job: usize, index: usize) {
        let Some(&EarlyJob { ahead_of: Job::Object(awaiting), .. }) = self.early_job(job) else {
            return;
        };
        let PlannedObject { addr, change, .. } = &self.plan.objects[awaiting];
        if awaiting == index || change.action() != Action::Update {
            return;
        }
        let Some(recorded) = self.state.state().object(addr) else { return };
        if !recorded.status.is_in_flight() {
            let object = Box::new(Stored { status: Status::Updating, ..recorded.clone() });
            self.entries.push(Entry::Became { addr: addr.clone(), object });
        }
    }

    /// Applies a state-only change. Its journal entry precedes those of its dependents and is
    /// flushed with them.
    pub(super) fn apply_state_only(&mut self, job: usize, index: usize) {
        let addr = self.plan.objects[index].addr.clone();
        let action = self.plan.objects[index].change.action();
        let started = Instant::now();
        match self.imported(index) {
            Ok(imported) => self.journal_import(index, imported),
            Err(diagnostic) => return self.fail(job, index, diagnostic),
        }
        // The object was only imported.
        if action == Action::NoOp {
            return self.release(job);
        }
        self.run.events.emit(Event::Started { addr: addr.clone(), action });
        let work = self.prepare(job, index);
        let value = work.and_then(|work| work.run_state_only(&addr, &*self.run.env));
        match value {
            Ok(value) => self.succeeded(job, index, value, started.elapsed()),
            Err(diagnostic) => self.fail(job, index, diagnostic),
        }
    }

    /// Returns the initial state entry of an object that is being imported.
    fn imported(&self, index: usize) -> Result<Option<Stored>, Diagnostic> {
        let registry = &self.run.inputs.registry;
        imported(&self.plan.objects[index], &self.sources[index], registry, &*self.run.env)
    }

    fn journal_import(&mut self, index: usize, imported: Option<Stored>) {
        let object = &self.plan.objects[index];
        let Some(stored) = imported else { return };
        let Some(id) = object.importing.clone() else { return };
        let addr = object.addr.clone();
        if let Some(found) = object.change.before().cloned() {
            self.record_described_cluster(index, &found);
            self.queue_found_certificates(&addr, &found);
        }
        let object = Box::new(stored);
        self.entries.push(Entry::Became { addr: addr.clone(), object });
        self.outcome.done.import += 1;
        self.run.events.emit(Event::Imported { addr, id });
    }

    /// Journals the start of a change, unless the change is state-only. Also remembers the entry to
    /// restore if the change fails without touching its host.
    ///
    /// The entry marks the object as changing. After a crash, that makes the next plan treat it as
    /// unfinished instead of trusting what it finds.
    fn journal_intent(&mut self, job: usize, index: usize, work: &Work) -> Result<(), Diagnostic> {
        let addr = self.job_addr(job, index);
        let imported = self.imported(index)?;
        let previous = match self.part(job, index) {
            Part::Create(ReplaceOrder::CreateThenDestroy) => Previous::Deposed(self.new_key(&addr)),
            // The state may still have the entry of the replaced object.
            Part::Create(ReplaceOrder::DestroyThenCreate) => Previous::Nothing,
            Part::Whole | Part::Remove(_) => {
                match imported.as_ref().or_else(|| self.state.state().object(&addr)) {
                    Some(stored) => Previous::Object(Box::new(stored.clone())),
                    None => Previous::Nothing,
                }
            }
        };
        let deposes = previous.deposed_key();
        // Even without steps, the old object must be deposed before the new one takes its address.
        let needs_entry = deposes.is_some() || !work.steps().is_empty();
        let in_progress = if needs_entry {
            self.in_progress_entry(index, self.action(job, index), work, previous.object())?
        } else {
            None
        };
        // Nothing can fail from here on, so an error above has left the journal unchanged.
        self.journal_import(index, imported);
        let Some(object) = in_progress else { return Ok(()) };
        if let Some(key) = deposes {
            self.deposed.insert(index, key);
        }
        self.previous.insert(index, previous);
        let work = StepProgress::begin(work.steps(), work.first_batch_len(), self.run.env.now());
        self.entries.push(Entry::Began { addr, object: Box::new(object), work, deposes });
        Ok(())
    }

    /// Returns the state entry to store while the object's change is in progress, or `None` if
    /// there is neither a `recorded` object nor a new one.
    fn in_progress_entry(
        &self,
        index: usize,
        action: Action,
        work: &Work,
        recorded: Option<&Stored>,
    ) -> Result<Option<Stored>, Diagnostic> {
        let status = if action == Action::Delete {
            Status::Deleting
        } else if action == Action::Create || recorded.is_none() {
            Status::Creating
        } else if self.is_replaced_elsewhere(index, work) {
            // The old object has no steps, as on a lost host, so its entry is no longer needed.
            // With that entry, the next run would take the new files for someone else's.
            Status::Creating
        } else {
            Status::Updating
        };
        // An update or a deletion keeps the recorded attributes until it succeeds. A creation
        // records the planned ones, so that the next run knows where to look. The exception is a
        // member that an interrupted run has started: until it restarts, that run's entry records
        // where it is running.
        let member_changes = self.plan.objects[index].change.member_changes();
        let restarts = member_changes.iter().any(|change| change.kind == MemberChangeKind::Restart);
        let keeps_entry = status != Status::Creating || restarts;
        if keeps_entry && let Some(recorded) = recorded {
            return self
                .changing_entry(index, work, Stored { status, ..recorded.clone() })
                .map(Some);
        }
        let Work::Apply { resource, request } = work else { return Ok(None) };
        let schema = resource.schema();
        let record = self.partial_record(index, schema, &request.planned.after)?;
        Ok(Some(Stored {
            status,
            depends_on: self.sources[index].depends_on.clone(),
            cluster_id: self.cluster_joined_by(&self.plan.objects[index].addr),
            ..Stored::new(record, schema.version)
        }))
    }

    /// Returns true if a replacement creates its object on another host or at another path. A
    /// member never counts, because its entry records both locations.
    fn is_replaced_elsewhere(&self, index: usize, work: &Work) -> bool {
        let PlannedObject { addr, change, .. } = &self.plan.objects[index];
        let Change::Replace { before, .. } = change else { return false };
        let Work::Apply { resource, request } = work else { return false };
        if resource.membership().is_some() {
            return false;
        }
        let footprint = |attrs| Footprint::of(addr, attrs, &self.run.inputs.registry);
        !footprint(before).contains(&footprint(&request.planned.after))
    }

    /// Adds to an object's existing entry what the next run needs if this change is interrupted.
    fn changing_entry(
        &self,
        index: usize,
        work: &Work,
        mut entry: Stored,
    ) -> Result<Stored, Diagnostic> {
        // Until the change completes, the object may need both its old and new dependencies.
        let new_dependencies = &self.sources[index].depends_on;
        if !new_dependencies.is_subset(&entry.depends_on) {
            Arc::make_mut(&mut entry.depends_on).extend(new_dependencies.iter().cloned());
        }
        // A member may be left with its old or its new attributes, so both are recorded. Otherwise
        // the next run would have to probe every location that the member might have.
        if let Work::Apply { resource, request } = work
            && resource.membership().is_some()
        {
            let planned = self.partial_record(index, resource.schema(), &request.planned.after)?;
            entry.extend_target(&planned);
        }
        Ok(entry)
    }

    /// Returns the record of a planned object, some of whose attributes are not known yet.
    fn partial_record(
        &self,
        index: usize,
        schema: &Schema,
        planned: &Value,
    ) -> Result<Record, Diagnostic> {
        Record::partial(planned, schema.ty(), &*self.run.env)
            .map_err(|error| object_store_error(&self.plan.objects[index].addr, &error))
    }
}
