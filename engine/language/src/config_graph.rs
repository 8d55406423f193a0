//! The static dependency graph of a configuration. Variables, locals, outputs, module calls and
//! resources depend on the objects that their expressions refer to.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use crate::addr::{BlockAddr, ConfigAddr, Mode, ModulePath};
use crate::config::{Block, Config, Depends, DependsOn, Import, Module, Repetition, Variable};
use crate::diag::{Diagnostic, Diagnostics, Reported};
use crate::graph::{Cycle, Graph};
use crate::source::Span;
use crate::syntax::{Expr, each_reference};
use crate::value::Text;
use rustc_hash::FxHashMap;

/// A part of the configuration that has a value or instances.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Node {
    /// A variable of a module.
    Variable(ModulePath, Text),
    /// A local value of a module.
    Local(ModulePath, Text),
    /// An output of a module.
    Output(ModulePath, Text),
    /// A module call. Everything in the child module depends on its expansion.
    Call(ModulePath, Text),
    /// The completion of a module, which is what `depends_on = [module.x]` waits for.
    Done(ModulePath),
    /// A resource or data block.
    Block(ModulePath, BlockAddr),
}

impl Node {
    /// Returns the module that declares the node.
    pub fn module(&self) -> &ModulePath {
        match self {
            Node::Variable(module, _)
            | Node::Local(module, _)
            | Node::Output(module, _)
            | Node::Call(module, _)
            | Node::Done(module)
            | Node::Block(module, _) => module,
        }
    }

    /// Returns the address if the node is a resource or data block.
    pub fn block(&self) -> Option<ConfigAddr> {
        match self {
            Node::Block(module, block) => {
                Some(ConfigAddr { module: module.clone(), block: block.clone() })
            }
            _ => None,
        }
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let module = self.module();
        let dot = if module.0.is_empty() { "" } else { "." };
        match self {
            Node::Variable(_, name) => write!(f, "{module}{dot}var.{name}"),
            Node::Local(_, name) => write!(f, "{module}{dot}local.{name}"),
            Node::Output(_, name) => write!(f, "{module}{dot}output.{name}"),
            Node::Call(_, name) => write!(f, "{module}{dot}module.{name}"),
            Node::Done(_) => write!(f, "{module}"),
            Node::Block(_, block) => write!(f, "{module}{dot}{block}"),
        }
    }
}

/// The dependency graph of a configuration, with an evaluation order.
#[derive(Debug)]
pub struct ConfigGraph {
    /// The graph; its indices are those of `nodes`.
    pub graph: Graph<()>,
    /// The nodes.
    pub nodes: Vec<Node>,
    /// All node indices in topological order, dependencies first.
    pub order: Vec<usize>,
    names: Names,
}

/// The index of each node.
type Names = FxHashMap<Node, usize>;

impl ConfigGraph {
    /// Returns the index of a node.
    pub fn find(&self, node: &Node) -> Option<usize> {
        self.names.get(node).copied()
    }

    /// Returns the blocks that each node refers to, directly or through values and module calls.
    pub fn mentioned_blocks(&self) -> Vec<Arc<BTreeSet<ConfigAddr>>> {
        let mut sets: Vec<Arc<BTreeSet<ConfigAddr>>> = vec![Arc::default(); self.nodes.len()];
        for &node in &self.order {
            let mut blocks = BTreeSet::new();
            for on in self.graph.dependencies(node) {
                match self.nodes[on].block() {
                    Some(block) => drop(blocks.insert(block)),
                    None => blocks.extend(sets[on].iter().cloned()),
                }
            }
            sets[node] = Arc::new(blocks);
        }
        sets
    }
}

/// Builds the graph. Reports a cycle as a list of addresses.
pub fn build(config: &Config, diagnostics: &mut Diagnostics) -> Result<ConfigGraph, Reported> {
    let nodes = config.modules.iter().flat_map(|(path, module)| nodes_of(path, module));
    let nodes: Vec<Node> = nodes.collect();
    let names: Names = nodes.iter().cloned().zip(0..).collect();
    let mut graph = Graph::default();
    for _ in &nodes {
        graph.add(());
    }
    connect(config, &names, &mut graph);
    match graph.order() {
        Ok(order) => Ok(ConfigGraph { graph, nodes, order, names }),
        Err(Cycle(members)) => {
            let lines: Vec<String> = members
                .iter()
                .map(|index| format!("  {}", with_location(config, &nodes[*index])))
                .collect();
            let detail = match lines.len() {
                1 => format!("This object refers to itself:\n{}", lines.concat()),
                _ => format!(
                    "These objects form a cycle. Each one depends on the next, and the last \
                     depends on the first:\n{}",
                    shortened(lines).join("\n")
                ),
            };
            let mut diagnostic = Diagnostic::error("Dependency cycle", detail)
                .help("Remove one of the references to break the cycle.");
            if let Some(span) = members.first().and_then(|index| span_of(config, &nodes[*index])) {
                diagnostic = diagnostic.at(span);
            }
            Err(diagnostics.error(diagnostic))
        }
    }
}

/// The maximum number of cycle members to list.
const MAX_CYCLE_LINES: usize = 30;

/// Elides the middle of a long list.
fn shortened(mut lines: Vec<String>) -> Vec<String> {
    if lines.len() > MAX_CYCLE_LINES {
        let half = MAX_CYCLE_LINES / 2;
        let left_out = lines.len() - 2 * half;
        lines.splice(half..half + left_out, [format!("  ... and {left_out} more ...")]);
    }
    lines
}

/// Formats a node with the file and line of its declaration.
fn with_location(config: &Config, node: &Node) -> String {
    match span_of(config, node) {
        Some(span) => format!("{node} ({})", config.sources.location(span)),
        None => node.to_string(),
    }
}

/// Returns the span of a node's declaration.
pub fn span_of(config: &Config, node: &Node) -> Option<Span> {
    let module = config.modules.get(node.module())?;
    match node {
        Node::Variable(_, name) => module.variables.get(name).map(|variable| variable.span),
        Node::Local(_, name) => module.locals.get(name).map(|local| local.span),
        Node::Output(_, name) => module.outputs.get(name).map(|output| output.span),
        Node::Call(_, name) => module.calls.get(name).map(|call| call.span),
        Node::Block(_, addr) => module.blocks.get(addr).map(|block| block.span),
        Node::Done(_) => None,
    }
}

fn nodes_of<'c>(path: &'c ModulePath, module: &'c Module) -> impl Iterator<Item = Node> + 'c {
    let variables = module.variables.keys().map(|name| Node::Variable(path.clone(), name.clone()));
    let locals = module.locals.keys().map(|name| Node::Local(path.clone(), name.clone()));
    let outputs = module.outputs.keys().map(|name| Node::Output(path.clone(), name.clone()));
    let calls = module.calls.keys().map(|name| Node::Call(path.clone(), name.clone()));
    let blocks = module.blocks.keys().map(|addr| Node::Block(path.clone(), addr.clone()));
    let done = std::iter::once(Node::Done(path.clone()));
    done.chain(variables).chain(locals).chain(outputs).chain(calls).chain(blocks)
}

/// Adds the dependency edges of a configuration.
fn connect(config: &Config, names: &Names, graph: &mut Graph<()>) {
    let mut connector = Connector { config, names, graph };
    for (path, module) in &config.modules {
        connector.module(path, module);
        module.imports.iter().for_each(|import| connector.import(path, import));
    }
}

struct Connector<'a> {
    config: &'a Config,
    names: &'a Names,
    graph: &'a mut Graph<()>,
}

impl Connector<'_> {
    fn module(&mut self, path: &ModulePath, module: &Module) {
        let done = self.names[&Node::Done(path.clone())];
        for (name, variable) in &module.variables {
            self.variable(path, name, variable);
        }
        for (name, local) in &module.locals {
            let node = self.node(path, Node::Local(path.clone(), name.clone()));
            self.mention(node, path, &local.value);
        }
        for (name, output) in &module.outputs {
            let node = self.node(path, Node::Output(path.clone(), name.clone()));
            self.mention(node, path, &output.value);
            self.explicit_dependencies(node, path, &output.depends_on);
            self.graph.add_dependency(done, node);
        }
        for (name, call) in &module.calls {
            let node = self.node(path, Node::Call(path.clone(), name.clone()));
            self.repetition(node, path, &call.repetition);
            self.explicit_dependencies(node, path, &call.depends_on);
            self.depend(done, Node::Done(path.child(name.clone())));
        }
        for block in module.blocks.values() {
            let node = self.block(path, block);
            self.graph.add_dependency(done, node);
        }
    }

    fn variable(&mut self, path: &ModulePath, name: &Text, variable: &Variable) {
        let node = self.node(path, Node::Variable(path.clone(), name.clone()));
        if let Some((expr, caller)) = self.config.argument(name, path) {
            self.mention(node, &caller, expr);
        }
        for expr in variable.validations.iter().flat_map(|rule| [&rule.condition, &rule.message]) {
            // A validation rule refers to its own variable, which is not a dependency.
            let others = self.mentioned(path, expr).into_iter().filter(|on| *on != node);
            others.for_each(|on| self.graph.add_dependency(node, on));
        }
    }

    fn block(&mut self, path: &ModulePath, block: &Block) -> usize {
        let node = self.node(path, Node::Block(path.clone(), block.addr.clone()));
        self.repetition(node, path, &block.repetition);
        self.explicit_dependencies(node, path, &block.depends_on);
        for (_, expr) in block.attrs.values() {
            self.mention(node, path, expr);
        }
        node
    }

    /// Makes an import's target depend on its expressions: the ID must be known before planning.
    fn import(&mut self, path: &ModulePath, import: &Import) {
        let ConfigAddr { module, block } = import.target();
        let Some(&node) = self.names.get(&Node::Block(module, block)) else { return };
        for expr in import.keys().chain(&import.for_each).chain([&import.id]) {
            self.mention(node, path, expr);
        }
    }

    /// Returns the index of a node, and makes the node depend on its module's call.
    fn node(&mut self, path: &ModulePath, node: Node) -> usize {
        let node = self.names[&node];
        if let Some((call, caller)) = path.0.split_last() {
            self.depend(node, Node::Call(ModulePath(caller.to_vec()), call.clone()));
        }
        node
    }

    /// Adds a dependency on `on`, if that node exists.
    fn depend(&mut self, node: usize, on: Node) {
        if let Some(on) = self.names.get(&on) {
            self.graph.add_dependency(node, *on);
        }
    }

    fn repetition(&mut self, node: usize, path: &ModulePath, repetition: &Repetition) {
        if let Repetition::Count(expr) | Repetition::ForEach(expr) = repetition {
            self.mention(node, path, expr);
        }
    }

    fn explicit_dependencies(&mut self, node: usize, path: &ModulePath, depends: &[Depends]) {
        for Depends { on, .. } in depends {
            let on = match on {
                DependsOn::Block(addr) => Node::Block(path.clone(), addr.clone()),
                DependsOn::Module(name) => Node::Done(path.child(name.clone())),
                DependsOn::Named(root, name) if &**root == "var" => {
                    Node::Variable(path.clone(), name.clone())
                }
                DependsOn::Named(_, name) => Node::Local(path.clone(), name.clone()),
            };
            self.depend(node, on);
        }
    }

    fn mention(&mut self, node: usize, path: &ModulePath, expr: &Expr) {
        for on in self.mentioned(path, expr) {
            self.graph.add_dependency(node, on);
        }
    }

    /// Returns the nodes that an expression refers to. Undeclared names are skipped here and
    /// reported during evaluation.
    fn mentioned(&self, path: &ModulePath, expr: &Expr) -> BTreeSet<usize> {
        let mut nodes: BTreeSet<usize> = BTreeSet::new();
        let block = |mode, kind: &str, name: &str| {
            Node::Block(path.clone(), BlockAddr { mode, kind: kind.into(), name: name.into() })
        };
        each_reference(expr, &mut |mention| {
            let node = match (mention.root, mention.leading()) {
                ("var", [Some(name), _]) => Node::Variable(path.clone(), name.into()),
                ("local", [Some(name), _]) => Node::Local(path.clone(), name.into()),
                ("module", [Some(name), output]) => {
                    return nodes.extend(self.outputs_of(path, name, output));
                }
                ("data", [Some(kind), Some(name)]) => block(Mode::Data, kind, name),
                (kind, [Some(name), _]) => block(Mode::Managed, kind, name),
                _ => return,
            };
            nodes.extend(self.names.get(&node));
        });
        nodes
    }

    /// Returns the nodes of a call and of the named output, or of all outputs if none is named.
    fn outputs_of(&self, path: &ModulePath, call: &str, output: Option<&str>) -> Vec<usize> {
        let inner = path.child(call.into());
        let node = |name: &str| self.names.get(&Node::Output(inner.clone(), name.into())).copied();
        let call = self.names.get(&Node::Call(path.clone(), call.into())).copied();
        if let Some(named) = output.and_then(node) {
            return call.into_iter().chain([named]).collect();
        }
        let module = self.config.modules.get(&inner).into_iter();
        let outputs = module.flat_map(|module| module.outputs.keys()).filter_map(|name| node(name));
        call.into_iter().chain(outputs).collect()
    }
}
