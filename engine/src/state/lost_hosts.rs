//! The record of a machine that was unreachable when it left the configuration.
//!
//! The objects in the record are addressed with the prefix `lost_host["10.0.0.8"]`, so their
//! successors can have the original addresses, and the journal entries that change them are the
//! ordinary ones. [`crate::state::lost_objects`] decides what happens if the machine returns.
//!
//! The record has all objects of the host. Remembering only the member would leave keys, firewall
//! rules and timers that nothing owns.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{State, Stored};
use crate::addr::InstanceAddr;
use crate::value::Text;

/// A lost machine, and what Quorate has left on it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LostHost {
    /// The content of its `/etc/machine-id`, if that was recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine_id: Option<Text>,
    /// The objects by their original addresses. They have no secrets, and a member has its IDs.
    pub objects: BTreeMap<InstanceAddr, Stored>,
}

impl State {
    /// Returns the object at an address, which may be that of an object of a lost host.
    pub fn object(&self, addr: &InstanceAddr) -> Option<&Stored> {
        match addr.split_lost_host() {
            Some((address, original)) => self.lost_hosts.get(address)?.objects.get(&original),
            None => self.objects.get(addr),
        }
    }

    /// Returns the current objects, and then those of the lost hosts.
    pub fn all_objects(&self) -> impl Iterator<Item = (InstanceAddr, &Stored)> {
        let current = self.objects.iter().map(|(addr, stored)| (addr.clone(), stored));
        let lost = self.lost_hosts.iter().flat_map(|(address, host)| {
            host.objects.iter().map(|(addr, stored)| (addr.on_lost_host(address), stored))
        });
        current.chain(lost)
    }

    /// Adds objects to the record of a host. An earlier apply may have recorded others.
    pub(super) fn add_lost_host(&mut self, address: &Text, lost: &LostHost) {
        let record = self.lost_hosts.entry(address.clone()).or_default();
        // What was left on an earlier machine at this address must not be deleted from this one.
        if record.machine_id != lost.machine_id {
            record.objects.clear();
        }
        record.machine_id.clone_from(&lost.machine_id);
        record.objects.extend(lost.objects.clone());
    }

    /// Stores an object at an address, which may be that of an object of a lost host.
    pub(super) fn insert_object(&mut self, addr: &InstanceAddr, stored: &Stored) {
        let Some((address, original)) = addr.split_lost_host() else {
            self.objects.insert(addr.clone(), stored.clone());
            return;
        };
        if let Some(host) = self.lost_hosts.get_mut(address) {
            host.objects.insert(original, stored.clone());
        }
    }

    /// Removes and returns an object. A lost host is forgotten with its last object.
    pub(super) fn remove_object(&mut self, addr: &InstanceAddr) -> Option<Stored> {
        let Some((address, original)) = addr.split_lost_host() else {
            return self.objects.remove(addr);
        };
        let host = self.lost_hosts.get_mut(address)?;
        let removed = host.objects.remove(&original);
        if host.objects.is_empty() {
            self.lost_hosts.remove(address);
        }
        removed
    }
}
