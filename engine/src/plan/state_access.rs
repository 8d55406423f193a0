//! What a reviewer must know about access to the state, besides a change of its recipients.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::addr::InstanceAddr;
use crate::state::Recipients;

/// Who can sign the state, and what its removed recipients have seen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateAccess {
    /// The configured recipients, if this is the first plan of the state.
    pub first_recipients: Recipients,
    /// The public key that signs the state after the plan, if it has not done so before.
    pub new_signing_key: Option<String>,
    /// A public key that is trusted, although it signs the state neither before nor after the plan.
    pub second_signing_key: Option<String>,
    /// The objects whose private keys the removed recipients can decrypt.
    pub exposed_keys: BTreeSet<InstanceAddr>,
    /// The blocks whose sensitive values they can decrypt, such as `output.password`.
    pub exposed_values: BTreeSet<String>,
}

impl StateAccess {
    /// Returns true if there is nothing to review.
    pub fn is_empty(&self) -> bool {
        *self == StateAccess::default()
    }
}
