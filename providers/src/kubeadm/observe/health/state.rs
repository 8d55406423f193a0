//! The one state that a node is in. Plans, `status` and the check of a saved plan all take it from
//! [`NodeSigns::state`].

use serde::{Deserialize, Serialize};

use super::{NodeHealth, Parts};
use crate::tables::in_words;

in_words! {
    /// The state of a node. If several apply, it is the first.
    #[derive(Serialize, Deserialize)]
    pub enum NodeState {
        /// lost
        ///
        /// Its host is unreachable or excluded, so nothing is known about it.
        Lost,
        /// returned
        ///
        /// It was removed while it was lost, and its host responds again.
        Returned,
        /// empty
        ///
        /// kubeadm has not set it up, or has not finished.
        Empty,
        /// stopped
        ///
        /// A restore or the operator has moved the manifest of its API server away.
        Stopped,
        /// half changed
        ///
        /// It has the backups of a change of its settings, certificates or binaries.
        HalfChanged,
        /// half upgraded (components)
        UpgradingComponents,
        /// half upgraded (kubelet)
        UpgradingKubelet,
        /// broken
        ///
        /// One of its own parts is not known to work.
        Broken,
        /// serving
        Serving,
    }
}

/// What decides the state of a node whose host responds.
pub(crate) struct NodeSigns {
    pub is_set_up: bool,
    /// True for a control plane node without a manifest for its API server.
    pub is_stopped: bool,
    pub is_half_changed: bool,
    pub is_upgrading_components: bool,
    pub is_upgrading_kubelet: bool,
    /// The parts that are not known to work.
    pub failing: Parts,
}

impl NodeSigns {
    pub fn state(&self) -> NodeState {
        if !self.is_set_up {
            NodeState::Empty
        } else if self.is_stopped {
            NodeState::Stopped
        } else if self.is_half_changed {
            NodeState::HalfChanged
        } else if self.is_upgrading_components {
            NodeState::UpgradingComponents
        } else if self.is_upgrading_kubelet {
            NodeState::UpgradingKubelet
        } else if self.failing.iter().any(|part| !part.is_shared()) {
            NodeState::Broken
        } else {
            NodeState::Serving
        }
    }
}

impl NodeState {
    /// Returns the state of a node from its report, or from the lack of one. The role comes from
    /// the configuration, because a worker's own word is not trusted.
    pub fn of(health: Option<&NodeHealth>, is_control_plane: bool) -> NodeState {
        let Some(health) = health else { return NodeState::Lost };
        let unfinished = &health.unfinished;
        let is_upgrading_components = is_control_plane && unfinished.components_from.is_some();
        // kubeadm moves a manifest away before it places the next one.
        let has_api_server = health.api_server.is_some() || is_upgrading_components;
        let signs = NodeSigns {
            is_set_up: health.name.is_some() && !health.is_initializing,
            is_stopped: is_control_plane && !has_api_server,
            is_half_changed: !unfinished.programs.is_empty(),
            is_upgrading_components,
            is_upgrading_kubelet: unfinished.kubelet_from.is_some(),
            failing: health.excused(),
        };
        signs.state()
    }

    /// Describes a state that a change has left behind, such as `half upgraded`.
    pub fn unfinished_change(self) -> Option<&'static str> {
        match self {
            NodeState::HalfChanged => Some("half changed"),
            NodeState::UpgradingComponents | NodeState::UpgradingKubelet => Some("half upgraded"),
            NodeState::Lost
            | NodeState::Returned
            | NodeState::Empty
            | NodeState::Stopped
            | NodeState::Broken
            | NodeState::Serving => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubeadm::observe::health::state::NodeState::*;
    use crate::kubeadm::observe::health::{NodePart, PartReadiness};

    fn fail(health: &mut NodeHealth, part: NodePart) {
        health.parts.insert(part, PartReadiness::NotReady("it is down".to_owned()).into());
    }

    fn begin_upgrade(health: &mut NodeHealth) {
        health.unfinished.components_from = Some("1.34.3".to_owned());
    }

    #[test]
    fn report_decides_the_state_of_a_control_plane_node_and_of_a_worker() {
        type Change = fn(&mut NodeHealth);
        let cases: [(&[Change], NodeState, NodeState); 11] = [
            (&[], Serving, Serving),
            (&[|health| fail(health, NodePart::Endpoint)], Serving, Serving),
            (&[|health| fail(health, NodePart::Kubelet)], Broken, Broken),
            (&[|health| health.name = None], Empty, Empty),
            (&[|health| health.is_initializing = true], Empty, Empty),
            (&[|health| health.api_server = None], Stopped, Serving),
            (&[begin_upgrade], UpgradingComponents, Serving),
            (&[begin_upgrade, |health| health.api_server = None], UpgradingComponents, Serving),
            (
                &[begin_upgrade, |health| fail(health, NodePart::Kubelet)],
                UpgradingComponents,
                Broken,
            ),
            (
                &[|health| health.unfinished.kubelet_from = Some("1.34.3".to_owned())],
                UpgradingKubelet,
                UpgradingKubelet,
            ),
            (
                &[begin_upgrade, |health| health.unfinished.programs.push("kubelet".to_owned())],
                HalfChanged,
                HalfChanged,
            ),
        ];
        for (changes, of_control_plane, of_worker) in cases {
            let mut health = NodeHealth {
                name: Some("node".to_owned()),
                api_server: Some(PartReadiness::Ready),
                ..NodeHealth::default()
            };
            changes.iter().for_each(|change| change(&mut health));
            assert_eq!(NodeState::of(Some(&health), true), of_control_plane, "{health:?}");
            assert_eq!(NodeState::of(Some(&health), false), of_worker, "{health:?}");
        }
        assert_eq!(NodeState::of(None, true), Lost);
    }
}
