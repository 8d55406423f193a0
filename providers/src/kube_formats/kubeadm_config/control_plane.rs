//! The kubeadm configuration of a cluster with external etcd, and the files that set up its nodes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use zeroize::Zeroizing;

use crate::kube_formats::encryption::FLAG;
use crate::kube_formats::fields;
use crate::kube_formats::kubeadm_config::{KubeadmConfigError, kubernetes_version, two_documents};
use crate::kube_formats::taint::Taint;
use crate::kube_formats::version::KubernetesVersion;
use crate::kube_formats::yaml::{self, without_nulls};

/// The TTL of the token of `kubeadm init`, in case the run ends before it has deleted that.
const TOKEN_TTL: &str = "15m0s";
/// The directory of Quorate's own encryption configuration. It is mounted at the same path, because
/// scanners such as kube-bench look for the value of the flag on the host.
const OWN_ENCRYPTION_DIR: &str = "/etc/kubernetes/encryption";
/// Where an API server mounts any other directory with that file, whose own path may be in use.
const ENCRYPTION_MOUNT: &str = "/etc/kubernetes-encryption";
/// The name of that volume.
pub(crate) const ENCRYPTION_VOLUME: &str = "kubernetes-encryption";

/// The `etcd.external` section of kubeadm's configuration.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ExternalEtcd {
    /// The client URLs of *all* members, because the API server does not discover others.
    pub endpoints: Vec<String>,
    /// The etcd CA certificate.
    pub ca_file: String,
    /// The API server's etcd client certificate.
    pub cert_file: String,
    /// The API server's etcd client key.
    pub key_file: String,
}

impl ExternalEtcd {
    /// Creates the section with kubeadm's default certificate paths.
    pub fn new(endpoints: Vec<String>) -> Self {
        Self {
            endpoints,
            ca_file: "/etc/kubernetes/pki/etcd/ca.crt".to_owned(),
            cert_file: "/etc/kubernetes/pki/apiserver-etcd-client.crt".to_owned(),
            key_file: "/etc/kubernetes/pki/apiserver-etcd-client.key".to_owned(),
        }
    }

    /// Returns the whole `etcd` section.
    pub(crate) fn section(&self) -> Value {
        json!({ "external": self })
    }
}

/// What kubeadm keeps in the ConfigMaps `kubeadm-config` and `kubelet-config`.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Settings {
    /// The `ClusterConfiguration`, without `etcd`.
    pub cluster: Map<String, Value>,
    /// The `KubeletConfiguration`.
    pub kubelet: Map<String, Value>,
}

/// The settings of one node. kubeadm detects those that are not set.
#[derive(Default)]
pub(crate) struct NodeSettings<'a> {
    pub name: Option<&'a str>,
    pub advertise_address: Option<&'a str>,
    pub cri_socket: Option<&'a str>,
    pub taints: Option<Vec<Taint>>,
    pub kubelet_flags: BTreeMap<String, String>,
    /// The directory with the patches for the files that kubeadm generates.
    pub patches: Option<&'a str>,
}

impl Settings {
    /// Adds the version and the load balancer's `host:port` to the user's own fields.
    pub fn of_new_cluster(
        mut self,
        version: KubernetesVersion,
        endpoint: &str,
    ) -> Result<Settings, KubeadmConfigError> {
        for (field, value) in [
            ("apiVersion", version.kubeadm_api()),
            ("certificatesDir", crate::kube_formats::release::CERTIFICATES_DIR),
            ("controlPlaneEndpoint", endpoint),
            ("etcd", ""),
            ("kind", "ClusterConfiguration"),
            ("kubernetesVersion", &kubernetes_version(version)),
        ] {
            if self.cluster.insert(field.to_owned(), value.into()).is_some() {
                return Err(KubeadmConfigError::FieldTaken(field.to_owned()));
            }
        }
        self.kubelet.insert("apiVersion".into(), "kubelet.config.k8s.io/v1beta1".into());
        self.kubelet.insert("kind".into(), "KubeletConfiguration".into());
        Ok(self)
    }

    /// Returns the `kubernetesVersion`, without its `v`.
    pub fn version(&self) -> Option<&str> {
        Some(self.cluster.get("kubernetesVersion")?.as_str()?.trim_start_matches('v'))
    }

    /// Returns the `cgroupDriver` of the kubelets.
    pub fn cgroup_driver(&self) -> Option<&str> {
        self.kubelet.get("cgroupDriver")?.as_str()
    }

    /// Returns true if kubeadm gives a new API server an encryption configuration.
    pub fn encrypts(&self) -> bool {
        fields::of(&self.cluster).contains_key(&format!("apiServer.extraArgs.{FLAG}"))
    }

    /// Makes the API servers use the encryption configuration at `path`. The Kubernetes
    /// documentation adds it only to their manifests, which kubeadm does not read.
    pub fn encrypt_with(&mut self, path: &str) {
        let (dir, file) = path.rsplit_once('/').unwrap_or_default();
        let volumes =
            self.cluster.get("apiServer").and_then(|server| server["extraVolumes"].as_array());
        let is_taken = volumes.into_iter().flatten().any(|volume| volume["mountPath"] == dir);
        let mount = if dir == OWN_ENCRYPTION_DIR && !is_taken { dir } else { ENCRYPTION_MOUNT };
        let value = format!("{mount}/{file}");
        let has_map = self.has_flags_as_map();
        let Value::Object(server) = self.cluster.entry("apiServer").or_insert(json!({})) else {
            return;
        };
        match server.entry("extraArgs").or_insert(if has_map { json!({}) } else { json!([]) }) {
            Value::Object(args) => drop(args.insert(FLAG.into(), value.into())),
            Value::Array(args) => args.push(json!({ "name": FLAG, "value": value })),
            _ => {}
        }
        if let Value::Array(volumes) = server.entry("extraVolumes").or_insert(json!([])) {
            volumes.push(json!({
                "name": ENCRYPTION_VOLUME,
                "hostPath": dir,
                "mountPath": mount,
                "readOnly": true,
            }));
        }
    }

    fn with_etcd(&self, etcd: &Value) -> Value {
        let mut cluster = self.cluster.clone();
        cluster.insert("etcd".into(), etcd.clone());
        cluster.into()
    }

    fn api_version(&self) -> &Value {
        self.cluster.get("apiVersion").unwrap_or(&Value::Null)
    }

    fn has_flags_as_map(&self) -> bool {
        self.api_version().as_str() < Some("kubeadm.k8s.io/v1beta4")
    }

    fn node_registration(&self, node: &NodeSettings<'_>) -> Value {
        let flags = if node.kubelet_flags.is_empty() {
            Value::Null
        } else if self.has_flags_as_map() {
            json!(node.kubelet_flags)
        } else {
            let flags = node.kubelet_flags.iter();
            flags.map(|(name, value)| json!({ "name": name, "value": value })).collect()
        };
        json!({
            "name": node.name,
            "criSocket": node.cri_socket,
            "taints": node.taints,
            "kubeletExtraArgs": flags,
        })
    }

    /// Renders the configuration of `kubeadm init` and of its phases.
    pub fn init_config(&self, node: &NodeSettings<'_>, etcd: &ExternalEtcd) -> String {
        self.config_with_etcd(node, &etcd.section())
    }

    /// Like [`Settings::init_config`], with any `etcd` section.
    pub fn config_with_etcd(&self, node: &NodeSettings<'_>, etcd: &Value) -> String {
        self.with_tokens(node, etcd, Value::Null)
    }

    /// Like [`Settings::init_config`], with the `token` that kubeadm creates in place of its own.
    pub fn init_config_with_token(
        &self,
        node: &NodeSettings<'_>,
        etcd: &ExternalEtcd,
        token: &str,
    ) -> Zeroizing<String> {
        let tokens = json!([{ "token": token, "ttl": TOKEN_TTL }]);
        self.with_tokens(node, &etcd.section(), tokens).into()
    }

    fn with_tokens(&self, node: &NodeSettings<'_>, etcd: &Value, tokens: Value) -> String {
        let init = json!({
            "apiVersion": self.api_version(),
            "kind": "InitConfiguration",
            "bootstrapTokens": tokens,
            "localAPIEndpoint": { "advertiseAddress": node.advertise_address },
            "nodeRegistration": self.node_registration(node),
            "patches": node.patches.map(|directory| json!({ "directory": directory })),
        });
        let kubelet = yaml::document(&self.kubelet.clone().into());
        format!("{}---\n{kubelet}", two_documents(init, &self.with_etcd(etcd)))
    }

    /// Renders the configuration of `kubeadm join`. A node with an `advertise_address` joins the
    /// control plane. `discovery_file` is the path of a kubeconfig with the node's credentials.
    pub fn join_config(&self, node: &NodeSettings<'_>, discovery_file: &str) -> String {
        let local = |address| json!({ "localAPIEndpoint": { "advertiseAddress": address } });
        let join = json!({
            "apiVersion": self.api_version(),
            "kind": "JoinConfiguration",
            "controlPlane": node.advertise_address.map(local),
            "discovery": { "file": { "kubeConfigPath": discovery_file } },
            "nodeRegistration": self.node_registration(node),
            "patches": node.patches.map(|directory| json!({ "directory": directory })),
        });
        yaml::document(&without_nulls(join))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(version: &str, fields: &[&str]) -> Result<Settings, KubeadmConfigError> {
        let cluster = fields.iter().map(|field| ((*field).to_owned(), json!({}))).collect();
        Settings { cluster, kubelet: Map::new() }
            .of_new_cluster(version.parse().unwrap(), "lb:6443")
    }

    #[test]
    fn extra_fields_cannot_override_managed_fields() {
        assert!(settings("1.34.1", &["networking"]).is_ok());
        for field in ["etcd", "kind", "apiVersion", "kubernetesVersion", "certificatesDir"] {
            assert!(settings("1.34.1", &[field]).is_err(), "{field}");
        }
    }

    #[test]
    fn encryption_is_added_in_the_form_of_each_api_version() {
        for (version, field) in [("1.30.1", FLAG), ("1.34.1", "value")] {
            let mut settings = settings(version, &[]).unwrap();
            assert!(!settings.encrypts());
            settings.encrypt_with("/srv/enc.yaml");
            let text = settings.init_config(&NodeSettings::default(), &ExternalEtcd::new(vec![]));
            assert!(text.contains(&format!("{field}: {ENCRYPTION_MOUNT}/enc.yaml\n")), "{text}");
            assert!(settings.encrypts() && text.contains("hostPath: /srv\n"), "{text}");
        }
    }
}
