//! Summary sentences for a whole plan.

use quorate_engine::plan::{Action, Plan, Summary};
use quorate_engine::scope::{Extent, Goal};

/// Explains what was compared, for a plan without changes.
pub fn no_changes_sentence(plan: &Plan) -> String {
    if plan.failures.is_empty() {
        return what_was_compared(plan).to_owned();
    }
    let failures: Vec<&str> = plan.failures.iter().map(String::as_str).collect();
    format!("Quorate found nothing to change, but a check has failed: {}.", failures.join("; "))
}

fn what_was_compared(plan: &Plan) -> &'static str {
    match plan.options.goal {
        _ if !plan.unreached.is_empty() => {
            "Quorate found no differences on the reachable hosts. Some hosts are unreachable and \
             may need changes."
        }
        _ if plan.offline.is_some() => {
            "Quorate has compared the state with your configuration and found no differences. The \
             hosts may still differ from the state."
        }
        Goal::Destroy => {
            "Either you have not created any objects yet or the existing objects were already \
             deleted outside of Quorate."
        }
        Goal::RenewOnly => {
            "Quorate has checked the certificates in the state, and none is due for renewal. With \
             -renew-only, configuration changes are ignored."
        }
        Goal::Converge if plan.options.extent != Extent::All => {
            "Quorate has compared only a part of your configuration with your hosts, and found no \
             differences."
        }
        Goal::Converge => {
            "Quorate has compared your hosts with your configuration and found no differences, so \
             no changes are needed."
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
