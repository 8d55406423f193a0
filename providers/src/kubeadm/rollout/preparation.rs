//! Makes kubeadm wait for the preparation of its host, although no reference says so.

use quorate_engine::provider::machines::{PlannedChanges, Prerequisite};

use super::{is_on, kind, removal};
use crate::kubeadm::resource::readiness::prepares_node;

/// Returns the changes that each `kubeadm init` and `kubeadm join` needs on its host.
pub(super) fn prerequisites(plan: &PlannedChanges<'_>) -> Vec<Prerequisite> {
    let mut prerequisites = Vec::new();
    for (job, host) in removal::setups(plan) {
        for object in plan.objects.iter().filter(|object| prepares_node(kind(object))) {
            let Some((needs, planned)) = object.apply else { continue };
            if is_on(&planned.after, host) {
                prerequisites.push(Prerequisite { job, needs });
            }
        }
    }
    prerequisites
}
