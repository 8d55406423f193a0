//! Handles objects that a plan does not change, including refresh-only updates of the state.

use super::{Planner, Source, unreadable};
use crate::addr::InstanceAddr;
use crate::diag::Diagnostic;
use crate::evaluation::{Configured, InstanceAt, visible};
use crate::plan::{Change, Drift, PlannedObject};
use crate::resource::{Planned, Resource, Seen};
use crate::schema::Schema;
use crate::state::{Status, Stored};
use crate::value::Value;

impl Planner<'_> {
    /// Returns the stored value of an object that this plan does not cover.
    pub(super) fn as_stored(
        &self,
        addr: &InstanceAddr,
        configured: &Configured,
        resource: &dyn Resource,
    ) -> Value {
        let stored = self.state.objects.get(addr);
        let value = stored.and_then(|stored| {
            // An interrupted creation has recorded its unknown values as null.
            if stored.status == Status::Creating {
                return Some(configured.typed.clone());
            }
            stored.record.value_like(resource.schema().ty(), Some(&configured.typed)).ok()
        });
        visible(&value.unwrap_or_else(|| Value::unknown(resource.schema().ty().clone())), addr)
    }

    /// Updates an object's state entry from the observation, without changing the object.
    pub(super) fn refresh(
        &mut self,
        at: &InstanceAt<'_>,
        configured: &Configured,
        resource: &dyn Resource,
    ) -> Result<(Value, bool), Diagnostic> {
        let Some(stored) = self.state.objects.get(&at.addr) else {
            return Ok((self.as_stored(&at.addr, configured, resource), false));
        };
        let seen = self.observed.objects.get(&at.addr);
        let value = (stored.revealed_by(resource.schema(), Some(&configured.typed), seen))
            .map_err(|error| unreadable(&at.addr, &error))?;
        let (change, drift) = self.refreshed(&at.addr, resource.schema(), value);
        let seen = change.after().cloned().unwrap_or(Value::NULL);
        // An object that is only removed from the state has no place in the dependency order.
        let instance = (!matches!(change, Change::Forget { .. })).then_some(at.place);
        let object = PlannedObject { drift, ..PlannedObject::new(at.addr.clone(), change) };
        let depends_on = stored.depends_on.clone();
        self.push(object, Source { instance, depends_on, ..Source::default() });
        Ok((seen, false))
    }

    pub(super) fn refreshed_orphan(
        &self,
        addr: &InstanceAddr,
        stored: &Stored,
    ) -> Result<Option<PlannedObject>, Diagnostic> {
        let Some(resource) = self.inputs.registry.find_resource(&addr.block.kind) else {
            return Ok(None);
        };
        let value = (stored.record.value(resource.schema().ty()))
            .map_err(|error| unreadable(addr, &error))?;
        let (change, drift) = self.refreshed(addr, resource.schema(), value);
        Ok(Some(PlannedObject { drift, ..PlannedObject::new(addr.clone(), change) }))
    }

    fn refreshed(
        &self,
        addr: &InstanceAddr,
        schema: &Schema,
        stored: Value,
    ) -> (Change, Option<Drift>) {
        let in_flight =
            self.state.objects.get(addr).is_some_and(|stored| stored.status.is_in_flight());
        match self.observed.objects.get(addr) {
            // Leave an interrupted change for a normal apply to finish.
            _ if in_flight => (Change::NoOp { object: stored }, None),
            Some(Seen::Absent) => {
                (Change::Forget { before: stored.clone() }, Some(Drift::Gone { stored }))
            }
            // A secret whose content is unknown cannot be stored again.
            Some(Seen::Present(seen))
                if !schema.is_same(&stored, seen) && seen.is_wholly_known() =>
            {
                let planned = Planned::new(seen.clone(), Vec::new());
                let change = Change::Update { before: stored.clone(), planned };
                (change, Some(Drift::Changed { stored, seen: seen.clone() }))
            }
            _ => (Change::NoOp { object: stored }, None),
        }
    }
}
