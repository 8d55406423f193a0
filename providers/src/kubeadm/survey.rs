//! Reads the keys and settings of control plane nodes, and decides whether the nodes agree.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::digest::sha256_hex;
use quorate_engine::world::{Reply, WorldError};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::keys::{Keys, PKI};
use super::node::{INIT_CONFIG, KUBELET_CONF, MANIFEST, STOPPED};
use crate::attrs::typed::record;
use crate::kube::encryption::{self, Encryption};
use crate::kube::kubeadm_config::Settings;
use crate::kube::pod::flag_in;
use crate::kube::yaml;
use crate::transport::services::Caller;

/// What one host has. It contains keys, so only its [`Summary`] may reach a plan.
#[derive(Serialize, Deserialize)]
pub(super) struct NodeReply {
    pub keys: Keys,
    /// `None` unless the host's API server returns them.
    pub settings: Option<Settings>,
    /// The API server's manifest, also if a restore has moved it aside.
    manifest: Option<String>,
    is_node: bool,
    is_initializing: bool,
}

record! {
    /// Describes keys and settings without revealing them. `files` and `settings` are digests.
    pub(super) struct Summary {
        files: BTreeMap<String, String>,
        encryption_file: Option<String>,
        encryption_keys: Vec<String>,
        version: String,
        settings: Option<String>,
    }
}

record! {
    /// A host as a plan sees it. It has `etcd_servers` if it has an API server, and `is_node` once
    /// kubeadm has set it up.
    pub(super) struct ObservedNode {
        summary: Summary,
        etcd_servers: Option<String>,
        is_node: bool,
    }
}

impl NodeReply {
    /// Reads a host's files. The settings come from its API server.
    pub async fn read(caller: &Caller, settings: Option<Settings>) -> Result<Reply, WorldError> {
        let mut files =
            texts(caller, &[&PKI[..], &[MANIFEST, STOPPED, INIT_CONFIG]].concat()).await?;
        let manifest = files.remove(MANIFEST).or(files.remove(STOPPED));
        let is_initializing = files.remove(INIT_CONFIG).is_some();
        let mut keys = Keys { pki: files, encryption: None };
        if let Some(path) = manifest.as_deref().and_then(encryption::path_in) {
            let text = texts(caller, &[&path]).await?.remove(&path).unwrap_or_default();
            let config = serde_saphyr::from_str(&text).unwrap_or_default();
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
        let version = format!("v{}", reply.version());
        if let Some(settings) = &mut reply.settings {
            settings.cluster.remove("etcd");
            if let Some(encryption) =
                reply.keys.encryption.as_ref().filter(|_| !settings.encrypts())
            {
                settings.encrypt_with(&encryption.path);
            }
            // A restore can roll the ConfigMap back to before an upgrade.
            settings.cluster.insert("kubernetesVersion".into(), version.into());
        }
        Some(reply)
    }

    /// Returns the tag of the API server's image, in which kubeadm replaces `+` with `_`.
    fn version(&self) -> String {
        let image = self.manifest.as_deref().and_then(|text| text.split_once("kube-apiserver:v"));
        let tag = image.and_then(|(_, rest)| rest.split(['\n', ' ', '@', '"', '\'']).next());
        tag.unwrap_or_default().replace('_', "+")
    }

    /// A host on which `kubeadm init` was interrupted counts as new, so that it runs again.
    pub fn observed(&self) -> ObservedNode {
        let encryption = self.keys.encryption.as_ref();
        let digest = |settings| sha256_hex(yaml::document(&json!(settings)).as_bytes());
        let summary = Summary {
            files: self.keys.digests(),
            encryption_file: encryption.map(|of| of.path.clone()),
            encryption_keys: encryption.into_iter().flat_map(Encryption::key_names).collect(),
            version: self.version(),
            settings: self.settings.as_ref().map(digest),
        };
        let manifest = self.manifest.as_deref().filter(|_| !self.is_initializing);
        let etcd_servers =
            manifest.map(|of| flag_in(of, "etcd-servers").unwrap_or_default().into());
        let is_node = etcd_servers.is_some() || self.is_node && !self.is_initializing;
        ObservedNode { summary, etcd_servers, is_node }
    }
}

/// Returns the files that exist, by path.
async fn texts(caller: &Caller, paths: &[&str]) -> Result<BTreeMap<String, String>, WorldError> {
    let files = paths.iter().zip(caller.read(paths).await?);
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Ok(files.filter_map(|(path, file)| Some(((*path).to_owned(), text(&file?)))).collect())
}

impl Summary {
    /// Returns the first file that a control plane needs, and this one lacks.
    pub fn missing(&self) -> Option<&str> {
        let mut needed = PKI.into_iter().chain(self.encryption_file.as_deref());
        needed.find(|path| !self.files.contains_key(*path))
    }

    /// Lists what is known to differ from `other`.
    pub fn differences(&self, other: &Summary) -> Option<String> {
        let mut parts = BTreeSet::from_iter(self.files.keys().chain(other.files.keys()).cloned());
        parts.retain(|path| self.files.get(path) != other.files.get(path));
        if self.version != other.version {
            parts.insert("the Kubernetes version".into());
        } else if self.settings.as_ref().zip(other.settings.as_ref()).is_some_and(|(a, b)| a != b) {
            parts.insert("kubeadm's configuration".into());
        }
        (!parts.is_empty()).then(|| Vec::from_iter(parts).join(", "))
    }
}

/// How the nodes that have an API server compare with the state.
pub(super) enum Verdict {
    /// The state has their keys, or there are no such nodes.
    Captured,
    /// They agree, and the state lacks what is named here.
    Pending(String, Summary),
    /// Their keys cannot be captured, for this reason.
    Blocked(String),
}

impl Verdict {
    pub fn of(nodes: &BTreeMap<String, ObservedNode>, captured: Option<&Summary>) -> Verdict {
        let all = nodes.iter().filter(|(_, node)| node.etcd_servers.is_some());
        let all = Vec::from_iter(all.map(|(name, node)| (name, &node.summary)));
        let Some(&(first, agreed)) = all.iter().min_by_key(|(_, of)| of.settings.is_none()) else {
            return Verdict::Captured;
        };
        let lacks =
            |(name, of): &(_, &Summary)| Some(format!("{name} has no valid {}", of.missing()?));
        let differs = |(name, of): &(_, &Summary)| {
            Some(format!("{first} and {name} differ in {}", agreed.differences(of)?))
        };
        if let Some(why) = all.iter().find_map(lacks).or_else(|| all.iter().find_map(differs)) {
            return Verdict::Blocked(why);
        }
        match captured.map_or(Some("all keys and settings".into()), |of| agreed.differences(of)) {
            None => Verdict::Captured,
            Some(what) if agreed.settings.is_some() => Verdict::Pending(what, agreed.clone()),
            Some(_) => Verdict::Blocked("no API server returns kubeadm's configuration".into()),
        }
    }
}
