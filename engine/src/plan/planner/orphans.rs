//! Plans the removal of objects that are in the state but not in the configuration.

use std::sync::Arc;

use super::{Planner, Source, unreadable};
use crate::addr::{InstanceAddr, Key};
use crate::config::{Block, Repetition};
use crate::diag::{Diagnostic, Diagnostics};
use crate::plan::{Change, DeleteReason, Goal, PlannedObject};
use crate::quorum::ChangePhase;
use crate::quorum::{ObservedCluster, Turn};
use crate::resource::{DestroyRequest, Seen};
use crate::state::{Status, Stored};
use crate::value::Value;

impl Planner<'_> {
    /// Plans the removal of objects that are in the state but not in the configuration, dependents
    /// first.
    pub(super) fn orphans(&mut self, diagnostics: &mut Diagnostics) {
        let state = self.state;
        let targeting = self.targeting;
        let orphans: Vec<_> = (state.objects.iter())
            .filter(|(addr, _)| !self.visited.contains(*addr) && targeting.covers_stored(addr))
            .collect();
        for (addr, stored) in orphans {
            let orphan = match self.options.goal {
                Goal::RenewOnly => {
                    self.renew(addr, stored).unwrap_or_else(|error| diagnostics.push(error));
                    continue;
                }
                Goal::Converge | Goal::Destroy => self.delete(addr, stored),
            };
            match orphan {
                Ok(object) => {
                    let depends_on = stored.depends_on.clone();
                    self.push(object, Source { depends_on, ..Source::default() });
                }
                Err(diagnostic) => diagnostics.push(diagnostic),
            }
        }
        let forgotten = |object: &&PlannedObject| matches!(object.change, Change::Forget { .. });
        let forgotten = self.plan.objects.iter().filter(forgotten);
        let imported: Vec<InstanceAddr> = forgotten.map(|object| object.addr.clone()).collect();
        self.warn_about_imported(&imported);
    }

    /// Warns that imported objects leave the state, but stay on their hosts.
    pub(super) fn warn_about_imported(&mut self, objects: &[InstanceAddr]) {
        let left = objects.iter().map(|addr| format!(" - {addr}")).collect::<Vec<_>>().join("\n");
        if !left.is_empty() {
            let detail = format!(
                "These objects were imported and may still be in use. They will be removed from \
                 the state, but their files will not be deleted:\n{left}"
            );
            let help = "Delete the files from the hosts once they are no longer used.";
            let summary = "Imported objects will not be deleted";
            self.plan.warnings.push(Diagnostic::warning(summary, detail).help(help));
        }
    }

    pub(super) fn destroy_request<'r>(
        &self,
        addr: &InstanceAddr,
        prior: &'r Value,
        leaves: Option<&'r ObservedCluster>,
        turn: Option<&'r Turn>,
    ) -> DestroyRequest<'r> {
        let is_destroy = self.options.goal == Goal::Destroy;
        let is_bootstrapping = self.clusters.get(addr).is_some_and(|cluster| cluster.is_new());
        let listed = leaves.and_then(|cluster| cluster.members.get(addr)?.listed.as_ref());
        DestroyRequest { prior, leaves, listed, turn, is_destroy, is_bootstrapping }
    }

    fn delete(&self, addr: &InstanceAddr, stored: &Stored) -> Result<PlannedObject, Diagnostic> {
        let Some(resource) = self.inputs.registry.find_resource(&addr.block.kind) else {
            let detail = format!("The state contains {addr}, whose type is not supported.");
            return Err(Diagnostic::error("Unknown resource type in the state", detail));
        };
        if addr.deposed.is_none() {
            self.may_destroy(addr)?;
        }
        let value =
            stored.record.value(resource.schema().ty()).map_err(|e| unreadable(addr, &e))?;
        let leaves = self.cluster_to_leave(addr)?;
        let leaves = leaves.as_deref();
        let (before, because) = match self.observed.objects.get(addr) {
            // An interrupted create may have left directories that only the destroy steps remove. A
            // member whose files are missing is still in the cluster's member list.
            Some(Seen::Absent)
                if !matches!(stored.status, Status::Creating | Status::Deleting)
                    && leaves.is_none() =>
            {
                (None, DeleteReason::AlreadyGone)
            }
            Some(Seen::Present(seen)) => (Some(seen.clone()), self.reason(addr)),
            _ => (Some(value), self.reason(addr)),
        };
        let turn = self.turns.get(&(addr.clone(), ChangePhase::Removal)).map(|turn| &**turn);
        let request = before.as_ref().map(|prior| self.destroy_request(addr, prior, leaves, turn));
        let steps = match &request {
            Some(request) => self.removal(addr, &**resource, request, &[])?,
            None => Vec::new(),
        };
        let had_steps = || request.is_some_and(|request| !resource.destroy(&request).is_empty());
        // A member on a lost host has no steps until its cluster is probed, but must still be
        // removed from the member list.
        if steps.is_empty()
            && resource.membership().is_none()
            && self.stays_on_host(addr)
            && had_steps()
            && let Some(before) = before
        {
            return Ok(PlannedObject::new(addr.clone(), Change::Forget { before }));
        }
        let change = Change::Delete { before, steps, because };
        Ok(PlannedObject::new(addr.clone(), change))
    }

    fn reason(&self, addr: &InstanceAddr) -> DeleteReason {
        if addr.deposed.is_some() {
            return DeleteReason::Deposed;
        }
        if self.options.goal == Goal::Destroy {
            return DeleteReason::Destroy;
        }
        match self.block(addr).map(|block| (&block.repetition, &addr.key)) {
            None => DeleteReason::NotInConfiguration,
            Some((Repetition::Single, None))
            | Some((Repetition::Count(_), Some(Key::Index(_))))
            | Some((Repetition::ForEach(_), Some(Key::Name(_)))) => DeleteReason::NoSuchInstance,
            Some(_) => DeleteReason::WrongRepetition,
        }
    }

    fn block(&self, addr: &InstanceAddr) -> Option<&Arc<Block>> {
        self.inputs.config.modules.get(&addr.module.path())?.blocks.get(&addr.block)
    }

    pub(super) fn may_destroy(&self, addr: &InstanceAddr) -> Result<(), Diagnostic> {
        match self.block(addr) {
            Some(block) if block.lifecycle.prevent_destroy => {
                let detail = format!(
                    "{addr} has lifecycle.prevent_destroy set, but the plan calls for it to be \
                     destroyed."
                );
                let diagnostic = Diagnostic::error("Instance cannot be destroyed", detail);
                Err(diagnostic.at(block.span).about(addr.to_string()).help(
                    "Set prevent_destroy to false, or revert the change that destroys the object.",
                ))
            }
            _ => Ok(()),
        }
    }
}
