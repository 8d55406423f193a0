//! What the summary says about a new cluster in place of an order and a downtime: what can never
//! change again, what happens to the hosts, and where the keys and the backups will be.

use std::collections::BTreeMap;

use quorate_engine::plan::{Action, Plan, PlannedObject};
use quorate_engine::quorum::ClusterCondition;
use quorate_engine::value::Value;
use quorate_providers::attrs;
use quorate_providers::builtin_block::is_in_snapshot_job;
use quorate_providers::kubeadm::resource::kube_proxy::Declared;
use quorate_providers::kubeadm::resource::{join, manifest};
use quorate_providers::kubeadm::spec::{api_proxy, pod_ranges};
use serde::Serialize;
use serde_json::Value as Json;

use super::access::is_flannel_of_init;
use super::kube_proxy::is_kube_proxy;
use super::new_cluster::{cluster_fields, creates_kubernetes, first_node};
use super::objects::{is_member_or_node, previous, text};
use super::preparation;
use super::resource_type::ResourceType;
use super::schemas::is_member;
use super::timeline::load_balancer;
use crate::wording::text::{count, some_of};

/// kubeadm's defaults. (kubernetes.io: "kubeadm Configuration (v1beta4)", `Networking`)
const DEFAULT_SERVICE_SUBNET: &str = "10.96.0.0/12";
const DEFAULT_DNS_DOMAIN: &str = "cluster.local";

/// The sentences about the clusters that a plan creates.
#[derive(Default, Serialize)]
pub struct Creation {
    pub permanent: Vec<String>,
    pub hosts: Vec<String>,
    pub order: Vec<String>,
    pub keys: Vec<String>,
    pub backups: Vec<String>,
}

impl Creation {
    /// Describes the new clusters of a plan. `creates_etcd` is true if one of them is of etcd.
    pub fn of(plan: &Plan, creates_etcd: bool) -> Option<Creation> {
        let clusters: Vec<&PlannedObject> =
            plan.objects.iter().filter(|object| creates_kubernetes(&plan.nodes, object)).collect();
        if clusters.is_empty() && !creates_etcd {
            return None;
        }
        let mut creation =
            Creation { hosts: preparation::of_new_cluster(plan), ..Creation::default() };
        let mut sealed = Vec::new();
        let mut new_cas = created(plan, ResourceType::PkiCa);
        if new_cas.any(|ca| ca.attr("sealed_key").is_some_and(|key| !key.is_null())) {
            sealed.push("etcd's CA key");
        }
        if !clusters.is_empty() {
            sealed.push("the keys of Kubernetes");
        }
        if !sealed.is_empty() {
            let keys = sealed.join(" and ");
            creation.keys.push(format!("The state stores {keys}, encrypted with age"));
        }
        for cluster in clusters {
            creation.add_kubernetes(plan, cluster, creates_etcd);
        }
        if creates_etcd {
            creation.backups.push(backups(plan));
        }
        Some(creation)
    }

    fn add_kubernetes(&mut self, plan: &Plan, object: &PlannedObject, creates_etcd: bool) {
        let Some(cluster) = object.change.after() else { return };
        let declared = cluster_fields(cluster);
        let field = |name: &str| declared.get(&format!("networking.{name}")).map(String::as_str);
        let mut pods = format!("Pod subnet {}", field("podSubnet").unwrap_or("(none)"));
        if let Some(nodes) = pod_ranges::capacity(&declared) {
            pods += &format!(", with room for {}", count(nodes, "node"));
        }
        self.permanent.push(pods);
        self.permanent.push(format!(
            "Service subnet {}, DNS domain {}",
            field("serviceSubnet").unwrap_or(DEFAULT_SERVICE_SUBNET),
            field("dnsDomain").unwrap_or(DEFAULT_DNS_DOMAIN)
        ));
        let endpoint = text(cluster, "control_plane_endpoint").unwrap_or("(sensitive value)");
        let mut line = format!("API endpoint {endpoint}");
        if api_proxy::is_used_by(cluster) {
            line += ", a proxy on each node that knows all API servers";
        }
        self.permanent.push(line);

        if let Some(endpoint) = load_balancer(cluster) {
            let step =
                format!("You, first: forward {endpoint} to port 6443 of the control plane nodes");
            self.order.push(step);
        }
        self.order.push(order(plan, object, creates_etcd));
        self.keys.push(match attrs::texts(cluster, "encryption_keys").first() {
            Some(key) if key != "identity" => format!("Secrets are encrypted at rest with {key}"),
            _ => "No key of `encryption_keys` encrypts the Secrets".to_owned(),
        });
    }
}

/// Returns true if a plan creates members, and no member or node exists yet.
pub fn is_everything_new(plan: &Plan) -> bool {
    let mut conditions = plan.conditions.values();
    if conditions.any(|condition| *condition != ClusterCondition::NotBootstrapped) {
        return false;
    }
    let mut machines = plan.objects.iter().filter(|object| is_member_or_node(object));
    machines.clone().any(|object| is_member(&object.addr))
        && machines.all(|object| previous(object).is_none() && object.importing.is_none())
}

/// Names the version and the nodes of a new Kubernetes cluster, among its `objects`.
pub fn describe_kubernetes(cluster: &Value, objects: &[&PlannedObject]) -> String {
    let joins =
        objects.iter().filter(|object| ResourceType::of(&object.addr) == ResourceType::KubeadmJoin);
    let (workers, control_plane): (Vec<&Value>, Vec<&Value>) =
        joins.filter_map(|object| object.change.after()).partition(|node| join::is_worker(node));
    let names = |nodes: &[&Value]| some_of(nodes.iter().filter_map(|it| text(it, "node_name")));
    let mut line = match text(cluster, "kubernetes_version") {
        Some(version) => format!("Create a Kubernetes {version} cluster"),
        None => "Create a Kubernetes cluster with the hosts' own kubeadm,".to_owned(),
    };
    line += &format!(" with the control plane on {}", names(&control_plane));
    let is_untainted = |node: &&Value| node.attr("taints").and_then(Value::elements) == Some(&[]);
    if control_plane.iter().all(is_untainted) {
        line += ", which also run pods";
    }
    if !workers.is_empty() {
        line += &format!(", and {}: {}", count(workers.len(), "worker"), names(&workers));
    }
    let pools = describe_pools(objects);
    if !pools.is_empty() {
        line += &format!(". Pools: {}", some_of(pools));
    }
    line
}

/// Names each pool among the `objects` of a cluster, with its size: `gpu (2 workers)`.
fn describe_pools(objects: &[&PlannedObject]) -> Vec<String> {
    let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
    for object in objects {
        if ResourceType::of(&object.addr) == ResourceType::KubeadmNode
            && let Some(pool) = object.change.after().and_then(|node| text(node, "pool"))
        {
            *sizes.entry(pool).or_default() += 1;
        }
    }
    sizes.into_iter().map(|(pool, size)| format!("{pool} ({})", count(size, "worker"))).collect()
}

/// Returns the attributes of the new objects of a type that change their host or the state.
fn created(plan: &Plan, kind: ResourceType) -> impl Iterator<Item = &Value> {
    let objects = plan.objects.iter().filter(move |object| ResourceType::of(&object.addr) == kind);
    let new = objects.filter(|object| object.change.action() == Action::Create);
    new.filter(|object| !object.change.steps().is_empty()).filter_map(|it| it.change.after())
}

fn order(plan: &Plan, cluster: &PlannedObject, creates_etcd: bool) -> String {
    let mut steps = Vec::new();
    if creates_etcd {
        steps.push("start etcd".to_owned());
    }
    let first = first_node(&plan.nodes, cluster);
    steps.extend(first.map(|node| format!("run kubeadm init on {}", node.name)));
    let own = plan.objects.iter().filter(|object| object.addr.module == cluster.addr.module);
    if own.clone().filter(|object| is_member_or_node(object)).count() > 1 {
        steps.push("join the other nodes".to_owned());
    }
    let kube_proxy = own.clone().find(|object| is_kube_proxy(object));
    if let Some(settings) = kube_proxy.and_then(|object| object.change.after()) {
        steps.push(format!("give kube-proxy {}", Declared::of(settings).describe()));
    }
    for object in
        own.filter(|object| ResourceType::of(&object.addr) == ResourceType::KubernetesManifest)
    {
        if is_flannel_of_init(plan, object) {
            steps.push("install Flannel and kube-router".to_owned());
        } else if let Some(name) = object.change.after().and_then(manifest::name_of) {
            steps.push(format!("apply the manifest {name}"));
        }
    }
    format!("Prepare the hosts, {}", steps.join(", "))
}

/// Says where the snapshot job keeps the backups.
fn backups(plan: &Plan) -> String {
    let mut inputs = BTreeMap::new();
    for object in plan.objects.iter().filter(|object| is_in_snapshot_job(&object.addr)) {
        inputs.extend(plan.reviewed_values(&object.addr));
    }
    let input = |name: &str| inputs.get(name).and_then(Json::as_str);
    let Some((schedule, directory)) = input("schedule").zip(input("directory")) else {
        let kept = if plan.has_remote_state { "None" } else { "Only on this computer" };
        return format!("{kept}. To schedule snapshots of etcd, set `snapshots`");
    };
    let elsewhere = match (input("bucket"), input("copy")) {
        (Some(bucket), _) => format!(", and in the bucket {bucket}"),
        (None, Some(_)) => ", and passed to your `copy` command".to_owned(),
        (None, None) if plan.has_remote_state => ". No copy leaves these hosts".to_owned(),
        (None, None) => ", and a backup on this computer".to_owned(),
    };
    format!("Snapshots of etcd ({schedule}) in {directory}{elsewhere}")
}
