//! The static pods of a control plane node. (kubernetes.io: "Implementation details" of kubeadm)

use serde::{Deserialize, Serialize};

use super::node::DIR;

/// A control plane component.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Component {
    ApiServer,
    ControllerManager,
    Scheduler,
}

impl Component {
    pub const ALL: [Component; 3] =
        [Component::ApiServer, Component::ControllerManager, Component::Scheduler];

    /// Returns the name of its executable, its container and its manifest.
    pub fn name(self) -> &'static str {
        match self {
            Component::ApiServer => "kube-apiserver",
            Component::ControllerManager => "kube-controller-manager",
            Component::Scheduler => "kube-scheduler",
        }
    }

    /// Returns its section of the `ClusterConfiguration`.
    pub fn section(self) -> &'static str {
        match self {
            Component::ApiServer => "apiServer",
            Component::ControllerManager => "controllerManager",
            Component::Scheduler => "scheduler",
        }
    }

    /// Returns its name in `kubeadm init phase control-plane`.
    pub fn phase(self) -> &'static str {
        match self {
            Component::ApiServer => "apiserver",
            Component::ControllerManager => "controller-manager",
            Component::Scheduler => "scheduler",
        }
    }

    /// Returns the default of its `--secure-port`.
    pub fn default_port(self) -> u16 {
        match self {
            Component::ApiServer => 6443,
            Component::ControllerManager => 10257,
            Component::Scheduler => 10259,
        }
    }

    /// Returns the path of its manifest.
    pub fn manifest(self) -> String {
        format!("{DIR}/manifests/{}.yaml", self.name())
    }
}
