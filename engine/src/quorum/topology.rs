//! Decides which member an object is, and which objects form a cluster. No other code does.
//!
//! An object is the member whose ID the state records for it. Without such a member, as after a
//! lost state, an interrupted join or a restore, it is the member with its name, or else the one at
//! its peer URL. The ID that a host reports for itself is never enough, because a compromised host
//! could claim to be another member, and get that member removed in its place.
//!
//! Matching by name, URL or host in each feature was the largest source of faults. `status` and
//! `restore` need other facts than a plan and have their own queries, but share this matching.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    ClusterId, Member, MemberId, MemberIds, MemberKey, ObservedCluster, ObservedMember,
    ProbeResult, ViewedMember,
};
use crate::addr::{InstanceAddr, ModuleInstance};
use crate::value::{Text, Value};

/// Returns the address of an object's host, or the host's name if it has no address.
pub fn host_address(attrs: &Value) -> Option<Text> {
    let host = attrs.attr("host")?;
    let address = host.attr("address").and_then(Value::as_str);
    let name = host.attr("name").and_then(Value::as_str);
    address.or(name).map(Text::from)
}

/// What the state and the configuration know about which member an object is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberIdentity {
    /// The IDs in the state.
    pub id: Option<MemberIds>,
    /// The name in the state, or else in the configuration. Empty if it is unknown.
    pub name: Text,
    /// The peer URL in the state.
    pub existing_url: Option<Text>,
    /// The peer URL in the configuration. An interrupted run may already have set it.
    pub configured_url: Option<Text>,
}

/// The parts of a member list entry that identify it.
#[derive(Clone, Copy, Debug)]
pub struct ListEntry<'a> {
    /// The member ID.
    pub id: &'a MemberId,
    /// The name. Empty until the member first starts.
    pub name: &'a str,
    /// The advertised peer URL.
    pub peer_url: &'a str,
}

impl<'a> From<&'a ViewedMember> for ListEntry<'a> {
    fn from(ViewedMember { id, name, peer_url, .. }: &'a ViewedMember) -> Self {
        ListEntry { id, name, peer_url }
    }
}

impl<'a> From<&'a Member> for ListEntry<'a> {
    fn from(Member { id, name, peer_url, .. }: &'a Member) -> Self {
        ListEntry { id, name, peer_url }
    }
}

/// The ways in which an object can match an entry, strongest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Evidence {
    Id,
    ExistingName,
    ConfiguredName,
    ExistingUrl,
    ConfiguredUrl,
}

impl MemberIdentity {
    /// Returns the identity of an object, or `None` if its name or address is not known yet.
    pub fn of(
        addr: &InstanceAddr,
        member: &ObservedMember,
        keys: &dyn MemberKeys,
    ) -> Option<MemberIdentity> {
        let existing = member.existing.as_ref().and_then(|attrs| keys.member_key(addr, attrs));
        let configured = member.configured.as_ref().and_then(|attrs| keys.member_key(addr, attrs));
        // The cluster knows an existing member by its existing name, whatever is configured.
        let naming_key = if member.existing.is_some() { &existing } else { &configured };
        let name = naming_key.as_ref()?.name.clone();
        Some(MemberIdentity {
            id: member.id.clone(),
            name,
            existing_url: existing.map(|key| key.peer_url),
            configured_url: configured.map(|key| key.peer_url),
        })
    }

    /// Returns true if the object belongs to this cluster, by its recorded ID or its peer URL.
    pub fn is_in(&self, cluster_id: &ClusterId, entries: &[ListEntry<'_>]) -> bool {
        self.id.as_ref().is_some_and(|id| id.cluster_id == *cluster_id)
            || entries.iter().any(|entry| self.existing_url.as_deref() == Some(entry.peer_url))
    }

    /// Returns the strongest evidence that this object is the entry's member, if there is any.
    fn evidence(&self, cluster_id: &ClusterId, entry: &ListEntry<'_>) -> Option<Evidence> {
        if let Some(recorded) = &self.id
            && recorded.cluster_id == *cluster_id
            && recorded.member_id == *entry.id
        {
            return Some(Evidence::Id);
        }
        // An empty name is unknown, and so is no evidence even if both sides have it.
        if !entry.name.is_empty() && *self.name == *entry.name {
            let exists = self.existing_url.is_some();
            return Some(if exists { Evidence::ExistingName } else { Evidence::ConfiguredName });
        }
        if self.existing_url.as_deref() == Some(entry.peer_url) {
            return Some(Evidence::ExistingUrl);
        }
        if self.configured_url.as_deref() == Some(entry.peer_url) {
            return Some(Evidence::ConfiguredUrl);
        }
        None
    }
}

/// Matches the objects of one cluster with the entries of its member list, one to one. Returns the
/// index of each entry's object.
///
/// The ID that a host reports for itself is no evidence, because a compromised host could claim to
/// be another member, and get that member removed in its place.
pub fn match_members<'o>(
    objects: impl IntoIterator<Item = &'o MemberIdentity>,
    cluster_id: &ClusterId,
    entries: &[ListEntry<'_>],
) -> Vec<Option<usize>> {
    let mut candidates = BTreeSet::new();
    for (object, identity) in objects.into_iter().enumerate() {
        for (position, entry) in entries.iter().enumerate() {
            if let Some(evidence) = identity.evidence(cluster_id, entry) {
                candidates.insert((evidence, object, position));
            }
        }
    }
    // The strongest evidence comes first, so that a name or a URL never takes an entry from the
    // object that has its ID.
    let mut owners = vec![None; entries.len()];
    for (_evidence, object, position) in candidates {
        let is_entry_free = owners[position].is_none();
        let is_object_free = !owners.contains(&Some(object));
        if is_entry_free && is_object_free {
            owners[position] = Some(object);
        }
    }
    owners
}

impl Member {
    /// Returns true if a new member with this name and peer URL cannot join beside this one.
    pub fn conflicts_with(&self, name: &str, peer_url: &str) -> bool {
        *self.name == *name || *self.peer_url == *peer_url
    }
}

/// Reads the names and URLs of member objects, whose attributes only their types understand.
pub trait MemberKeys {
    /// Returns an object's key, or `None` if it is not a member or its key is not known yet.
    fn member_key(&self, addr: &InstanceAddr, attrs: &Value) -> Option<MemberKey>;
}

/// Groups objects into clusters by their record in the state, and by shared peer URLs. If all
/// members are replaced at once, the old and the new ones share neither, and are grouped by block.
///
/// New members in a group of their own would look like a cluster that has not been bootstrapped,
/// although they must join the existing one.
pub fn group_into_clusters(
    members: &BTreeMap<InstanceAddr, ObservedMember>,
    keys: &dyn MemberKeys,
) -> Vec<ObservedCluster> {
    let mut groups: Vec<Group<'_>> = Vec::new();
    for (addr, member) in members {
        // One object can link several groups that had nothing in common so far.
        let mut merged = Group::of_object(addr, member, keys);
        let mut unrelated = Vec::new();
        for group in groups {
            if group.shares_url_or_id_with(&merged) {
                merged.absorb(group);
            } else {
                unrelated.push(group);
            }
        }
        groups = unrelated;
        groups.push(merged);
    }
    merge_successors(&mut groups);
    groups.into_iter().map(|group| group.into_cluster(keys)).collect()
}

/// Returns the block of a member without its resource type, which depends on the module's
/// `source`.
pub(crate) fn block_of(addr: &InstanceAddr) -> (&ModuleInstance, &Text) {
    (&addr.module, &addr.block.name)
}

/// Returns all members of the clusters that share a block with one of `members`.
///
/// The members of a block may share no peer URL if all were replaced and the old ones have not left
/// yet. Only their member lists show whether they form one cluster.
pub(crate) fn with_peers<'c>(
    members: &BTreeSet<InstanceAddr>,
    clusters: impl IntoIterator<Item = &'c ObservedCluster>,
) -> BTreeSet<InstanceAddr> {
    let blocks: BTreeSet<_> = members.iter().map(block_of).collect();
    let mut peers = BTreeSet::new();
    for cluster in clusters {
        if cluster.members.keys().any(|addr| blocks.contains(&block_of(addr))) {
            peers.extend(cluster.members.keys().cloned());
        }
    }
    peers
}

/// Objects that are known to belong to one cluster.
#[derive(Default)]
struct Group<'p> {
    /// The cluster IDs that the state records for the members.
    ids: BTreeSet<&'p ClusterId>,
    /// The peer URLs of the members, and of the peers that they list.
    urls: BTreeSet<Text>,
    /// The names of the members in this group.
    names: BTreeSet<Text>,
    /// The peer names that the members of this group list.
    listed: BTreeSet<Text>,
    members: Vec<(&'p InstanceAddr, &'p ObservedMember)>,
}

impl<'p> Group<'p> {
    /// Returns the group of one object, with everything that can link it to other objects. Both its
    /// existing and its configured attributes count, so that a member whose address changes links
    /// the members that know its old address with those that know the new one.
    fn of_object(
        addr: &'p InstanceAddr,
        member: &'p ObservedMember,
        keys: &dyn MemberKeys,
    ) -> Group<'p> {
        let mut group = Group { members: vec![(addr, member)], ..Group::default() };
        if let Some(recorded) = &member.id {
            group.ids.insert(&recorded.cluster_id);
        }
        // Members that a restore has left out have an earlier ID of the same record.
        if let Some(record) = &member.cluster_record {
            group.ids.extend(record.ids());
        }
        for attrs in member.existing.iter().chain(&member.configured) {
            let Some(key) = keys.member_key(addr, attrs) else { continue };
            group.names.insert(key.name);
            group.urls.insert(key.peer_url);
            for (peer_name, peer_url) in key.peers {
                group.listed.insert(peer_name);
                group.urls.insert(peer_url);
            }
        }
        group
    }

    fn into_cluster(self, keys: &dyn MemberKeys) -> ObservedCluster {
        let members = self.members.into_iter().map(|(addr, member)| (addr.clone(), member.clone()));
        ObservedCluster::of(members.collect(), keys)
    }

    fn shares_url_or_id_with(&self, other: &Self) -> bool {
        !self.urls.is_disjoint(&other.urls) || !self.ids.is_disjoint(&other.ids)
    }

    fn absorb(&mut self, other: Self) {
        self.ids.extend(other.ids);
        self.urls.extend(other.urls);
        self.names.extend(other.names);
        self.listed.extend(other.listed);
        self.members.extend(other.members);
    }

    /// Returns true if a member of this group lists a member of `other`, possibly at another URL.
    fn lists_member_of(&self, other: &Self) -> bool {
        // Only the name links restored members to one that returns at a new address, which would
        // otherwise be taken for a separate cluster.
        let mut peers_outside = self.listed.difference(&self.names);
        if peers_outside.any(|name| other.names.contains(name)) {
            return true;
        }
        let views = self.members.iter().filter_map(|(_, member)| member.view());
        let mut reported_members = views.flat_map(|view| &view.members);
        reported_members.any(|listed| other.urls.contains(&listed.peer_url))
    }

    /// Returns true if the configuration still has a member of this group.
    fn stays(&self) -> bool {
        self.members.iter().any(|(_, member)| member.configured.is_some())
    }

    fn blocks(&self) -> BTreeSet<(&ModuleInstance, &Text)> {
        self.members.iter().map(|(addr, _)| block_of(addr)).collect()
    }

    fn has_only_new_members(&self) -> bool {
        self.members.iter().all(|(_, member)| {
            // A member whose host was reinstalled also counts as new.
            member.existing.is_none() || member.probe == Some(ProbeResult::NoData)
        })
    }

    /// Returns true if this group replaces a removed group in the same block and cluster.
    fn succeeds(&self, removed: &Self) -> bool {
        if !self.stays() || self.blocks().is_disjoint(&removed.blocks()) {
            return false;
        }
        // One block can hold several clusters, so existing members need a link to the removed ones.
        self.has_only_new_members()
            || self.lists_member_of(removed)
            || removed.lists_member_of(self)
    }
}

/// Merges each group with the group that replaces it. One cluster can have several groups, because
/// a partially created object lists no peers and forms a group of its own.
fn merge_successors(groups: &mut Vec<Group<'_>>) {
    while let Some(Succession { removed, successor }) = find_succession(groups) {
        let removed_group = groups.swap_remove(removed);
        // `swap_remove` has moved the last group into the gap.
        let successor = if successor == groups.len() { removed } else { successor };
        groups[successor].absorb(removed_group);
    }
}

/// The indices of a removed group and of the group that replaces it.
struct Succession {
    removed: usize,
    successor: usize,
}

fn find_succession(groups: &[Group<'_>]) -> Option<Succession> {
    for (removed, group) in groups.iter().enumerate() {
        if group.stays() {
            continue;
        }
        if let Some(successor) = groups.iter().position(|other| other.succeeds(group)) {
            return Some(Succession { removed, successor });
        }
    }
    None
}
