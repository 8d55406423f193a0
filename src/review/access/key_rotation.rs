//! The steps of a rotation of the Kubernetes keys: whose certificates and tokens count afterward.

use quorate_engine::plan::PlannedObject;
use quorate_providers::kubeadm::resource::cluster::generations::LastStep;
use quorate_providers::kubeadm::spec::rotation::RotationStep;

use super::{Access, AccessKind};
use crate::review::objects::begun_rotation_step;

/// Describes the step that the change of a `kubeadm_cluster` begins.
pub fn access(object: &PlannedObject) -> Option<Access> {
    let LastStep { step, before, after, .. } = begun_rotation_step(object)?;
    Some(match step {
        RotationStep::Trust => {
            let name = after.last()?;
            let line = format!("Kubernetes accepts certificates and tokens from the new CA {name}");
            Access::grant(AccessKind::Ca, line)
        }
        RotationStep::Sign => {
            let line = format!("Clients of Kubernetes must trust {}", after.first()?);
            Access::change(AccessKind::Ca, line)
        }
        RotationStep::Remove => {
            let line = format!("All kubeconfigs and tokens from {} stop working", before.last()?);
            Access::revoke(AccessKind::Ca, line)
        }
    })
}
