//! What happens to the API servers while some control plane nodes are unreachable or excluded.
//!
//! Those that respond get the new endpoints. The state keeps the endpoints of the others, so the
//! plan after their return restarts them too.

use quorate_engine::provider::{PlanRequest, Refusal};
use quorate_engine::value::Value;

use super::{ExternalEtcdCase, UsedEtcd};
use crate::attrs;

/// Returns the proposed object, with each missing node as the state has it. A new machine is left
/// out, because nothing is known about it. It is a new node once it responds.
///
/// # Errors
/// Fails if the nodes are not known.
pub(super) fn as_recorded(request: &PlanRequest<'_>) -> Result<Value, Refusal> {
    if request.missing.is_empty() {
        return Ok(request.proposed.clone());
    }
    let recorded = request.prior.and_then(|prior| UsedEtcd::of(prior).control_planes());
    let recorded = recorded.unwrap_or_default();
    let mut nodes = UsedEtcd::read(request.proposed)?.control_planes;
    nodes.retain(|name, node| {
        if !request.missing.contains(&node.host) {
            return true;
        }
        if recorded.values().any(|old| old.host.is_same_machine(&node.host)) {
            return true;
        }
        // The previous machine of that name keeps its API server until the new one replaces it.
        match recorded.get(name) {
            Some(previous) if !request.missing.contains(&previous.host) => {
                *node = previous.clone();
                true
            }
            _ => false,
        }
    });
    Ok(attrs::with(request.proposed, [UsedEtcd::control_planes(nodes)]))
}

/// Returns why the API servers that respond cannot be changed without the missing ones.
pub(super) fn rule_against_going_on(case: &ExternalEtcdCase) -> Option<&'static str> {
    let mut missing =
        case.wanted.real_nodes().filter(|(_, node)| case.missing.contains(&node.host));
    // The rules apply only if a missing node is recorded to have an API server.
    if !missing.any(|(name, _)| case.etcd_servers.contains_key(name)) {
        return None;
    }
    // The state has one record of the CAs that all API servers have loaded. The next step of a
    // rotation relies on it, and would lock out an API server that has not restarted.
    if case.replaced_cas().is_some() {
        return Some("No API server loads the new etcd CAs until all control plane nodes respond.");
    }
    let responding = case.in_restart_order();
    let [(name, node)] = responding[..] else { return None };
    // Restarting an API server that does not serve takes nothing away, and may repair it.
    if case.must_restart(name, node) && !case.unready.contains(name) {
        return Some(
            "The only API server that responds keeps its etcd endpoints, because a restart would \
             take Kubernetes down.",
        );
    }
    None
}
