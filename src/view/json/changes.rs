//! Resource and output changes in Terraform's JSON plan format.

use quorate_engine::addr::{InstanceAddr, Key};
use quorate_engine::plan::{
    Change, DeleteReason, Drift, OutputChange, PlannedObject, ReplaceOrder, ReplaceReason,
};
use quorate_engine::value::Value;
use quorate_engine::world::Step;
use serde_json::{Value as Json, json};

use super::identity_json;
use super::values::{sensitive_json, unknown_json, value_json};

/// Returns an entry of `resource_changes`. Quorate's extensions are under the `quorate` key.
pub fn object_change(object: &PlannedObject) -> Json {
    let change = &object.change;
    let mut json = located(&object.addr);
    if let Some(from) = &object.moved_from {
        json["previous_address"] = json!(from.to_string());
    }
    let mut detail = difference(change.before(), change.after());
    detail["actions"] = actions(change);
    if let Some(id) = &object.importing {
        detail["importing"] = json!({ "id": &**id });
    }
    let paths = replace_paths(change);
    if !paths.is_empty() {
        detail["replace_paths"] = Json::Array(paths);
    }
    json["change"] = detail;
    if let Some(reason) = reason(object) {
        json["action_reason"] = json!(reason);
    }
    let extensions = extensions(change);
    if extensions != json!({}) {
        json["quorate"] = extensions;
    }
    json
}

/// Returns an entry of `resource_drift`.
pub fn object_drift(addr: &InstanceAddr, drift: &Drift) -> Json {
    let (stored, seen, action) = match drift {
        Drift::Gone { stored } => (stored, None, "delete"),
        Drift::Changed { stored, seen } => (stored, Some(seen), "update"),
    };
    let mut json = located(addr);
    json["change"] = difference(Some(stored), seen);
    json["change"]["actions"] = json!([action]);
    json
}

/// Returns an entry of `output_changes`.
pub fn output_change(output: &OutputChange) -> Json {
    let before = output.before.as_ref();
    let after = output.after.as_ref();
    let action = match (before, after) {
        (None, Some(_)) => "create",
        (Some(_), None) => "delete",
        (before, after) if before == after => "no-op",
        _ => "update",
    };
    let sensitive = before.into_iter().chain(after).any(|value| value.is_sensitive());
    let mut json = difference(before, after);
    json["actions"] = json!([action]);
    json["before_sensitive"] = json!(sensitive);
    json["after_sensitive"] = json!(sensitive);
    if after.is_none_or(Value::is_wholly_known) {
        json["after_unknown"] = json!(false);
    }
    json
}

/// Returns Terraform's `actions` list for a change.
fn actions(change: &Change) -> Json {
    match change {
        Change::Replace { order: ReplaceOrder::CreateThenDestroy, .. } => {
            json!(["create", "delete"])
        }
        Change::Replace { .. } => json!(["delete", "create"]),
        _ => json!([change.action()]),
    }
}

/// Returns Terraform's `action_reason`, if there is one.
fn reason(object: &PlannedObject) -> Option<&'static str> {
    let PlannedObject { change, addr, .. } = object;
    let unwanted = match object.moved_from {
        Some(_) => "delete_because_no_move_target",
        None => "delete_because_no_resource_config",
    };
    match change {
        Change::Replace { .. } => change.replace_reason().map(replace_reason),
        Change::Read { after } if after.is_wholly_known() => {
            Some("read_because_dependency_pending")
        }
        Change::Read { .. } => Some("read_because_config_unknown"),
        Change::Delete { because: DeleteReason::NotInConfiguration, .. }
        | Change::Forget { .. } => Some(unwanted),
        Change::Delete { because: DeleteReason::WrongRepetition, .. } => {
            Some("delete_because_wrong_repetition")
        }
        Change::Delete { because: DeleteReason::NoSuchInstance, .. } => Some(match addr.key {
            Some(Key::Index(_)) => "delete_because_count_index",
            Some(Key::Name(_)) => "delete_because_each_key",
            None => "delete_because_wrong_repetition",
        }),
        _ => None,
    }
}

fn replace_reason(reason: &ReplaceReason) -> &'static str {
    match reason {
        ReplaceReason::Tainted => "replace_because_tainted",
        ReplaceReason::Requested => "replace_by_request",
        ReplaceReason::Attribute(_) | ReplaceReason::Type(_) => "replace_because_cannot_update",
    }
}

fn located(addr: &InstanceAddr) -> Json {
    let mut json = identity_json(addr);
    if let Some(key) = addr.deposed {
        json["deposed"] = json!(key.to_string());
    }
    if !addr.module.0.is_empty() {
        json["module_address"] = json!(addr.module.to_string());
    }
    json
}

/// Returns a `change` object without its `actions`.
fn difference(before: Option<&Value>, after: Option<&Value>) -> Json {
    let sensitive = |value: Option<&Value>| value.map_or(json!(false), sensitive_json);
    let mut json = json!({
        "before": before.map_or(Json::Null, value_json),
        "after_unknown": after.filter(|after| !after.is_wholly_known()).map_or(json!({}), unknown_json),
        "before_sensitive": sensitive(before),
        "after_sensitive": sensitive(after),
    });
    // An unknown value is omitted, which is not the same as null.
    if after.is_none_or(|after| !after.is_unknown() || after.is_sensitive()) {
        json["after"] = after.map_or(Json::Null, value_json);
    }
    json
}

/// Returns the attributes that force a replacement.
fn replace_paths(change: &Change) -> Vec<Json> {
    let Change::Replace { because, .. } = change else { return Vec::new() };
    let attribute = |reason: &ReplaceReason| match reason {
        ReplaceReason::Attribute(name) => Some(json!([name])),
        _ => None,
    };
    because.iter().filter_map(attribute).collect()
}

/// Returns the fields that Terraform does not have: steps on hosts, disrupted members, notes.
fn extensions(change: &Change) -> Json {
    let mut extensions = json!({});
    let steps = change.steps();
    if !steps.is_empty() {
        extensions["steps"] = steps.into_iter().map(step_json).collect();
    }
    if change.rollbacks().next().is_some() {
        let undo = change.rollbacks().flat_map(|rollback| &rollback.steps);
        extensions["rollback"] = undo.map(step_json).collect();
    }
    if let Some(last) = change.member_changes().last() {
        extensions["member"] = json!(last.kind);
    }
    if let Some(planned) = change.planned().filter(|planned| !planned.notes.is_empty()) {
        extensions["notes"] = json!(planned.notes);
    }
    extensions
}

/// Converts a step and its host to JSON.
pub(super) fn step_json(step: &Step) -> Json {
    json!({ "host": step.host.as_ref().map(|host| &*host.name), "does": step.op.to_string() })
}
