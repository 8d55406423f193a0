//! The part of a plan file that is shown. The file of an offline plan has nothing else.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::PlanFileError;
use super::file::{self, Kind};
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

/// The fields that the documents of both kinds have. They are written from references, and read
/// without a JSON tree in between, which would take several times the memory of the plan.
#[derive(Serialize, Deserialize)]
struct Document<'p> {
    now: i64,
    state: StateVersion,
    variables: Cow<'p, BTreeMap<Text, Value>>,
    plan: Cow<'p, Plan>,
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
    let plan = Plan { base: (state.lineage, state.serial), ..plan.into_owned() };
    Ok(Viewable { plan, variables: variables.into_owned(), now, review })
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
    let (lineage, serial) = offline.plan().base.clone();
    let document = Document {
        now: inputs.now,
        state: StateVersion { lineage, serial },
        variables: Cow::Borrowed(&inputs.variables),
        plan: Cow::Borrowed(offline.plan()),
        review,
    };
    let bytes = with_secrets(&mut Vec::new(), || file::wrap(Kind::Offline, &document));
    let bytes = bytes.map_err(|error| bug(&error))?;
    read_viewable(&bytes).map_err(|reason| bug(&reason))?;
    Ok(bytes)
}
