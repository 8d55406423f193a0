//! Simulates what a rollout does to pods: cordons, evictions, a disruption budget and containerd.
//!
//! containerd exits if it starts with the word `broken` in its configuration or its binary, and
//! runs without its CRI plugin with `no-cri`.

use std::collections::BTreeMap;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use quorate_engine::world::{Reply, Requirement, StartRequirement, WorldError};
use quorate_providers::kubeadm::api::drain::{ApiServer, Claims, NodeEdit};
use quorate_transport::fake::World;
use serde_json::{Value as Json, json};

use super::apps::{Apps, NodeState};
use super::kubernetes::response;
use super::{Inner, Simulation};

/// The configuration of containerd.
pub const RUNTIME_CONFIG: &str = "/etc/containerd/config.toml";
const RUNTIME: &str = "containerd.service";

/// The pods of the simulated cluster, in the namespace `default`.
#[derive(Clone, Default)]
pub struct Workload {
    /// True if the disruption budget `web`, which covers the pods of ReplicaSets, allows nothing.
    pub is_budget_exhausted: bool,
    /// The pods that have stopped with their node, although they could have been evicted.
    pub stopped_undrained: Vec<String>,
    /// The apps, whose pods have a life cycle.
    pub apps: Apps,
    /// The other pods. An evicted one is gone, or ready on another node, at once.
    pods: Vec<Json>,
    /// The Node objects that a client has updated, by name.
    updated_nodes: BTreeMap<String, Json>,
    /// The taints of each node, by its name. A node that is not listed has kubeadm's default.
    pub taints: BTreeMap<String, Json>,
    /// By host, the number of starts of containerd that have been simulated.
    runtime_starts: BTreeMap<String, u32>,
}

impl Simulation {
    /// Reads or changes the pods.
    pub fn workload<T>(&self, access: impl FnOnce(&mut Workload) -> T) -> T {
        access(&mut self.inner().workload)
    }
}

impl Workload {
    /// Adds a pod with this kind of controller. A bare pod has an `emptyDir`.
    pub fn add_pod(&mut self, name: &str, node: &str, controller: Option<&str>) {
        let mut pod = json!({
            "metadata": { "namespace": "default", "name": name, "uid": name },
            "spec": { "nodeName": node },
            "status": { "phase": "Running", "conditions": [{ "type": "Ready", "status": "True" }] },
        });
        if let Some(kind) = controller {
            pod["metadata"]["labels"] = json!({ "owner": kind });
            let owner = json!({ "kind": kind, "name": "web", "controller": true });
            pod["metadata"]["ownerReferences"] = json!([owner]);
        } else {
            pod["spec"]["volumes"] = json!([{ "emptyDir": {} }]);
        }
        self.pods.push(pod);
    }

    /// Lets the pod with this name run on control plane nodes.
    pub fn tolerate_control_plane(&mut self, name: &str) {
        for pod in self.pods.iter_mut().filter(|pod| pod["metadata"]["name"] == name) {
            pod["spec"]["tolerations"] =
                json!([{ "key": "node-role.kubernetes.io/control-plane" }]);
        }
    }

    /// Changes the object of the pod with this name, as its owner can.
    pub fn edit_pod(&mut self, name: &str, edit: impl Fn(&mut Json)) {
        self.pods.iter_mut().filter(|pod| pod["metadata"]["name"] == name).for_each(edit);
    }

    /// Returns the pods of a node.
    pub fn pods_on(&self, node: &str) -> Vec<Json> {
        let mut pods = self.apps.pod_objects();
        pods.retain(|pod| pod["spec"]["nodeName"] == node);
        pods.extend(self.pods.iter().filter(|pod| pod["spec"]["nodeName"] == node).cloned());
        pods
    }

    pub(super) fn pods(&self) -> Vec<Json> {
        [self.apps.pod_objects(), self.pods.clone()].concat()
    }

    /// Cordons a node, as `kubectl cordon` does.
    pub fn cordon(&mut self, node: &str) {
        self.updated_nodes.entry(node.to_owned()).or_default()["spec"]["unschedulable"] =
            true.into();
    }

    /// Returns true if a client has updated a Node object, and none has deleted it since.
    pub(super) fn has_updated_node(&self, name: &str) -> bool {
        self.updated_nodes.contains_key(name)
    }

    /// Returns the names of the nodes that are cordoned.
    pub fn cordoned(&self) -> Vec<String> {
        let nodes = self.updated_nodes.iter();
        let cordoned = nodes.filter(|(_, node)| node["spec"]["unschedulable"] == true);
        cordoned.map(|(name, _)| name.clone()).collect()
    }

    /// Adds kubeadm's taint and the updates of clients to what a kubelet reports.
    pub(super) fn complete(&self, mut node: Json, is_control_plane: bool) -> Json {
        let name = node["metadata"]["name"].as_str().unwrap_or_default();
        let taints = self.taints.get(name);
        if let Some(updated) = self.updated_nodes.get(name) {
            node["spec"] = updated["spec"].clone();
            node["metadata"]["annotations"] = updated["metadata"]["annotations"].clone();
        }
        if let Some(taints) = taints {
            node["spec"]["taints"] = taints.clone();
        } else if is_control_plane {
            let key = "node-role.kubernetes.io/control-plane";
            node["spec"]["taints"] = json!([{ "key": key, "effect": "NoSchedule" }]);
        } else {
            node["spec"]["taints"] = json!([]);
        }
        node
    }

    pub(super) fn page_of_pods(&self, parameters: &str) -> Json {
        let (_, node) = parameters.split_once("spec.nodeName%3D").unwrap_or_default();
        json!({ "items": self.pods_on(node) })
    }

    pub(super) fn page_of_budgets(&self) -> Json {
        let web = json!({
            "metadata": { "namespace": "default", "name": "web" },
            "spec": { "selector": { "matchLabels": { "owner": "ReplicaSet" } } },
            "status": { "disruptionsAllowed": u8::from(!self.is_budget_exhausted) },
        });
        json!({ "items": Vec::from_iter(self.apps.budget_objects().chain([web])) })
    }

    /// Follows a command on the machine of a node.
    pub(super) fn run_command(&mut self, node: &str, argv: &[&str]) {
        match argv {
            ["systemctl", "reboot"] => self.record_stop(node),
            ["sh", "-c", _, "stop-pods"] => {
                self.record_stop(node);
                self.pods.retain(|pod| pod["spec"]["nodeName"] != node);
            }
            ["kubectl", .., "delete", object, _] => {
                self.updated_nodes.remove(object.trim_start_matches("node/"));
            }
            _ => {}
        }
    }

    pub(super) fn record_stop(&mut self, node: &str) {
        self.apps.stop_node(node);
        for pod in self.pods_on(node) {
            if pod["metadata"]["labels"]["owner"] != "DaemonSet" {
                self.stopped_undrained.extend(pod["metadata"]["name"].as_str().map(str::to_owned));
            }
        }
    }

    /// Lets containerd read its configuration, if it has just started.
    pub(super) fn run_runtime(&mut self, host: &str, world: &mut World) {
        let Some(&starts) = world.starts.get(RUNTIME) else { return };
        let Some(config) = world.text(RUNTIME_CONFIG).map(str::to_owned) else { return };
        if self.runtime_starts.insert(host.to_owned(), starts) == Some(starts) {
            return;
        }
        let binary = world.text("/usr/local/bin/containerd").unwrap_or_default();
        let mut drop_ins =
            world.files.keys().filter(|path| path.starts_with("/etc/containerd/conf.d/"));
        let is_broken = |path: &String| world.text(path).is_some_and(|it| it.contains("broken"));
        if (config.contains("broken") || binary.contains("broken") || drop_ins.any(is_broken))
            && let Some(Some(unit)) = world.units.get_mut(RUNTIME)
        {
            unit.active = "failed".to_owned();
        }
        let serves = Requirement::Start(StartRequirement::RuntimeRuns);
        world.unmet.remove(&serves);
        if config.contains("no-cri") {
            world.unmet.insert(serves, "containerd's CRI plugin is disabled or has failed");
        }
    }

    /// Returns false if a budget refuses the eviction.
    fn evict(&mut self, uid: &str, destination: Option<&str>) -> bool {
        let Some(index) = self.pods.iter().position(|pod| pod["metadata"]["uid"] == uid) else {
            return self.apps.evict(uid);
        };
        if self.pods[index]["metadata"]["labels"]["owner"] != "ReplicaSet" {
            self.pods.remove(index);
        } else if self.is_budget_exhausted {
            return false;
        } else {
            self.pods[index]["spec"]["nodeName"] = json!(destination);
        }
        true
    }
}

impl Inner {
    /// Lets the controllers of the apps and the scheduler catch up.
    pub(super) fn run_controllers(&mut self) {
        if !self.workload.apps.is_empty() {
            let nodes = self.node_states();
            self.workload.apps.reconcile(&nodes);
        }
    }

    fn node_states(&self) -> Vec<NodeState> {
        let state = |node: &Json| {
            let mut conditions = node["status"]["conditions"].as_array().into_iter().flatten();
            let ready = conditions.find(|condition| condition["type"] == "Ready");
            NodeState {
                name: node["metadata"]["name"].as_str().unwrap_or_default().to_owned(),
                is_ready: ready.is_some_and(|condition| condition["status"] == "True"),
                takes_pods: node["spec"]["unschedulable"] != true
                    && node["spec"]["taints"][0].is_null(),
            }
        };
        self.node_objects().iter().map(state).collect()
    }
}

impl Simulation {
    /// Runs the real client against the simulated API server, which answers at once. So no other
    /// drain can run between its requests.
    pub(super) fn change_node(&self, change: &NodeEdit) -> Result<(), String> {
        let inner = self.inner();
        if !inner.api_servers.keys().any(|host| inner.is_served(host)) {
            return Err("the API server is unreachable".to_owned());
        }
        drop(inner);
        let claims = Claims::default();
        let mut attempt = pin!(change.attempt(self, &claims));
        loop {
            let mut context = Context::from_waker(Waker::noop());
            if let Poll::Ready(result) = attempt.as_mut().poll(&mut context) {
                return result;
            }
        }
    }
}

impl ApiServer for Simulation {
    async fn get(&self, path: String) -> Result<Reply, WorldError> {
        let mut inner = self.inner();
        inner.run_controllers();
        Ok(inner.read_api(&path))
    }

    /// Updates a Node.
    async fn put(&self, _: &str, node: &Json) -> Result<Reply, String> {
        let mut inner = self.inner();
        let name = node["metadata"]["name"].as_str().unwrap_or_default();
        if node["metadata"]["labels"].get("node-role.kubernetes.io/control-plane").is_some() {
            inner.kubernetes.mark(name);
        }
        inner.kubernetes.update_labels(name, node);
        inner.workload.taints.insert(name.to_owned(), node["spec"]["taints"].clone());
        inner.workload.updated_nodes.insert(name.to_owned(), node.clone());
        Ok(response(200, node))
    }

    /// Evicts a pod.
    async fn post(&self, _: &str, eviction: &Json) -> Result<Reply, String> {
        let mut inner = self.inner();
        let uid = eviction["deleteOptions"]["preconditions"]["uid"].as_str().unwrap_or_default();
        let destination = inner.node_states().into_iter().find(|node| node.takes_pods);
        if inner.workload.evict(uid, destination.as_ref().map(|node| node.name.as_str())) {
            return Ok(response(201, &json!({})));
        }
        Ok(response(429, &json!({ "details": { "causes": [{ "reason": "DisruptionBudget" }] } })))
    }
}
