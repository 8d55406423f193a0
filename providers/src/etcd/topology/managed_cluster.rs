//! Finds the cluster that a command such as `restart` or `etcdctl` works on.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::addr::InstanceAddr;
use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Registry;
use quorate_engine::quorum::{ObservedMember, group_into_clusters};
use quorate_engine::scope::Target;
use quorate_engine::state::State;
use quorate_engine::value::Value;

use super::known_member::KnownMember;

/// Member objects by address.
pub(crate) type Members = BTreeMap<InstanceAddr, ObservedMember>;

/// A cluster that Quorate manages, and its members.
#[derive(Clone)]
pub struct ManagedCluster {
    /// The cluster's module, or the first resource block of its members.
    pub name: Target,
    /// The modules and resource blocks of all its members.
    pub targets: Vec<Target>,
    /// The members.
    pub members: Vec<KnownMember>,
}

impl ManagedCluster {
    /// Returns true if an object is in one of the cluster's modules or resource blocks.
    pub fn contains(&self, addr: &InstanceAddr) -> bool {
        self.targets.iter().any(|target| target.contains(addr))
    }
}

/// Returns the cluster that `targets` select, or the only one in the state.
///
/// # Errors
/// Fails unless there is exactly one such cluster.
pub fn find_cluster(
    state: &State,
    registry: &Registry,
    targets: &[Target],
) -> Result<ManagedCluster, Diagnostic> {
    select(&recorded(state, registry), registry, targets)
}

/// Returns true if `-target` is not given, or selects this object.
pub fn is_selected(addr: &InstanceAddr, targets: &[Target]) -> bool {
    targets.is_empty() || targets.iter().any(|target| target.contains(addr))
}

/// Returns the members in the state.
pub fn recorded(state: &State, registry: &Registry) -> Members {
    let mut members = Members::new();
    for (addr, object) in state.objects.iter() {
        if registry.membership(addr).is_some() {
            let existing = object.value(addr, registry);
            members
                .insert(addr.clone(), ObservedMember { existing, ..state.recorded_member(addr) });
        }
    }
    members
}

/// Groups members into clusters, and returns the only one that `targets` select.
pub fn select(
    members: &Members,
    registry: &Registry,
    targets: &[Target],
) -> Result<ManagedCluster, Diagnostic> {
    let mut clusters: BTreeMap<String, Candidate> = BTreeMap::new();
    for group in group_into_clusters(members, registry) {
        let outsiders = || members.keys().filter(|addr| !group.members.contains_key(addr));
        let names: BTreeSet<String> =
            group.members.keys().map(|addr| name(addr, outsiders())).collect();
        // Groups with the same name are merged, because `-target` cannot tell them apart.
        let cluster = clusters.entry(names.first().cloned().unwrap_or_default()).or_default();
        cluster.names.extend(names);
        if group.members.values().any(|member| member.id.is_some()) {
            cluster.groups_with_ids += 1;
        }
        if group.members.keys().any(|addr| is_selected(addr, targets)) {
            cluster.is_selected = true;
        }
        for (addr, member) in group.members.iter() {
            cluster.members.extend(known(addr, member.existing.as_ref(), member));
        }
    }
    clusters.retain(|_, cluster| cluster.is_selected);
    // Recorded IDs prove that the merged groups are separate clusters, which a command must not
    // treat as one.
    if let Some((name, _)) = clusters.iter().find(|(_, cluster)| cluster.groups_with_ids > 1) {
        let detail = format!("{name} contains more than one cluster. Nothing was changed.");
        let help = "Move the members of each cluster to a resource block of their own.";
        return Err(Diagnostic::error("Multiple clusters", detail).help(help));
    }
    only_cluster(clusters, targets)
}

/// The members under one name.
#[derive(Default)]
struct Candidate {
    /// The modules and resource blocks that contain them.
    names: BTreeSet<String>,
    members: Vec<KnownMember>,
    /// How many of their clusters have a recorded ID.
    groups_with_ids: usize,
    is_selected: bool,
}

/// Reads a member from these attributes, with the IDs that the state records for it.
pub fn known(
    addr: &InstanceAddr,
    object: Option<&Value>,
    member: &ObservedMember,
) -> Option<KnownMember> {
    let mut with_ids = KnownMember::of(addr, object?)?;
    with_ids.identity.id.clone_from(&member.id);
    Some(with_ids)
}

fn only_cluster(
    clusters: BTreeMap<String, Candidate>,
    targets: &[Target],
) -> Result<ManagedCluster, Diagnostic> {
    if clusters.len() > 1 {
        let names: Vec<&str> = clusters.keys().map(String::as_str).collect();
        let detail = format!("There is more than one cluster: {}.", names.join(", "));
        let help = "Select one with -target=NAME.";
        return Err(Diagnostic::error("Multiple clusters", detail).help(help));
    }
    let Some((name, Candidate { names, members, .. })) = clusters.into_iter().next() else {
        let selected = if targets.is_empty() { "" } else { " that -target selects" };
        let detail = format!("The state contains no etcd members{selected}.");
        let help = help!(
            "Create a cluster with `{}`, or rebuild one with `{}`.",
            Quorate::Apply,
            Quorate::Restore
        );
        return Err(Diagnostic::error("No cluster found", detail).help(help));
    };
    let parse =
        |name: &String| name.parse().map_err(|_| Diagnostic::bug("Invalid address", name.clone()));
    let targets = names.iter().map(parse).collect::<Result<_, _>>()?;
    Ok(ManagedCluster { name: parse(&name)?, targets, members })
}

/// Returns a member's module, or its resource block if the module is the root module or also
/// contains `outsiders`, which are members of other clusters.
fn name<'a>(addr: &InstanceAddr, mut outsiders: impl Iterator<Item = &'a InstanceAddr>) -> String {
    let shares_module = |other: &InstanceAddr| {
        let is_sibling = other.module == addr.module && other.block.name == addr.block.name;
        other.module.0.starts_with(&addr.module.0) && !is_sibling
    };
    let is_in_root_module = addr.module.0.is_empty();
    if is_in_root_module || outsiders.any(shares_module) {
        InstanceAddr { key: None, ..addr.clone() }.to_string()
    } else {
        addr.module.to_string()
    }
}
