//! Reads the keys that the API server of a node has.

use std::collections::BTreeSet;

use quorate_engine::world::{EffectRequirement, Reply, Requirement, WorldError};
use quorate_transport::path::objection;
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::usage::{self, StoredKeyUsage, UsageRequest};
use crate::attrs::typed::stored_as_json;
use crate::kube_formats::container::Container;
use crate::kube_formats::encryption::{self, Encryption};
use crate::kube_formats::flag_files;
use crate::kubeadm::api::client;
use crate::kubeadm::api::request::{self, NodeRequest};
use crate::kubeadm::commands::{backup, programs};
use crate::kubeadm::spec::encryption_config::keyring::EncryptionKeyring;
use crate::kubeadm::spec::encryption_config::layout::{KeyLayout, SECRETS};
use crate::kubeadm::spec::paths::{API_SERVER, MANIFEST, STOPPED};
use crate::kubeadm::spec::version;

/// An API server's manifest, and the encryption configuration that it names.
pub(crate) struct InstalledFile {
    pub(crate) api_server: Container,
    version: Option<String>,
    encryption: Option<Encryption>,
}

impl InstalledFile {
    /// Returns `None` if the host has no manifest, not even one that a restore has moved aside.
    pub async fn read(caller: &Caller) -> Result<Option<InstalledFile>, WorldError> {
        let manifests = programs::texts(caller, &[MANIFEST, STOPPED].map(str::to_owned)).await?;
        let Some(manifest) = manifests.iter().find(|text| !text.is_empty()) else {
            return Ok(None);
        };
        let api_server = Container::first(manifest).unwrap_or_default();
        let encryption = match encryption::mount_of(&api_server) {
            Some(mount) => Some(read_config(caller, mount.path).await?),
            None => None,
        };
        Ok(Some(InstalledFile { api_server, version: version::version_in(manifest), encryption }))
    }

    fn encrypts(&self) -> bool {
        self.encryption.is_some()
    }

    pub(crate) fn keyring(&self) -> EncryptionKeyring {
        EncryptionKeyring::of(self.encryption.as_ref().map_or(&Json::Null, |file| &file.config))
    }

    async fn is_loaded(&self, caller: &Caller) -> Result<bool, WorldError> {
        let Some(Encryption { path, .. }) = &self.encryption else { return Ok(true) };
        let mut inputs = flag_files::inputs(&self.api_server).into_iter();
        if inputs.any(|file| file.flag == encryption::FLAG && file.is_reloaded(&self.api_server)) {
            return Ok(true);
        }
        // No query accepts such a path, so there is no evidence.
        if objection(path).is_some() {
            return Ok(true);
        }
        let loaded = EffectRequirement::Loaded { program: API_SERVER.into(), path: path.clone() };
        let unmet =
            programs::unmet(caller, vec![loaded], |loaded| Requirement::InEffect(loaded.clone()));
        Ok(unmet.await?.is_empty())
    }
}

async fn read_config(caller: &Caller, path: String) -> Result<Encryption, WorldError> {
    let text = programs::texts(caller, std::slice::from_ref(&path)).await?.concat();
    Ok(Encryption::parse(path, &text))
}

fn layout_of(file: &Encryption) -> Option<KeyLayout> {
    file.config.is_object().then(|| KeyLayout::of(&file.config))
}

/// Returns the layout of the file at `path`, or `None` if it is missing or invalid.
pub(crate) async fn read_layout(
    caller: &Caller,
    path: &str,
) -> Result<Option<KeyLayout>, WorldError> {
    Ok(layout_of(&read_config(caller, path.to_owned()).await?))
}

/// The keys of one API server, without their secrets.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct NodeKeys {
    /// The path of its encryption configuration, if it has one.
    pub path: Option<String>,
    /// What it has at its next start. `None` if that file is missing or invalid.
    pub layout: Option<KeyLayout>,
    /// False if the file has changed since the process read it.
    pub is_loaded: bool,
    /// True if a rollback could still bring back an earlier file.
    pub is_unfinished: bool,
    pub is_ready: bool,
    /// `None` if there was no reason to read etcd.
    pub usage: Option<StoredKeyUsage>,
}

stored_as_json!(NodeKeys);

impl NodeKeys {
    /// Returns a healthy API server that runs with this layout.
    pub fn serving(layout: KeyLayout, usage: StoredKeyUsage) -> NodeKeys {
        NodeKeys {
            path: None,
            layout: Some(layout),
            is_loaded: true,
            is_unfinished: false,
            is_ready: true,
            usage: Some(usage),
        }
    }

    /// Returns true if the process has the `layout`, and keeps it.
    pub(crate) fn is_settled(&self) -> bool {
        self.is_loaded && !self.is_unfinished
    }
}

/// When to read the values in etcd. That transfers all Secrets, so a quiet plan does not.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) enum KeyScan {
    /// If the file has been edited, or if the API server fails as it does without a key.
    #[default]
    IfSuspect,
    /// Also if the node has another layout.
    UnlessInstalled(KeyLayout),
    Always,
    Never,
}

/// The query for a [`KeysReply`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct KeysRequest {
    pub scan: KeyScan,
    /// What to read besides the Secrets and the resources that the node encrypts.
    pub resources: BTreeSet<String>,
}

impl NodeRequest for KeysRequest {
    const NAME: &str = "Encryption";
}

stored_as_json!(KeysRequest);

/// What a host with an API server replies. Only `node` may reach a plan.
#[derive(Serialize, Deserialize)]
pub(crate) struct KeysReply {
    pub node: NodeKeys,
    pub keyring: EncryptionKeyring,
}

impl KeysReply {
    pub fn of(reply: &Reply) -> Option<KeysReply> {
        let Reply::Message(bytes) = reply else { return None };
        serde_json::from_slice(bytes).ok()
    }
}

impl KeysRequest {
    pub const WITHOUT_SCAN: KeysRequest =
        KeysRequest { scan: KeyScan::Never, resources: BTreeSet::new() };

    pub async fn answer(&self, caller: &Caller) -> Result<Reply, WorldError> {
        let Some(file) = InstalledFile::read(caller).await? else { return Ok(Reply::Absent) };
        // No keys are declared or installed, so no rule can be broken.
        if matches!(self.scan, KeyScan::IfSuspect) && !file.encrypts() {
            return Ok(Reply::Absent);
        }
        let reply = KeysReply { node: self.observe(caller, &file).await?, keyring: file.keyring() };
        Ok(Reply::Message(json!(reply).to_string().as_bytes().into()))
    }

    async fn observe(&self, caller: &Caller, file: &InstalledFile) -> Result<NodeKeys, WorldError> {
        let backup = backup::backup_of(MANIFEST, file.version.as_deref());
        let readiness = client::readiness(&caller.host).query;
        let (is_loaded, is_unfinished, readiness) = tokio::try_join!(
            file.is_loaded(caller),
            caller.exists(&backup),
            caller.answer(&readiness)
        )?;
        let layout = file.encryption.as_ref().map_or(Some(KeyLayout::default()), layout_of);
        // An API server that cannot decrypt a Secret fails its check `informer-sync`.
        let is_suspect = !is_loaded || matches!(readiness, Reply::Http { status: 500, .. });
        let must_scan = match &self.scan {
            KeyScan::IfSuspect => is_suspect,
            KeyScan::UnlessInstalled(expected) => is_suspect || layout.as_ref() != Some(expected),
            KeyScan::Always => true,
            KeyScan::Never => false,
        };
        let mut usage = None;
        if must_scan {
            let mut resources = self.resources.clone();
            resources.insert(SECRETS.to_owned());
            resources.extend(layout.iter().flat_map(KeyLayout::resources).cloned());
            let query = request::ask(&caller.host, &UsageRequest(resources)).query;
            usage = Some(usage::decode(&caller.answer(&query).await?));
        }
        Ok(NodeKeys {
            path: file.encryption.as_ref().map(|file| file.path.clone()),
            layout,
            is_loaded,
            is_unfinished,
            is_ready: matches!(readiness, Reply::Http { status: 200, .. }),
            usage,
        })
    }
}
