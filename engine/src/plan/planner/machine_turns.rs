//! Lets the provider protect the changes that disrupt a machine. See [`crate::provider::machines`].

use rustc_hash::FxHashMap as HashMap;

use super::{Planner, Source};
use crate::addr::InstanceAddr;
use crate::diag::Diagnostics;
use crate::observed::Observed;
use crate::plan::{Change, Drift, Job, Plan, ReplaceOrder};
use crate::provider::Registry;
use crate::provider::machines::{
    EarlyJob, MachineRollout, NodeReport, ObjectChange, PlannedChanges, Protection,
};
use crate::scope::Goal;
use crate::state::{State, Stored};
use crate::value::Value;

/// A plan, with what it was made from.
pub(super) struct PlanInContext<'p> {
    pub plan: &'p Plan,
    pub sources: &'p [Source],
    pub state: &'p State,
    pub stored: &'p HashMap<&'p InstanceAddr, &'p Stored>,
    pub observed: &'p Observed,
    pub registry: &'p Registry,
    pub now: i64,
}

impl<'p> PlanInContext<'p> {
    /// Asks the provider what the finished plan does to each node.
    pub fn report_nodes(&self, known: Vec<NodeReport>) -> Vec<NodeReport> {
        let Some(machines) = &self.registry.machines else { return Vec::new() };
        self.show(|changes| machines.report(changes, &self.plan.disruptions, known))
    }

    fn show<T>(&self, to_provider: impl FnOnce(&PlannedChanges<'_>) -> T) -> T {
        let PlanInContext { plan, state, observed, registry, .. } = *self;
        to_provider(&PlannedChanges {
            objects: (0..plan.objects.len()).map(|index| self.object_change(index)).collect(),
            stored: &|kinds: &[&str]| state.objects_of(kinds, registry),
            unusable: observed.failed.keys().chain(&observed.excluded).collect(),
            is_part_of_restore: plan.options.is_part_of_restore,
            is_renewal_only: plan.options.goal == Goal::RenewOnly,
            survey: observed.survey.as_ref(),
            now: self.now,
        })
    }

    fn object_change(&self, index: usize) -> ObjectChange<'p> {
        let object = &self.plan.objects[index];
        let change = &object.change;
        let stored = self.stored.get(&object.addr);
        ObjectChange {
            addr: &object.addr,
            job: Job::Object(index),
            before: change.before(),
            found: self.sources[index].request.as_ref().and_then(|it| it.found.as_ref()),
            lost: match &object.drift {
                Some(Drift::Gone { stored }) => Some(stored),
                Some(Drift::Changed { .. }) | None => None,
            },
            after: change.after(),
            apply: change.planned().map(|planned| (Job::Object(index), planned)),
            destroy: change.destroy_job(index),
            is_forgotten: matches!(change, Change::Forget { .. }),
            secrets: stored.map(|stored| stored.record.secret_digests()).unwrap_or_default(),
            is_replaced: matches!(change, Change::Replace { .. }),
            is_created_first: matches!(
                change,
                Change::Replace { order: ReplaceOrder::CreateThenDestroy, .. }
            ),
            is_unfinished: stored.is_some_and(|stored| stored.status.is_in_flight()),
            depends_on: &self.sources[index].depends_on,
        }
    }
}

impl Planner<'_> {
    /// Adds the protections and the warnings to the plan, reports the errors, and returns the rest
    /// of the rollout.
    pub(super) fn protect_machines(&mut self, diagnostics: &mut Diagnostics) -> MachineRollout {
        let registry = &self.inputs.registry;
        let Some(machines) = &registry.machines else { return MachineRollout::default() };
        if self.plan.keeps_objects_and_outputs() {
            return MachineRollout::default();
        }
        let planned = PlanInContext {
            plan: &self.plan,
            sources: &self.sources,
            state: self.state,
            stored: &self.stored,
            observed: self.observed,
            registry,
            now: self.inputs.now,
        };
        let mut rollout = planned.show(|changes| machines.rollout(changes));
        for (job, protection) in std::mem::take(&mut rollout.protections) {
            self.add_protection(job, protection);
        }
        self.add_early_jobs(std::mem::take(&mut rollout.early_jobs));
        self.plan.warnings.append(&mut rollout.warnings);
        for error in rollout.errors.drain(..) {
            diagnostics.push(error);
        }
        rollout
    }

    fn add_early_jobs(&mut self, jobs: Vec<(Job, EarlyJob)>) {
        for (last_job, mut early) in jobs {
            let Job::Object(index) = last_job else { continue };
            // As with an object's own steps, a file may be rendered from a sensitive input.
            if self.plan.objects[index].change.after().is_some_and(Value::has_sensitive) {
                early.hide_contents();
            }
            self.sources[index].early_jobs.push(early);
        }
        for (object, source) in self.plan.objects.iter_mut().zip(&self.sources) {
            if let Change::Create { planned }
            | Change::Update { planned, .. }
            | Change::Replace { planned, .. } = &mut object.change
            {
                EarlyJob::prepend(&source.early_jobs, planned);
            }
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
