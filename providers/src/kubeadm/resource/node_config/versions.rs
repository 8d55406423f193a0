//! The versions of a node. A node only notices that it is behind: `kubeadm/plan/upgrade` sees all
//! nodes, and has the steps.

use std::collections::BTreeMap;

use quorate_engine::plan::ScheduledObject;
use quorate_engine::value::Value;
use quorate_engine::world::{NodeEffect, Step};

use super::NodeAttrs;
use super::soak::starts_emulation;
use crate::kube_formats::version::KubernetesVersion;
use crate::kubeadm::observe::condition::NodeCondition;
use crate::kubeadm::spec::emulation::Emulation;
use crate::kubeadm::spec::kubelet_version::pinned_version;
use crate::kubeadm::spec::version::{is_behind, release_of};

/// The versions of a node, such as `1.34.3`. A part that is half upgraded has its old version.
pub(crate) struct NodeVersions {
    /// The version of its control plane components. `None` for a worker.
    pub components: Option<String>,
    pub kubelet: Option<String>,
    /// The version in the ConfigMap `kubeadm-config`, if the node has read it.
    pub config_map: Option<String>,
    /// The version of kubeadm's add-ons, if the node has read it.
    pub addons: Option<String>,
    /// True if the upgrade of its components has begun, and has not finished.
    pub is_unfinished: bool,
    /// The same for its kubelet.
    pub is_kubelet_unfinished: bool,
    /// The release of each component that only emulates the version in `components`, by name.
    pub emulating: BTreeMap<String, String>,
    /// The release for which the soak period has ended, until this node has that release.
    pub committed_to: Option<String>,
    /// Says, as a clause, what shows that a later minor version has run without emulation.
    pub unemulated: Option<String>,
}

/// The release that a control plane is upgraded to.
#[derive(Clone, Copy)]
pub(crate) enum UpgradeGoal {
    /// Everything gets it.
    Complete(KubernetesVersion),
    /// Only the components get it, and emulate the previous one.
    Soak(KubernetesVersion),
}

impl UpgradeGoal {
    /// Reads a `kubeadm_cluster` or a `kubeadm_node`.
    pub fn of(object: &Value) -> Option<UpgradeGoal> {
        match Emulation::declared(object) {
            Some(emulation) => release_of(&emulation.release).ok().map(UpgradeGoal::Soak),
            None => release_of(&wanted_version(object)?).ok().map(UpgradeGoal::Complete),
        }
    }

    pub fn release(self) -> KubernetesVersion {
        let (UpgradeGoal::Complete(release) | UpgradeGoal::Soak(release)) = self;
        release
    }
}

impl NodeVersions {
    /// Reads a `kubeadm_node`. Returns `None` unless kubeadm has set it up.
    pub fn of(object: &Value) -> Option<NodeVersions> {
        let node = NodeAttrs::of(object);
        let running = node.running()?;
        let upgrade = node.condition().unwrap_or(NodeCondition::HEALTHY).upgrade;
        Some(NodeVersions {
            components: running.version,
            kubelet: running.kubelet_version,
            config_map: upgrade.config_map,
            addons: upgrade.addons,
            is_unfinished: upgrade.is_unfinished,
            is_kubelet_unfinished: upgrade.is_kubelet_unfinished,
            emulating: running.emulating.unwrap_or_default(),
            committed_to: upgrade.committed_to,
            unemulated: upgrade.unemulated,
        })
    }

    /// Returns true for a control plane node that has anything of the `wanted` version.
    pub fn has_begun(&self, wanted: &str) -> bool {
        self.is_unfinished || self.is_committed_to(wanted)
    }

    fn is_committed_to(&self, wanted: &str) -> bool {
        self.committed_to.is_some()
            || self.components.as_deref() == Some(wanted)
            || self.config_map.as_deref() == Some(wanted)
    }

    /// Returns true for a control plane node that has taken a step toward a `goal`.
    pub fn is_underway(&self, goal: UpgradeGoal) -> bool {
        match goal {
            UpgradeGoal::Complete(release) => self.has_begun(&release.to_string()),
            UpgradeGoal::Soak(_) => self.is_soaking(),
        }
    }

    /// Like [`NodeVersions::is_underway`], but not for an attempt that has ended before the new
    /// release could store anything.
    fn may_have_run(&self, goal: UpgradeGoal) -> bool {
        match goal {
            UpgradeGoal::Complete(release) => {
                let has_new_manifest = self.is_unfinished && self.unemulated.is_some();
                has_new_manifest || self.is_committed_to(&release.to_string())
            }
            UpgradeGoal::Soak(_) => self.is_soaking(),
        }
    }

    /// Returns true from the start of a soak period until the node has the new release, or the old.
    pub fn is_soaking(&self) -> bool {
        !self.emulating.is_empty() || self.committed_to.is_some()
    }

    /// Returns true if anything has yet to reach its `wanted` version.
    pub fn need_upgrade(&self, wanted: &WantedVersions) -> bool {
        let mut parts = [&self.components, &self.addons].into_iter();
        parts.any(|version| is_behind(version.as_deref(), &wanted.kubernetes))
            || self.kubelet_move(wanted).is_some()
    }

    /// Returns `None` if the kubelet stays as it is.
    pub fn kubelet_move(&self, wanted: &WantedVersions) -> Option<KubeletMove> {
        let current = self.kubelet.as_deref()?;
        if is_behind(Some(current), wanted.kubelet()) {
            return Some(KubeletMove::Forward);
        }
        // Only a pool takes a kubelet back. Any other one that is ahead gets a warning.
        if wanted.pinned.is_some() && is_behind(Some(wanted.kubelet()), current) {
            return Some(KubeletMove::Back);
        }
        // The worker was on its way to another release, which may have run, and which is no longer
        // wanted.
        let is_worker = self.components.is_none();
        if is_worker && self.is_kubelet_unfinished && current == wanted.kubelet() {
            return Some(KubeletMove::Back);
        }
        None
    }
}

/// Where the version of a kubelet goes.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum KubeletMove {
    Forward,
    Back,
}

/// The versions that a `kubeadm_node` declares, without a `v`.
pub(crate) struct WantedVersions {
    pub kubernetes: String,
    /// The `kubelet_version` of its pool.
    pub pinned: Option<String>,
}

impl WantedVersions {
    /// Returns `None` if the operator installs Kubernetes.
    pub fn of(object: &Value) -> Option<WantedVersions> {
        Some(WantedVersions { kubernetes: wanted_version(object)?, pinned: pinned_version(object) })
    }

    pub fn kubelet(&self) -> &str {
        self.pinned.as_ref().unwrap_or(&self.kubernetes)
    }

    /// Returns true if the kubelet stays behind the cluster.
    pub fn is_held(&self) -> bool {
        self.kubelet() != self.kubernetes
    }
}

/// Returns the version that a `kubeadm_node` declares, without a `v`.
pub(crate) fn wanted_version(object: &Value) -> Option<String> {
    Some(NodeAttrs::of(object).kubernetes_version()?.trim_start_matches('v').to_owned())
}

/// Returns true if the objects of a module give its control plane the first of a new version.
/// That includes the retry of an attempt which kubeadm has refused, because it may come days later.
pub(crate) fn starts_upgrade(module: &[&ScheduledObject<'_>]) -> bool {
    let mut steps = module.iter().flat_map(|object| object.steps());
    if !steps.any(|(_, step)| upgrades_components(step) || starts_emulation(step)) {
        return false;
    }
    let has_run = |node: &ScheduledObject<'_>| {
        Some(NodeVersions::of(node.before?)?.may_have_run(UpgradeGoal::of(node.after?)?))
    };
    let mut nodes = module.iter().filter(|object| object.kind() == "kubeadm_node");
    !nodes.any(|node| has_run(node) == Some(true))
}

/// Returns true if a step has kubeadm upgrade the control plane components on its host.
pub fn upgrades_components(step: &Step) -> bool {
    step.effects.iter().any(|effect| matches!(effect, NodeEffect::UpgradeComponents(_)))
}
