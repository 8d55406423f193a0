//! Records a cluster at the end of its bootstrap or import, and the IDs of its members.
//!
//! Nothing here replaces a recorded cluster ID with one that a member reports. Otherwise a member
//! that was bootstrapped by hand, or an old majority that has returned, would become the cluster
//! whose data counts.

use super::Coordinator;
use crate::addr::InstanceAddr;
use crate::provider::Registry;
use crate::quorum::lineage::{ClusterRecord, Standing, is_split};
use crate::quorum::{ClusterId, MemberIds, ObservedCluster, ObservedMember};
use crate::state::{Entry, Stored};
use crate::value::Value;

impl Coordinator<'_> {
    /// Records the cluster that an object describes, now that all of its members agree on its ID.
    /// The entries precede that of the object, so no interruption leaves the object without them.
    ///
    /// The ID is not computed before the first start instead: a bootstrap that is repeated with
    /// other members has another ID, and either attempt may be the one that forms.
    ///
    /// Only an import replaces a recorded ID. Otherwise a member that was bootstrapped by hand, or
    /// an old majority that has returned, would become the cluster whose data counts.
    pub(super) fn record_described_cluster(&mut self, index: usize, object: &Value) {
        let registry = &self.run.inputs.registry;
        let planned = &self.plan.objects[index];
        let is_imported = planned.importing.is_some();
        let Some(resource) = registry.find_resource(&planned.addr.block.kind) else { return };
        let Some(kind) = resource.whole_cluster() else { return };
        let Some(id) = kind.cluster_id(object) else { return };
        // The entries of members that were imported just now may still be pending.
        self.flush();
        let state = self.state.state();
        let mut members = Vec::new();
        for member in state.cluster_objects(registry) {
            if registry.membership(&member.addr).is_some() && kind.has_member(object, &member.attrs)
            {
                members.push(member.addr);
            }
        }
        // The members' record comes first, so that another ID cannot get a second record.
        let recorded = members.iter().find_map(|addr| state.cluster_of(addr));
        match recorded.or(state.cluster(&id)) {
            // A record leaves the state with its last member, so a cluster without one gets none.
            None if members.is_empty() => return,
            None => self.entries.push(Entry::Cluster(ClusterRecord::new(id.clone()).into())),
            Some(record) if record.standing(&id) == Standing::Current => {}
            // The operator has named this ID, and every member has it.
            Some(record) if is_imported => {
                self.entries.push(Entry::Cluster(record.imported_as(id.clone()).into()));
            }
            // The members have data that the record does not count as current.
            Some(_) => return,
        }
        // Link the members to the record. Their own IDs are known only after the health check.
        for addr in members {
            let Some(stored) = state.objects.get(&addr) else { continue };
            if state.cluster_of(&addr).is_none() {
                let object =
                    Stored { cluster_id: Some(id.clone()), member_id: None, ..stored.clone() };
                self.entries.push(Entry::Became { addr, object: Box::new(object) });
            }
        }
        self.flush();
    }

    /// Records the IDs of the members of the current cluster. Also records a cluster that no object
    /// describes, because the end of its first apply is then the end of its bootstrap.
    ///
    /// Later plans identify a member by these IDs, and judge its data by the record. So only a
    /// cluster that is the recorded one, or that has all configured members, is recorded.
    pub(super) fn confirm_members(&mut self, cluster: &ObservedCluster) {
        let Some(running) = cluster.running() else { return };
        let state = self.state.state();
        match cluster.record().or(state.cluster(&running.id)) {
            Some(record) if record.standing(&running.id) == Standing::Current => {}
            // The cluster that responds is not the recorded one, so its IDs must not be adopted.
            Some(_) => return,
            None if is_whole(cluster, &self.run.inputs.registry) => {
                self.entries.push(Entry::Cluster(ClusterRecord::new(running.id.clone()).into()));
            }
            None => return,
        }
        for (addr, member) in &cluster.members {
            let Some(stored) = state.objects.get(addr) else { continue };
            let Some(ids) = confirmed_ids(&running.id, member) else { continue };
            if member.id.as_ref() != Some(&ids) {
                let object = Box::new(stored.with_member_ids(ids));
                self.entries.push(Entry::Became { addr: addr.clone(), object });
            }
        }
        self.flush();
    }

    /// Returns the ID of the cluster that the plan adds a member to, if that cluster is recorded.
    pub(super) fn cluster_joined_by(&self, addr: &InstanceAddr) -> Option<ClusterId> {
        let mut clusters = self.clusters.iter();
        let cluster = clusters.find(|cluster| cluster.members.contains_key(addr))?;
        cluster.record()?.current().cloned()
    }
}

/// Returns a member's IDs if it reports those of its own entry in the member list. A compromised
/// host could otherwise claim the ID of a healthy member, and get that member removed in its place.
fn confirmed_ids(cluster_id: &ClusterId, member: &ObservedMember) -> Option<MemberIds> {
    let reported = &member.view()?.member_id;
    if *reported != member.listed.as_ref()?.id {
        return None;
    }
    Some(MemberIds { cluster_id: cluster_id.clone(), member_id: reported.clone() })
}

/// Returns true if the cluster that responds is the one that the configuration describes: it lists
/// every configured peer, and no member has other data. A member that was bootstrapped alone fails
/// this test, even while the hosts of its peers are unreachable.
fn is_whole(cluster: &ObservedCluster, registry: &Registry) -> bool {
    let Some(running) = cluster.running() else { return false };
    if is_split(cluster.members.values().filter_map(ObservedMember::cluster_of_data)) {
        return false;
    }
    for (addr, member) in &cluster.members {
        let Some(membership) = registry.membership(addr) else { return false };
        let Some(key) = member.attrs().and_then(|attrs| membership.member_key(attrs)) else {
            return false;
        };
        for (name, peer_url) in &key.peers {
            if !running.members.iter().any(|listed| listed.conflicts_with(name, peer_url)) {
                return false;
            }
        }
    }
    true
}
