//! What a refresh records about a node, as attributes of its `kubeadm_node`.

use std::collections::BTreeMap;

use super::effect::SettingsEffect;
use super::health::{NodePart, NodeSigns, NodeState, Parts, probes};
use super::trust::NodeTrust;
use crate::attrs::typed::record;
use crate::kubeadm::commands::binaries;
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::encryption_config::layout::KeyLayout;

record! {
    /// What a node has that the configuration does not declare, and the versions that it has
    /// finished upgrading to. A worker has only `kubelet_version` and `cgroup_driver`.
    /// `expire_at` is the Unix time at which the first of kubeadm's certificates expires, apart
    /// from those that last as long as their CA.
    /// `listeners` has the address and port of each component, by name. `emulating` has the release
    /// of each component that only emulates `version`, and is `None` if none does.
    pub(crate) struct RunningNode {
        version: Option<String>,
        kubelet_version: Option<String>,
        encryption_file: Option<String>,
        encryption_keys: Option<KeyLayout>,
        cgroup_driver: Option<String>,
        expire_at: Option<i64>,
        listeners: BTreeMap<String, String>,
        emulating: Option<BTreeMap<String, String>>,
    }
}

record! {
    /// What a refresh has found out about changing a node.
    ///
    /// - `is_unready`: its API server is not ready.
    /// - `excused`: the names of the parts of its health that are not known to work.
    /// - `is_stopped`: it has no manifest for its API server.
    /// - `etcd_servers`: the value of that flag in its API server's manifest.
    /// - `lacks_ca_key`: kubeadm cannot sign certificates on it.
    /// - `unfinished`: the names of the programs that an interrupted run was changing.
    /// - `upgrade`: how far an upgrade has come.
    /// - `installed`: the digests of its files at the paths of Quorate's binaries and unit.
    /// - `rejection`: kubeadm's error about the configured settings.
    /// - `obstacle`: why kubeadm must not regenerate its files.
    /// - `effect`: what would keep the settings from taking effect.
    /// - `trust`: its CAs, once they are rotated.
    pub(crate) struct NodeCondition {
        is_unready: bool,
        excused: Vec<String>,
        is_stopped: bool,
        etcd_servers: Option<String>,
        lacks_ca_key: bool,
        unfinished: Vec<String>,
        upgrade: UpgradeProgress,
        installed: Option<binaries::FileDigests>,
        rejection: Option<String>,
        obstacle: Option<String>,
        effect: SettingsEffect,
        trust: Option<NodeTrust>,
    }
}

impl RunningNode {
    /// Returns where a component listens. One without a manifest has its default.
    pub fn listener(&self, component: Component) -> String {
        let current = self.listeners.get(component.name()).cloned();
        current.unwrap_or_else(|| probes::listener(component, |_| None))
    }
}

impl NodeCondition {
    /// A node on which a refresh has found nothing.
    pub const HEALTHY: NodeCondition = NodeCondition {
        is_unready: false,
        excused: Vec::new(),
        is_stopped: false,
        etcd_servers: None,
        lacks_ca_key: false,
        unfinished: Vec::new(),
        upgrade: UpgradeProgress::NONE,
        installed: None,
        rejection: None,
        obstacle: None,
        effect: SettingsEffect::FULL,
        trust: None,
    };

    /// Returns the parts of its health that are not known to work.
    pub fn failing(&self) -> Parts {
        self.excused.iter().filter_map(|name| NodePart::named(name)).collect()
    }

    pub fn state(&self, is_set_up: bool) -> NodeState {
        let signs = NodeSigns {
            is_set_up,
            is_stopped: self.is_stopped,
            is_half_changed: !self.unfinished.is_empty(),
            is_upgrading_components: self.upgrade.is_unfinished,
            is_upgrading_kubelet: self.upgrade.is_kubelet_unfinished,
            failing: self.failing(),
        };
        signs.state()
    }
}

record! {
    /// What a refresh has found out about an upgrade. `NodeVersions` describes the fields.
    pub(crate) struct UpgradeProgress {
        config_map: Option<String>,
        addons: Option<String>,
        is_unfinished: bool,
        is_kubelet_unfinished: bool,
        committed_to: Option<String>,
        unemulated: Option<String>,
    }
}

impl UpgradeProgress {
    /// Nothing points to an upgrade.
    pub const NONE: UpgradeProgress = UpgradeProgress {
        config_map: None,
        addons: None,
        is_unfinished: false,
        is_kubelet_unfinished: false,
        committed_to: None,
        unemulated: None,
    };
}
