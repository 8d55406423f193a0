//! The secrets behind the keys of a [`KeyLayout`].

use std::collections::BTreeSet;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_engine::advice::{Quorate, Scope, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Env;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use zeroize::Zeroizing;

use super::layout::{EncryptionKey, IDENTITY, KeyLayout, single_providers};
use crate::kube_formats::encryption::{API_VERSION, KIND, items};
use crate::kube_formats::yaml;
use crate::kubeadm::spec::keys::unseal_json;

/// The provider of generated keys. `aescbc` is open to padding oracles, and an `aesgcm` key must be
/// rotated after 200,000 writes. (kubernetes.io: "Encrypting Confidential Data at Rest")
pub(crate) const GENERATED_PROVIDER: &str = "secretbox";

/// Providers with one key each. They cannot be printed.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct EncryptionKeyring(Vec<Json>);

impl EncryptionKeyring {
    /// Collects the keys of a parsed `EncryptionConfiguration`.
    pub fn of(config: &Json) -> EncryptionKeyring {
        EncryptionKeyring(items(&config["resources"]).flat_map(single_providers).collect())
    }

    /// Adds those keys of another keyring that are `wanted`.
    pub fn take(&mut self, other: &EncryptionKeyring, wanted: &KeyLayout) {
        for (key, provider) in other.providers() {
            if wanted.has(&key) && self.provider(&key).is_none() {
                self.0.push(provider.clone());
            }
        }
    }

    /// Generates each key whose secret is unknown, and completes the `layouts` with it.
    pub fn generate(&mut self, mut layouts: [&mut KeyLayout; 3], env: &dyn Env) {
        let keys = layouts.iter().flat_map(|layout| layout.keys());
        let unknown = keys.filter(|key| key.is_unknown());
        let names: BTreeSet<String> = unknown.map(|key| key.short_name().to_owned()).collect();
        for name in names {
            let secret = BASE64_STANDARD.encode(Zeroizing::new([env.salt(), env.salt()].concat()));
            let provider =
                json!({ GENERATED_PROVIDER: { "keys": [{ "name": name, "secret": secret }] } });
            if let Some(key) = EncryptionKey::of(&provider) {
                layouts.iter_mut().for_each(|layout| layout.complete(&key));
            }
            self.0.push(provider);
        }
    }

    pub(crate) fn providers(&self) -> impl Iterator<Item = (EncryptionKey, &Json)> {
        self.0.iter().filter_map(|provider| Some((EncryptionKey::of(provider)?, provider)))
    }

    fn provider(&self, wanted: &EncryptionKey) -> Option<Json> {
        if wanted.is_identity() {
            return Some(json!({ IDENTITY: {} }));
        }
        self.providers().find(|(key, _)| key == wanted).map(|(_, provider)| provider.clone())
    }

    /// Returns the `EncryptionConfiguration` that has this layout.
    ///
    /// # Errors
    /// Fails if a key is missing, which a node had at the time of the plan.
    pub fn config(&self, layout: &KeyLayout) -> Result<Json, Diagnostic> {
        let mut entries = Vec::new();
        for entry in &layout.0 {
            let providers =
                entry.keys.iter().map(|key| self.provider(key).ok_or_else(|| gone(key)));
            let providers: Vec<Json> = providers.collect::<Result<_, _>>()?;
            entries.push(json!({ "resources": entry.resources, "providers": providers }));
        }
        Ok(json!({ "apiVersion": API_VERSION, "kind": KIND, "resources": entries }))
    }

    /// Like [`EncryptionKeyring::config`], as the text of the file.
    pub fn file(&self, layout: &KeyLayout) -> Result<Zeroizing<String>, Diagnostic> {
        Ok(yaml::document(&self.config(layout)?).into())
    }

    pub fn seal(&self, env: &dyn Env) -> Result<String, Diagnostic> {
        let text = Zeroizing::new(json!(self).to_string());
        env.seal(text.as_bytes()).map_err(|error| *error)
    }

    /// Returns an empty keyring if nothing is `sealed`.
    pub fn unseal(sealed: Option<String>, env: &dyn Env) -> Result<EncryptionKeyring, Diagnostic> {
        sealed.map_or_else(|| Ok(EncryptionKeyring::default()), |sealed| unseal_json(&sealed, env))
    }
}

fn gone(key: &EncryptionKey) -> Diagnostic {
    let detail = format!("No node has the encryption key {key} any more. No key was changed.");
    let help = help!("Run `{}` again.", Quorate::Apply.scope(Scope::SameRun));
    Diagnostic::external("Plan is stale", detail).help(help)
}
