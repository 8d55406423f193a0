//! No kubelet becomes newer than an API server. (kubernetes.io: "Version Skew Policy")
//!
//! A node that joins is exempt. It gets the declared version even in a half-upgraded cluster,
//! because the upgrade cannot go on until a lost control plane node has been replaced.

use quorate_engine::world::NodeEffect;

use super::{NodeJob, NodeRollout};
use crate::host::node_programs::KUBELET;
use crate::kube_formats::version::minor_of;
use crate::kubeadm::plan::existing_nodes::ExistingNode;

pub(super) fn check(rollout: &NodeRollout<'_>) -> Result<(), String> {
    for job in &rollout.jobs {
        for (position, (node, effect)) in job.effects.iter().enumerate() {
            let Some(version) = newer_kubelet(effect) else { continue };
            if rollout.reinstalled.contains(&node.key()) {
                continue;
            }
            let mut behind = rollout.nodes.api_servers_behind(&node.cluster, version).into_iter();
            let is_too_old = |api_server: &&ExistingNode| {
                !upgrades(&job.effects[..position], api_server, version)
                    && !is_upgraded_before(rollout, job, api_server, version)
            };
            if let Some(api_server) = behind.find(is_too_old) {
                return Err(format!(
                    "{} would give {} kubelet {version} before the API server on {} has that version",
                    job.addr, node.machine.name, api_server.machine.name
                ));
            }
        }
    }
    Ok(())
}

/// Returns the version of a kubelet that may have a later minor version than the one it replaces.
fn newer_kubelet(effect: &NodeEffect) -> Option<&str> {
    let NodeEffect::Install { program, from, to: Some(to) } = effect else { return None };
    let is_newer = from.as_deref().and_then(minor_of) < minor_of(to);
    (program == KUBELET && is_newer).then_some(to)
}

fn is_upgraded_before(
    rollout: &NodeRollout<'_>,
    job: &NodeJob<'_>,
    api_server: &ExistingNode,
    version: &str,
) -> bool {
    let mut upgrading =
        rollout.jobs.iter().filter(|other| upgrades(&other.effects, api_server, version));
    upgrading.any(|other| other.job != job.job && rollout.precedes(other, job))
}

fn upgrades(
    effects: &[(&ExistingNode, NodeEffect)],
    api_server: &ExistingNode,
    version: &str,
) -> bool {
    effects.iter().any(|(node, effect)| {
        let NodeEffect::UpgradeComponents(to) = effect else { return false };
        node.key() == api_server.key() && minor_of(to) >= minor_of(version)
    })
}
