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
        for (position, (node, effect)) in job.effects.iter().enumerate() {
            let NodeEffect::Stop(program) = effect else { continue };
            // The job changes files that the program would write again while it runs.
            let restart = NodeEffect::Restart(program.clone());
            let mut later = job.effects[position..].iter();
            if later.any(|(other, effect)| other.key() == node.key() && *effect == restart) {
                continue;
            }
            if node.stays && (program == KUBELET || is_runtime(program)) {
                let name = &node.machine.name;
                return Err(format!("{} would take {program} from the node {name}", job.addr));
            }
        }
    }
    Ok(())
}
