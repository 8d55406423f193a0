//! Decides from the reports of its nodes whether a Kubernetes cluster is down. That takes definite
//! evidence: a node that could not be queried may be serving.

use super::{Kubernetes, ReportedNode};
use crate::kubeadm::observe::health::{NodePart, PartReadiness, PartVerdict};

/// Returns what is down and why, in one line. Each kind of outage would cause the later ones.
pub(crate) fn of(cluster: &Kubernetes) -> Option<String> {
    // The operator has yet to run kubeadm on the hosts in `control_planes`.
    if !cluster.is_managed && !cluster.nodes.iter().any(ReportedNode::is_set_up) {
        return None;
    }
    let control_planes: Vec<&ReportedNode> =
        cluster.nodes.iter().filter(|node| node.is_control_plane).collect();
    of_api_servers(cluster, &control_planes)
        .or_else(|| of_endpoint(cluster, &control_planes))
        .or_else(|| of_leaders(&control_planes, NodePart::Controllers, NodePart::ControllerManager))
        .or_else(|| of_leaders(&control_planes, NodePart::Scheduling, NodePart::Scheduler))
        .or_else(|| of_nodes(cluster, &control_planes))
}

fn of_api_servers(cluster: &Kubernetes, control_planes: &[&ReportedNode]) -> Option<String> {
    let is_down =
        |node: &&ReportedNode| matches!(node.api_server(), Some(PartReadiness::NotReady(_)));
    if !control_planes.iter().all(is_down) {
        return None;
    }
    // An unmanaged cluster can have control plane nodes that Quorate does not know.
    if !cluster.is_managed && control_planes.iter().any(|node| node.works(NodePart::Endpoint)) {
        return None;
    }
    let node = control_planes.first()?;
    let name = &node.name;
    if let Some(why) = node.failure(NodePart::Kubelet).and_then(PartVerdict::summary) {
        return Some(format!("no API server is ready. The kubelet of {name} is down: {why}"));
    }
    let why = node.failure(NodePart::ApiServer).and_then(PartVerdict::summary);
    let why = why.as_deref().or(node.api_server()?.failure())?;
    Some(format!("no API server is ready. On {name}, {why}"))
}

fn of_endpoint(cluster: &Kubernetes, control_planes: &[&ReportedNode]) -> Option<String> {
    // A worker only opens a connection, which a load balancer accepts even without a backend.
    let witnesses = if control_planes.iter().any(|node| node.is_set_up()) {
        control_planes.to_vec()
    } else {
        cluster.nodes.iter().collect()
    };
    let (node, verdict) = uncontested_failure(&witnesses, NodePart::Endpoint)?;
    // `status HOST` has one witness, whose own network may be at fault.
    if cluster.addr.is_none() && may_serve_others(cluster, node) {
        return None;
    }
    let url = node.health()?.endpoint.as_ref()?;
    Some(format!("the endpoint {url} does not answer from {}: {}", node.name, verdict.summary()?))
}

/// Returns true unless the Node objects show that no node but the `witness` reaches an API server.
fn may_serve_others(cluster: &Kubernetes, witness: &ReportedNode) -> bool {
    // A worker that cannot reach the endpoint sees nothing of the cluster.
    if !witness.is_control_plane {
        return true;
    }
    let mut others = cluster.objects().iter().filter(|object| object.name != witness.object_name());
    others.any(|object| object.readiness == PartReadiness::Ready)
}

fn of_leaders(
    control_planes: &[&ReportedNode],
    lease: NodePart,
    process: NodePart,
) -> Option<String> {
    let (node, verdict) = uncontested_failure(control_planes, lease)?;
    let Some(why) = node.failure(process).and_then(PartVerdict::summary) else {
        return verdict.summary();
    };
    Some(format!("{}. On {}, {why}", verdict.readiness.failure()?, node.name))
}

fn of_nodes(cluster: &Kubernetes, control_planes: &[&ReportedNode]) -> Option<String> {
    // A worker sees no other node.
    if control_planes.is_empty() {
        return None;
    }
    // The cluster is being set up, and that has a finding of its own.
    if cluster.lacks_cni() {
        return None;
    }
    if cluster.objects().iter().any(|object| object.readiness == PartReadiness::Ready) {
        return None;
    }
    let first = cluster.objects().first()?;
    Some(format!("no node is ready. On {}, {}", first.name, first.readiness.failure()?))
}

/// Returns the first node on which a part fails, unless it works on another.
fn uncontested_failure<'n>(
    nodes: &[&'n ReportedNode],
    part: NodePart,
) -> Option<(&'n ReportedNode, &'n PartVerdict)> {
    if nodes.iter().any(|node| node.works(part)) {
        return None;
    }
    nodes.iter().find_map(|&node| Some((node, node.failure(part)?)))
}
