//! What shows whether the pod network of a new cluster works: its nodes, and the pods of CoreDNS.

use std::net::IpAddr;

use quorate_engine::advice::{Quorate, Scope, help};
use quorate_engine::world::{Host, Look, Reply, WorldError};
use quorate_transport::error;
use quorate_transport::services::Caller;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::add_ons::{self, AddOns, DaemonSet};
use super::client::get_own;
use super::crossing::Crossing;
use super::drain::cordon::{Ready, Scheduling};
use super::kube_proxy::ProxyQuery;
use super::request::{self, NodeRequest};
use super::response::elements;
use super::{drain, kubelets, paging};
use crate::kube_formats::taint::CONTROL_PLANE_TAINT;
use crate::kubeadm::spec::paths::{ADMIN_CONF, MANIFEST};
use crate::kubelet::failure_log::plain;

pub(crate) const DNS_PORT: u16 = 53;
/// The taint that a node keeps for a moment after it has become ready.
const NOT_READY_TAINT: &str = "node.kubernetes.io/not-ready";
/// The reasons for which the kubelet lets a container wait while nothing is wrong.
const STARTING: [&str; 2] = ["ContainerCreating", "PodInitializing"];

/// A node.
#[derive(Debug, Serialize, Deserialize)]
pub struct NetworkNode {
    /// Its name.
    pub name: String,
    /// The address that its pods see as `status.hostIP`.
    pub address: Option<IpAddr>,
    /// Why it is not ready, unless it is.
    pub why_not_ready: Option<String>,
    /// True if CoreDNS could be scheduled on it.
    takes_dns: bool,
}

impl NetworkNode {
    /// Reads an object of the API.
    pub fn of(node: &Json) -> NetworkNode {
        let Scheduling { ready, cordon, taints, .. } = Scheduling::of(node);
        let is_tainted = elements(&node["spec"]["taints"]).any(|it| it["key"] == NOT_READY_TAINT);
        let why_not_ready = match ready {
            Ready::True if is_tainted => Some(format!("it still has the taint {NOT_READY_TAINT}")),
            Ready::True => None,
            Ready::False | Ready::Unknown => Some(text(&condition(node, "Ready")["message"])),
        };
        // (kubeadm, cmd/kubeadm/app/phases/addons/dns/manifests.go)
        let is_tolerated = |key: &String| key == CONTROL_PLANE_TAINT || key == "CriticalAddonsOnly";
        let takes_dns =
            why_not_ready.is_none() && cordon.is_none() && taints.iter().all(is_tolerated);
        let name = text(&node["metadata"]["name"]);
        NetworkNode { name, address: host_ip(node), why_not_ready, takes_dns }
    }
}

/// (Kubernetes, `GetNodeHostIPs` in pkg/util/node)
fn host_ip(node: &Json) -> Option<IpAddr> {
    ["InternalIP", "ExternalIP"].into_iter().find_map(|kind| {
        let entry = elements(&node["status"]["addresses"]).find(|entry| entry["type"] == kind)?;
        entry["address"].as_str()?.parse().ok()
    })
}

/// A pod of CoreDNS, or of a DaemonSet on the hosts' network, as those of a CNI and kube-proxy are.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NetworkPod {
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// Its UID.
    pub uid: String,
    /// `None` until it is scheduled.
    pub node: Option<String>,
    /// Its IP address, as its kubelet reports it.
    pub address: Option<IpAddr>,
    /// The name of the DaemonSet that owns it.
    pub daemon_set: Option<String>,
    /// True for CoreDNS.
    pub is_dns: bool,
    /// True if it passes its readiness probes.
    pub is_ready: bool,
    /// Why it cannot start, if the API says so.
    pub failure: Option<String>,
}

impl NetworkPod {
    /// Reads an object of the API. Returns `None` for other pods, and for those that are ending.
    pub fn of(pod: &Json) -> Option<NetworkPod> {
        let metadata = &pod["metadata"];
        let is_dns =
            metadata["namespace"] == "kube-system" && metadata["labels"]["k8s-app"] == "kube-dns";
        let owner = elements(&metadata["ownerReferences"]).find(|it| it["kind"] == "DaemonSet");
        let serves_network = is_dns || (owner.is_some() && pod["spec"]["hostNetwork"] == true);
        // Any kubelet can create a mirror pod, with any labels.
        let is_mirror = !metadata["annotations"]["kubernetes.io/config.mirror"].is_null();
        if !serves_network || is_mirror || !metadata["deletionTimestamp"].is_null() {
            return None;
        }
        Some(NetworkPod {
            namespace: text(&metadata["namespace"]),
            name: text(&metadata["name"]),
            uid: text(&metadata["uid"]),
            node: pod["spec"]["nodeName"].as_str().map(plain),
            address: pod["status"]["podIP"].as_str().and_then(|address| address.parse().ok()),
            daemon_set: owner.map(|owner| text(&owner["name"])),
            is_dns,
            is_ready: condition(pod, "Ready")["status"] == "True",
            failure: failure_of(pod),
        })
    }

    /// Returns the advice for a pod that does not work.
    pub fn how_to_inspect(&self) -> String {
        let NetworkPod { namespace, name, .. } = self;
        format!("See `kubectl -n {namespace} describe pod {name}`, and the logs of that pod.")
    }
}

fn failure_of(pod: &Json) -> Option<String> {
    let lists = ["initContainerStatuses", "containerStatuses"];
    let mut containers = lists.into_iter().flat_map(|list| elements(&pod["status"][list]));
    containers.find_map(|container| {
        let waiting = &container["state"]["waiting"];
        let reason = waiting["reason"].as_str().filter(|reason| !STARTING.contains(reason))?;
        Some(format!("{} (\"{}\")", plain(reason), text(&waiting["message"])))
    })
}

fn condition<'o>(object: &'o Json, kind: &str) -> &'o Json {
    let mut conditions = elements(&object["status"]["conditions"]);
    conditions.find(|condition| condition["type"] == kind).unwrap_or(&Json::Null)
}

fn text(field: &Json) -> String {
    plain(field.as_str().unwrap_or_default())
}

/// What the API says about the pod network.
#[derive(Debug, Serialize, Deserialize)]
pub struct Network {
    /// All nodes.
    pub nodes: Vec<NetworkNode>,
    /// The pods that belong to it.
    pub pods: Vec<NetworkPod>,
}

impl Network {
    async fn read(caller: &Caller) -> Result<Network, String> {
        let files = [MANIFEST.to_owned(), ADMIN_CONF.to_owned()];
        let caller = &caller.with_files(&files).await.map_err(|error| error.detail)?;
        let (nodes, pods) = tokio::try_join!(
            paging::list(|path| get_own(caller, path), "/api/v1/nodes", None, NetworkNode::of),
            paging::list(|path| get_own(caller, path), "/api/v1/pods", None, NetworkPod::of),
        )?;
        Ok(Network { nodes, pods: pods.into_iter().flatten().collect() })
    }

    /// Returns the pods of CoreDNS. There are none if its add-on is skipped.
    pub fn dns_pods(&self) -> impl Iterator<Item = &NetworkPod> {
        self.pods.iter().filter(|pod| pod.is_dns)
    }

    /// Returns a pod of CoreDNS, if all share a node and another node could take one.
    ///
    /// Both start on the first node that is ready, and Kubernetes never moves a pod. The Deployment
    /// prefers separate nodes, so the replacement of an evicted one goes elsewhere.
    pub fn crowded_dns_pod(&self) -> Option<&NetworkPod> {
        let pods: Vec<&NetworkPod> = self.dns_pods().collect();
        let [first, .., last] = pods[..] else { return None };
        let shared = first.node.as_ref()?;
        let has_room = self.nodes.iter().any(|node| node.takes_dns && node.name != *shared);
        (has_room && pods.iter().all(|pod| pod.node == first.node)).then_some(last)
    }
}

/// A query whose reply [`drain::decode`] reads.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum NetworkQuery {
    /// The [`Network`].
    State,
    /// The [`Crossing`] of the queried host, if that is a node. It has this name.
    CrossFrom(String),
    /// The [`AddOns`], with these DaemonSets.
    AddOns(Vec<DaemonSet>),
    /// The [`kubelets::UnreachableKubelet`] values among the nodes with these names.
    Kubelets(Vec<String>),
    /// What that query says.
    KubeProxy(ProxyQuery),
}

impl NodeRequest for NetworkQuery {
    const NAME: &str = "Network";
}

impl NetworkQuery {
    /// Sends the query to a host. Returns `None` if it fails.
    pub async fn ask<T: DeserializeOwned>(self, look: &dyn Look, host: &Host) -> Option<T> {
        let replies = look.ask(host, vec![request::query(&self)]).await.ok()?;
        drain::decode(replies.first()).ok()
    }

    pub async fn answer(&self, caller: &Caller) -> Reply {
        let result = match self {
            NetworkQuery::State => json!(Network::read(caller).await),
            NetworkQuery::CrossFrom(name) => json!(Crossing::from_node(caller, name).await),
            NetworkQuery::AddOns(wanted) => json!(AddOns::read(caller, wanted).await),
            NetworkQuery::Kubelets(nodes) => json!(kubelets::find_unreachable(caller, nodes).await),
            NetworkQuery::KubeProxy(query) => Box::pin(query.answer(caller)).await,
        };
        Reply::Message(result.to_string().as_bytes().into())
    }
}

/// Evicts the [`Network::crowded_dns_pod`], if there is one.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SpreadDns {}

impl NodeRequest for SpreadDns {
    const NAME: &str = "SpreadDns";
}

impl SpreadDns {
    pub async fn run(&self, caller: &Caller) -> Result<Reply, WorldError> {
        evict_crowded_pod(caller).await.map(|()| Reply::Done).map_err(|why| {
            let detail = format!("Both pods of CoreDNS may still share a node: {why}.");
            let help = help!("To try again, run: {}", Quorate::Apply.scope(Scope::AsWritten));
            error::world("Cannot spread CoreDNS", detail, help)
        })
    }
}

async fn evict_crowded_pod(caller: &Caller) -> Result<(), String> {
    let network = Network::read(caller).await?;
    let Some(pod) = network.crowded_dns_pod() else { return Ok(()) };
    drain::evict(caller, &pod.namespace, &pod.name, &pod.uid).await
}

/// Evicts Flannel's pod from the node with this name, if there is one. Its DaemonSet replaces it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RestartFlannel(pub String);

impl NodeRequest for RestartFlannel {
    const NAME: &str = "RestartFlannel";
}

impl RestartFlannel {
    pub async fn run(&self, caller: &Caller) -> Result<Reply, WorldError> {
        self.evict(caller).await.map(|()| Reply::Done).map_err(|why| {
            let node = &self.0;
            let detail = format!("The pods on {node} may have no network: {why}.");
            let help = format!(
                "Run `kubectl -n kube-flannel delete pod --field-selector spec.nodeName={node}`."
            );
            error::world("Cannot restart Flannel", detail, help)
        })
    }

    async fn evict(&self, caller: &Caller) -> Result<(), String> {
        let flannel = DaemonSet::flannel();
        let pods = add_ons::read_pods(caller, std::slice::from_ref(&flannel)).await?;
        let is_own = |pod: &&NetworkPod| flannel.owns(pod) && pod.node.as_ref() == Some(&self.0);
        let Some(pod) = pods.iter().find(is_own) else { return Ok(()) };
        drain::evict(caller, &pod.namespace, &pod.name, &pod.uid).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dns_pod_is_evicted_only_if_another_node_takes_it() {
        let node = |name: &str, spec: Json| {
            let status = json!({ "conditions": [{ "type": "Ready", "status": "True" }] });
            NetworkNode::of(
                &json!({ "metadata": { "name": name }, "spec": spec, "status": status }),
            )
        };
        let pod = |node: &str| {
            let metadata =
                json!({ "namespace": "kube-system", "labels": { "k8s-app": "kube-dns" } });
            NetworkPod::of(&json!({ "metadata": metadata, "spec": { "nodeName": node } })).unwrap()
        };
        let tainted = |key: &str| json!({ "taints": [{ "key": key, "effect": "NoSchedule" }] });
        for (placement, other_node, is_evicted) in [
            (&["a", "a"][..], json!({}), true),
            (&["a", "a"], tainted(CONTROL_PLANE_TAINT), true),
            (&["a", "a"], tainted("gpu"), false),
            (&["a", "a"], json!({ "unschedulable": true }), false),
            (&["a", "b"], json!({}), false),
            (&["a"], json!({}), false),
        ] {
            let nodes = vec![node("a", json!({})), node("b", other_node.clone())];
            let network = Network { nodes, pods: placement.iter().copied().map(pod).collect() };
            assert_eq!(
                network.crowded_dns_pod().is_some(),
                is_evicted,
                "{placement:?} {other_node}"
            );
        }
    }
}
