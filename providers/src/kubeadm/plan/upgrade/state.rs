//! How far an upgrade has come, and whether it can be given up.
//!
//! The advice after a failure and the summary of the next plan both come from here, so that they
//! cannot contradict each other.

use quorate_engine::provider::machines::{PartUpgrade, UpgradeState, UpgradedPart};
use quorate_engine::value::Value;

use crate::kubeadm::resource::node_config::versions::{KubeletMove, NodeVersions, WantedVersions};
use crate::kubeadm::spec::kubelet_version::pinned_version;
use crate::kubeadm::spec::version::is_behind;

/// Returns the state of the upgrade of all `nodes` to the version `to`.
pub(super) fn of(nodes: &[&NodeVersions], to: &str) -> UpgradeState {
    if !nodes.iter().any(|node| node.has_begun(to)) {
        let is_soaking = nodes.iter().any(|node| node.is_soaking());
        return if is_soaking { UpgradeState::Soaking } else { UpgradeState::New };
    }
    match version_to_return_to(nodes, to) {
        Some(old) => UpgradeState::Withdrawable { old_version: old.to_owned() },
        None => UpgradeState::Irreversible,
    }
}

/// Describes what the kubelet of a refreshed `kubeadm_node` gets, if anything. `of_cluster` is the
/// state of the cluster's own upgrade.
pub(crate) fn of_kubelet(
    node: &Value,
    wanted: &WantedVersions,
    of_cluster: &UpgradeState,
) -> Option<PartUpgrade> {
    let versions = NodeVersions::of(node)?;
    // A pool that catches up with a control plane which is done can be held back again.
    let catches_up = pinned_version(node).is_some() && *of_cluster == UpgradeState::Irreversible;
    let state = match versions.kubelet_move(wanted)? {
        KubeletMove::Back => UpgradeState::PoolReturns,
        KubeletMove::Forward if wanted.pinned.is_some() || catches_up => UpgradeState::PoolAdvances,
        KubeletMove::Forward => of_cluster.clone(),
    };
    let to = wanted.kubelet().to_owned();
    Some(PartUpgrade { part: UpgradedPart::Kubelet, from: versions.kubelet?, to, state })
}

/// Returns the old version, unless a control plane node shows that the version `to` has run.
pub(super) fn version_to_return_to<'n>(nodes: &[&'n NodeVersions], to: &str) -> Option<&'n str> {
    let mut old = None;
    for node in nodes {
        // A worker has no say in this.
        let Some(components) = node.components.as_deref() else { continue };
        if !is_behind(Some(components), to) {
            return None;
        }
        // The end of a soak period is recorded before kubeadm runs, and refuses every rollback.
        if node.is_soaking() {
            return None;
        }
        // kubeadm writes the ConfigMap once the components of its first node have started.
        if node.unemulated.is_some() || node.config_map.as_deref() == Some(to) {
            return None;
        }
        old.get_or_insert(components);
    }
    old
}
