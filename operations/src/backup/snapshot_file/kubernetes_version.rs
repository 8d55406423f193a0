//! Reads from a snapshot which version of Kubernetes has written it.

use std::collections::BTreeMap;
use std::fs::File;

use prost::Message;
use serde_json::Value as Json;

use super::bolt::Database;
use super::{Revision, Snapshot, mvcc};

/// The key of kubeadm's ConfigMap, after the `--etcd-prefix` of the API servers.
const KEY: &[u8] = b"/configmaps/kube-system/kubeadm-config";

/// The wrapper of a stored object. (k8s.io/apimachinery, pkg/runtime/generated.proto: `Unknown`)
#[derive(Message)]
struct Envelope {
    #[prost(message, optional, tag = "2")]
    object: Option<ConfigMap>,
}

/// (k8s.io/api, core/v1/generated.proto)
#[derive(Message)]
struct ConfigMap {
    #[prost(btree_map = "string, string", tag = "2")]
    data: BTreeMap<String, String>,
}

impl Snapshot {
    /// Returns the version that kubeadm has recorded in a local snapshot, such as `v1.34.3`.
    /// Returns `None` if that cannot be read, as when ConfigMaps are encrypted.
    pub fn kubernetes_version(&self) -> Option<String> {
        let database = Database::open(File::open(&self.path).ok()?).ok()??;
        let mut versions = BTreeMap::new();
        let visit = |Revision { key, value, .. }: Revision<'_>| {
            if key.ends_with(KEY) {
                versions.insert(key.to_vec(), value.and_then(version_in));
            }
        };
        mvcc::scan(&database, visit).ok()?;
        // Several Kubernetes clusters share this etcd, and any of them may be the one in question.
        if versions.len() > 1 {
            return None;
        }
        versions.into_values().next()?
    }
}

fn version_in(value: &[u8]) -> Option<String> {
    let config_map = Envelope::decode(value.strip_prefix(b"k8s\0")?).ok()?.object?;
    let cluster: Json =
        quorate_engine::yaml::read(config_map.data.get("ClusterConfiguration")?).ok()?;
    cluster["kubernetesVersion"].as_str().map(str::to_owned)
}
