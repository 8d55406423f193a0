//! Derives the condition of a cluster from the probe results of its members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::lineage::{ClusterRecord, is_split};
use super::topology::{ListEntry, MemberIdentity, MemberKeys, match_members};
use super::{Cluster, ClusterId, Member, MemberId, MemberIds};
use crate::addr::InstanceAddr;
use crate::value::{Text, Value};
use crate::world::FailureKind;

/// The name and the URLs that identify a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberKey {
    /// The name of the member.
    pub name: Text,
    /// The advertised peer URL.
    pub peer_url: Text,
    /// The peer URLs of all members by name. Objects that share a URL belong to the same cluster.
    pub peers: BTreeMap<Text, Text>,
}

/// The result of probing a member on its host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProbeResult {
    /// The host has no member data, and nothing responds.
    NoData,
    /// The file system of the member's data should be mounted at this path, but is not.
    Unmounted(Text),
    /// The member has been waiting for its peers since bootstrap. The cluster never had quorum, so
    /// no client can have written anything.
    WaitingForPeers,
    /// The member has data but does not respond. Has the IDs in that data, if they are known.
    Down(Option<MemberIds>),
    /// The member is running, but the member list query was rejected or timed out.
    QueryFailed {
        /// The kind of the failure.
        kind: FailureKind,
        /// Why the query failed.
        why: Text,
        /// When the last CA that the member trusts expires, in Unix seconds.
        trusted_until: i64,
        /// True if the member is known to have a leader, so that it counts toward quorum.
        has_leader: bool,
    },
    /// The member responded.
    Responding(MemberView),
}

impl ProbeResult {
    fn view(&self) -> Option<&MemberView> {
        match self {
            ProbeResult::Responding(view) => Some(view),
            _ => None,
        }
    }
}

/// The cluster as reported by one member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberView {
    /// The cluster ID.
    pub cluster_id: ClusterId,
    /// The ID of the responding member.
    pub member_id: MemberId,
    /// The member's server version.
    pub version: Text,
    /// The cluster version, which is that of the oldest member. Empty if unknown.
    pub cluster_version: Text,
    /// The target version of the cluster's downgrade mode, if that is enabled.
    pub downgrade: Option<Text>,
    /// The ID of the member's leader, if it has one.
    pub leader: Option<MemberId>,
    /// True if the member has a leader and has served a linearizable read.
    pub is_healthy: bool,
    /// The member list.
    pub members: Vec<ViewedMember>,
    /// The member's current revision, or 0 if unknown.
    pub revision: u64,
    /// The size of the member's database in bytes, or 0 if unknown.
    pub db_size: u64,
}

/// An entry in a member list.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ViewedMember {
    /// The member ID.
    pub id: MemberId,
    /// The member's name. Empty until it first starts.
    pub name: Text,
    /// The advertised peer URL.
    pub peer_url: Text,
    /// The advertised client URL. Empty until the member first starts.
    pub client_url: Text,
    /// True for a voting member, false for a learner.
    pub is_voter: bool,
}

impl ViewedMember {
    /// Formats the entry for messages: `infra0 (8e9e05c52164694d at https://10.0.0.6:2380)`.
    pub(super) fn describe(&self) -> String {
        let ViewedMember { id, name, peer_url, .. } = self;
        let role = if self.is_voter { "" } else { ", learner" };
        format!("{name} ({id} at {peer_url}{role})").trim_start().to_owned()
    }

    /// Returns true if both entries describe the same member. A member publishes its name only
    /// after its first start, so an empty name matches any name.
    fn agrees_with(&self, other: &ViewedMember) -> bool {
        let names_agree = self.name == other.name || self.name.is_empty() || other.name.is_empty();
        self.id == other.id
            && self.peer_url == other.peer_url
            && self.is_voter == other.is_voter
            && names_agree
    }
}

/// Everything that is recorded, configured and observed about one member object.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ObservedMember {
    /// The attributes with which the member exists on its host: those in the state, or those that
    /// an import has found. `None` for a new member, even if its creation has begun.
    pub existing: Option<Value>,
    /// The configured attributes, or `None` if the member will be removed.
    pub configured: Option<Value>,
    /// The attributes in the state, even if the creation of the object was interrupted.
    pub recorded: Option<Value>,
    /// The attributes that an interrupted run was giving the member. Its host may have them.
    pub interrupted_change: Option<Value>,
    /// True if `-replace` names the member.
    pub is_replaced: bool,
    /// The probe result, or `None` if the host was unreachable.
    pub probe: Option<ProbeResult>,
    /// The IDs in the state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<MemberIds>,
    /// The state's record of the member's cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_record: Option<Arc<ClusterRecord>>,
    /// The object's entry in the member list. Set once the objects are grouped into clusters.
    #[serde(skip)]
    pub listed: Option<Member>,
    /// True if the configured host has a former member, which the plan retires first.
    #[serde(skip)]
    pub follows_former_member: bool,
}

impl ObservedMember {
    /// Returns what the member reports, if it responded.
    pub fn view(&self) -> Option<&MemberView> {
        self.probe.as_ref()?.view()
    }

    /// Returns the attributes that describe the member's current location.
    pub fn attrs(&self) -> Option<&Value> {
        self.existing.as_ref().or(self.configured.as_ref())
    }
}

/// A cluster's member objects and the condition derived from probing them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ObservedCluster {
    /// The member objects.
    pub members: BTreeMap<InstanceAddr, ObservedMember>,
    /// The condition of the cluster.
    pub condition: ClusterCondition,
}

/// The probe result of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberReport {
    /// The member that was probed.
    pub identity: MemberIdentity,
    /// The probe result, or `None` if the host was unreachable.
    pub probe: Option<ProbeResult>,
}

/// The overall condition of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClusterCondition {
    /// All hosts were probed, and none has member data.
    #[default]
    NotBootstrapped,
    /// All hosts were probed. These initial members are waiting for the rest, so the cluster never
    /// had quorum.
    Bootstrapping(Vec<Text>),
    /// The hosts of these members are unreachable, and no other host has member data.
    Unknown(Vec<Text>),
    /// These members have data, and no voting member responds.
    Down(Vec<Text>),
    /// The cluster is running, but member list queries fail. The fields describe one such failure.
    QueryFailed {
        /// The name of the member.
        member: Text,
        /// The kind of the failure.
        kind: FailureKind,
        /// Why the query failed.
        why: Text,
        /// When the last CA that the member trusts expires, in Unix seconds.
        trusted_until: i64,
    },
    /// The cluster is running.
    Running(Cluster),
    /// The members belong to different clusters. Maps each member name to its cluster ID.
    SplitBrain(BTreeMap<Text, ClusterId>),
    /// The members report different member lists. Maps each member name to its list.
    MemberListMismatch(BTreeMap<Text, Vec<Text>>),
    /// `quorate restore` replaces the cluster, so its members were not probed.
    Restoring,
}

impl ObservedCluster {
    /// Returns the address of one of its member objects.
    pub fn address_of(&self, member: &ObservedMember) -> Option<&InstanceAddr> {
        self.members.iter().find(|(_, candidate)| *candidate == member).map(|(addr, _)| addr)
    }

    /// Derives the condition of a cluster. If it runs, links each object to its listed member.
    pub(super) fn of(
        mut members: BTreeMap<InstanceAddr, ObservedMember>,
        keys: &dyn MemberKeys,
    ) -> ObservedCluster {
        let mut identified = Vec::new();
        let mut reports = Vec::new();
        for (addr, member) in &mut members {
            // An object whose name or address is not known yet cannot be matched with a member.
            let Some(identity) = MemberIdentity::of(addr, member, keys) else { continue };
            // The cluster does not wait for a member that never started and is being removed.
            let is_removed_without_data =
                member.configured.is_none() && member.probe == Some(ProbeResult::NoData);
            if !is_removed_without_data {
                reports
                    .push(MemberReport { identity: identity.clone(), probe: member.probe.clone() });
            }
            identified.push((identity, member));
        }
        let mut condition = ClusterCondition::of(&reports);
        if let ClusterCondition::Running(cluster) = &mut condition {
            let entries: Vec<ListEntry<'_>> = cluster.members.iter().map(Into::into).collect();
            let identities = identified.iter().map(|(identity, _)| identity);
            let owners = match_members(identities, &cluster.id, &entries);
            for (listed, owner) in cluster.members.iter().zip(owners) {
                let Some(owner) = owner else { continue };
                let (_, object) = &mut identified[owner];
                object.listed = Some(listed.clone());
            }
            mark_dropped_initial_members(cluster, &members, keys);
        }
        ObservedCluster { members, condition }
    }

    /// Returns true if a member is an object in the state or the configuration.
    pub fn is_managed(&self, member: &Member) -> bool {
        let mut managed = self.members.values().filter_map(|object| object.listed.as_ref());
        managed.any(|listed| listed.id == member.id)
    }

    /// Returns true if no client can have written anything yet, so members can safely be recreated.
    pub fn is_new(&self) -> bool {
        matches!(
            self.condition,
            ClusterCondition::NotBootstrapped | ClusterCondition::Bootstrapping(_)
        )
    }

    /// Returns the cluster if it is running.
    pub fn running(&self) -> Option<&Cluster> {
        match &self.condition {
            ClusterCondition::Running(cluster) => Some(cluster),
            _ => None,
        }
    }
}

/// A member that responded, with the name of its object.
struct Response<'a> {
    name: &'a Text,
    view: &'a MemberView,
}

impl ClusterCondition {
    /// Derives the condition of a cluster from its members' probe results.
    ///
    /// A slow member is not treated as down. A member that is down refuses connections, whereas a
    /// slow one still votes. Restarting slow members at once would restart all members of an
    /// overloaded cluster together.
    pub fn of(reports: &[MemberReport]) -> ClusterCondition {
        let responses: Vec<Response<'_>> = reports.iter().filter_map(response).collect();
        // This comes first, because the member lists of different clusters cannot be compared.
        if let Some(split) = split_brain(&responses) {
            return split;
        }
        if let Some(mismatch) = member_list_mismatch(&responses) {
            return mismatch;
        }
        // Unless a voter proves that there is quorum, one failed query decides the condition. Such
        // members run, and may elect a leader as soon as their certificates are renewed, so none
        // counts as down until then.
        let voter_has_leader =
            responses.iter().any(|Response { view, .. }| view.is_up_to_date() && view.is_voter());
        if !voter_has_leader && let Some(failure) = reports.iter().find_map(query_failure) {
            return failure;
        }
        if let Some(list) = best_member_list(&responses) {
            return from_member_list(list, reports, &responses);
        }
        without_member_list(reports)
    }
}

fn response(report: &MemberReport) -> Option<Response<'_>> {
    let view = report.probe.as_ref()?.view()?;
    Some(Response { name: &report.identity.name, view })
}

/// Derives the condition of a cluster in which no member returned a member list. The caller has
/// already returned if any query failed.
fn without_member_list(reports: &[MemberReport]) -> ClusterCondition {
    let mut down = Vec::new();
    let mut unreachable = Vec::new();
    let mut waiting = Vec::new();
    for report in reports {
        let name = report.identity.name.clone();
        match &report.probe {
            None => unreachable.push(name),
            Some(ProbeResult::Down(_) | ProbeResult::Unmounted(_)) => down.push(name),
            // Only a learner responds without a member list.
            Some(ProbeResult::Responding(_)) => down.push(name),
            Some(ProbeResult::WaitingForPeers) => waiting.push(name),
            Some(ProbeResult::NoData | ProbeResult::QueryFailed { .. }) => {}
        }
    }
    // The last two conditions allow members to be recreated, so they need proof from every host:
    // down or unreachable members may already have had quorum.
    if !down.is_empty() {
        ClusterCondition::Down(down)
    } else if !unreachable.is_empty() {
        ClusterCondition::Unknown(unreachable)
    } else if !waiting.is_empty() {
        ClusterCondition::Bootstrapping(waiting)
    } else {
        ClusterCondition::NotBootstrapped
    }
}

/// Marks initial members that never started and were dropped from the configuration, so that the
/// rollout removes them. They still count toward the quorum size, but have no object whose deletion
/// would remove them.
fn mark_dropped_initial_members(
    cluster: &mut Cluster,
    objects: &BTreeMap<InstanceAddr, ObservedMember>,
    keys: &dyn MemberKeys,
) {
    let mut existing_urls = BTreeSet::new();
    let mut configured_urls = BTreeSet::new();
    for (addr, object) in objects {
        existing_urls.extend(peer_urls(addr, object.existing.as_ref(), keys));
        configured_urls.extend(peer_urls(addr, object.configured.as_ref(), keys));
    }
    for member in &mut cluster.members {
        let has_started = !member.client_url.is_empty() || member.has_leader;
        let has_object = objects.values().any(|object| object.listed.as_ref() == Some(&*member));
        // Only a peer that the existing members were configured with counts. Someone else may have
        // added any other member.
        let is_dropped =
            existing_urls.contains(&member.peer_url) && !configured_urls.contains(&member.peer_url);
        if is_dropped && !has_started && !has_object {
            member.is_abandoned = true;
        }
    }
}

/// Returns the peer URLs of a member and of the peers that it lists, or none if they are unknown.
fn peer_urls(addr: &InstanceAddr, attrs: Option<&Value>, keys: &dyn MemberKeys) -> Vec<Text> {
    let Some(key) = attrs.and_then(|attrs| keys.member_key(addr, attrs)) else { return Vec::new() };
    key.peers.into_values().chain([key.peer_url]).collect()
}

fn query_failure(report: &MemberReport) -> Option<ClusterCondition> {
    let Some(ProbeResult::QueryFailed { kind, why, trusted_until, .. }) = &report.probe else {
        return None;
    };
    Some(ClusterCondition::QueryFailed {
        member: report.identity.name.clone(),
        kind: *kind,
        why: why.clone(),
        trusted_until: *trusted_until,
    })
}

fn split_brain(responses: &[Response<'_>]) -> Option<ClusterCondition> {
    if !is_split(responses.iter().map(|response| &response.view.cluster_id)) {
        return None;
    }
    let mut cluster_ids = BTreeMap::new();
    for &Response { name, view } in responses {
        cluster_ids.insert(name.clone(), view.cluster_id.clone());
    }
    Some(ClusterCondition::SplitBrain(cluster_ids))
}

/// Compares the reported member lists. Ignores learners, which return no list, and members without
/// a leader, whose list may be stale.
///
/// The lists differ briefly during a membership change, and acting on either could remove one voter
/// too many. They must agree on IDs, names and peer URLs, so that one forged response cannot cause
/// a removal.
fn member_list_mismatch(responses: &[Response<'_>]) -> Option<ClusterCondition> {
    let up_to_date = || responses.iter().filter(|response| response.view.is_up_to_date());
    let lists_agree = up_to_date()
        .all(|response| up_to_date().all(|other| response.view.lists_all_members_of(other.view)));
    if lists_agree {
        return None;
    }
    let mut lists = BTreeMap::new();
    for &Response { name, view } in up_to_date() {
        let entries: Vec<Text> = view.members.iter().map(|entry| entry.describe().into()).collect();
        lists.insert(name.clone(), entries);
    }
    Some(ClusterCondition::MemberListMismatch(lists))
}

impl MemberView {
    /// Returns true unless the member is a learner, which accepts no membership changes.
    fn is_voter(&self) -> bool {
        self.members.iter().all(|listed| listed.is_voter || listed.id != self.member_id)
    }

    /// Returns true if the member list is up to date.
    fn is_up_to_date(&self) -> bool {
        self.leader.is_some() && !self.members.is_empty()
    }

    fn lists_all_members_of(&self, other: &MemberView) -> bool {
        other
            .members
            .iter()
            .all(|entry| self.members.iter().any(|listed| entry.agrees_with(listed)))
    }
}

/// Returns the first view whose member list is up to date, or else the first that has any list.
fn best_member_list<'a>(responses: &[Response<'a>]) -> Option<&'a MemberView> {
    let views = || responses.iter().map(|response| response.view);
    let up_to_date = views().find(|view| view.is_up_to_date());
    up_to_date.or_else(|| views().find(|view| !view.members.is_empty()))
}

/// Returns the running cluster that has the members of `list`, unless a failed query leaves it
/// unclear which changes are safe.
///
/// In that case, returns `QueryFailed`. A listed member that fails queries is tolerated if it is
/// known to have a leader, or if the cluster has quorum without it.
fn from_member_list(
    list: &MemberView,
    reports: &[MemberReport],
    responses: &[Response<'_>],
) -> ClusterCondition {
    let entries: Vec<ListEntry<'_>> = list.members.iter().map(Into::into).collect();
    let identities = reports.iter().map(|report| &report.identity);
    let owners = match_members(identities, &list.cluster_id, &entries);

    let mut members = Vec::new();
    for (listed, owner) in list.members.iter().zip(&owners) {
        let report = owner.map(|index| &reports[index]);
        let response = responses.iter().find(|response| response.view.member_id == listed.id);
        members.push(member(listed, list, report, response.map(|response| response.view)));
    }
    members.sort_by(|left, right| left.name.cmp(&right.name));
    let cluster = Cluster { id: list.cluster_id.clone(), members };

    for (index, report) in reports.iter().enumerate() {
        let Some(failure) = query_failure(report) else { continue };
        // A running member that the others do not list may belong to another cluster.
        let is_listed = owners.contains(&Some(index));
        if !is_listed {
            return failure;
        }
        // It may be voting unseen, so quorum may depend on it.
        let is_counted = report.probe.as_ref().is_some_and(ProbeResult::has_leader);
        if !is_counted && cluster.lacks_quorum() {
            return failure;
        }
    }
    ClusterCondition::Running(cluster)
}

/// Joins an entry of `list` with the `report` of its object, if it has one, and with the member's
/// `response`, if it gave one.
fn member(
    listed: &ViewedMember,
    list: &MemberView,
    report: Option<&MemberReport>,
    response: Option<&MemberView>,
) -> Member {
    let name = member_name(listed, list, report);
    let has_leader = match response {
        Some(view) => view.leader.is_some(),
        // A member can vote although it rejects queries, for example because of an expired
        // certificate. If it counted as down, it could be restarted at the cost of quorum.
        None => {
            let probe = report.and_then(|report| report.probe.as_ref());
            matches!(probe, Some(ProbeResult::QueryFailed { has_leader: true, .. }))
        }
    };
    Member {
        id: listed.id.clone(),
        // A member with a name or an object may be running even if it has no client URL. One with
        // neither has never started, and the rollout removes it.
        is_abandoned: name.is_none(),
        name: name.unwrap_or_else(|| Text::from(&*listed.id)),
        peer_url: listed.peer_url.clone(),
        client_url: listed.client_url.clone(),
        is_voter: listed.is_voter,
        is_responding: response.is_some(),
        is_healthy: response.is_some_and(|view| view.is_healthy),
        has_leader,
        is_leader: list.leader.as_ref() == Some(&listed.id),
    }
}

/// Returns the name of an entry of `list`. A member that never started has none, so it takes that
/// of its object, unless another member has that name: changes refer to members by name.
fn member_name(
    listed: &ViewedMember,
    list: &MemberView,
    report: Option<&MemberReport>,
) -> Option<Text> {
    if !listed.name.is_empty() {
        return Some(listed.name.clone());
    }
    let object_name = &report?.identity.name;
    let is_taken = list.members.iter().any(|other| other.name == *object_name);
    if is_taken { None } else { Some(object_name.clone()) }
}
