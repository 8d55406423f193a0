//! Looks at the new location of an object that moves to another host or path.

use super::{Lookup, Subject};
use crate::addr::InstanceAddr;
use crate::evaluation::Inputs;
use crate::observed::Alias;
use crate::provider::Registry;
use crate::provider::footprint::{Footprint, owned_by};
use crate::provider::schema::{Attr, Role};
use crate::quorum::host_address;
use crate::state::{State, Stored};
use crate::value::Value;
use crate::world::{Ask, Query, Reply, Requirement};

/// Returns the queries for the new location of an object that moves. A member's probe covers it.
pub(super) fn lookup(
    inputs: &Inputs,
    state: &State,
    addr: &InstanceAddr,
    configured: &Value,
) -> Option<Lookup> {
    let registry = &inputs.registry;
    let stored = state.objects.get(addr)?;
    let changes_host = stored.host_address()? != host_address(configured)?;
    if !changes_host && !changes_path(registry, addr, stored, configured) {
        return None;
    }
    if registry.membership(addr).is_some() {
        return None;
    }
    let mut asks = registry.look(addr, configured);
    if asks.is_empty() {
        return None;
    }
    if !changes_host {
        let recorded = stored.value(addr, registry)?;
        let old_paths = owned_by(addr, &recorded, registry).into_iter().map(|(_, path)| path);
        let alias_queries: Vec<Ask> = old_paths.flat_map(|old| ask_if_alias(&old, &asks)).collect();
        asks.extend(alias_queries);
    }
    let attrs = configured.clone();
    Some(Lookup { addr: addr.clone(), attrs, subject: Subject::Destination, asks })
}

/// Returns true if an object may be replaced by one that owns another path.
fn changes_path(
    registry: &Registry,
    addr: &InstanceAddr,
    stored: &Stored,
    configured: &Value,
) -> bool {
    let Some(resource) = registry.find_resource(&addr.block.kind) else { return false };
    if !resource.schema().attrs.iter().any(|attr| attr.replaces) {
        return false;
    }
    let Some(recorded) = stored.value(addr, registry) else { return false };
    // Most objects are unchanged, and their footprints take much longer to compare.
    if resource.schema().attrs.iter().all(|attr| keeps_input(attr, &recorded, configured)) {
        return false;
    }
    !Footprint::of(addr, &recorded, registry).contains(&Footprint::of(addr, configured, registry))
}

/// Returns true if the configuration sets an attribute to its recorded value, or never sets it.
fn keeps_input(attr: &Attr, recorded: &Value, configured: &Value) -> bool {
    let new = configured.attr(attr.name);
    match attr.role {
        Role::Computed => true,
        Role::OptionalComputed if new.is_some_and(Value::is_unknown) => true,
        _ => recorded.attr(attr.name) == new,
    }
}

/// Asks of each file in `asks` whether it is `old_path` under another name.
fn ask_if_alias(old_path: &str, asks: &[Ask]) -> Vec<Ask> {
    let mut queries = Vec::new();
    for ask in asks {
        let Query::File { path, .. } = &ask.query else { continue };
        if path != old_path {
            let distinct = Requirement::Distinct(old_path.to_owned(), path.clone());
            queries.push(Ask { host: ask.host.clone(), query: Query::Unmet(distinct) });
        }
    }
    queries
}

/// Takes the replies about aliases from the end of the `replies` to a [`lookup`], which leaves
/// those to the type's own queries. Returns an alias, if there is one.
pub(super) fn take_alias(asks: &[Ask], replies: &mut Vec<Reply>) -> Option<Alias> {
    let mut alias = None;
    for ask in asks.iter().rev() {
        let Query::Unmet(Requirement::Distinct(old_path, new_path)) = &ask.query else { break };
        if matches!(replies.pop(), Some(Reply::Value(_))) {
            alias = Some(Alias { old_path: old_path.clone(), new_path: new_path.clone() });
        }
    }
    alias
}
