//! The part of a plan file that is shown. The file of an offline plan has nothing else.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::file::{self, Kind};
use super::{PlanFileError, part};
use crate::diag::Diagnostic;
use crate::evaluation::Inputs;
use crate::plan::{OfflinePlan, Plan};
use crate::value::{Text, Value, with_secrets};

/// A plan as it is reviewed, with placeholders for sensitive values.
pub struct Viewable {
    /// The plan.
    pub plan: Plan,
    /// The values of the root module's variables.
    pub variables: BTreeMap<Text, Value>,
    /// The time of the plan, in Unix seconds.
    pub now: i64,
    /// The additional data that was saved with the plan.
    pub review: Json,
}

/// The fields that the documents of both kinds have.
#[derive(Serialize, Deserialize)]
struct Document {
    now: i64,
    state: StateVersion,
    variables: Json,
    plan: Json,
    review: Json,
}

#[derive(Serialize, Deserialize)]
struct StateVersion {
    lineage: String,
    serial: u64,
}

/// Reads a plan file of either kind in order to show it, and checks its digest.
pub fn read_viewable(bytes: &[u8]) -> Result<Viewable, PlanFileError> {
    let Document { now, state, variables, plan, review } = file::unwrap(bytes)?;
    let plan = Plan { base: (state.lineage, state.serial), ..part(&plan, "plan")? };
    Ok(Viewable { plan, variables: part(&variables, "variables")?, now, review })
}

/// Serializes an offline plan. Its sensitive values are dropped, so nothing has to be sealed.
///
/// # Errors
/// Fails if the plan could not be read again, because its values are nested too deeply.
pub fn write_offline(
    offline: &OfflinePlan,
    inputs: &Inputs,
    review: Json,
) -> Result<Vec<u8>, Box<Diagnostic>> {
    let bug = |reason: &dyn std::fmt::Display| {
        Box::new(Diagnostic::bug("Cannot save plan", format!("Invalid plan file: {reason}.")))
    };
    let parts =
        || Ok((serde_json::to_value(&inputs.variables)?, serde_json::to_value(offline.plan())?));
    let (variables, plan) =
        with_secrets(&mut Vec::new(), parts).map_err(|error: serde_json::Error| bug(&error))?;
    let (lineage, serial) = offline.plan().base.clone();
    let state = StateVersion { lineage, serial };
    let document = Document { now: inputs.now, state, variables, plan, review };
    let bytes = file::wrap(Kind::Offline, &document).map_err(|error| bug(&error))?;
    read_viewable(&bytes).map_err(|reason| bug(&reason))?;
    Ok(bytes)
}
