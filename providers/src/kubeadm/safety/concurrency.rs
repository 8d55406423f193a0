//! Only one node of a cluster is disrupted at a time, so that a bad change reaches no second one.
//! The exception is a batch: workers of one pool, up to its `max_unavailable`.

use std::collections::BTreeSet;

use quorate_engine::world::NodeEffect;

use super::{NodeJob, NodeRollout};
use crate::kubeadm::plan::existing_nodes::ExistingNode;

pub(super) fn check(rollout: &NodeRollout<'_>) -> Result<(), String> {
    // A job counts for the first node that it disrupts. Its own steps run one after another.
    let jobs = rollout.jobs.iter().filter_map(|job| Some((job, first_disrupted(rollout, job)?)));
    let jobs: Vec<(&NodeJob<'_>, &ExistingNode)> = jobs.collect();
    for &(job, node) in &jobs {
        let pool = rollout.pools.of_host(&node.machine.host);
        let mut down = BTreeSet::from([node.key()]);
        for &(other_job, other) in &jobs {
            if other.cluster != node.cluster || down.contains(&other.key()) {
                continue;
            }
            if rollout.precedes(job, other_job) || rollout.precedes(other_job, job) {
                continue;
            }
            down.insert(other.key());
            let is_same_pool = rollout.pools.of_host(&other.machine.host) == pool;
            if !is_same_pool || pool.is_none_or(|pool| down.len() > pool.limit) {
                return Err(format!(
                    "{} and {} would disrupt the nodes {} and {} at the same time, which no \
                     `max_unavailable` allows",
                    job.addr, other_job.addr, node.machine.name, other.machine.name
                ));
            }
        }
    }
    Ok(())
}

fn first_disrupted<'p>(rollout: &NodeRollout<'_>, job: &NodeJob<'p>) -> Option<&'p ExistingNode> {
    let disruptions = job.effects.iter().filter(|(_, effect)| disrupts(effect));
    let mut nodes = disruptions.map(|(node, _)| *node);
    nodes.find(|node| !rollout.reinstalled.contains(&node.key()))
}

fn disrupts(effect: &NodeEffect) -> bool {
    match effect {
        NodeEffect::Leave
        | NodeEffect::Restart(_)
        | NodeEffect::Stop(_)
        | NodeEffect::Install { .. }
        | NodeEffect::UpgradeComponents(_)
        | NodeEffect::SwitchRelease(_)
        | NodeEffect::Drain(_) => true,
        NodeEffect::SetUp | NodeEffect::AwaitSpareApiServer => false,
    }
}
