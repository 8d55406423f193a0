//! The static pods of a control plane node. (kubernetes.io: "Implementation details" of kubeadm)

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

use super::paths::DIR;

/// A control plane component.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Component {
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

    /// Returns its `extraArgs` in a `ClusterConfiguration`, each as `--name=value`.
    pub(crate) fn extra_flags(self, cluster: &Map<String, Json>) -> Vec<String> {
        let section = cluster.get(self.section()).unwrap_or(&Json::Null);
        let word = |name: &str, value: &Json| Some(format!("--{name}={}", value.as_str()?));
        match &section["extraArgs"] {
            Json::Object(map) => map.iter().filter_map(|(name, value)| word(name, value)).collect(),
            Json::Array(list) => list
                .iter()
                .filter_map(|flag| word(flag["name"].as_str()?, &flag["value"]))
                .collect(),
            _ => Vec::new(),
        }
    }
}
