//! Which keys encrypt and decrypt each resource: an encryption configuration without its secrets.

use std::collections::BTreeSet;
use std::fmt;

use quorate_engine::digest::sha256_hex;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::source::problem_of_names;
use crate::attrs::typed::stored_as_json;
use crate::kube_formats::encryption::{items, with_one_key};

/// The provider that stores plaintext. It counts as a key, because both rules apply to it.
pub(crate) const IDENTITY: &str = "identity";
/// The resource that `encryption_keys` encrypts.
pub(crate) const SECRETS: &str = "secrets";

/// Identifies a key without revealing it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EncryptionKey {
    /// `PROVIDER:NAME`, or `identity`.
    pub name: String,
    /// Tells apart keys of one name. `None` if the secret is not known, or not generated yet.
    pub fingerprint: Option<String>,
}

impl EncryptionKey {
    pub(crate) fn identity() -> EncryptionKey {
        EncryptionKey { name: IDENTITY.to_owned(), fingerprint: None }
    }

    /// Identifies one of the [`single_providers`].
    pub(crate) fn of(provider: &Json) -> Option<EncryptionKey> {
        let (kind, settings) = provider.as_object()?.iter().next()?;
        let (name, material) = match kind.as_str() {
            IDENTITY => return Some(EncryptionKey::identity()),
            "kms" => (&settings["name"], settings),
            _ => (&settings["keys"][0]["name"], &settings["keys"][0]["secret"]),
        };
        let fingerprint = Some(sha256_hex(material.to_string().as_bytes()));
        Some(EncryptionKey { name: format!("{kind}:{}", name.as_str()?), fingerprint })
    }

    /// Returns the name that `encryption_keys` uses.
    pub(crate) fn short_name(&self) -> &str {
        self.name.split_once(':').map_or(&self.name, |(_, name)| name)
    }

    pub(crate) fn is_identity(&self) -> bool {
        self.name == IDENTITY
    }

    /// Returns false for `identity`, and for a KMS provider, whose plugin has the keys.
    pub(crate) fn has_secret(&self) -> bool {
        !self.is_identity() && !self.name.starts_with("kms:")
    }

    /// Returns true if there is a secret, and it is not known.
    pub(crate) fn is_unknown(&self) -> bool {
        self.has_secret() && self.fingerprint.is_none()
    }

    /// Returns true if both read the same values. A KMS provider may change its other settings.
    pub(crate) fn is_same(&self, other: &EncryptionKey) -> bool {
        if self.has_secret() { self == other } else { self.name == other.name }
    }
}

/// A host or a value in etcd may have chosen the name.
impl fmt::Display for EncryptionKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.name.escape_debug())
    }
}

/// Resources, such as `secrets` or `*.apps`, and their keys. The first key encrypts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct LayoutEntry {
    pub resources: Vec<String>,
    pub keys: Vec<EncryptionKey>,
}

/// The keys of each resource. The default is that of an API server without encryption.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct KeyLayout(pub(crate) Vec<LayoutEntry>);

stored_as_json!(KeyLayout);

impl KeyLayout {
    /// Describes a parsed `EncryptionConfiguration`.
    pub fn of(config: &Json) -> KeyLayout {
        let mut entries = Vec::new();
        for entry in items(&config["resources"]) {
            let resources = items(&entry["resources"]).filter_map(Json::as_str);
            entries.push(LayoutEntry {
                resources: resources.map(str::to_owned).collect(),
                keys: single_providers(entry).iter().filter_map(EncryptionKey::of).collect(),
            });
        }
        KeyLayout(entries)
    }

    /// Returns the keys that read a resource. Its own entries take precedence over a wildcard.
    /// (k8s.io/apiserver: `encryptionconfig.transformerFromOverrides`)
    pub(crate) fn readers(&self, resource: &str) -> Vec<EncryptionKey> {
        for pattern in patterns_of(resource) {
            let entries = self.0.iter().filter(|entry| entry.resources.contains(&pattern));
            let keys: Vec<EncryptionKey> = entries.flat_map(|entry| entry.keys.clone()).collect();
            if !keys.is_empty() {
                return keys;
            }
        }
        vec![EncryptionKey::identity()]
    }

    /// Returns the key that encrypts a resource.
    pub fn writer(&self, resource: &str) -> EncryptionKey {
        self.readers(resource).into_iter().next().unwrap_or_else(EncryptionKey::identity)
    }

    /// Returns true if a value of the resource is readable that `key` has encrypted.
    pub fn reads(&self, resource: &str, key: &EncryptionKey) -> bool {
        self.readers(resource).iter().any(|reader| reader.is_same(key))
    }

    /// Returns true if this reads whatever an API server with the `other` layout writes.
    pub(crate) fn reads_writes_of(&self, other: &KeyLayout) -> bool {
        let mut resources = self.resources().chain(other.resources());
        resources.all(|resource| self.reads(resource, &other.writer(resource)))
    }

    /// Adds a key that only decrypts.
    pub(crate) fn add_reader(&mut self, resource: &str, key: &EncryptionKey) {
        if self.reads(resource, key) {
            return;
        }
        // The API server rejects an entry for a resource that an earlier wildcard covers.
        for pattern in patterns_of(resource) {
            let mut entries = self.0.iter_mut();
            if let Some(entry) = entries.find(|entry| entry.resources.contains(&pattern)) {
                return entry.keys.push(key.clone());
            }
        }
        let keys = vec![EncryptionKey::identity(), key.clone()];
        self.0.push(LayoutEntry { resources: vec![resource.to_owned()], keys });
    }

    /// Returns this layout with those keys of another one that are selected. They only decrypt.
    pub(crate) fn with_readers(
        mut self,
        other: &KeyLayout,
        is_selected: impl Fn(&EncryptionKey) -> bool,
    ) -> KeyLayout {
        for (resource, key) in other.pairs().filter(|(_, key)| is_selected(key)) {
            self.add_reader(resource, key);
        }
        self
    }

    pub(crate) fn resources(&self) -> impl Iterator<Item = &String> {
        self.0.iter().flat_map(|entry| &entry.resources)
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &EncryptionKey> {
        self.0.iter().flat_map(|entry| &entry.keys)
    }

    /// Returns each resource with each of its keys.
    pub(crate) fn pairs(&self) -> impl Iterator<Item = (&String, &EncryptionKey)> {
        self.0.iter().flat_map(|LayoutEntry { resources, keys }| {
            resources.iter().flat_map(move |resource| keys.iter().map(move |key| (resource, key)))
        })
    }

    pub(crate) fn has(&self, key: &EncryptionKey) -> bool {
        self.keys().any(|own| own == key)
    }

    /// Returns the names of the keys that have a secret, as `PROVIDER:NAME`.
    pub(crate) fn names(&self) -> BTreeSet<String> {
        self.keys().filter(|key| key.has_secret()).map(|key| key.name.clone()).collect()
    }

    pub(crate) fn has_kms(&self) -> bool {
        self.keys().any(|key| !key.is_identity() && !key.has_secret())
    }

    /// Returns the `encryption_keys` that stand for exactly this layout, if there are any. They
    /// cover only Secrets, and always let `identity` read.
    pub(crate) fn as_names(&self) -> Option<Vec<String>> {
        let [LayoutEntry { resources, keys }] = &self.0[..] else { return None };
        if *resources != [SECRETS] || !keys.iter().any(EncryptionKey::is_identity) {
            return None;
        }
        let mut names: Vec<String> = keys.iter().map(|key| key.short_name().to_owned()).collect();
        if names.len() > 1 {
            names.pop_if(|last| last == IDENTITY);
        }
        problem_of_names(&names).is_none().then_some(names)
    }

    /// Puts a `generated` key in the place that its name has held.
    pub(crate) fn complete(&mut self, generated: &EncryptionKey) {
        for key in self.0.iter_mut().flat_map(|entry| &mut entry.keys) {
            if key.is_unknown() && key.name == generated.name {
                *key = generated.clone();
            }
        }
    }
}

pub(crate) fn is_wildcard(resource: &str) -> bool {
    resource.starts_with("*.")
}

/// Returns what can stand for a resource in an entry, the most specific first.
fn patterns_of(resource: &str) -> [String; 3] {
    let group = resource.split_once('.').map_or("", |(_, group)| group);
    [resource.to_owned(), format!("*.{group}"), "*.*".to_owned()]
}

/// Returns the providers of an entry of the configuration, with at most one key in each.
pub(crate) fn single_providers(entry: &Json) -> Vec<Json> {
    let mut providers = Vec::new();
    for provider in items(&entry["providers"]) {
        match provider.get("kms") {
            Some(settings) => providers.push(serde_json::json!({ "kms": settings })),
            None => providers.extend(with_one_key(provider)),
        }
    }
    providers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stand_only_for_secrets_that_may_also_be_plaintext() {
        let key = |name: &str| match name {
            IDENTITY => EncryptionKey::identity(),
            _ => {
                EncryptionKey { name: format!("aescbc:{name}"), fingerprint: Some(name.to_owned()) }
            }
        };
        for (resource, keys, expected) in [
            (SECRETS, "new old identity", Some("new old")),
            (SECRETS, "identity old", Some("identity old")),
            (SECRETS, "old", None),
            ("configmaps", "old identity", None),
        ] {
            let keys = keys.split(' ').map(key).collect();
            let layout =
                KeyLayout(vec![LayoutEntry { resources: vec![resource.to_owned()], keys }]);
            let names = layout.as_names().map(|names| names.join(" "));
            assert_eq!(names.as_deref(), expected, "{layout:?}");
        }
    }
}
