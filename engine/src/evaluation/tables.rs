//! The results of an evaluation: values by node and module instance, instances by block.

use std::sync::{Arc, OnceLock};

use rustc_hash::{FxHashMap as HashMap, FxHashSet as HashSet};

use super::Configured;
use crate::addr::{Key, ModuleInstance, ModulePath};
use crate::config_graph::ConfigGraph;
use crate::diag::Diagnostic;
use crate::value::{Text, Type, Value};

/// The values of `each` and `count` in an instance.
#[derive(Clone, Debug, PartialEq)]
pub enum Each {
    /// `count.index`
    Count(Value),
    /// `each.key` and `each.value`
    Entry(Value, Value),
}

/// The repetition of a block or call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Shape {
    /// The block is not repeated: one instance without a key.
    Single,
    /// The block is repeated by `count`.
    Count,
    /// The block is repeated by `for_each`.
    ForEach,
    /// The block is repeated by `count`. Other expressions see only the type of its instances.
    SomeByCount,
    /// The block is repeated by `for_each`. Other expressions see only the type of its instances.
    SomeByForEach,
    /// The `count` or `for_each` value is not known yet, so there are no instances.
    #[default]
    Unknown,
}

impl Shape {
    /// Combines the values of all instances: an object by key for `for_each`, otherwise a tuple.
    pub(super) fn combine<'k>(
        self,
        instances: impl Iterator<Item = (Option<&'k Key>, Value)>,
    ) -> Value {
        if self != Shape::ForEach {
            return Value::tuple(instances.map(|(_, value)| value));
        }
        Value::object(instances.map(|(key, value)| match key {
            Some(Key::Name(name)) => (name.clone(), value),
            _ => ("".into(), value),
        }))
    }
}

/// Identifies a block instance by its position in the tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct InstanceRef {
    /// The node of the block.
    pub node: usize,
    /// The index of the containing module instance.
    pub module: usize,
    /// The index of the instance within the block.
    pub index: usize,
}

/// The target of a reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum NodeRef {
    /// A variable, local, output or call: node and module instance.
    Value(usize, usize),
    /// All instances of a block: node and module instance.
    Block(usize, usize),
    /// An instance of a block.
    Instance(InstanceRef),
}

impl NodeRef {
    /// Returns the node and the module instance.
    pub(crate) fn place(self) -> (usize, usize) {
        match self {
            NodeRef::Value(node, module)
            | NodeRef::Block(node, module)
            | NodeRef::Instance(InstanceRef { node, module, .. }) => (node, module),
        }
    }
}

/// The instances of a block or call.
#[derive(Debug, Default)]
pub struct Expansion {
    pub(super) shape: Shape,
    pub(super) instances: Vec<(Option<Key>, Option<Each>)>,
}

/// An instance of a module.
#[derive(Clone, Debug, PartialEq)]
pub struct ModuleAt {
    /// The module instance address.
    pub addr: ModuleInstance,
    /// The index of the parent module instance.
    pub parent: usize,
    /// The instance key.
    pub key: Option<Key>,
    /// The values of `each` and `count` in its arguments.
    pub each: Option<Each>,
}

/// The instances of one module call within one instance of the calling module.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Children {
    /// The repetition of the call.
    pub shape: Shape,
    all: Vec<(usize, Option<Key>)>,
    by_key: HashMap<Key, usize>,
}

impl Children {
    /// Returns each instance with its key, in creation order.
    pub fn all(&self) -> impl Iterator<Item = (usize, Option<&Key>)> {
        self.all.iter().map(|(module, key)| (*module, key.as_ref()))
    }

    /// Returns the instance with a key.
    pub fn find(&self, key: &Key) -> Option<usize> {
        self.by_key.get(key).copied()
    }
}

/// The instances of one block in one module instance.
#[derive(Clone, Debug)]
pub struct Instances {
    /// The repetition of the block.
    pub shape: Shape,
    /// The keys of the instances.
    pub keys: Vec<Option<Key>>,
    /// The values of `each` and `count` in each instance.
    pub each: Vec<Option<Each>>,
    /// The values that other expressions see.
    pub values: Vec<Value>,
    /// The evaluated attributes of each instance, for a later evaluation to reuse.
    configured: Vec<Option<Configured>>,
    deps: Vec<Vec<NodeRef>>,
    by_key: HashMap<Key, usize>,
    pending: Vec<bool>,
    whole: OnceLock<Value>,
}

impl Instances {
    /// Creates instances that are not evaluated yet.
    pub fn new(expansion: Expansion) -> Instances {
        let count = expansion.instances.len();
        let (keys, each): (Vec<_>, Vec<_>) = expansion.instances.into_iter().unzip();
        let by_key = keys.iter().enumerate().filter_map(|(index, key)| Some((key.clone()?, index)));
        Instances {
            shape: expansion.shape,
            by_key: by_key.collect(),
            keys,
            each,
            values: vec![Value::unknown(Type::Any); count],
            configured: vec![None; count],
            deps: vec![Vec::new(); count],
            pending: vec![false; count],
            whole: OnceLock::new(),
        }
    }

    /// Returns the instance with a key.
    pub fn find(&self, key: &Key) -> Option<usize> {
        self.by_key.get(key).copied()
    }

    /// Returns all instances as one value. The result is cached.
    pub fn whole(&self) -> Value {
        self.whole.get_or_init(|| self.gather()).clone()
    }

    /// Returns all that an expression can learn about the instances.
    fn visible_parts(&self) -> (Shape, &[Option<Key>], &[Value]) {
        (self.shape, &self.keys, &self.values)
    }

    fn gather(&self) -> Value {
        let any_type = || self.values.first().map_or(Type::Any, Value::type_of);
        match self.shape {
            Shape::Single => self.values.first().cloned().unwrap_or(Value::NULL),
            Shape::Count | Shape::ForEach => {
                let keys = self.keys.iter().map(Option::as_ref);
                self.shape.combine(keys.zip(self.values.iter().cloned()))
            }
            Shape::SomeByCount => Value::unknown_not_null(Type::list(any_type())),
            Shape::SomeByForEach => Value::unknown_not_null(Type::map(any_type())),
            Shape::Unknown => Value::unknown(Type::Any),
        }
    }
}

/// The results of an evaluation.
#[derive(Clone, Debug)]
pub struct Tables {
    modules: HashMap<ModulePath, Vec<ModuleAt>>,
    /// The instances of called modules, by the instance of the calling module.
    children: HashMap<ModulePath, HashMap<usize, Children>>,
    no_children: Children,
    values: Vec<Vec<Option<Value>>>,
    value_deps: Vec<Vec<Vec<NodeRef>>>,
    value_pending: Vec<Vec<bool>>,
    blocks: Vec<Vec<Option<Instances>>>,
    /// The results that are unknown only because of an error that was already reported.
    erroneous: HashSet<NodeRef>,
    /// The nodes whose expressions gave an error or a warning, whether or not it was reported.
    with_diagnostics: HashSet<usize>,
    /// Why the evaluation has stopped before the last node, if it has.
    pub(super) refusal: Option<Arc<Diagnostic>>,
}

impl Tables {
    pub(super) fn new(graph: &ConfigGraph) -> Tables {
        let root = ModuleAt { addr: ModuleInstance::default(), parent: 0, key: None, each: None };
        let count = graph.nodes.len();
        Tables {
            modules: [(ModulePath::default(), vec![root])].into_iter().collect(),
            children: HashMap::default(),
            no_children: Children::default(),
            values: vec![Vec::new(); count],
            value_deps: vec![Vec::new(); count],
            value_pending: vec![Vec::new(); count],
            blocks: vec![Vec::new(); count],
            erroneous: HashSet::default(),
            with_diagnostics: HashSet::default(),
            refusal: None,
        }
    }

    /// Returns the instances of a module, in creation order.
    pub(crate) fn instances_of(&self, path: &ModulePath) -> &[ModuleAt] {
        self.modules.get(path).map_or(&[], Vec::as_slice)
    }

    /// Returns the instances of a called module within one instance of the calling module.
    pub(super) fn children(&self, path: &ModulePath, parent: usize) -> &Children {
        self.children
            .get(path)
            .and_then(|by_parent| by_parent.get(&parent))
            .unwrap_or(&self.no_children)
    }

    /// Adds the instances of a module call within one instance of the calling module.
    pub(super) fn add_modules(
        &mut self,
        caller: &ModulePath,
        parent: usize,
        call: &Text,
        expansion: Expansion,
    ) {
        let outer = self.instances_of(caller)[parent].addr.clone();
        let path = caller.child(call.clone());
        let modules = self.modules.entry(path.clone()).or_default();
        let children = self.children.entry(path).or_default().entry(parent).or_default();
        children.shape = expansion.shape;
        for (key, each) in expansion.instances {
            children.all.push((modules.len(), key.clone()));
            children.by_key.extend(key.clone().map(|key| (key, modules.len())));
            let addr = outer.child(call.clone(), key.clone());
            modules.push(ModuleAt { addr, parent, key, each });
        }
    }

    pub(super) fn set(&mut self, node: usize, module: usize, value: Value, deps: Vec<NodeRef>) {
        let pending = self.any_pending(&deps);
        if self.any_erroneous(&deps) {
            self.mark_erroneous(NodeRef::Value(node, module));
        }
        put(&mut self.values[node], module, Some(value));
        put(&mut self.value_deps[node], module, deps);
        put(&mut self.value_pending[node], module, pending);
    }

    pub(super) fn set_instances(&mut self, node: usize, module: usize, instances: Instances) {
        put(&mut self.blocks[node], module, Some(instances));
    }

    /// Replaces the values of `each` in the instances of a block. The keys stay the same.
    pub(super) fn set_each(&mut self, node: usize, module: usize, expansion: Expansion) {
        let Some(Some(instances)) = self.blocks[node].get_mut(module) else { return };
        for (key, each) in expansion.instances {
            if let Some(index) = key.and_then(|key| instances.find(&key)) {
                instances.each[index] = each;
            }
        }
    }

    /// Replaces the values of `each` in the instances of a module call.
    pub(super) fn set_module_each(
        &mut self,
        path: &ModulePath,
        parent: usize,
        expansion: Expansion,
    ) {
        let Some(by_parent) = self.children.get(path) else { return };
        let Some(children) = by_parent.get(&parent) else { return };
        let Some(instances) = self.modules.get_mut(path) else { return };
        for (key, each) in expansion.instances {
            if let Some(index) = key.and_then(|key| children.find(&key)) {
                instances[index].each = each;
            }
        }
    }

    pub(super) fn set_configured(&mut self, place: InstanceRef, configured: Configured) {
        let Some(Some(instances)) = self.blocks[place.node].get_mut(place.module) else { return };
        instances.configured[place.index] = Some(configured);
    }

    /// Returns the evaluated attributes of an instance, unless they had an error.
    pub(super) fn configured(&self, place: InstanceRef) -> Option<&Configured> {
        self.instances(place.node, place.module)?.configured.get(place.index)?.as_ref()
    }

    pub(super) fn set_instance(
        &mut self,
        place: InstanceRef,
        value: Value,
        pending: bool,
        deps: Vec<NodeRef>,
    ) {
        if self.any_erroneous(&deps) {
            self.mark_erroneous(NodeRef::Instance(place));
        }
        let Some(Some(instances)) = self.blocks[place.node].get_mut(place.module) else { return };
        instances.values[place.index] = value;
        instances.pending[place.index] = pending;
        instances.deps[place.index] = deps;
        instances.whole = OnceLock::new();
    }

    /// Replaces the value that other expressions see for an instance, after it was applied.
    pub(crate) fn set_applied(&mut self, place: InstanceRef, value: Value) {
        let Some(Some(instances)) = self.blocks[place.node].get_mut(place.module) else { return };
        instances.values[place.index] = value;
        instances.pending[place.index] = false;
        instances.whole = OnceLock::new();
    }

    /// Returns the value of a variable, local or output.
    pub fn value(&self, node: usize, module: usize) -> Option<&Value> {
        self.values[node].get(module)?.as_ref()
    }

    /// Returns true if a dependency of the value has a pending change.
    pub(super) fn is_pending(&self, node: usize, module: usize) -> bool {
        self.value_pending[node].get(module).copied().unwrap_or(false)
    }

    /// Returns the nodes that a value or an instance refers to.
    pub(crate) fn deps(&self, dependent: NodeRef) -> &[NodeRef] {
        let deps = match dependent {
            NodeRef::Value(node, module) => self.value_deps[node].get(module),
            NodeRef::Block(..) => None,
            NodeRef::Instance(place) => self
                .instances(place.node, place.module)
                .and_then(|instances| instances.deps.get(place.index)),
        };
        deps.map_or(&[], Vec::as_slice)
    }

    /// Returns the instances of a block with their values.
    pub fn instances(&self, node: usize, module: usize) -> Option<&Instances> {
        self.blocks[node].get(module)?.as_ref()
    }

    /// Returns references to all instances of a block.
    pub(crate) fn instance_refs(
        &self,
        node: usize,
        module: usize,
    ) -> impl Iterator<Item = InstanceRef> + use<> {
        let count = self.instances(node, module).map_or(0, |instances| instances.values.len());
        (0..count).map(move |index| InstanceRef { node, module, index })
    }

    /// Returns true if other expressions see the same values of a node in both tables.
    pub(super) fn has_same_values(&self, other: &Tables, node: usize) -> bool {
        let ours = self.blocks[node].iter().flatten().map(Instances::visible_parts);
        let theirs = other.blocks[node].iter().flatten().map(Instances::visible_parts);
        self.values[node] == other.values[node] && ours.eq(theirs)
    }

    /// Returns true if a module has the same instances in both tables.
    pub(super) fn has_same_modules(&self, other: &Tables, path: &ModulePath) -> bool {
        self.instances_of(path) == other.instances_of(path)
            && self.children.get(path) == other.children.get(path)
    }

    pub(super) fn mark_diagnostics(&mut self, node: usize) {
        self.with_diagnostics.insert(node);
    }

    pub(super) fn has_diagnostics(&self, node: usize) -> bool {
        self.with_diagnostics.contains(&node)
    }

    /// Marks `dep` as unknown because of an error that was already reported.
    pub(super) fn mark_erroneous(&mut self, dep: NodeRef) {
        if let NodeRef::Instance(place) = dep {
            self.erroneous.insert(NodeRef::Block(place.node, place.module));
        }
        self.erroneous.insert(dep);
    }

    /// Returns true if one of these nodes has an error or depends on one. Such an error was already
    /// reported.
    pub(super) fn any_erroneous(&self, deps: &[NodeRef]) -> bool {
        !self.erroneous.is_empty() && deps.iter().any(|dep| self.erroneous.contains(dep))
    }

    pub(super) fn any_pending(&self, deps: &[NodeRef]) -> bool {
        deps.iter().any(|dep| match *dep {
            NodeRef::Value(node, module) => self.is_pending(node, module),
            NodeRef::Block(node, module) => self
                .instances(node, module)
                .is_some_and(|instances| instances.pending.contains(&true)),
            NodeRef::Instance(place) => self
                .instances(place.node, place.module)
                .is_some_and(|instances| instances.pending[place.index]),
        })
    }
}

fn put<T: Default>(row: &mut Vec<T>, index: usize, item: T) {
    // Nearly all rows have only one entry, so the first allocation is exact.
    if row.capacity() == 0 {
        row.reserve_exact(index + 1);
    }
    while row.len() <= index {
        row.push(T::default());
    }
    row[index] = item;
}
