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
use serde_json::json;

use super::{NodeHealth, Parts, Purpose};
use crate::kubeadm::api::request;

/// The kubelet's longest back-off of five minutes, and the time to start. A leader exits whenever
/// its node's API server restarts, so a few good changes in a row bring it to that back-off.
/// (kubernetes.io: "Pod Lifecycle", "Container restarts")
const LIMIT: Duration = Duration::from_secs(420);

#[derive(Serialize, Deserialize)]
enum GateWait {
    KubernetesWorks { excused: Parts },
}

/// Waits until all parts of a node work, except the `excused` ones. A host that is not a node has
/// no parts.
pub fn until_works(host: &Host, excused: &Parts) -> Step {
    let wait = Op::Await {
        condition: json!(GateWait::KubernetesWorks { excused: excused.clone() }),
        what: "Kubernetes works on the node".to_owned(),
        asks: vec![request::ask(host, &Purpose::Gate)],
        progress: Vec::new(),
        limit: LIMIT,
        retry: None,
    };
    Step::on(host, wait)
}

/// Returns true if a step is from [`until_works`].
pub fn is_gate(step: &Step) -> bool {
    excused_by(step).is_some()
}

fn excused_by(step: &Step) -> Option<Parts> {
    let Op::Await { condition, .. } = &step.op else { return None };
    let GateWait::KubernetesWorks { excused } = GateWait::deserialize(condition).ok()?;
    Some(excused)
}

/// Evaluates a step from [`until_works`]. Returns `None` for any other step.
pub fn status(step: &Step, replies: &[Reply]) -> Option<WaitStatus> {
    let excused = excused_by(step)?;
    Some(match replies.first().and_then(NodeHealth::of) {
        Some(health) => judge(&health, &excused),
        None => WaitStatus::Pending("the host's reply is incomplete".to_owned()),
    })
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
