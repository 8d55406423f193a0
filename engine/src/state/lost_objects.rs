//! Decodes the records in [`State::lost_hosts`], and tells what each object is to its cluster.

use std::collections::BTreeMap;

use crate::addr::InstanceAddr;
use crate::provider::Registry;
use crate::provider::footprint::Footprint;
use crate::provider::host_checks::ClusterObject;
use crate::quorum::lineage::ClusterRecord;
use crate::state::{State, Stored};
use crate::value::{Text, Value};
use crate::world::Host;

/// The decoded record of a lost host.
pub(crate) struct DecodedHost<'s> {
    /// The key in [`State::lost_hosts`].
    pub key: &'s Text,
    pub machine_id: Option<&'s Text>,
    pub host: Host,
    pub objects: Vec<LostObject<'s>>,
}

/// An object in the record of a lost host.
pub(crate) struct LostObject<'s> {
    /// The address with the prefix of the lost host.
    pub addr: InstanceAddr,
    /// The address that the object had.
    pub original: &'s InstanceAddr,
    pub stored: &'s Stored,
    /// The record of a member's cluster.
    cluster_record: Option<&'s ClusterRecord>,
    pub attrs: Value,
    pub footprint: Footprint,
    pub role: Role<'s>,
}

/// What an object of a lost host is to its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role<'s> {
    /// A member that has been removed from its cluster, but has not been stopped.
    FormerMember,
    /// A member whose files belong to this member in the state. Either its removal is unfinished,
    /// or a restore has put a new member in its place.
    CurrentMember(&'s InstanceAddr),
    /// Any other object.
    Other,
}

impl<'s> DecodedHost<'s> {
    pub fn former_members(&self) -> impl Iterator<Item = &LostObject<'s>> {
        self.objects.iter().filter(|object| object.role == Role::FormerMember)
    }
}

impl LostObject<'_> {
    pub fn as_cluster_object(&self) -> ClusterObject {
        ClusterObject {
            addr: self.addr.clone(),
            attrs: self.attrs.clone(),
            id: self.stored.member_ids(),
            cluster_record: self.cluster_record.cloned(),
            is_changing: false,
            target: None,
        }
    }
}

impl State {
    /// Returns the members that were removed from their clusters, but may still run on lost hosts.
    pub fn former_members(&self, registry: &Registry) -> Vec<ClusterObject> {
        let hosts = self.decode_lost_hosts(registry);
        let members = hosts.iter().flat_map(DecodedHost::former_members);
        members.map(LostObject::as_cluster_object).collect()
    }

    /// Decodes the records of the lost hosts. Omits objects that do not match their schema.
    pub(crate) fn decode_lost_hosts(&self, registry: &Registry) -> Vec<DecodedHost<'_>> {
        if self.lost_hosts.is_empty() {
            return Vec::new();
        }
        let members = self.member_footprints(registry);
        let addresses: BTreeMap<Text, Text> =
            self.hosts(registry).map(|host| (host.name.clone(), host.address())).collect();
        let mut hosts = Vec::new();
        for (key, record) in &self.lost_hosts {
            let mut objects = Vec::new();
            for (original, stored) in &record.objects {
                let Some(attrs) = stored.value(original, registry) else { continue };
                let attrs = with_unambiguous_host(attrs, &addresses);
                let footprint = Footprint::of(original, &attrs, registry);
                let role = match registry.membership(original) {
                    Some(_) => role_of_member(&footprint, &members),
                    None => Role::Other,
                };
                let addr = original.on_lost_host(key);
                let cluster_record = stored.cluster_id.as_ref().and_then(|id| self.cluster(id));
                objects.push(LostObject {
                    addr,
                    original,
                    stored,
                    cluster_record,
                    attrs,
                    footprint,
                    role,
                });
            }
            if let Some(host) = objects.iter().find_map(|object| Host::of_object(&object.attrs)) {
                let machine_id = record.machine_id.as_ref();
                hosts.push(DecodedHost { key, machine_id, host, objects });
            }
        }
        hosts
    }

    fn member_footprints(&self, registry: &Registry) -> Vec<(&InstanceAddr, Footprint)> {
        let members = self.objects.iter().filter(|(addr, _)| registry.membership(addr).is_some());
        let footprints = members.filter_map(|(addr, stored)| {
            Some((addr, Footprint::of(addr, &stored.value(addr, registry)?, registry)))
        });
        footprints.collect()
    }
}

fn role_of_member<'s>(lost: &Footprint, members: &[(&'s InstanceAddr, Footprint)]) -> Role<'s> {
    match members.iter().find(|(_, footprint)| footprint.overlaps(lost)) {
        Some((member, _)) => Role::CurrentMember(member),
        None => Role::FormerMember,
    }
}

/// Names an object's host by its address if its name has passed to another host. A message about
/// stopping etcd on the lost machine would otherwise name a healthy one.
fn with_unambiguous_host(attrs: Value, addresses: &BTreeMap<Text, Text>) -> Value {
    let Some(host) = Host::of_object(&attrs) else { return attrs };
    let address = host.address();
    if addresses.get(&host.name).is_none_or(|current| *current == address) {
        return attrs;
    }
    let renamed = |connection: &Value| {
        connection.with_parts(|name, part| match name {
            "name" => Value::from(&*address),
            _ => part.clone(),
        })
    };
    attrs.with_parts(|name, part| match name {
        "host" => renamed(part),
        _ => part.clone(),
    })
}
