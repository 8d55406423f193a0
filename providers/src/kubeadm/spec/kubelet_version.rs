//! The release at which a pool holds its kubelets. (kubernetes.io: "Version Skew Policy")
//!
//! Only the kubelet stays behind. kubeadm must match the cluster, and supports older kubelets, so a
//! worker gets the cluster's kubeadm whenever it is about to run one.

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Refusal;
use quorate_engine::value::Value;

use super::version::{MAX_KUBELET_LAG, release_of};
use crate::attrs;
use crate::attrs::typed::{Names, attributes};
use crate::kube_formats::version::KubernetesVersion;

attributes! {
    /// The version of one kubelet.
    pub(crate) struct KubeletVersionAttrs {
        /// The release of a worker's kubelet, whose binaries must be staged. It defaults to the
        /// Kubernetes version, and may be older. A kubelet that is newer is downgraded.
        optional kubelet_version: Option<String> = None,
    }
}

/// Returns the `kubelet_version` of an object, without a `v`.
pub(crate) fn pinned_version(object: &Value) -> Option<String> {
    Some(KubeletVersionAttrs::of(object).kubelet_version()?.trim_start_matches('v').to_owned())
}

/// Refuses a `pinned` release that Kubernetes does not support beside the `cluster` version.
pub(crate) fn check(pinned: &str, cluster: &str) -> Result<(), Refusal> {
    let attribute = Names::<KubeletVersionAttrs>::kubelet_version;
    let kubelet: KubernetesVersion =
        pinned.parse().map_err(|error| attrs::unusable(attribute, &error))?;
    let cluster = release_of(cluster)?;
    let oldest = cluster.minor().saturating_sub(MAX_KUBELET_LAG);
    let (detail, help) = if kubelet.is_ahead_of(cluster) {
        (
            format!("`kubelet_version` is {kubelet}, which is newer than the cluster's {cluster}."),
            "Upgrade the control plane first, or remove `kubelet_version` from the pool."
                .to_owned(),
        )
    } else if kubelet.minor() < oldest {
        (
            format!(
                "`kubelet_version` is {kubelet}, but Kubernetes {cluster} supports no kubelet \
                 before 1.{oldest}."
            ),
            format!(
                "Set `kubelet_version` to 1.{oldest} or later. If you are upgrading Kubernetes, \
                 apply that first."
            ),
        )
    } else {
        return Ok(());
    };
    let error = Diagnostic::error("Kubernetes version skew is not supported", detail);
    Err(Refusal::of(attribute, error.help(help)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pool_may_lag_by_three_minor_versions_and_never_lead() {
        for (pinned, is_supported) in [
            ("1.31.9", false),
            ("1.32.0", true),
            ("1.35.2", true),
            ("1.35.3", false),
            ("1.36.0", false),
            ("latest", false),
        ] {
            assert_eq!(check(pinned, "1.35.2").is_ok(), is_supported, "{pinned}");
        }
    }
}
