//! The API server's `EncryptionConfiguration`. The first provider of a resource encrypts, and all
//! of them decrypt. (kubernetes.io: "Encrypting Confidential Data at Rest")

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::kube_formats::container::Container;

/// The flag of the API server that names the file.
pub(crate) const FLAG: &str = "encryption-provider-config";
pub(crate) const API_VERSION: &str = "apiserver.config.k8s.io/v1";
pub(crate) const KIND: &str = "EncryptionConfiguration";

/// An encryption configuration. It contains keys, so it cannot be printed.
#[derive(Clone, Serialize, Deserialize)]
pub struct Encryption {
    /// The path of the file on a control plane node.
    pub path: String,
    /// The parsed file. Null if it is missing or invalid.
    pub config: Json,
}

impl Encryption {
    /// Parses and validates the `text` of a file. The parser's error could quote a key.
    pub fn parse(path: String, text: &str) -> Encryption {
        Encryption { path, config: quorate_engine::yaml::read(text).unwrap_or_default() }
            .validated()
    }

    /// Keeps only the fields of an `EncryptionConfiguration`, and nothing of any other document.
    /// A node chooses the file, and Quorate copies it to new nodes.
    pub fn validated(mut self) -> Encryption {
        let has_type = self.config["apiVersion"] == API_VERSION && self.config["kind"] == KIND;
        self.config = match &self.config["resources"] {
            resources @ Json::Array(_) if has_type => {
                json!({ "apiVersion": API_VERSION, "kind": KIND, "resources": resources })
            }
            _ => Json::Null,
        };
        self
    }

    /// Returns the names of the keys as `PROVIDER:NAME`. A KMS provider has none.
    pub fn key_names(&self) -> BTreeSet<String> {
        let keys = self.providers().filter_map(Json::as_object).flatten();
        let keys =
            keys.flat_map(|(kind, settings)| items(&settings["keys"]).map(move |key| (kind, key)));
        keys.filter_map(|(kind, key)| Some(format!("{kind}:{}", key["name"].as_str()?))).collect()
    }

    /// Appends the providers of an `earlier` configuration, which then only decrypt. A name may
    /// repeat: the API server tries each key that has it. (k8s.io/apiserver: `prefixTransformers`)
    pub fn decrypt_with(&mut self, earlier: &Encryption) {
        let mut dropped = earlier.resources();
        // The API server rejects a resource that an earlier wildcard covers.
        let covers = |known: &String, name: &str| {
            let group = name.split_once('.').map_or("", |(_, group)| group);
            [name, "*.*", &format!("*.{group}")].contains(&known.as_str())
        };
        dropped.retain(|name| !self.resources().iter().any(|known| covers(known, name)));
        let Some(Json::Array(entries)) = self.config.get_mut("resources") else { return };
        let plain = |name| json!({ "resources": [name], "providers": [{ "identity": {} }] });
        entries.extend(dropped.into_iter().map(plain));
        let lists = entries.iter_mut().filter_map(|entry| entry.get_mut("providers"));
        for providers in lists.filter_map(Json::as_array_mut) {
            for provider in earlier.providers().flat_map(with_one_key) {
                if !providers.iter().flat_map(with_one_key).any(|known| known == provider) {
                    providers.push(provider);
                }
            }
        }
    }

    /// Returns a configuration at the same path that encrypts nothing.
    pub fn turned_off(&self) -> Encryption {
        let config = json!({ "apiVersion": API_VERSION, "kind": KIND, "resources": [] });
        Encryption { path: self.path.clone(), config }
    }

    /// Returns a configuration without a path that encrypts nothing, and decrypts every resource
    /// with those keys of the `sources` that have one of these `names`.
    pub fn for_reading(sources: &[Encryption], names: &BTreeSet<String>) -> Encryption {
        let with = |providers: &[Json]| Encryption {
            path: String::new(),
            config: json!({
                "apiVersion": "apiserver.config.k8s.io/v1",
                "kind": "EncryptionConfiguration",
                "resources": [{ "resources": ["*.*"], "providers": providers }],
            }),
        };
        let mut providers = vec![json!({ "identity": {} })];
        for provider in sources.iter().flat_map(Encryption::providers).flat_map(with_one_key) {
            let is_named = !with(std::slice::from_ref(&provider)).key_names().is_disjoint(names);
            if is_named && !providers.contains(&provider) {
                providers.push(provider);
            }
        }
        with(&providers)
    }

    fn resources(&self) -> Vec<String> {
        let names = items(&self.config["resources"]).flat_map(|entry| items(&entry["resources"]));
        names.filter_map(Json::as_str).map(str::to_owned).collect()
    }

    fn providers(&self) -> impl Iterator<Item = &Json> {
        items(&self.config["resources"]).flat_map(|resource| items(&resource["providers"]))
    }
}

/// Splits a provider into one for each of its keys. `identity` stays, and `kms` is dropped.
pub(crate) fn with_one_key(provider: &Json) -> impl Iterator<Item = Json> {
    let kinds = provider.as_object().into_iter().flatten();
    let keys = kinds.flat_map(|(kind, settings)| {
        items(&settings["keys"]).map(move |key| json!({ kind: { "keys": [key] } }))
    });
    keys.chain(provider.get("identity").map(|_| json!({ "identity": {} })))
}

pub(crate) fn items(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}

/// Where the host has the encryption configuration of an API server.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Mount {
    /// The path on the host.
    pub path: String,
    /// The name of the volume that contains it, if one is known to.
    pub volume: Option<String>,
}

/// Finds the encryption configuration in an API server's manifest.
pub fn mount_in(manifest: &str) -> Option<Mount> {
    mount_of(&Container::first(manifest)?)
}

/// Finds the encryption configuration of an API server. A path outside of all volumes stays as it
/// is, because taking it for no encryption could drop the keys.
pub(crate) fn mount_of(container: &Container) -> Option<Mount> {
    let inside = container.flag(FLAG).filter(|path| !path.is_empty())?;
    let volume = container.mount_of(&inside).map(|mount| mount.name.clone());
    Some(Mount { path: container.on_host(&inside).unwrap_or(inside), volume })
}

/// Returns the key of a stored value that starts with `k8s:enc:PROVIDER:VERSION:NAME:`.
pub fn key_name_in(value: &[u8]) -> Option<String> {
    let mut parts = value.strip_prefix(b"k8s:enc:")?.split(|byte| *byte == b':');
    let provider = String::from_utf8_lossy(parts.next()?);
    let name = String::from_utf8_lossy(parts.nth(1)?);
    Some(format!("{provider}:{name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(providers: &[Json]) -> Encryption {
        let config = json!({ "resources": [{ "resources": ["secrets"], "providers": providers }] });
        Encryption { path: String::new(), config }
    }

    fn aescbc(keys: &[(&str, &str)]) -> Json {
        let keys = keys.iter().map(|(name, secret)| json!({ "name": name, "secret": secret }));
        json!({ "aescbc": { "keys": keys.collect::<Vec<_>>() } })
    }

    #[test]
    fn earlier_keys_are_appended_once_even_if_their_name_was_reused() {
        let identity = json!({ "identity": {} });
        let kms = json!({ "kms": { "name": "vault" } });
        let earlier = with(&[aescbc(&[("a", "1"), ("b", "2"), ("b", "0")]), kms, identity.clone()]);
        let mut current = with(&[aescbc(&[("b", "2")])]);
        (0..2).for_each(|_| current.decrypt_with(&earlier));
        let [a, b, c] = [("b", "2"), ("a", "1"), ("b", "0")].map(|key| aescbc(&[key]));
        assert_eq!(current.config, with(&[a, b, c, identity]).config);
        assert_eq!(current.key_names().into_iter().collect::<Vec<_>>(), ["aescbc:a", "aescbc:b"]);
    }

    #[test]
    fn resource_that_is_no_longer_encrypted_is_still_decrypted() {
        let earlier = with(&[aescbc(&[("a", "1")])]);
        let mut current = earlier.turned_off();
        current.decrypt_with(&earlier);
        let expected = with(&[json!({ "identity": {} }), aescbc(&[("a", "1")])]);
        assert_eq!(current.config["resources"], expected.config["resources"]);
    }

    #[test]
    fn reader_gets_only_the_named_keys_of_all_sources() {
        let kms = json!({ "kms": { "name": "a" } });
        let node = with(&[kms, aescbc(&[("a", "1"), ("b", "2")])]);
        let state = with(&[aescbc(&[("a", "1"), ("a", "0")])]);
        let reader = Encryption::for_reading(&[node, state], &["aescbc:a".to_owned()].into());
        let expected = [json!({ "identity": {} }), aescbc(&[("a", "1")]), aescbc(&[("a", "0")])];
        assert_eq!(reader.providers().cloned().collect::<Vec<_>>(), expected);
    }

    #[test]
    fn path_follows_the_innermost_mount_and_ignores_comments() {
        let manifest = "# --encryption-provider-config=/old
spec:
  containers:
  - command: [--encryption-provider-config=/etc/enc/a.yaml]
    volumeMounts: [{name: a, mountPath: /etc}, {name: b, mountPath: /etc/enc/}, {name: a, mountPath: /etc/enc/a}]
  volumes: [{name: a, hostPath: {path: /etc}}, {name: b, hostPath: {path: /srv}}]";
        let mount = Mount { path: "/srv/a.yaml".into(), volume: Some("b".into()) };
        assert_eq!(mount_in(manifest), Some(mount));
        assert_eq!(mount_in("spec: {}"), None);
    }
}
