//! Registers a node again whose Node object is gone: after a restore of a snapshot from before its
//! join, after a removal that was begun and then reverted, or after `kubectl delete node`.
//!
//! A kubelet creates its Node only when it starts, and without what kubeadm has added to it.
//! (kubelet, `registerWithAPIServer`; kubeadm, the phase `mark-control-plane`)

use std::time::Duration;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::{Planned, WaitStatus};
use quorate_engine::world::{Ask, Host, Op, Query, Reply, Step, UnitVerb};

use super::flags_file::FlagsEdit;
use super::registered::Registered;
use super::{JoinWait, pod_network};
use crate::host::{steps, unit};
use crate::kube_formats::label::{LabelChange, Labels};
use crate::kube_formats::node_marks::{self, NodeMarks};
use crate::kube_formats::taint::{Taint, TaintChange};
use crate::kubeadm::api::client::{self, ApiRoute};
use crate::kubeadm::api::drain::NodeEdit;
use crate::kubeadm::api::request;
use crate::kubeadm::api::response::{object_in, why_unusable};
use crate::kubeadm::commands::node::{self, runs};
use crate::kubeadm::observe::startup::{self, NodeStop};
use crate::kubeadm::spec::node_host::NodeHost;
use crate::kubeadm::spec::paths::{KUBELET, KUBELET_CONF};
use crate::kubeadm::spec::registration::{KubeletFlags, Registration};
use crate::kubeadm::turn::restart;

const LIMIT: Duration = Duration::from_secs(120);

/// Returns the queries for [`is_needed`].
pub(crate) fn asks(node: &NodeHost) -> [Ask; 2] {
    let kubelet = Query::Executable { name: "kubelet".to_owned() };
    [steps::ask(&node.host, kubelet), ask_object(node)]
}

/// Queries the Node object with the kubelet's own credentials, so no other host is needed.
fn ask_object(node: &NodeHost) -> Ask {
    let route = ApiRoute::Kubeconfig(KUBELET_CONF.to_owned());
    client::get(&node.host, route, &format!("/api/v1/nodes/{}", node.name))
}

/// Interprets the replies to [`asks`]. A failed query is no reason for a repair.
pub(crate) fn is_needed(node: &NodeHost, replies: &[Reply]) -> bool {
    let [kubelet, reply] = replies else { return false };
    // It may need a repair by `kubeadm_node`, which a failure here would block.
    if !runs(kubelet) {
        return false;
    }
    if let Reply::Http { status: 404, .. } = reply {
        return true;
    }
    // After a reboot or an interrupted repair, it would take pods like a worker.
    node.is_control_plane && object_in(reply).is_some_and(|object| !node_marks::has_role(&object))
}

impl Registered<'_> {
    /// Adds the steps that bring back the recorded registration, through the API server on `via`.
    pub fn repair(&self, via: &Host, planned: &mut Planned) {
        let NodeHost { name, host, .. } = &self.node;
        let mark = NodeEdit::Mark(name.clone(), self.marks());
        let mark = request::call(&mark, format!("give {name} its role, labels and taints"));
        planned.steps.push(restart::until_ready(via));
        planned.steps.push(startup::gate(host, NodeStop::kubelet()));
        // The file may have the taints of the node's join, or an operator's edit.
        let flags = self.recorded.flags_for_new_object(self.node.is_control_plane);
        planned.steps.extend(FlagsEdit::step(host, &KubeletFlags::new(), &flags));
        planned.steps.extend([
            unit::unit(host, KUBELET, UnitVerb::Restart),
            until_registered(&self.node),
            node::follow_pod_range(host, name),
            Step::on(via, mark),
        ]);
        planned.steps.extend(pod_network::steps(&self.node, via));
        planned.notes.push(format!("register {name} again, which restarts its kubelet"));
        planned.warnings.push(is_new_object(name));
    }

    fn marks(&self) -> NodeMarks {
        let flags = self.found.as_ref();
        let labels = LabelChange::replacing(&Labels::new(), &self.recorded.all_labels());
        NodeMarks {
            is_control_plane: self.node.is_control_plane,
            labels: self.follow_taint(labels, &Registration::DEFAULT, &self.recorded),
            // No other is removed, because a compromised worker can ask for this repair.
            taints: TaintChange::between(&[Taint::until_labeled()], &self.taints(&self.recorded)),
            cri_socket: flags.and_then(|flags| flags.get("container-runtime-endpoint").cloned()),
        }
    }
}

/// Returns the step that waits for the Node object.
pub(super) fn until_registered(node: &NodeHost) -> Step {
    let wait = Op::Await {
        condition: JoinWait::Registered.into(),
        what: "the kubelet has registered its node".to_owned(),
        asks: vec![ask_object(node)],
        progress: Vec::new(),
        limit: LIMIT,
        retry: None,
    };
    Step::on(&node.host, wait)
}

fn is_new_object(name: &str) -> Diagnostic {
    let detail = format!("{name} loses its undeclared labels, and may get another pod CIDR.");
    let help = "Afterward, check its labels and taints. If its pods have no network, reboot it.";
    Diagnostic::warning("Node gets a new Node object", detail).help(help)
}

/// Evaluates the wait for the Node object.
pub(crate) fn status(replies: &[Reply]) -> WaitStatus {
    match replies.first().unwrap_or(&Reply::Absent) {
        Reply::Http { status: 200, .. } => WaitStatus::Met,
        reply => WaitStatus::Pending(why_unusable(reply)),
    }
}
