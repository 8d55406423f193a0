//! Relates the records of restores to the members in the state.

use super::State;
use crate::addr::InstanceAddr;
use crate::quorum::{ObservedCluster, ProbeResult, RestoreRecord, host_address};
use crate::resource::Registry;
use crate::value::Value;

/// Returns the restore that replaced a running cluster: the cluster has another ID, and all members
/// that respond are on hosts that the restore left out.
pub(crate) fn replaced_by<'s>(
    state: &'s State,
    registry: &Registry,
    cluster: &ObservedCluster,
) -> Option<&'s RestoreRecord> {
    state.restores.values().find(|record| {
        cluster.running().is_some_and(|running| running.id != record.cluster_id)
            && record.members(state, registry).any(|addr| cluster.members.contains_key(addr))
            && !record.excluded.is_empty()
            && cluster.members.values().all(|member| {
                let address = member.attrs().and_then(host_address);
                !matches!(member.probe, Some(ProbeResult::Responding(_)))
                    || address.is_some_and(|address| record.excluded.contains(&address))
            })
    })
}

impl RestoreRecord {
    /// Returns the members in the state that belong to the record's cluster.
    pub fn members<'s>(
        &self,
        state: &'s State,
        registry: &Registry,
    ) -> impl Iterator<Item = &'s InstanceAddr> {
        let all = state.objects.iter().filter(|(addr, _)| registry.membership(addr).is_some());
        let own = all.filter(|(addr, stored)| {
            stored.member.as_ref().is_some_and(|id| id.cluster_id == self.cluster_id)
                || stored.value(addr, registry).is_some_and(|of| self.lists(addr, &of, registry))
        });
        own.map(|(addr, _)| addr)
    }

    /// Returns true if an object is a member at one of the record's peer URLs, or has such a peer.
    pub fn lists(&self, addr: &InstanceAddr, attrs: &Value, registry: &Registry) -> bool {
        registry.membership(addr).and_then(|of| of.member_key(attrs)).is_some_and(|key| {
            key.peers.values().chain([&key.peer_url]).any(|url| self.peer_urls.contains(url))
        })
    }
}
