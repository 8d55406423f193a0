//! Runs a provider's checks on the objects in the state, for a plan and after an apply.

use futures_util::future::join_all;

use crate::addr::InstanceAddr;
use crate::checks::Proposed;
use crate::diag::Diagnostic;
use crate::evaluation::Inputs;
use crate::observed::Observed;
use crate::plan::{Goal, Plan, PlanOptions};
use crate::resource::Seen;
use crate::state::State;
use crate::tombstone::{has_returned, is_retired};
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
    let mut tombstones = state.tombstones(registry);
    tombstones.retain(|(addr, _)| observed.objects.contains_key(addr));
    checks.run(look, &objects, &tombstones, &observed.failed, *now).await
}

/// Checks that the hosts can run a plan's steps. A restore needs only one host of its plan, and a
/// renewal does what it can.
pub(crate) async fn preflight(inputs: &Inputs, plan: &Plan, look: &dyn Look) -> Vec<Diagnostic> {
    if plan.options.goal != Goal::Converge || !plan.options.restore.is_empty() {
        return Vec::new();
    }
    let Some(checks) = &inputs.registry.checks else { return Vec::new() };
    let mut proposed = Vec::new();
    for object in &plan.objects {
        let change = &object.change;
        let Some(after) = change.after() else { continue };
        let steps = change.planned().map_or(&[][..], |planned| &planned.steps);
        proposed.push(Proposed { addr: &object.addr, before: change.before(), after, steps });
    }
    checks.preflight(look, &proposed).await
}

/// Observes the tombstones whose hosts have returned. An unreachable host is not an error.
pub(crate) async fn probe_tombstones(
    Inputs { registry, .. }: &Inputs,
    state: &State,
    options: &PlanOptions,
    observed: &Observed,
    look: &dyn Look,
) -> Vec<(InstanceAddr, Seen)> {
    if options.goal != Goal::Converge {
        return Vec::new();
    }
    let probes = state.tombstones(registry).into_iter().map(|(addr, attrs)| async move {
        let resource = registry.find_resource(&addr.block.kind)?;
        let asks = resource.look(&attrs);
        let host = asks.first()?.host.clone();
        let address = attrs.attr("member")?.attr("host")?.attr("address");
        let is_configured = observed.data.values().any(|(_, data)| data.attr("address") == address);
        if is_retired(&attrs) && !is_configured {
            return None;
        }
        if !has_returned(look, &host).await {
            return None;
        }
        let replies = look.ask(&host, asks.into_iter().map(|ask| ask.query).collect()).await;
        Some((addr, resource.seen(&attrs, &replies.ok()?)))
    });
    join_all(probes).await.into_iter().flatten().collect()
}
