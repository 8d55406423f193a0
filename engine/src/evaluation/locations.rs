//! Finds the source location where the user can fix an error.
//!
//! Users cannot edit a built-in module, so errors inside one are reported at the arguments of the
//! user's module call.

use std::collections::{BTreeMap, BTreeSet};

use crate::addr::{ConfigAddr, ModulePath};
use crate::config::{Block, Call, Config, Repetition};
use crate::config_graph::{Node, span_of};
use crate::diag::Diagnostic;
use crate::source::Span;
use crate::syntax::{Expr, references};
use crate::value::Text;

/// The source locations for diagnostics about a block.
#[derive(Debug)]
pub struct Locations {
    /// The block address.
    pub addr: ConfigAddr,
    /// The header of the block, or of the module call that it comes from. `None` for an object that
    /// exists only in the state.
    pub header: Option<Span>,
    attrs: BTreeMap<Text, Span>,
    /// The names that the user has set: in the call of a built-in module, or else in the block.
    inputs: BTreeSet<Text>,
    in_builtin_module: bool,
}

impl Locations {
    /// Returns empty locations, for a block that is not in the configuration.
    pub(crate) fn none(addr: ConfigAddr) -> Locations {
        Locations {
            addr,
            header: None,
            attrs: BTreeMap::new(),
            inputs: BTreeSet::new(),
            in_builtin_module: false,
        }
    }

    pub(super) fn of(config: &Config, module: &ModulePath, block: &Block) -> Locations {
        let caller = caller(config, module);
        let place = |expr: &Expr| match caller {
            None => expr.span(),
            Some(caller) => argument(config, caller, &block.repetition, (expr, module)),
        };
        let attrs = block.attrs.iter().map(|(name, (_, expr))| (name.clone(), place(expr)));
        Locations {
            addr: ConfigAddr { module: module.clone(), block: block.addr.clone() },
            header: Some(caller.map_or(block.span, |(_, call)| call.span)),
            attrs: attrs.collect(),
            inputs: caller
                .map_or(&block.attrs, |(_, call)| &call.arguments)
                .keys()
                .cloned()
                .collect(),
            in_builtin_module: caller.is_some(),
        }
    }

    /// Returns the location that sets an attribute, or `None` if it is unset.
    pub fn attr(&self, name: &str) -> Option<Span> {
        self.attrs.get(name).copied()
    }

    /// Returns true if the user has set an input of this name for the block.
    pub(super) fn has_input(&self, name: &str) -> bool {
        self.inputs.contains(name)
    }

    /// Returns true for an argument of a built-in module. Several attributes may derive from one
    /// argument, so the same mistake can be detected more than once.
    pub(super) fn is_argument(&self, place: Span) -> bool {
        self.in_builtin_module
            && Some(place) != self.header
            && self.attrs.values().any(|attr| *attr == place)
    }
}

/// Points an error from a built-in module at the user's `module` block: at the argument that caused
/// the error, if there is one.
pub(super) fn relocate_to_caller(config: &Config, node: &Node, problem: Diagnostic) -> Diagnostic {
    match problem.span.and_then(|span| span_in_caller(config, node, span)) {
        Some(span) => Diagnostic { span: Some(span), context: None, ..problem },
        None => problem,
    }
}

/// Returns the part of the user's `module` block that `span`, which is in `node`, derives from.
fn span_in_caller(config: &Config, node: &Node, span: Span) -> Option<Span> {
    let (depth, call) = caller(config, node.module())?;
    if span_of(config, node) == Some(span) {
        return Some(call.span);
    }
    let (module, repetition, expressions) = expressions(config, node)?;
    let is_around = |expr: &&Expr| {
        let whole = expr.span();
        whole.source == span.source && whole.start <= span.start && span.end <= whole.end
    };
    let expr = expressions.into_iter().find(is_around)?;
    Some(argument(config, (depth, call), repetition, (expr, &module)))
}

/// Returns a node's expressions, the module that contains them, and their `count` or `for_each`.
fn expressions<'c>(
    config: &'c Config,
    node: &Node,
) -> Option<(ModulePath, &'c Repetition, Vec<&'c Expr>)> {
    let path = node.module();
    let single = &Repetition::Single;
    let declared = config.modules.get(path)?;
    let here = |expressions| (path.clone(), single, expressions);
    Some(match node {
        Node::Variable(_, name) => {
            let (argument, caller) = config.argument(name, path)?;
            (caller, single, vec![argument])
        }
        Node::Local(_, name) => here(vec![&declared.locals.get(name)?.value]),
        Node::Output(_, name) => here(vec![&declared.outputs.get(name)?.value]),
        Node::Call(_, name) => here(repeated(&declared.calls.get(name)?.repetition).collect()),
        Node::Block(_, addr) => {
            let block = declared.blocks.get(addr)?;
            let attrs = block.attrs.values().map(|(_, expr)| expr);
            let expressions = repeated(&block.repetition).chain(attrs).collect();
            (path.clone(), &block.repetition, expressions)
        }
        Node::Done(_) => return None,
    })
}

fn repeated(repetition: &Repetition) -> impl Iterator<Item = &Expr> {
    match repetition {
        Repetition::Single => None,
        Repetition::Count(expr) | Repetition::ForEach(expr) => Some(expr),
    }
    .into_iter()
}

/// Returns the call argument that an expression in the called module derives from. If there are
/// several, returns the header of the call, because any of them may be wrong.
fn argument(
    config: &Config,
    (depth, call): (usize, &Call),
    repetition: &Repetition,
    (expr, module): (&Expr, &ModulePath),
) -> Span {
    let tracer =
        ArgumentTracer { config, repetition, depth, seen: BTreeSet::new(), found: Vec::new() };
    if let [only] = tracer.trace(expr, module)[..] { only } else { call.span }
}

/// Returns the user's call of the built-in module that contains `module`, and the depth of the
/// calling module.
pub(crate) fn caller<'c>(config: &'c Config, module: &ModulePath) -> Option<(usize, &'c Call)> {
    module.0.iter().enumerate().find_map(|(depth, name)| {
        let parent = ModulePath(module.0[..depth].to_vec());
        let call = config.modules.get(&parent)?.calls.get(name)?;
        call.is_builtin().then_some((depth, &**call))
    })
}

/// Traces an expression in a built-in module back to the caller's arguments.
struct ArgumentTracer<'c> {
    config: &'c Config,
    repetition: &'c Repetition,
    depth: usize,
    seen: BTreeSet<Span>,
    found: Vec<Span>,
}

impl ArgumentTracer<'_> {
    fn trace(mut self, expr: &Expr, module: &ModulePath) -> Vec<Span> {
        self.follow(expr, module);
        // `each` only selects among values, so trace `for_each` only if no argument was found.
        if let Repetition::ForEach(entries) = self.repetition
            && self.found.is_empty()
            && references(expr).iter().any(|reference| &*reference.root == "each")
        {
            self.follow(entries, module);
        }
        self.found
    }

    fn follow(&mut self, expr: &Expr, module: &ModulePath) {
        if !self.seen.insert(expr.span()) {
            return;
        }
        if module.0.len() <= self.depth {
            return match forwarded_argument(self.config, expr, module) {
                Some((argument, caller)) => self.follow(argument, &caller),
                None => self.found.push(expr.span()),
            };
        }
        for reference in references(expr).iter().filter(|reference| &*reference.root != "module") {
            if let Some((expr, module)) = self.config.definition(reference, module) {
                self.follow(expr, &module);
            }
        }
    }
}

/// Returns the caller's argument if an expression only passes on a variable, as `var.extra_args`
/// does in a module that several clusters share. The value was written there.
fn forwarded_argument<'c>(
    config: &'c Config,
    expr: &Expr,
    module: &ModulePath,
) -> Option<(&'c Expr, ModulePath)> {
    let references = references(expr);
    let [reference] = &references[..] else { return None };
    if &*reference.root != "var" || reference.span != expr.span() {
        return None;
    }
    config.definition(reference, module)
}
