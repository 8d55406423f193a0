//! Sends the requests that drain or change a node to the API server of a host.

use std::collections::BTreeSet;
use std::time::Duration;

use hyper::Method;
use quorate_engine::advice::{Quorate, help};
use quorate_engine::world::{Reply, WorldError, join_all};
use quorate_transport::error;
use quorate_transport::services::Caller;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::cordon::{self, Ready, Scheduling};
use super::pods::{self, EvictedPod, Pods};
use crate::kube_formats::node_marks::NodeMarks;
use crate::kube_formats::taint::TaintChange;
use crate::kubeadm::api::client::{Client, get_own};
use crate::kubeadm::api::paging;
use crate::kubeadm::api::request::NodeRequest;
use crate::kubeadm::api::response::{object_in, response_body, why_unusable};

const NODES: &str = "/api/v1/nodes";
const PODS: &str = "/api/v1/pods";
/// The time that a drain spends on reading disruption budgets, in each of its polls.
const BUDGETS_LIMIT: Duration = Duration::from_secs(10);
/// The kubelet and the controllers update a Node too, which makes an update conflict.
const MAX_ATTEMPTS: usize = 6;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A query whose reply [`decode`] reads.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum NodeQuery {
    /// The name and the [`Scheduling`] of each node.
    All,
    /// The [`Pods`] of a node.
    PodsOn(String),
}

impl NodeRequest for NodeQuery {
    const NAME: &str = "Nodes";
}

/// A change of the node with this name. It succeeds if there is no such node.
#[derive(Debug, Serialize, Deserialize)]
pub enum NodeEdit {
    /// Cordons it, and requests the eviction of each pod once.
    Drain(String),
    /// Uncordons it after a drain that did not finish, unless it is broken.
    GiveUp(String),
    /// Uncordons it.
    Uncordon(String),
    /// Changes its taints.
    Taint(String, TaintChange),
    /// Adds what kubeadm adds when it joins.
    Mark(String, NodeMarks),
}

impl NodeRequest for NodeEdit {
    const NAME: &str = "ChangeNode";
}

impl NodeQuery {
    pub async fn answer(&self, caller: &Caller) -> Reply {
        let result = match self {
            NodeQuery::All => {
                let keep = |node: &Json| (node["metadata"]["name"].clone(), Scheduling::of(node));
                json!(paging::list(|path| get_own(caller, path), NODES, None, keep).await)
            }
            NodeQuery::PodsOn(name) => json!(read_pods(caller, name).await),
        };
        Reply::Message(result.to_string().as_bytes().into())
    }
}

/// Returns the answer to a [`NodeQuery`], or why there is none.
pub(crate) fn decode<T: DeserializeOwned>(reply: Option<&Reply>) -> Result<T, String> {
    let Some(Reply::Message(bytes)) = reply else { return Err("there was no reply".to_owned()) };
    serde_json::from_slice::<Result<T, String>>(bytes).map_err(|error| error.to_string())?
}

impl NodeEdit {
    /// Returns the name of the node.
    pub fn node(&self) -> &str {
        let (Self::Drain(name)
        | Self::GiveUp(name)
        | Self::Uncordon(name)
        | Self::Taint(name, _)
        | Self::Mark(name, _)) = self;
        name
    }

    /// Changes the Node object of a node with these pods, and returns the pods to evict then.
    pub fn edit(&self, node: &mut Json, pods: &[Json]) -> Vec<EvictedPod> {
        match self {
            NodeEdit::Drain(_) => {
                cordon::begin(node, pods);
                let to_evict = Pods::of(node, pods, &[]).to_evict.into_iter();
                return to_evict.filter(|pod| !pod.is_terminating).collect();
            }
            NodeEdit::GiveUp(_) if Scheduling::of(node).ready != Ready::True => {}
            NodeEdit::GiveUp(_) | NodeEdit::Uncordon(_) => cordon::end(node),
            NodeEdit::Taint(_, change) => change.edit(node),
            NodeEdit::Mark(_, marks) => marks.edit(node),
        }
        Vec::new()
    }

    pub(crate) async fn run(&self, caller: &Caller) -> Result<Reply, WorldError> {
        // The step of a drain repeats it, and reports each failure at once.
        let (verb, attempts) = match self {
            NodeEdit::Drain(_) => ("Draining", 1),
            NodeEdit::GiveUp(_) | NodeEdit::Uncordon(_) => ("Uncordoning", MAX_ATTEMPTS),
            NodeEdit::Taint(..) => ("Changing the taints of", MAX_ATTEMPTS),
            NodeEdit::Mark(..) => ("Labeling", MAX_ATTEMPTS),
        };
        let mut failure = String::new();
        for _ in 0..attempts {
            let Err(why) = self.attempt(caller).await else { return Ok(Reply::Done) };
            failure = why;
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        let detail = format!(
            "{verb} {} through the API server on {} failed: {failure}",
            self.node(),
            caller.host
        );
        let help = help!("Check `{}`, and run the same command again.", Quorate::Status);
        Err(error::world("Cannot change the node", detail, help))
    }

    async fn attempt(&self, caller: &Caller) -> Result<(), String> {
        let name = self.node();
        let client = Client::of(caller).await.map_err(|error| error.detail)??;
        let (node, pods) = tokio::try_join!(read_node(caller, name), list_pods(caller, name))?;
        let Some(node) = node else { return Ok(()) };
        let mut edited = node.clone();
        let to_evict = self.edit(&mut edited, &pods);
        // Its `resourceVersion` makes the update fail if an operator has cordoned it since.
        if edited != node {
            // Without them, the API server keeps its own, which may not have been read completely.
            if let Some(Json::Object(metadata)) = edited.get_mut("metadata") {
                metadata.remove("managedFields");
            }
            let path = format!("{NODES}/{name}");
            let reply = client.send(&path, (Method::PUT, edited.to_string())).await;
            response_body(&reply.map_err(|error| error.detail)?)?;
        }
        let mut result = Ok(());
        for pod in &to_evict {
            // An admission webhook may turn down one eviction until the others have begun.
            let evicted = evict(&client, &pod.namespace, &pod.name, &pod.uid).await;
            result = result.and(evicted);
        }
        result
    }
}

/// (kubernetes.io: "API-initiated Eviction")
pub(crate) async fn evict(
    client: &Client<'_>,
    namespace: &str,
    name: &str,
    uid: &str,
) -> Result<(), String> {
    let eviction = json!({
        "apiVersion": "policy/v1",
        "kind": "Eviction",
        "metadata": { "namespace": namespace, "name": name },
        "deleteOptions": { "preconditions": { "uid": uid } },
    });
    let path = format!("/api/v1/namespaces/{namespace}/pods/{name}/eviction");
    let reply = client.send(&path, (Method::POST, eviction.to_string())).await;
    match reply.map_err(|error| error.detail)? {
        // The pod is gone, or its name has passed to another one.
        Reply::Http { status: 404 | 409, .. } => Ok(()),
        // The wait names the budget.
        Reply::Http { status: 429, body } if is_due_to_budget(&body) => Ok(()),
        reply => match response_body(&reply) {
            Ok(_) => Ok(()),
            Err(why) => Err(format!("the eviction of {namespace}/{name} is refused ({why})")),
        },
    }
}

fn is_due_to_budget(body: &[u8]) -> bool {
    let status: Json = serde_json::from_slice(body).unwrap_or_default();
    status["details"]["causes"][0]["reason"] == "DisruptionBudget"
}

async fn read_node(caller: &Caller, name: &str) -> Result<Option<Json>, String> {
    match get_own(caller, format!("{NODES}/{name}")).await.map_err(|error| error.detail)? {
        Reply::Http { status: 404, .. } => Ok(None),
        reply => object_in(&reply).map(Some).ok_or_else(|| why_unusable(&reply)),
    }
}

async fn list_pods(caller: &Caller, node: &str) -> Result<Vec<Json>, String> {
    paging::list(
        |path| get_own(caller, path),
        PODS,
        Some(("spec.nodeName", node)),
        pods::essentials,
    )
    .await
}

async fn read_pods(caller: &Caller, name: &str) -> Result<Pods, String> {
    let (node, pods) = tokio::try_join!(read_node(caller, name), list_pods(caller, name))?;
    // The pods of a deleted node are garbage, which the controller manager collects.
    let pods = if node.is_some() { pods } else { Vec::new() };
    let node = node.unwrap_or_default();
    let budgets = read_budgets(caller, &Pods::of(&node, &pods, &[])).await;
    Ok(Pods::of(&node, &pods, &budgets))
}

/// Returns the disruption budgets that may cover the pods, as far as they can be read in time.
///
/// They only explain a wait: the API server decides about each eviction. So a tenant whose budgets
/// cannot be read loses that explanation, and stops no drain.
async fn read_budgets(caller: &Caller, pods: &Pods) -> Vec<Json> {
    let namespaces: BTreeSet<&str> = pods.to_evict.iter().map(|pod| &*pod.namespace).collect();
    let mut lists = Vec::new();
    for namespace in namespaces {
        lists.push(async move {
            let path = format!("/apis/policy/v1/namespaces/{namespace}/poddisruptionbudgets");
            let list = paging::list(|path| get_own(caller, path), &path, None, pods::essentials);
            tokio::time::timeout(BUDGETS_LIMIT, list).await.ok()?.ok()
        });
    }
    join_all(lists).await.into_iter().flatten().flatten().collect()
}
