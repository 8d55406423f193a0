//! The Kubernetes nodes that the state knows, and what each reports about its API server and its
//! certificates.

use std::collections::BTreeMap;

use quorate_engine::addr::{InstanceAddr, ModuleInstance};
use quorate_engine::provider::Registry;
use quorate_engine::provider::host_checks::{ControlPlaneCondition, StoredObjects};
use quorate_engine::state::State;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look, Query, Reply, WantContent, join_all};

use super::certificates::{self, NodeCertificate};
use super::cluster::ControlPlaneAttrs;
use super::declared::Declared;
use super::external_etcd::UsedEtcd;
use super::node::{self, ADMIN_CONF, MANIFEST};
use super::{api_client, join, recovery};
use crate::attrs;
use crate::pki::RenewalWindow;
use crate::tls::LEAF_LIFETIME;

/// A Kubernetes cluster: the nodes that the objects of one module list.
#[derive(Clone, Debug)]
pub struct Kubernetes {
    /// One of those objects.
    pub addr: InstanceAddr,
    /// True if Quorate runs kubeadm on the nodes, and so renews kubeadm's certificates.
    pub is_managed: bool,
    /// When kubeadm's certificates are due. An unmanaged cluster is taken to have the default.
    pub renewal_window: RenewalWindow,
    /// The client URLs of its etcd members.
    pub endpoints: Vec<String>,
    /// The control plane nodes, and then the workers.
    pub nodes: Vec<Node>,
}

/// A node.
#[derive(Clone, Debug)]
pub struct Node {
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
    /// `None` for a worker.
    pub api_server: Option<Readiness>,
    /// The certificates that it has.
    pub certificates: Vec<NodeCertificate>,
}

/// Whether an API server is ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// `/readyz` returns status 200.
    Ready,
    /// It is not, for this reason.
    NotReady(String),
    /// The query failed, for this reason.
    Unknown(String),
}

impl Kubernetes {
    /// Returns the clusters in the state, without directory hosts. No node has been queried yet.
    pub fn all(state: &State, registry: &Registry) -> Vec<Kubernetes> {
        Kubernetes::among(&|kinds| state.objects_of(kinds, registry))
    }

    /// Like [`Kubernetes::all`], for a caller that has only the objects of the state.
    pub fn among(stored: &StoredObjects<'_>) -> Vec<Kubernetes> {
        let objects = stored(&["kubeadm_cluster", "kubeadm_external_etcd", "kubeadm_join"]);
        let mut by_module: BTreeMap<&ModuleInstance, Kubernetes> = BTreeMap::new();
        for (addr, object) in &objects {
            let cluster = by_module.entry(&addr.module).or_insert_with(|| Kubernetes {
                addr: addr.clone(),
                is_managed: false,
                renewal_window: RenewalWindow::of_lifetime(LEAF_LIFETIME),
                endpoints: Vec::new(),
                nodes: Vec::new(),
            });
            cluster.add(object);
        }
        let mut clusters: Vec<Kubernetes> = by_module.into_values().collect();
        clusters.retain(|cluster| !cluster.nodes.is_empty());
        for cluster in &mut clusters {
            cluster.nodes.sort_by_key(|node| (!node.is_control_plane, node.name.clone()));
        }
        clusters
    }

    /// Adds what a `kubeadm_cluster`, `kubeadm_external_etcd` or `kubeadm_join` records.
    fn add(&mut self, object: &Value) {
        self.is_managed |= recovery::is_managed(object);
        if recovery::is_managed(object)
            && let Ok(declared) = Declared::of(object)
        {
            self.renewal_window = declared.renewal_window();
        }
        self.endpoints.extend(attrs::texts(object, "endpoints"));
        let listed = [ControlPlaneAttrs::of(object).nodes(), UsedEtcd::of(object).control_planes()];
        let control_planes = listed.into_iter().flatten().flatten();
        let control_planes = control_planes.map(|(name, node)| (name, node.host, true));
        let worker = join::worker(object).map(|(name, host)| (name, host, false));
        for (name, host, is_control_plane) in control_planes.chain(worker) {
            if host.is_dir() || self.nodes.iter().any(|known| known.name == name) {
                continue;
            }
            let report = Err("It was not queried.".to_owned());
            self.nodes.push(Node { name, host: host.into_host(), is_control_plane, report });
        }
    }

    /// Queries the nodes whose hosts are selected. The first query to each host goes through
    /// `first`, which may give up early, and the query to its API server through `patient`.
    pub async fn query(
        mut self,
        first: &dyn Look,
        patient: &dyn Look,
        is_selected: &(dyn Fn(&Host) -> bool + Sync),
    ) -> Kubernetes {
        let mut queries = Vec::new();
        for node in &mut self.nodes {
            if is_selected(&node.host) {
                queries.push(node.query(first, patient));
            }
        }
        join_all(queries).await;
        self
    }

    /// Returns the address of its module.
    pub fn name(&self) -> String {
        Kubernetes::name_of(&self.addr.module)
    }

    /// Returns the name of the cluster whose objects are in this module.
    pub fn name_of(module: &ModuleInstance) -> String {
        let name = module.to_string();
        if name.is_empty() { "kubernetes".to_owned() } else { name }
    }

    /// Summarizes the nodes' reports.
    pub fn condition(&self) -> ControlPlaneCondition {
        let control_planes = || self.nodes.iter().filter(|node| node.is_control_plane);
        let readiness = || control_planes().filter_map(Node::api_server);
        let ready = readiness().filter(|readiness| **readiness == Readiness::Ready).count();
        let unready = readiness().filter(|readiness| matches!(readiness, Readiness::NotReady(_)));
        let versions = self.nodes.iter().filter_map(|node| node.version().map(str::to_owned));
        let certificates = self.nodes.iter().flat_map(Node::certificates);
        let api_servers = control_planes().count();
        ControlPlaneCondition {
            name: self.name(),
            versions: versions.collect(),
            api_servers,
            ready,
            unknown: api_servers - ready - unready.count(),
            next_expiry: certificates.map(|certificate| certificate.not_after).min(),
        }
    }
}

impl Node {
    async fn query(&mut self, first: &dyn Look, patient: &dyn Look) {
        let mut queries = certificates::queries();
        queries.push(Query::File { path: MANIFEST.to_owned(), content: WantContent::Always });
        let replies = match first.ask(&self.host, queries).await {
            Ok(replies) => replies,
            Err(error) => {
                self.report = Err(error.detail);
                return;
            }
        };
        let manifest = match replies.last() {
            Some(Reply::File(file)) => file.content.as_deref().map(String::from_utf8_lossy),
            _ => None,
        };
        let api_server = match (self.is_control_plane, &manifest) {
            (false, _) => None,
            (true, None) => Some(Readiness::NotReady(format!("{MANIFEST} does not exist"))),
            (true, Some(_)) => Some(Readiness::query(patient, &self.host).await),
        };
        let version = manifest.as_deref().and_then(node::version_in);
        let certificates = certificates::parse(&replies);
        self.report = Ok(NodeReport { version, api_server, certificates });
    }

    /// Returns the version of its API server, if that is known.
    pub fn version(&self) -> Option<&str> {
        self.report.as_ref().ok()?.version.as_deref()
    }

    /// Returns `None` for a worker, and for a node that has not reported.
    pub fn api_server(&self) -> Option<&Readiness> {
        self.report.as_ref().ok()?.api_server.as_ref()
    }

    /// Returns the certificates that the node has reported.
    pub fn certificates(&self) -> &[NodeCertificate] {
        self.report.as_ref().map_or(&[], |report| &report.certificates)
    }
}

impl Readiness {
    async fn query(look: &dyn Look, host: &Host) -> Readiness {
        match look.ask(host, vec![api_client::readiness(host).query]).await {
            Ok(replies) => Readiness::of(replies.first()),
            Err(error) => Readiness::Unknown(error.detail.trim_end_matches('.').to_owned()),
        }
    }

    fn of(reply: Option<&Reply>) -> Readiness {
        match reply {
            Some(Reply::Http { status: 200, .. }) => Readiness::Ready,
            Some(reply) if api_client::lacks_rbac_rules(reply) => {
                Readiness::NotReady("it has not loaded its RBAC rules from etcd".to_owned())
            }
            Some(Reply::Http { status: 401, .. }) => {
                Readiness::Unknown(format!("it rejects {ADMIN_CONF} with status 401"))
            }
            Some(Reply::Http { status, .. }) => {
                Readiness::NotReady(format!("/readyz returns status {status}"))
            }
            Some(Reply::Absent) => Readiness::NotReady("it is not listening".to_owned()),
            Some(Reply::Failed(failure)) => Readiness::Unknown(failure.message.clone()),
            Some(Reply::Value(why)) => Readiness::Unknown(why.as_str().unwrap_or_default().into()),
            _ => Readiness::Unknown("there was no reply".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_query_does_not_count_as_not_ready() {
        let http = |status| Reply::Http { status, body: b"".as_slice().into() };
        for reply in [http(401), Reply::failed("timed out"), Reply::Value("no file".into())] {
            assert!(matches!(Readiness::of(Some(&reply)), Readiness::Unknown(_)), "{reply:?}");
        }
        for reply in [http(403), http(500), Reply::Absent] {
            assert!(matches!(Readiness::of(Some(&reply)), Readiness::NotReady(_)), "{reply:?}");
        }
    }
}
