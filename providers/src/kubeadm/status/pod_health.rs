//! Whether pods work: what `status` reads about the add-ons that Quorate has installed.

use std::collections::BTreeSet;

use quorate_engine::value::Value;
use quorate_engine::world::{Look, join_all};

use super::{Kubernetes, ReportedNode};
use crate::kube_formats::manifest::Object;
use crate::kubeadm::api::add_ons::{AddOns, Coverage, DaemonSet, Dns};
use crate::kubeadm::api::crossing::Targets;
use crate::kubeadm::api::kubelets::UnreachableKubelet;
use crate::kubeadm::api::network::{NetworkPod, NetworkQuery};
use crate::kubeadm::observe::health::{NodePart, PartReadiness};
use crate::kubeadm::observe::pod_traffic::{self, BrokenNode, NodeTrial};
use crate::kubeadm::resource::manifest;
use crate::kubeadm::spec::declared::Declared;
use crate::kubeadm::spec::pod_network::Tunnel;
use crate::rules::is_subdomain;

/// What Quorate has installed for pods. What the user has skipped or installed is not checked.
#[derive(Clone, Debug, Default)]
pub struct InstalledAddOns {
    has_dns: bool,
    has_kube_proxy: bool,
    /// The objects of the manifest `cni`.
    network: Vec<Object>,
}

impl InstalledAddOns {
    /// Adds what kubeadm installs with these settings.
    pub(super) fn add_settings(&mut self, declared: &Declared) {
        let fields = declared.cluster_fields();
        let is_enabled = |field: &str| fields.get(field).is_none_or(|value| value != "true");
        self.has_dns = is_enabled("dns.disabled");
        self.has_kube_proxy = is_enabled("proxy.disabled");
    }

    /// Adds a `kubernetes_manifest`, if it is the pod network.
    pub(super) fn add_manifest(&mut self, object: &Value) {
        if manifest::name_of(object).as_deref() == Some(manifest::CNI) {
            self.network = manifest::objects_of(object);
        }
    }

    /// Returns Flannel's tunnel, if that is the pod network.
    pub fn tunnel(&self) -> Option<Tunnel> {
        Tunnel::of(&self.network)
    }

    /// Returns Flannel's DaemonSet, if that is the pod network.
    pub fn flannel(&self) -> Option<DaemonSet> {
        let mut objects = self.network.chunks(1);
        DaemonSet::all_in(objects.find(|object| manifest::has_flannel(object))?).pop()
    }

    /// Returns the DaemonSets that carry the traffic of pods, if connections to CoreDNS can test
    /// them. Beside Flannel, any other only enforces policies.
    pub(crate) fn testable_network(&self) -> Vec<DaemonSet> {
        match self.flannel() {
            _ if !self.has_dns => Vec::new(),
            Some(flannel) => vec![flannel],
            None => DaemonSet::all_in(&self.network),
        }
    }

    fn daemon_sets(&self) -> Vec<DaemonSet> {
        let mut daemon_sets = DaemonSet::all_in(&self.network);
        daemon_sets.extend(self.has_kube_proxy.then(DaemonSet::kube_proxy));
        daemon_sets
    }
}

/// What keeps pods from working. It is empty if that is unknown.
#[derive(Clone, Debug, Default)]
pub struct PodHealth {
    /// The condition of CoreDNS, if Quorate has installed it.
    pub dns: Option<Dns>,
    /// The pods of CoreDNS.
    pub dns_pods: Vec<NetworkPod>,
    /// The faults of kube-proxy and of the pod network.
    pub daemon_faults: Vec<(DaemonSet, DaemonFault)>,
    /// The nodes whose pods are cut off.
    pub broken_nodes: Vec<BrokenNode>,
    /// The kubelets of ready nodes for which `kubectl logs` fails.
    pub unreachable_kubelets: Vec<UnreachableKubelet>,
}

/// What is wrong with a DaemonSet.
#[derive(Clone, Debug)]
pub enum DaemonFault {
    /// It does not exist.
    Deleted,
    /// It lacks pods, and has none on these ready nodes.
    NoPodOn(Vec<String>),
    /// These pods on ready nodes are not ready.
    NotReady(Vec<NetworkPod>),
}

impl Kubernetes {
    /// Reads the health of pods through a control plane node, and tries connections from all nodes.
    pub(super) async fn query_pods(&self, look: &dyn Look) -> PodHealth {
        let ready = self.ready_names();
        let is_serving = |node: &&ReportedNode| node.api_server() == Some(&PartReadiness::Ready);
        let Some(via) = self.nodes.iter().find(is_serving) else { return PodHealth::default() };
        // Nothing can run without a ready node, which has its own finding.
        if !self.is_managed || ready.is_empty() {
            return PodHealth::default();
        }
        // Nodes that Quorate does not manage may be thousands, and cost no request of their own.
        let own = self.nodes.iter().map(ReportedNode::object_name);
        let names = own.filter(|name| ready.contains(name)).map(str::to_owned).collect();
        let (add_ons, kubelets) = tokio::join!(
            NetworkQuery::AddOns(self.installed.daemon_sets()).ask::<AddOns>(look, &via.host),
            NetworkQuery::Kubelets(names).ask(look, &via.host),
        );
        let unreachable_kubelets = kubelets.unwrap_or_default();
        let Some(add_ons) = add_ons else {
            return PodHealth { unreachable_kubelets, ..PodHealth::default() };
        };
        PodHealth {
            dns: self.installed.has_dns.then_some(add_ons.dns),
            daemon_faults: self.daemon_faults(&add_ons, &ready),
            broken_nodes: self.find_broken_nodes(look, &add_ons, &ready).await,
            dns_pods: add_ons.pods.into_iter().filter(|pod| pod.is_dns).collect(),
            unreachable_kubelets,
        }
    }

    /// Returns the names of the Node objects that are ready, and that no report contradicts.
    fn ready_names(&self) -> BTreeSet<&str> {
        let is_doubted = |node: &&ReportedNode| {
            !node.works(NodePart::Kubelet) || node.failure(NodePart::Node).is_some()
        };
        let doubted: BTreeSet<&str> =
            self.nodes.iter().filter(is_doubted).map(ReportedNode::object_name).collect();
        let ready = self.objects().iter().filter(|node| node.readiness == PartReadiness::Ready);
        // The names become parts of URLs.
        let names = ready.map(|node| node.name.as_str()).filter(|name| is_subdomain(name));
        names.filter(|name| !doubted.contains(name)).collect()
    }

    fn daemon_faults(
        &self,
        add_ons: &AddOns,
        ready: &BTreeSet<&str>,
    ) -> Vec<(DaemonSet, DaemonFault)> {
        let mut faults = Vec::new();
        for (daemon_set, coverage) in &add_ons.daemon_sets {
            // Other pod networks can take its place, but Flannel cannot.
            let may_be_replaced =
                *daemon_set == DaemonSet::kube_proxy() && self.installed.flannel().is_none();
            if *coverage == Coverage::Deleted && may_be_replaced {
                continue;
            }
            let pods = add_ons.pods.iter().filter(|pod| daemon_set.owns(pod)).collect();
            faults.extend(fault_of(*coverage, pods, ready).map(|it| (daemon_set.clone(), it)));
        }
        faults
    }

    async fn find_broken_nodes(
        &self,
        look: &dyn Look,
        add_ons: &AddOns,
        ready: &BTreeSet<&str>,
    ) -> Vec<BrokenNode> {
        // The user's own pod network need not let a host connect to a pod.
        if self.installed.network.is_empty() {
            return Vec::new();
        }
        let is_testable = self.installed.has_dns && !add_ons.is_dns_isolated;
        let targets = Targets::among(&add_ons.pods, |node| is_testable && ready.contains(node));
        let tunnel = self.installed.tunnel();
        let nodes = self.nodes.iter().filter(|node| ready.contains(node.object_name()));
        let trials =
            nodes.map(|it| NodeTrial::run(look, it.object_name(), &it.host, &targets, tunnel));
        pod_traffic::broken_nodes(&join_all(trials).await)
    }
}

fn fault_of(
    coverage: Coverage,
    pods: Vec<&NetworkPod>,
    ready: &BTreeSet<&str>,
) -> Option<DaemonFault> {
    if coverage == Coverage::Deleted {
        return Some(DaemonFault::Deleted);
    }
    let is_on_ready_node =
        |pod: &NetworkPod| pod.node.as_deref().is_some_and(|it| ready.contains(it));
    let failing = pods.iter().filter(|pod| !pod.is_ready && is_on_ready_node(pod));
    let failing: Vec<NetworkPod> = failing.map(|pod| (*pod).clone()).collect();
    if !failing.is_empty() {
        return Some(DaemonFault::NotReady(failing));
    }
    // A selector or a taint may leave a node out on purpose.
    if coverage == Coverage::Complete {
        return None;
    }
    let covered: BTreeSet<&str> = pods.iter().filter_map(|pod| pod.node.as_deref()).collect();
    let bare: Vec<String> = ready.difference(&covered).map(|name| (*name).to_owned()).collect();
    (!bare.is_empty()).then_some(DaemonFault::NoPodOn(bare))
}
