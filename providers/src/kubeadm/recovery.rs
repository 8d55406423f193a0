//! What `status`, `restore` and the operator need from a `kubeadm_cluster` object.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::advice::{Quorate, Scope, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Env;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look, Query, Reply, Step, WantContent, join_all};
use zeroize::Zeroizing;

use super::encryption::installed::{KeysReply, KeysRequest};
use crate::etcd_api::membership::Change;
use crate::kube_formats::encryption::Encryption;
use crate::kube_formats::kubeadm_config::{ExternalEtcd, NodeSettings};
use crate::kube_formats::version::KubernetesVersion;
use crate::kube_formats::yaml;
use crate::kubeadm::api::request;
use crate::kubeadm::commands::node;
use crate::kubeadm::observe::capture::{CaptureRequest, CaptureVerdict, NodeReply, ObservedNode};
use crate::kubeadm::resource::cluster::encryption::{EncryptionAttrs, known};
use crate::kubeadm::resource::cluster::{
    self, Captured, ControlPlaneAttrs, is_managed, node_hosts, real_nodes,
};
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::declared::Declared;
use crate::kubeadm::spec::declared_file::secret;
use crate::kubeadm::spec::encryption_config::layout::EncryptionKey;
use crate::kubeadm::spec::keys::{Capture, encryption_destination};
use crate::kubeadm::spec::paths::{KUBELET_CONF, MANIFEST};
use crate::kubeadm::spec::rotation;
use crate::kubeadm::spec::version::release_of;

/// Returns true if a host responds, and kubeadm has not set it up.
pub async fn is_known_not_to_be_node(look: &dyn Look, host: &Host) -> bool {
    let query = Query::File { path: KUBELET_CONF.to_owned(), content: WantContent::Never };
    look.ask(host, vec![query]).await.is_ok_and(|replies| replies == [Reply::Absent])
}

/// Returns the hosts of an object's nodes that respond, and whose kubelet has an API server to run.
pub async fn api_server_hosts(look: &dyn Look, object: &Value) -> Vec<Host> {
    let queries = node_hosts(object).into_iter().map(async |node| {
        let query = Query::File { path: MANIFEST.to_owned(), content: WantContent::Never };
        let replies = look.ask(&node.host, vec![query]).await.ok()?;
        matches!(replies[..], [Reply::File(_)]).then_some(node.host)
    });
    join_all(queries).await.into_iter().flatten().collect()
}

/// Returns the change of restored data that keeps it from bringing back earlier CAs, if the keys
/// of a `kubeadm_cluster` have been rotated. It must come before any API server starts.
///
/// Aggregated API servers and pods follow these ConfigMaps at once, and would trust a removed CA.
/// Kubernetes creates both kinds again, with the CAs that the nodes have.
pub fn forget_restored_cas(object: &Value) -> Option<Change> {
    // A state that was imported after a rotation has only the name that the keys got in it.
    if !cluster::generations::owns_keys(object) && !rotation::is_declared(object) {
        return None;
    }
    let api_server = Declared::of(object).ok()?.container(Component::ApiServer);
    let root = api_server.flag("etcd-prefix").unwrap_or_else(|| "/registry".to_owned());
    let names = ["kube-system/extension-apiserver-authentication", "kube-root-ca.crt"];
    Some(Change::DeleteKeys {
        what: "the restored ConfigMaps with CAs, which Kubernetes creates again".to_owned(),
        prefix: format!("/{}/configmaps/", root.trim_matches('/')),
        endings: names.map(|name| format!("/{name}")).into(),
    })
}

/// Returns true if an object has a key that encrypts data in etcd.
pub fn has_encryption_keys(object: &Value) -> bool {
    !known(object).names().is_empty()
}

/// A control plane, with what its reachable nodes have.
pub struct ObservedControlPlane {
    object: Value,
    nodes: BTreeMap<String, ObservedNode>,
}

impl ObservedControlPlane {
    /// Queries the nodes of `configured`. `object` is its entry in the state, or null.
    pub async fn read(look: &dyn Look, configured: &Value, object: Value) -> Self {
        let captured = cluster::captured_files(configured);
        let nodes = real_nodes(configured).into_iter().map(async |(name, node)| {
            let query = request::ask(&node.host, &CaptureRequest(captured.to_vec())).query;
            let replies = look.ask(&node.host, vec![query]).await;
            Some((name, NodeReply::of(replies.ok()?.first()?)?.observed()))
        });
        Self { object, nodes: join_all(nodes).await.into_iter().flatten().collect() }
    }

    /// Returns the hosts of the nodes in the state whose keys could not be read.
    pub fn unread(&self) -> impl Iterator<Item = Host> {
        let stored = real_nodes(&self.object).into_iter();
        let unread = stored.filter(|(name, _)| !self.nodes.contains_key(name));
        unread.map(|(_, node)| node.host.into_host())
    }

    /// Warns if the state lacks keys that the nodes have.
    pub fn uncaptured(&self) -> Option<Diagnostic> {
        let mut nodes = self.nodes.clone();
        let mut captured = Captured::of(&self.object).summary();
        cluster::omit_declared_keys(&self.object, &mut nodes, &mut captured);
        match CaptureVerdict::of(&nodes, captured.as_ref()) {
            CaptureVerdict::Captured => None,
            CaptureVerdict::Blocked(why) => Some(cluster::blocked(&why)),
            CaptureVerdict::Pending(what, _) => {
                let detail = format!("A rebuilt control plane would lack the changes to: {what}.");
                let warning = Diagnostic::warning("Kubernetes keys are not captured", detail);
                Some(warning.help(help!(
                    "Run `{}`, and back up the state.",
                    Quorate::Apply.scope(Scope::AsWritten)
                )))
            }
        }
    }

    fn api_servers(&self) -> impl Iterator<Item = (&String, &ObservedNode)> {
        self.nodes.iter().filter(|(_, node)| node.has_api_server())
    }

    /// Returns the version of Kubernetes that will use restored data, if it is known.
    pub fn version_after_restore(&self, configured: &Value) -> Option<KubernetesVersion> {
        if self.is_lost() {
            let declared = ControlPlaneAttrs::of(configured).kubernetes_version();
            let captured = || Some(Captured::of(&self.object).summary()?.version);
            return release_of(&declared.or_else(captured)?).ok();
        }
        // The newest counts, so that a half-upgraded cluster can restore its own snapshot.
        let running =
            self.api_servers().filter_map(|(_, node)| release_of(&node.summary.version).ok());
        running.max_by_key(|version| (version.minor(), version.patch()))
    }

    /// Returns true if no reachable node has an API server.
    pub fn is_lost(&self) -> bool {
        self.api_servers().next().is_none()
    }

    /// Returns true if the state has an encryption key.
    pub fn encrypts(&self) -> bool {
        has_encryption_keys(&self.object)
    }

    /// Returns the steps that add the sealed keys that a snapshot `needs` to the API servers of
    /// `configured`, and takes them as done. There are none if the operator owns the file.
    ///
    /// The keys only decrypt, so the steps are harmless if the restore goes no further.
    ///
    /// # Errors
    /// Fails if the keys cannot be decrypted.
    pub async fn add_keys(
        &mut self,
        look: &dyn Look,
        configured: &Value,
        needs: &BTreeSet<String>,
        env: &dyn Env,
    ) -> Result<Vec<Step>, Diagnostic> {
        let mut steps = Vec::new();
        let Some(managed) = EncryptionAttrs::of(&self.object).managed_keys() else {
            return Ok(steps);
        };
        let Some(path) =
            Declared::of(&self.object).ok().and_then(|declared| declared.encryption_file())
        else {
            return Ok(steps);
        };
        let is_needed = |key: &EncryptionKey| key.is_identity() || needs.contains(&key.name);
        for (name, listed) in real_nodes(configured) {
            let Some(observed) = self.nodes.get_mut(&name) else { continue };
            if observed.summary.encryption_file.as_ref() != Some(&path) {
                continue;
            }
            let query = request::ask(&listed.host, &KeysRequest::WITHOUT_SCAN).query;
            let replies = look.ask(&listed.host, vec![query]).await.unwrap_or_default();
            let Some(mut found) = replies.first().and_then(KeysReply::of) else { continue };
            // A node's own edit must not encrypt anything, but the current data may need it.
            let current = found.node.layout.unwrap_or_default();
            let next = managed.installed.clone().with_readers(&current, |_| true);
            let next = next.with_readers(&managed.sealed, is_needed);
            if next == current {
                continue;
            }
            found.keyring.take(&cluster::encryption::unseal(&self.object, env)?, &next);
            steps.push(node::write(&listed.host, &path, secret(&found.keyring.file(&next)?)));
            observed.summary.encryption_keys = next.names().into_iter().collect();
        }
        Ok(steps)
    }

    /// Fails unless the API servers will be able to read restored data that `needs` these keys.
    pub fn check_restore(&self, needs: &BTreeSet<String>) -> Result<(), Diagnostic> {
        // The API servers that exist start again with the keys that they have.
        if !self.is_lost() {
            return self.check_api_servers_decrypt(needs);
        }
        // The control plane will be rebuilt, with keys from the state or from a node. With new
        // keys, none of the restored nodes and tokens would work.
        let state_has_keys = Captured::of(&self.object).sealed_keys().is_some();
        let node_has_keys = self.nodes.values().any(|node| node.summary.missing().is_none());
        if !state_has_keys && !node_has_keys {
            return Err(no_keys());
        }
        check_kept(std::slice::from_ref(&self.object), needs)
    }

    /// Fails if an API server lacks an encryption key that the restored data `needs`.
    fn check_api_servers_decrypt(&self, needs: &BTreeSet<String>) -> Result<(), Diagnostic> {
        for (name, node) in self.api_servers() {
            // A running API server may have a KMS plugin, whose keys Quorate cannot see.
            let mut checkable = needs.iter().filter(|key| !key.starts_with("kms:"));
            let Some(key) = checkable.find(|key| !node.summary.encryption_keys.contains(key))
            else {
                continue;
            };
            let detail = format!("The snapshot needs the key {key}, which {name} does not have.");
            let help = help!(
                "Restore a newer snapshot, or add the key to the encryption configuration of each \
                 node. `{}` writes all captured keys.",
                Quorate::KubernetesExportKeys.with("DIR")
            );
            let error = Diagnostic::error("API server cannot decrypt the snapshot", detail);
            return Err(error.help(help));
        }
        Ok(())
    }
}

/// Checks that the `kubeadm_cluster` objects keep the encryption keys that a snapshot `needs`.
///
/// # Errors
/// Names the first key that none of them has.
pub fn check_kept(objects: &[Value], needs: &BTreeSet<String>) -> Result<(), Diagnostic> {
    let kept: BTreeSet<String> = objects.iter().flat_map(|object| known(object).names()).collect();
    let Some(key) = needs.difference(&kept).next() else { return Ok(()) };
    let detail = format!(
        "The snapshot has data that is encrypted with the key {key}, which the state does not \
         have. A rebuilt control plane could not read that data."
    );
    let help = if key.starts_with("kms:") {
        help!("KMS providers are unsupported. Back up and recover the control plane yourself.")
    } else {
        help!(
            "If a node still has the key, capture it with `{}`. Otherwise use a newer copy of the \
             state, or a snapshot from before the key was added.",
            Quorate::Apply.scope(Scope::AsWritten)
        )
    };
    Err(Diagnostic::error("Encryption key is not in the state", detail).help(help))
}

fn no_keys() -> Diagnostic {
    let detail = "The state has no keys of the control plane. With new ones, no existing node, \
                  kubeconfig or service account token would work.";
    let help = help!(
        "If a node still runs, capture its keys with `{}`. Otherwise use a newer copy of the \
         state, or copy a backup of the keys to /etc/kubernetes/pki on one node.",
        Quorate::Apply.scope(Scope::AsWritten)
    );
    Diagnostic::error("Kubernetes keys are missing", detail).help(help)
}

/// Returns the captured encryption configuration, with all earlier keys, if there is one.
pub fn encryption(object: &Value, env: &dyn Env) -> Result<Option<Encryption>, Diagnostic> {
    Ok(for_recovery(object, env)?.and_then(|capture| capture.keys.encryption))
}

/// Returns the capture of an object, with every encryption key that the state has.
fn for_recovery(object: &Value, env: &dyn Env) -> Result<Option<Capture>, Diagnostic> {
    let Some(mut capture) = cluster::unseal(object, env)?.map(Capture::for_recovery) else {
        return Ok(None);
    };
    if let Some(managed) = EncryptionAttrs::of(object).managed_keys() {
        let declared = Declared::of(object).map_err(|refusal| refusal.diagnostic)?;
        let path = declared.encryption_file().unwrap_or_default();
        let config = cluster::encryption::unseal(object, env)?.config(&managed.sealed)?;
        capture.keys.encryption = Some(Encryption { path, config });
    }
    Ok(Some(capture))
}

/// Returns the files for a manual recovery, by name.
///
/// # Errors
/// Fails if no keys are captured, or if they cannot be decrypted.
pub fn export(
    object: &Value,
    env: &dyn Env,
) -> Result<Vec<(String, Zeroizing<String>)>, Diagnostic> {
    let mut capture = for_recovery(object, env)?.ok_or_else(no_keys)?;
    if is_managed(object) {
        let declared = Declared::of(object).map_err(|refusal| refusal.diagnostic)?;
        if let Some(encryption) = &mut capture.keys.encryption {
            encryption.path = encryption_destination(&encryption.path, declared.encryption_file());
        }
        capture.settings = cluster::declared_settings(object, &capture.keys, &capture.settings)
            .map_err(|refusal| refusal.diagnostic)?;
    }
    let etcd = ExternalEtcd::new(ControlPlaneAttrs::of(object).endpoints().unwrap_or_default());
    let config = capture.settings.init_config(&NodeSettings::default(), &etcd);
    let mut files = vec![("kubeadm.yaml".to_owned(), config)];
    if let Some(encryption) = &capture.keys.encryption {
        files.push(("encryption.yaml".into(), yaml::document(&encryption.config)));
    }
    let name = |path: &str| path.rsplit('/').next().unwrap_or_default().to_owned();
    files.extend(capture.keys.pki.iter().map(|(path, text)| (name(path), text.clone())));
    // An older snapshot may need keys that have been replaced since. They get a numbered suffix.
    for (age, keys) in (1..).zip(&capture.earlier) {
        for (path, text) in keys.files() {
            if capture.keys.pki.get(&path) != Some(&*text) {
                files.push((format!("{}.{age}", name(&path)), text.to_string()));
            }
        }
    }
    Ok(files.into_iter().map(|(name, text)| (name, text.into())).collect())
}
