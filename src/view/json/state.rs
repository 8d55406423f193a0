//! The state in Terraform's JSON representation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_engine::addr::{ConfigAddr, InstanceAddr};
use quorate_engine::state::Status;
use quorate_engine::value::{Text, Value};
use serde_json::{Value as Json, json};

use super::{TERRAFORM, object_json, root_module, value_json};

/// An object in the state.
pub struct StateObject {
    /// The address of the object.
    pub addr: InstanceAddr,
    /// The version of its type's schema.
    pub schema_version: u32,
    /// The attributes. Encrypted values are both sensitive and unknown.
    pub value: Value,
    /// The status, such as tainted or partially created.
    pub status: Status,
    /// The blocks that it depends on.
    pub depends_on: Arc<BTreeSet<ConfigAddr>>,
}

/// Returns the JSON representation of the whole state.
pub fn document(objects: &[StateObject], outputs: &BTreeMap<Text, Value>) -> Json {
    let objects: Vec<_> =
        objects.iter().map(|stored| (&stored.addr, state_object_json(stored))).collect();
    let mut document = json!({ "format_version": "1.0" });
    // As in Terraform, an empty document means that there is no state yet.
    if !objects.is_empty() || !outputs.is_empty() {
        document["terraform_version"] = json!(TERRAFORM);
        document["quorate_version"] = json!(env!("CARGO_PKG_VERSION"));
        document["values"] = json!({ "root_module": root_module(objects) });
        if !outputs.is_empty() {
            let outputs =
                outputs.iter().map(|(name, value)| (name.to_string(), output_json(value)));
            document["values"]["outputs"] = outputs.collect();
        }
    }
    document
}

/// Converts an output to JSON. The type and value are omitted if they are unknown.
fn output_json(value: &Value) -> Json {
    let sensitive = value.is_sensitive();
    let mut output = json!({ "sensitive": sensitive });
    if value.is_wholly_known() || sensitive {
        output["type"] = value.bare().type_of().to_json();
        output["value"] = value_json(value);
    }
    output
}

fn state_object_json(stored: &StateObject) -> Json {
    let mut object = object_json(&stored.addr, stored.schema_version, &stored.value);
    if !stored.depends_on.is_empty() {
        let names = stored.depends_on.iter().map(ToString::to_string);
        object["depends_on"] = names.collect();
    }
    match stored.status {
        Status::Ready => {}
        Status::Tainted => object["tainted"] = json!(true),
        // Quorate extension: an earlier run started a change but did not record its result.
        status => object["quorate"] = json!({ "in_flight": status }),
    }
    object
}
