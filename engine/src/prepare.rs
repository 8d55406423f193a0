//! Observes the hosts and creates a plan.
//!
//! Most plans change no cluster member, so members are not probed by default. If a member does
//! change, the members are probed for the current membership, leader and health, and the plan is
//! recomputed.

use crate::config_graph::ConfigGraph;
use crate::diag::{Diagnostics, Reported};
use crate::evaluation::Inputs;
use crate::inspect::{check_restarts, find_earlier_data, preflight};
use crate::observe::{ObserveContext, observe, probe_members};
use crate::observed::Observed;
use crate::plan::{PlanOptions, Planning, make};
use crate::state::State;
use crate::{files_in_use, shared_files};

/// Observes the hosts and creates a plan.
///
/// # Errors
/// All errors are added to `diagnostics`.
pub async fn prepare(
    inputs: &Inputs,
    config_graph: &ConfigGraph,
    state: &State,
    options: &PlanOptions,
    context: ObserveContext<'_>,
    diagnostics: &mut Diagnostics,
) -> Result<(Planning, Observed), Reported> {
    let mut observed = observe(inputs, config_graph, state, options, context, diagnostics).await?;
    let earlier_diagnostics = diagnostics.clone();
    let mut planning = make(inputs, config_graph, state, &observed, options, diagnostics);
    if let Ok(Planning { unprobed, plan, .. }) = &planning
        && !unprobed.is_empty()
    {
        let (members, remarks) =
            probe_members(inputs, config_graph, state, options, unprobed, context, &observed).await;
        observed.members = Some(members);
        observed.remarks.extend(remarks);
        find_earlier_data(inputs, plan, context.look, &mut observed).await;
        // Discard the first plan's diagnostics: the second plan reports them more accurately.
        *diagnostics = earlier_diagnostics;
        planning = make(inputs, config_graph, state, &observed, options, diagnostics);
    }
    if planning.is_err() {
        // Report unreachable hosts first, because they may have caused the other errors.
        let others = std::mem::take(diagnostics);
        for cause in observed.host_errors() {
            diagnostics.push(cause);
        }
        diagnostics.extend(others);
    }
    let planning = planning?;
    // These checks query the hosts about the planned steps, which a pure planner cannot do.
    let in_use = files_in_use::check(&planning, &inputs.registry, context.look, diagnostics);
    let ((), shared, unmet, unstartable) = tokio::join!(
        in_use,
        shared_files::check(&planning.plan, state, &observed, &inputs.registry, context.look),
        preflight(inputs, &planning.plan, context.look),
        check_restarts(inputs, &planning.plan, context.look)
    );
    diagnostics.extend_with(shared.refusal);
    for failure in shared.failures {
        diagnostics.push(failure.diagnostic());
    }
    for error in unmet.into_iter().chain(unstartable) {
        diagnostics.push(error);
    }
    diagnostics.reported()?;
    Ok((planning, observed))
}
