//! Reads the keys and settings of control plane nodes, and decides whether the nodes agree.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::digest::sha256_hex;
use quorate_engine::world::{Reply, WorldError};
use quorate_transport::path::below;
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::attrs::typed::record;
use crate::kube_formats::encryption::{self, Encryption, Mount};
use crate::kube_formats::fields::{self, Fields};
use crate::kube_formats::kubeadm_config::Settings;
use crate::kube_formats::pod::flag_in;
use crate::kubeadm::api::client::Client;
use crate::kubeadm::api::request::NodeRequest;
use crate::kubeadm::spec::keys::{CA, ControlPlaneKeys, PKI};
use crate::kubeadm::spec::paths::{self, INIT_CONFIG, KUBELET_CONF, MANIFEST, STOPPED};
use crate::kubeadm::spec::version::{self, release_of};
use crate::tls::bundle;

/// Asks for the keys of a host, the files at these paths, and the settings of its cluster. See
/// [`NodeReply::of`].
#[derive(Serialize, Deserialize)]
pub(crate) struct CaptureRequest(pub Vec<String>);

impl NodeRequest for CaptureRequest {
    const NAME: &str = "Keys";
}

impl CaptureRequest {
    pub async fn answer(&self, caller: &Caller) -> Result<Reply, WorldError> {
        // A host without a usable API server may still have keys.
        let settings = match Client::of(caller).await? {
            Ok(client) => client.settings().await,
            Err(_) => None,
        };
        NodeReply::read(caller, &self.0, settings).await
    }
}

/// What one host has. It contains keys, so only its [`CaptureSummary`] may reach a plan.
#[derive(Serialize, Deserialize)]
pub(crate) struct NodeReply {
    pub keys: ControlPlaneKeys,
    /// `None` unless the host's API server returns them.
    pub settings: Option<Settings>,
    /// The API server's manifest, also if a restore has moved it aside.
    manifest: Option<String>,
    is_node: bool,
    is_initializing: bool,
}

record! {
    /// Describes keys and settings without revealing them. `files` and `settings` have a digest
    /// for each path. The state has no `settings` if the configuration declares them.
    pub(crate) struct CaptureSummary {
        files: BTreeMap<String, String>,
        encryption_file: Option<String>,
        encryption_keys: Vec<String>,
        version: String,
        settings: Option<Fields>,
    }
}

record! {
    /// A host as a plan sees it. It has `etcd_servers` if it has an API server, and `is_node` once
    /// kubeadm has set it up. `fields` are the settings in the ConfigMaps, without secret values.
    /// `cas` are the fingerprints in its `ca.crt`.
    pub(crate) struct ObservedNode {
        summary: CaptureSummary,
        etcd_servers: Option<String>,
        is_node: bool,
        fields: Option<Fields>,
        cas: Option<Vec<String>>,
    }
}

impl NodeReply {
    /// Reads a host's files. The settings come from its API server.
    pub async fn read(
        caller: &Caller,
        captured: &[String],
        settings: Option<Settings>,
    ) -> Result<Reply, WorldError> {
        let mut paths = [&PKI[..], &[MANIFEST, STOPPED, INIT_CONFIG]].concat();
        paths.extend(captured.iter().map(String::as_str));
        let mut files = texts(caller, &paths).await?;
        let manifest = files.remove(MANIFEST).or(files.remove(STOPPED));
        let is_initializing = files.remove(INIT_CONFIG).is_some();
        let mut keys = ControlPlaneKeys { pki: files, encryption: None };
        if let Some(Mount { path, .. }) = manifest.as_deref().and_then(encryption::mount_in) {
            let text = texts(caller, &[&path]).await?.remove(&path).unwrap_or_default();
            let config = quorate_engine::yaml::read(&text).unwrap_or_default();
            keys.encryption = Some(Encryption { path, config });
        }
        let is_node = caller.exists(KUBELET_CONF).await?;
        let reply = NodeReply { keys, settings, manifest, is_node, is_initializing };
        Ok(Reply::Message(json!(reply).to_string().as_bytes().into()))
    }

    /// Decodes the reply of [`NodeReply::read`].
    pub fn of(reply: &Reply) -> Option<NodeReply> {
        let Reply::Message(bytes) = reply else { return None };
        let mut reply: NodeReply = serde_json::from_slice(bytes).ok()?;
        // A power cut can leave it empty, and it then says as little as a missing one.
        reply.manifest = reply.manifest.filter(|text| !text.is_empty());
        reply.keys.encryption = reply.keys.encryption.map(Encryption::validated);
        let version = format!("v{}", reply.version());
        if let Some(settings) = &mut reply.settings {
            settings.cluster.remove("etcd");
            // The operator may have enabled encryption in the manifest alone.
            if let Some(encryption) = &reply.keys.encryption
                && !settings.encrypts()
            {
                settings.encrypt_with(&encryption.path);
            }
            // A restore can roll the ConfigMap back to before an upgrade.
            settings.cluster.insert("kubernetesVersion".into(), version.into());
        }
        Some(reply)
    }

    /// Returns the version of the API server, or empty text.
    pub fn version(&self) -> String {
        self.manifest.as_deref().and_then(version::version_in).unwrap_or_default()
    }

    /// A host on which `kubeadm init` was interrupted counts as new, so that it runs again.
    pub fn observed(&self) -> ObservedNode {
        let encryption = self.keys.encryption.as_ref();
        let mut fields = self.settings.as_ref().map(fields_of);
        let digests = fields.as_ref().map(digests_of);
        for (path, value) in fields.iter_mut().flatten() {
            if fields::may_be_secret(path) {
                value.clear();
            }
        }
        let summary = CaptureSummary {
            files: self.keys.digests(),
            encryption_file: encryption.map(|encryption| encryption.path.clone()),
            encryption_keys: encryption.into_iter().flat_map(Encryption::key_names).collect(),
            version: self.version(),
            settings: digests,
        };
        let cas = self.keys.pki.get(CA).map(|pem| bundle::fingerprints(pem));
        if self.is_initializing {
            return ObservedNode { summary, etcd_servers: None, is_node: false, fields, cas };
        }
        let manifest = self.manifest.as_deref();
        let etcd_servers =
            manifest.map(|manifest| flag_in(manifest, "etcd-servers").unwrap_or_default().into());
        let is_node = self.is_node || manifest.is_some();
        ObservedNode { summary, etcd_servers, is_node, fields, cas }
    }
}

/// Returns the fields of both ConfigMaps. Those of the kubelets are below `kubelet`.
fn fields_of(settings: &Settings) -> Fields {
    let mut document = settings.cluster.clone();
    document.insert("kubelet".into(), settings.kubelet.clone().into());
    fields::of(&document)
}

fn digests_of(fields: &Fields) -> Fields {
    fields.iter().map(|(path, value)| (path.clone(), sha256_hex(value.as_bytes()))).collect()
}

/// Returns the files that exist, by path.
async fn texts(caller: &Caller, paths: &[&str]) -> Result<BTreeMap<String, String>, WorldError> {
    let files = paths.iter().zip(caller.read(paths).await?);
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Ok(files.filter_map(|(path, file)| Some(((*path).to_owned(), text(&file?)))).collect())
}

impl ObservedNode {
    /// Returns a host that kubeadm has not set up.
    pub fn empty() -> ObservedNode {
        let summary = CaptureSummary {
            files: BTreeMap::new(),
            encryption_file: None,
            encryption_keys: Vec::new(),
            version: String::new(),
            settings: None,
        };
        ObservedNode { summary, etcd_servers: None, is_node: false, fields: None, cas: None }
    }

    /// Returns a control plane node that has these keys and settings.
    pub fn joined(summary: &CaptureSummary, etcd_servers: &str) -> ObservedNode {
        let etcd_servers = Some(etcd_servers.to_owned());
        ObservedNode {
            summary: summary.clone(),
            etcd_servers,
            is_node: true,
            fields: None,
            cas: None,
        }
    }

    /// Returns true if the host has an API server's manifest. The process may not be running.
    pub fn has_api_server(&self) -> bool {
        self.etcd_servers.is_some()
    }

    /// Returns the fingerprints of its CAs, as far as they were read.
    pub fn cas(&self) -> &[String] {
        self.cas.as_deref().unwrap_or_default()
    }

    /// Returns true if the host has the certificate of a Kubernetes CA.
    pub fn has_ca(&self) -> bool {
        self.summary.files.contains_key(CA)
    }
}

impl CaptureSummary {
    /// Leaves out an encryption configuration whose keys are declared, and so not captured.
    pub fn omit_encryption(&mut self) {
        if let Some(path) = self.encryption_file.take() {
            self.files.remove(&path);
        }
        self.encryption_keys.clear();
    }

    /// Returns the first file that a control plane needs, and this one lacks.
    pub fn missing(&self) -> Option<&str> {
        let mut needed = PKI.into_iter().chain(self.encryption_file.as_deref());
        needed.find(|path| !self.files.contains_key(*path))
    }

    /// Lists what is known to differ from `other`.
    pub fn differences(&self, other: &CaptureSummary) -> Option<String> {
        let mut parts = BTreeSet::new();
        for path in self.files.keys().chain(other.files.keys()) {
            if self.files.get(path) != other.files.get(path) {
                parts.insert(path.as_str());
            }
        }
        // The settings include the version. Those that could not be read are not known to differ.
        if self.version != other.version {
            parts.insert("the Kubernetes version");
        } else if let Some(settings) = &self.settings
            && let Some(other_settings) = &other.settings
            && settings != other_settings
        {
            parts.insert("kubeadm's configuration");
        }
        if parts.is_empty() {
            return None;
        }
        Some(parts.into_iter().collect::<Vec<_>>().join(", "))
    }
}

/// Returns a key that sorts versions from the oldest to the newest.
pub(crate) fn release_order(version: &str) -> Option<(u32, Option<u32>)> {
    release_of(version).ok().map(|release| (release.minor(), release.patch()))
}

/// Gives all API servers the oldest of their versions, for a cluster that Quorate upgrades. Their
/// keys can then be captured halfway, which the replacement of a lost machine needs.
pub(crate) fn level_versions(nodes: &mut BTreeMap<String, ObservedNode>) {
    let api_servers = nodes.values().filter(|node| node.has_api_server());
    let versions = api_servers.map(|node| node.summary.version.clone());
    let Some(oldest) = versions.min_by_key(|version| release_order(version)) else { return };
    for node in nodes.values_mut().filter(|node| node.has_api_server()) {
        node.summary.version.clone_from(&oldest);
        if let Some(settings) = &mut node.summary.settings {
            settings.remove("kubernetesVersion");
        }
    }
}

/// How the nodes that have an API server compare with the state.
pub(crate) enum CaptureVerdict {
    /// The state has their keys, or there are no such nodes.
    Captured,
    /// They agree, and the state lacks what is named here.
    Pending(String, CaptureSummary),
    /// Their keys cannot be captured, for this reason.
    Blocked(String),
}

impl CaptureVerdict {
    /// Decides whether the keys and settings of `nodes` may replace the `captured` ones.
    ///
    /// The captured ones are what a lost control plane is rebuilt from, and what a joining control
    /// plane node gets.
    pub fn of(
        nodes: &BTreeMap<String, ObservedNode>,
        captured: Option<&CaptureSummary>,
    ) -> CaptureVerdict {
        let api_servers = || nodes.iter().filter(|(_, node)| node.has_api_server());
        // The others are compared with a node that returned its settings, if there is one.
        let with_settings = api_servers().find(|(_, node)| node.summary.settings.is_some());
        let Some((reference_name, reference)) = with_settings.or(api_servers().next()) else {
            return CaptureVerdict::Captured;
        };
        let reference = &reference.summary;
        // A control plane cannot be rebuilt from an incomplete set of keys.
        for (name, node) in api_servers() {
            if let Some(path) = node.summary.missing() {
                return CaptureVerdict::Blocked(format!("{name} has no valid {path}"));
            }
            // On a new node, the kubelet would run whatever that file has by then.
            if let Some(path) = &node.summary.encryption_file
                && below(path, &format!("{}/manifests", paths::DIR)).is_some()
            {
                let why = format!("{name} has its encryption configuration among the static pods");
                return CaptureVerdict::Blocked(why);
            }
        }
        // During an upgrade or a key rotation, Quorate cannot tell which node is right. This also
        // keeps one compromised node among several from replacing the keys in the state.
        for (name, node) in api_servers() {
            if let Some(what) = reference.differences(&node.summary) {
                return CaptureVerdict::Blocked(format!(
                    "{reference_name} and {name} differ in {what}"
                ));
            }
        }
        let uncaptured = match captured {
            Some(captured) => reference.differences(captured),
            None => Some("all keys and settings".to_owned()),
        };
        let Some(uncaptured) = uncaptured else { return CaptureVerdict::Captured };
        // Keys and settings are sealed together, because a rebuild needs both.
        if reference.settings.is_none() {
            return CaptureVerdict::Blocked("no API server returns kubeadm's configuration".into());
        }
        CaptureVerdict::Pending(uncaptured, reference.clone())
    }
}
