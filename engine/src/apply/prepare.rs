//! Prepares the change of an object by resolving the values that were unknown at plan time.

use std::sync::Arc;

use super::consistency::check_consistent;
use super::replacement::Part;
use super::task::Work;
use super::{Coordinator, missing_type};
use crate::advice::{Quorate, Scope, help};
use crate::diag::{Diagnostic, Diagnostics};
use crate::evaluation::Configured;
use crate::plan::Change;
use crate::provider::machines::EarlyJob;
use crate::provider::{Planned, RealizeRequest, Resource};
use crate::state::OpenError;
use crate::value::Value;

impl Coordinator<'_> {
    /// Returns the work for an object, with all unknown values resolved.
    pub(super) fn prepare(&mut self, job: usize, index: usize) -> Result<Work, Diagnostic> {
        if let Some(early) = self.early_job(job) {
            let after = self.plan.objects[index].change.after().cloned().unwrap_or(Value::NULL);
            let (steps, rollback) = (early.steps.clone(), early.rollback.clone());
            return Ok(Work::Early { after, steps, rollback });
        }
        // The object's `each.value` may have been unknown at plan time.
        if let Some(instance) = self.sources[index].instance {
            self.evaluator.resolve_each(instance)?;
        }
        self.work(job, index)
    }

    /// Turns the part of a planned change that a job performs into the work of a task.
    ///
    /// Destroy steps come from the state and run as approved. A creation or update is planned
    /// again, because its steps can contain values that were unknown until now.
    fn work(&self, job: usize, index: usize) -> Result<Work, Diagnostic> {
        let object = &self.plan.objects[index];
        let kind = &*object.addr.block.kind;
        let registry = &self.run.inputs.registry;
        let missing = || missing_type(&object.addr);
        let resource = || registry.find_resource(kind).cloned().ok_or_else(missing);
        let request = self.sources[index].request.as_ref();
        match &object.change {
            Change::Read { .. } => {
                let configured = self.configured(index)?;
                let data = registry.find_data_source(kind).cloned().ok_or_else(missing)?;
                Ok(Work::Read { data, configured })
            }
            Change::Forget { .. } => Ok(Work::Record(None)),
            // There is nothing to plan again, so the object is recorded as the plan shows it.
            Change::Update { planned, .. } if request.is_none() => {
                Ok(Work::Record(Some(planned.after.clone())))
            }
            Change::Delete { steps, .. } => Ok(Work::Delete { steps: steps.clone() }),
            Change::Replace { destroy, .. } if matches!(self.part(job, index), Part::Remove(_)) => {
                Ok(Work::Delete { steps: destroy.clone() })
            }
            // The successor is a new object, so it has no prior value.
            Change::Replace { planned, .. } => self.replan(index, resource()?, planned, None),
            Change::Create { planned } | Change::Update { planned, .. } => {
                // After drift, the plan's prior object differs from the one in the state.
                let prior = request.and_then(|request| request.prior.clone());
                self.replan(index, resource()?, planned, prior)
            }
            Change::NoOp { .. } => Err(Diagnostic::bug(
                "Nothing to do",
                format!("A job was started for {}, which has no planned change.", object.addr),
            )),
        }
    }

    /// Decrypts the secrets in a `recorded` configuration, which a plan leaves unknown. Without
    /// them, the object could not be stored again.
    fn with_secrets(&self, index: usize, recorded: &Configured) -> Result<Configured, Diagnostic> {
        if !recorded.typed.has_sensitive() {
            return Ok(recorded.clone());
        }
        let addr = &self.plan.objects[index].addr;
        let resource = self.run.inputs.registry.find_resource(&addr.block.kind);
        let stored = self.state.state().objects.get(addr);
        let (resource, stored) = resource.zip(stored).ok_or_else(|| missing_type(addr))?;
        match stored.record.opened(resource.schema().ty(), &|sealed| self.run.env.unseal(sealed)) {
            Ok(typed) => Ok(Configured { typed, ..recorded.clone() }),
            Err(OpenError::Decrypt(error)) => Err(*error),
            Err(error) => {
                Err(Diagnostic::error("Invalid object in the state", format!("{addr}: {error}.")))
            }
        }
    }

    /// Evaluates an object's configuration again, now that its dependencies have been applied. An
    /// object that was planned from the state alone keeps its recorded configuration.
    fn configured(&self, index: usize) -> Result<Configured, Diagnostic> {
        if let Some(recorded) = &self.sources[index].recorded {
            return self.with_secrets(index, recorded);
        }
        let addr = &self.plan.objects[index].addr;
        let instance = self.sources[index].instance.ok_or_else(|| missing_type(addr))?;
        let mut diagnostics = Diagnostics::default();
        let (configured, _) = self.evaluator.configure(instance, &mut diagnostics);
        let Ok(configured) = configured else {
            let first_error = diagnostics.iter().next().cloned();
            return Err(first_error.unwrap_or_else(|| missing_type(addr)));
        };
        // What a missing host would have reported stays unknown, and such an object leaves it out.
        let request = self.sources[index].request.as_ref();
        let lacks_hosts = request.is_some_and(|request| !request.missing.is_empty());
        if lacks_hosts && self.run.inputs.registry.spans_hosts(addr) {
            return Ok(configured);
        }
        if !configured.raw.is_wholly_known() {
            let detail = format!(
                "The configuration of {addr} is still unknown after its dependencies completed."
            );
            return Err(Diagnostic::bug("Unknown value during apply", detail));
        }
        Ok(configured)
    }

    /// Replans an object once all its values are known. The result must be consistent with the
    /// approved plan, or a step would run that nobody has reviewed.
    fn replan(
        &self,
        index: usize,
        resource: Arc<dyn Resource>,
        approved: &Planned,
        prior: Option<Value>,
    ) -> Result<Work, Diagnostic> {
        let addr = &self.plan.objects[index].addr;
        let configured = self.configured(index)?;
        let request = self.sources[index].request.as_ref().ok_or_else(|| missing_type(addr))?;
        let mut planned = request.plan(&*resource, &configured, prior.as_ref(), addr)?;
        // The approved plan includes the checks of the member that reads this object.
        if let Some(reader) = &self.sources[index].reader {
            planned = reader.protect(planned);
        }
        for protection in &self.sources[index].protections {
            protection.protect(&mut planned);
        }
        let mut whole_change = planned.clone();
        EarlyJob::prepend(&self.sources[index].early_jobs, &mut whole_change);
        check_consistent(&whole_change, approved).map_err(|reason| {
            let detail = format!(
                "Values that became known during apply changed the plan for {addr}: {reason}. \
                 The object was not changed."
            );
            Diagnostic::external("Inconsistent final plan", detail).about(addr.to_string()).help(
                help!(
                    "Run `{}` again to plan with the new values.",
                    Quorate::Apply.scope(Scope::SameRun)
                ),
            )
        })?;
        let request = RealizeRequest { config: configured.raw, prior, planned };
        Ok(Work::Apply { resource, request })
    }
}
