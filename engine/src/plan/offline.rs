//! A plan that was made without any host.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Plan, StateAccess};
use crate::value::Text;
use crate::world::Host;

/// A plan that rests on assumptions, and can only be shown.
///
/// It has neither the [`Planning`](crate::plan::Planning) that an apply takes, nor the inputs and
/// observations from which a saved plan is recomputed.
#[derive(Debug)]
pub struct OfflinePlan {
    pub(crate) plan: Plan,
    pub(crate) hosts: BTreeSet<Host>,
}

impl OfflinePlan {
    /// Returns the changes. [`Plan::offline`] is set.
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Sets [`Plan::state_access`].
    pub fn set_state_access(&mut self, access: StateAccess) {
        self.plan.state_access = access;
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
