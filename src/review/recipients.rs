//! Describes a change of the people and jobs that can decrypt the state.

use quorate_engine::plan::Plan;

use super::Access;
use super::AccessKind::StateRecipient;

/// Lists the recipients that gain or lose access to the state.
pub fn access(plan: &Plan) -> Vec<Access> {
    let Some(change) = &plan.recipients else { return Vec::new() };
    let mut all = Vec::new();
    for recipient in &change.added {
        all.push(Access::grant(
            StateRecipient,
            format!("The state can be decrypted by {recipient}"),
        ));
    }
    for recipient in &change.removed {
        let description = format!("{recipient} keeps the CA key until you rotate the CA");
        all.push(Access::revoke(StateRecipient, description));
    }
    all
}
