//! A machine that remains a node keeps its container runtime and its kubelet.

use quorate_engine::world::NodeEffect;

use super::NodeRollout;
use crate::host::node_programs::{KUBELET, is_runtime};

pub(super) fn check(rollout: &NodeRollout<'_>) -> Result<(), String> {
    for job in &rollout.jobs {
        // The machine joins again, with another name or role.
        if job.effects.iter().any(|(_, effect)| *effect == NodeEffect::Leave) {
            continue;
        }
        for (node, effect) in &job.effects {
            let NodeEffect::Stop(program) = effect else { continue };
            if node.stays && (program == KUBELET || is_runtime(program)) {
                let name = &node.machine.name;
                return Err(format!("{} would take {program} from the node {name}", job.addr));
            }
        }
    }
    Ok(())
}
