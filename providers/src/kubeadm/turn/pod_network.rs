//! The last steps of a join and of a reboot, which prove that the node's pods have a network.
//!
//! A node is ready as soon as the pod network has left a configuration file on it. Without this
//! check, the next drain would move pods to a node on which nobody reaches them.

use std::time::Duration;

use quorate_engine::provider::WaitStatus;
use quorate_engine::world::{Reply, Step};
use serde::{Deserialize, Serialize};

use crate::host::steps;
use crate::kubeadm::api::add_ons::DaemonSet;
use crate::kubeadm::api::crossing::{Crossing, RestartIfCutOff};
use crate::kubeadm::api::drain::decode;
use crate::kubeadm::api::network::NetworkQuery;
use crate::kubeadm::api::request;
use crate::kubeadm::spec::node_host::NodeHost;

/// How long the network's pod gets before it is restarted.
const START_LIMIT: Duration = Duration::from_secs(60);
/// A new node may still be pulling the images of that pod.
const LIMIT: Duration = Duration::from_secs(240);

/// The condition of a wait of [`check`].
#[derive(Serialize, Deserialize)]
pub(crate) enum NodeNetworkWait {
    /// The node reaches a pod on another node. At its limit, the next step follows anyway.
    Starts,
    /// The node with this name reaches a pod on another node.
    Works(String),
}

/// Returns the steps for a node whose pod network consists of these `daemon_sets`.
pub(crate) fn check(node: &NodeHost, daemon_sets: &[DaemonSet]) -> [Step; 3] {
    let NodeHost { name, host, .. } = node;
    let wait = |condition: NodeNetworkWait, what: &str, limit| {
        let asks = vec![request::ask(host, &NetworkQuery::CrossFrom(name.clone()))];
        steps::wait(host, condition, what, asks, limit)
    };
    let restart = RestartIfCutOff { node: name.clone(), daemon_sets: daemon_sets.to_vec() };
    let what = "restart the pod network's pod if the node is cut off".to_owned();
    [
        wait(NodeNetworkWait::Starts, "the pod network has started", START_LIMIT),
        Step::on(host, request::call(&restart, what)),
        wait(NodeNetworkWait::Works(name.clone()), "it reaches a pod on another node", LIMIT),
    ]
}

/// Evaluates a wait of [`check`].
pub(crate) fn status(wait: &NodeNetworkWait, replies: &[Reply]) -> WaitStatus {
    let Some(why) = why_cut_off(replies.first()) else { return WaitStatus::Met };
    let NodeNetworkWait::Works(name) = wait else { return WaitStatus::Busy(why) };
    let help = format!(
        "Pods on {name} have no network. Check that its firewall admits the ports of the pod \
         network, and see the logs of that network's pod on {name}. See \
         docs/add-ons.md#check-that-pods-work."
    );
    WaitStatus::Advised(Box::new(WaitStatus::Pending(why)), help.into())
}

/// Interprets the reply to [`NetworkQuery::CrossFrom`].
pub(crate) fn why_cut_off(reply: Option<&Reply>) -> Option<String> {
    match decode::<Option<Crossing>>(reply) {
        Ok(crossing) => crossing?.failure(),
        Err(why) => Some(format!("it was not tested: {why}")),
    }
}
