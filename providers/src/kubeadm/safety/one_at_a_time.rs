//! Only one node of a cluster is disrupted at a time, so that a bad change reaches no second one.

use std::collections::BTreeMap;

use quorate_engine::world::NodeEffect;

use super::{NodeJob, NodeRollout};
use crate::kubeadm::rollout::existing_nodes::ExistingNode;

/// A job, and the first node that it disrupts. Its own steps run one after another.
type Disrupting<'p> = (&'p NodeJob<'p>, &'p ExistingNode);

pub(super) fn check(rollout: &NodeRollout<'_>) -> Result<(), String> {
    let mut chains: BTreeMap<&str, Vec<Disrupting<'_>>> = BTreeMap::new();
    for job in &rollout.jobs {
        let Some(node) = first_disrupted(rollout, job) else { continue };
        // Sorting the jobs needs far fewer searches of the schedule than comparing all pairs.
        let chain = chains.entry(&node.cluster).or_default();
        let position = chain.partition_point(|(earlier, _)| rollout.precedes(earlier, job));
        let concurrent =
            chain[position..].iter().take_while(|(later, _)| !rollout.precedes(job, later));
        let concurrent: Vec<_> = concurrent.collect();
        if let Some((other_job, other)) =
            concurrent.iter().find(|(_, other)| other.key() != node.key())
        {
            return Err(format!(
                "{} and {} would disrupt the nodes {} and {} at the same time",
                other_job.addr, job.addr, other.machine.name, node.machine.name
            ));
        }
        if concurrent.is_empty() {
            chain.insert(position, (job, node));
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
