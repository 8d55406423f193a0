//! What a plan does to each node, and what it leaves for later.
//!
//! The planner knows this, and says it once. A summary that inferred it from the objects and their
//! steps would miss whatever is declared and has no step.

use serde::{Deserialize, Serialize};

use super::PartUpgrade;
use crate::addr::InstanceAddr;
use crate::world::ReleaseSwitch;

/// A node that a plan changes, or would change if nothing were in the way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// The name of its Kubernetes cluster.
    pub cluster: String,
    /// Its role.
    pub role: NodeRole,
    /// The name of the node.
    pub name: String,
    /// Its changes.
    pub changes: Vec<ReportedChange>,
}

/// The role of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeRole {
    /// It runs an API server.
    ControlPlane,
    /// It runs only pods.
    Worker,
}

/// One change of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedChange {
    /// What the configuration asks for.
    pub action: NodeAction,
    /// Whether this plan does it.
    pub status: ChangeStatus,
}

/// What happens to a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeAction {
    /// `kubeadm init` creates a new cluster on it.
    Create,
    /// `kubeadm init` sets up a lost control plane on it again.
    Rebuild,
    /// It becomes a node.
    Add,
    /// It was a node, and its machine has lost that.
    Rejoin,
    /// It takes the place of a node with another machine, name or role.
    Replace {
        /// The name of that node.
        previous: String,
    },
    /// It leaves a cluster that stays.
    Remove {
        /// False if its machine is lost, or keeps its files.
        is_cleaned: bool,
    },
    /// It goes with its whole cluster.
    Destroy,
    /// It leaves the state, and keeps running.
    StopManaging,
    /// It gets other settings, files, certificates or taints, or a repair.
    Reconfigure,
    /// These programs restart.
    Restart(Vec<String>),
    /// A part of it gets another version.
    Upgrade(PartUpgrade),
    /// Its components enter a soak period, or are rolled back from one.
    SwitchRelease(ReleaseSwitch),
    /// Nothing is known about what it needs, because it was not compared with the configuration.
    Unknown,
}

/// Whether a plan makes a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeStatus {
    /// It does.
    Planned,
    /// It finishes what an earlier run has begun.
    Resumed,
    /// It leaves the change to a later plan.
    Waiting(WaitReason),
}

/// Why a change waits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum WaitReason {
    /// The node's host is unreachable or excluded.
    HostMissing,
    /// The node has no manifest for its API server, and a restart would start that.
    Stopped,
    /// The plan repairs this worker, with steps for the version that it has.
    Repair,
    /// No node is upgraded, because of this obstacle.
    UpgradeBlocked(UpgradeObstacle),
}

/// What keeps a plan from upgrading any node of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum UpgradeObstacle {
    /// The host of this control plane node is unreachable or excluded.
    NodeMissing(String),
    /// This control plane node has yet to join.
    NodeNotJoined(String),
    /// This control plane node has no manifest for its API server.
    NodeStopped(String),
    /// This control plane node is outside the scope of the plan.
    NodeLeftOut(String),
    /// The change of this object comes first.
    OtherChange(InstanceAddr),
    /// The settings of a node at the new version are not known.
    UnknownSettings {
        /// The node's object.
        object: InstanceAddr,
        /// The cause, as a clause.
        why: String,
    },
}

impl ChangeStatus {
    /// Returns the status of a change that a plan makes.
    pub fn resumed_if(is_unfinished: bool) -> ChangeStatus {
        if is_unfinished { ChangeStatus::Resumed } else { ChangeStatus::Planned }
    }
}

impl NodeReport {
    /// Returns what the plan does to the node, without what waits.
    pub fn actions(&self) -> impl Iterator<Item = &NodeAction> {
        let made = |change: &&ReportedChange| !matches!(change.status, ChangeStatus::Waiting(_));
        self.changes.iter().filter(made).map(|change| &change.action)
    }

    /// Returns why its other changes wait.
    pub fn wait_reasons(&self) -> impl Iterator<Item = &WaitReason> {
        self.changes.iter().filter_map(|change| match &change.status {
            ChangeStatus::Waiting(reason) => Some(reason),
            ChangeStatus::Planned | ChangeStatus::Resumed => None,
        })
    }
}

impl WaitReason {
    /// Says in a sentence that the `nodes` wait, and why.
    pub fn describe(&self, nodes: &str) -> String {
        match self {
            WaitReason::HostMissing => format!("This plan has not read {nodes}."),
            WaitReason::Stopped => format!(
                "This plan does not change {nodes}, because a node without a manifest for its API \
                 server counts as stopped on purpose. Put the manifest back, and apply."
            ),
            WaitReason::Repair => {
                format!("This plan repairs {nodes}, whose kubelet keeps its version for now.")
            }
            WaitReason::UpgradeBlocked(obstacle) => {
                format!("This plan upgrades no node, because {}.", obstacle.describe())
            }
        }
    }
}

impl UpgradeObstacle {
    fn describe(&self) -> String {
        match self {
            UpgradeObstacle::NodeMissing(name) => format!("{name} is unreachable or excluded"),
            UpgradeObstacle::NodeNotJoined(name) => format!("{name} has yet to join"),
            UpgradeObstacle::NodeStopped(name) => {
                format!("{name} has no manifest for its API server")
            }
            UpgradeObstacle::NodeLeftOut(name) => format!("{name} is left out of this plan"),
            UpgradeObstacle::OtherChange(object) => format!("the change of {object} comes first"),
            UpgradeObstacle::UnknownSettings { object, why } => {
                format!("{object} cannot be upgraded: {why}")
            }
        }
    }
}
