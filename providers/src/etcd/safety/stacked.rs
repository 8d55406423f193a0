//! No control plane node is set up or taken down while its kubelet runs a stacked member.

use quorate_engine::diag::Diagnostic;

use super::model::{Affected, Model};
use crate::advice::CONVERT;
use crate::attrs;
use crate::etcd::runner::stacked::is_stacked;
use crate::kubeadm::sets_up_node;

/// `kubeadm init` and `kubeadm join` would create a member that no plan has checked.
pub(super) fn check_set_up(model: &Model<'_>) -> Option<Diagnostic> {
    let is_set_up = |member: &&Affected<'_>| {
        let stacked = member.object.after.filter(|object| is_stacked(object));
        let Some(host) = stacked.and_then(|object| attrs::host(object).ok()) else { return false };
        let mut steps = model.plan.objects.iter().flat_map(|object| object.steps());
        steps.any(|(_, step)| sets_up_node(step) && step.host.as_ref() == Some(&host))
    };
    model.members().find(is_set_up).map(|member| refusal("set up", &member.name))
}

/// The node's API server has no other member to use while it is drained, and its kubelet would stop
/// before the member has left. A node that is lost has neither problem.
pub(super) fn check_removal(model: &Model<'_>) -> Option<Diagnostic> {
    // `destroy` takes everything down.
    if !model.remains() {
        return None;
    }
    let mut removed = model.members().filter(|member| member.object.after.is_none());
    let running = removed.find(|member| {
        member.is_running == Some(true) && member.object.before.is_some_and(is_stacked)
    });
    running.map(|member| refusal("remove", &member.name))
}

fn refusal(verb: &str, node: &str) -> Diagnostic {
    let detail = format!(
        "Quorate cannot {verb} the control plane node {node} while kubeadm runs etcd. Nothing was \
         changed."
    );
    Diagnostic::error("Stacked etcd must be converted", detail).help(CONVERT)
}
