//! Runs a provider's checks on the objects in the state, for a plan and after an apply.

use crate::addr::InstanceAddr;
use crate::diag::Diagnostic;
use crate::evaluation::Inputs;
use crate::observed::Observed;
use crate::state::State;
use crate::world::{Host, Look};

/// Checks the objects that a plan has refreshed, or could not because their hosts are unreachable.
/// No other host is contacted. Returns each finding with the object that it concerns.
pub(crate) async fn inspect(
    Inputs { registry, now, .. }: &Inputs,
    state: &State,
    observed: &Observed,
    look: &dyn Look,
) -> Vec<(InstanceAddr, Diagnostic)> {
    let Some(checks) = &registry.checks else { return Vec::new() };
    let mut objects = state.cluster_objects(registry);
    objects.retain(|object| match object.attrs.attr("host").and_then(Host::from_value) {
        Some(host) => {
            observed.objects.contains_key(&object.addr) || observed.failed.contains_key(&host)
        }
        None => true,
    });
    checks.run(look, &objects, &observed.failed, *now).await
}
