//! The keys and settings that all control plane nodes share, and that etcd's data is useless
//! without. (kubernetes.io: "Creating Highly Available Clusters with kubeadm", "Manual certificate
//! distribution")

use std::collections::BTreeMap;

use quorate_engine::diag::Diagnostic;
use quorate_engine::digest::sha256_hex;
use quorate_engine::resource::Env;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::kube::encryption::Encryption;
use crate::kube::kubeadm_config::Settings;
use crate::kube::yaml;

/// The certificate of the cluster CA.
pub(super) const CA: &str = "/etc/kubernetes/pki/ca.crt";
/// The key pairs of the two CAs and of the service accounts.
pub(super) const PKI: [&str; 6] = [
    CA,
    "/etc/kubernetes/pki/ca.key",
    "/etc/kubernetes/pki/front-proxy-ca.crt",
    "/etc/kubernetes/pki/front-proxy-ca.key",
    "/etc/kubernetes/pki/sa.key",
    "/etc/kubernetes/pki/sa.pub",
];

/// The keys of a control plane. They cannot be printed.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Keys {
    /// Those of the [`PKI`] files that exist, by path.
    pub pki: BTreeMap<String, String>,
    pub encryption: Option<Encryption>,
}

impl Keys {
    /// Returns the content of each file, by path.
    pub fn files(&self) -> BTreeMap<String, Zeroizing<String>> {
        let encryption = self.encryption.iter().filter(|of| of.config.is_object());
        let encryption = encryption.map(|of| (of.path.clone(), yaml::document(&of.config)));
        let all = self.pki.clone().into_iter().chain(encryption);
        all.map(|(path, text)| (path, text.into())).collect()
    }

    /// Returns the SHA-256 of each file, by path.
    pub fn digests(&self) -> BTreeMap<String, String> {
        self.files().into_iter().map(|(path, text)| (path, sha256_hex(text.as_bytes()))).collect()
    }
}

/// What the state seals.
#[derive(Serialize, Deserialize)]
pub(super) struct Capture {
    pub keys: Keys,
    pub settings: Settings,
    /// All keys that were captured before, newest first.
    pub earlier: Vec<Keys>,
}

impl Capture {
    /// Returns a capture that also keeps every key of the `previous` one.
    pub fn after(previous: Option<Capture>, keys: Keys, settings: Settings) -> Capture {
        let earlier = previous.into_iter().flat_map(|of| [of.keys].into_iter().chain(of.earlier));
        let earlier = earlier.filter(|of| of.digests() != keys.digests()).collect();
        Capture { keys, settings, earlier }
    }

    pub fn seal(&self, env: &dyn Env) -> Result<String, Diagnostic> {
        let text = Zeroizing::new(serde_json::json!(self).to_string());
        env.seal(text.as_bytes()).map_err(|error| *error)
    }

    pub fn unseal(sealed: &str, env: &dyn Env) -> Result<Capture, Diagnostic> {
        // The parser's message could quote a key.
        serde_json::from_slice(&env.unseal(sealed).map_err(|error| *error)?).map_err(|_| {
            let detail = "The sealed keys of the control plane have an unknown format.";
            let error = Diagnostic::error("Invalid object in the state", detail);
            error.help("Restore the state from a backup with `quorate state push`.")
        })
    }

    /// Returns what a recovered control plane gets: it can also decrypt with the earlier keys.
    pub fn for_recovery(mut self) -> Capture {
        let last = self.earlier.iter().find_map(|of| of.encryption.as_ref());
        self.keys.encryption = self.keys.encryption.or(last.map(Encryption::turned_off));
        if let Some(current) = &mut self.keys.encryption {
            self.earlier
                .iter()
                .flat_map(|of| &of.encryption)
                .for_each(|of| current.decrypt_with(of));
            if !self.settings.encrypts() {
                self.settings.encrypt_with(&current.path);
            }
        }
        self
    }
}
