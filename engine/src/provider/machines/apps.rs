//! What the turn of a node means for the apps on it, and for the data of their pods.

use serde::{Deserialize, Serialize};

/// What a turn does to the apps that have pods on its node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppForecast {
    /// The apps that it may leave without a ready pod.
    pub down: Vec<AppOutage>,
    /// The app that it leaves with the fewest.
    pub least_margin: Option<AppMargin>,
}

/// An app that a turn may take down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppOutage {
    /// The kind and the name of its owner, such as `Deployment default/web`.
    pub app: String,
    /// Why.
    pub cause: OutageCause,
}

/// Why an app goes down, from the gravest cause to the mildest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OutageCause {
    /// Its pods can only run on nodes that leave the cluster.
    Stranded,
    /// Its node is not drained.
    NotDrained,
    /// It has stopped an earlier drain, so this one does not wait for it.
    GivenUp,
    /// Its volumes tie its pods to the node.
    LocalVolume,
    /// Its pods select the node.
    NodeSelector,
    /// No other pod stands in for the one that is evicted.
    OneReplica,
    /// The successors of its pods may come back to the cordoned node.
    ToleratesCordon,
    /// Its disruption budget lets all its pods go.
    BudgetAllows,
    /// Its pods could not be listed.
    Uncounted,
}

/// The pods of an app during a turn. The app with the least margin sorts first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AppMargin {
    /// The fewest that stay ready.
    pub up: usize,
    /// The number that it has.
    pub total: usize,
    /// See [`AppOutage::app`].
    pub app: String,
}

/// Something that is lost with the pods of a node, or with the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "kind", content = "name")]
pub enum Loss {
    /// The data in the `emptyDir` volumes of this pod.
    EmptyDir(String),
    /// This pod, which no controller recreates.
    BarePod(String),
    /// Any of those two, because the pods could not be listed.
    UnlistedPods,
    /// This volume, which stays on a machine that is no longer a node.
    LocalVolume(String),
    /// Any of those, because the volumes could not be listed.
    UnlistedVolumes,
}
