//! Makes kubeadm wait for the preparation of its host, and the package manager for its proxy,
//! although no reference says so.

use quorate_engine::provider::machines::{PlannedChanges, Prerequisite};
use quorate_engine::world::{Host, Op, PROXY_FILE, Step};

use super::{is_on, kind, removal};
use crate::attrs;
use crate::kubeadm::resource::readiness::prepares_node;

/// Returns the changes that each `kubeadm init`, `kubeadm join` and package needs on its host.
pub(super) fn prerequisites(plan: &PlannedChanges<'_>) -> Vec<Prerequisite> {
    let mut prerequisites = proxies_before_packages(plan);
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

fn proxies_before_packages(plan: &PlannedChanges<'_>) -> Vec<Prerequisite> {
    let changes = || plan.objects.iter().filter_map(|object| object.apply);
    let installs = |step: &Step| {
        matches!(step.op, Op::InstallPackages { .. } | Op::InstallKernelModules { .. })
    };
    let mut prerequisites = Vec::new();
    for (needs, file) in
        changes().filter(|(_, it)| attrs::text(&it.after, "path") == Some(PROXY_FILE))
    {
        let Some(host) = Host::of_object(&file.after) else { continue };
        for (job, planned) in changes() {
            if is_on(&planned.after, &host) && planned.steps.iter().any(installs) {
                prerequisites.push(Prerequisite { job, needs });
            }
        }
    }
    prerequisites
}
