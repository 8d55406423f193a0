//! Decides which keys the nodes get: the declared ones, and those that must not leave yet.
//!
//! Every accepted change is safe in any order of the nodes, and so after any interruption or
//! rollback. That is why a single node also needs two applies to switch to a new key.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::installed::NodeKeys;
use super::usage::UsedKey;
use crate::attrs::typed::stored_as_json;
use crate::kubeadm::spec::encryption_config::keyring::GENERATED_PROVIDER;
use crate::kubeadm::spec::encryption_config::layout::{
    EncryptionKey, IDENTITY, KeyLayout, LayoutEntry, SECRETS, is_wildcard,
};

/// The keys of a cluster whose configuration declares them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ManagedKeys {
    pub declared: KeyLayout,
    /// What each node gets: the declared keys, and those that are still needed.
    pub installed: KeyLayout,
    /// All keys that the cluster has ever had, which its backups need.
    pub sealed: KeyLayout,
}

stored_as_json!(ManagedKeys);

/// What is known about the keys of a cluster.
pub(crate) struct Situation {
    /// The last decision.
    pub recorded: Option<ManagedKeys>,
    /// The keys that were captured before any were declared.
    pub captured: KeyLayout,
    /// The API servers that were read, by the name of their node.
    pub nodes: BTreeMap<String, NodeKeys>,
    /// A node that may have an API server, and was not read.
    pub unread: Option<String>,
    /// True if the control plane is rebuilt. No node can read etcd yet.
    pub is_rebuild: bool,
    /// True if an interrupted `kubeadm init` may have used a key that is not sealed yet.
    pub is_resumed: bool,
}

/// Why a key cannot leave, or cannot encrypt. Most variants name a node.
#[derive(Debug, PartialEq)]
pub(crate) enum KeyObstacle {
    InUse,
    /// etcd could not be read, for this reason.
    UsageUnknown(String),
    Rebuild,
    WrittenBy(String),
    UnreadableFor(String),
    Unsettled(String),
    Unread(String),
}

/// A key of a resource to which one of the two rules applies.
#[derive(Debug)]
pub(crate) struct KeyObjection {
    pub resource: String,
    pub key: EncryptionKey,
    pub reason: KeyObstacle,
}

impl Situation {
    /// Returns the layout for `encryption_keys`. A name keeps its key, even after a removal. A new
    /// name has no fingerprint yet.
    pub fn resolve(&self, names: &[String]) -> KeyLayout {
        let known = self.known();
        let mut sources: Vec<&KeyLayout> = self.installed().into_iter().collect();
        // At any other time, a compromised node could choose the secret of the next key.
        if self.recorded.is_none() || self.is_resumed {
            sources.extend(self.layouts());
        }
        sources.push(&known);
        let mut keys = Vec::new();
        for name in names {
            let mut existing = sources.iter().flat_map(|layout| layout.keys());
            keys.push(match existing.find(|key| key.short_name() == name) {
                _ if name == IDENTITY => EncryptionKey::identity(),
                Some(key) => key.clone(),
                None => EncryptionKey {
                    name: format!("{GENERATED_PROVIDER}:{name}"),
                    fingerprint: None,
                },
            });
        }
        let mut layout = KeyLayout(vec![LayoutEntry { resources: vec![SECRETS.to_owned()], keys }]);
        // Secrets from before the encryption stay readable, also those in a backup.
        layout.add_reader(SECRETS, &EncryptionKey::identity());
        layout
    }

    /// Applies the first rule: returns a key that would start to encrypt too early.
    pub fn early_writer(&self, declared: &KeyLayout) -> Option<KeyObjection> {
        for resource in self.resources(declared) {
            let key = declared.writer(&resource);
            // Any node may write with it by now. One that lacks it is being repaired.
            if self.installed().is_some_and(|layout| layout.writer(&resource).is_same(&key)) {
                continue;
            }
            if self.is_proven_in_use(&resource, &key) {
                continue;
            }
            let lacks_key = |node: &NodeKeys| {
                !node.layout.as_ref().is_some_and(|layout| layout.reads(&resource, &key))
            };
            let reason = self.node_that(lacks_key).map(KeyObstacle::UnreadableFor);
            if let Some(reason) = reason.or_else(|| self.doubt_about_nodes()) {
                return Some(KeyObjection { resource, key, reason });
            }
        }
        None
    }

    /// Applies the second rule. Also returns the keys that stay although they are not `declared`.
    pub fn decide(&self, declared: KeyLayout) -> (ManagedKeys, Vec<KeyObjection>) {
        let known = self.known();
        let mut installed = declared.clone();
        let mut retained = Vec::new();
        for resource in self.resources(&declared) {
            let on_hosts = self.installed().into_iter().chain(self.layouts());
            let on_hosts: Vec<EncryptionKey> =
                on_hosts.flat_map(|layout| layout.readers(&resource)).collect();
            for key in on_hosts.iter().chain(&known.readers(&resource)) {
                if installed.reads(&resource, key) {
                    continue;
                }
                let reason = if on_hosts.contains(key) {
                    self.reason_to_stay(&resource, key)
                } else {
                    self.reason_to_return(&resource, key)
                };
                if let Some(reason) = reason {
                    installed.add_reader(&resource, key);
                    retained.push(KeyObjection {
                        resource: resource.clone(),
                        key: key.clone(),
                        reason,
                    });
                }
            }
        }
        let sealed = installed.clone().with_readers(&known, |_| true);
        (ManagedKeys { declared, installed, sealed }, retained)
    }

    fn reason_to_stay(&self, resource: &str, key: &EncryptionKey) -> Option<KeyObstacle> {
        if self.is_rebuild {
            return Some(KeyObstacle::Rebuild);
        }
        // Otherwise the key's removal has begun, or it was added by hand and may be invalid. It
        // then stays only for an API server that proves it.
        let is_expected = self.installed().unwrap_or(&self.captured).reads(resource, key);
        let writes = |node: &NodeKeys| {
            let layout = node.layout.as_ref();
            let is_first = layout.is_some_and(|layout| layout.writer(resource).is_same(key));
            is_first && (is_expected || (node.is_ready && node.is_loaded))
        };
        // It could encrypt another value at any moment.
        if let Some(name) = self.node_that(writes) {
            return Some(KeyObstacle::WrittenBy(name));
        }
        match self.may_be_in_use(resource, key) {
            Ok(true) => Some(KeyObstacle::InUse),
            Err(why) => Some(KeyObstacle::UsageUnknown(why)),
            Ok(false) if is_expected => self.doubt_about_nodes(),
            Ok(false) => None,
        }
    }

    /// A restore can bring back values whose key has left the hosts.
    fn reason_to_return(&self, resource: &str, key: &EncryptionKey) -> Option<KeyObstacle> {
        // The plugin of a KMS provider may be gone, and the API server would wait for it.
        if self.is_rebuild && (key.has_secret() || key.is_identity()) {
            return Some(KeyObstacle::Rebuild);
        }
        self.is_proven_in_use(resource, key).then_some(KeyObstacle::InUse)
    }

    fn is_proven_in_use(&self, resource: &str, key: &EncryptionKey) -> bool {
        // The values that are read for a wildcard always include plaintext.
        if is_wildcard(resource) && key.is_identity() {
            return false;
        }
        !key.is_unknown() && self.may_be_in_use(resource, key) == Ok(true)
    }

    /// Asks the nodes that have the key, because the others can compare only its name.
    fn may_be_in_use(&self, resource: &str, key: &EncryptionKey) -> Result<bool, String> {
        let mut by_secret = None;
        let mut by_name = None;
        let mut failure = "no node has an API server".to_owned();
        for node in self.nodes.values() {
            let in_use: Vec<&UsedKey> = match &node.usage {
                Some(Ok(all)) => all.iter().filter(|used| used.resource == resource).collect(),
                Some(Err(why)) => {
                    failure.clone_from(why);
                    continue;
                }
                None => continue,
            };
            if node.layout.as_ref().is_some_and(|layout| layout.has(key)) {
                *by_secret.get_or_insert(false) |= in_use.iter().any(|used| used.key.is_same(key));
            } else {
                let unidentified = EncryptionKey { fingerprint: None, ..key.clone() };
                *by_name.get_or_insert(false) |= in_use.iter().any(|used| used.key == unidentified);
            }
        }
        by_secret.or(by_name).ok_or(failure)
    }

    /// Returns a node whose API server may have other keys than it appears to have.
    fn doubt_about_nodes(&self) -> Option<KeyObstacle> {
        let unsettled = self.node_that(|node| !node.is_settled()).map(KeyObstacle::Unsettled);
        unsettled.or_else(|| self.unread.clone().map(KeyObstacle::Unread))
    }

    fn node_that(&self, is_meant: impl Fn(&NodeKeys) -> bool) -> Option<String> {
        self.nodes.iter().find(|(_, node)| is_meant(node)).map(|(name, _)| name.clone())
    }

    fn installed(&self) -> Option<&KeyLayout> {
        self.recorded.as_ref().map(|recorded| &recorded.installed)
    }

    fn layouts(&self) -> impl Iterator<Item = &KeyLayout> {
        self.nodes.values().filter_map(|node| node.layout.as_ref())
    }

    /// Returns the keys whose secrets the state has.
    pub fn known(&self) -> KeyLayout {
        self.recorded.as_ref().map_or(&self.captured, |recorded| &recorded.sealed).clone()
    }

    fn resources(&self, declared: &KeyLayout) -> BTreeSet<String> {
        let known = self.known();
        let layouts = [declared, &known].into_iter().chain(self.layouts());
        layouts.flat_map(KeyLayout::resources).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `a'` is another secret under the name `a`, and `a?` an unknown one.
    fn key(word: &str) -> EncryptionKey {
        if word == IDENTITY {
            return EncryptionKey::identity();
        }
        let fingerprint = (!word.ends_with('?')).then(|| word.to_owned());
        EncryptionKey { name: format!("aescbc:{}", &word[..1]), fingerprint }
    }

    fn layout(words: &str) -> KeyLayout {
        let keys = words.split(' ').map(key).collect();
        KeyLayout(vec![LayoutEntry { resources: vec![SECRETS.to_owned()], keys }])
    }

    /// The state has the keys `a`, `b` and `c`. Without `used`, etcd is down.
    fn situation(recorded: &str, on_node: &str, used: Option<&str>) -> Situation {
        let used_key = |word| UsedKey { resource: SECRETS.to_owned(), key: key(word) };
        let usage = used.map(|words| words.split_whitespace().map(used_key).collect());
        let node = NodeKeys::serving(layout(on_node), usage.ok_or_else(|| "down".to_owned()));
        let installed = layout(recorded);
        Situation {
            recorded: Some(ManagedKeys {
                declared: installed.clone(),
                installed,
                sealed: layout("a b c"),
            }),
            captured: KeyLayout::default(),
            nodes: [("cp0".to_owned(), node)].into(),
            unread: None,
            is_rebuild: false,
            is_resumed: false,
        }
    }

    #[test]
    fn key_stays_or_returns_while_a_value_may_need_it() {
        for (recorded, on_node, used, expected) in [
            ("b a", "b a", Some("b"), "b"),
            ("b a", "b a", Some("b a"), "b a"),
            ("b a", "b a", None, "b a"),
            ("b a", "a b", Some(""), "b a"),
            ("b identity", "b identity", Some("identity"), "b identity"),
            ("b", "b", Some("c?"), "b c"),
            ("b", "b", None, "b"),
            ("b", "b b'", Some("b"), "b"),
            ("b", "b b'", Some("b'"), "b b'"),
        ] {
            let (keys, _) = situation(recorded, on_node, used).decide(layout("b"));
            assert_eq!(keys.installed, layout(expected), "{recorded}, {on_node}, {used:?}");
            assert!(keys.sealed.has(&key("a")) && keys.sealed.has(&key("c")));
        }
    }

    #[test]
    fn key_encrypts_only_once_every_api_server_has_loaded_it() {
        let reason = |situation: &Situation, declared| {
            situation.early_writer(&layout(declared)).map(|objection| objection.reason)
        };
        let mut loaded = situation("a b", "a b", None);
        assert_eq!(reason(&loaded, "b a"), None);
        for declared in ["c a", "b' a", "identity a"] {
            assert_eq!(reason(&loaded, declared), Some(KeyObstacle::UnreadableFor("cp0".into())));
        }
        loaded.unread = Some("cp1".into());
        assert_eq!(reason(&loaded, "b a"), Some(KeyObstacle::Unread("cp1".into())));
        assert_eq!(reason(&loaded, "a b c"), None);
        loaded.nodes.values_mut().for_each(|node| node.is_loaded = false);
        assert_eq!(reason(&loaded, "b a"), Some(KeyObstacle::Unsettled("cp0".into())));
    }

    #[test]
    fn resource_that_is_no_longer_listed_keeps_its_key() {
        let (keys, _) =
            situation("identity a", "identity a", Some("a")).decide(KeyLayout::default());
        assert_eq!(keys.installed, layout("identity a"));
    }

    #[test]
    fn node_cannot_choose_the_secret_of_a_new_name() {
        let resolved = situation("a", "a d", None).resolve(&["c".into(), "d".into()]);
        let keys: Vec<&EncryptionKey> = resolved.keys().collect();
        assert_eq!(*keys[0], key("c"));
        assert!(keys[1].is_unknown());
    }
}
