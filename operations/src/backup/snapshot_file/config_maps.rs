//! Reads from a snapshot what kubeadm's ConfigMaps say about the cluster that has written it.

use std::collections::BTreeMap;
use std::fs::File;

use prost::Message;
use serde_json::Value as Json;

use super::bolt::Database;
use super::{Revision, Snapshot, mvcc};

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
    pub fn kubernetes_version(&self) -> Option<String> {
        let cluster = self.document_in("kube-system/kubeadm-config", "ClusterConfiguration")?;
        cluster["kubernetesVersion"].as_str().map(str::to_owned)
    }

    /// Returns the kubeconfig in `cluster-info` of a local snapshot, which has the cluster's CAs.
    pub fn cluster_info(&self) -> Option<Json> {
        self.document_in("kube-public/cluster-info", "kubeconfig")
    }

    /// Parses the YAML in an `entry` of a ConfigMap. Returns `None` if that cannot be read, as when
    /// ConfigMaps are encrypted.
    fn document_in(&self, config_map: &str, entry: &str) -> Option<Json> {
        // A key begins with the `--etcd-prefix` of the API servers.
        let ending = format!("/configmaps/{config_map}");
        let database = Database::open(File::open(&self.path).ok()?).ok()??;
        let mut latest = BTreeMap::new();
        let visit = |Revision { key, value, .. }: Revision<'_>| {
            if key.ends_with(ending.as_bytes()) {
                latest.insert(key.to_vec(), value.and_then(decode));
            }
        };
        mvcc::scan(&database, visit).ok()?;
        // Several Kubernetes clusters share this etcd, and any of them may be the one in question.
        if latest.len() > 1 {
            return None;
        }
        let found = latest.into_values().next()??;
        quorate_engine::yaml::read(found.data.get(entry)?).ok()
    }
}

fn decode(value: &[u8]) -> Option<ConfigMap> {
    Envelope::decode(value.strip_prefix(b"k8s\0")?).ok()?.object
}
