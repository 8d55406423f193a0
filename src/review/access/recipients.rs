//! Describes who can decrypt and sign the state, and what a removed recipient keeps.

use quorate_engine::plan::{Plan, StateAccess};
use quorate_engine::state::RecipientChange;

use super::copied_keys::kept_after_removal;
use super::{Access, AccessKind};
use crate::files::names::KEY_FILE;

/// Returns the entries of the row `Access` that concern the state.
pub fn access(plan: &Plan) -> Vec<Access> {
    let RecipientChange { added, removed } = plan.recipients.clone().unwrap_or_default();
    let kind = AccessKind::StateRecipient;
    let mut entries = Vec::new();
    for recipient in added.union(&plan.state_access.first_recipients) {
        entries.push(Access::grant(kind, format!("{recipient} can decrypt the state")));
    }
    for recipient in &removed {
        entries.push(Access::revoke(kind, format!("{recipient} can no longer decrypt the state")));
    }
    if !removed.is_empty() {
        // They qualify the removal, so they have its effect and stay next to it.
        for kept in kept_after_removal(plan) {
            entries.push(Access::revoke(kind, format!("Removed recipients keep {kept}")));
        }
    }
    entries.extend(signing_keys(&plan.state_access));
    entries
}

/// The keys are not printed. They tell a reviewer nothing, and differ in every cluster.
fn signing_keys(access: &StateAccess) -> Vec<Access> {
    let mut lines = Vec::new();
    if access.new_signing_key.is_some() {
        lines.push(format!(
            "Whoever created the new signing key can sign the state. The author of {KEY_FILE} must \
             be a remaining recipient"
        ));
    }
    if access.second_signing_key.is_some() {
        lines.push(format!(
            "Holders of the second signing key can forge the state, even if they are no longer \
             recipients, until you drop it from {KEY_FILE}"
        ));
    }
    lines.into_iter().map(|line| Access::grant(AccessKind::SigningKey, line)).collect()
}

#[cfg(test)]
mod tests {
    use quorate_engine::config::Settings;
    use quorate_engine::state::parse;

    use super::*;
    use crate::keys::state_access;

    #[test]
    fn removal_names_the_kubernetes_keys() {
        let state =
            parse(include_bytes!("../../../state-examples/0.1.0/quorate.state.json"), "").unwrap();
        let removed = ["age1bob".to_owned()].into();
        let change = RecipientChange { removed, ..RecipientChange::default() };
        let mut plan = Plan { recipients: Some(change), ..Plan::default() };
        plan.state_access = state_access::of(&plan, &state, &Settings::default(), None);

        let lines: Vec<String> = access(&plan).iter().map(Access::line).collect();
        assert!(lines[1].contains("Remove that first"), "{lines:#?}");
        assert!(lines.iter().any(|line| line.contains("stay administrators")), "{lines:#?}");
        assert!(lines.iter().any(|line| line.contains("No rotation removes that")), "{lines:#?}");
    }
}
