//! Plans the cleanup or the reuse of a host that has a [tombstone](crate::tombstone).

use super::{Planner, Request, Source};
use crate::addr::{InstanceAddr, Key};
use crate::diag::{Diagnostic, NextStep};
use crate::plan::{Change, DeleteReason, Goal, PlannedObject};
use crate::quorum::host_address;
use crate::resource::Seen;
use crate::state::Stored;
use crate::tombstone::{addr_of, is_retired, is_serving};
use crate::value::Value;

impl Planner<'_> {
    pub(super) fn plan_tombstone(
        &mut self,
        addr: &InstanceAddr,
        stored: &Stored,
    ) -> Result<(), Diagnostic> {
        // A new member cleans up its host itself.
        let is_reused = self.plan.objects.iter().any(|of| {
            of.change.after().and_then(|attrs| addr_of(&of.addr, attrs)).as_ref() == Some(addr)
        });
        let seen = self.observed.objects.get(addr).filter(|_| !is_reused);
        if let Some(Seen::Present(seen)) = seen.filter(|of| is_serving(of) == Some(false))
            && !is_retired(seen)
        {
            let request = Request { prior: Some(seen.clone()), ..Request::default() };
            self.update_from_state(addr, stored, (seen.clone(), seen.clone()), request)?;
        }
        let change = match seen == Some(&Seen::Absent) || self.options.goal == Goal::Destroy {
            _ if self.visited.contains(addr) => return Ok(()),
            true => {
                Change::Delete { before: None, steps: vec![], because: DeleteReason::AlreadyGone }
            }
            false => Change::NoOp { object: stored.value_or_text(addr, &self.inputs.registry) },
        };
        self.push(PlannedObject::new(addr.clone(), change), Source::default());
        Ok(())
    }

    /// Returns true if an object's host has the files of a former member of the object's module.
    ///
    /// # Errors
    /// Fails if that member serves clients.
    pub(super) fn has_leftovers(
        &self,
        addr: &InstanceAddr,
        attrs: &Value,
    ) -> Result<bool, Diagnostic> {
        let own = self.tombstones.iter().find(|of| {
            of.key == host_address(attrs).map(Key::Name) && addr.module.0.starts_with(&of.module.0)
        });
        let Some(own) = own else { return Ok(false) };
        match self.observed.objects.get(own).and_then(is_serving) {
            Some(true) => {
                let detail = format!("{own} serves another cluster. Nothing was changed.");
                let error = Diagnostic::external("Cannot reuse the host", detail);
                Err(error.help("Run `quorate restore` first.").next(NextStep::Restore))
            }
            Some(false) => Ok(true),
            // A restore makes its own checks of the hosts.
            None => Ok(self.options.is_in_restore(addr)
                || self.state.has_member_at(own, &self.inputs.registry)),
        }
    }
}
