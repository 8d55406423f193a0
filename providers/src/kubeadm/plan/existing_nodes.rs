//! The machines that are nodes before a plan. Only their changes can take anything away.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::addr::InstanceAddr;
use quorate_engine::value::{Text, Value};
use quorate_engine::world::Host;

use super::survey::Nodes;
use crate::kube_formats::version::minor_of;
use crate::kubeadm::resource::join;
use crate::kubeadm::resource::node_config::versions::NodeVersions;
use crate::kubeadm::spec::node_host::NodeHost;
use crate::kubeadm::status::Kubernetes;

/// The resource types that describe nodes, and the members that can share their machines.
pub(crate) const KINDS: [&str; 6] = [
    "kubeadm_cluster",
    "kubeadm_external_etcd",
    "kubeadm_join",
    "kubeadm_node",
    MEMBER_KINDS[0],
    MEMBER_KINDS[1],
];
pub(crate) const MEMBER_KINDS: [&str; 2] = ["etcd_service", "etcd_static_pod"];

/// An object before a plan and after it.
pub(crate) struct Transition<'p> {
    pub addr: &'p InstanceAddr,
    pub before: Option<&'p Value>,
    pub after: Option<&'p Value>,
}

impl<'p> Transition<'p> {
    /// Returns an object that the plan leaves as it is.
    pub fn unchanged(addr: &'p InstanceAddr, object: &'p Value) -> Transition<'p> {
        Transition { addr, before: Some(object), after: Some(object) }
    }
}

/// A machine that is a node before a plan.
pub(crate) struct ExistingNode {
    /// See [`Kubernetes::name`].
    pub cluster: String,
    pub machine: NodeHost,
    /// True if the machine is a node after the plan too.
    pub stays: bool,
    /// The version of its API server, if it has one and a `kubeadm_node` has read it.
    pub api_server_version: Option<String>,
}

impl ExistingNode {
    /// Returns the names of its cluster and of itself.
    pub fn key(&self) -> (&str, &str) {
        (&self.cluster, &self.machine.name)
    }
}

/// The existing nodes of all clusters.
pub(crate) struct ExistingNodes {
    by_address: BTreeMap<Text, ExistingNode>,
    /// The names of the clusters that have a node after the plan.
    remaining_clusters: BTreeSet<String>,
}

impl ExistingNodes {
    /// Takes the objects of all [`KINDS`], also those that the plan does not cover.
    pub fn of(objects: &[Transition<'_>]) -> ExistingNodes {
        let before = nodes_among(objects, |object| object.before);
        let after = nodes_among(objects, |object| object.after);
        let mut by_address = BTreeMap::new();
        for (address, (cluster, machine)) in before {
            let stays = after.contains_key(&address);
            let node = ExistingNode { cluster, machine, stays, api_server_version: None };
            by_address.insert(address, node);
        }
        for object in objects.iter().filter(|object| &*object.addr.block.kind == "kubeadm_node") {
            let Some(before) = object.before else { continue };
            let Some(host) = Host::of_object(before) else { continue };
            if let Some(node) = by_address.get_mut(&host.address()) {
                node.api_server_version = NodeVersions::of(before).and_then(|node| node.components);
            }
        }
        let remaining_clusters = after.into_values().map(|(cluster, _)| cluster).collect();
        ExistingNodes { by_address, remaining_clusters }
    }

    /// Returns true if no machine is a node.
    pub fn is_empty(&self) -> bool {
        self.by_address.is_empty()
    }

    /// Returns the node on a machine.
    pub fn on(&self, host: &Host) -> Option<&ExistingNode> {
        self.by_address.get(&host.address())
    }

    /// Returns the nodes of one cluster.
    pub fn of_cluster<'n>(&'n self, cluster: &'n str) -> impl Iterator<Item = &'n ExistingNode> {
        self.by_address.values().filter(move |node| node.cluster == cluster)
    }

    /// Returns false if the plan destroys a cluster.
    pub fn cluster_remains(&self, cluster: &str) -> bool {
        self.remaining_clusters.contains(cluster)
    }

    /// Returns the nodes that stay, and whose API server does not support a kubelet of this version
    /// because it is older. (kubernetes.io: "Version Skew Policy")
    pub fn api_servers_behind<'n>(
        &'n self,
        cluster: &'n str,
        kubelet_version: &str,
    ) -> Vec<&'n ExistingNode> {
        let Some(kubelet) = minor_of(kubelet_version) else { return Vec::new() };
        let is_behind = |node: &&ExistingNode| {
            let api_server = node.api_server_version.as_deref().and_then(minor_of);
            api_server.is_some_and(|api_server| api_server < kubelet)
        };
        self.of_cluster(cluster).filter(|node| node.stays).filter(is_behind).collect()
    }
}

/// Returns the nodes that one version of the objects lists, each with the name of its cluster.
fn nodes_among<'p>(
    objects: &[Transition<'p>],
    version: fn(&Transition<'p>) -> Option<&'p Value>,
) -> BTreeMap<Text, (String, NodeHost)> {
    let of_kinds = |kinds: &[&str]| -> Vec<(InstanceAddr, Value)> {
        let selected = objects.iter().filter(|object| kinds.contains(&&*object.addr.block.kind));
        selected
            .filter_map(|object| Some((object.addr.clone(), version(object)?.clone())))
            .collect()
    };
    let mut nodes = BTreeMap::new();
    // A removal that was interrupted has left only the `kubeadm_join`.
    for (addr, object) in of_kinds(&["kubeadm_join"]) {
        if let Some(node) = join::node_host(&object) {
            nodes.insert(node.host.address(), (Kubernetes::name_of(&addr.module), node));
        }
    }
    for cluster in Kubernetes::among(&of_kinds).iter().map(Nodes::of) {
        for node in cluster.nodes {
            nodes.insert(node.host.address(), (cluster.name.clone(), node));
        }
    }
    nodes
}
