//! Derives the condition of a cluster from the probe results of its members.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::lineage::{ClusterRecord, is_split};
use super::topology::{ListEntry, MemberIdentity, MembershipOf, match_members};
use super::{Cluster, ClusterId, Member, MemberId, MemberIds};
use crate::addr::InstanceAddr;
use crate::checks::ClusterObject;
use crate::diag::Diagnostic;
use crate::lost_host::Remains;
use crate::resource::{Planned, Seen, WaitStatus};
use crate::value::{Text, Value};
use crate::world::{Ask, Op, Query, Reply, Step};

/// Maps the objects of a resource type to cluster members.
pub trait Membership: Send + Sync {
    /// Returns the name of the server executable, such as `etcd`.
    fn executable(&self) -> &'static str;

    /// Returns an object's member key, or `None` if it is not known yet.
    fn member_key(&self, attrs: &Value) -> Option<MemberKey>;

    /// Returns the queries that probe a member. They include files and processes, because an
    /// unresponsive member may still have data.
    fn look(&self, attrs: &Value) -> Vec<Ask>;

    /// Interprets the replies to [`Membership::look`]. Also returns findings, such as the last log
    /// lines of a stopped member.
    fn probe_result(
        &self,
        addr: &InstanceAddr,
        attrs: &Value,
        replies: &[Reply],
    ) -> (ProbeResult, Vec<Diagnostic>);

    /// Returns true if the member is a real process, whose health can be checked.
    fn has_api(&self, _attrs: &Value) -> bool {
        false
    }

    /// Returns true if an operation on the member's host changes something that the member needs,
    /// such as its key or its binary.
    fn reads(&self, _member: &ObservedMember, _op: &Op) -> bool {
        false
    }

    /// Adds checks and a rollback to another object's change that the member
    /// [`reads`](Membership::reads). `seen` is the refreshed member. `in_flight` is true if an
    /// earlier run left the change unfinished. Must be a pure function.
    fn protect(
        &self,
        _member: &ObservedMember,
        _seen: Option<&Seen>,
        _cluster: &ObservedCluster,
        _in_flight: bool,
        planned: Planned,
    ) -> Planned {
        planned
    }

    /// Evaluates a wait that [`Membership::protect`] added. Returns `None` for other steps.
    fn check_status(&self, _step: &Step, _replies: &[Reply]) -> Option<WaitStatus> {
        None
    }

    /// Returns the queries that show what is left of a former member on its lost host.
    fn look_for_remains(&self, _member: &ClusterObject) -> Vec<Query> {
        Vec::new()
    }

    /// Interprets the replies to [`Membership::look_for_remains`].
    fn remains(&self, _member: &ClusterObject, _replies: &[Reply]) -> Remains {
        Remains::Unknown
    }

    /// Returns the steps that stop a former member for good, and set its data aside. They must fail
    /// if it has gained quorum. Returns no steps if its location is unknown.
    fn retire(&self, _attrs: &Value) -> Vec<Step> {
        Vec::new()
    }

    /// Returns the command that removes the member with this ID manually, for use in messages.
    fn remove_command(&self, id: &str) -> String {
        format!("{} member remove {id}", self.executable())
    }

    /// Returns advice for a member that runs but rejects requests, as complete sentences.
    fn rejection_advice(&self) -> Option<&'static str> {
        None
    }
}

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
    /// The member has data on a simulated host and is assumed to be running.
    Simulated,
    /// The member is running, but the member list query was rejected or timed out.
    QueryFailed {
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
        (&self.id, &self.peer_url, self.is_voter) == (&other.id, &other.peer_url, other.is_voter)
            && (self.name == other.name || self.name.is_empty() || other.name.is_empty())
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
    pub(super) fn of(
        mut members: BTreeMap<InstanceAddr, ObservedMember>,
        membership: &MembershipOf<'_>,
    ) -> ObservedCluster {
        let identified = members.iter_mut().filter_map(|(addr, member)| {
            Some((MemberIdentity::of(member, membership(addr)?)?, member))
        });
        let mut identified: Vec<_> = identified.collect();
        // The cluster does not wait for a member that never started and is being removed.
        let awaited = identified.iter().filter(|(_, member)| {
            member.configured.is_some() || member.probe != Some(ProbeResult::NoData)
        });
        let reports = awaited.map(|(identity, member)| MemberReport {
            identity: identity.clone(),
            probe: member.probe.clone(),
        });
        let mut condition = ClusterCondition::of(&reports.collect::<Vec<_>>());
        if let ClusterCondition::Running(cluster) = &mut condition {
            let entries: Vec<ListEntry<'_>> = cluster.members.iter().map(Into::into).collect();
            let owners = match_members(identified.iter().map(|one| &one.0), &cluster.id, &entries);
            for (entry, owner) in cluster.members.iter().zip(owners) {
                owner.into_iter().for_each(|at| identified[at].1.listed = Some(entry.clone()));
            }
            mark_dropped_initial_members(cluster, &members, membership);
        }
        ObservedCluster { members, condition }
    }

    /// Returns true if a member is an object in the state or the configuration.
    pub fn is_managed(&self, member: &Member) -> bool {
        self.members.values().filter_map(|own| own.listed.as_ref()).any(|own| own.id == member.id)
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

impl ClusterCondition {
    /// Derives the condition of a cluster from its members' probe results.
    pub fn of(reports: &[MemberReport]) -> ClusterCondition {
        let views: Vec<(&MemberReport, &MemberView)> = (reports.iter())
            .filter_map(|report| Some((report, report.probe.as_ref()?.view()?)))
            .collect();
        if let Some(split) = split(&views).or_else(|| member_list_mismatch(&views)) {
            return split;
        }
        let has_leader = views.iter().any(|(_, view)| view.is_up_to_date() && view.is_voter());
        if let Some(failure) = reports.iter().find_map(query_failure).filter(|_| !has_leader) {
            // The members may elect a leader as soon as their certificates are renewed, so none
            // counts as down until then.
            return failure;
        }
        if let Some(condition) = from_views(reports, &views).or_else(|| simulated(reports)) {
            return condition;
        }
        let names_with = |test: fn(&Option<ProbeResult>) -> bool| -> Vec<Text> {
            let matching = reports.iter().filter(|report| test(&report.probe));
            matching.map(|report| report.identity.name.clone()).collect()
        };
        let down = names_with(|probe| {
            // Only a learner responds without a member list.
            use ProbeResult::{Down, Responding, Unmounted};
            matches!(probe, Some(Down(_) | Unmounted(_) | Responding(_)))
        });
        let unreached = names_with(Option::is_none);
        let waiting = names_with(|probe| *probe == Some(ProbeResult::WaitingForPeers));
        // `Bootstrapping` ranks last: down or unreachable members may already have had quorum.
        match (down.is_empty(), unreached.is_empty(), waiting.is_empty()) {
            (false, ..) => ClusterCondition::Down(down),
            (true, false, _) => ClusterCondition::Unknown(unreached),
            (true, true, false) => ClusterCondition::Bootstrapping(waiting),
            (true, true, true) => ClusterCondition::NotBootstrapped,
        }
    }
}

/// Marks initial members that never started and were dropped from the configuration. They have no
/// object, but still count toward the quorum size.
fn mark_dropped_initial_members(
    cluster: &mut Cluster,
    peers: &BTreeMap<InstanceAddr, ObservedMember>,
    membership: &MembershipOf<'_>,
) {
    let keys = |object: fn(&ObservedMember) -> &Option<Value>| {
        peers
            .iter()
            .filter_map(move |(addr, peer)| membership(addr)?.member_key(object(peer).as_ref()?))
    };
    let (stored, desired) = (keys(|peer| &peer.existing), keys(|peer| &peer.configured));
    let (stored, desired): (Vec<_>, Vec<_>) = (stored.collect(), desired.collect());
    let names = |keys: &[MemberKey], url: &Text| {
        keys.iter().any(|key| key.peer_url == *url || key.peers.values().any(|peer| peer == url))
    };
    let is_object =
        |member: &Member| peers.values().any(|peer| peer.listed.as_ref() == Some(member));
    for member in cluster.members.iter_mut().filter(|member| member.client_url.is_empty()) {
        let is_dropped = names(&stored, &member.peer_url) && !names(&desired, &member.peer_url);
        member.is_abandoned |= is_dropped && !member.has_leader && !is_object(member);
    }
}

fn query_failure(report: &MemberReport) -> Option<ClusterCondition> {
    let Some(ProbeResult::QueryFailed { why, trusted_until, .. }) = &report.probe else {
        return None;
    };
    let (member, why) = (report.identity.name.clone(), why.clone());
    Some(ClusterCondition::QueryFailed { member, why, trusted_until: *trusted_until })
}

fn split(views: &[(&MemberReport, &MemberView)]) -> Option<ClusterCondition> {
    if !is_split(views.iter().map(|(_, view)| &view.cluster_id)) {
        return None;
    }
    let each =
        views.iter().map(|(report, view)| (report.identity.name.clone(), view.cluster_id.clone()));
    Some(ClusterCondition::SplitBrain(each.collect()))
}

/// Compares the reported member lists. Ignores learners, which return no list, and members without
/// a leader, whose list may be stale.
fn member_list_mismatch(views: &[(&MemberReport, &MemberView)]) -> Option<ClusterCondition> {
    let up_to_date: Vec<_> = views.iter().filter(|(_, view)| view.is_up_to_date()).collect();
    let contains = |a: &MemberView, b: &MemberView| {
        b.members.iter().all(|entry| a.members.iter().any(|other| entry.agrees_with(other)))
    };
    let differ = up_to_date.iter().any(|(_, a)| up_to_date.iter().any(|(_, b)| !contains(a, b)));
    let list = |view: &MemberView| view.members.iter().map(|one| one.describe().into()).collect();
    let each = up_to_date.iter().map(|(report, view)| (report.identity.name.clone(), list(view)));
    differ.then(|| ClusterCondition::MemberListMismatch(each.collect()))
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
}

/// Derives the condition from the views of the responding members, if there are any.
fn from_views(
    reports: &[MemberReport],
    views: &[(&MemberReport, &MemberView)],
) -> Option<ClusterCondition> {
    let lists = views.iter().map(|(_, view)| *view).filter(|view| !view.members.is_empty());
    let view = lists.min_by_key(|view| !view.is_up_to_date())?;
    let entries: Vec<ListEntry<'_>> = view.members.iter().map(Into::into).collect();
    let owners = match_members(reports.iter().map(|of| &of.identity), &view.cluster_id, &entries);
    let members = view.members.iter().zip(&owners).map(|(listed, owner)| {
        let own = views.iter().map(|(_, of)| *of).find(|of| of.member_id == listed.id);
        member(listed, view, owner.map(|at| &reports[at]), own)
    });
    let mut cluster = Cluster { id: view.cluster_id.clone(), members: members.collect() };
    cluster.members.sort_by(|a, b| a.name.cmp(&b.name));
    // A member whose query failed may belong to another cluster, or quorum may depend on it.
    let is_unclear = |(at, report): &(usize, &MemberReport)| {
        !owners.contains(&Some(*at))
            || !report.probe.as_ref().is_some_and(ProbeResult::has_leader)
                && cluster.voters_up() < cluster.quorum()
    };
    let unclear = reports.iter().enumerate().filter(is_unclear).find_map(|of| query_failure(of.1));
    Some(unclear.unwrap_or(ClusterCondition::Running(cluster)))
}

/// Joins an entry of `list` with the report of its object and with the member's `own` response.
fn member(
    listed: &ViewedMember,
    list: &MemberView,
    report: Option<&MemberReport>,
    own: Option<&MemberView>,
) -> Member {
    // A member that never started has no name, so it takes that of its object.
    let is_free = |name: &&Text| list.members.iter().all(|other| other.name != **name);
    let name = Some(&listed.name).filter(|name| !name.is_empty());
    let name = name.or(report.map(|report| &report.identity.name).filter(is_free));
    // A member with a leader counts toward quorum even if it rejects queries, for example because
    // of an expired certificate.
    let probe = report.and_then(|report| report.probe.as_ref());
    let is_following = matches!(probe, Some(ProbeResult::QueryFailed { has_leader: true, .. }));
    Member {
        id: listed.id.clone(),
        // A named member may be running even if it has no client URL.
        is_abandoned: name.is_none(),
        name: name.cloned().unwrap_or_else(|| Text::from(&*listed.id)),
        peer_url: listed.peer_url.clone(),
        client_url: listed.client_url.clone(),
        is_voter: listed.is_voter,
        is_responding: own.is_some(),
        is_healthy: own.is_some_and(|own| own.is_healthy),
        has_leader: own.map_or(is_following, |own| own.leader.is_some()),
        is_leader: list.leader.as_ref() == Some(&listed.id),
    }
}

/// Derives the condition for simulated hosts. Every member with data counts as healthy.
fn simulated(reports: &[MemberReport]) -> Option<ClusterCondition> {
    let there = reports.iter().filter(|report| report.probe == Some(ProbeResult::Simulated));
    let members = there.map(|MemberReport { identity, .. }| Member {
        name: identity.name.clone(),
        peer_url: identity.stored_url.clone().or(identity.desired_url.clone()).unwrap_or_default(),
        is_voter: true,
        is_responding: true,
        is_healthy: true,
        has_leader: true,
        ..Member::default()
    });
    let members: Vec<Member> = members.collect();
    (!members.is_empty()).then(|| ClusterCondition::Running(Cluster { id: "".into(), members }))
}
