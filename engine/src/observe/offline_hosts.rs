//! Decides which recorded machine a configured host is, or which one a new host resembles.

use std::collections::BTreeSet;

use crate::observed::Observed;
use crate::provider::{ExpectedHost, Registry};
use crate::state::State;
use crate::value::Text;
use crate::world::{Host, Machine};

/// The machines that have objects in the state. The others were removed at some time, so their
/// facts are outdated.
pub(crate) struct MachinesInUse<'s>(Vec<&'s Machine>);

impl<'s> MachinesInUse<'s> {
    pub fn of(state: &'s State, registry: &Registry) -> MachinesInUse<'s> {
        let hosts: BTreeSet<Host> = state.hosts(registry).collect();
        let in_use = state.machines.iter().filter(|machine| hosts.contains(&machine.host()));
        MachinesInUse(in_use.collect())
    }

    /// Returns what to expect of `host`. `siblings` are the other hosts of its block.
    pub fn expect(&self, host: &Host, siblings: &[&Host]) -> ExpectedHost<'s> {
        if let Some(machine) = self.find(host) {
            return ExpectedHost::Recorded(machine);
        }
        // Control plane nodes and etcd hosts may differ, so the closest relative counts.
        let predecessor = self.0.iter().copied().find(|machine| machine.name() == Some(&host.name));
        let sibling = siblings.iter().find_map(|sibling| self.find(sibling));
        match predecessor.or(sibling).or(self.0.first().copied()) {
            Some(machine) => ExpectedHost::Like(machine),
            None => ExpectedHost::Unknown,
        }
    }

    /// Finds a host's machine. A real plan goes by the machine ID, which needs a connection. Here,
    /// a host keeps its machine if it keeps its address, or changes only its SSH port.
    fn find(&self, host: &Host) -> Option<&'s Machine> {
        let machines = || self.0.iter().copied();
        let connection = Machine::new(host, Text::default()).connection;
        let has_other_port = |machine: &&Machine| {
            machine.name() == Some(&host.name)
                && machine.connection["address"] == connection["address"]
        };
        machines()
            .find(|machine| machine.connection == connection)
            .or_else(|| machines().find(|machine| machine.host().address() == host.address()))
            .or_else(|| machines().find(has_other_port))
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
    let machines = MachinesInUse::of(state, registry);
    // A host without a machine ID has objects, but no machine.
    let addresses: BTreeSet<Text> = state.hosts(registry).map(|host| host.address()).collect();
    let mut names = Vec::new();
    for host in configured_hosts(observed, registry) {
        if machines.find(&host).is_none() && !addresses.contains(&host.address()) {
            names.push(host.name);
        }
    }
    names.dedup();
    names
}
