//! Detects objects that were renamed, by comparing their files on hosts.
//!
//! An old and a new object with the same type, host and files are the same object. Otherwise,
//! destroying the old one would delete the files of the new one. The same holds for packages,
//! users, directories and units. Objects without files, such as a CA, also move with the rest of
//! their module. If the old module is no longer configured, all of its objects move.
//!
//! `state mv` renames the rest. `moved` blocks would be a third way to rename, and could not
//! replace this detection, because an undeclared rename would delete files.

use std::collections::{BTreeMap, BTreeSet};

use crate::addr::{InstanceAddr, Key, ModuleInstance};
use crate::provider::Registry;
use crate::provider::footprint::{is_file, owned_by};
use crate::state::State;
use crate::value::{Text, Value};
use crate::world::Host;

/// The type of an object, and the connection and the path or name of each thing that it owns.
type Footprint = (Text, BTreeSet<(String, String)>);

/// Returns the previous address of each renamed object, by its new address.
pub(crate) fn renamed(
    state: &State,
    wanted: &BTreeMap<InstanceAddr, Value>,
    registry: &Registry,
) -> BTreeMap<InstanceAddr, InstanceAddr> {
    let is_gone = |addr: &&InstanceAddr| !wanted.contains_key(*addr) && addr.deposed.is_none();
    // The footprints of many new objects take long to find, and would match nothing.
    if !state.objects.keys().any(|addr| is_gone(&addr)) {
        return recounted(state, wanted);
    }
    let new = wanted.iter().filter(|(addr, _)| !state.objects.contains_key(*addr));
    let new =
        new.filter_map(|(addr, attrs)| Some((footprint(addr, attrs, registry)?, addr.clone())));
    let mut new: BTreeMap<Footprint, InstanceAddr> = new.collect();
    if new.is_empty() {
        return recounted(state, wanted);
    }
    let successor = |addr: &InstanceAddr| {
        let owned = stored_footprint(state, registry, addr)?;
        Some((new.remove(&owned)?, addr.clone()))
    };
    let mut found: BTreeMap<_, _> =
        state.objects.keys().filter(is_gone).filter_map(successor).collect();
    // Objects without files, such as a CA, move with the rest of their module.
    let modules = renamed_modules(&found);
    let has_files = |addr: &InstanceAddr| {
        let attrs = state.objects.get(addr).and_then(|stored| stored.value(addr, registry));
        attrs.is_some_and(|attrs| registry.look(addr, &attrs).iter().any(is_file))
    };
    for from in state.objects.keys().filter(is_gone).filter(|addr| !has_files(addr)) {
        let Some(module) = modules.get(&from.module) else { continue };
        let to = InstanceAddr { module: module.clone(), ..from.clone() };
        let is_free = wanted.contains_key(&to) && !state.objects.contains_key(&to);
        if is_free && !found.values().any(|moved| moved == from) {
            found.entry(to).or_insert_with(|| from.clone());
        }
    }
    for (to, from) in recounted(state, wanted) {
        if !found.values().any(|moved| *moved == from) {
            found.entry(to).or_insert(from);
        }
    }
    for (old, new) in &modules {
        found.extend(rest_of_module(state, wanted, &found, old, new));
    }
    found
}

/// Returns the moves of the objects that a renamed module would leave behind, because the same edit
/// changes or removes them. At their old addresses, they would look like a second cluster.
fn rest_of_module(
    state: &State,
    wanted: &BTreeMap<InstanceAddr, Value>,
    found: &BTreeMap<InstanceAddr, InstanceAddr>,
    old: &ModuleInstance,
    new: &ModuleInstance,
) -> BTreeMap<InstanceAddr, InstanceAddr> {
    let mut rest = BTreeMap::new();
    // Only some objects have moved out of a module that is still configured.
    if wanted.keys().any(|addr| old.contains(addr)) {
        return rest;
    }
    let moved: BTreeSet<&InstanceAddr> = found.values().collect();
    for from in state.objects.keys().filter(|addr| addr.deposed.is_none()) {
        let Some(nested) = from.module.0.strip_prefix(old.0.as_slice()) else { continue };
        let module = ModuleInstance([new.0.as_slice(), nested].concat());
        let to = InstanceAddr { module, ..from.clone() };
        // The other module has objects of its own, so it is not this module under a new name.
        if state.objects.contains_key(&to) {
            return BTreeMap::new();
        }
        if !moved.contains(from) && !found.contains_key(&to) {
            rest.insert(to, from.clone());
        }
    }
    rest
}

/// Pairs the only instance of a block with index 0, where `count` was added or removed.
fn recounted(
    state: &State,
    wanted: &BTreeMap<InstanceAddr, Value>,
) -> BTreeMap<InstanceAddr, InstanceAddr> {
    let mut found = BTreeMap::new();
    for from in state.objects.keys().filter(|from| !wanted.contains_key(from)) {
        let key = match from.key {
            None => Some(Key::Index(0)),
            Some(Key::Index(0)) => None,
            Some(_) => continue,
        };
        let to = InstanceAddr { key, ..from.clone() };
        if wanted.contains_key(&to) && !state.objects.contains_key(&to) {
            found.insert(to, from.clone());
        }
    }
    found
}

/// Returns the deposed objects that are configured again, by their instance. Each changes places
/// with its successor, because destroying it would delete files that are still in use.
pub(crate) fn reinstated(
    state: &State,
    wanted: &BTreeMap<InstanceAddr, Value>,
    registry: &Registry,
) -> BTreeMap<InstanceAddr, InstanceAddr> {
    let mut found = BTreeMap::new();
    for from in state.objects.keys().filter(|addr| addr.deposed.is_some()) {
        let to = from.instance();
        let configured = wanted.get(&to).and_then(|attrs| footprint(&to, attrs, registry));
        let Some(configured) = configured else { continue };
        let is_configured = |addr: &InstanceAddr| {
            stored_footprint(state, registry, addr).is_some_and(|stored| stored == configured)
        };
        if is_configured(from) && !is_configured(&to) {
            found.insert(to, from.clone());
        }
    }
    found
}

/// Returns the new address of each module from which an object has moved to another module.
fn renamed_modules(
    found: &BTreeMap<InstanceAddr, InstanceAddr>,
) -> BTreeMap<ModuleInstance, ModuleInstance> {
    let moved =
        found.iter().filter(|(to, from)| to.block == from.block && to.module != from.module);
    moved.map(|(to, from)| (from.module.clone(), to.module.clone())).collect()
}

fn stored_footprint(state: &State, registry: &Registry, addr: &InstanceAddr) -> Option<Footprint> {
    footprint(addr, &state.objects.get(addr)?.value(addr, registry)?, registry)
}

fn footprint(addr: &InstanceAddr, attrs: &Value, registry: &Registry) -> Option<Footprint> {
    let owned = owned_by(addr, attrs, registry).into_iter();
    let owned: BTreeSet<_> = owned.map(|(host, name)| (connection_key(&host), name)).collect();
    if owned.is_empty() { None } else { Some((addr.block.kind.clone(), owned)) }
}

/// Returns the connection settings without the display name, which may have changed.
fn connection_key(host: &Host) -> String {
    let mut connection: serde_json::Value =
        serde_json::from_str(&host.connection).unwrap_or_default();
    if let Some(parts) = connection.as_object_mut() {
        parts.remove("name");
    }
    connection.to_string()
}
