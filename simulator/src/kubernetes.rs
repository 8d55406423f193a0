//! Simulates what shows whether Kubernetes works: the endpoint, the probes, and the Node objects,
//! mirror pods and leases in the API.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;
use std::time::Duration;

use quorate_engine::world::{Connection, EndedRun, Ending, ProcessOf, Query, Reply, Runs};
use quorate_providers::kube_formats::pod::flag_in;
use quorate_transport::fake::World;
use serde_json::{Map, Value as Json, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::time::Instant;

use super::api_proxy::ApiProxies;
use super::keys::Keys;
use super::kube_proxy::KubeProxies;
use super::kubeadm::{self, KUBELET_CONFIG, crashes, manifest_path};
use super::objects::Objects;
use super::{Inner, Simulation, upgrade};

pub(super) const KUBELET_CONF: &str = "/etc/kubernetes/kubelet.conf";
const CONTROL_PLANE_LABEL: &str = "node-role.kubernetes.io/control-plane";
const API_SERVER: &str = "kube-apiserver";
/// The components and the ports of their probes.
pub(super) const PORTS: [(&str, u16); 3] =
    [(API_SERVER, 6443), ("kube-controller-manager", 10257), ("kube-scheduler", 10259)];
/// A controller manager with this flag passes its probes until it is elected, and then exits.
const FATAL_TO_LEADER: &str = "--node-cidr-mask-size=8";
const NO_NETWORK: &str = "container runtime network not ready: NetworkReady=false \
    reason:NetworkPluginNotReady message:Network plugin returns error: cni plugin not initialized";
/// The size at which the transport cuts off a response.
const BODY_LIMIT: usize = 32 << 20;

/// The faults of the simulated Kubernetes cluster.
#[derive(Clone, Default)]
pub struct Kubernetes {
    /// True if no host has a route to the endpoint.
    pub is_endpoint_down: bool,
    /// The registries to which no host has a route.
    pub unreachable_registries: Vec<&'static str>,
    /// True if no node has a pod network.
    pub lacks_cni: bool,
    /// The number of Node objects that have no host.
    pub other_nodes: usize,
    /// How many of those have a kubelet that does not report.
    pub silent_nodes: usize,
    /// The hosts whose container runtime is down.
    pub without_runtime: BTreeSet<String>,
    /// The components that pass their probes, but renew no lease.
    pub idle: BTreeSet<&'static str>,
    /// The seconds by which the clocks of the leaders are behind.
    pub leader_clock_lag: i64,
    /// The hosts and the components that keep exiting once `kubeadm upgrade` has replaced them.
    pub broken_by_upgrade: Vec<(String, &'static str)>,
    /// The version of kube-proxy, if the cluster has it.
    pub kube_proxy: Option<String>,
    /// Replies that replace the simulated ones: on a host, to any query whose JSON contains a text.
    pub replies: Vec<(&'static str, &'static str, Reply)>,
    /// What a compromised kubelet has written into its Node object: by node, values at JSON
    /// pointers.
    pub forged: Vec<(&'static str, &'static str, Json)>,
    /// The labels of each Node object, by its name, except for kubeadm's role.
    pub labels: BTreeMap<String, Map<String, Json>>,
    /// The minor version that has run without emulation after a soak period, and has stored objects
    /// that an older API server cannot read.
    pub(super) stored_minor: u32,
    pub(super) keys: Keys,
    pub(super) objects: Objects,
    pub(super) proxies: ApiProxies,
    pub(super) kube_proxies: KubeProxies,
    /// The Node objects that have a host, by that host.
    nodes: BTreeMap<String, Node>,
}

#[derive(Clone)]
struct Node {
    name: String,
    registration: Registration,
    kubelet_starts: u32,
    is_control_plane: bool,
    has_kubelet: bool,
    kubelet_version: Option<String>,

    api_server_version: Option<String>,
    /// The minor version that its API server behaves like.
    effective_minor: Option<u32>,
    /// The address that its API server advertises.
    address: Option<String>,
    has_disk_pressure: bool,
    /// The components that would work if they were elected.
    candidates: Vec<&'static str>,
}

/// Who has written the Node object of a host.
#[derive(Clone, Copy, PartialEq)]
enum Registration {
    Deleted,
    /// A kubelet creates it only when it starts, and cannot give it a role.
    Kubelet,
    Kubeadm,
}

impl Simulation {
    /// Changes the faults of Kubernetes.
    pub fn kubernetes(&self, change: impl FnOnce(&mut Kubernetes)) {
        change(&mut self.inner().kubernetes);
    }

    /// Returns the names of the Node objects that have a host, in order.
    pub fn node_names(&self) -> Vec<String> {
        let inner = self.inner();
        let names: BTreeSet<_> =
            inner.kubernetes.registered().map(|(_, node)| &node.name).collect();
        names.into_iter().cloned().collect()
    }
}

impl Kubernetes {
    /// Updates the Node object of a host.
    pub(super) fn observe(&mut self, host: &str, world: &World) {
        self.proxies.observe(host, world);
        let user = world.text(KUBELET_CONF).and_then(|text| text.split_once("system:node:"));
        let Some((_, name)) = user else {
            self.nodes.remove(host);
            return;
        };
        let can_lead = |name: &&str| !manifest(world, name).contains(FATAL_TO_LEADER);
        let kubelet_starts = world.reboots + world.starts.get("kubelet.service").unwrap_or(&0);
        let previous = self.nodes.get(host);
        let has_restarted = previous.is_some_and(|node| node.kubelet_starts != kubelet_starts);
        let registration = match previous.map(|node| node.registration) {
            Some(Registration::Deleted) if has_restarted => Registration::Kubelet,
            known => known.unwrap_or(Registration::Kubeadm),
        };
        let node = Node {
            registration,
            kubelet_starts,
            is_control_plane: world.text("/etc/kubernetes/admin.conf").is_some(),
            name: name.split(['\n', '"']).take(1).collect(),
            has_kubelet: has_kubelet(world),
            kubelet_version: upgrade::kubelet_version(world).map(str::to_owned),

            api_server_version: upgrade::api_server_version(world),
            effective_minor: upgrade::effective_minor(world),
            address: flag_in(manifest(world, API_SERVER), "advertise-address").map(str::to_owned),
            has_disk_pressure: world.text(KUBELET_CONFIG).is_some_and(|text| text.contains("99%")),
            candidates: kubeadm::other_components(world).filter(can_lead).collect(),
        };
        self.nodes.insert(host.to_owned(), node);
    }

    /// Returns the versions of the API servers that have a mirror pod.
    pub(super) fn api_server_versions(&self) -> impl Iterator<Item = &String> {
        self.registered().filter_map(|(_, node)| node.api_server_version.as_ref())
    }

    /// Returns the ready mirror pod of a component. Its image has the version of the API server.
    fn mirror_pod(&self, pod: &str) -> Option<Json> {
        let (name, _) = PORTS.into_iter().find(|(name, _)| pod.starts_with(name))?;
        let node = self.nodes.values().find(|node| pod == format!("{name}-{}", node.name));
        let version = node.and_then(|node| node.api_server_version.as_ref());
        let image = version.map(|version| format!("registry.k8s.io/{name}:v{version}"));
        Some(json!({
            "spec": { "containers": [{ "name": name, "image": image }] },
            "status": { "containerStatuses": [{ "name": name, "ready": true }] },
        }))
    }

    /// Returns the minor versions that those behave like.
    pub(super) fn effective_minors(&self) -> impl Iterator<Item = u32> {
        self.registered().filter_map(|(_, node)| node.effective_minor)
    }

    /// Runs `kubectl delete node/NAME`, and ignores any other command.
    pub(super) fn run_command(&mut self, argv: &[String]) {
        if argv.iter().any(|word| word == "delete") {
            for name in argv.iter().filter_map(|word| word.strip_prefix("node/")) {
                self.delete_node(name);
            }
        }
    }

    /// Deletes a Node object, as does the restore of a snapshot from before its join.
    pub fn delete_node(&mut self, name: &str) {
        self.labels.remove(name);
        for node in self.nodes.values_mut().filter(|node| node.name == name) {
            node.registration = Registration::Deleted;
        }
    }

    /// Gives a Node object that its kubelet has created its role.
    pub(super) fn mark(&mut self, name: &str) {
        for node in self.nodes.values_mut().filter(|node| node.name == name) {
            if node.registration == Registration::Kubelet {
                node.registration = Registration::Kubeadm;
            }
        }
    }

    /// Records the labels of a Node object that a client has updated.
    pub(super) fn update_labels(&mut self, name: &str, node: &Json) {
        let mut labels = node["metadata"]["labels"].as_object().cloned().unwrap_or_default();
        labels.remove(CONTROL_PLANE_LABEL);
        self.labels.insert(name.to_owned(), labels);
    }

    /// Forgets the Node object of a host that kubeadm sets up anew.
    pub(super) fn forget(&mut self, host: &str) {
        self.nodes.remove(host);
    }

    fn registered(&self) -> impl Iterator<Item = (&String, &Node)> {
        self.nodes.iter().filter(|(_, node)| node.registration != Registration::Deleted)
    }
}

/// Starts the kubelet of a new node, as `kubeadm init` and `kubeadm join` do.
pub(super) fn start_kubelet(world: &mut World) {
    super::kubelet_pki::start(world);
    if let Some(Some(unit)) = world.units.get_mut("kubelet.service") {
        unit.active = "active".to_owned();
    }
}

impl Inner {
    /// Answers a query about the health of a node. Returns `None` for other queries.
    pub(super) fn kubernetes_answer(
        &self,
        host: &str,
        world: &World,
        query: &Query,
    ) -> Option<Reply> {
        for (of_host, part, reply) in &self.kubernetes.replies {
            if *of_host == host && json!(query).to_string().contains(part) {
                return Some(reply.clone());
            }
        }
        let is_node = self.kubernetes.nodes.contains_key(host);
        match query {
            Query::Clock => Some(Reply::Value(lease_time().to_string().into())),
            Query::Connections { to } if matches!(to[..], [(_, 6443)]) => {
                let connection = match self.kubernetes.is_endpoint_down {
                    true => Connection::Failed("No route to host".to_owned()),
                    false => Connection::Open,
                };
                Some(Reply::Connections(vec![connection]))
            }
            Query::Connections { to } if to.iter().all(|(_, port)| *port == 443) => {
                let connect = |(registry, _): &(String, u16)| {
                    if self.kubernetes.unreachable_registries.contains(&registry.as_str()) {
                        Connection::Failed("Connection timed out".to_owned())
                    } else {
                        Connection::Open
                    }
                };
                Some(Reply::Connections(to.iter().map(connect).collect()))
            }
            Query::Connections { to } if to.iter().all(|(_, port)| *port == 53) => {
                let connect =
                    |(to, _): &(String, u16)| self.kubernetes.objects.connect(host, world, to);
                Some(Reply::Connections(to.iter().map(connect).collect()))
            }
            Query::Http { url } if is_node && url.ends_with(":10248/healthz") => {
                if has_kubelet(world) { None } else { Some(Reply::Absent) }
            }
            Query::Executable { name } if is_node && name == "kubelet" => {
                Some(Reply::Processes(if has_kubelet(world) { vec![1] } else { Vec::new() }))
            }
            Query::Runs { process: ProcessOf::Executable(name), .. } => Some(runs(world, name)),
            Query::Api { request } => {
                let call = &request["api_server"];
                if let Some(url) = call["Probe"].as_str() {
                    return Some(self.probe(host, world, url));
                }
                if call.get("DryRun").is_some() {
                    let is_served = self.is_served(host);
                    return Some(if is_served { response(200, &json!({})) } else { Reply::Absent });
                }
                let path = call["Get"]["path"].as_str()?;
                let is_served = match call["Get"]["route"]["Kubeconfig"].as_str() {
                    Some(KUBELET_CONF | "/etc/kubernetes/admin.conf") => {
                        self.endpoint_answers(host)
                    }
                    _ => self.is_served(host),
                };
                Some(if is_served { self.read_api(path) } else { Reply::Absent })
            }
            _ => None,
        }
    }

    fn endpoint_answers(&self, from: &str) -> bool {
        let accepting =
            self.api_servers.keys().filter(|host| self.kubernetes.keys.connects(from, host));
        let mut serving = accepting.filter(|host| self.is_served(host));
        let Some(listed) = self.kubernetes.proxies.addresses(from) else {
            return !self.kubernetes.is_endpoint_down && serving.next().is_some();
        };
        serving.any(|host| {
            let address = self.kubernetes.nodes.get(host).and_then(|node| node.address.as_ref());
            address.is_some_and(|address| listed.contains(address))
        })
    }

    fn probe(&self, host: &str, world: &World, url: &str) -> Reply {
        let probed = PORTS.into_iter().find(|(_, port)| url.contains(&format!(":{port}/")));
        let Some((name, port)) = probed else {
            let Some(node) = self.kubernetes.nodes.get(host) else { return Reply::Absent };
            return self.kubernetes.kube_proxies.answer(&node.name, url);
        };
        let manifest = manifest(world, name);
        let has_moved = flag_in(manifest, "secure-port").is_some_and(|set| set.parse() != Ok(port));
        // The mode `AlwaysAllow` turns anonymous requests off.
        let flags = ["--anonymous-auth=false", "--authorization-mode=AlwaysAllow"];
        let rejects_anonymous = flags.iter().any(|flag| manifest.contains(flag));
        let status = match name {
            _ if has_moved || crashes(manifest, world) => return Reply::Absent,
            API_SERVER if rejects_anonymous => 401,
            API_SERVER if !self.is_served(host) => 500,
            _ if manifest.contains("--authorization-always-allow-paths=/metrics") => 403,
            _ => 200,
        };
        response(status, &Json::Null)
    }

    pub(super) fn read_api(&self, path: &str) -> Reply {
        if path == "/metrics" {
            return Reply::Http {
                status: 200,
                body: b"process_start_time_seconds 1\n".as_slice().into(),
            };
        }
        let (path, parameters) = path.split_once('?').unwrap_or((path, ""));
        let reversed: Vec<&str> = path.rsplit('/').collect();
        if let Some(object) = self.kubernetes.keys.object(&reversed) {
            return response(200, &object);
        }
        let object = match reversed[..] {
            ["readyz", ..] => Some(json!("ok")),
            ["healthz", "proxy", ..] => Some(json!("ok")),
            ["nodes", ..] => Some(self.page_of_nodes(parameters)),
            [name, "nodes", ..] => {
                let nodes = self.selected_node_objects(|other| other == name);
                nodes.into_iter().find(|node| node["metadata"]["name"] == name)
            }
            ["pods", "default", "namespaces", ..] => Some(json!({ "items": self.workload.pods() })),
            [name, "statefulsets", "default", ..] => self.workload.apps.controller_object(name),
            ["persistentvolumes", ..] => {
                Some(json!({ "items": self.workload.apps.volume_objects() }))
            }
            // Only the pods of kube-proxy are read with a selector.
            ["pods", "kube-system", ..] if parameters.contains("fieldSelector") => {
                let nodes = self.kubernetes.registered();
                let pods = nodes.map(|(_, node)| self.kubernetes.kube_proxies.pod(&node.name));
                Some(json!({ "items": Vec::from_iter(pods) }))
            }
            ["kube-proxy", "configmaps", ..] => self.kubernetes.kube_proxies.config_map.clone(),
            ["pods", namespace, "namespaces", ..] => {
                Some(json!({ "items": self.kubernetes.objects.pods_in(namespace) }))
            }
            ["coredns", "deployments", ..] => {
                let edited = self.kubernetes.objects.applied.get("deployments/coredns").cloned();
                Some(edited.unwrap_or_else(|| json!({ "status": { "readyReplicas": 2 } })))
            }
            ["kube-dns", "services", ..] => Some(json!({})),
            ["endpoints" | "networkpolicies" | "certificatesigningrequests", ..] => {
                Some(json!({ "items": [] }))
            }
            ["pods", ..] if !parameters.contains("fieldSelector") => {
                Some(json!({ "items": self.kubernetes.objects.pods() }))
            }
            ["kube-dns", "endpoints", ..] => Some(self.kubernetes.objects.dns_endpoints()),
            [_, "api", ""] | [_, _, "apis", ""] => Some(Objects::kinds()),
            ["pods", ..] => Some(self.workload.page_of_pods(parameters)),
            ["poddisruptionbudgets", ..] => Some(self.workload.page_of_budgets()),
            ["kube-proxy", "daemonsets", ..] => {
                self.kubernetes.kube_proxy.as_deref().map(kube_proxy)
            }
            [name, "daemonsets", ..] => {
                self.kubernetes.objects.applied.get(&format!("DaemonSet/{name}")).cloned()
            }
            ["clusterrolebindings", ..] => Some(self.kubernetes.objects.page_of_bindings()),
            [name, "clusterrolebindings", ..] => self.kubernetes.objects.binding(name),
            [name, "clusterroles", ..] => self.kubernetes.objects.cluster_role(name),
            [name, "leases", ..] => Some(self.lease(name)),
            // Only a pod that passes its probes is read.
            [pod, "pods", ..] => self.kubernetes.mirror_pod(pod),
            [name, kind, ..] => {
                self.kubernetes.objects.applied.get(&format!("{kind}/{name}")).cloned()
            }
            _ => None,
        };
        object.map_or_else(|| response(404, &Json::Null), |object| response(200, &object))
    }

    fn page_of_nodes(&self, parameters: &str) -> Json {
        let parameter = |name: &str| parameters.split('&').find_map(|pair| pair.strip_prefix(name));
        let number = |name: &str| parameter(name).and_then(|text| text.parse::<usize>().ok());
        let wanted = parameter("fieldSelector=metadata.name%3D");
        let mut nodes = self.selected_node_objects(|name| wanted.is_none_or(|only| only == name));
        if let Some(name) = wanted {
            nodes.retain(|node| node["metadata"]["name"] == name);
        }
        let start = number("continue=").unwrap_or(0);
        let end = nodes.len().min(start + number("limit=").unwrap_or(nodes.len()));
        let token = if end < nodes.len() { end.to_string() } else { String::new() };
        json!({ "items": nodes[start..end], "metadata": { "continue": token } })
    }

    pub(super) fn node_objects(&self) -> Vec<Json> {
        self.selected_node_objects(|_| true)
    }

    /// Skips the registered nodes whose names are not selected. Every node reads its own object, so
    /// building all objects each time would dominate the benchmark of a large cluster.
    fn selected_node_objects(&self, is_selected: impl Fn(&str) -> bool) -> Vec<Json> {
        const SILENT: (&str, &str) = ("Unknown", "Kubelet stopped posting node status.");
        let faults = &self.kubernetes;
        let reporting = if faults.lacks_cni { ("False", NO_NETWORK) } else { ("True", "") };
        let mut objects = Vec::new();
        for (host, node) in faults.registered() {
            if !is_selected(&node.name) {
                continue;
            }
            let is_cut_off =
                faults.proxies.addresses(host).is_some() && !self.endpoint_answers(host);
            let ready = if !node.has_kubelet || self.dead.contains(host) || is_cut_off {
                SILENT
            } else if faults.without_runtime.contains(host) {
                ("False", "container runtime is down")
            } else {
                reporting
            };
            let mut object = node_object(&node.name, ready, node.has_disk_pressure);
            if let Some(version) = &node.kubelet_version {
                object["status"]["nodeInfo"]["kubeletVersion"] = format!("v{version}").into();
            }
            for (key, value) in faults.labels.get(&node.name).into_iter().flatten() {
                object["metadata"]["labels"][key] = value.clone();
            }
            if node.is_control_plane && node.registration == Registration::Kubeadm {
                object["metadata"]["labels"][CONTROL_PLANE_LABEL] = "".into();
            }
            if let Some(address) = &node.address {
                object["status"]["addresses"] =
                    json!([{ "type": "InternalIP", "address": address }]);
            }
            let mut object = self.workload.complete(object, self.api_servers.contains_key(host));
            for (_, pointer, value) in faults.forged.iter().filter(|(name, ..)| *name == node.name)
            {
                let names = pointer.split('/').skip(1);
                *names.fold(&mut object, |parent, name| &mut parent[name]) = value.clone();
            }
            objects.push(object);
        }
        for number in 0..faults.other_nodes {
            let ready = if number < faults.silent_nodes { SILENT } else { reporting };
            let mut object = node_object(&format!("other{number}"), ready, false);
            // A node with many images is that large.
            object["status"]["images"] = json!([{ "names": ["x".repeat(20_000)] }]);
            objects.push(object);
        }
        objects
    }

    fn lease(&self, component: &str) -> Json {
        let faults = &self.kubernetes;
        let leader = faults
            .nodes
            .iter()
            .find(|(host, node)| node.candidates.contains(&component) && self.is_served(host));
        let (holder, renewed) = match leader {
            Some((_, node)) if !faults.idle.contains(component) => {
                (format!("{}_1", node.name), lease_time() - faults.leader_clock_lag)
            }
            _ => ("cp0_1".to_owned(), 1000),
        };
        let timestamp =
            |time| OffsetDateTime::from_unix_timestamp(time).ok()?.format(&Rfc3339).ok();
        json!({ "spec": {
            "holderIdentity": holder,
            "leaseDurationSeconds": 15,
            "acquireTime": timestamp(0),
            "renewTime": timestamp(renewed),
        } })
    }
}

/// Returns a Unix time that advances with the timer of the test, which may be behind `ORIGIN`.
fn lease_time() -> i64 {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    let shifted = Instant::now() + Duration::from_secs(1_000_000_000);
    i64::try_from((shifted - *ORIGIN).as_secs()).unwrap_or_default()
}

fn node_object(name: &str, (status, message): (&str, &str), has_disk_pressure: bool) -> Json {
    let conditions = json!([
        { "type": "DiskPressure", "status": if has_disk_pressure { "True" } else { "False" } },
        { "type": "Ready", "status": status, "message": message },
    ]);
    json!({
        "metadata": { "name": name },
        "status": { "conditions": conditions, "nodeInfo": { "kubeletVersion": "v1.34.1" } },
    })
}

fn kube_proxy(version: &str) -> Json {
    let container = json!({ "image": format!("registry.k8s.io/kube-proxy:v{version}") });
    json!({ "spec": { "template": { "spec": { "containers": [container] } } } })
}

pub(super) fn response(status: u16, object: &Json) -> Reply {
    let mut body = object.to_string().into_bytes();
    body.truncate(BODY_LIMIT);
    Reply::Http { status, body: body.into() }
}

fn manifest<'w>(world: &'w World, component: &str) -> &'w str {
    world.text(&manifest_path(component)).unwrap_or_default()
}

fn kubelet_state(world: &World) -> &str {
    world.units.get("kubelet.service").and_then(Option::as_ref).map_or("", |unit| &unit.active)
}

fn has_kubelet(world: &World) -> bool {
    let is_broken = world.text(KUBELET_CONFIG).is_some_and(|text| text.contains("broken"));
    !is_broken && !matches!(kubelet_state(world), "inactive" | "failed")
}

fn runs(world: &World, program: &str) -> Reply {
    let manifest = manifest(world, program);
    let error = if manifest.contains(FATAL_TO_LEADER) {
        Some("F1015 00:49:48.857664 1 node_ipam_controller.go:118] Invalid --cluster-cidr")
    } else {
        crashes(manifest, world).then_some("Error: the setting is broken")
    };
    let last = error.map(|line| EndedRun {
        ending: Ending::Status(1),
        ago: Duration::ZERO,
        log: vec![line.to_owned()],
    });
    let unit_state = kubelet_state(world).to_owned();
    Reply::Runs(Box::new(Runs { unit_state, last, ..Runs::default() }))
}
