//! Renews objects from their stored attributes, regardless of the current configuration.
//!
//! Expired certificates must be renewed before members can change. Applying the previous
//! configuration with `-exclude` would not do: after a partial apply, none matches the hosts.

use std::sync::Arc;

use super::{Planner, Request, Source, unreadable};
use crate::addr::InstanceAddr;
use crate::advice::{Argument, Quorate, help};
use crate::diag::{Diagnostic, NextStep};
use crate::evaluation::{Configured, Locations};
use crate::payload::Payload;
use crate::plan::{Change, PlannedObject};
use crate::provider::{Resource, Seen};
use crate::state::{Status, Stored};
use crate::value::Value;

/// An object as it is on its host, with a configuration that is reconstructed without the HCL.
struct Renewable {
    /// See [`Configured::typed`].
    typed: Value,
    /// See [`Configured::raw`].
    raw: Value,
    seen: Value,
}

impl Renewable {
    /// Returns `None` if the resource type has nothing to renew.
    ///
    /// # Errors
    /// Fails if the object on the host is not the `recorded` one. A state can be outdated.
    fn of(
        resource: &dyn Resource,
        recorded: &Value,
        seen: &Value,
        dependencies: &[Value],
    ) -> Result<Option<Renewable>, Diagnostic> {
        let config = resource.recorded_config(recorded, seen, dependencies)?;
        Ok(config.map(|raw| Renewable { typed: recorded.clone(), raw, seen: seen.clone() }))
    }
}

impl Planner<'_> {
    /// Plans the renewal of an object if it is due. Under `-renew-only`, this is called for stored
    /// objects of every type, and the type says whether it has anything to renew.
    ///
    /// Objects that are missing from their host or only partially created are left for a normal
    /// plan. One that differs from the state is skipped with a warning: the state may be outdated,
    /// and the renewal would overwrite the certificate of another member or CA.
    pub(super) fn renew(&mut self, addr: &InstanceAddr, stored: &Stored) -> Result<(), Diagnostic> {
        if stored.status == Status::Creating {
            return Ok(());
        }
        let registry = &self.inputs.registry;
        let Some(resource) = registry.find_resource(&addr.block.kind) else { return Ok(()) };
        let Some(Seen::Present(seen)) = self.observed.objects.get(addr) else { return Ok(()) };
        let recorded = stored
            .record
            .value(resource.schema().ty())
            .map_err(|error| unreadable(addr, &error))?;
        let mut dependencies = Vec::new();
        for (other_addr, other) in &self.stored {
            if stored.depends_on.contains(&other_addr.config()) {
                dependencies.extend(other.value(other_addr, registry));
            }
        }
        let in_flight = stored.status.is_in_flight();
        let mut renewable = Renewable::of(&**resource, &recorded, seen, &dependencies);
        // What an interrupted run wrote is renewed as if it had been imported.
        if renewable.is_err()
            && in_flight
            && let Ok(found) = resource.complete_import(seen.clone())
            && let Ok(imported) = Renewable::of(&**resource, &found, &found, &dependencies)
        {
            renewable = Ok(imported);
        }
        match renewable {
            Ok(Some(renewable)) => self.update_from_state(addr, stored, &**resource, renewable),
            Ok(None) => Ok(()),
            Err(mismatch) => {
                self.plan.warnings.push(skipped_warning(addr, mismatch, in_flight));
                Ok(())
            }
        }
    }

    /// Plans an object with a configuration that comes from the state. The type returns no steps if
    /// nothing is due, and the object then stays out of the plan.
    ///
    /// Expired certificates must be renewed before members can change, and after a partial apply,
    /// no version of the configuration may match the hosts.
    fn update_from_state(
        &mut self,
        addr: &InstanceAddr,
        stored: &Stored,
        resource: &dyn Resource,
        Renewable { typed, raw, seen }: Renewable,
    ) -> Result<(), Diagnostic> {
        let request = Request {
            prior: Some(seen.clone()),
            in_flight: stored.status.is_in_flight(),
            now: self.inputs.now,
            missing: self.targeting.missing_hosts().to_vec(),
            ..Request::default()
        };
        let recorded = Configured { raw, typed, places: Arc::new(Locations::none(addr.config())) };
        let planned = request.plan(resource, &recorded, Some(&seen), addr)?;
        self.note_held_back(addr, &planned);
        self.plan.warnings.extend(planned.warnings.iter().cloned());
        if planned.steps.is_empty() {
            return Ok(());
        }
        let change = Change::Update { before: seen, planned };
        let source = Source {
            depends_on: stored.depends_on.clone(),
            request: Some(request),
            recorded: Some(recorded),
            ..Source::default()
        };
        self.push(PlannedObject::new(addr.clone(), change), source);
        Ok(())
    }
}

/// Adds advice to the reason why an object is not renewed.
fn skipped_warning(addr: &InstanceAddr, mut warning: Diagnostic, in_flight: bool) -> Diagnostic {
    // An interrupted run explains the difference, so no other state needs to be restored.
    if in_flight || warning.next.is_none() {
        // A full plan is refused while a member's certificate is expired.
        warning.next = Some(Payload::new(NextStep::ApplyObject));
    }
    let help = help!(
        "If it is managed by another state, restore that state. Otherwise, to replace it and \
         change no member, run: {}",
        Quorate::Apply.with(Argument::Target(addr.to_string()))
    );
    warning.help(help).about(addr.to_string())
}
