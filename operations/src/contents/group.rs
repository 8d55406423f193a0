//! Groups keys by Kubernetes resource and namespace, or else by prefix.

use std::collections::{BTreeSet, HashMap};

use super::key::{KUBE_SYSTEM, ObjectKey, escaped};

/// A directory with more subdirectories is one group, because they are probably IDs.
const MAX_SUBDIRECTORIES: usize = 20;

/// Keys that are counted together. The names are [`escaped`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Group {
    /// The objects of one resource in one namespace.
    Kubernetes {
        /// `None` for a cluster-scoped resource.
        namespace: Option<String>,
        /// `secrets`, or `certificates.cert-manager.io`.
        resource: String,
    },
    /// The keys in a directory such as `/app/` or `/app/users/`. Empty for keys without a slash.
    Prefix(String),
}

/// Assigns the keys of one database to their groups.
pub(super) struct Grouping<'k> {
    is_kubernetes: bool,
    /// The first subdirectories of each top-level directory, up to one more than the limit.
    subdirectories: HashMap<&'k [u8], BTreeSet<&'k [u8]>>,
}

impl<'k> Grouping<'k> {
    pub fn of<V>(keys: &'k HashMap<Box<[u8]>, V>) -> Grouping<'k> {
        let mut subdirectories: HashMap<_, BTreeSet<_>> = HashMap::new();
        for key in keys.keys() {
            let known = subdirectories.entry(directory(key, 1)).or_default();
            if known.len() <= MAX_SUBDIRECTORIES {
                known.insert(directory(key, 2));
            }
        }
        Grouping { is_kubernetes: keys.contains_key(KUBE_SYSTEM), subdirectories }
    }

    /// Returns the Kubernetes object that a key stands for, if any.
    pub fn object<'o>(&self, key: &'o [u8]) -> Option<ObjectKey<'o>> {
        if self.is_kubernetes { ObjectKey::parse(key) } else { None }
    }

    pub fn group(&self, key: &[u8]) -> Group {
        if let Some(object) = self.object(key) {
            return Group::Kubernetes {
                namespace: object.namespace.map(|namespace| escaped(namespace.as_bytes())),
                resource: escaped(object.resource().as_bytes()),
            };
        }
        let siblings = self.subdirectories.get(directory(key, 1)).map_or(0, BTreeSet::len);
        let depth = if siblings > MAX_SUBDIRECTORIES { 1 } else { 2 };
        Group::Prefix(escaped(directory(key, depth)))
    }
}

/// Returns the first `depth` directories of a key, or as many as it has, with the final slash.
fn directory(key: &[u8], depth: usize) -> &[u8] {
    // A leading slash does not end a directory.
    let slashes = key.iter().enumerate().skip(1).filter(|(_, byte)| **byte == b'/');
    let end = slashes.take(depth).last().map_or(0, |(index, _)| index + 1);
    &key[..end]
}
