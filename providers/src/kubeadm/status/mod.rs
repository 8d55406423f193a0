//! The nodes of a Kubernetes cluster, with the health and the certificates that each reports, and
//! what follows from that for the cluster.

pub mod api_servers;
mod implausible;
mod kubelet_causes;
mod outage;
mod outdated_proxies;
mod pod_health;
mod removed_nodes;

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::addr::{InstanceAddr, ModuleInstance};
use quorate_engine::provider::Registry;
use quorate_engine::provider::host_checks::{ControlPlaneCondition, NodeCounts, StoredObjects};
use quorate_engine::state::State;
use quorate_engine::value::Value;
use quorate_engine::world::{
    Host, Look, Machine, Query, Reply, Requirement, StartRequirement, WantContent, WorldError,
    join_all,
};

use crate::attrs;
use crate::host::startup::Obstacle;
use crate::kubeadm::api::request;
use crate::kubeadm::observe::health::nodes::{self, NodeObject};
use crate::kubeadm::observe::health::{
    self, CONTROLLER_MANAGER_CONF, NodeHealth, NodePart, NodeState, PartReadiness, PartVerdict,
    Parts, Purpose,
};
use crate::kubeadm::resource::cluster::{self, ControlPlaneAttrs};
use crate::kubeadm::resource::external_etcd::UsedEtcd;
use crate::kubeadm::resource::{join, manifest};
use crate::kubeadm::spec::certificates::{self, NodeCertificate, Renewal};
use crate::kubeadm::spec::declared::Declared;
use crate::kubeadm::spec::emulation::Emulation;
use crate::kubeadm::spec::node_host::runs_kubernetes;
use crate::kubeadm::spec::paths::{KUBELET_CONF, MANIFEST};
use crate::kubeadm::spec::pool::PoolSettings;
use crate::kubeadm::spec::version;
use crate::kubelet::failure_log::plain;
use crate::pki::RenewalWindow;
use crate::tls::LEAF_LIFETIME;

pub use self::outdated_proxies::OutdatedProxy;
pub use self::pod_health::{DaemonFault, InstalledAddOns, PodHealth};
pub use self::removed_nodes::RemovedNode;
pub use crate::kubeadm::observe::pod_traffic::{BrokenNode, NetworkFault};

/// A Kubernetes cluster: the nodes that the objects of one module list.
#[derive(Clone, Debug)]
pub struct Kubernetes {
    /// One of those objects, or `None` for a node that was found without a state.
    pub addr: Option<InstanceAddr>,
    /// True if Quorate runs kubeadm on the nodes, and so renews kubeadm's certificates.
    pub is_managed: bool,
    /// When kubeadm's certificates are due. An unmanaged cluster is taken to have the default.
    pub renewal_window: RenewalWindow,
    /// The client URLs of its etcd members.
    pub endpoints: Vec<String>,
    /// The control plane nodes, and then the workers.
    pub nodes: Vec<ReportedNode>,
    /// The names of the nodes that are declared to have no taints.
    pub untainted: Vec<String>,
    /// The pool of each worker that has one, by the name of the worker.
    pub pools: BTreeMap<String, String>,
    /// The nodes that an apply has removed.
    pub removed: Vec<RemovedNode>,
    /// The nodes whose proxy lacks an API server.
    pub outdated_proxies: Vec<OutdatedProxy>,
    /// The machines in the state, with their IDs.
    pub machines: Vec<Machine>,
    /// The Node objects, including those that Quorate does not manage, or why they could not be
    /// listed. `None` if no API server answers. A worker alone sees only its own.
    pub objects: Option<Result<Vec<NodeObject>, String>>,
    /// The add-ons that Quorate has installed.
    pub installed: InstalledAddOns,
    /// What keeps pods from working. Only `status` asks for it.
    pub pods: PodHealth,
}

/// A node.
#[derive(Clone, Debug)]
pub struct ReportedNode {
    /// The name in the configuration.
    pub name: String,
    /// Its host.
    pub host: Host,
    /// False for a worker.
    pub is_control_plane: bool,
    /// What the node has reported, or why it has not.
    pub report: Result<NodeReport, String>,
}

/// What a node reports.
#[derive(Clone, Debug)]
pub struct NodeReport {
    /// The version of its API server, such as `1.34.3`.
    pub version: Option<String>,
    /// The release that its API server runs, if that only emulates `version`.
    pub emulating: Option<String>,
    /// `None` for a worker.
    pub api_server: Option<PartReadiness>,
    /// The certificates that it has.
    pub certificates: Vec<NodeCertificate>,
    /// What works on it.
    pub health: NodeHealth,
    /// The content of `/etc/machine-id`. Only `status` asks for it, and only a worker.
    pub machine_id: Option<String>,
    /// What keeps its kubelet from running pods. Only `status` asks for it.
    pub causes: Vec<Obstacle>,
}

impl Kubernetes {
    /// Returns the clusters in the state, without directory hosts. No node has been queried yet.
    pub fn all(state: &State, registry: &Registry) -> Vec<Kubernetes> {
        let mut clusters = Kubernetes::among(&|kinds| state.objects_of(kinds, registry));
        for cluster in &mut clusters {
            let Some(addr) = &cluster.addr else { continue };
            cluster.removed = RemovedNode::all_in(&state.removed_nodes, &addr.module);
            cluster.machines = state.machines.to_vec();
            cluster.pools = pools_in(&state.objects_of(&["kubeadm_node"], registry), &addr.module);
            let objects = state.objects_of(&[cluster::KIND, "systemd_service"], registry);
            cluster.outdated_proxies = OutdatedProxy::all_in(&objects, &addr.module);
            let nodes = &cluster.nodes;
            cluster.outdated_proxies.retain(|proxy| nodes.iter().any(|it| it.name == proxy.node));
        }
        clusters
    }

    /// Like [`Kubernetes::all`], for a caller that has only the objects of the state.
    pub fn among(stored: &StoredObjects<'_>) -> Vec<Kubernetes> {
        let objects = stored(&["kubeadm_cluster", "kubeadm_external_etcd", "kubeadm_join"]);
        let mut by_module: BTreeMap<&ModuleInstance, Kubernetes> = BTreeMap::new();
        for (addr, object) in &objects {
            let cluster = by_module
                .entry(&addr.module)
                .or_insert_with(|| Kubernetes::empty(Some(addr.clone())));
            cluster.add(object);
            cluster.untainted.extend(join::untainted_name(object));
        }
        for (addr, object) in &stored(&[manifest::KIND]) {
            if let Some(cluster) = by_module.get_mut(&addr.module) {
                cluster.installed.add_manifest(object);
            }
        }
        let mut clusters: Vec<Kubernetes> = by_module.into_values().collect();
        clusters.retain(|cluster| !cluster.nodes.is_empty());
        for cluster in &mut clusters {
            cluster.nodes.sort_by_key(|node| (!node.is_control_plane, node.name.clone()));
        }
        clusters
    }

    /// Returns a cluster with only this host, if kubeadm has made it a node.
    pub async fn detect(look: &dyn Look, host: &Host) -> Option<Kubernetes> {
        let file = |path: &str| Query::File { path: path.to_owned(), content: WantContent::Never };
        let queries = vec![file(KUBELET_CONF), file(MANIFEST), file(CONTROLLER_MANAGER_CONF)];
        let replies = look.ask(host, queries).await.ok()?;
        let [Reply::File(_), of_control_plane @ ..] = &replies[..] else { return None };
        let node = ReportedNode {
            name: host.to_string(),
            host: host.clone(),
            is_control_plane: of_control_plane.iter().any(|reply| matches!(reply, Reply::File(_))),
            report: Err("It was not queried.".to_owned()),
        };
        Some(Kubernetes { nodes: vec![node], ..Kubernetes::empty(None) })
    }

    /// Returns an unmanaged cluster without nodes.
    pub fn empty(addr: Option<InstanceAddr>) -> Kubernetes {
        Kubernetes {
            addr,
            is_managed: false,
            renewal_window: RenewalWindow::of_lifetime(LEAF_LIFETIME),
            endpoints: Vec::new(),
            nodes: Vec::new(),
            untainted: Vec::new(),
            pools: BTreeMap::new(),
            removed: Vec::new(),
            outdated_proxies: Vec::new(),
            machines: Vec::new(),
            objects: None,
            installed: InstalledAddOns::default(),
            pods: PodHealth::default(),
        }
    }

    /// Adds what a `kubeadm_cluster`, `kubeadm_external_etcd` or `kubeadm_join` records.
    fn add(&mut self, object: &Value) {
        self.is_managed |= cluster::is_managed(object);
        if cluster::is_managed(object)
            && let Ok(declared) = Declared::of(object)
        {
            self.renewal_window = declared.renewal_window();
            self.installed.add_settings(&declared);
        }
        self.endpoints.extend(attrs::texts(object, "endpoints"));
        let listed = [ControlPlaneAttrs::of(object).nodes(), UsedEtcd::of(object).control_planes()];
        let control_planes = listed.into_iter().flatten().flatten();
        let control_planes = control_planes.map(|(name, node)| (name, node.host, true));
        let worker = join::worker(object).map(|(name, host)| (name, host, false));
        for (name, host, is_control_plane) in control_planes.chain(worker) {
            if !runs_kubernetes(&host) || self.nodes.iter().any(|known| known.name == name) {
                continue;
            }
            let report = Err("It was not queried.".to_owned());
            self.nodes.push(ReportedNode {
                name,
                host: host.into_host(),
                is_control_plane,
                report,
            });
        }
    }

    /// Queries the nodes whose hosts are selected. The first query to each host goes through
    /// `first`, which may give up early, and the observation of its health through `patient`.
    pub async fn query(
        mut self,
        first: &dyn Look,
        patient: &dyn Look,
        is_selected: &(dyn Fn(&Host) -> bool + Sync),
    ) -> Kubernetes {
        let purpose = if self.addr.is_some() { Purpose::Cluster } else { Purpose::OneNode };
        let mut queries = Vec::new();
        for node in &mut self.nodes {
            if is_selected(&node.host) {
                queries.push(node.query(first, patient, purpose, self.is_managed));
            }
        }
        join_all(queries).await;
        self.objects = self.list_objects(patient).await;
        if let Some(Ok(objects)) = &self.objects {
            let mut queries = Vec::new();
            for node in &mut self.nodes {
                queries.push(node.add_object(patient, objects));
            }
            join_all(queries).await;
        }
        self
    }

    /// Adds what only `status` asks for: why a node does not work, the ID of each worker,
    /// whether the runtime of each ready node runs, and whether pods work. The kubelet reports a
    /// stopped runtime only after half a minute.
    pub async fn query_for_status(mut self, look: &dyn Look) -> Kubernetes {
        join_all(self.nodes.iter_mut().map(|node| node.query_causes(look))).await;
        join_all(self.nodes.iter_mut().map(|node| node.query_runtime(look))).await;
        join_all(self.nodes.iter_mut().map(|node| node.query_machine_id(look))).await;
        self.pods = self.query_pods(look).await;
        self
    }

    /// Lists the Node objects through the first node that can.
    async fn list_objects(&self, look: &dyn Look) -> Option<Result<Vec<NodeObject>, String>> {
        let mut listed = None;
        for node in &self.nodes {
            let Some(health) = node.health() else { continue };
            let Some(name) = health.name.as_deref() else { continue };
            let Some(route) = health.route(node.is_control_plane) else { continue };
            let only = match (node.is_control_plane, &self.addr) {
                (true, _) => None,
                (false, None) => Some(name),
                (false, Some(_)) => continue,
            };
            listed = Some(nodes::list(look, &node.host, route, only).await);
            if matches!(listed, Some(Ok(_))) {
                break;
            }
        }
        listed
    }

    /// Returns the Node objects that are known.
    pub fn objects(&self) -> &[NodeObject] {
        match &self.objects {
            Some(Ok(objects)) => objects,
            Some(Err(_)) | None => &[],
        }
    }

    /// Returns the object of a node.
    pub fn object_of(&self, node: &ReportedNode) -> Option<&NodeObject> {
        self.objects().iter().find(|object| object.name == node.object_name())
    }

    /// Returns true for a worker that does not answer, and that the operator has cordoned.
    pub fn is_in_repair(&self, node: &ReportedNode) -> bool {
        if node.is_control_plane || node.report.is_ok() {
            return false;
        }
        // Quorate's own cordon marks a node that has not come back from its turn.
        self.object_of(node).is_some_and(|it| it.is_cordoned && !it.is_cordoned_by_quorate)
    }

    /// Returns the names of the nodes that are set up, and that are known to have no object.
    pub fn unregistered(&self) -> Vec<&str> {
        let Some(Ok(_)) = &self.objects else { return Vec::new() };
        let set_up = self.nodes.iter().filter(|node| node.is_set_up());
        set_up
            .filter(|node| self.object_of(node).is_none())
            .map(ReportedNode::object_name)
            .collect()
    }

    /// Returns true if nodes wait for a pod network, and nothing shows that one was ever installed.
    pub fn lacks_cni(&self) -> bool {
        if self.objects().iter().any(|object| object.readiness == PartReadiness::Ready) {
            return false;
        }
        if self.nodes.iter().filter_map(ReportedNode::health).any(|health| health.has_cni_config) {
            return false;
        }
        self.objects().iter().any(|object| object.lacks_network)
    }

    /// Returns the address of its module.
    pub fn name(&self) -> String {
        Kubernetes::name_of(&self.addr.clone().map(|addr| addr.module).unwrap_or_default())
    }

    /// Returns the name of the cluster whose objects are in this module.
    pub fn name_of(module: &ModuleInstance) -> String {
        let name = module.to_string();
        if name.is_empty() { "kubernetes".to_owned() } else { name }
    }

    /// Summarizes the nodes' reports.
    pub fn condition(&self) -> ControlPlaneCondition {
        let control_planes = || self.nodes.iter().filter(|node| node.is_control_plane);
        let readiness = || control_planes().filter_map(ReportedNode::api_server);
        let ready = readiness().filter(|readiness| **readiness == PartReadiness::Ready).count();
        let unready =
            readiness().filter(|readiness| matches!(readiness, PartReadiness::NotReady(_)));
        let versions = self.nodes.iter().filter_map(|node| node.version().map(str::to_owned));
        let api_servers = control_planes().count();
        let objects = self.objects();
        // A Node object stays ready for most of a minute after its kubelet or its machine has died.
        let doubted = self.nodes.iter().filter(|node| {
            let is_silent = node.is_control_plane && node.state() == NodeState::Lost;
            is_silent || self.is_in_repair(node) || node.failure(NodePart::Kubelet).is_some()
        });
        let doubted: BTreeSet<&String> =
            doubted.filter_map(|node| Some(&self.object_of(node)?.name)).collect();
        let reported = objects.iter().filter(|object| object.readiness == PartReadiness::Ready);
        let nodes = NodeCounts {
            total: objects.len() + self.unregistered().len(),
            ready: reported.filter(|object| !doubted.contains(&object.name)).count(),
            lacks_cni: self.lacks_cni(),
        };
        ControlPlaneCondition {
            nodes: if objects.is_empty() { None } else { Some(nodes) },
            outage: self::outage::of(self),
            name: self.name(),
            versions: versions.collect(),
            emulating: self
                .nodes
                .iter()
                .filter_map(|node| node.emulating().map(str::to_owned))
                .collect(),
            api_servers,
            ready,
            unknown: api_servers - ready - unready.count(),
            next_expiry: self.next_expiry(),
        }
    }

    /// Returns when the first certificate expires for which somebody has to act. The kubelets renew
    /// theirs, so those count only for a worker that is read alone.
    fn next_expiry(&self) -> Option<i64> {
        let certificates = self.nodes.iter().flat_map(ReportedNode::certificates);
        let first = certificates.min_by_key(|certificate| {
            (certificate.renewal == Renewal::Kubelet, certificate.not_after)
        })?;
        Some(first.not_after)
    }
}

/// Reads the pools from the `kubeadm_node` objects of a module.
fn pools_in(nodes: &[(InstanceAddr, Value)], module: &ModuleInstance) -> BTreeMap<String, String> {
    let mut pools = BTreeMap::new();
    for (_, node) in nodes.iter().filter(|(addr, _)| addr.module == *module) {
        let name = attrs::text(node, "node_name").map(str::to_owned);
        pools.extend(name.zip(PoolSettings::of(node).name));
    }
    pools
}

impl NodeReport {
    /// Drops all that a worker has no say in. Its name and its role are those of the state, and the
    /// files of a control plane node prove nothing on a machine that can make them up.
    fn restrict_to_worker(&mut self, name: &str) {
        const OWN_PARTS: [NodePart; 4] =
            [NodePart::Kubelet, NodePart::Endpoint, NodePart::Node, NodePart::Resources];
        self.version = None;
        self.certificates.retain(|certificate| certificate.file.renewal == Renewal::Kubelet);
        let health = &mut self.health;
        if health.name.is_some() {
            health.name = Some(name.to_owned());
        }
        health.api_server = None;
        health.parts.retain(|part, _| OWN_PARTS.contains(part));
    }
}

impl ReportedNode {
    async fn query(
        &mut self,
        first: &dyn Look,
        patient: &dyn Look,
        purpose: Purpose,
        is_managed: bool,
    ) {
        self.report = self.read(first, patient, purpose).await.map_err(|error| error.detail);
        if let Ok(report) = &mut self.report
            && is_managed
            && !self.is_control_plane
        {
            report.restrict_to_worker(&self.name);
        }
        // Without a state, nothing else names the node.
        if purpose == Purpose::OneNode {
            self.name = self.object_name().to_owned();
        }
    }

    async fn read(
        &self,
        first: &dyn Look,
        patient: &dyn Look,
        purpose: Purpose,
    ) -> Result<NodeReport, WorldError> {
        let host = &self.host;
        let mut queries = certificates::queries();
        queries.push(Query::File { path: MANIFEST.to_owned(), content: WantContent::Always });
        let replies = first.ask(host, queries).await?;
        let manifest = match replies.last() {
            Some(Reply::File(file)) => file.content.as_deref().map(String::from_utf8_lossy),
            _ => None,
        };
        let observed = patient.ask(host, vec![request::ask(host, &purpose).query]).await?;
        let health = observed.first().and_then(NodeHealth::of).unwrap_or_default();
        let api_server = match &health.api_server {
            _ if !self.is_control_plane => None,
            None => Some(PartReadiness::NotReady(format!("{MANIFEST} does not exist"))),
            Some(readiness) => Some(readiness.clone()),
        };
        let version = manifest.as_deref().and_then(version::version_in);
        let certificates = certificates::parse(&replies);
        let emulation = manifest.as_deref().and_then(Emulation::in_manifest);
        let emulating = emulation.and_then(|it| version::reported_version(&it.release));
        Ok(NodeReport {
            version,
            emulating,
            api_server,
            certificates,
            health,
            machine_id: None,
            causes: Vec::new(),
        })
    }

    async fn query_runtime(&mut self, look: &dyn Look) {
        let Ok(NodeReport { health, .. }) = &mut self.report else { return };
        if !health.works(NodePart::Node) {
            return;
        }
        let query = Query::Unmet(Requirement::Start(StartRequirement::RuntimeRuns));
        if let Ok([Reply::Value(why)]) = look.ask(&self.host, vec![query]).await.as_deref() {
            let why = plain(why.as_str().unwrap_or_default());
            let failure = PartReadiness::NotReady(format!("it cannot start pods ({why})"));
            health.parts.insert(NodePart::Node, failure.into());
        }
    }

    /// Completes the node's health from the list of all `objects`.
    async fn add_object(&mut self, look: &dyn Look, objects: &[NodeObject]) {
        let name = self.object_name().to_owned();
        let object = objects.iter().find(|object| object.name == name);
        let Ok(NodeReport { health, .. }) = &mut self.report else { return };
        health.add_object(object);
        // A kubelet that does not work has its own evidence.
        if health.works(NodePart::Kubelet)
            && !health.works(NodePart::Node)
            && let Some(verdict) = health.parts.get_mut(&NodePart::Node)
        {
            health::explain_node(look, &self.host, &name, verdict).await;
        }
    }

    /// Returns `None` for a node that has not reported.
    pub fn health(&self) -> Option<&NodeHealth> {
        Some(&self.report.as_ref().ok()?.health)
    }

    /// Returns its state. A node that was not queried counts as lost.
    pub fn state(&self) -> NodeState {
        NodeState::of(self.health(), self.is_control_plane)
    }

    /// Returns true if the host has reported that kubeadm has made it a node.
    pub fn is_set_up(&self) -> bool {
        self.health().is_some_and(|health| health.name.is_some())
    }

    /// Returns the name of its Node object, which an unmanaged node need not have in the state.
    pub fn object_name(&self) -> &str {
        self.health().and_then(|health| health.name.as_deref()).unwrap_or(&self.name)
    }

    /// Returns true if a part is known to work.
    pub fn works(&self, part: NodePart) -> bool {
        self.health().is_some_and(|health| health.works(part))
    }

    /// Returns the verdict on a part that is known not to work.
    pub fn failure(&self, part: NodePart) -> Option<&PartVerdict> {
        self.health()?.parts.get(&part).filter(|verdict| verdict.readiness.failure().is_some())
    }

    /// Returns the parts that a gate does not wait for. Nothing is excused without a report.
    pub fn excused(&self) -> Parts {
        self.health().map(NodeHealth::excused).unwrap_or_default()
    }

    /// Returns the version of its API server, if that is known.
    pub fn version(&self) -> Option<&str> {
        self.report.as_ref().ok()?.version.as_deref()
    }

    /// Returns the release that its API server runs during a soak period.
    pub fn emulating(&self) -> Option<&str> {
        self.report.as_ref().ok()?.emulating.as_deref()
    }

    /// Returns `None` for a worker, and for a node that has not reported.
    pub fn api_server(&self) -> Option<&PartReadiness> {
        self.report.as_ref().ok()?.api_server.as_ref()
    }

    /// Returns the certificates that the node has reported.
    pub fn certificates(&self) -> &[NodeCertificate] {
        self.report.as_ref().map_or(&[], |report| &report.certificates)
    }
}
