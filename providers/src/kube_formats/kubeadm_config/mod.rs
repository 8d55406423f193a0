//! kubeadm configuration files for initializing a control plane with external etcd and for joining
//! nodes to it.
//!
//! The fields follow the v1beta3 and v1beta4 API references. Of the fields used here, only
//! `extraArgs` (a map, later a list) and `extraEnvs` (v1beta4) differ between versions.

mod control_plane;

pub use self::control_plane::ExternalEtcd;
pub(crate) use self::control_plane::{ENCRYPTION_VOLUME, NodeSettings, Settings};

use serde_json::Value;

use crate::kube_formats::version::KubernetesVersion;
use crate::kube_formats::yaml::{self, without_nulls};

/// An error rendering a kubeadm configuration file.
#[derive(Debug, thiserror::Error)]
pub enum KubeadmConfigError {
    /// An extra field conflicts with a field that Quorate sets.
    #[error("`{0}` is set by Quorate, and cannot be an additional field")]
    FieldTaken(String),
}

/// The `kubernetesVersion` to write.
///
/// If it is unset, every kubeadm run looks up the version online and waits ten seconds when
/// offline. Without a patch version this is unavoidable, because the `stable-` label is resolved
/// online.
pub(crate) fn kubernetes_version(version: KubernetesVersion) -> String {
    match version.patch() {
        Some(_) => format!("v{version}"),
        None => format!("stable-{version}"),
    }
}

/// Renders two YAML documents, omitting null fields from the first.
pub(crate) fn two_documents(init: Value, cluster: &Value) -> String {
    format!("{}---\n{}", yaml::document(&without_nulls(init)), yaml::document(cluster))
}
