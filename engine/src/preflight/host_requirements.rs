//! Asks whether the hosts can run a plan's steps, and start the members that it stops, and what
//! earlier clusters have left on them.

use crate::diag::{Diagnostic, Diagnostics};
use crate::evaluation::Inputs;
use crate::observed::Observed;
use crate::plan::{Action, Plan, Planning};
use crate::provider::host_checks::Proposed;
use crate::scope::Goal;
use crate::world::{Look, Step};

/// Checks that the hosts can run a plan's steps. A renewal does what it can.
pub(crate) async fn preflight(inputs: &Inputs, plan: &Plan, look: &dyn Look) -> Vec<Diagnostic> {
    if plan.options.goal != Goal::Converge {
        return Vec::new();
    }
    let Some(checks) = &inputs.registry.checks else { return Vec::new() };
    // A restore needs the host of only one member. But a node that is not ready would refuse its
    // last plan, and leave that member as the only voter.
    if !plan.options.restore.is_empty() {
        return checks.check_new_nodes(look, &proposed(plan)).await;
    }
    let removed = plan.objects.iter().filter(|object| object.change.action() == Action::Delete);
    let removals: Vec<&Step> = removed.flat_map(|object| object.change.steps()).collect();
    checks.preflight(look, &proposed(plan), &removals).await
}

/// Checks that the members that a plan restarts could start again. A restore checks its own host,
/// and no other goal restarts a member.
pub(crate) async fn check_restarts(
    inputs: &Inputs,
    plan: &Plan,
    look: &dyn Look,
) -> Vec<Diagnostic> {
    if plan.options.goal != Goal::Converge || !plan.options.restore.is_empty() {
        return Vec::new();
    }
    let Some(checks) = &inputs.registry.checks else { return Vec::new() };
    checks.check_restarts(look, &proposed(plan)).await
}

/// Adds to a plan what earlier clusters have left on the hosts of the clusters that it bootstraps.
/// That changes no step. The observations keep it too, because a saved plan is made from them.
pub(crate) async fn find_earlier_data(
    inputs: &Inputs,
    Planning { plan, clusters, .. }: &mut Planning,
    look: &dyn Look,
    observed: &mut Observed,
    diagnostics: &mut Diagnostics,
) {
    let Some(checks) = &inputs.registry.checks else { return };
    let mut objects = proposed(plan);
    // New members of a running cluster copy its data, so they do not start empty.
    objects.retain(|object| {
        let mut new_clusters = clusters.iter().filter(|cluster| cluster.is_new());
        let is_member = inputs.registry.has_member_type(object.addr);
        !is_member || new_clusters.any(|cluster| cluster.members.contains_key(object.addr))
    });
    for result in checks.earlier_data(look, &objects).await {
        match result {
            Ok(found) => observed.earlier_data.push(found),
            Err((member, error)) => {
                let detail = format!(
                    "{}\nThe host may have the data or the snapshots of an earlier cluster.",
                    error.detail
                );
                let warning = Diagnostic::warning("Cannot search for earlier data", detail);
                diagnostics.push(warning.about(member.to_string()));
            }
        }
    }
    plan.earlier_data.clone_from(&observed.earlier_data);
}

/// Returns the objects that exist after a plan.
fn proposed(plan: &Plan) -> Vec<Proposed<'_>> {
    let mut proposed = Vec::new();
    for object in &plan.objects {
        let change = &object.change;
        let Some(after) = change.after() else { continue };
        let steps = change.planned().map_or(&[][..], |planned| &planned.steps);
        proposed.push(Proposed {
            addr: &object.addr,
            before: change.before(),
            after,
            steps,
            changes: change.member_changes(),
            restarts_members: change.restarts_members(),
        });
    }
    proposed
}
