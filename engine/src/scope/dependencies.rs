//! Derives instance-level dependencies between objects from the evaluation results.

use std::collections::BTreeSet;

use rustc_hash::{FxHashMap as HashMap, FxHashSet as HashSet};

use crate::config_graph::{ConfigGraph, Node};
use crate::evaluation::{InstanceRef, NodeRef, Tables};

/// The dependencies of each instance of a block.
pub(crate) struct Dependencies<'a> {
    config_graph: &'a ConfigGraph,
    tables: &'a Tables,
    /// The blocks and instances that each value depends on, directly or through other values.
    transitive: HashMap<NodeRef, BTreeSet<NodeRef>>,
}

impl<'a> Dependencies<'a> {
    pub fn of(config_graph: &'a ConfigGraph, tables: &'a Tables) -> Self {
        let mut found = Dependencies { config_graph, tables, transitive: HashMap::default() };
        for &node in &config_graph.order {
            if matches!(config_graph.nodes[node], Node::Block(..)) {
                continue;
            }
            for module in 0..found.modules(node) {
                let value = NodeRef::Value(node, module);
                found.transitive.insert(value, found.objects(value));
            }
        }
        found
    }

    /// Returns the number of instances of the module that contains a node.
    pub fn modules(&self, node: usize) -> usize {
        self.tables.instances_of(self.config_graph.nodes[node].module()).len()
    }

    /// Returns the dependencies of an instance or block. An instance that refers to a block with
    /// the same keys depends only on the instance with its own key: a member waits for its own
    /// certificate.
    pub(crate) fn of_object(&self, dependent: NodeRef) -> Vec<NodeRef> {
        let dependencies = self.objects(dependent).into_iter();
        let NodeRef::Instance(InstanceRef { node, module, index }) = dependent else {
            return dependencies.collect();
        };
        let instances = self.tables.instances(node, module);
        let Some(key) = instances.and_then(|instances| instances.keys[index].as_ref()) else {
            return dependencies.collect();
        };
        let counterpart = |dependency: NodeRef| {
            let NodeRef::Block(node, module) = dependency else { return dependency };
            match self.tables.instances(node, module).and_then(|instances| instances.find(key)) {
                Some(index) => NodeRef::Instance(InstanceRef { node, module, index }),
                None => dependency,
            }
        };
        dependencies.map(counterpart).collect()
    }

    /// Returns true if the block `dependency` has only keys that the block of `dependent` also has.
    pub fn is_for_siblings(&self, dependent: NodeRef, dependency: NodeRef) -> bool {
        let NodeRef::Instance(instance) = dependent else { return false };
        let NodeRef::Block(node, module) = dependency else { return false };
        let Some(siblings) = self.tables.instances(instance.node, instance.module) else {
            return false;
        };
        let Some(block) = self.tables.instances(node, module) else { return false };
        block.keys.iter().all(|key| key.as_ref().is_some_and(|key| siblings.find(key).is_some()))
    }

    /// Returns the blocks and instances that a node depends on, directly or through values.
    fn objects(&self, dependent: NodeRef) -> BTreeSet<NodeRef> {
        let mut objects = BTreeSet::new();
        let referenced = self.tables.deps(dependent).iter().copied();
        for dependency in referenced.chain(self.unreferenced(dependent)) {
            if let NodeRef::Value(..) = dependency {
                objects.extend(self.transitive.get(&dependency).into_iter().flatten());
            } else {
                objects.insert(dependency);
            }
        }
        objects
    }

    /// Returns the dependencies that no expression references: `depends_on` and the module call.
    fn unreferenced(&self, dependent: NodeRef) -> Vec<NodeRef> {
        let (node, module) = dependent.place();
        let mut referenced: HashSet<usize> = HashSet::default();
        for dependency in self.tables.deps(dependent) {
            let (referenced_node, _) = dependency.place();
            referenced.insert(referenced_node);
        }
        let nodes = &self.config_graph.nodes;
        let mut unreferenced = Vec::new();
        for dependency in self.config_graph.graph.dependencies(node) {
            if referenced.contains(&dependency) {
                continue;
            }
            // In another module, every instance of that module counts.
            let is_in_same_module = nodes[dependency].module() == nodes[node].module();
            let modules =
                if is_in_same_module { module..module + 1 } else { 0..self.modules(dependency) };
            for module in modules {
                unreferenced.push(match nodes[dependency] {
                    Node::Block(..) => NodeRef::Block(dependency, module),
                    _ => NodeRef::Value(dependency, module),
                });
            }
        }
        unreferenced
    }
}
