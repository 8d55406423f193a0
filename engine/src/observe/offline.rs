//! Derives from the state what the queries of a plan would find.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use super::offline_hosts::{MachinesInUse, configured_hosts};
use crate::addr::{ConfigAddr, InstanceAddr};
use crate::advice::{Quorate, Scope, help};
use crate::config_graph::ConfigGraph;
use crate::diag::{Diagnostic, Diagnostics, Reported};
use crate::evaluation::Inputs;
use crate::observe::{Lookup, Subject, Wave, Waves, probe_of, record_replies};
use crate::observed::Observed;
use crate::observed::returned_host::ReturnedHost;
use crate::provider::footprint::{Footprint, Owners};
use crate::provider::sensitive::is_derived;
use crate::provider::{Registry, Remains, Resource, Seen};
use crate::quorum::{ObservedMember, group_into_clusters};
use crate::scope::{Desired, Goal, PlanOptions};
use crate::state::{State, reconnected};
use crate::value::{Text, Value};
use crate::world::Machine;

/// Returns the expected data sources and objects, in the waves in which a real plan reads them.
///
/// # Errors
/// Adds an error to `diagnostics` if a data source fails, or an object needs its host.
pub(crate) fn objects(
    inputs: &Inputs,
    config_graph: &ConfigGraph,
    state: &State,
    options: &PlanOptions,
    diagnostics: &mut Diagnostics,
) -> Result<Observed, Reported> {
    let registry = &inputs.registry;
    let machines = MachinesInUse::of(state, &state.hosts(registry).collect());
    let mut observed = Observed { is_assumed: true, ..Observed::default() };
    let mut waves = Waves::new(inputs, config_graph, state, options);
    while let Some(Wave { lookups, desired }) = waves.next(&mut observed) {
        let (state, _) = reconnected(&waves.prior.state, &observed.machines(registry));
        let recorded = RecordedObjects::of(&state, registry);
        let siblings = recorded_siblings(&lookups, &machines);
        for lookup in &lookups {
            // Without queries, there is nothing to assume.
            if lookup.asks.is_empty() {
                let no_replies = Some(Vec::new());
                let lookup = lookup.clone();
                record_replies(inputs, lookup, no_replies, &(0..=0), &mut observed, diagnostics);
                continue;
            }
            let addr = lookup.addr.clone();
            if matches!(lookup.subject, Subject::Data(_)) {
                if let Some(result) = data_source(lookup, &siblings, &machines, registry) {
                    observed.data.insert(addr, (lookup.attrs.clone(), result));
                }
                continue;
            }
            let Some(resource) = registry.find_resource(&addr.block.kind) else { continue };
            if matches!(lookup.subject, Subject::Destination) {
                observed.destinations.insert(addr, recorded.at_new_location(lookup, &**resource));
                continue;
            }
            if let Some(error) = needs_host(lookup, &**resource, &state, &desired, options) {
                return Err(diagnostics.error(error));
            }
            observed.objects.insert(addr, recorded.expected(lookup, &**resource));
        }
        diagnostics.reported()?;
    }
    if options.goal == Goal::Converge {
        observed.returned = reused_lost_hosts(state, &observed, registry);
    }
    observed.members = as_healthy(waves.members(&observed), inputs, options, &observed);
    Ok(observed)
}

/// Returns, for each block of data sources, the machine of its first host that the state knows.
fn recorded_siblings<'s>(
    wave: &[Lookup],
    machines: &MachinesInUse<'s>,
) -> BTreeMap<ConfigAddr, &'s Machine> {
    let mut siblings = BTreeMap::new();
    for lookup in wave.iter().filter(|lookup| lookup.is_data_source()) {
        if let Some(machine) = lookup.asks.iter().find_map(|ask| machines.find(&ask.host)) {
            siblings.entry(lookup.addr.config()).or_insert(machine);
        }
    }
    siblings
}

/// Returns the expected result of a data source that reads a host.
fn data_source<'s>(
    lookup: &Lookup,
    siblings: &BTreeMap<ConfigAddr, &'s Machine>,
    machines: &MachinesInUse<'s>,
    registry: &Registry,
) -> Option<Value> {
    let source = registry.find_data_source(&lookup.addr.block.kind)?;
    let host = &lookup.asks.first()?.host;
    let sibling = siblings.get(&lookup.addr.config()).copied();
    Some(source.expected(&lookup.attrs, machines.expect(host, sibling)))
}

/// Returns the error for an object of which the state says too little. A guess would show changes
/// that the real plan does not have, such as a restart of every member.
fn needs_host(
    lookup: &Lookup,
    resource: &dyn Resource,
    state: &State,
    desired: &Desired,
    options: &PlanOptions,
) -> Option<Diagnostic> {
    let addr = &lookup.addr;
    let error = |why: &str| {
        let help = help!(
            "Run \"{}\" without -offline, once the change has been reviewed.",
            Quorate::Plan.scope(Scope::SameRun)
        );
        let error = Diagnostic::external("Cannot plan offline", format!("{addr} {why}."));
        Some(error.about(addr.to_string()).help(help))
    };
    if desired.imports.contains_key(addr) {
        return error("is imported, so only its host knows its attributes");
    }
    // A removal compares nothing, and neither does a creation.
    let configured = desired.objects.get(addr)?;
    if options.goal == Goal::Destroy || !state.objects.contains_key(addr) {
        return None;
    }
    let renders_files = resource.schema().attrs.iter().any(is_derived);
    let has_secret = lookup.attrs.has_sensitive() || configured.is_withheld();
    if renders_files && has_secret {
        return error("has a sensitive setting, so only its host has its files in plaintext");
    }
    None
}

/// The objects in the state, with what they own on their hosts.
struct RecordedObjects<'s> {
    state: &'s State,
    registry: &'s Registry,
    /// Only a plan with new objects needs these.
    owners: OnceCell<Owners<'s>>,
}

impl<'s> RecordedObjects<'s> {
    fn of(state: &'s State, registry: &'s Registry) -> RecordedObjects<'s> {
        RecordedObjects { state, registry, owners: OnceCell::new() }
    }

    fn owners(&self) -> &Owners<'s> {
        self.owners.get_or_init(|| {
            let mut owners = Owners::default();
            for (addr, stored) in &self.state.objects {
                let Some(attrs) = stored.value(addr, self.registry) else { continue };
                owners.add(addr, Footprint::of(addr, &attrs, self.registry));
            }
            owners
        })
    }

    /// Returns what a refresh is expected to find for an object.
    fn expected(&self, lookup: &Lookup, resource: &dyn Resource) -> Seen {
        if self.state.objects.contains_key(&lookup.addr) {
            return Seen::Present(resource.expected(lookup.attrs.clone()));
        }
        self.at_new_location(lookup, resource)
    }

    /// Returns what is expected where an object is to be created or moved to. A host is empty,
    /// except where the state has another object.
    fn at_new_location(&self, lookup: &Lookup, resource: &dyn Resource) -> Seen {
        match self.occupant(lookup) {
            Some(occupant) => Seen::Present(resource.expected(occupant)),
            None => resource.expected_of_new(&lookup.attrs),
        }
    }

    /// Returns the object of the same type that is at the location of a new one.
    fn occupant(&self, new: &Lookup) -> Option<Value> {
        let wanted = Footprint::of(&new.addr, &new.attrs, self.registry);
        let overlapping = self.owners().overlapping(&wanted);
        let addr = overlapping.filter(|addr| addr.block.kind == new.addr.block.kind).min()?;
        self.state.objects.get(addr)?.value(addr, self.registry)
    }
}

/// Returns the lost hosts whose addresses are configured again. Like any new host, they are assumed
/// to be empty. The others are assumed to stay lost.
fn reused_lost_hosts(
    state: &State,
    observed: &Observed,
    registry: &Registry,
) -> BTreeMap<Text, ReturnedHost> {
    let configured = configured_hosts(observed, registry);
    let machines = observed.machines(registry);
    let mut returned = BTreeMap::new();
    for lost in state.decode_lost_hosts(registry) {
        let Some(host) = configured.iter().find(|host| host.address() == lost.host.address())
        else {
            continue;
        };
        let machine = machines.iter().find(|machine| machine.host() == *host);
        let members = lost.former_members().map(|member| (member.addr.clone(), Remains::Nothing));
        let machine_id = machine.map(|machine| machine.id.clone());
        returned.insert(lost.key.clone(), ReturnedHost { machine_id, members: members.collect() });
    }
    returned
}

/// Returns the members with the probe results of healthy clusters.
fn as_healthy(
    mut members: BTreeMap<InstanceAddr, ObservedMember>,
    inputs: &Inputs,
    options: &PlanOptions,
    observed: &Observed,
) -> BTreeMap<InstanceAddr, ObservedMember> {
    for cluster in group_into_clusters(&members, &inputs.registry) {
        for addr in cluster.members.keys() {
            let Some(membership) = inputs.registry.membership(addr) else { continue };
            let Some(member) = members.get_mut(addr) else { continue };
            if probe_of(inputs, options, observed, addr, member).is_some() {
                member.probe = Some(membership.expected_probe(member, &cluster));
            }
        }
    }
    members
}
