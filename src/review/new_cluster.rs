//! Finds the Kubernetes clusters that a plan creates, and their settings.

use quorate_engine::plan::PlannedObject;
use quorate_engine::provider::machines::{NodeAction, NodeReport};
use quorate_engine::value::Value;
use quorate_providers::kube_formats::fields::{self, Fields};
use quorate_providers::kubeadm::status::Kubernetes;

use super::objects::{previous, text};
use super::resource_type::ResourceType;

/// Returns true for the `kubeadm_cluster` of a cluster that does not exist yet.
pub fn creates_kubernetes(nodes: &[NodeReport], object: &PlannedObject) -> bool {
    ResourceType::of(&object.addr) == ResourceType::KubeadmCluster
        && previous(object).is_none()
        && first_node(nodes, object).is_some()
}

/// Returns the node on which the cluster of an object is created.
pub fn first_node<'n>(nodes: &'n [NodeReport], object: &PlannedObject) -> Option<&'n NodeReport> {
    let cluster = Kubernetes::name_of(&object.addr.module);
    let mut own = nodes.iter().filter(|node| node.cluster == cluster);
    own.find(|node| node.actions().any(|action| *action == NodeAction::Create))
}

/// Returns the declared settings of a `kubeadm_cluster`, unless they are sensitive.
pub fn cluster_fields(cluster: &Value) -> Fields {
    text(cluster, "cluster_configuration").and_then(fields::of_declared).unwrap_or_default()
}
