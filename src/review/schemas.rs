//! Looks up resource schemas, which determine the attributes that a plan shows.

use std::sync::LazyLock;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::provider::Registry;
use quorate_engine::provider::schema::{Attr, Schema};

static REGISTRY: LazyLock<Registry> = LazyLock::new(quorate_operations::registry);

/// Returns the schema of a resource type, or `None` for types that exist only in the state.
pub fn schema(kind: &str) -> Option<&'static Schema> {
    REGISTRY.find_resource(kind).map(|resource| resource.schema())
}

/// Returns an attribute of a resource type, if both exist.
pub fn attr(kind: &str, name: &str) -> Option<&'static Attr> {
    schema(kind)?.attr(name)
}

/// Returns true if the object is a member of a cluster.
pub fn is_member(addr: &InstanceAddr) -> bool {
    REGISTRY.membership(addr).is_some()
}
