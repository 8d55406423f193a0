//! The resource types and data sources that the CLI knows.

use quorate_engine::provider::Registry;

/// Returns all available resource types and data sources.
pub fn registry() -> Registry {
    let mut registry = quorate_operations::registry();
    quorate_engine::provider::terraform_data::register(&mut registry);
    registry
}
