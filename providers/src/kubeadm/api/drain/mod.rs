//! Drains a node through the Eviction API. (kubernetes.io: "Safely Drain a Node")
//!
//! `kubectl drain` is not used. Its output arrives only when it ends, it outlives an interrupted
//! run, and it does not record who cordoned the node.

mod api;
pub(crate) mod cordon;
mod pods;

use std::time::Duration;

use quorate_engine::advice::help;
use quorate_engine::provider::WaitStatus;
use quorate_engine::world::{Host, NodeEffect, Op, Reply, Retry, Step};
use serde::{Deserialize, Serialize};

use super::request;

pub use self::api::NodeEdit;
pub(crate) use self::api::{NodeQuery, decode, evict};
pub use self::pods::EvictedPod;
pub(crate) use self::pods::Pods;

/// The deadline of a drain.
const LIMIT: Duration = Duration::from_secs(300);

/// The condition of [`step`].
#[derive(Serialize, Deserialize)]
pub(crate) struct Drained;

/// Returns the step that drains the node `name` through the API server on `via`.
pub(crate) fn step(via: &Host, name: &str) -> Step {
    let evict = format!("cordon {name} and evict its pods");
    let retry = Retry {
        call: request::call(&NodeEdit::Drain(name.to_owned()), evict),
        undo: request::call(&NodeEdit::GiveUp(name.to_owned()), "uncordon it".into()),
    };
    let wait = Op::Await {
        condition: Drained.into(),
        what: "it is drained".to_owned(),
        asks: vec![request::ask(via, &NodeQuery::PodsOn(name.to_owned()))],
        progress: Vec::new(),
        limit: LIMIT,
        retry: Some(Box::new(retry)),
    };
    Step::on(via, wait).with_effect(NodeEffect::Drain(name.to_owned()))
}

/// Returns the step that ends a drain of this run or an earlier one.
pub(crate) fn uncordon(via: &Host, name: &str) -> Step {
    let what = format!("uncordon {name} if Quorate cordoned it");
    Step::on(via, request::call(&NodeEdit::Uncordon(name.to_owned()), what))
}

/// Evaluates a drain.
pub(crate) fn status(replies: &[Reply]) -> WaitStatus {
    match decode(replies.first()) {
        Ok(pods) => status_of(&pods),
        Err(why) => WaitStatus::Failing(format!("its pods cannot be listed: {why}")),
    }
}

fn status_of(pods: &Pods) -> WaitStatus {
    if pods.to_evict.is_empty() {
        return WaitStatus::Met;
    }
    let blockers = pods.blockers();
    if !blockers.is_empty() {
        let status = WaitStatus::Failing(blockers.join("; "));
        return WaitStatus::Advised(Box::new(status), BUDGET_HELP.into());
    }
    let names = pods.remaining();
    let status = WaitStatus::Pending(format!("these pods have not terminated: {names}"));
    let help = help!(
        "Quorate never forces the deletion of a pod. Ask its owner to remove the finalizer or to \
         let it end, and check it with `kubectl describe pod`. QUORATE_TIMEOUT_SCALE extends the \
         deadline."
    );
    WaitStatus::Advised(Box::new(status), help)
}

/// What to do about a disruption budget that blocks a drain.
pub(crate) const BUDGET_HELP: &str = "Quorate never bypasses a disruption budget. Add or repair \
    replicas, or relax the budget: see `kubectl get pdb --all-namespaces`.";
