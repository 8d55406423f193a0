//! Finds out where the snapshots of a cluster may be, from the state and the configuration.

use quorate_engine::addr::InstanceAddr;
use quorate_engine::config_graph::build;
use quorate_engine::diag::{Diagnostic, Diagnostics};
use quorate_engine::quorum::lineage::ClusterRecord;
use quorate_engine::scope::configured_values;
use quorate_engine::state::State;
use quorate_engine::value::Value;
use quorate_operations::backup::bucket::Bucket;
use quorate_operations::backup::local::BackupDir;
use quorate_operations::backup::source::CatalogEntry;
use quorate_providers::attrs;
use quorate_providers::etcd::resource::cluster::ClusterAttrs;

use crate::process::environment::Environment;
use crate::registry::registry;
use crate::run::local_backup::owner;
use crate::run::session::checkout;

const CLUSTER: &str = "etcd_cluster";
/// The object that connects API servers to etcd, whether or not Quorate has created them.
const KUBERNETES_CLIENT: &str = "kubeadm_external_etcd";

/// An object in the state or the configuration.
pub type Object = (InstanceAddr, Value);

/// Where the snapshots of one etcd cluster may be.
#[derive(Clone)]
pub struct Places {
    /// The address of the `etcd_cluster`.
    addr: InstanceAddr,
    /// That object in the state, or else in the configuration. It names the hosts.
    pub object: Value,
    /// The same object in the configuration, if that has it.
    configured: Option<Value>,
    /// The state's record of the cluster.
    pub record: Option<ClusterRecord>,
    /// True if Kubernetes stores its objects in the cluster.
    pub serves_kubernetes: bool,
}

impl Places {
    /// Returns the clusters in the state or, if it has none, those in the configuration of the
    /// working directory. Their snapshots outlive the state.
    pub fn of_dir(environment: &Environment, state: &State) -> Vec<Places> {
        let recorded = state.objects_of(&[CLUSTER], &registry());
        let mut configured = configured_objects(environment).unwrap_or_default();
        let has_kubernetes =
            configured.iter().any(|(addr, _)| &*addr.block.kind == KUBERNETES_CLIENT);
        configured.retain(|(addr, _)| &*addr.block.kind == CLUSTER);

        let clusters = if recorded.is_empty() { &configured } else { &recorded };
        let mut all = Vec::new();
        for cluster in clusters {
            let counterpart = match (&clusters[..], &configured[..]) {
                // The module may have been renamed.
                ([_], [only]) => Some(only),
                _ => configured.iter().find(|(addr, _)| *addr == cluster.0),
            };
            let mut places = Places::new(state, cluster, counterpart);
            // Without a state, the endpoints that connect the two are unknown.
            places.serves_kubernetes |= recorded.is_empty() && has_kubernetes;
            all.push(places);
        }
        all
    }

    /// Returns the places of an `etcd_cluster`, which may be `configured` differently by now.
    pub fn new(state: &State, (addr, object): &Object, configured: Option<&Object>) -> Places {
        let cluster_id = ClusterAttrs::of(object).cluster_id();
        let clients = state.values_of(KUBERNETES_CLIENT, &registry());
        Places {
            addr: addr.clone(),
            object: object.clone(),
            configured: configured.map(|(_, object)| object.clone()),
            record: cluster_id.and_then(|id| state.cluster(&id.into())).cloned(),
            serves_kubernetes: clients.iter().any(|client| shares_an_endpoint(client, object)),
        }
    }

    /// Returns the bucket that counts. That is the configured one, because after a disaster the
    /// operator can correct the configuration, but cannot apply it.
    pub fn bucket(&self) -> Option<Bucket> {
        self.configured.as_ref().and_then(Bucket::of).or_else(|| Bucket::of(&self.object))
    }

    /// Returns the bucket in the state, if another one is configured. The hosts upload to it until
    /// the next apply, unless it no longer exists.
    pub fn former_bucket(&self) -> Option<Bucket> {
        let recorded = Bucket::of(&self.object)?;
        (recorded.address() != self.bucket()?.address()).then_some(recorded)
    }

    /// Lists the backups on this computer: those of every ID that the cluster has had, and those
    /// that were saved for it under an ID that the state does not know, as after `destroy`.
    pub fn local_backups(
        &self,
        environment: &Environment,
        state: &State,
    ) -> Result<Vec<CatalogEntry>, Diagnostic> {
        let Some(root) = environment.backup_dir() else { return Ok(Vec::new()) };
        let mut entries = Vec::new();
        for dir in BackupDir::all(&root)? {
            let is_own = match state.cluster(&dir.cluster_id().into()) {
                Some(record) => self.record.as_ref() == Some(record),
                None => dir.belongs_to(&owner(state, &self.addr)),
            };
            if is_own {
                entries.extend(dir.list()?);
            }
        }
        Ok(entries)
    }
}

fn configured_objects(environment: &Environment) -> Option<Vec<Object>> {
    let inputs = checkout(environment)?;
    let graph = build(&inputs.config, &mut Diagnostics::default()).ok()?;
    Some(configured_values(&inputs, &graph).into_iter().collect())
}

fn shares_an_endpoint(client: &Value, cluster: &Value) -> bool {
    let served = ClusterAttrs::of(cluster).endpoints().unwrap_or_default();
    attrs::texts(client, "endpoints").iter().any(|url| served.contains(url))
}
