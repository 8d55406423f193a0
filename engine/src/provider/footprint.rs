//! Finds what an object owns on its host, from the queries that observe it.

use std::collections::{BTreeMap, BTreeSet};

use super::Registry;
use crate::addr::InstanceAddr;
use crate::value::{Text, Value};
use crate::world::{Ask, Host, Query};

/// Returns the paths of an object's files. If it has none, returns the names of its directories,
/// packages, users and units.
pub(crate) fn owned_by(
    addr: &InstanceAddr,
    attrs: &Value,
    registry: &Registry,
) -> Vec<(Host, String)> {
    let asks = registry.look(addr, attrs);
    let has_files = asks.iter().any(is_file);
    let relevant = asks.into_iter().filter(|ask| is_file(ask) == has_files);
    let owned = relevant.filter_map(|ask| match ask.query {
        Query::File { path: name, .. }
        | Query::Directory { path: name }
        | Query::Package { name }
        | Query::User { name }
        | Query::Unit { name } => Some((ask.host, name)),
        _ => None,
    });
    owned.collect()
}

/// Returns the paths of the files that an object with these attributes manages.
pub(crate) fn files_of(
    addr: &InstanceAddr,
    attrs: &Value,
    registry: &Registry,
) -> Vec<(Host, String)> {
    let mut files = Vec::new();
    for ask in registry.look(addr, attrs) {
        if let Query::File { path, .. } = ask.query {
            files.push((ask.host, path));
        }
    }
    files
}

/// Returns true if a query reads a file.
pub(crate) fn is_file(ask: &Ask) -> bool {
    matches!(ask.query, Query::File { .. })
}

/// What an object owns, regardless of its address and of its host's name and SSH settings.
#[derive(Debug, Default)]
pub(crate) struct Footprint(BTreeSet<Owned>);

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Owned {
    /// See [`Host::address`].
    address: Text,
    /// The resource type, unless `name` is a path. A user and a package can have the same name.
    kind: Option<Text>,
    name: String,
}

impl Footprint {
    /// Returns the footprint of an object. One without a `host` only reads what others own.
    pub fn of(addr: &InstanceAddr, attrs: &Value, registry: &Registry) -> Footprint {
        let mut footprint = Footprint::default();
        if attrs.attr("host").is_none() {
            return footprint;
        }
        for (host, name) in owned_by(addr, attrs, registry) {
            let kind = if name.starts_with('/') { None } else { Some(addr.block.kind.clone()) };
            footprint.0.insert(Owned { address: host.address(), kind, name });
        }
        footprint
    }

    /// Returns true if both objects own the same thing on the same host.
    pub fn overlaps(&self, other: &Footprint) -> bool {
        !self.0.is_disjoint(&other.0)
    }

    /// Returns true if this object owns everything that the other one does.
    pub(crate) fn contains(&self, other: &Footprint) -> bool {
        self.0.is_superset(&other.0)
    }
}

/// An index of objects by their footprints.
#[derive(Default)]
pub(crate) struct Owners<'a>(BTreeMap<Owned, Vec<&'a InstanceAddr>>);

impl<'a> Owners<'a> {
    pub fn add(&mut self, addr: &'a InstanceAddr, footprint: Footprint) {
        for owned in footprint.0 {
            self.0.entry(owned).or_default().push(addr);
        }
    }

    /// Returns the objects that own a part of this footprint. An object may occur several times.
    pub fn overlapping(&self, footprint: &Footprint) -> impl Iterator<Item = &'a InstanceAddr> {
        footprint.0.iter().filter_map(|owned| self.0.get(owned)).flatten().copied()
    }
}
