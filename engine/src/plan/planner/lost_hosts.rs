//! Records the objects of a host that is lost.
//!
//! All its objects are recorded. Remembering only the member would leave keys, firewall rules and
//! timers that nothing owns if the host returns.

use super::Planner;
use crate::addr::{InstanceAddr, ModuleInstance};
use crate::advice::{Argument, Quorate, help};
use crate::diag::{Diagnostic, NextStep};
use crate::scope::Goal;
use crate::state::{LostHost, Stored};
use crate::world::{Host, Machine};

impl Planner<'_> {
    /// Records each host that this plan treats as permanently lost, and warns about its files.
    ///
    /// Later plans watch a recorded host, so that its former member can be retired if the host
    /// returns. A host that is not recorded gets only the warning, which advises wiping it.
    ///
    /// The record has more than the member, because keys, firewall rules and timers would otherwise
    /// have no owner if the host returns.
    pub(super) fn record_lost_hosts(&mut self) {
        let machines = self.observed.machines(&self.inputs.registry);
        let configured: Vec<Host> = machines.iter().map(Machine::host).collect();
        for host in self.observed.failed.keys().filter(|host| self.targeting.is_lost(host)) {
            let address = host.address();
            // Another installation has taken the address, so this one cannot return there.
            let is_replaced = configured.iter().any(|other| other.address() == address);
            let record = if is_replaced { None } else { self.record_of(host) };
            let is_name_reused = configured.iter().any(|other| other.name == host.name);
            let subject = if is_name_reused {
                format!("The previous host of {host} ({address})")
            } else {
                host.with_address()
            };
            self.plan.warnings.push(lost_host_warning(&subject, host, record.is_some()));
            if let Some(record) = record {
                let lost = self.newly_lost.entry(address).or_default();
                lost.machine_id = record.machine_id;
                lost.objects.extend(record.objects);
            }
        }
    }

    /// Returns all objects on a host, including those that the plan does not cover. Returns `None`
    /// if the host is not worth watching, which delays every later plan.
    fn record_of(&self, host: &Host) -> Option<LostHost> {
        if self.options.goal != Goal::Converge {
            return None;
        }
        let mut record = LostHost::default();
        for (addr, stored) in &self.state.objects {
            if self.is_left_on(host, addr, stored) {
                record.objects.insert(addr.clone(), stored.without_secrets());
            }
        }
        let registry = &self.inputs.registry;
        let has_member = record.objects.keys().any(|addr| registry.membership(addr).is_some());
        if !has_member && !self.state.lost_hosts.contains_key(&host.address()) {
            return None;
        }
        let machine = self.state.machines.iter().find(|machine| machine.host() == *host);
        record.machine_id = machine.map(|machine| machine.id.clone());
        Some(record)
    }

    fn is_left_on(&self, host: &Host, addr: &InstanceAddr, stored: &Stored) -> bool {
        let registry = &self.inputs.registry;
        let Some(attrs) = stored.value(addr, registry) else { return false };
        // The keys of a cluster belong to no machine, and the record must not have a copy.
        let schema = registry.schema(addr.block.mode, &addr.block.kind);
        let has_keys = schema.is_some_and(|schema| schema.attrs.iter().any(|attr| attr.is_sealed));
        !has_keys && Host::of_object(&attrs).as_ref() == Some(host)
    }

    /// Returns true if an object's files on `host` must be left to the record of that host.
    ///
    /// An interrupted or targeted apply can remove a member and keep its other objects. If the host
    /// then returns, the former member may still run with these files.
    pub(super) fn is_left_to_record(&self, addr: &InstanceAddr, host: &Host) -> bool {
        if self.inputs.registry.membership(addr).is_some() {
            return false;
        }
        self.lost_hosts.iter().any(|lost| {
            lost.host.address() == host.address()
                && lost.former_members().next().is_some()
                && lost.objects.iter().any(|object| object.original == addr)
        })
    }
}

fn lost_host_warning(subject: &str, host: &Host, is_recorded: bool) -> Diagnostic {
    let address = host.address();
    let detail = format!(
        "{subject} is unreachable and no longer in the configuration. Its files, including keys \
         and data, stay there."
    );
    let help = if is_recorded {
        help!(
            "`plan` and `status` keep watching for its member. If the machine is gone, run this \
             afterward:\n  {}",
            Quorate::StateRm
                .with(Argument::Address(ModuleInstance::lost_host(&address).to_string()))
        )
    } else {
        help!("If that machine becomes available again at {address}, wipe it.")
    };
    let next = NextStep::Wipe { host: address.to_string() };
    Diagnostic::warning("Host treated as permanently lost", detail).help(help).next(next)
}
