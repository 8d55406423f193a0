//! Detects objects that were renamed without a `moved` block, by comparing their files on hosts.
//!
//! An old and a new object with the same type, host and files are the same object. Otherwise,
//! destroying the old one would delete the files of the new one. The same holds for packages,
//! users, directories and units. Objects without files, such as a CA, also move with the rest of
//! their module. A cluster member is matched by its host and peer URL, even if its type changes
//! because it switches runtime (kubelet or systemd).

use std::collections::{BTreeMap, BTreeSet};

use super::Removals;
use crate::addr::{InstanceAddr, ModuleInstance};
use crate::observed::Renamed;
use crate::resource::Registry;
use crate::state::{State, Status, Stored};
use crate::value::{Text, Value};
use crate::world::{Ask, Host, Query};

/// The type of an object, and the connection and the path or name of each thing that it owns.
type Footprint = (Text, BTreeSet<(String, String)>);

/// Returns the renamed objects by their new addresses.
pub(crate) fn renamed(
    state: &State,
    wanted: &BTreeMap<InstanceAddr, Value>,
    removals: &Removals<'_>,
    registry: &Registry,
) -> BTreeMap<InstanceAddr, Renamed> {
    let new = wanted.iter().filter(|(addr, _)| !state.objects.contains_key(*addr));
    let new =
        new.filter_map(|(addr, attrs)| Some((footprint(addr, attrs, registry)?, addr.clone())));
    let mut new: BTreeMap<Footprint, InstanceAddr> = new.collect();
    if new.is_empty() {
        return BTreeMap::new();
    }
    let is_gone = |addr: &&InstanceAddr| {
        !wanted.contains_key(*addr) && addr.deposed.is_none() && !removals.forgets(addr)
    };
    let successor = |addr: &InstanceAddr| {
        let own = stored_footprint(state, registry, addr)?;
        // A member that is switching runtime also has a file of the previous one.
        let is_part = |(kind, files): &&Footprint| *kind == own.0 && files.is_subset(&own.1);
        let part = registry.membership(addr).and_then(|_| new.keys().find(is_part).cloned());
        Some((new.remove(&part.unwrap_or(own))?, addr.clone()))
    };
    let mut found: BTreeMap<_, _> =
        state.objects.keys().filter(is_gone).filter_map(successor).collect();
    add_converted(&mut found, state, wanted, registry, &is_gone);
    let modules = renamed_modules(&found);
    let has_files = |addr: &InstanceAddr| {
        let attrs = state.objects.get(addr).and_then(|stored| stored.value(addr, registry));
        attrs.is_some_and(|attrs| registry.look(addr, &attrs).iter().any(is_file))
    };
    for from in state.objects.keys().filter(is_gone).filter(|addr| !has_files(addr)) {
        let Some(module) = modules.get(&from.module) else { continue };
        let to = InstanceAddr { module: module.clone(), ..from.clone() };
        let is_free = wanted.contains_key(&to) && !state.objects.contains_key(&to);
        if is_free && !found.values().any(|known| known == from) {
            found.entry(to).or_insert_with(|| from.clone());
        }
    }
    let renamed = |(to, from): (InstanceAddr, InstanceAddr)| {
        let is_converted = to.block.kind != from.block.kind;
        let desired = if is_converted { wanted[&to].clone() } else { Value::NULL };
        (to, Renamed { from, desired })
    };
    found.into_iter().map(renamed).collect()
}

/// Adds the members whose type has changed. A member that also changes host is matched by key and
/// name. A member that changes name and address is matched by host.
fn add_converted(
    found: &mut BTreeMap<InstanceAddr, InstanceAddr>,
    state: &State,
    wanted: &BTreeMap<InstanceAddr, Value>,
    registry: &Registry,
    is_gone: &dyn Fn(&&InstanceAddr) -> bool,
) {
    let by_host_and_url = |addr: &InstanceAddr, attrs: &Value| {
        let key = registry.membership(addr)?.member_key(attrs)?;
        let host = registry.look(addr, attrs).into_iter().next()?.host;
        Some(vec![connection_key(&host), key.peer_url.to_string()])
    };
    let by_key = |addr: &InstanceAddr, attrs: &Value| {
        let name = registry.membership(addr)?.member_key(attrs)?.name;
        Some(vec![addr.module.to_string(), format!("{:?}", addr.key), name.to_string()])
    };
    let by_host = |addr: &InstanceAddr, attrs: &Value| {
        registry.membership(addr)?;
        let host = registry.look(addr, attrs).into_iter().next()?.host;
        Some(vec![addr.module.to_string(), addr.block.name.to_string(), connection_key(&host)])
    };
    let identities: [&Identity<'_>; 3] = [&by_host_and_url, &by_key, &by_host];
    for identity in identities {
        let is_new =
            |addr: &InstanceAddr| !state.objects.contains_key(addr) && !found.contains_key(addr);
        let new = wanted.iter().filter(|(addr, _)| is_new(addr));
        let new = unique(new.filter_map(|(addr, attrs)| Some((identity(addr, attrs)?, addr))));
        let known: BTreeSet<&InstanceAddr> = found.values().collect();
        let left = state.objects.iter().filter(|(addr, _)| is_gone(addr) && !known.contains(addr));
        let left = unique(left.filter_map(|(addr, object)| {
            Some((identity(addr, &object.value(addr, registry)?)?, (addr, object)))
        }));
        let successor = |(identity, (from, object)): (_, (&InstanceAddr, &Stored))| {
            let to = *new.get(&identity)?;
            converted(object, [from, to], &wanted[to], registry).map(|_| (to.clone(), from.clone()))
        };
        let more: Vec<_> = left.into_iter().filter_map(successor).collect();
        found.extend(more);
    }
}

/// Returns the members whose identity is unique. A host can run several members.
fn unique<T>(all: impl Iterator<Item = (Vec<String>, T)>) -> BTreeMap<Vec<String>, T> {
    let mut seen: BTreeMap<Vec<String>, Vec<T>> = BTreeMap::new();
    all.for_each(|(identity, member)| seen.entry(identity).or_default().push(member));
    let alone = seen.into_iter().filter(|(_, members)| members.len() == 1);
    alone.filter_map(|(identity, mut members)| Some((identity, members.pop()?))).collect()
}

/// Computes the identity of a member, independent of its type.
type Identity<'a> = dyn Fn(&InstanceAddr, &Value) -> Option<Vec<String>> + 'a;

/// Converts a stored object to the type of its new address. Returns `None` if the type is unchanged
/// or cannot represent the object. Its dependencies are kept, so that they are destroyed after it.
pub(crate) fn converted(
    stored: &Stored,
    [from, to]: [&InstanceAddr; 2],
    wanted: &Value,
    registry: &Registry,
) -> Option<Stored> {
    if from.block.kind == to.block.kind {
        return None;
    }
    let old = registry.find_resource(&from.block.kind)?.schema().ty();
    let new = registry.find_resource(&to.block.kind)?;
    let (kind, schema) = (&from.block.kind, new.schema());
    let record = stored
        .record
        .converted([old, schema.ty()], |object| new.convert_from(kind, object, wanted))?;
    // An interrupted update also becomes ready, because no update under the new type has started.
    let status = match stored.status {
        Status::Tainted => Status::Tainted,
        _ => Status::Ready,
    };
    let schema_version = schema.version;
    Some(Stored { record, schema_version, status, ..stored.clone() })
}

/// Returns the new address of each module from which an object has moved to another module.
fn renamed_modules(
    found: &BTreeMap<InstanceAddr, InstanceAddr>,
) -> BTreeMap<ModuleInstance, ModuleInstance> {
    let is_same = |to: &InstanceAddr, from: &InstanceAddr| {
        to.block == from.block || to.block.kind != from.block.kind
    };
    let moved = found.iter().filter(|(to, from)| is_same(to, from) && to.module != from.module);
    moved.map(|(to, from)| (from.module.clone(), to.module.clone())).collect()
}

fn stored_footprint(state: &State, registry: &Registry, addr: &InstanceAddr) -> Option<Footprint> {
    footprint(addr, &state.objects.get(addr)?.value(addr, registry)?, registry)
}

fn footprint(addr: &InstanceAddr, attrs: &Value, registry: &Registry) -> Option<Footprint> {
    let asks = registry.look(addr, attrs);
    let has_files = asks.iter().any(is_file);
    let owned =
        asks.into_iter().filter(|ask| is_file(ask) == has_files).filter_map(|ask| {
            match ask.query {
                Query::File { path: name, .. }
                | Query::Directory { path: name }
                | Query::Package { name }
                | Query::User { name }
                | Query::Unit { name } => Some((connection_key(&ask.host), name)),
                _ => None,
            }
        });
    let owned: BTreeSet<_> = owned.collect();
    (!owned.is_empty()).then(|| (addr.block.kind.clone(), owned))
}

fn is_file(ask: &Ask) -> bool {
    matches!(ask.query, Query::File { .. })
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
