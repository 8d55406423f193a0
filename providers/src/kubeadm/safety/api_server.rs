//! An API server stays up, unless the summary announces the downtime.
//!
//! The plan cannot know which API servers will be ready hours later. So each stop must directly
//! follow a gate that asks them.

use quorate_engine::world::NodeEffect;
use serde::Deserialize as _;

use super::NodeRollout;
use crate::host::node_programs::KUBELET;
use crate::kube_formats::version::minor_of;
use crate::kubeadm::plan::existing_nodes::ExistingNode;
use crate::kubeadm::plan::survey::NodeSurvey;
use crate::kubeadm::spec::paths::API_SERVER;

pub(super) fn check(rollout: &NodeRollout<'_>) -> Result<(), String> {
    for job in &rollout.jobs {
        // The node whose API server is known to have a spare.
        let mut gated = None;
        for (node, effect) in &job.effects {
            match effect {
                NodeEffect::AwaitSpareApiServer => gated = Some(node.key()),
                // A drain takes minutes, in which the spare can fail.
                NodeEffect::Drain(_) => gated = None,
                _ if !stops_api_server(node, effect) => {}
                _ if gated == Some(node.key()) => {}
                _ if is_announced(rollout, node) || is_down_already(rollout, node) => gated = None,
                _ => {
                    return Err(format!(
                        "{} would stop the API server on {} without waiting for another one, and \
                         the summary announces no downtime",
                        job.addr, node.machine.name
                    ));
                }
            }
        }
    }
    Ok(())
}

fn stops_api_server(node: &ExistingNode, effect: &NodeEffect) -> bool {
    match effect {
        NodeEffect::Restart(program) | NodeEffect::Stop(program) => program == API_SERVER,
        NodeEffect::UpgradeComponents(_) => true,
        // A kubelet of another minor version can recreate the static pods.
        NodeEffect::Install { program, from: Some(from), to: Some(to) } if program == KUBELET => {
            let minors = minor_of(from).zip(minor_of(to));
            node.machine.is_control_plane && minors.is_some_and(|(from, to)| from != to)
        }
        _ => false,
    }
}

fn is_announced(rollout: &NodeRollout<'_>, node: &ExistingNode) -> bool {
    let mut outages = rollout.plan.disruptions.iter().filter(|disruption| disruption.is_api_down);
    outages.any(|outage| {
        outage.cluster.as_ref() == Some(&node.cluster) && outage.name == node.machine.name
    })
}

fn is_down_already(rollout: &NodeRollout<'_>, node: &ExistingNode) -> bool {
    let Some(surveys) = rollout.plan.survey else { return false };
    NodeSurvey::deserialize(&surveys[&node.cluster])
        .is_ok_and(|survey| !survey.may_serve(&node.machine))
}
