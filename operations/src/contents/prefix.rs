//! Exports the current values under a prefix.

use std::collections::BTreeMap;

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use zeroize::Zeroizing;

use super::deleted::{Deletions, Recoverable};
use super::key::{KUBE_SYSTEM, REGISTRY, escaped};
use super::{OpenSnapshot, Revision};

/// The keys under a prefix.
pub struct PrefixExport {
    /// One line for each key: `"KEY" "VALUE"`, both as Go string literals without spaces. That is
    /// the syntax of `etcdctl txn`, the only command that can write any bytes unless a key exists.
    pub text: Zeroizing<String>,
    /// The number of lines.
    pub keys: usize,
    /// The number of keys that were left out because they have a lease. Written back, a lock or a
    /// registration would never expire.
    pub leased: usize,
    /// The number of Kubernetes keys that were left out. Written back, they would bypass the API
    /// server's checks, and could give two Services one cluster IP.
    pub kubernetes: usize,
    /// The deleted keys that an earlier revision has.
    pub deleted: Option<Recoverable>,
}

/// Collects a [`PrefixExport`] from revisions, oldest first.
#[derive(Default)]
pub(super) struct Selection {
    /// The current values. `None` for a key with a lease.
    values: BTreeMap<Vec<u8>, Option<Zeroizing<Vec<u8>>>>,
    deletions: Deletions,
    is_kubernetes: bool,
}

impl Selection {
    pub fn add(&mut self, prefix: &[u8], revision: Revision<'_>) {
        let Revision { key, value, has_lease, .. } = revision;
        self.is_kubernetes |= key == KUBE_SYSTEM;
        if !key.starts_with(prefix) {
            return;
        }
        if !value.is_some_and(is_kubernetes_object) {
            self.deletions.add(revision);
        }
        match value {
            None => self.values.remove(key),
            Some(_) if has_lease => self.values.insert(key.to_vec(), None),
            Some(value) => self.values.insert(key.to_vec(), Some(value.to_vec().into())),
        };
    }

    pub fn finish(self) -> PrefixExport {
        let mut export = PrefixExport {
            text: Zeroizing::default(),
            keys: 0,
            leased: 0,
            kubernetes: 0,
            deleted: None,
        };
        for (key, value) in self.values {
            let is_in_registry = self.is_kubernetes && key.starts_with(REGISTRY.as_bytes());
            if is_in_registry || value.as_ref().is_some_and(|value| is_kubernetes_object(value)) {
                export.kubernetes += 1;
                continue;
            }
            let Some(value) = value else {
                export.leased += 1;
                continue;
            };
            export.text.push_str(&format!("\"{}\" \"{}\"\n", escaped(&key), escaped(&value)));
            export.keys += 1;
        }
        // Kubernetes deletes its objects all the time, and no revision would export them.
        if export.kubernetes == 0 {
            export.deleted = self.deletions.finish();
        }
        export
    }
}

/// Recognizes the protobuf and the encrypted objects of an API server with another `--etcd-prefix`.
fn is_kubernetes_object(value: &[u8]) -> bool {
    value.starts_with(b"k8s\0") || value.starts_with(b"k8s:enc:")
}

/// Exports the keys that start with `prefix`.
///
/// # Errors
/// Fails if the file is unreadable or corrupt, or if it has no such key that can be written back.
pub fn export(snapshot: &OpenSnapshot, prefix: &[u8]) -> Result<PrefixExport, Diagnostic> {
    let mut selection = Selection::default();
    snapshot.scan(|revision| selection.add(prefix, revision))?;
    let export = selection.finish();
    if export.keys > 0 {
        return Ok(export);
    }
    let (why, help) = if let Some(deleted) = export.deleted {
        ("only deleted keys, with their earlier values,", deleted.advice())
    } else if export.kubernetes > 0 {
        (
            "only Kubernetes objects",
            help!(
                "Written back as raw keys, they would bypass the API server's checks. Export them \
                 with -namespace=NAME. Cluster-scoped objects, such as ClusterRoles, cannot be \
                 exported: apply them from their source, or restore the whole snapshot."
            ),
        )
    } else if export.leased > 0 {
        ("only keys with a lease", help!("Their clients write them again when they reconnect."))
    } else {
        (
            "no keys",
            help!("Run `{}` with this snapshot to see its prefixes.", Quorate::SnapshotShow),
        )
    };
    let detail = format!("{} has {why} under \"{}\".", snapshot.name, escaped(prefix));
    Err(Diagnostic::error("Nothing to export", detail).help(help))
}
