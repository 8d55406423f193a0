//! Lets the provider protect the changes that disrupt a machine. See [`crate::provider::machines`].

use super::Planner;
use crate::diag::Diagnostics;
use crate::plan::{Change, Job, ReplaceOrder};
use crate::provider::machines::{MachineRollout, ObjectChange, PlannedChanges, Protection};

impl Planner<'_> {
    /// Adds the protections and the warnings to the plan, reports the errors, and returns the rest
    /// of the rollout.
    pub(super) fn protect_machines(&mut self, diagnostics: &mut Diagnostics) -> MachineRollout {
        let registry = &self.inputs.registry;
        let Some(machines) = &registry.machines else { return MachineRollout::default() };
        if self.plan.keeps_objects_and_outputs() {
            return MachineRollout::default();
        }
        let state = self.state;
        let mut rollout = machines.rollout(&PlannedChanges {
            objects: (0..self.plan.objects.len()).map(|index| self.object_change(index)).collect(),
            stored: &|kinds: &[&str]| state.objects_of(kinds, registry),
            unusable: self.observed.failed.keys().chain(&self.observed.excluded).collect(),
            is_part_of_restore: self.options.is_part_of_restore,
            survey: self.observed.survey.as_ref(),
        });
        for (job, protection) in std::mem::take(&mut rollout.protections) {
            self.add_protection(job, protection);
        }
        self.plan.postponed.append(&mut rollout.postponed);
        self.plan.warnings.append(&mut rollout.warnings);
        for error in rollout.errors.drain(..) {
            diagnostics.push(error);
        }
        rollout
    }

    fn object_change(&self, index: usize) -> ObjectChange<'_> {
        let object = &self.plan.objects[index];
        let change = &object.change;
        let stored = self.stored.get(&object.addr);
        ObjectChange {
            addr: &object.addr,
            job: Job::Object(index),
            before: change.before(),
            after: change.after(),
            apply: change.planned().map(|planned| (Job::Object(index), planned)),
            destroy: change.destroy_job(index),
            is_forgotten: matches!(change, Change::Forget { .. }),

            secrets: stored.map(|stored| stored.record.secret_digests()).unwrap_or_default(),
            is_created_first: matches!(
                change,
                Change::Replace { order: ReplaceOrder::CreateThenDestroy, .. }
            ),
            is_unfinished: stored.is_some_and(|stored| stored.status.is_in_flight()),
            depends_on: &self.sources[index].depends_on,
        }
    }

    fn add_protection(&mut self, job: Job, protection: Protection) {
        let (Job::Object(index) | Job::Remove(index)) = job else { return };
        // An imported node keeps its files, but has steps on other hosts when it leaves.
        if let Change::Forget { before } = &self.plan.objects[index].change {
            let because = self.delete_reason(&self.plan.objects[index].addr);
            let before = Some(before.clone());
            self.plan.objects[index].change = Change::Delete { before, steps: Vec::new(), because };
        }
        match (job, &mut self.plan.objects[index].change) {
            (Job::Remove(_), Change::Replace { destroy: steps, .. })
            | (_, Change::Delete { steps, .. }) => {
                protection.surround(steps);
            }
            (
                _,
                Change::Create { planned }
                | Change::Update { planned, .. }
                | Change::Replace { planned, .. },
            ) => {
                protection.protect(planned);
                self.sources[index].protections.push(protection);
            }
            (_, Change::NoOp { .. } | Change::Read { .. } | Change::Forget { .. }) => {}
        }
    }
}
