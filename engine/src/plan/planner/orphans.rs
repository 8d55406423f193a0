//! Plans the removal of objects that are in the state but not in the configuration.

use std::sync::Arc;

use super::{Planner, Source, unreadable};
use crate::addr::{InstanceAddr, Key};
use crate::config::{Block, Repetition};
use crate::diag::{Diagnostic, Diagnostics};
use crate::plan::{Change, DeleteReason, PlannedObject};
use crate::provider::{DestroyRequest, Seen};
use crate::quorum::{ChangePhase, ObservedCluster, Turn};
use crate::scope::Goal;
use crate::state::{Status, Stored};
use crate::value::Value;

impl Planner<'_> {
    /// Plans the stored objects that the plan covers, but that were not planned as declared
    /// objects.
    ///
    /// In a normal plan, the configuration has dropped them, and they are removed. `destroy` and
    /// `-renew-only` plan no declared objects, so every stored object arrives here, to be removed
    /// or to be renewed if it is due.
    pub(super) fn plan_orphans(&mut self, diagnostics: &mut Diagnostics) {
        let state = self.state;
        for (addr, stored) in &state.objects {
            if self.visited.contains(addr) || !self.targeting.covers_stored(addr) {
                continue;
            }
            // A renewal runs without the configuration, so it cannot tell orphans from other
            // objects, and deletes nothing.
            if self.options.goal == Goal::RenewOnly {
                if let Err(error) = self.renew(addr, stored) {
                    diagnostics.push(error);
                }
                continue;
            }
            match self.delete(addr, stored) {
                Ok(object) => {
                    let depends_on = stored.depends_on.clone();
                    self.push(object, Source { depends_on, ..Source::default() });
                }
                Err(error) => diagnostics.push(error),
            }
        }
        // So far, only `delete` has forgotten objects, and only imported ones.
        let is_forgotten = |object: &&PlannedObject| matches!(object.change, Change::Forget { .. });
        let forgotten = self.plan.objects.iter().filter(is_forgotten);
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

    /// Plans the removal of one object. An imported object that stays on its host is forgotten.
    fn delete(&self, addr: &InstanceAddr, stored: &Stored) -> Result<PlannedObject, Diagnostic> {
        let Some(resource) = self.inputs.registry.find_resource(&addr.block.kind) else {
            let detail = format!("The state contains {addr}, whose type is not supported.");
            return Err(Diagnostic::error("Unknown resource type in the state", detail));
        };
        // `prevent_destroy` protects the current object, not one that was already replaced.
        if addr.deposed.is_none() {
            self.may_destroy(addr)?;
        }
        let recorded = stored
            .record
            .value(resource.schema().ty())
            .map_err(|error| unreadable(addr, &error))?;
        let cluster_to_leave = self.cluster_to_leave(addr)?;
        // An interrupted run may have left directories that only the destroy steps remove. A
        // member whose files are missing is still in the cluster's member list.
        let was_interrupted = matches!(stored.status, Status::Creating | Status::Deleting);
        let may_have_remains = was_interrupted || cluster_to_leave.is_some();
        let before = match self.observed.objects.get(addr) {
            Some(Seen::Absent) if !may_have_remains => {
                let because = DeleteReason::AlreadyGone;
                let change = Change::Delete { before: None, steps: Vec::new(), because };
                return Ok(PlannedObject::new(addr.clone(), change));
            }
            Some(Seen::Present(seen)) => seen.clone(),
            Some(Seen::Absent) | None => recorded,
        };
        let turn = self.turns.get(&(addr.clone(), ChangePhase::Removal)).map(Arc::as_ref);
        let request = self.destroy_request(addr, &before, cluster_to_leave.as_deref(), turn);
        let steps = self.removal(addr, &**resource, &request, &[])?;
        let leaves_files_behind =
            steps.is_empty() && self.stays_on_host(addr) && !resource.destroy(&request).is_empty();
        // A member on a lost host may have no steps, but it does not go on without Quorate.
        let is_member = resource.membership().is_some();
        let change = if leaves_files_behind && !is_member {
            Change::Forget { before }
        } else {
            Change::Delete { before: Some(before), steps, because: self.delete_reason(addr) }
        };
        Ok(PlannedObject::new(addr.clone(), change))
    }

    pub(super) fn delete_reason(&self, addr: &InstanceAddr) -> DeleteReason {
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

    /// Refuses to destroy an object whose block has `prevent_destroy`.
    pub(super) fn may_destroy(&self, addr: &InstanceAddr) -> Result<(), Diagnostic> {
        let Some(block) = self.block(addr) else { return Ok(()) };
        if !block.lifecycle.prevent_destroy {
            return Ok(());
        }
        let detail = format!(
            "{addr} has lifecycle.prevent_destroy set, but the plan calls for it to be destroyed."
        );
        let help = "Set prevent_destroy to false, or revert the change that destroys the object.";
        let error = Diagnostic::error("Instance cannot be destroyed", detail);
        Err(error.at(block.span).about(addr.to_string()).help(help))
    }
}
