//! Why an API server must not start with the encryption configuration that its host has.
//!
//! Only that host is read, so this also protects a renewal, a reboot and a cluster without a state.
//! If etcd cannot be read, there is no hazard: a restart may be what repairs the API server.

use quorate_engine::advice::{Quorate, Scope, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::world::WorldError;
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};

use super::installed::{KeysReply, KeysRequest, NodeKeys};
use super::usage::UsedKey;
use crate::kubeadm::spec::encryption_config::layout::is_wildcard;

/// An encryption configuration that breaks a rule.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Hazard {
    path: String,
    cause: HazardCause,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum HazardCause {
    /// The file lacks a key that is in use.
    Missing(UsedKey),
    /// An edit makes a key encrypt that no value uses. The other API servers may not have loaded
    /// it, and nothing on their hosts says what they have loaded.
    Unproven(UsedKey),
}

impl Hazard {
    pub async fn find(caller: &Caller) -> Result<Option<Hazard>, WorldError> {
        let reply = KeysRequest::default().answer(caller).await?;
        Ok(KeysReply::of(&reply).and_then(|reply| Hazard::of(&reply.node)))
    }

    pub fn of(node: &NodeKeys) -> Option<Hazard> {
        let path = node.path.clone()?;
        let layout = node.layout.clone().unwrap_or_default();
        let in_use = node.usage.as_ref()?.as_ref().ok()?;
        for used in in_use {
            // The values that were read for a wildcard include those of other entries.
            let is_missing = if is_wildcard(&used.resource) {
                !used.key.is_identity() && !layout.keys().any(|key| key.is_same(&used.key))
            } else {
                !layout.reads(&used.resource, &used.key)
            };
            if is_missing {
                return Some(Hazard { path, cause: HazardCause::Missing(used.clone()) });
            }
        }
        if node.is_loaded {
            return None;
        }
        for resource in in_use.iter().map(|used| &used.resource) {
            let key = layout.writer(resource);
            if !in_use.iter().any(|used| used.resource == *resource && used.key.is_same(&key)) {
                let cause = HazardCause::Unproven(UsedKey { resource: resource.clone(), key });
                return Some(Hazard { path, cause });
            }
        }
        None
    }

    /// Says what is wrong on the node `name`, as a clause.
    pub fn reason(&self, name: &str) -> String {
        let path = self.path.escape_debug();
        match &self.cause {
            HazardCause::Missing(UsedKey { resource, key }) => format!(
                "{path} on {name} lacks the key {key} with which {} are stored in etcd",
                resource.escape_debug()
            ),
            HazardCause::Unproven(UsedKey { resource, key }) => format!(
                "{path} on {name} was edited to write {} with the key {key}, which the other API \
                 servers may be unable to read",
                resource.escape_debug()
            ),
        }
    }

    /// Describes the hazard as an error.
    pub fn describe(&self, name: &str) -> Diagnostic {
        let detail = format!("{}.", self.reason(name));
        let if_declared = help!(
            "If the configuration declares the keys, `{}` repairs the file. ",
            Quorate::Apply.scope(Scope::AsWritten)
        );
        match self.cause {
            HazardCause::Missing(_) => Diagnostic::error("Encryption key is missing", detail).help(
                if_declared
                    + help!(
                        "Otherwise put the key back, with its original secret. `{}` writes all \
                         keys that the state has.",
                        Quorate::KubernetesExportKeys.with("DIR")
                    ),
            ),
            HazardCause::Unproven(_) => Diagnostic::error("Encryption key is untried", detail).help(
                if_declared
                    + "Otherwise put the previous key first again. If every API server has loaded \
                       the new key, restart one yourself, and write a value through it.",
            ),
        }
    }
}
