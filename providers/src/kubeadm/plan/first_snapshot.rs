//! Puts the first run of the snapshot job after the creation of a Kubernetes cluster.
//!
//! An earlier snapshot has no Kubernetes objects, and would be the latest one for up to a day.

use quorate_engine::provider::machines::{ObjectChange, PlannedChanges, Prerequisite};

use super::{is_in_api, kind};
use crate::builtin_block::BuiltinBlock;
use crate::kubeadm::commands::node::sets_up_node;
use crate::kubeadm::resource::cluster;

/// Makes each new snapshot job wait for the nodes and the manifests, if the plan creates a cluster.
///
/// No later plan has this order, and the timer never has it, so that a broken node cannot hold up
/// the backups of etcd.
pub(super) fn prerequisites(plan: &PlannedChanges<'_>) -> Vec<Prerequisite> {
    // A restore has put the objects into etcd already.
    if plan.is_part_of_restore || !plan.objects.iter().any(creates_cluster) {
        return Vec::new();
    }
    let kubernetes = plan.objects.iter().filter(|object| is_of_kubernetes(object));
    let earlier: Vec<_> = kubernetes.filter_map(|object| object.apply).collect();
    let mut prerequisites = Vec::new();
    for object in plan.objects.iter().filter(|object| is_new_snapshot_job(object)) {
        let Some((job, _)) = object.apply else { continue };
        prerequisites.extend(earlier.iter().map(|&(needs, _)| Prerequisite { job, needs }));
    }
    prerequisites
}

fn creates_cluster(object: &ObjectChange<'_>) -> bool {
    kind(object) == cluster::KIND
        && object.apply.is_some_and(|(_, planned)| planned.steps.iter().any(sets_up_node))
}

fn is_of_kubernetes(object: &ObjectChange<'_>) -> bool {
    kind(object).starts_with("kubeadm_") || is_in_api(object)
}

fn is_new_snapshot_job(object: &ObjectChange<'_>) -> bool {
    object.before.is_none() && BuiltinBlock::of(object.addr) == Some(BuiltinBlock::SnapshotJob)
}
