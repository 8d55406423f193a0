//! Journals and starts the change of an object.

#![expect(clippy::disallowed_methods, reason = "events report the duration of each change")]

use std::sync::Arc;
use std::time::Instant;

use super::Coordinator;
use super::replacement::{Part, Previous};
use super::stored::{imported, object_store_error};
use super::task::{Task, Work};
use crate::diag::Diagnostic;
use crate::event::Event;
use crate::plan::{Action, ReplaceOrder};
use crate::quorum::MemberChangeKind;
use crate::schema::Schema;
use crate::state::{Entry, Record, Status, StepProgress, Stored};

impl Coordinator<'_> {
    /// Prepares a task. On failure, records the error and returns `None`.
    pub(super) fn begin(&mut self, job: usize, index: usize) -> Option<(Task, Work)> {
        let work = self.resolve_each(index).and_then(|()| self.work(job, index));
        let journaled = work.and_then(|work| self.journal_intent(job, index, &work).map(|()| work));
        let work = match journaled {
            Ok(work) => work,
            Err(diagnostic) => {
                self.fail(job, index, diagnostic);
                return None;
            }
        };
        let (addr, action) = (self.target(job, index), self.action(job, index));
        self.run.events.emit(Event::Started { addr: addr.clone(), action });
        self.in_flight.insert(index, (job, Instant::now()));
        let task = Task {
            index,
            addr,
            reader: self.sources[index].reader.clone(),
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
        if action == Action::NoOp {
            return self.release(job);
        }
        self.run.events.emit(Event::Started { addr: addr.clone(), action });
        let work = self.resolve_each(index).and_then(|()| self.work(job, index));
        let value = work.and_then(|work| work.run_state_only(&addr, &*self.run.env));
        match value {
            Ok(value) => self.succeeded(job, index, value, started.elapsed()),
            Err(diagnostic) => self.fail(job, index, diagnostic),
        }
    }

    /// Returns the initial state entry of an object that is being imported.
    fn imported(&self, index: usize) -> Result<Option<Stored>, Diagnostic> {
        let (registry, env) = (&self.run.inputs.registry, &*self.run.env);
        imported(&self.plan.objects[index], &self.sources[index], registry, env)
    }

    fn journal_import(&mut self, index: usize, imported: Option<Stored>) {
        let object = &self.plan.objects[index];
        let (Some(stored), Some(id)) = (imported, object.importing.clone()) else { return };
        let addr = object.addr.clone();
        if let Some(found) = object.change.before().cloned() {
            self.record_described_cluster(index, &found);
        }
        let object = Box::new(stored);
        self.entries.push(Entry::Became { addr: addr.clone(), object });
        self.outcome.done.import += 1;
        self.run.events.emit(Event::Imported { addr, id });
    }

    /// Journals the start of a change, unless the change is state-only.
    fn journal_intent(&mut self, job: usize, index: usize, work: &Work) -> Result<(), Diagnostic> {
        let addr = self.target(job, index);
        let imported = self.imported(index)?;
        let (known, deposes) = match self.part(job, index) {
            // The state may still have the entry of the replaced object.
            Part::Create(ReplaceOrder::CreateThenDestroy) => (None, Some(self.new_key(&addr))),
            Part::Create(ReplaceOrder::DestroyThenCreate) => (None, None),
            Part::Whole | Part::Remove(_) => {
                let stored = || self.state.state().object(&addr).cloned();
                (imported.clone().or_else(stored), None)
            }
        };
        let object = match deposes.is_some() || !work.steps().is_empty() {
            true => self.in_progress_entry(index, self.action(job, index), work, known.as_ref())?,
            false => None,
        };
        self.journal_import(index, imported);
        let Some(object) = object else { return Ok(()) };
        self.deposed.extend(deposes.map(|key| (index, key)));
        let previous = match (deposes, known) {
            (Some(key), _) => Previous::Deposed(key),
            (None, Some(known)) => Previous::Object(Box::new(known)),
            (None, None) => Previous::Nothing,
        };
        self.previous.insert(index, previous);
        let work = StepProgress::begin(work.steps(), work.first_batch_len(), self.run.env.now());
        self.entries.push(Entry::Began { addr, object: Box::new(object), work, deposes });
        Ok(())
    }

    /// Returns the state entry to store while the object's change is in progress.
    fn in_progress_entry(
        &self,
        index: usize,
        action: Action,
        work: &Work,
        stored: Option<&Stored>,
    ) -> Result<Option<Stored>, Diagnostic> {
        let status = match (action, stored) {
            (Action::Delete, _) => Status::Deleting,
            (Action::Create, _) | (_, None) => Status::Creating,
            _ => Status::Updating,
        };
        let record = |schema: &Schema, after| {
            let record = Record::partial(after, schema.ty(), &*self.run.env);
            record.map_err(|error| object_store_error(&self.plan.objects[index].addr, &error))
        };
        // If an interrupted run started this member, keep that run's state entry until the member
        // restarts: the entry records where the member is running.
        let member_changes = self.plan.objects[index].change.member_changes();
        let restarts = member_changes.iter().any(|next| next.kind == MemberChangeKind::Restart);
        if let Some(stored) = stored.filter(|_| status != Status::Creating || restarts) {
            // Until the change completes, the object may need both its old and new dependencies.
            let mut object = Stored { status, ..stored.clone() };
            let next = &self.sources[index].depends_on;
            if !next.is_subset(&object.depends_on) {
                Arc::make_mut(&mut object.depends_on).extend(next.iter().cloned());
            }
            if let Work::Apply { resource, request } = work
                && resource.membership().is_some()
            {
                object.extend_target(&record(resource.schema(), &request.planned.after)?);
            }
            return Ok(Some(object));
        }
        let Work::Apply { resource, request } = work else { return Ok(None) };
        let (schema, depends_on) = (resource.schema(), self.sources[index].depends_on.clone());
        let record = record(schema, &request.planned.after)?;
        let cluster_id = self.cluster_joined_by(&self.plan.objects[index].addr);
        Ok(Some(Stored { status, depends_on, cluster_id, ..Stored::new(record, schema.version) }))
    }
}
