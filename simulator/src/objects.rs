//! Simulates the objects of manifests, the bindings of users, and the pods of CoreDNS.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::world::{Connection, Query};
use quorate_providers::kubeadm::api::bindings::{Binding, PREFIX, SetBinding};
use quorate_providers::kubeadm::api::network::{Network, NetworkNode, NetworkPod};
use quorate_providers::kubeadm::api::objects::ApplyObject;
use quorate_transport::fake::World;
use serde_json::{Value as Json, json};

use super::{Inner, Simulation};

/// The kinds of every API version. Those with `true` have namespaces.
const KINDS: [(&str, bool); 6] = [
    ("ClusterRole", false),
    ("ClusterRoleBinding", false),
    ("ConfigMap", true),
    ("DaemonSet", true),
    ("Namespace", false),
    ("ServiceAccount", true),
];

/// The ClusterRoles for people that every cluster has.
const DEFAULT_ROLES: [&str; 4] = ["cluster-admin", "admin", "edit", "view"];

/// What the API has besides nodes and the workload.
#[derive(Clone, Default)]
pub struct Objects {
    /// The applied objects, by kind and name, such as `Namespace/kube-flannel`.
    pub applied: BTreeMap<String, Json>,
    /// The bindings of users, by the name of the user.
    pub bindings: BTreeMap<String, Binding>,
    /// True if an admission webhook rejects each change of those.
    pub rejects_bindings: bool,
    /// The node of each pod of CoreDNS.
    pub dns_nodes: Vec<String>,
    /// Further pods of the whole cluster.
    pub system_pods: Vec<Json>,
    /// True if a firewall drops the packets between pods on different nodes.
    pub is_overlay_blocked: bool,
    /// The nodes, with hosts of the same name, that no packet of a pod reaches or leaves until
    /// their Flannel restarts.
    pub cut_off: BTreeSet<String>,
    /// The hosts whose own firewall drops the packets of pods, which no restart changes.
    pub firewalled: BTreeSet<String>,
    /// The hosts that have such a firewall once they have rebooted.
    pub firewalled_at_boot: BTreeSet<String>,
    /// The hosts on which only every other attempt to reach a pod succeeds.
    pub intermittent: BTreeSet<String>,
}

impl Simulation {
    /// Reads or changes these objects.
    pub fn objects<T>(&self, access: impl FnOnce(&mut Objects) -> T) -> T {
        access(&mut self.inner().kubernetes.objects)
    }
}

impl Objects {
    pub(super) fn kinds() -> Json {
        let resource =
            |(kind, namespaced)| json!({ "name": kind, "kind": kind, "namespaced": namespaced });
        json!({ "resources": KINDS.map(resource) })
    }

    /// Rejects an object of an unknown kind.
    pub(super) fn apply(&mut self, request: &ApplyObject) -> Result<(), String> {
        let id = &request.0.id;
        if KINDS.iter().all(|(kind, _)| *kind != id.kind) {
            return Err(format!("the API server has no kind {}", id.kind));
        }
        self.applied.insert(format!("{}/{}", id.kind, id.name), request.annotated());
        Ok(())
    }

    pub(super) fn set_binding(&mut self, request: SetBinding) -> Result<(), String> {
        if self.rejects_bindings {
            return Err("an admission webhook denied the request".to_owned());
        }
        match request.binding {
            Some(binding) => self.bindings.insert(request.user, binding),
            None => self.bindings.remove(&request.user),
        };
        Ok(())
    }

    pub(super) fn binding(&self, name: &str) -> Option<Json> {
        let user = name.strip_prefix(PREFIX)?;
        Some(self.bindings.get(user)?.object(user))
    }

    pub(super) fn page_of_bindings(&self) -> Json {
        let bindings = self.bindings.iter().map(|(user, binding)| binding.object(user));
        json!({ "items": Vec::from_iter(bindings) })
    }

    pub(super) fn cluster_role(&self, name: &str) -> Option<Json> {
        if DEFAULT_ROLES.contains(&name) {
            return Some(json!({ "metadata": { "name": name } }));
        }
        self.applied.get(&format!("ClusterRole/{name}")).cloned()
    }

    pub(super) fn pods(&self) -> Vec<Json> {
        let dns_pod = |(number, node)| {
            let name = format!("coredns-{number}");
            json!({
                "metadata": { "namespace": "kube-system", "name": name, "labels": { "k8s-app": "kube-dns" } },
                "spec": { "nodeName": node },
                "status": {
                    "conditions": [{ "type": "Ready", "status": "True" }],
                    "podIP": dns_address(number),
                },
            })
        };
        self.dns_nodes.iter().enumerate().map(dns_pod).chain(self.system_pods.clone()).collect()
    }

    pub(super) fn dns_endpoints(&self) -> Json {
        let address = |(number, node)| json!({ "ip": dns_address(number), "nodeName": node });
        let addresses = Vec::from_iter(self.dns_nodes.iter().enumerate().map(address));
        json!({ "subsets": [{ "addresses": addresses }] })
    }

    /// Returns the pods of a namespace, without those of the workload.
    pub(super) fn pods_in(&self, namespace: &str) -> Vec<Json> {
        self.pods().into_iter().filter(|pod| pod["metadata"]["namespace"] == namespace).collect()
    }

    /// Connects from a host to a pod of CoreDNS.
    pub(super) fn connect(&self, host: &str, world: &World, address: &str) -> Connection {
        let mut pods = self.dns_nodes.iter().enumerate();
        let is_target_cut_off = pods
            .any(|(number, node)| dns_address(number) == address && self.cut_off.contains(node));
        let attempts = world.queries.iter().filter(|it| matches!(it, Query::Connections { .. }));
        let has_firewall = self.is_overlay_blocked
            || (self.intermittent.contains(host) && attempts.count().is_multiple_of(2))
            || self.firewalled.contains(host)
            || (self.firewalled_at_boot.contains(host) && world.reboots > 0);
        if has_firewall || is_target_cut_off || self.cut_off.contains(host) {
            return Connection::Failed("Connection timed out".to_owned());
        }
        Connection::Open
    }
}

fn dns_address(number: usize) -> String {
    format!("10.244.{number}.2")
}

impl Inner {
    /// Moves the pod that the real client would evict.
    pub(super) fn spread_dns(&mut self) {
        let nodes = self.node_objects().iter().map(NetworkNode::of).collect();
        let objects = &mut self.kubernetes.objects;
        let network =
            Network { nodes, pods: objects.pods().iter().filter_map(NetworkPod::of).collect() };
        let Some(crowded) = network.crowded_dns_pod() else { return };
        let other = network.nodes.iter().find(|node| Some(&node.name) != crowded.node.as_ref());
        objects.dns_nodes.pop();
        objects.dns_nodes.extend(other.map(|node| node.name.clone()));
    }
}
