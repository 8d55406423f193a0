//! Refuses a plan that leaves the backups to someone who was removed from the state.

use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::Plan;
use quorate_engine::state::{Recipients, State};
use quorate_engine::value::Value;

/// Fails if a former recipient of the state would still be in an object after the plan.
/// The snapshot job drops such a recipient by itself, unless the configuration also lists the key.
///
/// All of the history counts, because `state reseal` removes a recipient without a plan. All
/// objects are searched, because a snapshot job can also come from `builtin:etcd-snapshots` alone,
/// or encrypt in its `copy` command.
pub fn check(plan: &Plan, state: &State, current: &Recipients) -> Result<(), Diagnostic> {
    for recipient in state.all_recipients().difference(current) {
        for object in &plan.objects {
            if !object.change.after().is_some_and(|after| mentions(after, recipient)) {
                continue;
            }
            let detail = format!(
                "{recipient} is no longer in the \"seal\" block, but stays in {}. Its owner could \
                 read all data in future backups. Nothing was changed.",
                object.addr
            );
            let help = "Also remove it from `snapshots.s3.recipients`, or wherever else the \
                        configuration has it. To let its owner read only the backups, list a new \
                        identity of theirs there.";
            let summary = "Removed recipient can still decrypt backups";
            return Err(Diagnostic::error(summary, detail).help(help));
        }
    }
    Ok(())
}

fn mentions(value: &Value, recipient: &str) -> bool {
    match value.bare() {
        Value::String(text) => text.contains(recipient),
        other => other.parts().any(|part| mentions(part, recipient)),
    }
}
