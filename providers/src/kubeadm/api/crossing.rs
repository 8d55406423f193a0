//! Connections from a node to the pods of CoreDNS on other nodes. They show whether the pod network
//! carries traffic, and need no pod of Quorate's own.

use std::collections::BTreeMap;
use std::net::IpAddr;

use quorate_engine::world::{Connection, Query, Reply, WorldError};
use quorate_transport::error;
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::add_ons::DaemonSet;
use super::drain::{self, ApiServer, AsKubelet};
use super::network::{DNS_PORT, NetworkPod};
use super::paging;
use super::request::NodeRequest;
use super::response::{elements, object_in, why_unusable};
use crate::kubeadm::spec::paths::KUBELET_CONF;
use crate::kubelet::failure_log::plain;

/// The number of pods to which a node connects.
const MAX_TARGETS: usize = 3;
/// A kubelet may read this object, but no pod of another node. (Kubernetes, `NodeRules`)
const DNS_ENDPOINTS: &str = "/api/v1/namespaces/kube-system/endpoints/kube-dns";

/// The address of one ready pod of CoreDNS, by the name of each node that has any.
#[derive(Default)]
pub(crate) struct Targets(BTreeMap<String, IpAddr>);

impl Targets {
    /// Takes the pods on those nodes that pass `is_ready`.
    pub fn among(pods: &[NetworkPod], is_ready: impl Fn(&str) -> bool) -> Targets {
        let serving = pods.iter().filter(|pod| pod.is_dns && pod.is_ready);
        let by_node = serving.filter_map(|pod| Some((pod.node.clone()?, pod.address?)));
        Targets(by_node.filter(|(node, _)| is_ready(node)).collect())
    }

    fn in_endpoints(endpoints: &Json) -> Targets {
        let target = |address: &Json| {
            Some((plain(address["nodeName"].as_str()?), address["ip"].as_str()?.parse().ok()?))
        };
        let addresses = elements(&endpoints["subsets"]).flat_map(|it| elements(&it["addresses"]));
        Targets(addresses.filter_map(target).collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn tried_by(&self, node: &str) -> impl Iterator<Item = (&String, &IpAddr)> {
        self.0.iter().filter(move |(other, _)| *other != node).take(MAX_TARGETS)
    }

    /// Returns the query for the host of a `node`, unless no other node has a pod.
    pub fn query(&self, node: &str) -> Option<Query> {
        let to = self.tried_by(node).map(|(_, address)| (address.to_string(), DNS_PORT));
        let to: Vec<_> = to.collect();
        (!to.is_empty()).then_some(Query::Connections { to })
    }

    /// Interprets the reply to [`Targets::query`].
    pub fn crossing(&self, node: &str, reply: &Reply) -> Crossing {
        let mut crossing = Crossing::default();
        let Reply::Connections(attempts) = reply else { return crossing };
        for ((other, _), attempt) in self.tried_by(node).zip(attempts) {
            match attempt {
                Connection::Open => crossing.reached.push(other.clone()),
                Connection::Refused | Connection::Failed(_) => crossing.missed.push(other.clone()),
                Connection::Unknown => {}
            }
        }
        crossing
    }

    /// Connects from the caller's host, which is this `node`.
    async fn connect(&self, caller: &Caller, node: &str) -> Result<Crossing, String> {
        let Some(query) = self.query(node) else { return Ok(Crossing::default()) };
        let mut replies =
            caller.batcher.clone().ask(vec![query]).await.map_err(|error| error.detail)?;
        match replies.pop().and_then(Result::ok).map(|reply| self.crossing(node, &reply)) {
            Some(crossing) if !crossing.is_empty() => Ok(crossing),
            _ => Err("it cannot try a connection, which needs bash".to_owned()),
        }
    }
}

/// What one node has found. An attempt whose result is unknown is in neither list.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Crossing {
    /// The nodes whose pods it has reached.
    pub reached: Vec<String>,
    pub missed: Vec<String>,
}

impl Crossing {
    pub fn is_empty(&self) -> bool {
        self.reached.is_empty() && self.missed.is_empty()
    }

    /// Returns why the node counts as cut off, if it does. One pod that answers clears it, because
    /// the nodes of the others may be off.
    pub fn failure(&self) -> Option<String> {
        let is_cut_off = self.reached.is_empty() && !self.missed.is_empty();
        is_cut_off.then(|| format!("it cannot connect to CoreDNS on {}", self.missed.join(" or ")))
    }

    /// Connects from the caller's host to the pods that serve now. A step cannot name them, because
    /// the run that it belongs to may move them. Returns `None` if the host is no node.
    pub async fn from_node(caller: &Caller, name: &str) -> Result<Option<Crossing>, String> {
        if !caller.exists(KUBELET_CONF).await.map_err(|error| error.detail)? {
            return Ok(None);
        }
        let reply = AsKubelet(caller).get(DNS_ENDPOINTS.to_owned()).await;
        let targets = match reply.map_err(|error| error.detail)? {
            Reply::Http { status: 404, .. } => Targets::default(),
            reply => Targets::in_endpoints(&object_in(&reply).ok_or_else(|| why_unusable(&reply))?),
        };
        let first = targets.connect(caller, name).await?;
        if first.reached.is_empty() {
            return Ok(Some(first));
        }
        // An attempt that has begun before the node had its routes keeps the host's own address, so
        // its reply does not come through the tunnel, and passes a firewall that blocks that.
        targets.connect(caller, name).await.map(Some)
    }
}

/// Evicts the pods of the pod network from the caller's node, if that is cut off. Their DaemonSets
/// replace them. It runs with the kubelet's credentials, which permit that for its own pods.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RestartIfCutOff {
    pub node: String,
    pub daemon_sets: Vec<DaemonSet>,
}

impl NodeRequest for RestartIfCutOff {
    const NAME: &str = "RestartIfCutOff";
}

impl RestartIfCutOff {
    pub async fn run(&self, caller: &Caller) -> Result<Reply, WorldError> {
        self.evict(caller).await.map(|()| Reply::Done).map_err(|why| {
            let node = &self.node;
            let detail = format!("The pods on {node} have no network, and {why}.");
            let help = format!(
                "Find the network's pod with `kubectl get pods -A --field-selector \
                 spec.nodeName={node}`, and delete it."
            );
            error::world("Cannot restart the pod network", detail, help)
        })
    }

    async fn evict(&self, caller: &Caller) -> Result<(), String> {
        // A node that could not be tested is left to the wait that follows.
        let crossing = Crossing::from_node(caller, &self.node).await;
        if !matches!(crossing, Ok(Some(crossing)) if crossing.failure().is_some()) {
            return Ok(());
        }
        let api = AsKubelet(caller);
        let own = Some(("spec.nodeName", self.node.as_str()));
        let pods = paging::list(|path| api.get(path), "/api/v1/pods", own, NetworkPod::of).await?;
        for pod in pods.into_iter().flatten() {
            if self.daemon_sets.iter().any(|daemon_set| daemon_set.owns(&pod)) {
                drain::evict(&api, &pod.namespace, &pod.name, &pod.uid).await?;
            }
        }
        Ok(())
    }
}
