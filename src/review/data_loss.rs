//! Finds the data that a plan deletes irrecoverably. It is repeated at the end of the plan, where
//! it is hard to miss.

use quorate_engine::plan::{Action, Plan, PlannedObject};
use quorate_engine::schema::Attr;
use quorate_engine::world::Op;

use super::object_diff::step_line;
use super::schemas::schema;
use crate::text::clean;

/// Lists the directory trees and the keys that the plan permanently deletes.
pub fn losses(plan: &Plan) -> Vec<String> {
    let steps = plan.objects.iter().flat_map(|object| object.change.steps());
    let trees = steps.filter(|step| matches!(step.op, Op::RemoveTree { .. })).map(step_line);
    trees.chain(plan.objects.iter().filter_map(lost_key)).collect()
}

/// Describes the key that is lost with an object, if the state holds its only copy.
fn lost_key(object: &PlannedObject) -> Option<String> {
    let is_destroyed = matches!(object.change.action(), Action::Delete | Action::Replace);
    let before = object.change.before()?;
    let is_there = |attr: &Attr| before.attr(attr.name).is_some_and(|value| !value.is_null());
    let attrs = &schema(&object.addr.block.kind)?.attrs;
    let mut sealed = attrs.iter().filter(|attr| attr.is_sealed);
    (is_destroyed && sealed.any(is_there)).then(|| {
        let addr = object.addr.to_string();
        format!("{}: its private key, which exists only in the state", clean(&addr))
    })
}
