//! Finds the data that a plan deletes irrecoverably, or takes out of use.

use quorate_engine::plan::{Action, Plan, PlannedObject};
use quorate_engine::world::Op;

use super::SealedKeys;
use crate::text::some_of;

/// Lists the directory trees and the keys that the plan permanently deletes.
pub fn deleted(plan: &Plan) -> Vec<String> {
    let trees = on_hosts(plan, |op| match op {
        Op::RemoveTree { path, what } => Some(format!("{path} ({what})")),
        _ => None,
    });
    trees.into_iter().chain(plan.objects.iter().filter_map(|of| lost_key(plan, of))).collect()
}

/// Lists the data that the plan renames.
pub fn set_aside(plan: &Plan) -> Vec<String> {
    on_hosts(plan, |op| match op {
        Op::SetAside { path, .. } => Some(format!("{path} is renamed, not deleted,")),
        _ => None,
    })
}

fn on_hosts(plan: &Plan, describe: fn(&Op) -> Option<String>) -> Vec<String> {
    let steps = plan.objects.iter().flat_map(|object| object.change.steps());
    let all = super::grouped(steps.filter_map(|step| describe(&step.op).zip(step.host.as_ref())));
    all.into_iter().map(|(what, hosts)| format!("{what} on {}", some_of(hosts))).collect()
}

/// Describes the key that is lost with an object, if the state holds its only copy.
fn lost_key(plan: &Plan, object: &PlannedObject) -> Option<String> {
    if !matches!(object.change.action(), Action::Delete | Action::Replace) {
        return None;
    }
    let addr = &object.addr;
    let keys = SealedKeys::of(addr, object.change.before()?)?;
    let successor = plan.objects.iter().find(|new| {
        let is_similar =
            new.addr.block.kind == addr.block.kind && new.addr.config() != addr.config();
        is_similar && new.change.action() == Action::Create
    });
    let hint = successor.map_or("", |_| " (to rename it instead, first run `quorate state mv`)");
    Some(format!("{}{hint}", keys.description))
}
