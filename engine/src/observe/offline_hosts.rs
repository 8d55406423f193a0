//! Decides which recorded machine a configured host is, or which one a new host resembles.

use std::collections::{BTreeMap, BTreeSet};

use crate::observed::Observed;
use crate::provider::{ExpectedHost, Registry};
use crate::state::State;
use crate::value::Text;
use crate::world::{ConnectionJson, Host, Machine};

/// The machines that have objects in the state. The others were removed at some time, so their
/// facts are outdated.
#[derive(Default)]
pub(crate) struct MachinesInUse<'s> {
    first: Option<&'s Machine>,
    by_connection: BTreeMap<ConnectionJson, &'s Machine>,
    by_address: BTreeMap<Text, &'s Machine>,
    by_name: BTreeMap<&'s str, Vec<&'s Machine>>,
}

impl<'s> MachinesInUse<'s> {
    /// `hosts` are those of the objects in the state.
    pub fn of(state: &'s State, hosts: &BTreeSet<Host>) -> MachinesInUse<'s> {
        let mut machines = MachinesInUse::default();
        for machine in &state.machines {
            let host = machine.host();
            if !hosts.contains(&host) {
                continue;
            }
            machines.first.get_or_insert(machine);
            machines.by_address.entry(host.address()).or_insert(machine);
            machines.by_connection.entry(host.connection).or_insert(machine);
            if let Some(name) = machine.name() {
                machines.by_name.entry(name).or_default().push(machine);
            }
        }
        machines
    }

    /// Returns what to expect of `host`. `sibling` is the machine of another host of its block.
    pub fn expect(&self, host: &Host, sibling: Option<&'s Machine>) -> ExpectedHost<'s> {
        if let Some(machine) = self.find(host) {
            return ExpectedHost::Recorded(machine);
        }
        // Control plane nodes and etcd hosts may differ, so the closest relative counts.
        let predecessor = self.named(&host.name).next();
        match predecessor.or(sibling).or(self.first) {
            Some(machine) => ExpectedHost::Like(machine),
            None => ExpectedHost::Unknown,
        }
    }

    /// Finds a host's machine. A real plan goes by the machine ID, which needs a connection. Here,
    /// a host keeps its machine if it keeps its address, or changes only its SSH port.
    pub fn find(&self, host: &Host) -> Option<&'s Machine> {
        if let Some(machine) = self.by_connection.get(&host.connection) {
            return Some(machine);
        }
        if let Some(machine) = self.by_address.get(&host.address()) {
            return Some(machine);
        }
        let connection = Machine::new(host, Text::default()).connection;
        self.named(&host.name)
            .find(|machine| machine.connection["address"] == connection["address"])
    }

    fn named(&self, name: &str) -> impl Iterator<Item = &'s Machine> {
        self.by_name.get(name).into_iter().flatten().copied()
    }
}

/// Returns the hosts that the data sources of a plan read.
pub(crate) fn configured_hosts(observed: &Observed, registry: &Registry) -> BTreeSet<Host> {
    let mut hosts = BTreeSet::new();
    for (addr, (config, _)) in &observed.data {
        let Some(source) = registry.find_data_source(&addr.block.kind) else { continue };
        hosts.extend(source.look(config).into_iter().map(|ask| ask.host));
    }
    hosts
}

/// Returns the names of the configured hosts on which the state has no object.
pub(crate) fn new_hosts(state: &State, observed: &Observed, registry: &Registry) -> Vec<Text> {
    let hosts: BTreeSet<Host> = state.hosts(registry).collect();
    let machines = MachinesInUse::of(state, &hosts);
    // A host without a machine ID has objects, but no machine.
    let addresses: BTreeSet<Text> = hosts.iter().map(Host::address).collect();
    let mut names = Vec::new();
    for host in configured_hosts(observed, registry) {
        if machines.find(&host).is_none() && !addresses.contains(&host.address()) {
            names.push(host.name);
        }
    }
    names.dedup();
    names
}
