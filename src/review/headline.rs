//! Summary sentences for a whole plan.

use quorate_engine::plan::{Action, Goal, Plan, Refresh, Summary};

/// The note for a plan created with `-refresh=false`.
pub const NOT_REFRESHED: &str = "The hosts were not refreshed (-refresh=false). This plan is based on \
                           the state and does not show changes made outside of Quorate.";

/// Explains what was compared, for a plan without changes.
pub fn no_changes_sentence(plan: &Plan) -> &'static str {
    match (plan.options.goal, plan.options.refresh) {
        _ if !plan.unreached.is_empty() => {
            "Quorate found no differences on the reachable hosts. Some hosts are unreachable and \
             may need changes."
        }
        (Goal::Destroy, _) => {
            "Either you have not created any objects yet or the existing objects were already \
             deleted outside of Quorate."
        }
        (Goal::RefreshOnly, _) => {
            "Quorate has checked that the real hosts still match the result of your most recent \
             changes, and found no differences."
        }
        (Goal::RenewOnly, _) => {
            "Quorate has checked the certificates in the state, and none is due for renewal. With \
             -renew-only, configuration changes are ignored."
        }
        (Goal::Converge, Refresh::Enabled) => {
            "Quorate has compared your hosts with your configuration and found no differences, so \
             no changes are needed."
        }
        (Goal::Converge, Refresh::Disabled) => {
            "Quorate has compared the state with your configuration and found no differences. The \
             hosts were not refreshed (-refresh=false), so changes made outside of Quorate are not \
             shown."
        }
    }
}

/// `1 to import, 0 to add, 0 to change, 0 to destroy, 1 to forget`
pub fn plan_counts(plan: &Plan) -> String {
    let forgotten = plan.objects.iter().filter(|o| o.change.action() == Action::Forget).count();
    let forget = if forgotten > 0 { format!(", {forgotten} to forget") } else { String::new() };
    format!("{}{forget}", counts(plan.summary()))
}

/// `1 to import, 0 to add, 0 to change, 0 to destroy`
pub fn counts(summary: Summary) -> String {
    let Summary { import, add, change, destroy } = summary;
    let import = if import > 0 { format!("{import} to import, ") } else { String::new() };
    format!("{import}{add} to add, {change} to change, {destroy} to destroy")
}

/// `1 imported, 0 added, 0 changed, 0 destroyed`
pub fn counts_done(summary: Summary) -> String {
    let Summary { import, add, change, destroy } = summary;
    let import = if import > 0 { format!("{import} imported, ") } else { String::new() };
    format!("{import}{add} added, {change} changed, {destroy} destroyed")
}
