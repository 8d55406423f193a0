//! The registry that commands give to the engine.

use std::sync::Arc;

use quorate_engine::provider::Registry;
use quorate_providers::registry::resource_types;

use crate::health::report::PlanChecks;

/// Returns all types, with the verifier and the checks that every plan must pass.
pub fn registry() -> Registry {
    let mut registry = resource_types();
    registry.checks(Arc::new(PlanChecks));
    registry
}
