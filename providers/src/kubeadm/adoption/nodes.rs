//! The nodes of a running cluster, and what they have registered with.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look, Query, Reply, join_all};
use serde::Serialize;
use serde_json::Value as Json;

use super::{input, pools};
use crate::kube_formats::label::{self, Labels};
use crate::kube_formats::node_marks::has_role;
use crate::kube_formats::taint::Taint;
use crate::kubeadm::api::client::{self, ApiRoute};
use crate::kubeadm::api::paging;
use crate::kubeadm::api::response::{elements, object_in};
use crate::kubeadm::observe::reading::ANY_SOCKET;
use crate::kubeadm::resource::join::flags_file;
use crate::kubeadm::spec::certificates::KUBELET_CERTIFICATE;
use crate::kubeadm::spec::declared::Declared;
use crate::kubeadm::spec::kubelet_patch::KubeletPatch;
use crate::kubeadm::spec::paths::API_SERVER;
use crate::kubeadm::spec::registration::{KubeletFlags, LABELS_FLAG, objection_to_flag};
use crate::tls::Certificate;

/// Where kubeadm records an API server's address, on its pod.
const ADDRESS_ANNOTATION: &str = "kubeadm.kubernetes.io/kube-apiserver.advertise-address.endpoint";
/// The label or annotation by which a controller marks the machines that it replaces at will.
const OWNERS: [(&str, &str); 2] =
    [("cluster.x-k8s.io/machine", "Cluster API"), ("karpenter.sh/nodepool", "Karpenter")];
const SOCKET_FLAG: &str = "container-runtime-endpoint";

/// A node of a running cluster.
#[derive(Debug)]
pub struct AdoptedNode {
    /// The name of its Node object.
    pub name: String,
    /// The IP address of its API server, or that of a worker.
    pub address: String,
    /// Its host.
    pub host: Host,
    registration: FoundRegistration,
    /// All labels of its Node object.
    labels: Labels,
    /// The settings in which the kubelet of a worker differs from the others.
    pub(super) kubelet_patch: KubeletPatch,
    /// The socket in the kubelet's flags, unless it is containerd's.
    cri_socket: Option<String>,
}

/// An entry of `node_registration`. It has only what differs from the default.
#[derive(Debug, Default, PartialEq, Serialize)]
struct FoundRegistration {
    #[serde(skip_serializing_if = "Option::is_none")]
    taints: Option<Vec<String>>,
    #[serde(skip_serializing_if = "KubeletFlags::is_empty")]
    kubelet_flags: KubeletFlags,
}

/// A Node object.
struct Listed {
    name: String,
    address: Option<IpAddr>,
    is_control_plane: bool,
    owner: Option<&'static str>,
    labels: Labels,
    taints: Vec<Taint>,
}

impl Listed {
    fn of(object: &Json) -> Listed {
        let metadata = &object["metadata"];
        let has = |key: &str| metadata["labels"].get(key).or(metadata["annotations"].get(key));
        let mut addresses = elements(&object["status"]["addresses"]);
        let internal = addresses.find(|address| address["type"] == "InternalIP");
        Listed {
            name: metadata["name"].as_str().unwrap_or_default().escape_debug().to_string(),
            address: internal.and_then(|internal| internal["address"].as_str()?.parse().ok()),
            // A kubelet can set any annotation on its own Node, but not this label.
            is_control_plane: has_role(object),
            owner: OWNERS.iter().find(|(key, _)| has(key).is_some()).map(|(_, owner)| *owner),
            labels: label::all_of(object),
            taints: Taint::all_of(object).into_iter().filter(Taint::is_lasting).collect(),
        }
    }

    /// Fails with the reason, after the node's name.
    fn adopt(self, host_at: &dyn Fn(&str) -> Host) -> Result<AdoptedNode, String> {
        let Listed { name, address, is_control_plane, owner, labels, taints } = self;
        if let Some(owner) = owner {
            return Err(format!("{name}: {owner} manages it"));
        }
        let address = address.ok_or_else(|| format!("{name}: it reports no address"))?.to_string();
        let is_default = if is_control_plane {
            taints == [Taint::of_control_plane()]
        } else {
            taints.is_empty()
        };
        let taints = (!is_default).then(|| taints.iter().map(Taint::to_string).collect());
        let registration = FoundRegistration { taints, kubelet_flags: KubeletFlags::new() };
        Ok(AdoptedNode {
            name,
            host: host_at(&address),
            address,
            registration,
            labels,
            kubelet_patch: KubeletPatch::default(),
            cri_socket: None,
        })
    }
}

/// A worker, or why it is left out.
pub(crate) type FoundWorker = Result<AdoptedNode, String>;

/// Returns the control plane nodes and the workers that the API server on `via` lists.
pub(crate) async fn list(
    look: &dyn Look,
    via: &Host,
    host_at: &dyn Fn(&str) -> Host,
) -> Result<(Vec<AdoptedNode>, Vec<FoundWorker>), String> {
    let get = |path: String| {
        let query = client::get(via, ApiRoute::Own, &path).query;
        async move { Ok(look.ask(via, vec![query]).await?.pop().unwrap_or(Reply::Absent)) }
    };
    let listed = paging::list(get, "/api/v1/nodes", None, Listed::of).await;
    let listed = listed.map_err(|why| format!("the nodes cannot be listed on {via}: {why}"))?;
    let mut nodes = Vec::new();
    let mut workers = Vec::new();
    for mut node in listed {
        if !node.is_control_plane {
            workers.push(node.adopt(host_at));
            continue;
        }
        // On a host with several networks, the kubelet may report another address.
        let pod = get(format!("/api/v1/namespaces/kube-system/pods/{API_SERVER}-{}", node.name));
        node.address =
            pod.await.ok().and_then(|pod| advertised_address(&pod, &node.name)).or(node.address);
        nodes.push(node.adopt(host_at)?);
    }
    Ok((nodes, workers))
}

fn advertised_address(pod: &Reply, node: &str) -> Option<IpAddr> {
    let pod = object_in(pod)?;
    // Any kubelet can create a mirror pod of that name, but only on its own node.
    if pod["spec"]["nodeName"] != node {
        return None;
    }
    let endpoint: SocketAddr =
        pod["metadata"]["annotations"][ADDRESS_ANNOTATION].as_str()?.parse().ok()?;
    Some(endpoint.ip())
}

/// Returns the workers that have the `declared` settings or fit into a pool, and why each other one
/// is left out. One such worker is no reason to leave the whole control plane alone.
pub(crate) async fn adoptable_workers(
    look: &dyn Look,
    workers: Vec<FoundWorker>,
    declared: &Declared,
) -> (Vec<AdoptedNode>, Vec<String>) {
    let checked = workers.into_iter().map(async |worker| {
        let worker = worker?;
        let about = |why: String| format!("{}: {why}", worker.name);
        let kubelet_patch = pools::own_settings(look, &worker, declared).await.map_err(about)?;
        worker.check_identity(look).await.map_err(about)?;
        Ok(AdoptedNode { kubelet_patch, ..worker })
    });
    let mut matching = Vec::new();
    let mut unlisted = Vec::new();
    for worker in join_all(checked).await {
        match worker {
            Ok(worker) => matching.push(worker),
            Err(why) => unlisted.push(why),
        }
    }
    (matching, unlisted)
}

impl AdoptedNode {
    /// Returns true for a worker that is listed in `pools`, and not in `workers`.
    pub fn is_in_pool(&self) -> bool {
        !self.kubelet_patch.is_empty()
    }

    /// A kubelet reports its own address, so a compromised one could name another machine, which
    /// the removal of its Node would then reset.
    async fn check_identity(&self, look: &dyn Look) -> Result<(), String> {
        let query = Query::Certificates { path: KUBELET_CERTIFICATE.to_owned() };
        let reply = look.ask(&self.host, vec![query]).await.unwrap_or_default().pop();
        let Some(Reply::Value(pem)) = reply else {
            return Err(format!("{KUBELET_CERTIFICATE} cannot be read"));
        };
        let info = pem.as_str().and_then(|pem| Certificate::from_pem(pem).ok()?.info().ok());
        let own = format!("CN=system:node:{}", self.name);
        if info.is_some_and(|info| info.subject.ends_with(&own)) {
            return Ok(());
        }
        Err(format!("the host at {} has the certificate of another node", self.address))
    }

    /// Adds the flags that a node in its place would need, and that kubeadm does not set itself.
    pub(crate) async fn read_kubelet_flags(&mut self, look: &dyn Look) {
        let replies = look.ask(&self.host, vec![flags_file::ask(&self.host).query]).await;
        let mut flags =
            replies.unwrap_or_default().first().and_then(flags_file::flags_in).unwrap_or_default();
        self.cri_socket = flags.remove(SOCKET_FLAG);
        self.cri_socket.take_if(|socket| socket.replace("/var/run/", "/run/") == ANY_SOCKET);
        flags.remove("pod-infra-container-image");
        if let Some(list) = flags.remove(LABELS_FLAG) {
            flags.extend(self.current_labels(&list).map(|list| (LABELS_FLAG.to_owned(), list)));
        }
        flags.retain(|name, value| objection_to_flag(name, value).is_none());
        flags.retain(|name, value| name != "node-ip" || *value != self.address);
        self.registration.kubelet_flags = flags;
    }

    /// Returns the labels in the value of `node-labels` as the Node object has them now. Otherwise
    /// the first apply would undo what somebody has done with `kubectl label`.
    fn current_labels(&self, list: &str) -> Option<String> {
        let keys = label::in_flag(list).into_keys();
        let pairs: Vec<String> =
            keys.filter_map(|key| Some(format!("{key}={}", self.labels.get(&key)?))).collect();
        if pairs.is_empty() { None } else { Some(pairs.join(",")) }
    }
}

/// Returns the inputs `node_registration` and `cri_socket`, as far as they are needed.
pub(crate) fn inputs(nodes: &[AdoptedNode], workers: &[AdoptedNode]) -> Vec<(&'static str, Value)> {
    let mut entries = BTreeMap::new();
    match nodes.first() {
        // An entry for the role also covers the nodes that join later.
        Some(first) if nodes.iter().all(|node| node.registration == first.registration) => {
            entries.insert("nodes", &first.registration);
        }
        _ => entries.extend(nodes.iter().map(|node| (node.name.as_str(), &node.registration))),
    }
    // What a worker reports must not reach the workers that join later.
    entries.extend(workers.iter().map(|worker| (worker.name.as_str(), &worker.registration)));
    entries.retain(|_, registration| **registration != FoundRegistration::default());
    let mut inputs = Vec::new();
    if !entries.is_empty() {
        inputs.push(("node_registration", input(entries)));
    }
    inputs.extend(common_socket(nodes).map(|socket| ("cri_socket", input(socket))));
    inputs
}

fn common_socket(nodes: &[AdoptedNode]) -> Option<&String> {
    let socket = nodes.first()?.cri_socket.as_ref()?;
    nodes.iter().all(|node| node.cri_socket.as_ref() == Some(socket)).then_some(socket)
}

/// Takes out the workers that the inputs cannot describe without changing those of other nodes, and
/// says why each is left out.
pub(crate) fn take_misfits(nodes: &[AdoptedNode], workers: &mut Vec<AdoptedNode>) -> Vec<String> {
    let socket = common_socket(nodes);
    let mut reasons = Vec::new();
    workers.retain(|worker| {
        let why = if ["nodes", "workers"].contains(&worker.name.as_str()) {
            "in `node_registration`, its name stands for a role"
        } else if socket.is_some() && worker.cri_socket.as_ref() != socket {
            "its runtime has another socket than those of the control plane"
        } else {
            return true;
        };
        reasons.push(format!("{}: {why}", worker.name));
        false
    });
    reasons
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::kube_formats::node_marks::CONTROL_PLANE_LABEL;

    fn node(name: &str, label: &str, taints: &[&str]) -> FoundWorker {
        let taints = taints.iter().map(|key| json!({ "key": key, "effect": "NoSchedule" }));
        let object = json!({
            "metadata": { "name": name, "labels": { label: "" } },
            "spec": { "taints": taints.collect::<Json>() },
            "status": { "addresses": [{ "type": "InternalIP", "address": "10.0.0.6" }] },
        });
        Listed::of(&object).adopt(&crate::testing::host)
    }

    #[test]
    fn only_lasting_taints_that_differ_from_kubeadms_are_declared() {
        let role = CONTROL_PLANE_LABEL;
        let tainted = [node("a", role, &[role, "node.kubernetes.io/unschedulable"]).unwrap()];
        assert_eq!(inputs(&tainted, &[]), []);

        let untainted = [node("a", role, &[]).unwrap()];
        let workers = [node("b", "x", &["gpu"]).unwrap(), node("c", "x", &[]).unwrap()];
        let expected = json!({ "nodes": { "taints": [] }, "b": { "taints": ["gpu:NoSchedule"] } });
        assert_eq!(inputs(&untainted, &workers), [("node_registration", input(expected))]);
    }

    #[test]
    fn only_worker_does_not_decide_the_flags_of_later_ones() {
        let mut worker = node("w0", "x", &[]).unwrap();
        worker.registration.kubelet_flags.insert("anonymous-auth".into(), "true".into());
        let expected = json!({ "w0": { "kubelet_flags": { "anonymous-auth": "true" } } });
        assert_eq!(inputs(&[], &[worker]), [("node_registration", input(expected))]);
    }

    #[test]
    fn worker_cannot_take_the_role_of_a_control_plane_node() {
        let object = json!({ "metadata": { "annotations": { CONTROL_PLANE_LABEL: "" } } });
        assert!(!Listed::of(&object).is_control_plane);
        let mut workers = vec![node("workers", "x", &[]).unwrap(), node("w0", "x", &[]).unwrap()];
        assert_eq!(take_misfits(&[], &mut workers).len(), 1);
        assert_eq!(workers[0].name, "w0");
    }

    #[test]
    fn label_that_was_changed_or_removed_since_the_join_stays_so() {
        let worker = node("w0", "changed", &[]).unwrap();
        assert_eq!(worker.current_labels("changed=a,removed=b").unwrap(), "changed=");
        assert_eq!(worker.current_labels("removed=b"), None);
    }

    #[test]
    fn machine_of_a_controller_is_not_adopted() {
        assert_eq!(node("a", "karpenter.sh/nodepool", &[]).unwrap_err(), "a: Karpenter manages it");
    }
}
