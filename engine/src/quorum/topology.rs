//! Decides which member an object is, and which objects form a cluster. No other code does.
//!
//! An object is the member whose ID the state records for it. Without such a member, as after a
//! lost state, an interrupted join or a restore, it is the member with its name, or else the one at
//! its peer URL. The ID that a host reports for itself is never enough, because a compromised host
//! could claim to be another member.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    ClusterId, Member, MemberId, MemberIds, Membership, ObservedCluster, ObservedMember,
    ProbeResult, ViewedMember,
};
use crate::addr::{InstanceAddr, ModuleInstance};
use crate::value::{Text, Value};

/// Returns the address of an object's host, or the host's name if it has no address.
pub fn host_address(attrs: &Value) -> Option<Text> {
    let part = |name| attrs.attr("host")?.attr(name)?.as_str();
    part("address").or_else(|| part("name")).map(Text::from)
}

/// What the state and the configuration know about which member an object is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberIdentity {
    /// The IDs in the state.
    pub id: Option<MemberIds>,
    /// The name in the state, or else in the configuration. Empty if it is unknown.
    pub name: Text,
    /// The peer URL in the state.
    pub stored_url: Option<Text>,
    /// The peer URL in the configuration. An interrupted run may already have set it.
    pub desired_url: Option<Text>,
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
    StoredName,
    DesiredName,
    StoredUrl,
    DesiredUrl,
}

impl MemberIdentity {
    /// Returns the identity of an object, or `None` if its name or address is not known yet.
    pub fn of(member: &ObservedMember, membership: &dyn Membership) -> Option<MemberIdentity> {
        let [stored, desired] = [&member.existing, &member.configured]
            .map(|attrs| attrs.as_ref().and_then(|attrs| membership.member_key(attrs)));
        let name =
            if member.existing.is_some() { &stored } else { &desired }.as_ref()?.name.clone();
        let [stored_url, desired_url] = [stored, desired].map(|key| Some(key?.peer_url));
        Some(MemberIdentity { id: member.id.clone(), name, stored_url, desired_url })
    }

    /// Returns true if the object belongs to this cluster, by its recorded ID or its peer URL.
    pub fn is_in(&self, cluster_id: &ClusterId, entries: &[ListEntry<'_>]) -> bool {
        self.id.as_ref().is_some_and(|id| id.cluster_id == *cluster_id)
            || entries.iter().any(|entry| self.stored_url.as_deref() == Some(entry.peer_url))
    }

    fn evidence(&self, cluster_id: &ClusterId, entry: &ListEntry<'_>) -> Option<Evidence> {
        let has_id = |id: &MemberIds| id.cluster_id == *cluster_id && id.member_id == *entry.id;
        let has_name = !entry.name.is_empty() && *self.name == *entry.name;
        let all = [
            (self.id.as_ref().is_some_and(has_id), Evidence::Id),
            (has_name && self.stored_url.is_some(), Evidence::StoredName),
            (has_name, Evidence::DesiredName),
            (self.stored_url.as_deref() == Some(entry.peer_url), Evidence::StoredUrl),
            (self.desired_url.as_deref() == Some(entry.peer_url), Evidence::DesiredUrl),
        ];
        all.into_iter().find_map(|(holds, evidence)| holds.then_some(evidence))
    }
}

/// Matches the objects of one cluster with the entries of its member list, one to one. Returns the
/// index of each entry's object.
pub fn match_members<'o>(
    objects: impl IntoIterator<Item = &'o MemberIdentity>,
    cluster_id: &ClusterId,
    entries: &[ListEntry<'_>],
) -> Vec<Option<usize>> {
    let mut candidates = BTreeSet::new();
    for (object, identity) in objects.into_iter().enumerate() {
        let each = entries.iter().map(|entry| identity.evidence(cluster_id, entry)).enumerate();
        candidates.extend(each.filter_map(|(entry, evidence)| Some((evidence?, object, entry))));
    }
    let mut owners = vec![None; entries.len()];
    for (_, object, entry) in candidates {
        if owners[entry].is_none() && !owners.contains(&Some(object)) {
            owners[entry] = Some(object);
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

/// Looks up the [`Membership`] of an object's resource type.
pub type MembershipOf<'a> = dyn Fn(&InstanceAddr) -> Option<&'a dyn Membership> + 'a;

/// Groups objects into clusters by their record in the state, and by shared peer URLs. If all
/// members are replaced at once, the old and the new ones share neither, and are grouped by block.
pub fn group_into_clusters(
    members: &BTreeMap<InstanceAddr, ObservedMember>,
    membership: &MembershipOf<'_>,
) -> Vec<ObservedCluster> {
    let mut groups: Vec<Group<'_>> = Vec::new();
    for (addr, member) in members {
        let mut own = Group { members: vec![(addr, member)], ..Group::default() };
        own.ids.extend(member.id.iter().map(|id| &id.cluster_id));
        // Members that a restore has left out have an earlier ID of the same record.
        own.ids.extend(member.cluster_record.iter().flat_map(|record| record.ids()));
        let attrs = member.existing.iter().chain(&member.configured);
        for key in attrs.filter_map(|attrs| membership(addr)?.member_key(attrs)) {
            own.names.insert(key.name);
            own.listed.extend(key.peers.keys().cloned());
            own.urls.extend(key.peers.into_values().chain([key.peer_url]));
        }
        groups.retain_mut(|group| {
            let is_apart = group.urls.is_disjoint(&own.urls) && group.ids.is_disjoint(&own.ids);
            if !is_apart {
                own.absorb(group);
            }
            is_apart
        });
        groups.push(own);
    }
    merge_successors(&mut groups);
    let owned = |group: Group<'_>| {
        let members = group.members.into_iter();
        members.map(|(addr, member)| (addr.clone(), member.clone())).collect()
    };
    groups.into_iter().map(|group| ObservedCluster::of(owned(group), membership)).collect()
}

/// Returns the block of a member without its resource type, which depends on the module's
/// `source`.
pub(crate) fn block_of(addr: &InstanceAddr) -> (&ModuleInstance, &Text) {
    (&addr.module, &addr.block.name)
}

#[derive(Default)]
struct Group<'p> {
    ids: BTreeSet<&'p ClusterId>,
    urls: BTreeSet<Text>,
    /// The names of the members in this group.
    names: BTreeSet<Text>,
    /// The peer names that the members of this group list.
    listed: BTreeSet<Text>,
    members: Vec<(&'p InstanceAddr, &'p ObservedMember)>,
}

impl Group<'_> {
    fn absorb(&mut self, other: &mut Self) {
        self.ids.append(&mut other.ids);
        self.urls.append(&mut other.urls);
        self.names.append(&mut other.names);
        self.listed.append(&mut other.listed);
        self.members.append(&mut other.members);
    }

    /// Returns true if a member of this group lists a member of `other`, possibly at another URL.
    fn lists_member_of(&self, other: &Self) -> bool {
        let views = self.members.iter().filter_map(|(_, member)| member.view());
        let mut entries = views.flat_map(|view| &view.members);
        self.listed.difference(&self.names).any(|name| other.names.contains(name))
            || entries.any(|listed| other.urls.contains(&listed.peer_url))
    }

    fn stays(&self) -> bool {
        self.members.iter().any(|(_, member)| member.configured.is_some())
    }

    /// Returns true if this group replaces a removed group in the same block and cluster.
    fn succeeds(&self, removed: &Self) -> bool {
        let [own, other] = [self, removed]
            .map(|of| BTreeSet::from_iter(of.members.iter().map(|one| block_of(one.0))));
        // A member whose host was reinstalled also counts as new.
        let is_new = |(_, member): &(_, &ObservedMember)| {
            member.existing.is_none() || member.probe == Some(ProbeResult::NoData)
        };
        !own.is_disjoint(&other)
            && self.stays()
            && (self.members.iter().all(is_new)
                || self.lists_member_of(removed)
                || removed.lists_member_of(self))
    }
}

/// Merges each group with the group that replaces it. One cluster can have several groups, because
/// a partially created object lists no peers and forms a group of its own.
fn merge_successors(groups: &mut Vec<Group<'_>>) {
    let pair = |groups: &[Group<'_>]| {
        let mut removed = (0..groups.len()).filter(|old| !groups[*old].stays());
        removed
            .find_map(|old| Some((groups.iter().position(|new| new.succeeds(&groups[old]))?, old)))
    };
    while let Some((new, old)) = pair(groups) {
        let mut previous = groups.swap_remove(old);
        let new = if new == groups.len() { old } else { new };
        groups[new].absorb(&mut previous);
    }
}
