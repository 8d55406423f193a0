//! Verifies a finished plan against the invariants of a running Kubernetes cluster.
//!
//! The rules read only the [effects](NodeEffect) that the steps declare, and the order of their
//! jobs. So they hold for every resource type, also for one that does not know that its host is a
//! node. They judge what a plan changes, and not what it finds, so that a broken cluster can be
//! repaired. The snapshot before an upgrade is a rule of `etcd/safety`.
//!
//! The planners refuse what a user can get wrong, with a next step. A violation that reaches this
//! module is therefore a bug in Quorate.

mod api_server;
mod concurrency;
pub(crate) mod encryption_files;
pub(crate) mod pending_repair;
mod required_programs;
#[cfg(test)]
mod tests;
pub(crate) mod untried_settings;
mod version_skew;

use std::collections::BTreeSet;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::{Job, ScheduledPlan};
use quorate_engine::world::{NodeEffect, Step};

use crate::host::node_programs::effects_of;
use crate::kubeadm::plan::batches::Pools;
use crate::kubeadm::plan::existing_nodes::{self, ExistingNode, ExistingNodes, Transition};

/// Describes the first violation of an invariant, as a sentence without its period.
type NodeInvariant = fn(&NodeRollout<'_>) -> Result<(), String>;

const INVARIANTS: [NodeInvariant; 4] =
    [required_programs::check, api_server::check, concurrency::check, version_skew::check];

/// What a plan does to the nodes that exist.
struct NodeRollout<'p> {
    plan: &'p ScheduledPlan<'p>,
    nodes: &'p ExistingNodes,
    pools: Pools,
    /// The jobs that have an effect on any of them.
    jobs: Vec<NodeJob<'p>>,
    /// The names of the nodes on whose machines kubeadm runs anew, with those of their clusters.
    reinstalled: BTreeSet<(&'p str, &'p str)>,
}

/// A job, and the effects of its steps in their order.
struct NodeJob<'p> {
    job: Job,
    addr: &'p InstanceAddr,
    effects: Vec<(&'p ExistingNode, NodeEffect)>,
}

/// Returns the first invariant that a plan violates.
pub fn verify(plan: &ScheduledPlan<'_>) -> Option<Diagnostic> {
    // A restore stops all API servers, and its summary says so.
    if plan.is_part_of_restore {
        return None;
    }
    let objects =
        plan.objects.iter().filter(|object| existing_nodes::KINDS.contains(&object.kind()));
    let transitions: Vec<_> = objects
        .map(|object| Transition { addr: object.addr, before: object.before, after: object.after })
        .collect();
    let nodes = ExistingNodes::of(&transitions);
    if nodes.is_empty() {
        return None;
    }
    let rollout = NodeRollout::of(plan, &nodes, Pools::of(&transitions));
    let violation = INVARIANTS.iter().find_map(|check| check(&rollout).err())?;
    let detail = format!("{violation}. Nothing was changed.");
    Some(Diagnostic::bug("Plan is not safe for Kubernetes", detail))
}

impl<'p> NodeRollout<'p> {
    fn of(plan: &'p ScheduledPlan<'p>, nodes: &'p ExistingNodes, pools: Pools) -> NodeRollout<'p> {
        let mut rollout =
            NodeRollout { plan, nodes, pools, jobs: Vec::new(), reinstalled: BTreeSet::new() };
        for object in &plan.objects {
            for (job, steps) in object.jobs() {
                rollout.add(job, object.addr, steps);
            }
        }
        rollout
    }

    fn add(&mut self, job: Job, addr: &'p InstanceAddr, steps: &[Step]) {
        let mut effects = Vec::new();
        for step in steps {
            for effect in effects_of(step) {
                let node = self.node_of(step, &effect);
                // `destroy` stops all nodes, and its summary says so.
                let node = node.filter(|node| self.nodes.cluster_remains(&node.cluster));
                effects.extend(node.map(|node| (node, effect)));
            }
        }
        // A machine that is being set up serves nothing, so this job takes nothing from it.
        let set_up = effects.iter().find(|(_, effect)| *effect == NodeEffect::SetUp);
        if let Some(&(node, _)) = set_up {
            self.reinstalled.insert(node.key());
            effects.retain(|(other, _)| other.key() != node.key());
        }
        if !effects.is_empty() {
            self.jobs.push(NodeJob { job, addr, effects });
        }
    }

    fn node_of(&self, step: &Step, effect: &NodeEffect) -> Option<&'p ExistingNode> {
        let on_host = self.nodes.on(step.host.as_ref()?)?;
        let NodeEffect::Drain(name) = effect else { return Some(on_host) };
        self.nodes.of_cluster(&on_host.cluster).find(|node| node.machine.name == *name)
    }

    /// Returns true if the first job has succeeded whenever the second one starts.
    fn precedes(&self, earlier: &NodeJob<'_>, later: &NodeJob<'_>) -> bool {
        (self.plan.precedes)(earlier.job, later.job)
    }
}
