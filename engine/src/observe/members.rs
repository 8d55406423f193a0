//! Finds the members of all clusters in the state and the configuration, and how to probe them.

use std::collections::{BTreeMap, BTreeSet};

use super::{Lookup, Subject};
use crate::addr::InstanceAddr;
use crate::evaluation::Inputs;
use crate::observed::Observed;
use crate::provider::sensitive::propagate;
use crate::provider::{Registry, Seen};
use crate::quorum::{ObservedMember, group_into_clusters};
use crate::scope::{Desired, PlanOptions};
use crate::state::{State, Status};
use crate::value::Value;

/// The members in the configuration.
#[derive(Default)]
pub(super) struct ConfiguredMembers {
    attrs: BTreeMap<InstanceAddr, Value>,
    imported: BTreeSet<InstanceAddr>,
}

impl ConfiguredMembers {
    pub fn of(desired: &Desired, registry: &Registry) -> ConfiguredMembers {
        let mut members = ConfiguredMembers::default();
        for (addr, attrs) in &desired.objects {
            if registry.membership(addr).is_none() {
                continue;
            }
            members.attrs.insert(addr.clone(), attrs.clone());
            if desired.imports.contains_key(addr) {
                members.imported.insert(addr.clone());
            }
        }
        members
    }
}

/// Returns the members of all clusters, including those outside the plan's scope.
pub(super) fn find(
    inputs: &Inputs,
    state: &State,
    configured: &ConfiguredMembers,
    options: &PlanOptions,
    observed: &Observed,
) -> BTreeMap<InstanceAddr, ObservedMember> {
    let mut members = member_objects(inputs, state, &configured.attrs, observed);
    for (addr, member) in &mut members {
        if member.existing.is_none() && configured.imported.contains(addr) {
            member.existing = imported_member(inputs, addr, observed);
        }
        member.is_replaced = options.replace.contains(addr);
    }
    without_mere_files(members, &inputs.registry)
}

/// Leaves out the objects that only stand for files, so that no rule about clusters sees them.
///
/// One that is configured in a cluster with real members stays, for its type to refuse. Otherwise
/// the members that it replaces would seem to be a whole cluster that is no longer wanted.
fn without_mere_files(
    mut members: BTreeMap<InstanceAddr, ObservedMember>,
    registry: &Registry,
) -> BTreeMap<InstanceAddr, ObservedMember> {
    let mut real = BTreeSet::new();
    for (addr, member) in &mut members {
        let Some(membership) = registry.membership(addr) else { continue };
        let is_mere_files = |attrs: &Value| !membership.has_api(attrs);
        if member.existing.iter().chain(&member.recorded).any(is_mere_files) {
            *member = ObservedMember { configured: member.configured.take(), ..Default::default() };
        }
        if member.attrs().is_some_and(|attrs| membership.has_api(attrs)) {
            real.insert(addr.clone());
        }
    }
    members.retain(|_, member| *member != ObservedMember::default());
    let clusters = group_into_clusters(&members, registry);
    clusters
        .into_iter()
        .filter(|cluster| cluster.members.keys().any(|addr| real.contains(addr)))
        .flat_map(|cluster| cluster.members)
        .collect()
}

/// Returns the queries that probe a member. Without any, the member counts as unreachable.
pub(crate) fn probe_of(
    inputs: &Inputs,
    options: &PlanOptions,
    observed: &Observed,
    addr: &InstanceAddr,
    member: &ObservedMember,
) -> Option<Lookup> {
    // A restore replaces the member in any condition.
    if options.is_in_restore(addr) {
        return None;
    }
    let attrs = member.attrs()?.clone();
    let asks = inputs.registry.membership(addr)?.look(&attrs);
    // The member's location is not known.
    if asks.is_empty() {
        return None;
    }
    if asks.iter().any(|ask| observed.is_missing(&ask.host)) {
        return None;
    }
    Some(Lookup { addr: addr.clone(), attrs, subject: Subject::Object, asks })
}

/// Returns the current attributes of an imported member, so it can be probed like a stored one.
fn imported_member(inputs: &Inputs, addr: &InstanceAddr, observed: &Observed) -> Option<Value> {
    let Some(Seen::Present(seen)) = observed.objects.get(addr) else { return None };
    let resource = inputs.registry.find_resource(&addr.block.kind)?;
    Some(propagate(resource.schema(), seen, resource.complete_import(seen.clone()).ok()?))
}

/// Returns the objects that are cluster members.
fn member_objects(
    inputs: &Inputs,
    state: &State,
    desired: &BTreeMap<InstanceAddr, Value>,
    observed: &Observed,
) -> BTreeMap<InstanceAddr, ObservedMember> {
    let mut member_objects = BTreeMap::new();
    let addrs: BTreeSet<&InstanceAddr> = state.objects.keys().chain(desired.keys()).collect();
    for addr in addrs.into_iter().filter(|addr| inputs.registry.membership(addr).is_some()) {
        let Some(resource) = inputs.registry.find_resource(&addr.block.kind) else { continue };
        let schema = resource.schema();
        let configured = desired.get(addr).cloned();
        let stored = state.objects.get(addr);
        let recorded = stored.and_then(|stored| {
            stored.revealed_by(schema, configured.as_ref(), observed.objects.get(addr)).ok()
        });
        // A partially created object uses its configured location. If it has to leave its host, it
        // uses its recorded location instead, because it may run there, and others may list it.
        let is_partially_created = stored.is_some_and(|stored| stored.status == Status::Creating);
        let stays_on_host = configured
            .as_ref()
            .is_some_and(|configured| !observed.is_on_other_host(addr, configured));
        let existing = if is_partially_created && stays_on_host { None } else { recorded.clone() };
        let member = ObservedMember {
            existing,
            configured,
            recorded,
            interrupted_change: stored.and_then(|stored| stored.at_target(schema)),
            ..state.recorded_member(addr)
        };
        member_objects.insert(addr.clone(), member);
    }
    member_objects
}
