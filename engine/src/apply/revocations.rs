//! Records and writes the [revocations](crate::provider::revocations) of a plan.

use super::stored::object_store_error;
use super::{Coordinator, Stop, missing_type, stopped};
use crate::advice::{Quorate, help};
use crate::diag::Diagnostic;
use crate::event::Event;
use crate::provider::revocations::ListUpdate;
use crate::state::{Entry, Record, Status, StepProgress, Stored};
use crate::value::Value;
use crate::world::join_all;

impl Coordinator<'_> {
    /// Records the revocations before any change can take their certificates out of the state.
    pub(super) fn record_revocations(&mut self) {
        let records = self.plan.revocations.records.iter().cloned();
        self.entries.extend(records.map(Entry::Revoked));
    }

    /// Writes the lists, on all hosts at once. What is left undone is part of the next plan,
    /// because the state has the revocations.
    pub(super) async fn update_revocation_lists(&mut self) {
        let updates = self.plan.revocations.updates.clone();
        if updates.is_empty() {
            return;
        }
        // A machine that has not left yet would be locked out.
        if !self.have_all_jobs_succeeded() {
            self.outcome.warnings.push(not_revoked());
            return;
        }
        let started = self.begin_updates(&updates);
        if !self.flush() {
            return;
        }
        let world = self.run.world.clone();
        let mut writes = Vec::new();
        for (update, _) in &started {
            let Some(host) = &update.step.host else { continue };
            self.run.events.emit(Event::HostStep { step: update.step.clone() });
            writes.push(world.act(host, vec![update.step.op.clone()]));
        }
        let results = tokio::select! {
            biased;
            () = stopped(&mut self.run.stop, Stop::Abort) => {
                let lists = started.iter().map(|(update, _)| (update.addr.clone(), None));
                self.outcome.skipped.extend(lists);
                return;
            }
            results = join_all(writes) => results,
        };
        for ((update, updated), result) in started.into_iter().zip(results) {
            let addr = update.addr.clone();
            match result.failed {
                None => self.entries.push(Entry::Became { addr, object: Box::new(updated) }),
                Some(error) => {
                    let diagnostic = error.diagnostic().about(addr.to_string());
                    self.outcome.failed.push((addr, diagnostic));
                }
            }
        }
        if !self.outcome.failed.is_empty() {
            self.outcome.warnings.push(not_revoked());
        }
        self.flush();
    }

    /// Every other job that has not succeeded waits for one that is ready, running or failed.
    fn have_all_jobs_succeeded(&self) -> bool {
        self.ready.is_empty() && self.in_flight.is_empty() && self.outcome.is_complete()
    }

    /// Queues the journal entries that mark the lists as changing. Returns each update with the
    /// state entry that its list has afterward.
    fn begin_updates<'u>(&mut self, updates: &'u [ListUpdate]) -> Vec<(&'u ListUpdate, Stored)> {
        let mut started = Vec::new();
        for update in updates {
            let addr = update.addr.clone();
            let Some(stored) = self.state.state().objects.get(&addr).cloned() else { continue };
            match self.updated_list(update, &stored) {
                Ok(updated) => started.push((update, updated)),
                Err(diagnostic) => {
                    self.outcome.failed.push((addr, diagnostic));
                    continue;
                }
            }
            let object = Box::new(Stored { status: Status::Updating, ..stored });
            let steps = std::slice::from_ref(&update.step);
            let work = StepProgress::begin(steps, steps.len(), self.run.env.now());
            self.entries.push(Entry::Began { addr, object, work, deposes: None });
        }
        started
    }

    fn updated_list(&self, update: &ListUpdate, stored: &Stored) -> Result<Stored, Diagnostic> {
        let addr = &update.addr;
        let resource = self.run.inputs.registry.find_resource(&addr.block.kind);
        let ty = resource.ok_or_else(|| missing_type(addr))?.schema().ty();
        let list = stored.record.value(ty).map_err(|error| object_store_error(addr, &error))?;
        let mut attributes = list.entries().cloned().unwrap_or_default();
        attributes.extend(update.attributes.entries().cloned().unwrap_or_default());
        let record = Record::new(&Value::Object(attributes.into()), ty, &*self.run.env);
        let record = record.map_err(|error| object_store_error(addr, &error))?;
        Ok(Stored { record, ..stored.clone() })
    }
}

fn not_revoked() -> Diagnostic {
    let detail = "Revoking is the last step of this plan, and the apply has not completed it.";
    let help = help!("The next `{}` revokes them.", Quorate::Apply);
    Diagnostic::warning("Certificates of removed machines are not revoked yet", detail).help(help)
}
