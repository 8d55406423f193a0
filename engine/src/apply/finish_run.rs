//! Finishes a run by updating the parts of the state that do not belong to a single change.

use std::collections::HashSet;

use super::stored::output_store_error;
use super::{Coordinator, Stop};
use crate::addr::ModulePath;
use crate::config_graph::Node;
use crate::plan::{Action, Extent, Goal, Job, Plan};
use crate::quorum::MemberChangeKind;
use crate::state::{Entry, Record, Stored, StoredOutput};
use crate::value::{Text, Type};

impl Coordinator<'_> {
    pub(super) fn finish(&mut self) {
        self.outcome.interrupted = *self.run.stop.borrow() != Stop::Run;
        let aborted = self.in_flight.iter().map(|(index, (job, _))| self.target(*job, *index));
        self.outcome.in_flight = aborted.collect();
        for job in std::mem::take(&mut self.ready) {
            if let Some(index) = self.index_of(job) {
                self.outcome.skipped.push((self.target(job, index), None));
            }
        }
        self.refresh_dependencies();
        self.record_machines();
        self.record_convergence();
        self.prune_unfinished_restores();
        self.prune_checkpoints();
        // A renewal runs without the configuration, so it declares no outputs.
        if self.plan.options.goal != Goal::RenewOnly {
            self.record_outputs();
        }
        let saved = match self.flush() {
            true => self.state.fold(),
            // The journal write failed, but the state file may still be writable.
            false => self.state.save(&self.entries),
        };
        if let Err(error) = saved {
            self.outcome.store_error.get_or_insert(error);
        }
    }

    /// Records that an upgrade of Quorate no longer explains any change.
    fn record_convergence(&mut self) {
        let Plan { options, unreached, upgraded_from, .. } = &self.plan;
        let is_whole =
            options.goal == Goal::Converge && options.extent == Extent::All && unreached.is_empty();
        if upgraded_from.is_some() && is_whole && self.outcome.is_complete() {
            self.entries.push(Entry::Converged);
        }
    }

    fn record_machines(&mut self) {
        let machines = &self.plan.machines;
        if *machines != self.state.state().machines {
            self.entries.push(Entry::Machines { machines: machines.clone() });
        }
    }

    /// Removes the record of an unfinished restore whose cluster is neither in the state nor, as
    /// a plan of everything has shown, in the configuration.
    fn prune_unfinished_restores(&mut self) {
        let is_whole = self.plan.options == Goal::Converge.into() && self.plan.unreached.is_empty();
        if !is_whole && self.plan.options.goal != Goal::Destroy {
            return;
        }
        let state = self.state.state();
        for record in &state.clusters {
            let Some(restore) = record.unfinished_restore() else { continue };
            if state.members_of(record, &self.run.inputs.registry).is_empty() {
                self.entries.push(Entry::ClusterGone { id: restore.cluster_id.clone() });
            }
        }
    }

    /// Ends a rolling restart that stopped at a member which has now been rebuilt or removed.
    fn prune_checkpoints(&mut self) {
        let stages = self.plan.rollouts.iter().flat_map(|rollout| &rollout.stages);
        let left = stages.filter(|of| of.change.kind != MemberChangeKind::Restart);
        let left = Vec::from_iter(left.map(|stage| &stage.change.member));
        let ended = self.state.state().maintenance.iter().filter(|(_, work)| {
            let mut begun = work.checkpoint.iter().flat_map(|of| of.previous.keys());
            self.outcome.is_complete() && begun.any(|member| left.contains(&member))
        });
        let entry =
            |(name, _): (&Text, _)| Entry::Maintenance { operation: name.clone(), work: None };
        self.entries.extend(ended.map(entry));
    }

    /// Updates the recorded dependencies of unchanged objects, whose expressions may now refer to
    /// different blocks. Dependencies determine the destroy order.
    fn refresh_dependencies(&mut self) {
        for (object, source) in self.plan.objects.iter().zip(&self.sources) {
            let is_unchanged = object.change.action() == Action::NoOp && source.instance.is_some();
            let stored = self.state.state().objects.get(&object.addr).filter(|_| is_unchanged);
            if let Some(stored) = stored.filter(|stored| stored.depends_on != source.depends_on) {
                let stored = Stored { depends_on: source.depends_on.clone(), ..stored.clone() };
                let (addr, object) = (object.addr.clone(), Box::new(stored));
                self.entries.push(Entry::Became { addr, object });
            }
        }
    }

    /// Records the outputs that are known now. Outputs that are unknown or depend on a failed
    /// change keep their old values.
    fn record_outputs(&mut self) {
        let root = ModulePath::default();
        let stored = &self.state.state().outputs;
        let mut outputs = stored.clone();
        let declared = self.run.inputs.config.modules.get(&root).map(|m| &m.outputs);
        outputs.retain(|name, _| declared.is_some_and(|declared| declared.contains_key(name)));
        let all = self.plan.options == Goal::Destroy.into();
        if all && self.outcome.is_complete() {
            outputs.clear();
        }
        let unresolved = self.unresolved_values();
        for (name, output) in declared.into_iter().flatten() {
            let node = self.run.config_graph.find(&Node::Output(root.clone(), name.clone()));
            let node = node.filter(|node| !unresolved.contains(node));
            let value = node.and_then(|node| self.evaluator.tables.value(node, 0));
            let Some(value) = value.filter(|value| value.is_wholly_known()) else { continue };
            if value.is_null() {
                drop(outputs.remove(name));
                continue;
            }
            self.outcome.outputs.insert(name.to_string(), value.clone());
            // A secret is sealed again only if it has changed.
            let old = stored.get(name);
            let old = old.and_then(|old| old.record.value_like(&Type::Any, Some(value)).ok());
            if old.as_ref() == Some(value) {
                continue;
            }
            let sensitive = output.sensitive;
            match Record::new(value, &Type::Any, &*self.run.env) {
                Ok(record) => {
                    drop(outputs.insert(name.clone(), StoredOutput { record, sensitive }))
                }
                Err(error) => self.outcome.output_errors.push(output_store_error(name, &error)),
            }
        }
        if outputs != *stored {
            self.entries.push(Entry::Outputs { outputs });
        }
    }

    /// Returns the root module values that depend on failed or skipped changes.
    fn unresolved_values(&self) -> HashSet<usize> {
        let unresolved =
            (0..self.blocked.len()).filter(|job| self.blocked[*job] || self.waits[*job] > 0);
        let values = unresolved.filter_map(|job| match *self.schedule.graph.get(job) {
            Job::Value(node, 0) => Some(node),
            _ => None,
        });
        values.collect()
    }
}
