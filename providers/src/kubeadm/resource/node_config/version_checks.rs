//! Which changes of version Kubernetes supports. (kubernetes.io: "Version Skew Policy")

use quorate_engine::diag::Diagnostic;

use super::versions::NodeVersions;
use crate::kube_formats::version::{KubernetesVersion, minor_of};
use crate::kubeadm::spec::version::{MAX_KUBELET_LAG, release_of};

/// Refuses a `wanted` version that the node `name` cannot reach from the ones that it has.
pub(crate) fn check_node(
    name: &str,
    versions: &NodeVersions,
    wanted: &str,
) -> Result<(), Diagnostic> {
    let Ok(wanted) = release_of(wanted) else { return Ok(()) };
    let components = parse(versions.components.as_deref());
    let kubelet = parse(versions.kubelet.as_deref());
    // An older release may be unable to read what a later one has stored.
    let running = components.into_iter().chain(kubelet);
    if let Some(newest) = running.max_by_key(|version| (version.minor(), version.patch()))
        && newest.is_ahead_of(wanted)
    {
        return Err(downgrade(name, newest, wanted));
    }
    // A drained kubelet may skip a minor version, as on a worker that was off for a whole upgrade.
    components.map_or(Ok(()), |running| check_no_skip(name, running, wanted))
}

/// Warns about a worker whose kubelet is ahead of the `wanted` version. That is only its own word,
/// so it refuses nothing, and the advice does not repeat its version.
pub(crate) fn check_worker(
    name: &str,
    versions: &NodeVersions,
    wanted: &str,
) -> Option<Diagnostic> {
    let kubelet = parse(versions.kubelet.as_deref())?;
    let wanted = release_of(wanted).ok()?;
    if !kubelet.is_ahead_of(wanted) {
        return None;
    }
    let detail = format!(
        "{name} reports kubelet {kubelet}, but `kubernetes_version` is {wanted}. Quorate only \
         downgrades the kubelets of a pool that has a `kubelet_version`, so it leaves that one as \
         it is."
    );
    let help = "Reinstall the machine, or remove it from `workers`. If nobody has upgraded it, see \
                docs/compromised-worker.md.";
    Some(Diagnostic::warning("Kubelet is newer than its cluster", detail).help(help))
}

/// Parses a version that a host has reported.
pub(crate) fn parse(version: Option<&str>) -> Option<KubernetesVersion> {
    release_of(version?).ok()
}

fn downgrade(name: &str, running: KubernetesVersion, wanted: KubernetesVersion) -> Diagnostic {
    let detail = format!(
        "`kubernetes_version` is {wanted}, but {name} already has {running}. Nothing was changed."
    );
    let help = format!(
        "Set `kubernetes_version = \"{running}\"`. The only way to return to {wanted} is to \
         reinstall all nodes, and restore a snapshot from before the upgrade."
    );
    Diagnostic::error("Kubernetes cannot be downgraded", detail).help(help)
}

/// An API server is only compatible with the data and the peers of the previous minor version.
pub(crate) fn check_no_skip(
    subject: &str,
    running: KubernetesVersion,
    wanted: KubernetesVersion,
) -> Result<(), Diagnostic> {
    let next = running.minor().saturating_add(1);
    if wanted.minor() <= next {
        return Ok(());
    }
    let detail = format!(
        "`kubernetes_version` is {wanted}, but {subject} has {running}. Kubernetes is upgraded one \
         minor version at a time. Nothing was changed."
    );
    let help = format!("First set `kubernetes_version` to a release of 1.{next}, and apply.");
    Err(Diagnostic::error("Kubernetes upgrade skips a minor version", detail).help(help))
}

/// Refuses an upgrade from the `running` version to a `wanted` one that does not support one of the
/// `kubelets`, which are pairs of a node's name and version.
pub(crate) fn check_skew<'k>(
    kubelets: impl Iterator<Item = (&'k str, &'k str)>,
    running: KubernetesVersion,
    wanted: KubernetesVersion,
) -> Result<(), Diagnostic> {
    // A patch release supports the same kubelets, and a worker must not keep a security fix out.
    if running.minor() == wanted.minor() {
        return Ok(());
    }
    let supported = wanted.minor().saturating_sub(MAX_KUBELET_LAG)..=wanted.minor();
    let mut unsupported = Vec::new();
    for (name, version) in kubelets {
        if minor_of(version).is_some_and(|minor| !supported.contains(&minor)) {
            unsupported.push(format!("{name} has kubelet {version}"));
        }
    }
    if unsupported.is_empty() {
        return Ok(());
    }
    let detail = format!(
        "Kubernetes {wanted} supports kubelets from 1.{} to 1.{}, but:{}\nNothing was changed.",
        supported.start(),
        supported.end(),
        self::list(&unsupported)
    );
    let help = "First bring these nodes to the version of the control plane, or remove them. For \
                the nodes in `workers`, set `kubernetes_version` to that version and apply. For a \
                pool, raise its `kubelet_version`. If you doubt what a kubelet reports, see \
                docs/compromised-worker.md.";
    Err(Diagnostic::error("Kubernetes version skew is not supported", detail).help(help))
}

/// The most findings of one kind that a message lists.
pub(crate) const MAX_LISTED: usize = 10;

/// Formats findings as a list that follows a colon.
pub(crate) fn list(findings: &[String]) -> String {
    let listed = findings.iter().take(MAX_LISTED);
    let mut text: String = listed.map(|finding| format!("\n  - {finding}")).collect();
    if findings.len() > MAX_LISTED {
        text += &format!("\n  - and {} more", findings.len() - MAX_LISTED);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kubelet_may_lag_by_three_minor_versions_and_never_lead() {
        for (kubelet, is_supported) in [
            ("1.27.9", false),
            ("1.28.0+vendor", true),
            ("1.31.9", true),
            ("1.32.0", false),
            ("", true),
        ] {
            let check = |from: &str| {
                check_skew(
                    [("w0", kubelet)].into_iter(),
                    from.parse().unwrap(),
                    "1.31.4".parse().unwrap(),
                )
            };
            assert_eq!(check("1.30.9").is_ok(), is_supported, "{kubelet}");
            assert!(check("1.31.3").is_ok(), "{kubelet}");
        }
    }
}
