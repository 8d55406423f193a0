//! Relates the records of clusters to the members in the state.

use std::sync::Arc;

use super::{State, Stored};
use crate::addr::InstanceAddr;
use crate::provider::Registry;
use crate::quorum::lineage::{ClusterRecord, Standing};
use crate::quorum::{ClusterId, MemberIds, ObservedMember};
use crate::value::Value;

impl Stored {
    /// Returns the IDs of a member that a health check has seen in its cluster.
    pub fn member_ids(&self) -> Option<MemberIds> {
        Some(MemberIds { cluster_id: self.cluster_id.clone()?, member_id: self.member_id.clone()? })
    }

    /// Returns the object as the member with these IDs.
    pub fn with_member_ids(&self, ids: MemberIds) -> Stored {
        Stored { cluster_id: Some(ids.cluster_id), member_id: Some(ids.member_id), ..self.clone() }
    }
}

impl State {
    /// Returns the record of the cluster that has, or had, this ID.
    pub fn cluster(&self, id: &ClusterId) -> Option<&ClusterRecord> {
        self.clusters.iter().find(|record| record.knows(id))
    }

    /// Returns the record of the cluster that the member at this address belongs to.
    pub fn cluster_of(&self, member: &InstanceAddr) -> Option<&ClusterRecord> {
        self.cluster(self.objects.get(member)?.cluster_id.as_ref()?)
    }

    /// Returns true if a health check has seen this member since its cluster was last restored.
    pub fn has_current_ids(&self, member: &InstanceAddr) -> bool {
        let Some(ids) = self.objects.get(member).and_then(Stored::member_ids) else { return false };
        let Some(record) = self.cluster(&ids.cluster_id) else { return false };
        record.standing(&ids.cluster_id) == Standing::Current
    }

    /// Returns a member with its IDs and the record of its cluster, but without attributes.
    pub fn recorded_member(&self, addr: &InstanceAddr) -> ObservedMember {
        ObservedMember {
            id: self.objects.get(addr).and_then(Stored::member_ids),
            cluster_record: self.cluster_of(addr).cloned().map(Arc::new),
            ..ObservedMember::default()
        }
    }

    /// Returns true if an object in the state or the configuration is a member of this cluster.
    /// The members that an unfinished restore creates are known only by their peer URLs.
    pub fn is_member_of(
        &self,
        record: &ClusterRecord,
        addr: &InstanceAddr,
        attrs: &Value,
        registry: &Registry,
    ) -> bool {
        if self.cluster_of(addr) == Some(record) {
            return true;
        }
        let key = registry.membership(addr).and_then(|membership| membership.member_key(attrs));
        key.is_some_and(|key| record.is_restoring(&key))
    }

    /// Returns the members in the state that belong to a cluster.
    pub fn members_of(&self, record: &ClusterRecord, registry: &Registry) -> Vec<&InstanceAddr> {
        let mut members = Vec::new();
        for (addr, stored) in &self.objects {
            if registry.membership(addr).is_none() {
                continue;
            }
            let attrs = stored.value_or_text(addr, registry);
            if self.is_member_of(record, addr, &attrs, registry) {
                members.push(addr);
            }
        }
        members
    }

    /// Stores a record in place of the previous one of its cluster, with which it shares an ID.
    pub(super) fn set_cluster(&mut self, record: &ClusterRecord) {
        self.clusters.retain(|old| !record.ids().any(|id| old.knows(id)));
        self.clusters.push(record.clone());
        self.clusters.sort_by(|a, b| a.current().cmp(&b.current()));
    }

    /// Removes the records whose last member has left the state. Such a record would refuse a new
    /// cluster on the same hosts. A restore without a state is recorded before its first member.
    pub(super) fn remove_clusters_without_members(&mut self) {
        let ids = self.objects.values().filter_map(|stored| stored.cluster_id.as_ref());
        let ids: Vec<&ClusterId> = ids.collect();
        self.clusters.retain(|record| {
            record.unfinished_restore().is_some() || ids.iter().any(|id| record.knows(id))
        });
    }
}
