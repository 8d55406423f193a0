//! Renews objects from their stored attributes, regardless of the current configuration.

use std::sync::Arc;

use super::{Planner, Request, Source, unreadable};
use crate::addr::{InstanceAddr, shell_quoted};
use crate::diag::{Diagnostic, NextStep};
use crate::evaluation::{Configured, Locations};
use crate::payload::Payload;
use crate::plan::{Change, PlannedObject};
use crate::resource::Seen;
use crate::state::{Status, Stored};
use crate::value::Value;

impl Planner<'_> {
    /// Plans the renewal of an object if it is due. Objects that are missing from their host or
    /// only partially created are left for a normal plan.
    pub(super) fn renew(&mut self, addr: &InstanceAddr, stored: &Stored) -> Result<(), Diagnostic> {
        let registry = &self.inputs.registry;
        let seen = self.observed.objects.get(addr).filter(|_| stored.status != Status::Creating);
        let resource = registry.find_resource(&addr.block.kind);
        let Some((resource, Seen::Present(seen))) = resource.zip(seen) else { return Ok(()) };
        let value = stored.record.value(resource.schema().ty());
        let value = value.map_err(|error| unreadable(addr, &error))?;
        let used = self.stored.iter().filter(|(of, _)| stored.depends_on.contains(&of.config()));
        let used: Vec<Value> = used.filter_map(|(of, stored)| stored.value(of, registry)).collect();
        let (now, in_flight) = (self.inputs.now, stored.status.is_in_flight());
        let config = |object: &Value, seen: &Value| {
            let recorded = resource.recorded_config(object, seen, &used)?;
            Ok(recorded.map(|config| ((object.clone(), config), seen.clone())))
        };
        let recorded = config(&value, seen).or_else(|skipped: Diagnostic| {
            // What an interrupted run wrote is renewed as if it had been imported.
            let found = in_flight.then(|| resource.complete_import(seen.clone()).ok()).flatten();
            found.and_then(|found| config(&found, &found).ok()).ok_or(skipped)
        });
        let recorded = recorded.unwrap_or_else(|skipped| {
            // An interrupted run explains the difference, so no other state needs to be restored.
            let next = skipped.next.clone().filter(|_| !in_flight);
            // A full plan is refused while a member's certificate is expired.
            let next = next.or_else(|| Some(Payload::new(NextStep::ApplyObject)));
            let help = format!(
                "If it is managed by another state, restore that state. Otherwise, to replace it \
                 and change no member, run: quorate apply -target={}",
                shell_quoted(addr)
            );
            let skipped = Diagnostic { next, ..skipped }.help(help);
            self.plan.warnings.push(skipped.about(addr.to_string()));
            None
        });
        let Some((config, seen)) = recorded else { return Ok(()) };
        let request = Request { prior: Some(seen), in_flight, now, ..Request::default() };
        self.update_from_state(addr, stored, config, request)
    }

    /// Plans an object with a configuration that comes from the state, if that takes any step.
    fn update_from_state(
        &mut self,
        addr: &InstanceAddr,
        stored: &Stored,
        (typed, raw): (Value, Value),
        request: Request,
    ) -> Result<(), Diagnostic> {
        let resource = self.inputs.registry.find_resource(&addr.block.kind);
        let Some((resource, seen)) = resource.zip(request.prior.clone()) else { return Ok(()) };
        let recorded = Configured { raw, typed, places: Arc::new(Locations::none(addr.config())) };
        let planned = request.plan(&**resource, &recorded, Some(&seen), addr)?;
        self.plan.warnings.extend(planned.warnings.iter().cloned());
        if planned.steps.is_empty() {
            return Ok(());
        }
        let change = Change::Update { before: seen, planned };
        let (depends_on, recorded) = (stored.depends_on.clone(), Some(recorded));
        let source = Source { depends_on, request: Some(request), recorded, ..Source::default() };
        self.push(PlannedObject::new(addr.clone(), change), source);
        Ok(())
    }
}
