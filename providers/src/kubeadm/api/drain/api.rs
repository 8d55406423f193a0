//! Sends the requests that drain or change a node to the API server of a host.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_engine::advice::{Quorate, help};
use quorate_engine::world::{Reply, WorldError, join_all};
use quorate_transport::error;
use quorate_transport::services::Caller;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::allowance::{Draining, Hold};
use super::app::Apps;
use super::census::{self, Budgets};
use super::cordon::{self, Ready, Scheduling};
use super::evictions::{self, Claims, Evictions};
use super::pods::{self, Pods};
use super::server::{self, ApiServer};
use crate::kube_formats::node_marks::NodeMarks;
use crate::kube_formats::taint::TaintChange;
use crate::kubeadm::api::paging;
use crate::kubeadm::api::request::NodeRequest;
use crate::kubeadm::api::response::response_body;
use crate::kubeadm::spec::paths::{ADMIN_CONF, MANIFEST};

const NODES: &str = "/api/v1/nodes";
const PODS: &str = "/api/v1/pods";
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
    /// The [`DrainState`] of a node.
    Drain(Draining),
    /// The [`Apps`] with these names.
    Apps(AppNames),
    /// Each [`LocalVolume`](super::pin::LocalVolume).
    LocalVolumes,
}

/// The names of some apps, by their namespace.
pub(crate) type AppNames = BTreeMap<String, BTreeSet<String>>;

/// How far a drain has come.
#[derive(Serialize, Deserialize)]
pub(super) struct DrainState {
    pub pods: Pods,
    /// The apps that allow no eviction now, by their names.
    pub holds: BTreeMap<String, Hold>,
}

impl NodeRequest for NodeQuery {
    const NAME: &str = "Nodes";
}

/// A change of the node with this name. It succeeds if there is no such node.
#[derive(Debug, Serialize, Deserialize)]
pub enum NodeEdit {
    /// Cordons it, and requests the eviction of each pod whose app allows that now.
    Drain(Draining),
    /// Records the apps that keep its drain waiting.
    RecordStalls(Draining),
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
        let result = match with_credentials(caller).await {
            Ok(caller) => self.read(&caller).await,
            Err(why) => Err(why),
        };
        Reply::Message(json!(result).to_string().as_bytes().into())
    }

    async fn read(&self, api: &impl ApiServer) -> Result<Json, String> {
        Ok(match self {
            NodeQuery::All => {
                let keep = |node: &Json| (node["metadata"]["name"].clone(), Scheduling::of(node));
                json!(server::list(api, NODES, keep).await?)
            }
            NodeQuery::PodsOn(name) => json!(read_pods(api, name).await?),
            NodeQuery::Drain(draining) => json!(read_drain(api, draining).await?),
            NodeQuery::Apps(names) => json!(read_apps(api, names).await),
            NodeQuery::LocalVolumes => json!(census::local_volumes(api).await?),
        })
    }
}

/// Reads the files that each request to the API server needs, once for all of them.
async fn with_credentials(caller: &Caller) -> Result<Caller, String> {
    let files = [MANIFEST, ADMIN_CONF].map(str::to_owned);
    caller.with_files(&files).await.map_err(|error| error.detail)
}

/// Returns the answer to a [`NodeQuery`], or why there is none.
pub(crate) fn decode<T: DeserializeOwned>(reply: Option<&Reply>) -> Result<T, String> {
    let Some(Reply::Message(bytes)) = reply else { return Err("there was no reply".to_owned()) };
    serde_json::from_slice::<Result<T, String>>(bytes).map_err(|error| error.to_string())?
}

impl NodeEdit {
    /// Returns the name of the node.
    pub fn node(&self) -> &str {
        let (Self::Drain(Draining { node: name, .. })
        | Self::RecordStalls(Draining { node: name, .. })
        | Self::GiveUp(name)
        | Self::Uncordon(name)
        | Self::Taint(name, _)
        | Self::Mark(name, _)) = self;
        name
    }

    pub(crate) async fn run(&self, caller: &Caller) -> Result<Reply, WorldError> {
        // The step of a drain repeats it, and reports each failure at once.
        let (verb, attempts) = match self {
            NodeEdit::Drain(_) => ("Draining", 1),
            NodeEdit::RecordStalls(_) => ("Annotating", MAX_ATTEMPTS),
            NodeEdit::GiveUp(_) | NodeEdit::Uncordon(_) => ("Uncordoning", MAX_ATTEMPTS),
            NodeEdit::Taint(..) => ("Changing the taints of", MAX_ATTEMPTS),
            NodeEdit::Mark(..) => ("Labeling", MAX_ATTEMPTS),
        };
        let mut failure = String::new();
        for _ in 0..attempts {
            let attempt = async {
                self.attempt(&with_credentials(caller).await?, &caller.clients.claims).await
            };
            let Err(why) = attempt.await else { return Ok(Reply::Done) };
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

    /// Makes the change once. All changes of a run must share their `claims`.
    ///
    /// # Errors
    /// Says which request has failed.
    pub async fn attempt(&self, api: &impl ApiServer, claims: &Claims) -> Result<(), String> {
        let Some(node) = read_node(api, self.node()).await? else { return Ok(()) };
        let mut edited = node.clone();
        match self {
            NodeEdit::Drain(draining) => return drain(api, draining, node, claims).await,
            NodeEdit::RecordStalls(draining) => {
                let holds = read_drain(api, draining).await?.holds.into_iter();
                let stalls = holds.map(|(app, hold)| (app, hold.obstacle));
                cordon::record_stalls(&mut edited, stalls.collect());
            }
            NodeEdit::GiveUp(name) => {
                // The uncordon matters more, and a claim that stays only delays another drain.
                if let Ok(pods) = list_pods(api, name).await {
                    evictions::release(claims, &Pods::of(&node, &pods, &Budgets::new()));
                }
                if Scheduling::of(&node).ready == Ready::True {
                    cordon::end(&mut edited);
                }
            }
            NodeEdit::Uncordon(_) => {
                cordon::end(&mut edited);
                cordon::forget_stalls(&mut edited);
            }
            NodeEdit::Taint(_, change) => change.edit(&mut edited),
            NodeEdit::Mark(_, marks) => marks.edit(&mut edited),
        }
        update_node(api, self.node(), &node, edited).await
    }
}

async fn drain(
    api: &impl ApiServer,
    draining: &Draining,
    node: Json,
    claims: &Claims,
) -> Result<(), String> {
    let pods = list_pods(api, &draining.node).await?;
    let mut cordoned = node.clone();
    cordon::begin(&mut cordoned, &pods);
    update_node(api, &draining.node, &node, cordoned.clone()).await?;

    let pods = with_budgets(api, &cordoned, &pods).await;
    let mut result = Ok(());
    for pod in Evictions::read(api, draining, &pods).await.claim(claims) {
        // An admission webhook may turn down one eviction until the others have begun.
        let evicted = server::evict(api, &pod.namespace, &pod.name, &pod.uid).await;
        result = result.and(evicted);
    }
    result
}

async fn read_node(api: &impl ApiServer, name: &str) -> Result<Option<Json>, String> {
    server::read(api, format!("{NODES}/{name}")).await
}

/// The `resourceVersion` in the object makes this fail if an operator has cordoned the node since.
async fn update_node(
    api: &impl ApiServer,
    name: &str,
    node: &Json,
    mut edited: Json,
) -> Result<(), String> {
    if edited == *node {
        return Ok(());
    }
    // Without them, the API server keeps its own, which may not have been read completely.
    if let Some(Json::Object(metadata)) = edited.get_mut("metadata") {
        metadata.remove("managedFields");
    }
    response_body(&api.put(&format!("{NODES}/{name}"), &edited).await?).map(drop)
}

async fn list_pods(api: &impl ApiServer, node: &str) -> Result<Vec<Json>, String> {
    paging::list(|path| api.get(path), PODS, Some(("spec.nodeName", node)), pods::essentials).await
}

async fn read_pods(api: &impl ApiServer, name: &str) -> Result<Pods, String> {
    let (node, pods) = tokio::try_join!(read_node(api, name), list_pods(api, name))?;
    // The pods of a deleted node are garbage, which the controller manager collects.
    let pods = if node.is_some() { pods } else { Vec::new() };
    Ok(with_budgets(api, &node.unwrap_or_default(), &pods).await)
}

async fn with_budgets(api: &impl ApiServer, node: &Json, pods: &[Json]) -> Pods {
    let to_evict = Pods::of(node, pods, &Budgets::new()).to_evict;
    let namespaces = to_evict.into_iter().map(|pod| pod.namespace).collect();
    Pods::of(node, pods, &census::budgets(api, namespaces).await)
}

async fn read_drain(api: &impl ApiServer, draining: &Draining) -> Result<DrainState, String> {
    let pods = read_pods(api, &draining.node).await?;
    let holds = Evictions::read(api, draining, &pods).await.holds();
    Ok(DrainState { pods, holds })
}

async fn read_apps(api: &impl ApiServer, names: &AppNames) -> Apps {
    let budgets = census::budgets(api, names.keys().cloned().collect()).await;
    let no_controllers = BTreeSet::new();
    let mut reads = Vec::new();
    for (namespace, names) in names {
        let budgets = budgets.get(namespace).map_or(&[][..], Vec::as_slice);
        reads.push(census::apps(api, namespace, names, &no_controllers, budgets));
    }
    join_all(reads).await.into_iter().flatten().collect()
}
