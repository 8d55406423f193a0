//! Drains a node through the Eviction API. (kubernetes.io: "Safely Drain a Node")
//!
//! `kubectl drain` is not used. Its output arrives only when it ends, it outlives an interrupted
//! run, it does not record who cordoned the node, and it protects no app without a budget.

mod allowance;
mod api;
mod app;
mod budget;
mod census;
pub(crate) mod cordon;
mod evictions;
mod forecast;
mod pin;
mod pods;
mod server;

use std::time::Duration;

use quorate_engine::advice::{Help, help};
use quorate_engine::provider::WaitStatus;
use quorate_engine::world::{Host, NodeEffect, Op, Reply, Retry, Step};
use serde::{Deserialize, Serialize};

use self::api::DrainState;
use super::request;

pub use self::allowance::{Afterward, Draining};
pub use self::api::NodeEdit;
pub(crate) use self::api::{AppNames, NodeQuery, decode};
pub(crate) use self::app::Apps;
pub use self::evictions::Claims;
pub(crate) use self::forecast::Outlook;
pub(crate) use self::pin::LocalVolume;
pub(crate) use self::pods::{Pods, first_few};
pub use self::server::ApiServer;
pub(crate) use self::server::{AsKubelet, evict};

/// How long a drain waits for the next eviction, unless the node has its own `drain_timeout`.
pub(crate) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(300);

/// The conditions of the steps in this module.
#[derive(Serialize, Deserialize)]
pub(crate) enum DrainWait {
    /// See [`step`].
    Drained,
    /// See [`await_pinned_pods`]. It has the name of the node.
    PinnedPods(String),
}

/// Returns the step that drains a node through the API server on `via`.
pub(crate) fn step(via: &Host, draining: &Draining, limit: Duration) -> Step {
    let name = &draining.node;
    let evict = format!("cordon {name} and evict its pods");
    let record = "record the apps that it waits for".to_owned();
    let retry = Retry {
        call: request::call(&NodeEdit::Drain(draining.clone()), evict),
        at_limit: Some(request::call(&NodeEdit::RecordStalls(draining.clone()), record)),
        undo: Some(request::call(&NodeEdit::GiveUp(name.clone()), "uncordon it".into())),
    };
    let wait = Op::Await {
        condition: DrainWait::Drained.into(),
        what: "it is drained".to_owned(),
        asks: vec![request::ask(via, &NodeQuery::Drain(draining.clone()))],
        progress: Vec::new(),
        limit,
        retry: Some(Box::new(retry)),
    };
    Step::on(via, wait).with_effect(NodeEffect::Drain(name.clone()))
}

/// Returns the step that ends a drain of this run or an earlier one.
pub(crate) fn uncordon(via: &Host, name: &str) -> Step {
    let what = format!("uncordon {name} if Quorate cordoned it");
    Step::on(via, request::call(&NodeEdit::Uncordon(name.to_owned()), what))
}

/// Returns the wait for the pods that can only start once their node is uncordoned, if it has any.
pub(crate) fn await_pinned_pods(
    via: &Host,
    outlook: &Outlook<'_>,
    limit: Duration,
) -> Option<Step> {
    let mut names = AppNames::new();
    for (name, app) in outlook.with_pinned_pods() {
        names.entry(app.namespace.clone()).or_default().insert(name.clone());
    }
    if names.is_empty() {
        return None;
    }
    let node = &outlook.draining.node;
    let wait = Op::Await {
        condition: DrainWait::PinnedPods(node.clone()).into(),
        what: format!("the pods that can only run on {node} are ready"),
        asks: vec![request::ask(via, &NodeQuery::Apps(names))],
        progress: Vec::new(),
        limit,
        retry: None,
    };
    Some(Step::on(via, wait))
}

/// Evaluates a wait.
pub(crate) fn status(wait: &DrainWait, replies: &[Reply]) -> WaitStatus {
    let reply = replies.first();
    let status = match wait {
        DrainWait::Drained => decode(reply).map(|state| drain_status(&state)),
        DrainWait::PinnedPods(node) => decode(reply).map(|apps| pinned_status(node, &apps)),
    };
    status.unwrap_or_else(|why| WaitStatus::Failing(format!("its pods cannot be listed: {why}")))
}

fn drain_status(DrainState { pods, holds }: &DrainState) -> WaitStatus {
    if pods.to_evict.is_empty() {
        return WaitStatus::Met;
    }
    let mut reasons = pods.blockers();
    let mut advice = Vec::new();
    if !reasons.is_empty() {
        advice.push(BUDGET_HELP.into());
    }
    if !holds.is_empty() {
        reasons.extend(holds.values().map(|hold| hold.why.clone()));
        advice.push(HOLD_HELP.into());
    }
    let status = if reasons.is_empty() {
        advice.push(help!(
            "Quorate never forces the deletion of a pod. Ask its owner to remove the finalizer or \
             to let it end, and check it with `kubectl describe pod`. QUORATE_TIMEOUT_SCALE \
             extends the deadline."
        ));
        WaitStatus::Pending(format!("these pods have not terminated: {}", pods.remaining()))
    } else {
        WaitStatus::Failing(reasons.join("; "))
    };
    // Replicas on one node leave one after the other, and each of them gets the whole time.
    let unevicted = pods.to_evict.iter().filter(|pod| !pod.is_terminating).count();
    let status = WaitStatus::Advised(Box::new(status), Help::join(advice, "\n"));
    WaitStatus::Remaining(unevicted, Box::new(status))
}

fn pinned_status(node: &str, apps: &Apps) -> WaitStatus {
    let mut reasons = Vec::new();
    for (name, app) in apps {
        let mut pinned = app.pods.iter().filter(|pod| pod.is_pinned_to(node));
        let problem = app.failure.clone().or_else(|| pinned.find_map(|pod| pod.problem()));
        reasons.extend(problem.map(|problem| format!("in {name}, {problem}")));
    }
    if reasons.is_empty() {
        return WaitStatus::Met;
    }
    let help = help!(
        "{node} has had its turn, and is uncordoned. Check the pod with `kubectl describe pod`. If \
         it is only slow, raise `drain_timeout`. The next run does not wait for it here."
    );
    WaitStatus::Advised(Box::new(WaitStatus::Failing(reasons.join("; "))), help)
}

/// What to do about a disruption budget that blocks a drain.
const BUDGET_HELP: &str = "Quorate never bypasses a disruption budget. Start or uncordon another \
    node, add or repair replicas, or relax the budget: see `kubectl get pdb --all-namespaces`.";

/// What to do about an app without a budget that has stopped a drain.
const HOLD_HELP: &str = "Check the pod with `kubectl describe pod`. Repair it, or start or \
    uncordon a node that has room for it. If it is only slow, raise `drain_timeout`. Otherwise, \
    run the same command again: its plan names the app under Downtime, and evicts its other pods.";

/// What to do about a drain that a plan expects to wait.
pub(crate) const BLOCKED_HELP: &str = "Start or uncordon another node, add or repair replicas, or \
    relax the disruption budget: see `kubectl get pdb --all-namespaces`. Quorate never bypasses a \
    budget, and assumes one for an app that has none (docs/apps.md).";
