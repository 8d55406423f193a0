//! Whether a control plane can use the data that another version of Kubernetes has written.

use quorate_engine::diag::Diagnostic;

use crate::kube_formats::version::KubernetesVersion;
use crate::kubeadm::resource::node_config::version_checks::parse;

/// Compares the version in a snapshot with that of the `target` control plane, and returns a
/// warning unless they are known to be the same.
///
/// # Errors
/// Fails if the target's minor version is lower. Nothing less certain may block a recovery.
pub fn check(
    snapshot: Option<&str>,
    target: Option<KubernetesVersion>,
) -> Result<Option<Diagnostic>, Diagnostic> {
    let Some(snapshot) = parse(snapshot) else {
        let detail = "The ConfigMap kubeadm-config cannot be read from the snapshot.";
        return Ok(Some(unknown("Kubernetes version of the snapshot is unknown", detail.into())));
    };
    let Some(target) = target else {
        let detail = format!("The snapshot is from Kubernetes {snapshot}.");
        return Ok(Some(unknown("Version of the control plane is unknown", detail)));
    };
    if snapshot == target {
        return Ok(None);
    }
    let versions = format!(
        "The snapshot is from Kubernetes {snapshot}, but the control plane would run {target}"
    );
    if target.minor() < snapshot.minor() {
        let detail = format!("{versions}, which may be unable to read its objects.");
        let help = format!(
            "Restore a snapshot from before the upgrade, or set `kubernetes_version = \
             \"{snapshot}\"` and reinstall any control plane node that is left."
        );
        let error = Diagnostic::error("Snapshot is from a later Kubernetes release", detail);
        return Err(error.help(help));
    }
    let detail =
        format!("{versions}. Add-ons such as kube-proxy return to the snapshot's version.");
    let help = format!(
        "For the same version, reinstall all nodes and set `kubernetes_version = \"{snapshot}\"` \
         before the restore."
    );
    Ok(Some(Diagnostic::warning("Snapshot is from another Kubernetes version", detail).help(help)))
}

fn unknown(summary: &'static str, detail: String) -> Diagnostic {
    let help = "Check that the control plane's minor version is not below that of the snapshot.";
    Diagnostic::warning(summary, detail).help(help)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lower_minor_version_is_refused() {
        for (snapshot, target, expected) in [
            (Some("v1.34.3"), Some("1.34.3"), "accepted"),
            (Some("v1.34.3"), Some("1.34.1"), "warned"),
            (Some("v1.34.3"), Some("1.37.0"), "warned"),
            (Some("v1.34.3"), None, "warned"),
            (Some("stable"), Some("1.34.3"), "warned"),
            (None, Some("1.34.3"), "warned"),
            (Some("v1.34.0"), Some("1.33.9"), "refused"),
        ] {
            let outcome = match check(snapshot, parse(target)) {
                Ok(None) => "accepted",
                Ok(Some(_)) => "warned",
                Err(_) => "refused",
            };
            assert_eq!(outcome, expected, "{snapshot:?} on {target:?}");
        }
    }
}
