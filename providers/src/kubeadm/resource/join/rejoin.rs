//! Joins a node again on its own machine: after a reinstallation, or an interrupted join.
//!
//! Its Node object stays, with the labels and taints that decide which pods it runs. A compromised
//! worker can also ask for this at any time, by deleting its kubeconfig. A kubelet that creates the
//! object chooses its own taints, and would shed a quarantine. (kubernetes.io: "Admission Control
//! in Kubernetes", "NodeRestriction")

use std::time::Duration;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::WaitStatus;
use quorate_engine::world::{Host, Op, Reply, Step, UnitVerb};

use super::JoinWait;
use super::registered::fixed_flags;
use crate::host::unit;
use crate::kube_formats::taint::TaintChange;
use crate::kubeadm::api::client::{self, ApiRoute};
use crate::kubeadm::api::drain::cordon::{Ready, Scheduling};
use crate::kubeadm::api::drain::{self, NodeEdit};
use crate::kubeadm::api::request;
use crate::kubeadm::api::response::{object_in, why_unusable};
use crate::kubeadm::spec::paths::KUBELET;
use crate::kubeadm::spec::registration::Registration;

/// The controller manager marks a silent node after 50 seconds, and later if it has just restarted.
const LIMIT: Duration = Duration::from_secs(300);

/// A node that may have a Node object, and that has no kubeconfig.
pub(super) struct Rejoin<'a> {
    pub name: &'a str,
    pub host: &'a Host,
    /// The host of a control plane node with an API server.
    pub via: &'a Host,
    pub recorded: Registration,
    pub wanted: Registration,
}

impl Rejoin<'_> {
    /// Returns the steps before `kubeadm join`, which rejects the name of a Node that is ready. A
    /// kubelet keeps reporting after its files have gone.
    pub fn before(&self) -> [Step; 2] {
        let path = format!("/api/v1/nodes/{}", self.name);
        let wait = Op::Await {
            condition: JoinWait::NotReady.into(),
            what: format!("Kubernetes has noticed that {} is not ready", self.name),
            asks: vec![client::get(self.via, ApiRoute::Own, &path)],
            progress: Vec::new(),
            limit: LIMIT,
            retry: None,
        };
        [unit::unit(self.host, KUBELET, UnitVerb::Stop), Step::on(self.via, wait)]
    }

    /// Returns the steps after `kubeadm join`. The Node object may still have the cordon of a
    /// removal that was interrupted and then reverted.
    pub fn after(&self) -> Vec<Step> {
        let mut steps = Vec::from_iter(self.change_taints());
        steps.push(drain::uncordon(self.via, self.name));
        steps
    }

    /// Returns the step that gives the Node object the declared taints, if there are or were any. A
    /// kubelet applies its own only to an object that it creates.
    fn change_taints(&self) -> Option<Step> {
        let added = self.wanted.taints().unwrap_or_default();
        let mut removed = self.recorded.taints().unwrap_or_default();
        removed.retain(|taint| !added.contains(taint));
        if added.is_empty() && removed.is_empty() {
            return None;
        }
        let change = TaintChange { removed, added };
        let what = format!("change the taints of {}: {change}", self.name);
        let edit = NodeEdit::Taint(self.name.to_owned(), change);
        Some(Step::on(self.via, request::call(&edit, what)))
    }

    /// Warns about changed flags, some of which only reach a new Node object.
    pub fn warning(&self) -> Option<Diagnostic> {
        if fixed_flags(&self.recorded) == fixed_flags(&self.wanted) {
            return None;
        }
        let name = self.name;
        let detail = format!(
            "{name} joins again with other flags. Its kubelet applies `provider-id` and \
             `cloud-provider` only to a Node object that it creates."
        );
        let help = format!("If one of these has changed, first run `kubectl delete node {name}`.");
        Some(Diagnostic::warning("Node keeps its Node object", detail).help(help))
    }
}

/// Evaluates the wait of [`Rejoin::before`].
pub(super) fn status(replies: &[Reply]) -> WaitStatus {
    let reply = replies.first().unwrap_or(&Reply::Absent);
    if let Reply::Http { status: 404, .. } = reply {
        return WaitStatus::Met;
    }
    let Some(node) = object_in(reply) else {
        return WaitStatus::Pending(why_unusable(reply));
    };
    if Scheduling::of(&node).ready != Ready::True {
        return WaitStatus::Met;
    }
    let pending = WaitStatus::Pending("it still counts as ready".to_owned());
    let advice = "The kubelet on this host has stopped, so something else reports under its name. \
                  See docs/compromised-worker.md.";
    WaitStatus::Advised(Box::new(pending), advice.into())
}
