//! The wait that ends the change of a node: Kubernetes must work there before the next one changes.
//!
//! The rule is "no worse than before", as for members. What did not work before the change is
//! excused, so that a broken cluster can be repaired. No other node is observed, so none can fail
//! the gate.
//!
//! A changed controller manager is not made the leader to test it. Kubernetes has no handover, and
//! taking the lease away would leave two leaders at work until the old one notices.

use std::time::Duration;

use quorate_engine::advice::{Quorate, help};
use quorate_engine::provider::WaitStatus;
use quorate_engine::world::{Host, Op, Reply, Step};
use serde::{Deserialize, Serialize};

use super::{NodeHealth, Parts, Purpose};
use crate::kubeadm::api::request;

/// The kubelet's longest back-off of five minutes, and the time to start. A leader exits whenever
/// its node's API server restarts, so a few good changes in a row bring it to that back-off.
/// (kubernetes.io: "Pod Lifecycle", "Container restarts")
const LIMIT: Duration = Duration::from_secs(420);

/// The condition of [`until_works`].
#[derive(Serialize, Deserialize)]
pub(crate) struct KubernetesWorks {
    excused: Parts,
}

/// Waits until all parts of a node work, except the `excused` ones. A host that is not a node has
/// no parts.
pub fn until_works(host: &Host, excused: &Parts) -> Step {
    let wait = Op::Await {
        condition: KubernetesWorks { excused: excused.clone() }.into(),
        what: "Kubernetes works on the node".to_owned(),
        asks: vec![request::ask(host, &Purpose::Gate)],
        progress: Vec::new(),
        limit: LIMIT,
        retry: None,
    };
    Step::on(host, wait)
}

/// Evaluates a step from [`until_works`].
pub(crate) fn status(wait: &KubernetesWorks, replies: &[Reply]) -> WaitStatus {
    match replies.first().and_then(NodeHealth::of) {
        Some(health) => judge(&health, &wait.excused),
        None => WaitStatus::Pending("the host's reply is incomplete".to_owned()),
    }
}

fn judge(health: &NodeHealth, excused: &Parts) -> WaitStatus {
    let mut first_reason = None;
    for (part, verdict) in health.parts.iter().filter(|(part, _)| !excused.contains(part)) {
        // An unknown part holds the gate too: nothing has shown that the change is good.
        let Some(summary) = verdict.summary() else { continue };
        let why = format!("{}: {summary}", part.name());
        // Waiting for the timeout would only put off the rollback.
        if let Some(cause) = verdict.cause {
            return WaitStatus::Advised(Box::new(WaitStatus::Failed(why)), cause.advice().into());
        }
        first_reason.get_or_insert(why);
    }
    let Some(why) = first_reason else { return WaitStatus::Met };
    let advice = help!(
        "Correct the change, or repair the node: `{}` shows what does not work now. If the node is \
         only slow, set QUORATE_TIMEOUT_SCALE. If it was broken before, -exclude leaves it out.",
        Quorate::Status
    );
    WaitStatus::Advised(Box::new(WaitStatus::Pending(why)), advice)
}
