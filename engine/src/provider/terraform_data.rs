//! Defines the built-in resource type `terraform_data`, as in Terraform.
//!
//! ```hcl
//! resource "terraform_data" "bootstrap" {
//!   input            = "v1"
//!   triggers_replace = [local.revision]
//! }
//! ```

use std::sync::Arc;

use super::schema::{Attr, Role, Schema};
use super::{
    DestroyRequest, Env, PlanRequest, Planned, RealizeRequest, Realized, Refusal, Registry,
    Resource, Seen,
};
use crate::value::{Type, Value};
use crate::world::{Ask, Reply, Step};

/// The name of the type. Its objects exist only in the state.
pub(crate) const KIND: &str = "terraform_data";

/// Adds the built-in types to a registry.
pub fn register(registry: &mut Registry) {
    let trigger = "Any value. Changing it replaces the object.";
    let attrs = vec![
        Attr::computed("id", Type::String, "A random ID, generated when the object is created."),
        Attr::optional("input", Type::Any, Value::NULL, "The value to store."),
        Attr::computed("output", Type::Any, "The stored value."),
        Attr::optional("triggers_replace", Type::Any, Value::NULL, trigger).replaces(),
    ];
    let attrs = attrs.into_iter().map(|attr| match attr.role {
        Role::Computed => attr,
        _ => attr.may_be_sensitive(),
    });
    let attrs = attrs.collect();
    let doc = "Stores a value in the state, with the lifecycle of a resource. Affects no host.";
    registry.resource(Arc::new(TerraformData(Schema::new(KIND, 0, doc, attrs))));
}

/// Stores a value, and is replaced when `triggers_replace` changes.
struct TerraformData(Schema);

impl Resource for TerraformData {
    fn schema(&self) -> &Schema {
        &self.0
    }

    /// Accepts any id, because the object exists only in the state.
    fn import(&self, id: &str, _: &Value) -> Result<Value, Refusal> {
        let nothing = ["input", "output", "triggers_replace"].map(|name| (name, Value::NULL));
        Ok(Value::object(nothing.into_iter().chain([("id", Value::from(id))])))
    }

    /// No host has its `id`, so it is created again.
    fn recover(&self, _: &Value) -> Result<Option<Value>, Refusal> {
        Ok(None)
    }

    fn look(&self, _: &Value) -> Vec<Ask> {
        Vec::new()
    }

    fn seen(&self, attrs: &Value, _: &[Reply]) -> Seen {
        Seen::Present(attrs.clone())
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        let value = |name| request.proposed.attr(name).cloned().unwrap_or(Value::NULL);
        let after = [
            ("id", value("id")),
            ("input", value("input")),
            ("output", value("input")),
            ("triggers_replace", value("triggers_replace")),
        ];
        Ok(Planned::new(Value::object(after), Vec::new()))
    }

    fn destroy(&self, _: &DestroyRequest<'_>) -> Vec<Step> {
        Vec::new()
    }

    fn realize(&self, request: RealizeRequest, env: &dyn Env) -> Result<Realized, Refusal> {
        let Planned { after, steps, .. } = request.planned;
        let attrs = after.entries().into_iter().flatten().map(|(name, value)| {
            let is_unknown_id = &**name == "id" && value.is_unknown();
            let uuid = || uuid::Builder::from_random_bytes(env.salt()).into_uuid().to_string();
            let value = if is_unknown_id { Value::from(uuid()) } else { value.clone() };
            (name.clone(), value)
        });
        Ok(Realized { after: Value::object(attrs.collect::<Vec<_>>()), steps })
    }
}
