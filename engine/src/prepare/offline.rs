//! Plans without any host, from observations that are derived from the state.
//!
//! The planner and the resource types' `plan` are the same as for a real plan, and cannot tell
//! where their observations come from. This module has no [`Look`](crate::world::Look), so it
//! cannot contact a host.
//!
//! Recording the hosts' replies and replaying them was rejected. A new configuration asks other
//! queries than the recorded ones, and some replies contain keys.

use crate::config_graph::ConfigGraph;
use crate::diag::{Diagnostics, Reported};
use crate::evaluation::Inputs;
use crate::observe::{offline, offline_hosts};
use crate::plan::{Assumptions, OfflinePlan, Plan, make, schedule};
use crate::scope::PlanOptions;
use crate::state::State;
use crate::world::Host;

/// Creates the plan that [`prepare`](crate::prepare::prepare) would, if the hosts were as the state
/// records them, every cluster were healthy, and each new host were empty and like the others.
///
/// # Errors
/// All errors are added to `diagnostics`. A plan that cannot be made without a host is an external
/// fault, so that it can be told from a refusal.
pub fn plan(
    inputs: &Inputs,
    config_graph: &ConfigGraph,
    state: &State,
    options: &PlanOptions,
    diagnostics: &mut Diagnostics,
) -> Result<OfflinePlan, Reported> {
    let observed = offline::objects(inputs, config_graph, state, options, diagnostics)?;
    let planning = make(inputs, config_graph, state, &observed, options, diagnostics)?;
    // A plan whose changes cannot be ordered is refused when it is saved or applied.
    if let Err(error) = schedule(&planning, config_graph, &inputs.config, state) {
        return Err(diagnostics.error(error));
    }
    let withheld = inputs.variables.iter().filter(|(_, value)| value.is_withheld());
    let assumptions = Assumptions {
        now: inputs.now,
        recorded_at: state.history.last().map(|run| run.time.clone()),
        new_hosts: offline_hosts::new_hosts(state, &observed, &inputs.registry),
        withheld_variables: withheld.map(|(name, _)| name.clone()).collect(),
    };
    let mut hosts = offline_hosts::configured_hosts(&observed, &inputs.registry);
    for object in &planning.plan.objects {
        hosts.extend(object.change.before().and_then(Host::of_object));
        hosts.extend(object.change.after().and_then(Host::of_object));
    }
    Ok(OfflinePlan { plan: Plan { offline: Some(assumptions), ..planning.plan }, hosts })
}
