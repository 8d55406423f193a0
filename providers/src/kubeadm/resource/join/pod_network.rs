//! Brings back the pod network of a node that has got a new Node object.
//!
//! Flannel writes its tunnel's address into the Node object only when it starts, and the other
//! nodes drop their routes with the old object (flannel-io/flannel#728). Kubernetes deletes the
//! pods of a missing node only after about a minute, so a quick repair leaves the old pod running.

use std::time::Duration;

use quorate_engine::provider::WaitStatus;
use quorate_engine::world::{Host, Op, Reply, Step};

use super::JoinWait;
use crate::kubeadm::api::add_ons::{AddOns, Coverage, DaemonSet};
use crate::kubeadm::api::drain::decode;
use crate::kubeadm::api::network::{NetworkQuery, RestartFlannel};
use crate::kubeadm::api::request;
use crate::kubeadm::spec::node_host::NodeHost;
use crate::kubeadm::turn::pod_network::why_cut_off;

const LIMIT: Duration = Duration::from_secs(180);

/// Returns the steps that follow the registration. `via` has an API server.
pub(super) fn steps(node: &NodeHost, via: &Host) -> [Step; 2] {
    let NodeHost { name, host, .. } = node;
    let restart = format!("restart Flannel on {name}, if it runs there");
    let wait = Op::Await {
        condition: JoinWait::PodNetwork(name.clone()).into(),
        what: format!("{name} has a pod network"),
        asks: vec![
            request::ask(via, &NetworkQuery::AddOns(vec![DaemonSet::flannel()])),
            request::ask(host, &NetworkQuery::CrossFrom(name.clone())),
        ],
        progress: Vec::new(),
        limit: LIMIT,
        retry: None,
    };
    [Step::on(via, request::call(&RestartFlannel(name.clone()), restart)), Step::on(via, wait)]
}

/// Evaluates the wait of [`steps`] for the node `name`.
pub(crate) fn status(name: &str, replies: &[Reply]) -> WaitStatus {
    let add_ons: AddOns = match decode(replies.first()) {
        Ok(add_ons) => add_ons,
        Err(why) => return WaitStatus::Pending(format!("the API does not answer: {why}")),
    };
    // Another pod network need not let a host connect to a pod, and neither need a policy.
    let has_flannel = add_ons.daemon_sets.iter().any(|(_, found)| *found != Coverage::Deleted);
    if !has_flannel || add_ons.is_dns_isolated {
        return WaitStatus::Met;
    }
    let Some(why) = why_cut_off(replies.get(1)) else { return WaitStatus::Met };
    let help = format!(
        "{name} is registered again. See the logs of its pod in the namespace kube-flannel, and \
         docs/add-ons.md#check-that-pods-work."
    );
    WaitStatus::Advised(Box::new(WaitStatus::Pending(why)), help.into())
}
