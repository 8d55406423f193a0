//! The settings of stacked members in kubeadm's ConfigMap.

use std::collections::BTreeMap;

use quorate_engine::digest::sha256_hex;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::kube_formats::release::DATA_DIR;

/// The part of `etcd.local` that Quorate sets.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct LocalEtcd {
    pub data_dir: String,
    pub flags: BTreeMap<String, String>,
}

impl LocalEtcd {
    /// Reads a `ClusterConfiguration`. Returns `None` if its etcd is external.
    pub fn read(cluster: &Json) -> Option<LocalEtcd> {
        if cluster["etcd"]["external"].is_object() {
            return None;
        }
        let local = &cluster["etcd"]["local"];
        let text = |value: &Json| value.as_str().unwrap_or_default().to_owned();
        let flags = match &local["extraArgs"] {
            Json::Array(args) => {
                args.iter().map(|arg| (text(&arg["name"]), text(&arg["value"]))).collect()
            }
            Json::Object(args) => {
                args.iter().map(|(name, value)| (name.clone(), text(value))).collect()
            }
            _ => BTreeMap::new(),
        };
        Some(LocalEtcd {
            data_dir: local["dataDir"].as_str().unwrap_or(DATA_DIR).to_owned(),
            flags,
        })
    }

    /// Sets these settings in a `ClusterConfiguration` with stacked etcd. Returns true if that
    /// changes it.
    pub fn write(&self, cluster: &mut Json) -> bool {
        if LocalEtcd::read(cluster).is_none_or(|current| current == *self) {
            return false;
        }
        let flags = if cluster["apiVersion"] == "kubeadm.k8s.io/v1beta3" {
            json!(self.flags)
        } else {
            self.flags.iter().map(|(name, value)| json!({ "name": name, "value": value })).collect()
        };
        let mut local = cluster["etcd"]["local"].as_object().cloned().unwrap_or_default();
        local.insert("dataDir".to_owned(), json!(self.data_dir));
        local.insert("extraArgs".to_owned(), flags);
        let Some(cluster) = cluster.as_object_mut() else { return false };
        cluster.insert("etcd".to_owned(), json!({ "local": local }));
        true
    }

    pub fn digest(&self) -> String {
        sha256_hex(json!(self).to_string().as_bytes())
    }
}
