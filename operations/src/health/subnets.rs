//! Compares the subnets of Kubernetes with the networks of the hosts that a plan makes nodes.

use std::collections::BTreeSet;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::host_checks::Proposed;
use quorate_engine::world::{Host, Look, join_all};
use quorate_providers::host::routes;
use quorate_providers::kubeadm::checks::subnets;
use quorate_providers::kubeadm::{CLUSTER, sets_up_node};

/// Returns an error for a new cluster with an overlap, and a warning for one that exists.
pub(super) async fn check(look: &dyn Look, objects: &[Proposed<'_>]) -> Vec<Diagnostic> {
    let mut found = Vec::new();
    for cluster in objects.iter().filter(|object| &*object.addr.block.kind == CLUSTER) {
        let mut readings = Vec::new();
        for host in new_nodes(cluster, objects) {
            readings.push(async move { (host, routes::read(look, host).await) });
        }
        if readings.is_empty() {
            continue;
        }
        let overlap = subnets::check(cluster.before, cluster.after, &join_all(readings).await);
        found.extend(overlap.map(|overlap| overlap.about(cluster.addr.to_string())));
    }
    found
}

fn new_nodes<'p>(cluster: &Proposed<'_>, objects: &[Proposed<'p>]) -> BTreeSet<&'p Host> {
    let module = objects.iter().filter(|object| object.addr.module == cluster.addr.module);
    let setups = module.flat_map(|object| object.steps).filter(|step| sets_up_node(step));
    setups.filter_map(|step| step.host.as_ref()).collect()
}
