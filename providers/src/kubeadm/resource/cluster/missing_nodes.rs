//! What a control plane does while some of its nodes are unreachable or excluded.
//!
//! It is created, rebuilt and joined from the nodes that respond. The others join when they do.

use std::collections::BTreeMap;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::PlanRequest;
use quorate_engine::value::Value;

use super::{ControlPlaneAttrs, is_managed};
use crate::kubeadm::observe::capture::{CaptureSummary, CaptureVerdict, ObservedNode};
use crate::kubeadm::spec::keys::PKI;

const NO_REMOVAL: &str = "No control plane node is removed until all the others respond.";

/// Returns the names of the configured nodes whose hosts are missing.
pub(super) fn names<'w>(request: &PlanRequest<'_>, wanted: &'w ControlPlaneAttrs) -> Vec<&'w str> {
    let missing = wanted.nodes.iter().filter(|(_, node)| request.missing.contains(&node.host));
    missing.map(|(name, _)| name.as_str()).collect()
}

/// Returns why the control plane cannot go on with only the `responding` nodes.
pub(super) fn rule_against_going_on(
    request: &PlanRequest<'_>,
    wanted: &ControlPlaneAttrs,
    responding: &BTreeMap<String, ObservedNode>,
    captured: Option<CaptureSummary>,
) -> Option<&'static str> {
    if names(request, wanted).is_empty() {
        return None;
    }
    if responding.is_empty() {
        return Some("Kubernetes waits, because no control plane node responds.");
    }
    let prior = request.prior.unwrap_or(&Value::NULL);
    let runs_kubeadm = is_managed(request.proposed);
    let has_control_plane = responding.values().any(|node| node.is_node);
    // The plan would run `kubeadm init` on a node that responds.
    if runs_kubeadm && !has_control_plane {
        // A second `kubeadm init` would generate other keys for the same etcd.
        if captured.is_none() && has_begun_on_missing_node(request) {
            return Some(
                "`kubeadm init` runs on no other node, because it has begun there, and its keys \
                 are not in the state.",
            );
        }
        // Only configured nodes are read, so a node that leaves may still run the control plane.
        if rebuild_warning(request, wanted).is_some() && removes_reachable_node(request, wanted) {
            return Some(NO_REMOVAL);
        }
        return None;
    }
    // The missing node may be the successor of the one that would leave.
    let stored_nodes = ControlPlaneAttrs::of(prior).nodes().unwrap_or_default();
    if runs_kubeadm && stored_nodes.keys().any(|name| !wanted.nodes.contains_key(name)) {
        return Some(NO_REMOVAL);
    }
    // With one node missing, one compromised node could replace the keys in the state. A first
    // capture replaces nothing.
    let captured = captured?;
    // An interrupted rebuild has yet to capture its merged encryption configuration.
    let finishes_rebuild = request.in_flight && have_captured_pki(responding, &captured);
    let is_pending =
        matches!(CaptureVerdict::of(responding, Some(&captured)), CaptureVerdict::Pending(..));
    if is_pending && !finishes_rebuild {
        return Some(
            "Kubernetes waits, because its keys or settings have changed, and are captured only \
             when all control plane nodes agree.",
        );
    }
    None
}

/// Returns true if the configuration has dropped a node whose host responds.
fn removes_reachable_node(request: &PlanRequest<'_>, wanted: &ControlPlaneAttrs) -> bool {
    let stored = request.prior.and_then(|prior| ControlPlaneAttrs::of(prior).nodes());
    stored.unwrap_or_default().values().any(|old| {
        let stays = wanted.nodes.values().any(|node| node.host.is_same_machine(&old.host));
        !stays && !request.missing.contains(&old.host)
    })
}

/// Returns true if every API server has the CAs and the service account key that the state has.
fn have_captured_pki(nodes: &BTreeMap<String, ObservedNode>, captured: &CaptureSummary) -> bool {
    let has_same_files = |node: &ObservedNode| {
        PKI.iter().all(|path| node.summary.files.get(*path) == captured.files.get(*path))
    };
    nodes.values().filter(|node| node.has_api_server()).all(has_same_files)
}

/// Returns true if an interrupted apply ran `kubeadm init` on a node that is missing now.
fn has_begun_on_missing_node(request: &PlanRequest<'_>) -> bool {
    let Some(recorded) = request.prior.or(request.found) else { return false };
    ControlPlaneAttrs::of(recorded).via().is_some_and(|via| request.missing.contains(&via))
}

/// Warns about a rebuild while a machine of the previous control plane cannot be read.
pub(super) fn rebuild_warning(
    request: &PlanRequest<'_>,
    wanted: &ControlPlaneAttrs,
) -> Option<Diagnostic> {
    let stored = ControlPlaneAttrs::of(request.prior?).nodes()?;
    let mut unread = names(request, wanted);
    unread.retain(|name| {
        stored.values().any(|old| old.host.is_same_machine(&wanted.nodes[*name].host))
    });
    if unread.is_empty() {
        return None;
    }
    let detail = format!(
        "The control plane is rebuilt from the keys in the state, without reading {}. If keys were \
         rotated there since the last apply, the rebuilt node lacks them.",
        unread.join(", ")
    );
    let help = "If that node still runs, restore its SSH access first: the others then join it.";
    Some(Diagnostic::warning("A control plane node was not read", detail).help(help))
}
