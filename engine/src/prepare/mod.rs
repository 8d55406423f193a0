//! Observes the hosts and creates a plan.
//!
//! The hosts are observed once, and the plan is made from that. The exception is a plan that covers
//! only a part of a cluster, as with `-target`. It contacts the other members only if it turns out
//! to need them, and is then made again. Likewise, only a plan that disrupts a node reads that
//! node's pods, which would take a request for each node of the cluster otherwise.

mod observed_once;
pub mod offline;
pub(crate) mod workers;

use self::observed_once::ObservedOnce;
use self::workers::{WithoutWorkers, find_workers_in_repair, refuse_borrowed_ids};
use crate::config_graph::ConfigGraph;
use crate::diag::{Diagnostics, Reported};
use crate::evaluation::Inputs;
use crate::observe::{ObserveContext, observe, probe_skipped_peers};
use crate::observed::Observed;
use crate::plan::{Planning, make};
use crate::preflight::host_requirements::{check_restarts, find_earlier_data, preflight};
use crate::preflight::{files_in_use, shared_files};
use crate::scope::{Goal, PlanOptions};
use crate::state::State;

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
    let earlier_diagnostics = diagnostics.clone();
    let observed_once = ObservedOnce::new(context.look, inputs.registry.machines.as_deref());
    let mut look = WithoutWorkers::new(&observed_once);
    loop {
        let context = ObserveContext { look: &look, ..context };
        let prepared = observe_and_plan(inputs, config_graph, state, options, context, diagnostics);
        let prepared = prepared.await;
        // `destroy` would take such a worker for lost, and leave its files behind.
        if prepared.is_ok() || options.goal == Goal::Destroy {
            return prepared;
        }
        if !look.leave_out(inputs, config_graph, state, diagnostics) {
            return prepared;
        }
        *diagnostics = earlier_diagnostics.clone();
    }
}

async fn observe_and_plan(
    inputs: &Inputs,
    config_graph: &ConfigGraph,
    state: &State,
    options: &PlanOptions,
    context: ObserveContext<'_>,
    diagnostics: &mut Diagnostics,
) -> Result<(Planning, Observed), Reported> {
    let mut observed = observe(inputs, config_graph, state, options, context, diagnostics).await?;
    refuse_borrowed_ids(inputs, state, &observed, diagnostics);
    diagnostics.reported()?;
    // `destroy` needs all hosts, or it would leave their files behind.
    if options.goal != Goal::Destroy {
        observed.in_repair = find_workers_in_repair(inputs, state, &observed, context.look).await;
    }
    let earlier_diagnostics = diagnostics.clone();
    let planning = loop {
        let planning = make(inputs, config_graph, state, &observed, options, diagnostics);
        let needed = match &planning {
            Ok(planning) => planning.plan.involved_members.clone(),
            // Skipped members count as unreachable, which may be the only reason for the refusal.
            Err(_) => observed.members_on_contacted_hosts(),
        };
        let has_probed =
            probe_skipped_peers(inputs, options, &needed, context, &mut observed).await;
        let request = planning.as_ref().ok().and_then(|planning| planning.survey_request.clone());
        if !has_probed && !survey_machines(inputs, request, context, &mut observed).await {
            break planning;
        }
        *diagnostics = earlier_diagnostics.clone();
    };
    if planning.is_err() {
        // Report unreachable hosts first, because they may have caused the other errors.
        let others = std::mem::take(diagnostics);
        for cause in observed.host_errors() {
            diagnostics.push(cause);
        }
        diagnostics.extend(others);
    }
    let mut planning = planning?;
    find_earlier_data(inputs, &mut planning, context.look, &mut observed, diagnostics).await;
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

/// Reads what a plan needs to know about the machines that it disrupts. Returns false if there was
/// nothing left to read.
async fn survey_machines(
    inputs: &Inputs,
    request: Option<serde_json::Value>,
    context: ObserveContext<'_>,
    observed: &mut Observed,
) -> bool {
    let Some(machines) = &inputs.registry.machines else { return false };
    let Some(request) = request else { return false };
    if observed.survey.is_some() {
        return false;
    }
    observed.survey = Some(machines.survey(context.look, &request).await);
    true
}
