//! The values that a configuration copies into the state as they are.
//!
//! More people can read a state than can decrypt it, and `nonsensitive()` turns any secret into
//! such a value.

use quorate_engine::plan::Plan;
use quorate_engine::value::Value;

use super::{Access, AccessKind};
use crate::review::objects::is_member_or_node;
use crate::review::resource_type::ResourceType;

const ARGUMENTS: [&str; 2] = ["input", "triggers_replace"];

/// Names each handwritten `terraform_data` that gets a new value, and each output that an offline
/// plan knows to be made from a secret.
pub fn access(plan: &Plan) -> Vec<Access> {
    // Without a cluster, the summary has no field `Access` that could claim "No change".
    if !plan.objects.iter().any(is_member_or_node) {
        return Vec::new();
    }
    let mut names = Vec::new();
    for object in &plan.objects {
        if ResourceType::of(&object.addr) != ResourceType::TerraformData
            || plan.builtin.contains_key(&object.addr)
        {
            continue;
        }
        let is_new = |name: &str| {
            let [old, new] =
                [object.change.before(), object.change.after()].map(|it| it?.attr(name));
            new != old && new.is_some_and(is_readable)
        };
        if ARGUMENTS.into_iter().any(is_new) {
            names.push(object.addr.to_string());
        }
    }
    for (name, output) in &plan.outputs {
        if output.after.as_ref().is_some_and(|value| value.is_withheld() && is_readable(value)) {
            names.push(format!("the output {name}, which is made from a secret"));
        }
    }
    let access = |name| {
        Access::change(
            AccessKind::StateRecipient,
            format!("Whoever can read the state sees {name}"),
        )
    };
    names.into_iter().map(access).collect()
}

fn is_readable(value: &Value) -> bool {
    !value.is_null() && !value.is_sensitive()
}
