//! Evaluates the configuration: every value, and every instance of every block.
//!
//! Validation, collecting the queries for hosts, and planning all use the same traversal in
//! dependency order, each with its own [`InstanceHandler`]. During apply, individual nodes are
//! re-evaluated.
//!
//! Each stage visits the whole configuration again, but evaluates only the expressions whose
//! operands have changed since the stage before it. `reuse` explains why that is safe.
//!
//! References determine the order of work, so module authors do not number their steps. They are
//! recorded during evaluation, so that `x[each.key]` depends on one instance although the syntax
//! only names the block.

mod body;
pub mod console;
mod expansion;
mod import;
mod locations;
mod reuse;
mod scope;
mod tables;
mod totals;
pub mod validate;
mod value_budget;
mod variable;

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::addr::{InstanceAddr, ModulePath};
use crate::config::{Block, Config, Repetition};
use crate::config_graph::{ConfigGraph, Node};
use crate::context::Files;
use crate::diag::{Diagnostic, Diagnostics, Reported, Severity};
use crate::eval::evaluate;
use crate::provider::Registry;
use crate::source::Span;
use crate::value::{Text, Type, UnknownCause, Value};
use reuse::{Comparison, EarlierResults};
use tables::Expansion;
use totals::{Exceeded, Totals};
use value_budget::{Refusal, ValueBudget};

pub use body::Configured;
pub use import::ImportRequest;
pub use locations::Locations;
pub(crate) use locations::caller;
pub use tables::{InstanceRef, Instances, ModuleAt, NodeRef, Shape, Tables};

/// The inputs of an evaluation. Evaluation is deterministic given these.
#[derive(Clone)]
pub struct Inputs {
    /// The configuration.
    pub config: Arc<Config>,
    /// Values of the root module's variables, complete and converted.
    pub variables: BTreeMap<Text, Value>,
    /// The available resource and data source types.
    pub registry: Registry,
    /// The files that `file()` reads.
    pub files: Arc<dyn Files>,
    /// The time of the plan, as a Unix timestamp.
    pub now: i64,
}

/// How an evaluation handles errors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvalMode {
    /// Reports every error. An unknown `count` or `for_each` is an error.
    Strict,
    /// Errors become unknown values. A later strict evaluation reports them.
    Lenient,
    /// Reports every error that does not depend on plan-time values. If the instances of a block or
    /// module call are unknown, a single placeholder instance represents all of them.
    Types,
}

/// The block instance that is being evaluated.
#[derive(Debug)]
pub struct InstanceAt<'a> {
    /// The instance address.
    pub addr: InstanceAddr,
    /// The instance's position in the tables.
    pub place: InstanceRef,
    /// The block that declares the instance.
    pub block: &'a Block,
    /// Whether a dependency of the instance has a pending change.
    pub pending: bool,
    /// The import ID, if an `import` block targets the instance.
    pub import_id: Option<&'a Text>,
}

/// Decides the value of each instance during an evaluation.
pub trait InstanceHandler {
    /// Returns the value that other expressions see for a resource or data source, and whether it
    /// has a pending change or a deferred read.
    fn decide(
        &mut self,
        at: &InstanceAt<'_>,
        configured: &Configured,
        diagnostics: &mut Diagnostics,
    ) -> Result<(Value, bool), Reported>;
}

/// The instances of a block or call in one instance of its module.
struct Expanded {
    module: usize,
    expansion: Expansion,
    /// What `count` or `for_each` refers to.
    deps: Vec<NodeRef>,
}

/// Evaluates a configuration.
pub struct Evaluator<'a> {
    /// The inputs of the evaluation.
    pub inputs: &'a Inputs,
    /// The dependency graph of the configuration.
    pub graph: &'a ConfigGraph,
    /// The results so far.
    pub tables: Tables,
    /// Nodes whose errors are ignored, because the plan does not cover them.
    pub(crate) errors_ignored: Option<Vec<bool>>,
    earlier: Option<EarlierResults<'a>>,
    budget: ValueBudget,
    totals: Totals,
    mode: EvalMode,
    /// The block of each block node.
    blocks: Vec<Option<&'a Block>>,
    /// The source locations of each block, computed lazily.
    places: Vec<OnceCell<Arc<Locations>>>,
    /// The errors that were reported for arguments of built-in modules.
    reported: BTreeMap<Span, String>,
}

impl<'a> Evaluator<'a> {
    /// Creates an evaluator with empty tables.
    pub fn new(inputs: &'a Inputs, graph: &'a ConfigGraph, mode: EvalMode) -> Self {
        let modules = &inputs.config.modules;
        // Each block is needed several times, so it is looked up only once.
        let block = |node: &Node| match node {
            Node::Block(path, addr) => modules.get(path)?.blocks.get(addr).map(|block| &**block),
            _ => None,
        };
        Evaluator {
            inputs,
            graph,
            tables: Tables::new(graph),
            errors_ignored: None,
            earlier: None,
            budget: ValueBudget::default(),
            totals: Totals::default(),
            mode,
            blocks: graph.nodes.iter().map(block).collect(),
            places: vec![OnceCell::new(); graph.nodes.len()],
            reported: BTreeMap::new(),
        }
    }

    /// Lets [`Evaluator::run`] skip the expressions whose operands are the same as in `earlier`.
    /// Those tables must come from the same inputs, and neither evaluation may be in
    /// [`EvalMode::Types`], which has placeholders in place of instances.
    pub(crate) fn reusing(self, earlier: Option<&'a Tables>) -> Self {
        let earlier = earlier.map(|tables| EarlierResults::new(self.graph, tables));
        Evaluator { earlier, ..self }
    }

    /// Creates an evaluator that continues from the results of a finished evaluation.
    pub(crate) fn resume(inputs: &'a Inputs, graph: &'a ConfigGraph, tables: Tables) -> Self {
        Evaluator { tables, ..Evaluator::new(inputs, graph, EvalMode::Strict) }
    }

    fn mode_of(&self, node: usize) -> EvalMode {
        match &self.errors_ignored {
            Some(nodes) if nodes[node] => EvalMode::Lenient,
            _ => self.mode,
        }
    }

    /// Evaluates everything in dependency order, or stops if the configuration is too large.
    pub fn run(&mut self, handler: &mut dyn InstanceHandler, diagnostics: &mut Diagnostics) {
        let Err(refusal) = self.visit_all(handler, diagnostics) else { return };
        // Even a node whose errors are ignored reports this, because all later nodes are missing.
        if self.mode != EvalMode::Lenient {
            diagnostics.error(Diagnostic::clone(&refusal));
        }
        self.tables.refusal = Some(refusal);
    }

    fn visit_all(
        &mut self,
        handler: &mut dyn InstanceHandler,
        diagnostics: &mut Diagnostics,
    ) -> Result<(), Arc<Diagnostic>> {
        // The hosts were not asked about the nodes that an earlier evaluation did not reach.
        if let Some(refusal) = self.earlier.as_ref().and_then(EarlierResults::refusal) {
            return Err(refusal);
        }
        let graph = self.graph;
        for &node in &graph.order {
            if let Err(limit) = self.visit_node(node, handler, diagnostics) {
                return Err(Arc::new(limit.diagnostic(&self.inputs.config, &graph.nodes[node])));
            }
            if let Some(earlier) = &mut self.earlier
                && earlier.compare(node, &self.tables) == Comparison::OtherModules
            {
                self.earlier = None;
            }
        }
        Ok(())
    }

    /// Evaluates a node in each instance of its module.
    fn visit_node(
        &mut self,
        node: usize,
        handler: &mut dyn InstanceHandler,
        diagnostics: &mut Diagnostics,
    ) -> Result<(), Exceeded> {
        let graph_node = &self.graph.nodes[node];
        let modules = self.tables.instances_of(graph_node.module()).len();
        match graph_node {
            Node::Block(..) => {
                let Some(block) = self.blocks[node] else { return Ok(()) };
                for expanded in self.expand_all(node, &block.repetition, diagnostics)? {
                    self.visit_block(node, block, expanded, handler, diagnostics)?;
                }
            }
            Node::Call(path, name) => self.visit_call(node, path, name, diagnostics)?,
            Node::Done(_) => {
                for module in 0..modules {
                    self.tables.set(node, module, Value::NULL, Vec::new());
                }
            }
            Node::Variable(..) | Node::Local(..) | Node::Output(..) => {
                self.totals.add_instances(modules)?;
                for module in 0..modules {
                    self.visit_value(node, module, diagnostics);
                    self.totals.check()?;
                }
            }
        }
        Ok(())
    }

    /// Expands a block or call in every instance of its module. This precedes the evaluation of the
    /// first instance, so that too many instances are refused before they fill the memory.
    fn expand_all(
        &mut self,
        node: usize,
        repetition: &Repetition,
        diagnostics: &mut Diagnostics,
    ) -> Result<Vec<Expanded>, Exceeded> {
        let mut all = Vec::new();
        for module in 0..self.tables.instances_of(self.graph.nodes[node].module()).len() {
            let mut problems = Diagnostics::default();
            let (expansion, deps) = self.expand(node, module, repetition, &mut problems);
            self.report(node, problems, diagnostics);
            // A block without instances takes memory too.
            self.totals.add_instances(expansion.instances.len().max(1))?;
            all.push(Expanded { module, expansion, deps });
        }
        Ok(all)
    }

    /// Returns true if a variable was validated while its value had a pending change, so that it
    /// must be validated again.
    pub(crate) fn needs_revalidation(&self, node: usize, module: usize) -> bool {
        let Node::Variable(path, name) = &self.graph.nodes[node] else { return false };
        let Some(config) = self.inputs.config.modules.get(path) else { return false };
        let declared = config.variables.get(name);
        declared.is_some_and(|variable| !variable.validations.is_empty())
            && self.tables.is_pending(node, module)
    }

    /// Evaluates a variable, local or output of one module instance into the tables.
    pub(crate) fn visit_value(
        &mut self,
        node: usize,
        module: usize,
        diagnostics: &mut Diagnostics,
    ) {
        let mut problems = Diagnostics::default();
        let reused = self.earlier.as_ref().and_then(|earlier| earlier.value(node, module));
        let (value, deps) = match reused {
            Some((value, deps)) => (Ok(value), deps),
            None => self.value_of(node, module, &mut problems),
        };
        if !problems.is_empty() {
            self.tables.mark_diagnostics(node);
        }
        let value = value.and_then(|value| self.within_budget(node, value, &mut problems));
        if value.is_err() {
            self.tables.mark_erroneous(NodeRef::Value(node, module));
        }
        self.report(node, problems, diagnostics);
        self.tables.set(node, module, value.unwrap_or_else(|_| Value::unknown(Type::Any)), deps);
    }

    /// Charges a value against the size budget, and returns the value if it fits.
    fn within_budget(
        &mut self,
        node: usize,
        value: Value,
        diagnostics: &mut Diagnostics,
    ) -> Result<Value, Reported> {
        let Err(refusal) = self.budget.take(&value) else { return Ok(value) };
        self.tables.mark_diagnostics(node);
        match refusal {
            Refusal::AlreadyReported => Ok(Value::unknown(Type::Any)),
            Refusal::Exceeded(mut problem) => {
                let what = &self.graph.nodes[node];
                problem.detail = format!("The value of {what} is too large. {}", problem.detail);
                problem.span = crate::config_graph::span_of(&self.inputs.config, what);
                Err(diagnostics.error(problem))
            }
        }
    }

    fn value_of(
        &self,
        node: usize,
        module: usize,
        diagnostics: &mut Diagnostics,
    ) -> (Result<Value, Reported>, Vec<NodeRef>) {
        let node = &self.graph.nodes[node];
        let config = self.inputs.config.modules.get(node.module());
        let scope = self.scope(node.module(), module);
        let value = match node {
            Node::Variable(path, name) => return self.variable(path, name, module, diagnostics),
            Node::Local(_, name) => {
                let local = config.and_then(|config| config.locals.get(name));
                local.map(|local| evaluate(&local.value, &scope, diagnostics))
            }
            Node::Output(path, name) => {
                let output = config.and_then(|config| config.outputs.get(name));
                output.map(|output| variable::output(path, output, &scope, diagnostics))
            }
            _ => None,
        };
        (value.unwrap_or(Ok(Value::NULL)), scope.into_deps())
    }

    fn visit_call(
        &mut self,
        node: usize,
        path: &ModulePath,
        name: &Text,
        diagnostics: &mut Diagnostics,
    ) -> Result<(), Exceeded> {
        let Some(caller) = self.inputs.config.modules.get(path) else { return Ok(()) };
        let Some(call) = caller.calls.get(name) else { return Ok(()) };
        for expanded in self.expand_all(node, &call.repetition, diagnostics)? {
            let Expanded { module, expansion, deps } = expanded;
            if expansion.shape == Shape::Unknown {
                self.tables.mark_erroneous(NodeRef::Value(node, module));
            }
            self.tables.add_modules(path, module, name, expansion);
            self.tables.set(node, module, Value::NULL, deps);
        }
        Ok(())
    }

    fn visit_block(
        &mut self,
        node: usize,
        block: &Block,
        Expanded { module, expansion, deps: expansion_deps }: Expanded,
        handler: &mut dyn InstanceHandler,
        diagnostics: &mut Diagnostics,
    ) -> Result<(), Exceeded> {
        let path = self.graph.nodes[node].module();
        if expansion.shape == Shape::Unknown {
            self.tables.mark_erroneous(NodeRef::Block(node, module));
        }
        let keys: Vec<_> = expansion.instances.iter().map(|(key, _)| key.clone()).collect();
        self.tables.set_instances(node, module, Instances::new(expansion));
        let requests = self.requests_for(path, &block.addr);
        let outer = self.tables.instances_of(path)[module].addr.clone();
        for (index, key) in keys.into_iter().enumerate() {
            let place = InstanceRef { node, module, index };
            let addr = InstanceAddr {
                module: outer.clone(),
                block: block.addr.clone(),
                key,
                deposed: None,
            };
            let import_id = requests.get(&addr).map(|request| &request.id);
            let reported = diagnostics.len();
            self.visit_instance(place, addr, &expansion_deps, import_id, handler, diagnostics);
            self.totals.check()?;
            // The other instances would mostly repeat the same error.
            if self.mode == EvalMode::Types && diagnostics.len() > reported {
                break;
            }
        }
        Ok(())
    }

    fn visit_instance(
        &mut self,
        place: InstanceRef,
        addr: InstanceAddr,
        expansion_deps: &[NodeRef],
        import_id: Option<&Text>,
        handler: &mut dyn InstanceHandler,
        diagnostics: &mut Diagnostics,
    ) {
        let node = place.node;
        let Some(block) = self.blocks[node] else { return };
        let mut problems = Diagnostics::default();
        let (configured, deps) = self.configure_or_reuse(place, expansion_deps, &mut problems);
        let decided = configured.and_then(|configured| {
            let pending = self.tables.any_pending(&deps);
            let instance = InstanceAt { addr, place, block, pending, import_id };
            let (value, pending) = handler.decide(&instance, &configured, &mut problems)?;
            Ok((self.within_budget(node, value, &mut problems)?, pending))
        });
        if decided.is_err() {
            self.tables.mark_erroneous(NodeRef::Instance(place));
        }
        // Suppress errors caused by an upstream error, which was already reported.
        let is_cascading = decided.is_err() && self.tables.any_erroneous(&deps);
        if self.mode_of(node) != EvalMode::Lenient && !is_cascading {
            problems.retain(|problem| self.is_first(node, problem));
            diagnostics.extend(problems);
        }
        let (value, pending) = decided.unwrap_or_else(|_| (Value::unknown(Type::Any), true));
        self.tables.set_instance(place, value, pending, deps);
    }

    /// Returns the configuration of an instance, and all that the instance refers to.
    fn configure_or_reuse(
        &mut self,
        place: InstanceRef,
        expansion_deps: &[NodeRef],
        diagnostics: &mut Diagnostics,
    ) -> (Result<Configured, Reported>, Vec<NodeRef>) {
        let reused = self.earlier.as_ref().and_then(|earlier| earlier.configured(place));
        if let Some((configured, deps)) = reused {
            self.places[place.node].get_or_init(|| configured.places.clone());
            self.keep_for_reuse(place, &configured);
            return (Ok(configured), deps);
        }
        let mut problems = Diagnostics::default();
        let (configured, mut deps) = self.evaluate_body(place, &mut problems);
        deps.extend_from_slice(expansion_deps);
        if !problems.is_empty() {
            self.tables.mark_diagnostics(place.node);
        }
        if let Ok(configured) = &configured {
            self.keep_for_reuse(place, configured);
        }
        self.report(place.node, problems, diagnostics);
        (configured, deps)
    }

    /// Only the waves are lenient, and only their results are reused. Keeping those of the planner
    /// would add 8% to the memory of a large plan.
    fn keep_for_reuse(&mut self, place: InstanceRef, configured: &Configured) {
        if self.mode == EvalMode::Lenient {
            self.tables.set_configured(place, configured.clone());
        }
    }

    /// Returns false if a different error was already reported for the same argument of a built-in
    /// module. `problem` is then only a consequence of that error, which a file conflict never is.
    fn is_first(&mut self, node: usize, problem: &Diagnostic) -> bool {
        if problem.severity != Severity::Error || problem.obstacle.is_some() {
            return true;
        }
        let Some(place) = problem.span else { return true };
        if !self.places[node].get().is_some_and(|places| places.is_argument(place)) {
            return true;
        }
        let first = self.reported.entry(place).or_insert_with(|| problem.detail.clone());
        *first == problem.detail
    }

    /// Reports a node's errors at the locations where the user can fix them.
    fn report(&self, node: usize, problems: Diagnostics, diagnostics: &mut Diagnostics) {
        if self.mode_of(node) == EvalMode::Lenient {
            return;
        }
        let graph_node = &self.graph.nodes[node];
        for problem in problems.iter().cloned() {
            diagnostics.push(locations::relocate_to_caller(
                &self.inputs.config,
                graph_node,
                problem,
            ));
        }
    }

    /// Evaluates the configuration of one instance.
    pub(crate) fn configure(
        &self,
        place: InstanceRef,
        diagnostics: &mut Diagnostics,
    ) -> (Result<Configured, Reported>, Vec<NodeRef>) {
        let mut problems = Diagnostics::default();
        let evaluated = self.evaluate_body(place, &mut problems);
        self.report(place.node, problems, diagnostics);
        evaluated
    }

    fn evaluate_body(
        &self,
        InstanceRef { node, module, index }: InstanceRef,
        diagnostics: &mut Diagnostics,
    ) -> (Result<Configured, Reported>, Vec<NodeRef>) {
        let (Some(block), Some(instances)) =
            (self.blocks[node], self.tables.instances(node, module))
        else {
            let detail = "An instance was requested for a node that is not a block.";
            let bug = Diagnostic::bug("Not a block", detail);
            return (Err(diagnostics.error(bug)), Vec::new());
        };
        let path = self.graph.nodes[node].module();
        let mut scope = self.scope(path, module);
        scope.each = instances.each[index].clone();
        let places = || Arc::new(Locations::of(&self.inputs.config, path, block));
        let places = self.places[node].get_or_init(places);
        let configured = body::configure(&self.inputs.registry, block, places, &scope, diagnostics);
        (configured, scope.into_deps())
    }
}

/// Returns the object as other expressions see it. Each unknown attribute is tagged with its
/// address, for use in diagnostics.
pub(crate) fn visible(after: &Value, addr: &InstanceAddr) -> Value {
    let Some(attrs) = after.entries() else { return after.clone() };
    let is_bare =
        |value: &Value| matches!(value, Value::Unknown(unknown) if unknown.cause.is_none());
    if matches!(after, Value::Object(_)) && !attrs.values().any(is_bare) {
        return after.clone();
    }
    let attrs = attrs.iter().map(|(name, value)| {
        let value = match value {
            Value::Unknown(unknown) if unknown.cause.is_none() => {
                let mut unknown = (**unknown).clone();
                unknown.cause = Some(UnknownCause::Attribute(format!("{addr}.{name}").into()));
                Value::Unknown(unknown.into())
            }
            value => value.clone(),
        };
        (name.clone(), value)
    });
    Value::object(attrs)
}
