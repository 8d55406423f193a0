//! Plans without any host, from observations that are derived from the state.
//!
//! This module takes the place of [`crate::observe`] and [`crate::prepare`]. The planner and the
//! resource types' `plan` are the same, except that a member's new host is only a warning. It has
//! no [`Look`](crate::world::Look), so it cannot contact a host.
//!
//! Recording the hosts' replies and replaying them was rejected. A new configuration asks other
//! queries than the recorded ones, and some replies contain keys.

mod hosts;
mod observe;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

pub use hosts::ExpectedHost;

use crate::config_graph::ConfigGraph;
use crate::diag::{Diagnostics, Reported};
use crate::evaluation::Inputs;
use crate::plan::{Plan, PlanOptions, make, schedule};
use crate::state::State;
use crate::value::Text;
use crate::world::Host;

/// A plan that rests on assumptions, and can only be shown.
///
/// It has neither the [`Planning`](crate::plan::Planning) that an apply takes, nor the inputs and
/// observations from which a saved plan is recomputed.
#[derive(Debug)]
pub struct OfflinePlan {
    plan: Plan,
    hosts: BTreeSet<Host>,
}

impl OfflinePlan {
    /// Returns the changes. [`Plan::offline`] is set.
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Returns the hosts that a real plan would connect to: those of its data sources, and the old
    /// and new hosts of its objects.
    pub fn hosts(&self) -> &BTreeSet<Host> {
        &self.hosts
    }
}

/// What an offline plan assumes, beyond what every offline plan does.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assumptions {
    /// The time of the plan, in Unix seconds.
    pub now: i64,
    /// When the last run that changed the state began, in RFC 3339. `None` if there was none.
    pub recorded_at: Option<String>,
    /// The names of the hosts that are assumed to be empty.
    pub new_hosts: Vec<Text>,
    /// The names of the sensitive variables that are assumed to be unchanged.
    pub withheld_variables: Vec<Text>,
}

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
    let observed = observe::objects(inputs, config_graph, state, options, diagnostics)?;
    let planning = make(inputs, config_graph, state, &observed, options, diagnostics)?;
    // A plan whose changes cannot be ordered is refused when it is saved or applied.
    if let Err(error) = schedule(&planning, config_graph, &inputs.config, state) {
        return Err(diagnostics.error(error));
    }
    let withheld = inputs.variables.iter().filter(|(_, value)| value.is_withheld());
    let assumptions = Assumptions {
        now: inputs.now,
        recorded_at: state.history.last().map(|run| run.time.clone()),
        new_hosts: hosts::new_hosts(state, &observed, &inputs.registry),
        withheld_variables: withheld.map(|(name, _)| name.clone()).collect(),
    };
    let mut hosts = hosts::configured_hosts(&observed, &inputs.registry);
    for object in &planning.plan.objects {
        hosts.extend(object.change.before().and_then(Host::of_object));
        hosts.extend(object.change.after().and_then(Host::of_object));
    }
    Ok(OfflinePlan { plan: Plan { offline: Some(assumptions), ..planning.plan }, hosts })
}
