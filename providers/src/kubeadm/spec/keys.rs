//! The keys and settings that all control plane nodes share, and that etcd's data is useless
//! without. (kubernetes.io: "Creating Highly Available Clusters with kubeadm", "Manual certificate
//! distribution")

use std::collections::BTreeMap;

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::digest::sha256_hex;
use quorate_engine::provider::Env;
use quorate_transport::path::below;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::declared::objection_to_path;
use super::paths;
use crate::kube_formats::encryption::Encryption;
use crate::kube_formats::kubeadm_config::Settings;
use crate::kube_formats::yaml;
use crate::tls::bundle;

/// The certificate of the cluster CA.
pub(crate) const CA: &str = "/etc/kubernetes/pki/ca.crt";
/// The private key of the cluster CA.
pub(crate) const CA_KEY: &str = "/etc/kubernetes/pki/ca.key";
/// The certificate of the CA by which aggregated API servers recognize the API servers.
pub(crate) const FRONT_PROXY_CA: &str = "/etc/kubernetes/pki/front-proxy-ca.crt";
/// Its private key.
pub(crate) const FRONT_PROXY_KEY: &str = "/etc/kubernetes/pki/front-proxy-ca.key";
/// The private key that signs the tokens of service accounts.
pub(crate) const TOKEN_KEY: &str = "/etc/kubernetes/pki/sa.key";
/// The public keys that verify them.
pub(crate) const TOKEN_PUBLIC_KEY: &str = "/etc/kubernetes/pki/sa.pub";
/// The key pairs of the two CAs and of the service accounts.
pub(crate) const PKI: [&str; 6] =
    [CA, CA_KEY, FRONT_PROXY_CA, FRONT_PROXY_KEY, TOKEN_KEY, TOKEN_PUBLIC_KEY];
/// The first certificate of [`CA`] by itself. It exists only during a rotation, because the
/// controller manager signs with no file that has two. (Kubernetes, `setCA` in
/// pkg/controller/certificates/signer)
pub(crate) const SIGNING_CA: &str = "/etc/kubernetes/pki/ca-signing.crt";
/// Where the nodes get `encryption_keys`, and a configuration whose previous path is not trusted.
pub(crate) const DEFAULT_ENCRYPTION_FILE: &str = "/etc/kubernetes/encryption/config.yaml";

/// Returns where a new node gets the encryption configuration that was `captured` at some path.
///
/// A compromised node chooses that path and much of the content. Root would run a file in
/// `/etc/profile.d`, and the kubelet one among its manifests. So unless the path is `declared`, it
/// stays only if it is a YAML or JSON file of no other use below `/etc/kubernetes`.
pub(crate) fn encryption_destination(captured: &str, declared: Option<String>) -> String {
    if let Some(declared) = declared {
        return declared;
    }
    let is_data = [".yaml", ".yml", ".json"].iter().any(|suffix| captured.ends_with(suffix));
    if is_data && below(captured, paths::DIR).is_some() && objection_to_path(captured).is_none() {
        return captured.to_owned();
    }
    DEFAULT_ENCRYPTION_FILE.to_owned()
}

/// The keys of a control plane. They cannot be printed.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct ControlPlaneKeys {
    /// Those of the [`PKI`] files and of the captured `files` that exist, by path.
    pub pki: BTreeMap<String, String>,
    pub encryption: Option<Encryption>,
}

impl ControlPlaneKeys {
    /// Returns the content of each file, by path.
    pub fn files(&self) -> BTreeMap<String, Zeroizing<String>> {
        let mut files = self.pki.clone();
        // An encryption configuration that is missing or invalid is null, and counts as no file.
        if let Some(encryption) = &self.encryption
            && encryption.config.is_object()
        {
            files.insert(encryption.path.clone(), yaml::document(&encryption.config));
        }
        files.into_iter().map(|(path, text)| (path, text.into())).collect()
    }

    /// Like [`ControlPlaneKeys::files`], with the [`SIGNING_CA`] for a node that may need it.
    pub fn files_of_node(&self) -> BTreeMap<String, Zeroizing<String>> {
        let mut files = self.files();
        let signer = self.pki.get(CA).and_then(|cas| bundle::first(cas));
        files.extend(signer.map(|pem| (SIGNING_CA.to_owned(), pem.into())));
        files
    }

    /// Returns the SHA-256 of each file, by path.
    pub fn digests(&self) -> BTreeMap<String, String> {
        self.files().into_iter().map(|(path, text)| (path, sha256_hex(text.as_bytes()))).collect()
    }
}

/// What the state seals.
#[derive(Serialize, Deserialize)]
pub(crate) struct Capture {
    pub keys: ControlPlaneKeys,
    /// The ConfigMaps. A control plane that Quorate creates gets its declared settings instead.
    pub settings: Settings,
    /// All keys that were captured before, newest first.
    pub earlier: Vec<ControlPlaneKeys>,
    /// The private keys of each generation by its name, once a rotation has begun. Those of a
    /// removed one stay, to prove that a node rejects them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub generations: BTreeMap<String, SigningKeys>,
}

/// The private keys of one generation, as PEM. They cannot be printed.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct SigningKeys {
    pub ca: String,
    pub front_proxy_ca: String,
    pub tokens: String,
}

impl Capture {
    /// Returns a capture that also keeps every key of the `previous` one.
    pub fn after(previous: Option<Capture>, keys: ControlPlaneKeys, settings: Settings) -> Capture {
        let mut earlier = Vec::new();
        let mut generations = BTreeMap::new();
        // Older snapshots can only be read with the keys of their time.
        if let Some(previous) = previous {
            earlier.push(previous.keys);
            earlier.extend(previous.earlier);
            generations = previous.generations;
        }
        earlier.retain(|earlier_keys| earlier_keys.digests() != keys.digests());
        Capture { keys, settings, earlier, generations }
    }

    pub fn seal(&self, env: &dyn Env) -> Result<String, Diagnostic> {
        let text = Zeroizing::new(serde_json::json!(self).to_string());
        env.seal(text.as_bytes()).map_err(|error| *error)
    }

    pub fn unseal(sealed: &str, env: &dyn Env) -> Result<Capture, Diagnostic> {
        unseal_json(sealed, env)
    }

    /// Returns what a recovered control plane gets: it can also decrypt with the earlier keys.
    pub fn for_recovery(mut self) -> Capture {
        let earlier: Vec<&Encryption> =
            self.earlier.iter().filter_map(|keys| keys.encryption.as_ref()).collect();
        // Encryption was turned off, but a snapshot from before then still has encrypted data.
        if self.keys.encryption.is_none()
            && let Some(newest) = earlier.first()
        {
            let path = encryption_destination(&newest.path, None);
            self.keys.encryption = Some(Encryption { path, ..newest.turned_off() });
        }
        let Some(current) = &mut self.keys.encryption else { return self };
        for encryption in earlier {
            current.decrypt_with(encryption);
        }
        // Without the flag, the API server would not read the file.
        if !self.settings.encrypts() {
            self.settings.encrypt_with(&current.path);
        }
        self
    }
}

/// Decrypts and parses sealed keys.
pub(crate) fn unseal_json<T: DeserializeOwned>(
    sealed: &str,
    env: &dyn Env,
) -> Result<T, Diagnostic> {
    // The parser's message could quote a key.
    serde_json::from_slice(&env.unseal(sealed).map_err(|error| *error)?).map_err(|_| {
        let detail = "The sealed keys of the control plane have an unknown format.";
        let error = Diagnostic::error("Invalid object in the state", detail);
        error.help(help!("Restore the state from a backup with `{}`.", Quorate::StatePush))
    })
}
