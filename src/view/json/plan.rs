//! A plan in Terraform's JSON representation.
//!
//! It contains what policy tools read: `resource_changes`, `planned_values`, `variables` and
//! outputs. Terraform's copies of the configuration and the prior state are left out, because the
//! tools in `tests/policy_tools` do not need them.

use std::collections::BTreeMap;

use quorate_engine::plan::{Plan, PlannedObject, UnreachableHost};
use quorate_engine::provider::Registry;
use quorate_engine::value::{Text, Value};
use serde_json::{Map, Value as Json, json};

use super::changes::{object_change, object_drift, output_change};
use super::values::value_json;
use super::{TERRAFORM, object_json, root_module};

/// Returns the JSON plan. `timestamp` is the plan's creation time in RFC 3339.
pub fn document(
    plan: &Plan,
    variables: &BTreeMap<Text, Value>,
    timestamp: &str,
    registry: &Registry,
) -> Json {
    let mut objects: Vec<&PlannedObject> = plan.objects.iter().collect();
    objects.sort_by_key(|object| &object.addr);
    let drift = objects
        .iter()
        .filter_map(|object| Some(object_drift(&object.addr, object.drift.as_ref()?)));
    let planned =
        objects.iter().filter_map(|object| Some((&object.addr, planned_object(object, registry)?)));
    let outputs =
        plan.outputs.iter().map(|(name, output)| (name.to_string(), output_change(output)));
    let variables = variables.iter();
    let variables =
        variables.map(|(name, value)| (name.to_string(), json!({ "value": value_json(value) })));
    let mut document = json!({
        "applyable": !plan.is_no_op(),
        // Tools reject a plan without this key. The configuration itself is in the repository.
        "configuration": { "root_module": {} },
        "complete": plan.is_complete(),
        "errored": false,
        "format_version": "1.2",
        "planned_values": { "root_module": root_module(planned) },
        "quorate_version": env!("CARGO_PKG_VERSION"),
        "terraform_version": TERRAFORM,
        "timestamp": timestamp,
    });
    let parts: [(_, Json); 7] = [
        ("output_changes", Json::Object(outputs.collect())),
        ("resource_changes", objects.iter().map(|object| object_change(object)).collect()),
        ("resource_drift", drift.collect()),
        ("steps_after", plan.final_steps().iter().map(super::changes::step_json).collect()),
        ("steps_before", plan.safeguards.before.iter().map(super::changes::step_json).collect()),
        ("unreached_hosts", plan.unreached.iter().map(unreached_json).collect()),
        ("variables", Json::Object(variables.collect())),
    ];
    for (name, part) in parts.into_iter().filter(|(_, part)| !is_empty(part)) {
        document[name] = part;
    }
    document
}

/// Returns an object with its planned values.
fn planned_object(object: &PlannedObject, registry: &Registry) -> Option<Json> {
    let schema = registry.schema(object.addr.block.mode, &object.addr.block.kind);
    let version = schema.map_or(0, |schema| schema.version);
    Some(object_json(&object.addr, version, object.change.after()?))
}

fn is_empty(json: &Json) -> bool {
    json.as_object().is_some_and(Map::is_empty) || json.as_array().is_some_and(Vec::is_empty)
}

/// Converts an unreachable host and its skipped objects to JSON.
fn unreached_json(unreached: &UnreachableHost) -> Json {
    let objects: Vec<String> = unreached.objects.iter().map(ToString::to_string).collect();
    let error = &unreached.error;
    json!({
        "host": &*unreached.host.name,
        "summary": error.summary,
        "detail": error.detail,
        "objects": objects,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::plan::tests::sample;
    use quorate_engine::plan::Drift;

    #[test]
    fn empty_sections_are_omitted() {
        let value = |text: &str| Value::object([("a", text.into())]);
        let mut drifted = sample::update("toy_thing.b", value("old"), value("new"), vec![]);
        drifted.drift = Some(Drift::Changed { stored: value("x"), seen: value("old") });
        let registry = Registry::default();
        let json =
            |plan: &Plan| document(plan, &BTreeMap::new(), "2026-01-01T00:00:00Z", &registry);
        let some = json(&sample::plan([drifted]));
        assert_eq!(some["resource_drift"][0]["address"], "toy_thing.b");
        assert_eq!(some["resource_changes"][0]["change"]["after"]["a"], "new");
        for name in ["output_changes", "resource_changes", "resource_drift", "unreached_hosts"] {
            assert!(json(&sample::plan([])).get(name).is_none(), "{name}");
        }
    }
}
