//! Finds the changes of a plan that would restart, replace or remove something.

use quorate_engine::plan::{Action, Plan, PlannedObject};
use quorate_engine::world::{Op, Step, UnitVerb};
use quorate_providers::builtin_block::is_in_snapshot_job;

/// Describes each such change in one line.
pub(super) fn of(plan: &Plan) -> Vec<String> {
    plan.objects.iter().filter(|object| is_disruptive(plan, object)).map(describe).collect()
}

fn is_disruptive(plan: &Plan, object: &PlannedObject) -> bool {
    // Its units serve nobody. They often differ, because their bucket encrypts for the lost key.
    if is_in_snapshot_job(&object.addr) {
        return false;
    }
    // No configuration would avoid it, and only a new state lets Quorate renew anything.
    if is_due_renewal(object) {
        return false;
    }
    let change = &object.change;
    if change.action() == Action::Replace {
        return true;
    }
    if !change.member_changes().is_empty() || change.restarts_members() {
        return true;
    }
    if plan.disruptions.iter().any(|disruption| disruption.objects.contains(&object.addr)) {
        return true;
    }
    change.steps().into_iter().any(stops_process)
}

/// Returns true if a node restarts only because its certificates are about to expire.
pub(super) fn is_due_renewal(object: &PlannedObject) -> bool {
    object.change.planned().is_some_and(|planned| planned.is_due_renewal)
}

fn stops_process(step: &Step) -> bool {
    let stops_unit = matches!(step.op, Op::Unit { verb: UnitVerb::Restart | UnitVerb::Stop, .. });
    stops_unit || !step.effects.is_empty()
}

fn describe(object: &PlannedObject) -> String {
    let notes = object.change.planned().map(|planned| planned.notes.join("; "));
    let written = object.change.steps().into_iter().find_map(|step| match &step.op {
        Op::WriteFile { path, .. } => Some(format!("{path} differs")),
        _ => None,
    });
    match notes.filter(|notes| !notes.is_empty()).or(written) {
        Some(reason) => format!("{} would cause a restart: {reason}", object.addr),
        None => format!("{} would cause a restart", object.addr),
    }
}
