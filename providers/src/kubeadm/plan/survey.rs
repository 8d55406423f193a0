//! Reads what the turns of some nodes depend on. What cannot be read is assumed to be as in a
//! healthy cluster, so that a failed query never saves a node from its drain or its checks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look, join_all};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::edited_addons::EditedAddon;
use crate::attrs;
use crate::kube_formats::taint::CONTROL_PLANE_TAINT;
use crate::kubeadm::api::add_ons::DaemonSet;
use crate::kubeadm::api::drain::cordon::{Ready, Scheduling, Stalls};
use crate::kubeadm::api::drain::{self, AppNames, Apps, LocalVolume, NodeQuery, Pods};
use crate::kubeadm::api::request;
use crate::kubeadm::api::trust::TrustQuery;
use crate::kubeadm::api::trust::holders::KeyHolders;
use crate::kubeadm::observe::health::{self, NodeHealth, NodeState, PartReadiness, Parts};
use crate::kubeadm::spec::node_host::NodeHost;
use crate::kubeadm::spec::pool::PoolSettings;
use crate::kubeadm::status::Kubernetes;

/// The nodes of a cluster whose hosts Quorate knows.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Nodes {
    /// See [`Kubernetes::name`].
    pub name: String,
    /// True if Quorate has set up the nodes, and so has chosen the names of their Node objects.
    pub is_managed: bool,
    /// The nodes.
    pub nodes: Vec<NodeHost>,
    /// The names of those whose hosts are unreachable or excluded.
    pub unusable: BTreeSet<String>,
    /// See [`Kubernetes::untainted`].
    pub untainted: Vec<String>,
    /// The `drain_timeout` of each node that has one.
    pub drain_timeouts: BTreeMap<String, Duration>,
    /// The DaemonSets of the pod network, if Quorate has installed it and can test it.
    pub pod_network: Vec<DaemonSet>,
}

impl Nodes {
    /// Returns the nodes of a cluster.
    pub fn of(cluster: &Kubernetes) -> Nodes {
        let nodes = cluster.nodes.iter().map(|node| NodeHost {
            name: node.name.clone(),
            host: node.host.clone(),
            is_control_plane: node.is_control_plane,
        });
        Nodes {
            name: cluster.name(),
            is_managed: cluster.is_managed,
            nodes: nodes.collect(),
            unusable: BTreeSet::new(),
            untainted: cluster.untainted.clone(),
            drain_timeouts: BTreeMap::new(),
            pod_network: cluster.installed.testable_network(),
        }
    }

    /// Adds a node, unless one of that name is known.
    pub fn add(&mut self, node: NodeHost) {
        if !self.nodes.iter().any(|known| known.name == node.name) {
            self.nodes.push(node);
        }
    }

    /// Takes the `drain_timeout` from each `kubeadm_node` of this cluster. A later one wins.
    pub fn set_drain_timeouts<'o>(
        &mut self,
        objects: impl IntoIterator<Item = (&'o InstanceAddr, &'o Value)>,
    ) {
        for (addr, object) in objects {
            if &*addr.block.kind != "kubeadm_node" || Kubernetes::name_of(&addr.module) != self.name
            {
                continue;
            }
            let Some(name) = attrs::text(object, "node_name") else { continue };
            match PoolSettings::of(object).drain_timeout {
                Some(timeout) => self.drain_timeouts.insert(name.to_owned(), timeout),
                None => self.drain_timeouts.remove(name),
            };
        }
    }

    /// Returns how long each wait of a node's drain may take.
    pub(crate) fn drain_timeout(&self, node: &NodeHost) -> Duration {
        self.drain_timeouts.get(&node.name).copied().unwrap_or(drain::DEFAULT_TIMEOUT)
    }

    /// Returns the control plane nodes.
    pub fn control_planes(&self) -> impl Iterator<Item = &NodeHost> {
        self.nodes.iter().filter(|node| node.is_control_plane)
    }
}

/// The condition of an API server, from the most useful to the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum ApiServerCondition {
    Ready,
    Unknown,
    Down,
    /// Its host cannot be used, so it gets no requests, even if it serves.
    Unreachable,
}

/// What a cluster has reported. The keys are the names in the configuration.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct NodeSurvey {
    api_servers: BTreeMap<String, ApiServerCondition>,
    states: BTreeMap<String, NodeState>,
    failing: BTreeMap<String, Parts>,
    pods: BTreeMap<String, Pods>,
    /// The apps of those pods, unless they could not be read.
    pub(super) apps: Option<Apps>,
    /// The local volumes of all nodes, unless they could not be read.
    pub(super) local_volumes: Option<Vec<LocalVolume>>,
    /// The names of the Node objects of the nodes that may get a turn.
    pub(super) selected: BTreeSet<String>,
    /// The names of the Node objects, as far as the hosts decide them.
    names: BTreeMap<String, String>,
    /// All Node objects, by their own names.
    pub(crate) registered: BTreeMap<String, Scheduling>,
    /// The files with secrets that the state lacks, by the address of a host that leaves.
    pub(super) irreplaceable_files: BTreeMap<String, BTreeSet<String>>,
    /// The add-ons with changes by hand. They are read only for an upgrade.
    #[serde(default)]
    pub(super) edited_addons: Vec<EditedAddon>,
    /// The nodes whose pod network works. They are tested only for a join and for a reboot.
    #[serde(default)]
    pub(super) with_pod_network: BTreeSet<String>,
    /// What depends on the old keys, or why that is unknown. It is read only for a rotation.
    #[serde(default)]
    pub(super) key_holders: Option<Result<KeyHolders, String>>,
}

impl NodeSurvey {
    /// Returns what a healthy cluster would report, without any pods.
    pub(crate) fn assumed(cluster: &Nodes) -> NodeSurvey {
        let mut survey = NodeSurvey::default();
        for name in &cluster.unusable {
            survey.api_servers.insert(name.clone(), ApiServerCondition::Unreachable);
            survey.states.insert(name.clone(), NodeState::Lost);
        }
        for node in &cluster.nodes {
            let mut taints = BTreeSet::new();
            if node.is_control_plane && !cluster.untainted.contains(&node.name) {
                taints.insert(CONTROL_PLANE_TAINT.to_owned());
            }
            let scheduling =
                Scheduling { ready: Ready::True, cordon: None, taints, stalls: Stalls::new() };
            survey.registered.insert(node.name.clone(), scheduling);
        }
        survey
    }

    /// Queries the control plane nodes, and the nodes with the `selected` names and their pods.
    pub async fn take(look: &dyn Look, cluster: &Nodes, selected: &BTreeSet<String>) -> NodeSurvey {
        let mut survey = NodeSurvey::assumed(cluster);
        let mut observations = Vec::new();
        for node in &cluster.nodes {
            let is_needed = node.is_control_plane || selected.contains(&node.name);
            if is_needed && !cluster.unusable.contains(&node.name) {
                observations.push(async move { (node, observe(look, &node.host).await) });
            }
        }
        for (node, health) in join_all(observations).await {
            survey.add_health(cluster, node, health);
        }
        let via = survey.first_ready(cluster);
        let Some(NodeHost { host: via, .. }) = via else { return survey };
        if let Some(nodes) = ask::<Vec<(String, Scheduling)>>(look, via, NodeQuery::All).await {
            survey.registered = nodes.into_iter().collect();
        }
        let selected = cluster.nodes.iter().filter(|node| selected.contains(&node.name));
        survey.read_workload(look, via, selected.collect()).await;
        survey
    }

    /// Reads the pods of the `selected` nodes, their apps, and the local volumes.
    async fn read_workload(&mut self, look: &dyn Look, via: &Host, selected: Vec<&NodeHost>) {
        for node in selected {
            let name = self.registered_name(node).to_owned();
            if let Some(pods) = ask(look, via, NodeQuery::PodsOn(name.clone())).await {
                self.pods.insert(node.name.clone(), pods);
            }
            self.selected.insert(name);
        }
        let mut names = AppNames::new();
        for (namespace, app) in self.pods.values().flat_map(Pods::apps) {
            names.entry(namespace.clone()).or_default().insert(app.clone());
        }
        (self.apps, self.local_volumes) = tokio::join!(
            ask(look, via, NodeQuery::Apps(names)),
            ask(look, via, NodeQuery::LocalVolumes)
        );
    }

    pub(super) async fn read_key_holders(
        &mut self,
        look: &dyn Look,
        cluster: &Nodes,
        with_pods: bool,
    ) {
        let read = async {
            let via = self.first_ready(cluster).ok_or("no API server is ready")?;
            let query = request::query(&TrustQuery::Holders { with_pods });
            let replies = look.ask(&via.host, vec![query]).await.map_err(|error| error.detail)?;
            drain::decode(replies.first())
        };
        self.key_holders = Some(read.await);
    }

    /// Returns the first control plane node whose API server is ready.
    pub(super) fn first_ready<'c>(&self, cluster: &'c Nodes) -> Option<&'c NodeHost> {
        cluster.control_planes().find(|node| self.api_server(node) == ApiServerCondition::Ready)
    }

    /// Observes the control plane nodes again, and describes what has failed since this survey.
    ///
    /// Workers are left out. No turn depends on another worker's report, and one that lies must not
    /// be able to make every plan stale.
    pub(crate) async fn later_failures(&self, look: &dyn Look, cluster: &Nodes) -> Vec<String> {
        let reached = cluster
            .control_planes()
            .filter(|node| self.api_server(node) != ApiServerCondition::Unreachable);
        let mut failures = Vec::new();
        for node in reached {
            failures.push(async move { self.later_failure(node, observe(look, &node.host).await) });
        }
        join_all(failures).await.into_iter().flatten().collect()
    }

    fn later_failure(&self, node: &NodeHost, health: Option<NodeHealth>) -> Option<String> {
        let name = &node.name;
        let Some(health) = health else { return Some(format!("{name} has become unreachable")) };
        if self.api_server(node) == ApiServerCondition::Ready {
            match &health.api_server {
                None => return Some(format!("{name} no longer has an API server")),
                Some(PartReadiness::NotReady(why)) => {
                    return Some(format!("the API server on {name} is no longer ready: {why}"));
                }
                Some(PartReadiness::Ready | PartReadiness::Unknown(_)) => {}
            }
        }
        // Another run has begun to change it, and the steps of this plan would not finish that.
        let state = NodeState::of(Some(&health), node.is_control_plane);
        if state != self.state(node)
            && let Some(unfinished) = state.unfinished_change()
        {
            return Some(format!("{name} is now {unfinished}"));
        }
        let failed_before = self.failing(node);
        // A lease has no holder for some seconds whenever its leader changes.
        let mut own_parts = health.parts.iter().filter(|(part, _)| !part.is_shared());
        own_parts.find_map(|(part, verdict)| {
            let why = verdict.readiness.failure()?;
            let is_new = !failed_before.contains(part);
            is_new.then(|| format!("{name} now fails the check `{}`: {why}", part.name()))
        })
    }

    fn add_health(&mut self, cluster: &Nodes, node: &NodeHost, health: Option<NodeHealth>) {
        let api_server = match health.as_ref().map(|health| &health.api_server) {
            None => ApiServerCondition::Unreachable,
            Some(Some(PartReadiness::Ready)) => ApiServerCondition::Ready,
            Some(Some(PartReadiness::Unknown(_))) => ApiServerCondition::Unknown,
            Some(Some(PartReadiness::NotReady(_)) | None) => ApiServerCondition::Down,
        };
        self.api_servers.insert(node.name.clone(), api_server);
        self.states
            .insert(node.name.clone(), NodeState::of(health.as_ref(), node.is_control_plane));
        let Some(health) = health else { return };
        self.failing.insert(node.name.clone(), health.excused());
        // A compromised worker could report another node's name. Of an unmanaged cluster, Quorate
        // knows only control plane nodes, which could drain any node themselves.
        if !cluster.is_managed {
            let assumed = self.registered.remove(&node.name);
            self.registered.extend(health.name.clone().zip(assumed));
            self.names.extend(health.name.map(|name| (node.name.clone(), name)));
        }
    }

    pub(crate) fn state(&self, node: &NodeHost) -> NodeState {
        self.states.get(&node.name).copied().unwrap_or(NodeState::Serving)
    }

    pub(crate) fn api_server(&self, node: &NodeHost) -> ApiServerCondition {
        self.api_servers.get(&node.name).copied().unwrap_or(ApiServerCondition::Unknown)
    }

    /// Returns true unless a node's API server is known to be of no use.
    pub(crate) fn may_serve(&self, node: &NodeHost) -> bool {
        matches!(self.api_server(node), ApiServerCondition::Ready | ApiServerCondition::Unknown)
    }

    /// Returns the parts of a node that are not known to work.
    pub(crate) fn failing(&self, node: &NodeHost) -> Parts {
        self.failing.get(&node.name).cloned().unwrap_or_default()
    }

    pub(crate) fn pods(&self, node: &NodeHost) -> Option<&Pods> {
        self.pods.get(&node.name)
    }

    pub(crate) fn registered_name<'n>(&'n self, node: &'n NodeHost) -> &'n str {
        self.names.get(&node.name).unwrap_or(&node.name)
    }

    pub(crate) fn scheduling(&self, node: &NodeHost) -> Option<&Scheduling> {
        self.registered.get(self.registered_name(node))
    }
}

async fn observe(look: &dyn Look, host: &Host) -> Option<NodeHealth> {
    NodeHealth::of(look.ask(host, vec![health::ask(host).query]).await.ok()?.first()?)
}

pub(super) async fn ask<T: DeserializeOwned>(
    look: &dyn Look,
    via: &Host,
    query: NodeQuery,
) -> Option<T> {
    let replies = look.ask(via, vec![request::ask(via, &query).query]).await.ok()?;
    drain::decode(replies.first()).ok()
}
