//! What a machine's turn means for the operator, as data for the summary.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::apps::{AppForecast, Loss};
use crate::addr::InstanceAddr;
use crate::world::ReleaseSwitch;

/// What happens to one machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disruption {
    /// The object whose change causes it, and then the files that it loads. Empty outside a plan.
    pub objects: Vec<InstanceAddr>,
    /// The name of the Kubernetes cluster, or `None` if the machine is not a node.
    pub cluster: Option<String>,
    /// The name of the node, or else of the host.
    pub name: String,
    /// The change.
    pub action: MachineAction,
    /// What happens to its pods first.
    pub drain: Drain,
    /// What the change does to the node's API server.
    pub api_server: ApiServerEffect,
    /// The control plane nodes of its cluster before the plan, each with whether it may serve.
    pub api_servers: BTreeMap<String, bool>,
    /// True if it stops an API server that no other one stands in for.
    pub is_api_down: bool,
    /// What happens to the apps on it, or `None` if that is not known or no pod stops.
    pub apps: Option<AppForecast>,
    /// What is lost with its pods, or with the node.
    pub lost: Vec<Loss>,
    /// What it overwrites after it has saved a copy, as lines for the summary.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub overwritten: Vec<String>,
}

/// The change of a machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MachineAction {
    /// These programs restart, such as `kubelet`.
    Restart(Vec<String>),
    /// A part of the node restarts with another version.
    Upgrade(PartUpgrade),
    /// Its control plane components enter the soak period of an upgrade, or are rolled back.
    SwitchRelease(ReleaseSwitch),
    /// The machine reboots.
    Reboot,
    /// The machine becomes a node of a cluster that exists.
    Join,
    /// The node leaves its cluster.
    Remove,
}

/// The upgrade of one part of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartUpgrade {
    /// What is upgraded.
    pub part: UpgradedPart,
    /// The version that it has, such as `1.33.4`.
    pub from: String,
    /// The version that it gets.
    pub to: String,
    /// How far the cluster has come toward that version before this plan.
    pub state: UpgradeState,
}

/// The parts of a node that are upgraded in separate turns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpgradedPart {
    /// The API server, the controller manager and the scheduler.
    ControlPlane,
    /// The kubelet.
    Kubelet,
}

/// How far the upgrade of a cluster has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpgradeState {
    /// No node has taken a step.
    New,
    /// The components run the new release, but only to emulate the old one.
    Soaking,
    /// A run has stopped before any node ran the new release.
    Withdrawable {
        /// The version that the configuration can declare again.
        old_version: String,
    },
    /// A node may have run the new release without emulation.
    Irreversible,
    /// A kubelet gets the later release of its pool, which can go back again.
    PoolAdvances,
    /// A kubelet goes back to the earlier release of its pool.
    PoolReturns,
}

impl UpgradeState {
    /// Returns true if an earlier run has begun what this plan does.
    pub fn has_begun(&self) -> bool {
        matches!(self, UpgradeState::Withdrawable { .. } | UpgradeState::Irreversible)
    }

    /// Returns true if the version is that of a pool, and not that of the cluster.
    pub fn is_of_pool(&self) -> bool {
        matches!(self, UpgradeState::PoolAdvances | UpgradeState::PoolReturns)
    }
}

/// What the change of a node does to its API server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ApiServerEffect {
    /// It keeps running, or the node has none.
    None,
    /// It stops, for good if the node leaves.
    Stop,
    /// The node gets its first one.
    Start,
}

/// Whether a node is drained.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Drain {
    /// Its pods keep running.
    NotNeeded,
    /// Its pods are evicted.
    Planned {
        /// Their number, unless they could not be listed.
        pods: Option<usize>,
        /// What prevents evictions at the time of the plan, each as a clause.
        blockers: Vec<String>,
    },
    /// Its pods stop without an eviction.
    Skipped(NoDrain),
}

/// Why a node is not drained although its pods stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NoDrain {
    /// Its host or its kubelet is gone, so no eviction would complete.
    Lost,
    /// Its pods would have nowhere to go, even if all other nodes were up.
    OnlySchedulable,
    /// Evictions are requests to the API.
    NoApiServer,
    /// The cluster has no Node object for it.
    NotRegistered,
}

impl fmt::Display for NoDrain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            NoDrain::Lost => "the node is lost",
            NoDrain::OnlySchedulable => "no other node is schedulable",
            NoDrain::NoApiServer => "no API server is ready",
            NoDrain::NotRegistered => "it has no Node object",
        })
    }
}

impl Disruption {
    /// Returns a change that drains nothing and loses nothing, on a machine that is not a node.
    pub fn new(name: impl Into<String>, action: MachineAction) -> Disruption {
        Disruption {
            objects: Vec::new(),
            cluster: None,
            name: name.into(),
            action,
            drain: Drain::NotNeeded,
            api_server: ApiServerEffect::None,
            api_servers: BTreeMap::new(),
            is_api_down: false,
            apps: None,
            lost: Vec::new(),
            overwritten: Vec::new(),
        }
    }

    /// Describes it in one line: `worker0 is drained (3 pods) and reboots`.
    pub fn description(&self) -> String {
        let name = &self.name;
        let action = match &self.action {
            MachineAction::Restart(programs) => format!("restarts {}", programs.join(", ")),
            MachineAction::Upgrade(PartUpgrade {
                to, state: UpgradeState::PoolReturns, ..
            }) => {
                format!("downgrades its kubelet to {to}")
            }
            MachineAction::Upgrade(PartUpgrade { part, to, .. }) => match part {
                UpgradedPart::ControlPlane => format!("upgrades its control plane to {to}"),
                UpgradedPart::Kubelet => format!("upgrades its kubelet to {to}"),
            },
            MachineAction::SwitchRelease(ReleaseSwitch {
                to, emulated: Some(emulated), ..
            }) => {
                format!("upgrades its control plane to {to}, emulating {emulated}")
            }
            MachineAction::SwitchRelease(ReleaseSwitch { to, emulated: None, .. }) => {
                format!("rolls back its control plane to {to}")
            }
            MachineAction::Reboot => "reboots".to_owned(),
            MachineAction::Join => "joins Kubernetes".to_owned(),
            MachineAction::Remove => "leaves Kubernetes".to_owned(),
        };
        match &self.drain {
            Drain::NotNeeded => format!("{name} {action}"),
            Drain::Planned { pods: None, .. } => format!("{name} is drained and {action}"),
            Drain::Planned { pods: Some(1), .. } => {
                format!("{name} is drained (1 pod) and {action}")
            }
            Drain::Planned { pods: Some(pods), .. } => {
                format!("{name} is drained ({pods} pods) and {action}")
            }
            Drain::Skipped(why) => format!("{name} {action} without a drain: {why}"),
        }
    }

    /// Returns what would keep its drain waiting.
    pub fn blockers(&self) -> &[String] {
        match &self.drain {
            Drain::Planned { blockers, .. } => blockers,
            Drain::NotNeeded | Drain::Skipped(_) => &[],
        }
    }
}
