//! Resolves references within one module instance and records them as dependencies.

use std::cell::RefCell;

use super::tables::{Each, InstanceRef, NodeRef, Shape};
use super::{EvalMode, Evaluator};
use crate::addr::{BlockAddr, Key, Mode, ModulePath};
use crate::config_graph::Node;
use crate::context::Ambient;
use crate::diag::Diagnostic;
use crate::eval::{Resolved, Scope, TraversalStep, Work};
use crate::source::Span;
use crate::suggest::did_you_mean;
use crate::value::{Text, Type, Value};

/// The scope of expressions in one module instance.
pub(crate) struct ModuleScope<'w> {
    evaluator: &'w Evaluator<'w>,
    path: ModulePath,
    module: usize,
    ambient: Ambient,
    /// The values of `each` and `count`.
    pub each: Option<Each>,
    /// The variable that is being validated.
    pub own_variable: Option<(Text, Value)>,
    deps: RefCell<Vec<NodeRef>>,
}

impl Evaluator<'_> {
    /// Returns the scope of expressions in one module instance.
    pub(crate) fn scope(&self, path: &ModulePath, module: usize) -> ModuleScope<'_> {
        let modules = &self.inputs.config.modules;
        let dir =
            |path: &ModulePath| modules.get(path).map_or(".".into(), |module| module.dir.clone());
        ModuleScope {
            evaluator: self,
            path: path.clone(),
            module,
            ambient: Ambient {
                files: self.inputs.files.clone(),
                module_dir: dir(path),
                root_dir: dir(&ModulePath::default()),
            },
            each: None,
            own_variable: None,
            deps: RefCell::default(),
        }
    }
}

impl ModuleScope<'_> {
    /// Returns the referenced nodes, deduplicated.
    pub(super) fn into_deps(self) -> Vec<NodeRef> {
        let mut deps = self.deps.into_inner();
        deps.sort_unstable();
        deps.dedup();
        deps
    }

    /// Returns true if an expression has used a value that is unknown because of a reported error.
    pub(super) fn depends_on_error(&self) -> bool {
        self.evaluator.tables.any_erroneous(&self.deps.borrow())
    }

    /// Returns true when validating a variable of a module instance that is certain to exist. A
    /// value that is known now is then the same in every plan.
    pub(super) fn is_certain(&self) -> bool {
        let mut path = self.path.clone();
        let mut module = self.module;
        while !path.0.is_empty() {
            match self.evaluator.tables.instances_of(&path).get(module) {
                Some(instance) if instance.each.is_none() || instance.key.is_some() => {
                    module = instance.parent
                }
                _ => return false,
            }
            path.0.pop();
        }
        self.own_variable.is_some()
    }

    fn add_dep(&self, dep: NodeRef) {
        self.deps.borrow_mut().push(dep);
    }

    fn value(&self, node: usize, module: usize) -> Value {
        self.add_dep(NodeRef::Value(node, module));
        let value = self.evaluator.tables.value(node, module);
        value.cloned().unwrap_or_else(|| Value::unknown(Type::Any))
    }

    /// Returns the value of a variable or a local value.
    fn named(&self, root: &str, name: &Text, at: Span) -> Result<Value, Box<Diagnostic>> {
        if let Some((validated, value)) = &self.own_variable
            && root == "var"
            && validated == name
        {
            return Ok(value.clone());
        }
        let node = match root {
            "var" => Node::Variable(self.path.clone(), name.clone()),
            _ => Node::Local(self.path.clone(), name.clone()),
        };
        let node = self.evaluator.graph.find(&node).ok_or_else(|| undeclared(name, at))?;
        Ok(self.value(node, self.module))
    }

    fn each(&self, root: &str, name: &Text, at: Span) -> Result<Value, Box<Diagnostic>> {
        match (&self.each, root, &**name) {
            (Some(Each::Count(index)), "count", "index") => Ok(index.clone()),
            (Some(Each::Entry(key, _)), "each", "key") => Ok(key.clone()),
            (Some(Each::Entry(_, value)), "each", "value") => Ok(value.clone()),
            _ => Err(undeclared(name, at)),
        }
    }

    fn directory(&self, name: &Text, at: Span) -> Result<Value, Box<Diagnostic>> {
        Ok(Value::String(match &**name {
            "module" => self.ambient.module_dir.clone(),
            "root" => self.ambient.root_dir.clone(),
            "cwd" => self.ambient.files.working_dir().unwrap_or_else(|| ".".into()),
            _ => return Err(undeclared(name, at)),
        }))
    }

    /// Resolves a reference to a resource or data source, whose address takes `used` steps.
    fn block(&self, addr: BlockAddr, used: usize, steps: &[TraversalStep], at: Span) -> Resolution {
        let node = Node::Block(self.path.clone(), addr.clone());
        let node = self.evaluator.graph.find(&node);
        let node = node.ok_or_else(|| undeclared(&addr.name, at))?;
        let module = self.module;
        let Some(instances) = self.evaluator.tables.instances(node, module) else {
            self.add_dep(NodeRef::Block(node, module));
            return Ok(unknown(used));
        };
        let (index, consumed) = match (instances.shape, steps.get(used)) {
            (Shape::Count | Shape::ForEach, Some(TraversalStep::Index(key, span)))
                if !key.is_unknown() =>
            {
                let index = instance_key(instances.shape, key).and_then(|key| instances.find(&key));
                let keys = instances.keys.iter().flatten();
                (index.ok_or_else(|| missing_key(&addr.to_string(), keys, *span))?, used + 1)
            }
            (Shape::Single, _) if instances.values.len() == 1 => (0, used),
            _ => {
                self.add_dep(NodeRef::Block(node, module));
                return Ok(Resolved { value: instances.whole(), consumed: used });
            }
        };
        self.add_dep(NodeRef::Instance(InstanceRef { node, module, index }));
        Ok(Resolved { value: instances.values[index].clone(), consumed })
    }

    /// Resolves a reference to a module call: an output, or all outputs of one or all instances.
    fn call(&self, name: &Text, steps: &[TraversalStep], at: Span) -> Resolution {
        let call = self.evaluator.graph.find(&Node::Call(self.path.clone(), name.clone()));
        let call = call.ok_or_else(|| undeclared(name, at))?;
        self.add_dep(NodeRef::Value(call, self.module));
        let inner = self.path.child(name.clone());
        let children = self.evaluator.tables.children(&inner, self.module);
        let any_of = |ty| Ok(Resolved { value: Value::unknown_not_null(ty), consumed: 1 });
        match (children.shape, steps.get(1)) {
            (Shape::Unknown, _) => Ok(unknown(1)),
            (Shape::SomeByCount, _) => any_of(Type::list(self.outputs_type(&inner))),
            (Shape::SomeByForEach, _) => any_of(Type::map(self.outputs_type(&inner))),
            (Shape::Single, next) => {
                let module = children.all().next().map_or(0, |(module, _)| module);
                self.output_or_all(&inner, module, next, 1)
            }
            (_, Some(TraversalStep::Index(key, _))) if key.is_unknown() => Ok(unknown(2)),
            (shape, Some(TraversalStep::Index(key, span))) => {
                let module = instance_key(shape, key).and_then(|key| children.find(&key));
                let keys = children.all().filter_map(|(_, key)| key);
                let missing = || missing_key(&format!("module.{name}"), keys, *span);
                self.output_or_all(&inner, module.ok_or_else(missing)?, steps.get(2), 2)
            }
            (shape @ (Shape::Count | Shape::ForEach), _) => {
                let outputs =
                    children.all().map(|(module, key)| (key, self.outputs(&inner, module)));
                Ok(Resolved { value: shape.combine(outputs), consumed: 1 })
            }
        }
    }

    /// Resolves the output that the next step names, or all outputs if it names none.
    fn output_or_all(
        &self,
        inner: &ModulePath,
        module: usize,
        next: Option<&TraversalStep>,
        used: usize,
    ) -> Resolution {
        let Some(TraversalStep::Attr(name, at)) = next else {
            return Ok(Resolved { value: self.outputs(inner, module), consumed: used });
        };
        let node = Node::Output(inner.clone(), name.clone());
        let node = self.evaluator.graph.find(&node).ok_or_else(|| {
            let detail = format!("This module has no output named {name:?}.");
            let names = self.output_names(inner).map(|name| &**name);
            let problem = Diagnostic::error("Unsupported attribute", detail).at(*at);
            Box::new(problem.maybe_help(did_you_mean(name, names)))
        })?;
        Ok(Resolved { value: self.value(node, module), consumed: used + 1 })
    }

    fn output_names(&self, inner: &ModulePath) -> impl Iterator<Item = &Text> {
        let module = self.evaluator.inputs.config.modules.get(inner);
        module.into_iter().flat_map(|module| module.outputs.keys())
    }

    /// Returns the type of the outputs of any instance of a module.
    fn outputs_type(&self, inner: &ModulePath) -> Type {
        Type::object(self.output_names(inner).map(|name| (name.clone(), Type::Any)))
    }

    fn outputs(&self, inner: &ModulePath, module: usize) -> Value {
        Value::object(self.output_names(inner).filter_map(|name| {
            let node = Node::Output(inner.clone(), name.clone());
            Some((name.clone(), self.value(self.evaluator.graph.find(&node)?, module)))
        }))
    }
}

/// The result of resolving a reference.
type Resolution = Result<Resolved, Box<Diagnostic>>;

/// Reports an undeclared name. Configuration checks normally reject these before evaluation.
fn undeclared(name: &str, at: Span) -> Box<Diagnostic> {
    let detail = format!("{name:?} has not been declared.");
    Box::new(Diagnostic::error("Reference to undeclared name", detail).at(at))
}

fn unknown(consumed: usize) -> Resolved {
    Resolved { value: Value::unknown(Type::Any), consumed }
}

fn first_name<'a>(
    root: &str,
    steps: &'a [TraversalStep],
    at: Span,
) -> Result<&'a Text, Box<Diagnostic>> {
    if let Some(TraversalStep::Attr(name, _)) = steps.first() {
        return Ok(name);
    }
    let detail = format!(
        "The {root:?} object cannot be accessed directly. Instead, access one of its attributes."
    );
    Err(Box::new(Diagnostic::error("Invalid reference", detail).at(at)))
}

/// Converts an index to an instance key, as for lists and maps: `a[0]` finds the key "0", and
/// `a["0"]` finds the first instance of a block with `count`.
fn instance_key(shape: Shape, index: &Value) -> Option<Key> {
    let ty = if shape == Shape::Count { Type::Number } else { Type::String };
    key_of(&index.convert(&ty).ok()?)
}

/// Returns the instance key for a value, without type conversion.
pub(super) fn key_of(value: &Value) -> Option<Key> {
    match value.bare() {
        Value::String(name) => Some(Key::Name(name.clone())),
        Value::Number(number) => u64::try_from(number.as_i64()?).ok().map(Key::Index),
        _ => None,
    }
}

fn missing_key<'a>(what: &str, keys: impl Iterator<Item = &'a Key>, at: Span) -> Box<Diagnostic> {
    let keys: Vec<String> = keys.take(10).map(ToString::to_string).collect();
    let detail = format!("{what} has no instance with this key. Valid keys: {}.", keys.join(", "));
    Box::new(Diagnostic::error("Invalid index", detail).at(at))
}

impl Scope for ModuleScope<'_> {
    fn resolve(&self, root: &str, steps: &[TraversalStep], at: Span) -> Resolution {
        use TraversalStep::Attr;
        let name = || first_name(root, steps, at);
        let block = |mode, kind: &str, name: &Text, used| {
            self.block(BlockAddr { mode, kind: kind.into(), name: name.clone() }, used, steps, at)
        };
        let value = match (root, steps) {
            ("var" | "local", _) => self.named(root, name()?, at)?,
            ("each" | "count", _) => self.each(root, name()?, at)?,
            ("path", _) => self.directory(name()?, at)?,
            ("module", _) => return self.call(name()?, steps, at),
            ("terraform", _) => name().map(|_| Value::from("default"))?,
            ("data", [Attr(kind, _), Attr(name, _), ..]) => {
                return block(Mode::Data, kind, name, 2);
            }
            ("resource", [Attr(kind, _), Attr(name, _), ..]) => {
                return block(Mode::Managed, kind, name, 2);
            }
            (kind, [Attr(name, _), ..]) => return block(Mode::Managed, kind, name, 1),
            _ => return Err(undeclared(root, at)),
        };
        Ok(Resolved { value, consumed: 1 })
    }

    fn ambient(&self) -> Option<&Ambient> {
        Some(&self.ambient)
    }

    fn awaits_apply(&self) -> bool {
        self.evaluator.mode != EvalMode::Types
    }

    fn count_work(&self, work: Work) {
        self.evaluator.totals.add_work(work);
    }
}
