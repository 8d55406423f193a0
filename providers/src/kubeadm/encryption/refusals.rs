//! What the operator is told about a change of the keys, each time with the next step.

use quorate_engine::diag::Diagnostic;

use super::rules::{KeyObjection, KeyObstacle, Situation};
use crate::kubeadm::spec::encryption_config::layout::{EncryptionKey, KeyLayout};
use crate::kubeadm::spec::encryption_config::source::KeySource;

impl KeyObjection {
    fn cause(&self) -> String {
        let resource = self.resource.escape_debug();
        match &self.reason {
            KeyObstacle::InUse => format!("{resource} in etcd still use it"),
            KeyObstacle::UsageUnknown(why) => {
                format!("{resource} in etcd may still use it, and {why}")
            }
            KeyObstacle::Rebuild => format!("the restored {resource} may use it"),
            KeyObstacle::WrittenBy(node) => {
                format!("the API server of {node} still writes with it")
            }
            KeyObstacle::UnreadableFor(node) => {
                format!("the API server of {node} cannot read it yet")
            }
            KeyObstacle::Unsettled(node) => {
                format!("the last change of {node} is not in effect yet")
            }
            KeyObstacle::Unread(node) => format!("the keys of {node} were not read"),
        }
    }

    fn next_step(&self) -> String {
        match &self.reason {
            KeyObstacle::InUse => {
                format!("Rewrite them, and apply again:\n  {}", rewrite(&self.resource))
            }
            KeyObstacle::UsageUnknown(_) => {
                "Keep the key until etcd is available again.".to_owned()
            }
            KeyObstacle::Rebuild => "The next apply removes it, unless it is in use.".to_owned(),
            KeyObstacle::WrittenBy(_) => format!(
                "Once an apply has put another key before it, rewrite the values:\n  {}",
                rewrite(&self.resource)
            ),
            KeyObstacle::UnreadableFor(_) | KeyObstacle::Unsettled(_) | KeyObstacle::Unread(_) => {
                "First finish an apply with the previous keys, and then change them.".to_owned()
            }
        }
    }

    /// Refuses to let the key encrypt.
    pub fn early_writer(&self, source: &KeySource, situation: &Situation) -> Diagnostic {
        let key = &self.key;
        let detail = format!("{key} cannot be first: {}. Nothing was changed.", self.cause());
        let error = Diagnostic::error("Encryption key is not on all nodes yet", detail);
        let KeyObstacle::UnreadableFor(node) = &self.reason else {
            return error.help(self.next_step());
        };
        let layout = situation.nodes.get(node).and_then(|node| node.layout.as_ref());
        let Some(current) = layout.map(|layout| layout.writer(&self.resource)) else {
            return error.help(self.next_step());
        };
        let first = match source {
            KeySource::Names(names) => {
                let mut list = vec![current.short_name()];
                list.extend(
                    names.iter().map(String::as_str).filter(|name| *name != current.short_name()),
                );
                format!("encryption_keys = {list:?}")
            }
            KeySource::File(_) => format!("the unchanged {current} before the new key"),
        };
        error.help(format!("First apply with {first}. Then put {:?} first.", key.short_name()))
    }

    /// Refuses to remove the key.
    pub fn early_removal(&self) -> Diagnostic {
        let detail =
            format!("{} cannot be removed: {}. Nothing was changed.", self.key, self.cause());
        Diagnostic::error("Encryption key is still needed", detail).help(self.next_step())
    }

    /// Warns that the key stays although it is not declared.
    pub fn retained(&self) -> Diagnostic {
        let detail = format!("{} is not declared, but {}.", self.key, self.cause());
        Diagnostic::warning("Encryption key stays installed", detail).help(self.next_step())
    }
}

/// Reminds of the values that keep their key when another one starts to encrypt.
pub(crate) fn rewrites(situation: &Situation, after: &KeyLayout) -> Vec<Diagnostic> {
    let mut warnings = Vec::new();
    for resource in after.resources() {
        let loaded = situation.nodes.values().filter(|node| node.is_loaded);
        let mut writers = loaded.filter_map(|node| Some(node.layout.as_ref()?.writer(resource)));
        let Some(previous) = writers.find(|key| !key.is_same(&after.writer(resource))) else {
            continue;
        };
        let detail = format!(
            "The {} in etcd stay {} until they are written again.",
            resource.escape_debug(),
            stored_with(&previous)
        );
        let help = format!("After the apply, run:\n  {}", rewrite(resource));
        warnings.push(Diagnostic::warning("Stored values are not rewritten", detail).help(help));
    }
    warnings
}

fn stored_with(key: &EncryptionKey) -> String {
    if key.is_identity() { "in plaintext".to_owned() } else { format!("encrypted with {key}") }
}

/// Returns the command that stores all values of a resource with the first key.
fn rewrite(resource: &str) -> String {
    // The name may come from a host, and the operator pastes the command.
    let is_plain =
        resource.chars().all(|letter| letter.is_ascii_alphanumeric() || ".-".contains(letter));
    let resource = if is_plain { resource } else { "RESOURCE" };
    format!("kubectl get {resource} -A -o json | kubectl replace -f -")
}
