//! Refuses to move an object onto a file that stays where it is. Otherwise only the write would
//! notice, in every apply.

use super::existing_files::explain_obstacles;
use super::{Planner, Request};
use crate::addr::InstanceAddr;
use crate::diag::{Diagnostic, Diagnostics, NextStep};
use crate::evaluation::{Configured, InstanceAt};
use crate::observed::Alias;
use crate::plan::path_conflicts::removes_file;
use crate::provider::footprint::owned_by;
use crate::provider::{Resource, Seen};
use crate::world::Host;

/// A file that is in the way of an object that moves, but that the same plan may remove.
pub(super) struct OccupiedDestination {
    host: Host,
    path: String,
    /// The object that owns the file.
    occupant: InstanceAddr,
    /// The error to report if the occupant leaves the file behind.
    error: Diagnostic,
}

impl Planner<'_> {
    /// Refuses the move of an object if a file is in its way. If the state has that file,
    /// [`Self::refuse_occupied_destinations`] decides instead.
    pub(super) fn check_destination(
        &mut self,
        instance: &InstanceAt<'_>,
        configured: &Configured,
        resource: &dyn Resource,
    ) -> Result<(), Diagnostic> {
        let addr = &instance.addr;
        let Some(host) = Host::of_object(&configured.typed) else { return Ok(()) };
        // Even with equal content: the move can end by removing the old path, and so the only file.
        if let Some(alias) = self.observed.aliases.get(addr) {
            return Err(configured.refused(alias_error(alias, &host).into(), addr));
        }
        let Some(Seen::Present(found)) = self.observed.destinations.get(addr) else {
            return Ok(());
        };
        let request = Request { found: Some(found.clone()), ..self.request(instance) };
        let Err(mut error) = request.plan(resource, configured, None, addr) else { return Ok(()) };
        // The real plan of the object reports every other error.
        let Some(obstacle) = &mut error.obstacle else { return Ok(()) };
        obstacle.blocks_move = true;

        // An object that changes only some of its paths finds its own files at the others.
        let mut paths = vec![obstacle.path.clone()];
        paths.append(&mut obstacle.other_paths);
        paths.retain(|path| !self.owns(addr, &host, path));
        let Some((first, others)) = paths.split_first() else { return Ok(()) };
        obstacle.path = first.clone();
        obstacle.other_paths = others.to_vec();

        for path in paths {
            let occupant = self.state.objects.keys().find(|other| self.owns(other, &host, &path));
            let Some(occupant) = occupant.cloned() else { return Err(error) };
            let host = host.clone();
            let error = error.clone();
            self.occupied_destinations.push(OccupiedDestination { host, path, occupant, error });
        }
        Ok(())
    }

    /// Keeps the creation of an object that moves from overwriting a file that appears after the
    /// plan. An unfinished change has written only to the old location.
    pub(super) fn protect_destination(
        &self,
        addr: &InstanceAddr,
        configured: &Configured,
        request: &mut Request,
    ) -> Result<(), Diagnostic> {
        // A creation that continues with what it has found stays where it is.
        let moves = self.observed.destinations.contains_key(addr) && request.found.is_none();
        if moves && request.in_flight {
            request.in_flight = self.inherits(addr, &configured.typed)?;
        }
        Ok(())
    }

    /// Refuses each move whose destination the finished plan does not clear. The occupant keeps its
    /// files if it was imported, or if the plan does not cover it.
    pub(super) fn refuse_occupied_destinations(&self, diagnostics: &mut Diagnostics) {
        let mut errors = Diagnostics::default();
        for occupied in &self.occupied_destinations {
            let mut steps = self.plan.objects.iter().flat_map(|object| object.change.steps());
            if steps.any(|step| removes_file(step, &occupied.host, &occupied.path)) {
                continue;
            }
            // Its file is still in use, so the advice must not be to move it aside.
            if !self.plan.objects.iter().any(|object| object.addr == occupied.occupant) {
                diagnostics.push(skipped_occupant_error(occupied));
                return;
            }
            errors.push(occupied.error.clone());
        }
        explain_obstacles(&mut errors);
        diagnostics.extend(errors);
    }

    /// Returns true if the state has a file as one of an object's own.
    fn owns(&self, addr: &InstanceAddr, host: &Host, path: &str) -> bool {
        let registry = &self.inputs.registry;
        let Some(stored) = self.state.objects.get(addr) else { return false };
        let Some(attrs) = stored.value(addr, registry) else { return false };
        owned_by(addr, &attrs, registry)
            .iter()
            .any(|(owned_host, owned)| owned == path && owned_host.address() == host.address())
    }
}

fn alias_error(Alias { old_path, new_path }: &Alias, host: &Host) -> Diagnostic {
    let detail = format!(
        "{old_path} and {new_path} on {host} are the same file, so removing the old one could \
         delete the new one. Nothing was changed."
    );
    let help = "Leave the file as it is. Keep the old path, or apply a third path first.";
    Diagnostic::error("Cannot move a file onto itself", detail).help(help)
}

fn skipped_occupant_error(occupied: &OccupiedDestination) -> Diagnostic {
    let OccupiedDestination { host, path, occupant, .. } = occupied;
    let detail = format!(
        "This plan moves an object to {path} on {host}, but skips {occupant}, which still owns \
         that file. Nothing was changed."
    );
    let help = "Leave the file as it is. Apply without -target and -exclude, when all hosts are \
                reachable, or revert the move.";
    Diagnostic::error("Two objects manage the same file", detail)
        .help(help)
        .next(NextStep::ApplyAll)
}
