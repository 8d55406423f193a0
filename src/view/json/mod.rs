//! State, plans and outputs in Terraform's JSON format.
//!
//! Unlike in Terraform, sensitive values are written as null. The `*_sensitive` maps mark them.

pub mod changes;
pub mod plan;
pub mod state;
pub mod stream;
pub mod values;

use std::collections::BTreeMap;

use quorate_engine::addr::{InstanceAddr, Key, ModuleInstance};
use quorate_engine::value::{Text, Value};
use serde_json::{Value as Json, json};

pub use values::{sensitive_json, unknown_json, value_json};

/// The Terraform version whose JSON format this follows.
pub const TERRAFORM: &str = "1.11.4";

/// Returns the fields that identify an object in any object list.
pub fn identity_json(addr: &InstanceAddr) -> Json {
    let mut object = json!({
        "address": addr.instance().to_string(),
        "mode": addr.block.mode,
        "type": &*addr.block.kind,
        "name": &*addr.block.name,
        "provider_name": provider(&addr.block.kind),
    });
    match &addr.key {
        None => {}
        Some(Key::Index(index)) => object["index"] = json!(index),
        Some(Key::Name(name)) => object["index"] = json!(&**name),
    }
    object
}

/// Returns the address of a type's built-in provider, derived from the type's prefix.
pub fn provider(kind: &str) -> String {
    match kind.split_once('_').map_or(kind, |(first, _)| first) {
        "terraform" => "terraform.io/builtin/terraform".to_owned(),
        family => format!("quorate.io/builtin/{family}"),
    }
}

/// Converts an object and its attributes to JSON.
pub fn object_json(addr: &InstanceAddr, schema_version: u32, value: &Value) -> Json {
    let mut object = identity_json(addr);
    if let Some(key) = addr.deposed {
        object["deposed_key"] = json!(key.to_string());
    }
    object["schema_version"] = json!(schema_version);
    object["values"] = value_json(value);
    object["sensitive_values"] = sensitive_json(value);
    object
}

/// A module with its objects and child modules.
#[derive(Default)]
struct Module {
    resources: Vec<Json>,
    children: BTreeMap<(Text, Option<Key>), Module>,
}

/// Arranges objects into a module tree and returns its root.
fn root_module<'a>(objects: impl IntoIterator<Item = (&'a InstanceAddr, Json)>) -> Json {
    let mut root = Module::default();
    for (addr, object) in objects {
        let mut module = &mut root;
        for call in &addr.module.0 {
            module = module.children.entry(call.clone()).or_default();
        }
        module.resources.push(object);
    }
    module_json(root, &ModuleInstance::default())
}

/// Converts a module and its children to JSON. The recursion depth is bounded by the nesting of
/// module directories, because a state contains no deeper modules.
fn module_json(module: Module, addr: &ModuleInstance) -> Json {
    let mut json = json!({});
    if !addr.0.is_empty() {
        json["address"] = json!(addr.to_string());
    }
    if !module.children.is_empty() {
        let below = module.children.into_iter();
        let below = below.map(|((name, key), module)| module_json(module, &addr.child(name, key)));
        json["child_modules"] = below.collect();
    }
    if !module.resources.is_empty() {
        json["resources"] = Json::Array(module.resources);
    }
    json
}
