//! Gives a running node the encryption configuration that its `kubeadm_cluster` has decided on.

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::{Env, Refusal};
use quorate_engine::value::Value;
use quorate_engine::world::{Op, Step};

use super::NodeAttrs;
use crate::attrs;
use crate::attrs::typed::Names;
use crate::kubeadm::observe::condition::RunningNode;
use crate::kubeadm::resource::cluster::encryption::{EncryptionAttrs, file_for, is_declared};
use crate::kubeadm::spec::declared::{Declared, DeclaredAttrs};
use crate::kubeadm::spec::declared_file::secret;

/// A write of the encryption configuration.
#[derive(PartialEq)]
pub(crate) struct KeyInstallation {
    pub path: String,
    /// False if the file has these keys already.
    pub is_change: bool,
    /// True if a rollback may bring back the previous file. After a repair, or if that file could
    /// not read what the new one writes, it would break the API server.
    pub is_reversible: bool,
}

impl KeyInstallation {
    /// Returns `None` unless the `wanted` settings declare keys.
    pub fn of(
        config: &Value,
        running: &RunningNode,
        recorded: &Declared,
        wanted: &Declared,
    ) -> Option<KeyInstallation> {
        let path = wanted.managed_encryption_file()?;
        let cluster = EncryptionAttrs::of(cluster_of(config));
        let next = cluster.planned_keys().or_else(|| cluster.managed_keys())?.installed;
        let is_in_use = running.encryption_file.as_ref() == Some(&path);
        let current = if is_in_use { running.encryption_keys.as_ref() } else { None };
        let is_repair = recorded.encryption == wanted.encryption;
        Some(KeyInstallation {
            path,
            is_change: current != Some(&next),
            is_reversible: !is_repair && current.is_some_and(|keys| keys.reads_writes_of(&next)),
        })
    }
}

pub(super) fn cluster_of(config: &Value) -> &Value {
    config.attr(Names::<NodeAttrs>::cluster).unwrap_or(&Value::NULL)
}

/// Returns what [`fill`] decrypts. It is unknown if the same run seals it.
pub(crate) fn sealed_keys(config: &Value) -> Option<Value> {
    cluster_of(config).attr(Names::<EncryptionAttrs>::sealed_encryption_keys).cloned()
}

pub(crate) fn check(config: &Value) -> Result<(), Refusal> {
    if is_declared(config) && cluster_of(config).is_null() {
        let detail = "A node with encryption keys requires `cluster`.".to_owned();
        return Err(attrs::invalid(Names::<NodeAttrs>::cluster, detail));
    }
    Ok(())
}

/// Refuses to turn encryption on with a file that the operator has put on the hosts. Its first key
/// would encrypt before the other API servers have it.
pub(crate) fn check_not_undeclared(
    running: &RunningNode,
    recorded: &Declared,
    wanted: &Declared,
) -> Result<(), Refusal> {
    let was_on = running.encryption_file.is_some() || recorded.encryption_file().is_some();
    if was_on || wanted.encryption.is_some() {
        return Ok(());
    }
    let Some(path) = wanted.encryption_file() else { return Ok(()) };
    let detail = format!(
        "The API servers would start to use {path}, whose keys Quorate cannot check. Nothing was \
         changed."
    );
    let help = "Set encryption_keys = [\"identity\", \"key1\"], or put that file into `files` as a \
                sensitive value.";
    let error = Diagnostic::error("Encryption keys are not declared", detail).help(help);
    Err(Refusal::of(Names::<DeclaredAttrs>::cluster_configuration, error))
}

/// Gives the write of a [`KeyInstallation`] its content.
pub(crate) fn fill(steps: &mut [Step], config: &Value, env: &dyn Env) -> Result<(), Refusal> {
    let Some((own, text)) = file_for(steps, cluster_of(config), env)? else { return Ok(()) };
    for step in steps {
        if let Op::WriteFile { path, content, .. } = &mut step.op
            && *path == own
        {
            *content = secret(&text);
        }
    }
    Ok(())
}
