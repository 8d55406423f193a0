//! Limits the configuration as a whole. Blocks and expressions that are each within their limits
//! still multiply each other, as when a module with `count` has a resource with `count`.
//!
//! docs/reference/limits.md states these limits.

use std::cell::Cell;

use crate::config::Config;
use crate::config_graph::{Node, span_of};
use crate::diag::Diagnostic;
use crate::eval::Work;

/// The most instances of all blocks, counting variables, locals and outputs once in each instance
/// of their module.
const MAX_INSTANCES: usize = 1_000_000;

/// The most work in all expressions, which is four times that of a single one.
const MAX_WORK: Work = Work { iterations: 16 << 20, elements: 400_000_000 };

/// What an evaluation has done so far.
#[derive(Default)]
pub(super) struct Totals {
    instances: usize,
    work: Cell<Work>,
}

/// The limit that a configuration exceeds.
#[derive(Clone, Copy, Debug)]
pub(super) enum Exceeded {
    Instances,
    Iterations,
    Elements,
}

impl Totals {
    pub fn add_instances(&mut self, count: usize) -> Result<(), Exceeded> {
        self.instances += count;
        self.check()
    }

    pub fn add_work(&self, more: Work) {
        self.work.update(|work| Work {
            iterations: work.iterations.saturating_add(more.iterations),
            elements: work.elements.saturating_add(more.elements),
        });
    }

    pub fn check(&self) -> Result<(), Exceeded> {
        if self.instances > MAX_INSTANCES {
            return Err(Exceeded::Instances);
        }
        if self.work.get().iterations > MAX_WORK.iterations {
            return Err(Exceeded::Iterations);
        }
        if self.work.get().elements > MAX_WORK.elements {
            return Err(Exceeded::Elements);
        }
        Ok(())
    }
}

impl Exceeded {
    /// Returns the error for the node at which the evaluation has stopped.
    pub fn diagnostic(self, config: &Config, node: &Node) -> Diagnostic {
        let excess = match self {
            Exceeded::Instances => format!("has more than {MAX_INSTANCES} instances"),
            Exceeded::Iterations => {
                format!("needs more than {} loop iterations", MAX_WORK.iterations)
            }
            Exceeded::Elements => {
                format!("has functions that process more than {} elements", MAX_WORK.elements)
            }
        };
        let help = match self {
            Exceeded::Instances => {
                "Check `count` and `for_each` here and in the calls of this module, because they \
                 multiply. If they are right, split the configuration into several directories."
            }
            Exceeded::Iterations | Exceeded::Elements => {
                "A block's expressions are evaluated for each of its instances. Compute what is \
                 the same for all instances once, in a local value."
            }
        };
        let detail = format!("With {node}, the configuration {excess}.");
        Diagnostic::error("Configuration too large", detail).at(span_of(config, node)).help(help)
    }
}
