//! What `skip_phases` means for each of kubeadm's commands.
//!
//! The input names phases of `kubeadm init`, which also rebuilds a cluster. A join and an upgrade
//! have phases of their own, and would otherwise do what the cluster was created without.

use quorate_engine::value::Value;

use self::Procedure::{Join, UpgradeApply, UpgradeNode};
use crate::kubeadm::spec::declared::DeclaredAttrs;

/// A command of kubeadm for a cluster that exists.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Procedure {
    /// `kubeadm join`.
    Join,
    /// `kubeadm upgrade apply`. It puts the new version into the ConfigMaps, and can run again, on
    /// any node.
    UpgradeApply,
    /// `kubeadm upgrade node`. It takes the version from the ConfigMaps.
    UpgradeNode,
}

/// The phases of `kubeadm init` that other commands have too, under the same name.
/// (kubernetes.io: "kubeadm join phase", "kubeadm upgrade phase")
const SHARED_PHASES: [(&str, &[Procedure]); 5] = [
    ("preflight", &[Join, UpgradeApply, UpgradeNode]),
    ("bootstrap-token", &[UpgradeApply]),
    ("addon", &[UpgradeApply, UpgradeNode]),
    ("addon/coredns", &[UpgradeApply, UpgradeNode]),
    ("addon/kube-proxy", &[UpgradeApply, UpgradeNode]),
];

/// The `skip_phases` of a cluster.
pub(crate) struct SkippedPhases(Vec<String>);

impl SkippedPhases {
    /// Reads a `kubeadm_cluster`.
    pub fn of(cluster: &Value) -> SkippedPhases {
        SkippedPhases(DeclaredAttrs::of(cluster).skip_phases().unwrap_or_default())
    }

    /// Returns the phases that a command skips.
    pub fn in_procedure(&self, procedure: Procedure) -> Vec<&'static str> {
        let own = SHARED_PHASES.into_iter().filter(|(_, of)| of.contains(&procedure));
        own.map(|(phase, _)| phase).filter(|phase| self.has(phase)).collect()
    }

    /// Returns true if the cluster is without one of kubeadm's add-ons, such as `coredns`.
    pub fn skips_addon(&self, name: &str) -> bool {
        self.has("addon") || self.has(&format!("addon/{name}"))
    }

    fn has(&self, phase: &str) -> bool {
        self.0.iter().any(|skipped| skipped == phase)
    }
}
