//! Decides which results of an earlier evaluation are still valid.
//!
//! One plan evaluates the configuration several times: once for each wave of observations, and then
//! to decide the changes. Most of the configuration does not depend on what a wave has read.
//!
//! The result of an expression depends only on the values that it refers to. So a node keeps its
//! earlier result if every node that it refers to has the same value as before. That compares
//! values, and makes no assumption about the stages, so no value can leak from one stage into the
//! next. The value of a resource or data source is never reused, only its configuration: each stage
//! has its own [`InstanceHandler`](super::InstanceHandler), which is asked about every instance.
//!
//! The references are those of the syntax, and not those that an evaluation has recorded. The
//! latter omit a failed lookup, such as `try(a.b["new"], null)`, which may succeed the next time.

use std::sync::Arc;

use super::Configured;
use super::tables::{InstanceRef, NodeRef, Tables};
use crate::config_graph::{ConfigGraph, Node};
use crate::diag::Diagnostic;
use crate::value::Value;

/// The results of an earlier evaluation of the same [`Inputs`](super::Inputs).
pub(super) struct EarlierResults<'a> {
    graph: &'a ConfigGraph,
    tables: &'a Tables,
    /// For each node that has been visited, whether its value differs from the earlier one.
    has_changed: Vec<bool>,
}

/// Whether the earlier results apply to the nodes that follow.
#[derive(PartialEq)]
pub(super) enum Comparison {
    Comparable,
    /// A module call has other instances, so the indices in the two tables no longer correspond.
    OtherModules,
}

impl<'a> EarlierResults<'a> {
    pub fn new(graph: &'a ConfigGraph, tables: &'a Tables) -> EarlierResults<'a> {
        EarlierResults { graph, tables, has_changed: vec![false; graph.nodes.len()] }
    }

    /// Returns the error with which the earlier evaluation has stopped, if it has.
    pub fn refusal(&self) -> Option<Arc<Diagnostic>> {
        self.tables.refusal.clone()
    }

    /// Returns the value of a variable, local or output and what it refers to, if still valid.
    pub fn value(&self, node: usize, module: usize) -> Option<(Value, Vec<NodeRef>)> {
        if !self.is_valid(node) {
            return None;
        }
        let value = self.tables.value(node, module)?;
        Some((value.clone(), self.tables.deps(NodeRef::Value(node, module)).to_vec()))
    }

    /// Returns the configuration of an instance and what it refers to, if still valid.
    pub fn configured(&self, place: InstanceRef) -> Option<(Configured, Vec<NodeRef>)> {
        if !self.is_valid(place.node) {
            return None;
        }
        let configured = self.tables.configured(place)?;
        Some((configured.clone(), self.tables.deps(NodeRef::Instance(place)).to_vec()))
    }

    fn is_valid(&self, node: usize) -> bool {
        // The tables hold no diagnostics, and the earlier evaluation may have dropped them.
        if self.tables.has_diagnostics(node) {
            return false;
        }
        !self.graph.graph.dependencies(node).any(|dependency| self.has_changed[dependency])
    }

    /// Compares the new results of a node with the earlier ones. Its dependents follow it in the
    /// order of evaluation.
    pub fn compare(&mut self, node: usize, new: &Tables) -> Comparison {
        if let Node::Call(caller, name) = &self.graph.nodes[node]
            && !new.has_same_modules(self.tables, &caller.child(name.clone()))
        {
            return Comparison::OtherModules;
        }
        self.has_changed[node] = !new.has_same_values(self.tables, node);
        Comparison::Comparable
    }
}

#[cfg(test)]
mod tests;
