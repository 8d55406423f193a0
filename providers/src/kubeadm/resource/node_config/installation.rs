//! Gives a node Quorate's binaries of the version that it already runs. That moves it from
//! packages, installs another build, or repairs a file. Another version is an upgrade.

use quorate_engine::diag::Diagnostic;
use quorate_engine::digest::sha256_hex;
use quorate_engine::provider::PlanRequest;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Op, Step};

use super::NodeAttrs;
use super::versions::WantedVersions;
use crate::host::facts::Facts;
use crate::kubeadm::commands::backup::Backups;
use crate::kubeadm::commands::binaries::{self, Binary, FileDigests, UNIT_FILES};
use crate::kubeadm::observe::condition::{NodeCondition, RunningNode};
use crate::kubeadm::observe::reading::KUBELET;

/// Returns the version to install on a node, if it lacks any of its [`binaries::installed_files`].
pub(crate) fn needed(
    request: &PlanRequest<'_>,
    running: &RunningNode,
    condition: &NodeCondition,
) -> Option<String> {
    let versions = WantedVersions::of(request.proposed)?;
    let version = versions.kubelet().to_owned();
    let wanted = declared_digests(request.proposed)?;
    // A half-upgraded node counts as having its old version, and has backups of its own.
    if condition.upgrade.is_unfinished || condition.upgrade.is_kubelet_unfinished {
        return None;
    }
    // A kubelet must not get ahead of its API server.
    if running.version.as_ref().is_some_and(|components| *components != version) {
        return None;
    }
    // A damaged binary cannot tell its version.
    let recorded = || Some(WantedVersions::of(request.prior?)?.kubelet().to_owned());
    if running.kubelet_version.clone().or_else(recorded)? != version {
        return None;
    }
    // An interrupted run may have written all files, but not reloaded systemd.
    if condition.unfinished.iter().any(|program| program == KUBELET) {
        return Some(version);
    }
    // An offline plan has only the state.
    let installed = condition.installed.clone().or_else(|| declared_digests(request.prior?));
    let Some(installed) = installed else { return Some(version) };
    // A worker that stays behind has the kubeadm and the kubectl that it has last needed.
    let paths =
        if versions.is_held() { binaries::kubelet_files() } else { binaries::installed_files() };
    paths.iter().any(|path| installed.get(path) != wanted.get(path)).then_some(version)
}

/// Returns the digests that an object gives the [`binaries::installed_files`], or `None` if it
/// manages none.
fn declared_digests(object: &Value) -> Option<FileDigests> {
    let checksums = NodeAttrs::of(object).binary_checksums()?;
    let mut digests = FileDigests::new();
    for binary in Binary::ALL {
        digests.insert(binary.active(), checksums.get(binary.name())?.clone());
    }
    for (path, text) in UNIT_FILES {
        digests.insert(path.to_owned(), sha256_hex(text.as_bytes()));
    }
    Some(digests)
}

/// Warns if a drop-in overrides Quorate's, so that the declared version does not reach the kubelet.
pub(crate) fn override_warning(
    request: &PlanRequest<'_>,
    condition: &NodeCondition,
) -> Option<Diagnostic> {
    let node = NodeAttrs::of(request.proposed);
    let version = WantedVersions::of(request.proposed)?.kubelet().to_owned();
    let installed = condition.installed.as_ref()?;
    if UNIT_FILES.iter().any(|(path, _)| !installed.contains_key(*path)) {
        return None;
    }
    let started = Facts::about(request.config)?.kubelet_path?;
    let active = Binary::Kubelet.active();
    if started == active {
        return None;
    }
    let detail = format!(
        "A drop-in on {} starts {started:?}, which need not be Kubernetes {version}.",
        node.node_name()?
    );
    let help = format!(
        "Find it with `systemctl cat kubelet`, and make it start {active}. Then run `systemctl \
         daemon-reload` and `systemctl restart kubelet`."
    );
    Some(Diagnostic::warning("Node does not run Quorate's kubelet", detail).help(help))
}

/// Backs up the [`binaries::installed_files`]. A node with packages has none, which a resumed run
/// must still know.
pub(crate) fn back_up(host: &Host) -> Vec<Step> {
    binaries::installed_files()
        .iter()
        .map(|path| Backups::OF_NODE_CHANGE.keep(host, path))
        .collect()
}

/// Restores the [`binaries::installed_files`], for the next start of the kubelet.
pub(crate) fn restore(host: &Host) -> Vec<Step> {
    let mut steps: Vec<Step> = binaries::installed_files()
        .iter()
        .map(|path| Backups::OF_NODE_CHANGE.restore(host, path))
        .collect();
    steps.push(Step::on(host, Op::DaemonReload));
    steps
}
