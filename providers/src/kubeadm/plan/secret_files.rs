//! Deletes the encryption configuration and the sensitive `files` from a control plane node that
//! leaves. With a snapshot, which may be on the same disk, they give every Secret.
//!
//! A file that was edited by hand may have the only copy of a key. So a file is deleted only if the
//! state has its content or its keys.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::diag::Diagnostic;
use quorate_engine::digest::sha256_hex;
use quorate_engine::provider::SecretDigest;
use quorate_engine::provider::machines::ObjectChange;
use quorate_engine::world::{Host, Look, Query, Reply, Step, WantContent};
use serde::{Deserialize, Serialize};

use crate::attrs::typed::Names;
use crate::host::files;
use crate::kube_formats::encryption::Encryption;
use crate::kubeadm::resource::cluster::{Captured, encryption};
use crate::kubeadm::spec::declared::{Declared, DeclaredAttrs};
use crate::kubeadm::spec::encryption_config::layout::KeyLayout;
use crate::kubeadm::spec::keys::encryption_destination;
use crate::kubeadm::spec::node_host::NodeHost;

/// The files with secrets that the control plane nodes of a cluster have, by path.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct SecretFiles(BTreeMap<String, StoredCopy>);

/// How to tell that the state has what is in a file.
#[derive(Clone, Serialize, Deserialize)]
enum StoredCopy {
    /// It is an encryption configuration, and the state has these keys.
    Keys(KeyLayout),
    /// Its content is declared as sensitive.
    Declared(SecretDigest),
    /// Its content is captured, and has this SHA-256.
    Captured(String),
}

impl SecretFiles {
    /// Returns those of a `kubeadm_cluster`, as the state has it.
    pub fn of(cluster: &ObjectChange<'_>) -> SecretFiles {
        let mut found = BTreeMap::new();
        let Some(recorded) = cluster.before else { return SecretFiles(found) };
        let Ok(declared) = Declared::of(recorded) else { return SecretFiles(found) };
        for (names, digest) in &cluster.secrets {
            if let [attribute, path] = names
                && **attribute == *Names::<DeclaredAttrs>::control_plane_files
            {
                found.insert(path.to_string(), StoredCopy::Declared((*digest).clone()));
            }
        }
        let captured = Captured::of(recorded).summary();
        for path in &declared.captured_files {
            let digest = captured.as_ref().and_then(|captured| captured.files.get(path));
            found.insert(path.clone(), StoredCopy::Captured(digest.cloned().unwrap_or_default()));
        }
        // A compromised node chooses a captured path, so that counts only if a join would write it.
        let captured_path = Captured::of(recorded).encryption_file();
        let captured_path = captured_path.map(|path| encryption_destination(&path, None));
        if let Some(path) = declared.encryption_file().or(captured_path) {
            found.insert(path, StoredCopy::Keys(encryption::known(recorded)));
        }
        SecretFiles(found)
    }

    /// Returns the paths of the files on a host that have something which the state lacks, or that
    /// could not be read.
    pub async fn find_irreplaceable(&self, look: &dyn Look, host: &Host) -> BTreeSet<String> {
        let mut irreplaceable = BTreeSet::new();
        for (path, copy) in &self.0 {
            let query = Query::File { path: path.clone(), content: WantContent::Always };
            let is_replaceable = match look.ask(host, vec![query]).await.as_deref() {
                Ok([Reply::Absent]) => true,
                Ok([Reply::File(file)]) => {
                    let text = file.content.as_deref().and_then(|bytes| str::from_utf8(bytes).ok());
                    text.is_some_and(|text| copy.has(path, text))
                }
                _ => false,
            };
            if !is_replaceable {
                irreplaceable.insert(path.clone());
            }
        }
        irreplaceable
    }

    /// Returns the steps that delete the files, except for the `kept` ones.
    pub fn removals(&self, host: &Host, kept: &BTreeSet<String>) -> Vec<Step> {
        let paths = self.0.keys().filter(|path| !kept.contains(*path));
        paths.map(|path| files::remove(host, path)).collect()
    }
}

impl StoredCopy {
    fn has(&self, path: &str, text: &str) -> bool {
        match self {
            StoredCopy::Keys(known) => {
                let config = Encryption::parse(path.to_owned(), text).config;
                // A typo makes the file unreadable, and does not take the keys out of it.
                config.is_object()
                    && KeyLayout::of(&config).keys().all(|key| !key.has_secret() || known.has(key))
            }
            StoredCopy::Declared(digest) => digest.matches_text(text),
            StoredCopy::Captured(digest) => *digest == sha256_hex(text.as_bytes()),
        }
    }
}

/// Names the files that stay on a node which leaves, if there are any.
pub(super) fn kept_warning(node: &NodeHost, kept: &BTreeSet<String>) -> Option<Diagnostic> {
    if kept.is_empty() {
        return None;
    }
    let list: String = kept.iter().map(|path| format!("\n  - {path}")).collect();
    let detail = format!(
        "These files stay on {}, because the state is not known to have their content or their \
         keys:{list}",
        node.name
    );
    let help = "Copy what you still need from them. Then delete them, before you give the machine \
                or its disk to anyone else.";
    Some(Diagnostic::warning("Secrets stay on a removed node", detail).help(help))
}
