//! Finishes a run by updating the parts of the state that do not belong to a single change.

use std::collections::HashSet;

use super::Coordinator;
use super::stored::output_store_error;
use crate::addr::ModulePath;
use crate::config_graph::Node;
use crate::plan::{Action, Job, Plan};
use crate::quorum::MemberChangeKind;
use crate::scope::{Extent, Goal};
use crate::state::{Entry, Record, Stored, StoredOutput};
use crate::value::{Text, Type, Value};

/// The index of the root module among the evaluator's module instances.
const ROOT_MODULE: usize = 0;

impl Coordinator<'_> {
    /// Completes the outcome and saves the state. Also runs after a failure or an interrupt, so
    /// that the changes that did finish are kept.
    pub(super) fn finish(&mut self) {
        self.outcome.interrupted = self.is_interrupted();
        let aborted =
            self.in_flight.iter().map(|(index, change)| self.job_addr(change.job, *index));
        self.outcome.in_flight = aborted.collect();
        // These jobs could have started, so no failed dependency is to blame.
        for job in std::mem::take(&mut self.ready) {
            if let Some(index) = self.index_of(job) {
                self.outcome.skipped.push((self.job_addr(job, index), None));
            }
        }
        self.skip_waiting_jobs();
        self.refresh_dependencies();
        self.record_machines();
        self.record_convergence();
        self.prune_unfinished_restores();
        self.prune_checkpoints();
        // A renewal runs without the configuration, so it declares no outputs.
        if self.plan.options.goal != Goal::RenewOnly {
            self.record_outputs();
        }
        let saved = if self.flush() {
            self.state.fold()
        } else {
            // The journal write failed, but the state file may still be writable.
            self.state.save(&self.entries)
        };
        if let Err(error) = saved {
            self.outcome.store_error.get_or_insert(error);
        }
    }

    /// Reports the changes whose turn had not come when the run was stopped. The advised command
    /// repeats `-replace` only for the objects that the outcome lists.
    fn skip_waiting_jobs(&mut self) {
        let skipped = self.outcome.skipped.iter().map(|(addr, _)| addr);
        let mut listed: HashSet<_> = skipped.chain(&self.outcome.in_flight).cloned().collect();
        for job in 0..self.blocked.len() {
            let Some(index) = self.index_of(job) else { continue };
            let is_waiting = self.pending_dependencies[job] > 0 && !self.blocked[job];
            if !is_waiting || !self.is_skipped_change(job, index) {
                continue;
            }
            let addr = self.job_addr(job, index);
            if listed.insert(addr.clone()) {
                self.outcome.skipped.push((addr, None));
            }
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
        if !self.outcome.is_complete() {
            return;
        }
        let stages = self.plan.rollouts.iter().flat_map(|rollout| &rollout.stages);
        let joined_or_left: Vec<&Text> = stages
            .filter(|stage| stage.change.kind != MemberChangeKind::Restart)
            .map(|stage| &stage.change.member)
            .collect();
        // The record would otherwise outlive the repair, and apply to a new member of that name.
        for (operation, work) in &self.state.state().maintenance {
            let Some(checkpoint) = &work.checkpoint else { continue };
            if checkpoint.previous.keys().any(|member| joined_or_left.contains(&member)) {
                self.entries.push(Entry::Maintenance { operation: operation.clone(), work: None });
            }
        }
    }

    /// Updates the recorded dependencies of unchanged objects, whose expressions may now refer to
    /// different blocks. Dependencies determine the destroy order.
    fn refresh_dependencies(&mut self) {
        for (object, source) in self.plan.objects.iter().zip(&self.sources) {
            let is_unchanged = object.change.action() == Action::NoOp && source.instance.is_some();
            if !is_unchanged {
                continue;
            }
            let Some(stored) = self.state.state().objects.get(&object.addr) else { continue };
            if stored.depends_on != source.depends_on {
                let updated = Stored { depends_on: source.depends_on.clone(), ..stored.clone() };
                self.entries
                    .push(Entry::Became { addr: object.addr.clone(), object: Box::new(updated) });
            }
        }
    }

    /// Records the outputs that are known now. Outputs that are unknown or depend on a failed
    /// change keep their old values.
    fn record_outputs(&mut self) {
        let recorded = &self.state.state().outputs;
        let root_module = self.run.inputs.config.modules.get(&ModulePath::default());
        let declared = root_module.map(|module| &module.outputs);
        let mut outputs = recorded.clone();
        outputs.retain(|name, _| declared.is_some_and(|declared| declared.contains_key(name)));
        let destroys_everything = self.plan.options == Goal::Destroy.into();
        // After `destroy`, the outputs are still declared, but describe objects that no longer
        // exist.
        if destroys_everything && self.outcome.is_complete() {
            outputs.clear();
        }
        let unresolved = self.unresolved_values();
        for (name, output) in declared.into_iter().flatten() {
            let Some(value) = self.known_output(name, &unresolved) else { continue };
            if value.is_null() {
                outputs.remove(name);
                continue;
            }
            self.outcome.outputs.insert(name.to_string(), value.clone());
            // A secret is sealed again only if it has changed.
            if recorded.get(name).is_some_and(|recorded| has_value(recorded, &value)) {
                continue;
            }
            match Record::new(&value, &Type::Any, &*self.run.env) {
                Ok(record) => {
                    outputs
                        .insert(name.clone(), StoredOutput { record, sensitive: output.sensitive });
                }
                Err(error) => self.outcome.output_errors.push(output_store_error(name, &error)),
            }
        }
        if outputs != *recorded {
            self.entries.push(Entry::Outputs { outputs });
        }
    }

    /// Returns the value of a root output if it is final. An `unresolved` output still has its
    /// planned value, which describes a change that was not made.
    fn known_output(&self, name: &Text, unresolved: &HashSet<usize>) -> Option<Value> {
        let node =
            self.run.config_graph.find(&Node::Output(ModulePath::default(), name.clone()))?;
        if unresolved.contains(&node) {
            return None;
        }
        let value = self.evaluator.tables.value(node, ROOT_MODULE)?;
        value.is_wholly_known().then(|| value.clone())
    }

    /// Returns the root module values that depend on failed or skipped changes.
    fn unresolved_values(&self) -> HashSet<usize> {
        let mut nodes = HashSet::new();
        for job in 0..self.blocked.len() {
            let never_ran = self.blocked[job] || self.pending_dependencies[job] > 0;
            if never_ran && let Job::Value(node, ROOT_MODULE) = *self.schedule.graph.get(job) {
                nodes.insert(node);
            }
        }
        nodes
    }
}

fn has_value(output: &StoredOutput, value: &Value) -> bool {
    output.record.value_like(&Type::Any, Some(value)).is_ok_and(|recorded| recorded == *value)
}
