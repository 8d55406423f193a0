//! Turns the changes of a plan into a dependency graph of jobs.
//!
//! References determine the order, so module authors do not number their steps. The submodules add
//! the orders that no reference expresses.

mod machines;
mod member_inputs;
mod members;
mod removals;

use std::collections::BTreeMap;

use rustc_hash::FxHashMap as HashMap;

use super::Planning;
use crate::addr::ModulePath;
use crate::config::{Config, DependsOn};
use crate::config_graph::{ConfigGraph, Node};
use crate::diag::Diagnostic;
use crate::evaluation::NodeRef;
use crate::graph::Graph;
use crate::state::State;
use crate::state::refactor::Prior;
use crate::value::Text;

pub use crate::provider::scheduled_plan::Job;

/// All jobs of a plan.
#[derive(Debug)]
pub struct Schedule {
    /// The jobs, and the jobs that each waits for.
    pub graph: Graph<Job>,
    /// The place of each job of the graph that belongs to a round with several machines.
    pub batches: HashMap<usize, BatchSlot>,
}

/// One of the machines that share a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BatchSlot {
    /// The index of the round in [`Planning::rounds`].
    pub round: usize,
    /// The index of the machine in that round.
    pub machine: usize,
}

/// Schedules a plan.
///
/// # Errors
/// Fails if the dependencies conflict with the order in which cluster members must change. Any
/// other cycle is a bug, because the configuration graph is acyclic.
pub fn schedule(
    planning: &Planning,
    config_graph: &ConfigGraph,
    config: &Config,
    state: &State,
) -> Result<Schedule, Diagnostic> {
    let mut scheduler = Scheduler {
        planning,
        config_graph,
        config,
        graph: Graph::default(),
        jobs: HashMap::default(),
        objects: Vec::new(),
        removals: BTreeMap::new(),
        early_jobs: HashMap::default(),
        member_order: Vec::new(),
        batches: HashMap::default(),
    };
    scheduler.add_jobs();
    scheduler.add_reference_edges();
    scheduler.add_depends_on_edges();
    scheduler.add_planned_edges();
    // Removals follow the dependencies in the state, which must have the addresses of the plan.
    let mut moved = BTreeMap::new();
    for object in &planning.plan.objects {
        if let Some(from) = &object.moved_from {
            moved.insert(object.addr.clone(), from.clone());
        }
    }
    let prior = Prior::of(state).readdressed(&moved);
    scheduler.order_replacement_phases();
    scheduler.remove_displaced_first();
    scheduler.delete_dependents_first(&prior.state);
    scheduler.one_member_at_a_time();
    scheduler.stop_before_bootstrap();
    scheduler.initial_members_first();
    // These give way to the edges that exist by now, so they come last.
    scheduler.one_input_at_a_time(&prior.state);
    scheduler.remove_dependents_first(&prior.state);
    scheduler.prerequisites_first();
    scheduler.add_early_jobs();
    scheduler.one_round_at_a_time();
    match scheduler.graph.order() {
        Ok(_) => Ok(Schedule { graph: scheduler.graph, batches: scheduler.batches }),
        Err(cycle) => Err(scheduler.cycle_error(&cycle)),
    }
}

struct Scheduler<'a> {
    planning: &'a Planning,
    config_graph: &'a ConfigGraph,
    config: &'a Config,
    graph: Graph<Job>,
    /// The jobs of values and instances, and the gates that wait for all instances of a block.
    jobs: HashMap<NodeRef, usize>,
    /// The job of each object, by the index of the object.
    objects: Vec<usize>,
    /// The destroy jobs of replacements, by object index.
    removals: BTreeMap<usize, usize>,
    /// Ordering constraints between members, as (later, earlier) object indices.
    member_order: Vec<(usize, usize)>,
    /// Where the graph has each [`Job::Early`].
    early_jobs: HashMap<Job, usize>,
    batches: HashMap<usize, BatchSlot>,
}

impl Scheduler<'_> {
    fn module_instance_count(&self, path: &ModulePath) -> usize {
        self.planning.tables.instances_of(path).len()
    }

    /// Adds a job for each value and object, and a gate that waits for all instances of each block.
    fn add_jobs(&mut self) {
        for (node, config_node) in self.config_graph.nodes.iter().enumerate() {
            for module in 0..self.module_instance_count(config_node.module()) {
                let (node_ref, job) = match config_node {
                    Node::Block(..) => (NodeRef::Block(node, module), Job::Gate),
                    _ => (NodeRef::Value(node, module), Job::Value(node, module)),
                };
                self.jobs.insert(node_ref, self.graph.add(job));
            }
        }
        for (index, source) in self.planning.sources.iter().enumerate() {
            let job = self.graph.add(Job::Object(index));
            self.objects.push(job);
            if self.planning.plan.objects[index].change.has_two_phases() {
                self.removals.insert(index, self.graph.add(Job::Remove(index)));
            }
            if let Some(instance) = source.instance {
                self.jobs.insert(NodeRef::Instance(instance), job);
                self.wait(self.job(NodeRef::Block(instance.node, instance.module)), Some(job));
            }
        }
    }

    /// Makes `job` wait for `on`, if the plan has both.
    fn wait(&mut self, job: Option<usize>, on: Option<usize>) {
        if let Some(job) = job
            && let Some(on) = on
        {
            self.graph.add_dependency(job, on);
        }
    }

    /// Returns the job of a node. A data source that was already read has none.
    fn job(&self, node_ref: NodeRef) -> Option<usize> {
        self.jobs.get(&node_ref).copied()
    }

    /// Returns the job of a node in one module instance.
    fn job_in(&self, module: usize, node: &Node) -> Option<usize> {
        let index = self.config_graph.find(node)?;
        self.job(match node {
            Node::Block(..) => NodeRef::Block(index, module),
            _ => NodeRef::Value(index, module),
        })
    }

    /// Makes each job wait for the nodes that its expressions refer to.
    fn add_reference_edges(&mut self) {
        let jobs: Vec<(NodeRef, usize)> =
            self.jobs.iter().map(|(node_ref, job)| (*node_ref, *job)).collect();
        for (node_ref, job) in jobs {
            // The job of a block is only a gate. Its instances have the references.
            if matches!(node_ref, NodeRef::Block(..)) {
                continue;
            }
            for dependency in self.planning.tables.deps(node_ref) {
                self.wait(Some(job), self.job(*dependency));
            }
            let (node, module) = node_ref.place();
            self.wait(Some(job), self.call_of(node, module));
        }
    }

    /// Makes each change wait for the changes that the planner has put before it.
    fn add_planned_edges(&mut self) {
        for (index, source) in self.planning.sources.iter().enumerate() {
            for earlier in &source.waits_for {
                self.graph.add_dependency(self.objects[index], self.objects[*earlier]);
            }
        }
    }

    /// Returns the job of the module call that contains a node.
    fn call_of(&self, node: usize, module: usize) -> Option<usize> {
        let path = self.config_graph.nodes[node].module();
        let (name, caller) = path.0.split_last()?;
        let parent = self.planning.tables.instances_of(path).get(module)?.parent;
        self.job_in(parent, &Node::Call(ModulePath(caller.to_vec()), name.clone()))
    }

    /// Makes each job wait for the nodes listed in `depends_on`.
    fn add_depends_on_edges(&mut self) {
        for (node, config_node) in self.config_graph.nodes.iter().enumerate() {
            let path = config_node.module();
            for module in 0..self.module_instance_count(path) {
                self.add_depends_on_edges_of(node, path, module);
            }
        }
    }

    fn add_depends_on_edges_of(&mut self, node: usize, path: &ModulePath, module: usize) {
        let Some(config) = self.config.modules.get(path) else { return };
        let depends_on = match &self.config_graph.nodes[node] {
            Node::Done(_) => return self.done_waits_for_all(node, path, module),
            Node::Block(_, addr) => config.blocks.get(addr).map(|block| &block.depends_on),
            Node::Call(_, name) => config.calls.get(name).map(|call| &call.depends_on),
            Node::Output(_, name) => config.outputs.get(name).map(|output| &output.depends_on),
            Node::Variable(..) | Node::Local(..) => None,
        };
        let Some(depends_on) = depends_on else { return };
        if depends_on.is_empty() {
            return;
        }
        // A block has a job for each instance. Any other node has one job, for its value.
        let instances = self.planning.tables.instance_refs(node, module).map(NodeRef::Instance);
        let node_refs = instances.chain([NodeRef::Value(node, module)]);
        let jobs: Vec<usize> = node_refs.filter_map(|node_ref| self.job(node_ref)).collect();
        for entry in depends_on.iter() {
            for earlier in self.jobs_before(path, module, &entry.on) {
                for job in &jobs {
                    self.graph.add_dependency(*job, earlier);
                }
            }
        }
    }

    /// Returns the jobs that one entry of `depends_on` names.
    fn jobs_before(&self, path: &ModulePath, module: usize, on: &DependsOn) -> Vec<usize> {
        let node = match on {
            DependsOn::Module(name) => return self.done_of_children(path, module, name),
            DependsOn::Block(addr) => Node::Block(path.clone(), addr.clone()),
            DependsOn::Named(root, name) if &**root == "var" => {
                Node::Variable(path.clone(), name.clone())
            }
            DependsOn::Named(_, name) => Node::Local(path.clone(), name.clone()),
        };
        self.job_in(module, &node).into_iter().collect()
    }

    /// Returns the `Done` job of each module instance that the call `name` creates.
    fn done_of_children(&self, path: &ModulePath, module: usize, name: &Text) -> Vec<usize> {
        let child_path = path.child(name.clone());
        let done = Node::Done(child_path.clone());
        let mut jobs = Vec::new();
        for (index, child) in self.planning.tables.instances_of(&child_path).iter().enumerate() {
            if child.parent == module {
                jobs.extend(self.job_in(index, &done));
            }
        }
        jobs
    }

    /// Makes the `Done` job of a module instance wait for its blocks, outputs and child modules.
    fn done_waits_for_all(&mut self, node: usize, path: &ModulePath, module: usize) {
        let done = self.job(NodeRef::Value(node, module));
        let Some(config) = self.config.modules.get(path) else { return };
        let blocks = config.blocks.keys().map(|addr| Node::Block(path.clone(), addr.clone()));
        let outputs = config.outputs.keys().map(|name| Node::Output(path.clone(), name.clone()));
        for part in blocks.chain(outputs) {
            self.wait(done, self.job_in(module, &part));
        }
        for name in config.calls.keys() {
            for child in self.done_of_children(path, module, name) {
                self.wait(done, Some(child));
            }
        }
    }
}
