//! No control plane node is set up or taken down while its kubelet runs a stacked member.
//!
//! `kubeadm init` and `kubeadm join` would create a member that no plan has checked, and the removal
//! of a node stops its kubelet before the member has left the cluster.

use quorate_engine::diag::Diagnostic;
use quorate_engine::value::Value;

use super::model::{Affected, Model, removes_file};
use crate::advice::CONVERT;
use crate::attrs;
use crate::etcd::runner::stacked::is_stacked;
use crate::kubeadm::{API_SERVER_MANIFEST, sets_up_node};

pub(super) fn check(model: &Model<'_>) -> Option<Diagnostic> {
    // `destroy` takes everything down.
    if !model.remains() {
        return None;
    }
    model.members().find_map(|member| {
        let verb = node_change(model, member)?;
        let detail = format!(
            "Quorate cannot {verb} the control plane node {} while kubeadm runs etcd. Nothing was \
             changed.",
            member.name
        );
        Some(Diagnostic::error("Stacked etcd must be converted", detail).help(CONVERT))
    })
}

fn node_change(model: &Model<'_>, member: &Affected<'_>) -> Option<&'static str> {
    let stacked_host =
        |object: Option<&Value>| attrs::host(object.filter(|it| is_stacked(it))?).ok();
    if let Some(host) = stacked_host(member.object.after) {
        let mut steps = model.plan.objects.iter().flat_map(|object| object.steps());
        if steps.any(|(_, step)| sets_up_node(step) && step.host.as_ref() == Some(&host)) {
            return Some("set up");
        }
    }
    let host = stacked_host(member.object.before)?;
    let is_removed = model.on(&host).iter().any(|object| removes_file(object, API_SERVER_MANIFEST));
    is_removed.then_some("remove")
}
