//! Observes the hosts and makes a plan.
//!
//! Most plans change no member of a replicated service, so the members are not asked. Otherwise the
//! plan is made again with the answers of the members, which alone know who is a member, who leads
//! and who is healthy.

use crate::clocks;
use crate::config_graph::ConfigGraph;
use crate::diag::{Diagnostics, Reported};
use crate::evaluation::Inputs;
use crate::files_in_use;
use crate::observe::{ObserveContext, ask_for_clocks, ask_members, observe};
use crate::observed::Observed;
use crate::plan::{Plan, PlanOptions, Planning, Refresh, make};
use crate::state::State;

/// Looks at the hosts and plans.
///
/// # Errors
/// Every error is in `diagnostics`.
pub async fn prepare(
    inputs: &Inputs,
    written: &ConfigGraph,
    state: &State,
    options: &PlanOptions,
    context: ObserveContext<'_>,
    diagnostics: &mut Diagnostics,
) -> Result<(Planning, Observed), Reported> {
    let mut observed = observe(inputs, written, state, options, context, diagnostics).await?;
    let before = diagnostics.clone();
    let mut planning = make(inputs, written, state, &observed, options, diagnostics);
    if let Ok(Planning { unasked, .. }) = &planning
        && !unasked.is_empty()
    {
        let members =
            ask_members(inputs, written, state, options, unasked, context, &mut observed).await;
        observed.members = Some(members);
        // The second plan repeats the messages of the first, with better knowledge.
        *diagnostics = before;
        planning = make(inputs, written, state, &observed, options, diagnostics);
    }
    if planning.is_err() {
        // A host that did not answer may have caused all other errors, so it is reported first.
        let others = std::mem::take(diagnostics);
        observed.causes().into_iter().for_each(|cause| diagnostics.push(cause));
        diagnostics.extend(others);
    }
    let planning = planning?;
    if options.refresh != Refresh::Believe {
        files_in_use::check(&planning.plan, &inputs.registry, context.look, diagnostics).await;
    }
    diagnostics.reported().map(|()| (planning, observed))
}

/// Repeats the checks that need the hosts, for a plan that was saved or made without reading them.
///
/// # Errors
/// The plan would date certificates by a wrong clock, or delete files that a member reads. Every
/// error is in `diagnostics`.
pub async fn confirm(
    inputs: &Inputs,
    plan: &Plan,
    context: ObserveContext<'_>,
    diagnostics: &mut Diagnostics,
) -> Result<(), Reported> {
    let mut observed = Observed::default();
    let hosts = clocks::concerned(plan, &inputs.registry, |_| false);
    ask_for_clocks(&hosts, context, &mut observed).await;
    // Hosts that the plan did not reach are errors already, and do not stop the others.
    let mut refusals = Diagnostics::default();
    refusals.extend_with(observed.wrong_clocks.refusal(|_| true));
    files_in_use::check(plan, &inputs.registry, context.look, &mut refusals).await;
    let confirmed = refusals.reported();
    diagnostics.extend(refusals);
    confirmed
}
