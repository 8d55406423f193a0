//! Observes the hosts and makes a plan.
//!
//! Most plans change no member of a replicated service, so the members are not asked. Otherwise the
//! plan is made again with the answers of the members, which alone know who is a member, who leads
//! and who is healthy.

use crate::config_graph::ConfigGraph;
use crate::diag::{Diagnostics, Reported};
use crate::evaluation::Inputs;
use crate::files_in_use;
use crate::observe::{ObserveContext, ask_members, observe};
use crate::observed::Observed;
use crate::plan::{PlanOptions, Planning, make};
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
    let in_use = files_in_use::check(&planning.plan, &inputs.registry, context.look).await;
    in_use.into_iter().for_each(|refusal| diagnostics.push(refusal));
    diagnostics.reported().map(|()| (planning, observed))
}
