//! Finds the workers that are in repair: unreachable, and cordoned by the operator.
//!
//! A large cluster always has one. The cordon says that the operator knows, so such a worker fails
//! no run. An unreachable worker without it may have failed unnoticed.

use std::collections::BTreeSet;

use quorate_engine::world::{Host, Look};

use super::survey::{Nodes, ask};
use crate::kubeadm::api::drain::NodeQuery;
use crate::kubeadm::api::drain::cordon::{Cordon, Scheduling};
use crate::kubeadm::spec::node_host::NodeHost;

/// Returns the hosts of the workers in repair, among the `unusable` nodes of a cluster. If no API
/// server answers, there are none.
pub async fn workers_in_repair(look: &dyn Look, cluster: &Nodes) -> BTreeSet<Host> {
    let is_missing = |node: &&NodeHost| cluster.unusable.contains(&node.name);
    let missing = cluster.nodes.iter().filter(is_missing);
    let mut workers: Vec<&NodeHost> = missing.filter(|node| !node.is_control_plane).collect();
    if workers.is_empty() {
        return BTreeSet::new();
    }
    let cordoned = cordoned_by_operator(look, cluster).await;
    workers.retain(|worker| cordoned.contains(&worker.name));
    workers.into_iter().map(|worker| worker.host.clone()).collect()
}

/// Quorate's own cordon does not count: it marks a node that has not come back from its turn.
async fn cordoned_by_operator(look: &dyn Look, cluster: &Nodes) -> BTreeSet<String> {
    for node in cluster.control_planes() {
        if cluster.unusable.contains(&node.name) {
            continue;
        }
        let nodes = ask::<Vec<(String, Scheduling)>>(look, &node.host, NodeQuery::All).await;
        let Some(mut nodes) = nodes else { continue };
        nodes.retain(|(_, scheduling)| scheduling.cordon == Some(Cordon::Operator));
        return nodes.into_iter().map(|(name, _)| name).collect();
    }
    BTreeSet::new()
}
