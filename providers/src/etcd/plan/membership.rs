//! The runner-independent lifecycle of a member: bootstrap, join, restart, move and leave.
//!
//! Decisions are based on what the cluster reports ([`ClusterCondition`]); the state and
//! configuration only express intent. The runner supplies the files and identifies the process.

use std::collections::BTreeSet;

use quorate_engine::advice::{Argument, Help, Quorate, help};
use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::provider::{DestroyRequest, PlanRequest, Refusal};
use quorate_engine::quorum::{
    Cluster, ClusterCondition, Member, MemberChange, MemberChangeKind, ObservedCluster,
    ObservedMember, ProbeResult, Turn, UnsafeChange, majority,
};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, FailureKind, Step};

use super::upgrade::{self, Minor, PeerVersions};
use super::{firewall, learner};
use crate::advice::Advice;
use crate::attrs;
use crate::attrs::typed::Names;
use crate::etcd::runner::{self, Runner};
use crate::etcd::spec::flags::{self as model, ClusterState, EtcdMember};
use crate::etcd::spec::member::Inputs;
use crate::etcd::spec::version::{EtcdRelease, EtcdVersion};
use crate::etcd::topology::probe;
use crate::etcd::wait::{self, Probe};
use crate::etcd_api::Endpoints;
use crate::etcd_api::membership::Change;
use crate::etcd_api::safeguard::CompareData;

/// The advice if the other members have quorum, but accept no request.
fn others_unavailable_help() -> Help {
    help!(
        "If their certificates have expired, run `{}` first. Otherwise, `{}` shows the cause.",
        Quorate::Apply.with(Argument::RenewOnly),
        Quorate::Status
    )
}

/// How a member first starts.
pub(crate) struct FirstStart {
    /// The value of `--initial-cluster`, including this member.
    pub initial_cluster: Vec<model::Peer>,
    /// Whether the member bootstraps a new cluster or joins an existing one.
    pub state: ClusterState,
    /// The membership changes to the running cluster. Empty for a bootstrap.
    pub member_changes: Vec<MemberChange>,
    /// Steps to run before the member starts.
    pub before: Vec<Step>,
    /// Steps to run once the member responds.
    pub after: Vec<Step>,
}

/// Plans a member that bootstraps a new cluster with the other initial members.
pub(crate) fn bootstrap(member: &EtcdMember) -> FirstStart {
    FirstStart {
        initial_cluster: member.initial_cluster.clone(),
        state: ClusterState::New,
        member_changes: Vec::new(),
        before: Vec::new(),
        after: Vec::new(),
    }
}

/// Returns true if the cluster never had quorum and so holds no keys: the state does not
/// record it, and at least half of its initial members were never created.
pub(crate) fn never_had_quorum(observed: &ObservedCluster, runner: &dyn Runner) -> bool {
    if observed.record().is_some() {
        return false;
    }
    // A member may have been created unless both its host and the state say otherwise.
    let may_exist =
        |peer: &&ObservedMember| peer.probe != Some(ProbeResult::NoData) || peer.existing.is_some();
    let created: Vec<&ObservedMember> = observed.members.values().filter(may_exist).collect();
    created.iter().all(|peer| {
        let size = size_at_bootstrap(peer, observed, runner);
        size.is_some_and(|size| created.len() < majority(size))
    })
}

/// Returns the number of members that `member` was bootstrapped with. Returns `None` unless the
/// observed objects account for all of them.
fn size_at_bootstrap(
    member: &ObservedMember,
    observed: &ObservedCluster,
    runner: &dyn Runner,
) -> Option<usize> {
    let existing = member.existing.as_ref()?;
    let voters = Inputs::of(existing).cluster()?;
    let initial_size = runner::initial_size(runner, existing)?;
    // A cluster that has shrunk needed quorum to do so, however few members it has now.
    if initial_size != voters.len() {
        return None;
    }
    // Nothing is known about a voter without an object, so it may have run.
    let has_object =
        |name: &String| observed.members.values().any(|peer| name_of(peer) == Some(name));
    voters.keys().all(has_object).then_some(initial_size)
}

/// Returns true if a member has ever started. Until then, it has not published a client URL.
pub(super) fn has_started(listed: &Member) -> bool {
    !listed.client_url.is_empty()
}

/// The cluster as it will be when a member's turn comes in a rolling change. Until the order is
/// known, this is the current cluster. The rollout is ordered before members generate their steps:
/// when members predicted this themselves, one that had just rejoined was removed.
#[derive(Clone, Copy)]
pub(crate) struct ClusterAtTurn<'a> {
    observed: &'a ObservedCluster,
    running: &'a Cluster,
    turn: Option<&'a Turn>,
}

impl<'a> ClusterAtTurn<'a> {
    /// Returns `None` if the cluster is not running.
    pub fn of(observed: &'a ObservedCluster, turn: Option<&'a Turn>) -> Option<ClusterAtTurn<'a>> {
        let running = match turn {
            Some(turn) => &turn.before,
            None => observed.running()?,
        };
        Some(ClusterAtTurn { observed, running, turn })
    }

    /// Returns true if the cluster has quorum once this member is up.
    pub fn has_quorum_with(&self, member: &Member) -> bool {
        let others = self.running.members.iter().filter(|other| other.name != member.name);
        let other_voters_up = others.filter(|other| other.is_voter && other.has_leader).count();
        other_voters_up + usize::from(member.is_voter) >= self.running.quorum()
    }

    /// Returns true if too few voters run for quorum, even after the earlier changes of the plan.
    pub fn lacks_quorum(&self) -> bool {
        // Until the order is known, an earlier change may still restore quorum.
        if self.turn.is_none() {
            return false;
        }
        // A leader proves quorum, even if the hosts of other voters are unreachable.
        if self.observed.running().is_some_and(|running| running.voters_up() > 0) {
            return false;
        }
        let voters = self.running.members.iter().filter(|member| member.is_voter);
        let started = voters.filter(|voter| voter.has_leader || voter.is_responding);
        started.count() < self.running.quorum()
    }

    /// Waits until the cluster has quorum without a member that is down.
    pub fn wait_for_quorum_without(&self, name: &str) -> Option<Step> {
        let others = self.others(name)?;
        Some(others.wait_for_quorum_without(name, &self.running.id))
    }

    /// Returns the steps that remove the departing members that cannot remove themselves and must
    /// be gone before this member's turn.
    fn remove_departing(&self, through: &Endpoints, except: &str) -> Vec<Step> {
        let others = self.departing().filter(|listed| *listed.name != *except);
        others.map(|listed| through.step(Change::remove(listed))).collect()
    }

    /// Returns the members that leave in this turn.
    fn departing(&self) -> impl Iterator<Item = &'a Member> + use<'a> {
        self.turn.into_iter().flat_map(Turn::leaving)
    }

    /// Returns endpoints reached from the host of another member that serves by this turn,
    /// preferring an existing voter that stays in the cluster.
    ///
    /// Returns `None` if there is no such member. `except` is the member being changed, which may
    /// be down or removed by the time the steps run.
    fn others(&self, except: &str) -> Option<Endpoints> {
        let is_excepted = |peer: &ObservedMember| {
            let listed_name = peer.listed.as_ref().map(|listed| &*listed.name);
            listed_name == Some(except) || configured_name(peer) == Some(except)
        };
        let peers = self.observed.members.values();
        let candidates = peers.filter(|peer| !is_excepted(peer) && self.serves(peer));
        // `false` sorts first, so each of these is a drawback, from the worst to the least.
        let peer = candidates.min_by_key(|peer| {
            let leaves = peer.configured.is_none();
            (learner::is_permanent(peer), leaves, self.joins_in_this_plan(peer))
        })?;
        let object = match &peer.configured {
            Some(configured) if self.joins_in_this_plan(peer) => configured,
            _ => peer.attrs()?,
        };
        endpoints_from(self.observed, object)
    }

    /// Returns the entry that a member object has in the member list at this turn.
    fn entry_of(&self, peer: &ObservedMember) -> Option<&'a Member> {
        if let Some(listed) = &peer.listed
            && let Some(entry) = self.running.find(&listed.name)
        {
            return Some(entry);
        }
        // A member that joins in this plan has no ID yet.
        self.running.find(configured_name(peer)?).filter(|entry| entry.id.is_empty())
    }

    fn joins_in_this_plan(&self, peer: &ObservedMember) -> bool {
        self.entry_of(peer).is_none_or(|entry| entry.id.is_empty())
    }

    /// Returns true if a member serves clients by this turn.
    fn serves(&self, peer: &ObservedMember) -> bool {
        match self.entry_of(peer) {
            Some(entry) => entry.is_serving(),
            // Until the order is known, any new member may join before this turn.
            None => self.turn.is_none() && peer.configured.is_some(),
        }
    }
}

/// Returns the membership changes that add a member which starts with an empty data directory. etcd
/// cannot start an existing member without its data, so a stale entry with the same name or peer
/// URL is removed first. So is `lost`, an entry whose data the caller knows to be unusable.
///
/// A replaced member thus leaves before it rejoins. No temporary member can be added first, because
/// a member's files have fixed paths on its host.
pub(crate) fn join_changes(
    member: &EtcdMember,
    running: &Cluster,
    lost: Option<&Member>,
) -> Vec<MemberChange> {
    let mut changes = Vec::new();
    for listed in &running.members {
        let is_lost = lost.is_some_and(|lost| lost.id == listed.id);
        let is_in_the_way = listed.conflicts_with(&member.name, &member.peer_url());
        // A learner that never started has no data to miss, so the member can start as that entry.
        let needs_its_data = listed.is_voter || has_started(listed);
        // An entry that is up has its data, and is left to the removal of its own object. One that
        // is merely unreachable is removed too, but only if this member takes its name or URL, and
        // `Cluster::after` refuses that unless the cluster has quorum without it.
        let is_unrecoverable = needs_its_data && !listed.has_leader;
        if is_lost || (is_in_the_way && is_unrecoverable) {
            changes.push(MemberChange::new(
                MemberChangeKind::Leave,
                &listed.name,
                &listed.peer_url,
            ));
        }
    }
    changes.push(join_change(member));
    changes
}

/// Returns the membership change that adds a member in its configured role.
pub(crate) fn join_change(member: &EtcdMember) -> MemberChange {
    let change = MemberChange::new(MemberChangeKind::Join, &member.name, &member.peer_url());
    MemberChange { is_learner: member.is_learner, ..change }
}

/// Plans a member that joins a running cluster: it is added as a learner, starts, and is promoted
/// unless it is a permanent learner.
///
/// A learner does not count toward quorum, so a member that fails to start cannot cost the cluster
/// its quorum.
///
/// # Errors
/// No member is available to add it, or the cluster has a learner that must not be promoted.
pub(crate) fn join(
    member: &EtcdMember,
    at_turn: &ClusterAtTurn<'_>,
    member_changes: Vec<MemberChange>,
) -> Result<FirstStart, Refusal> {
    let name = &member.name;
    let peer_url = member.peer_url();
    let Some(others) = at_turn.others(name) else {
        return Err(cannot_join(name, at_turn.running));
    };
    let departing: Vec<&Member> = at_turn.departing().collect();
    // etcd refuses to start a joining member unless `--initial-cluster` matches the member list, so
    // that flag omits the entries that are gone by then. An entry with this name or URL has been
    // removed by then, or is this member's own learner that never started.
    let stays =
        |listed: &&Member| !listed.conflicts_with(name, &peer_url) && !departing.contains(listed);
    let staying: Vec<&Member> = at_turn.running.members.iter().filter(stays).collect();

    // The empty name makes no exception: unlike a removal, a join has no step of its own that
    // removes one of the departing members.
    let mut before = at_turn.remove_departing(&others, "");
    if let Some(learner) = learner_to_promote(name, &staying, at_turn.observed)? {
        before.push(others.step(Change::promote(learner)));
    }
    before.push(others.step(Change::AddLearner {
        member: name.clone(),
        peer_url: peer_url.clone(),
        others: staying.iter().map(|listed| listed.peer_url.to_string()).collect(),
    }));
    // No member can start empty in downgrade mode (etcd: `allowedVersionRange`). A learner that has
    // not started keeps the cluster version from rising, so the downgrade can continue afterward.
    // Finishing the downgrade first would restart members while one is already missing.
    if downgrade_target(at_turn.observed).is_some() {
        before.push(others.step(Change::CancelDowngrade));
    }

    let mut initial_cluster: Vec<_> = staying.into_iter().map(model::Peer::from).collect();
    initial_cluster.push(model::Peer { name: name.clone(), url: peer_url.clone() });
    let mut after = Vec::new();
    if !member.is_learner {
        after.push(others.step(Change::Promote { member: name.clone(), peer_url }));
    }
    Ok(FirstStart { initial_cluster, state: ClusterState::Existing, member_changes, before, after })
}

/// Returns the learner that an interrupted run has started but not promoted. etcd allows one
/// learner at a time, so it must be promoted before `joining` is added.
///
/// # Errors
/// A learner that must not be promoted leaves no room: an unmanaged or a permanent one.
fn learner_to_promote<'m>(
    joining: &str,
    staying: &[&'m Member],
    observed: &ObservedCluster,
) -> Result<Option<&'m Member>, Refusal> {
    let mut learners = staying.iter().copied().filter(|listed| !listed.is_voter);
    let is_unmanaged = |learner: &&Member| !learner.is_abandoned && !observed.is_managed(learner);
    if let Some(unmanaged) = learners.clone().find(is_unmanaged) {
        return Err(learner_conflict(joining, unmanaged));
    }
    let permanent = learner::beside(joining, staying, observed)?;
    Ok(learners.find(|learner| has_started(learner) && Some(*learner) != permanent))
}

/// Returns true if the cluster cannot respond until `member` starts. That happens when `member` was
/// added as a voter with `etcdctl` and never ran: the other members may lack quorum without it, as
/// a single-member cluster always does.
pub(crate) fn waits_for(member: &EtcdMember, running: &Cluster) -> bool {
    let entry = running.members.iter().find(|listed| *listed.peer_url == *member.peer_url());
    let is_unstarted_voter = entry.is_some_and(|entry| entry.is_voter && !has_started(entry));
    let mut others = running.members.iter().filter(|listed| *listed.name != *member.name);
    is_unstarted_voter && !others.any(Member::is_serving)
}

/// Plans the first start of a member that is already in the member list.
pub(crate) fn as_listed(member: &EtcdMember, observed: &ObservedCluster) -> FirstStart {
    let others = member_list(observed).filter(|listed| *listed.peer_url != *member.peer_url());
    let mut initial_cluster: Vec<_> = others.map(model::Peer::from).collect();
    initial_cluster.push(model::Peer { name: member.name.clone(), url: member.peer_url() });
    FirstStart { initial_cluster, state: ClusterState::Existing, ..bootstrap(member) }
}

/// Returns the member list, which is empty unless the cluster is running.
pub(super) fn member_list(observed: &ObservedCluster) -> impl Iterator<Item = &Member> {
    observed.running().into_iter().flat_map(|running| &running.members)
}

/// Returns a member's name in the state, or else in the configuration.
fn name_of(peer: &ObservedMember) -> Option<&str> {
    attrs::text(peer.attrs()?, Names::<Inputs>::name)
}

/// Returns a member's name in the configuration.
pub(crate) fn configured_name(peer: &ObservedMember) -> Option<&str> {
    attrs::text(peer.configured.as_ref()?, Names::<Inputs>::name)
}

/// Returns the other member objects of the planned member's cluster.
pub(super) fn peers<'r>(request: &PlanRequest<'r>) -> impl Iterator<Item = &'r ObservedMember> {
    let planned = request.member;
    let members = request.cluster.into_iter().flat_map(|cluster| cluster.members.values());
    members.filter(move |member| !planned.is_some_and(|planned| std::ptr::eq(planned, *member)))
}

/// Returns the steps to run before a member restarts, including any peer URL update. `preparation`
/// is what the cluster must do before any member runs the new release.
///
/// Members that the rollout removes in this turn go first, because its quorum check for this
/// restart no longer counts them.
pub(crate) fn before_restart(
    change: &MemberChange,
    listed: &Member,
    probe: &Probe,
    at_turn: &ClusterAtTurn<'_>,
    preparation: Vec<Change>,
) -> Vec<Step> {
    let endpoints = all_endpoints(probe, at_turn.observed);
    let mut steps = at_turn.remove_departing(&endpoints, &listed.name);
    steps.extend(preparation.into_iter().map(|change| endpoints.step(change)));
    // The live cluster decides, because the plan may be hours old.
    steps.extend(probe.until_safe_to_restart(&endpoints, change, Some(at_turn.running)));
    // Any member that is up may be the leader by then, and stopping it would force an election. An
    // earlier change may have restored quorum, so `listed` does not tell.
    let is_up = at_turn.running.find(&listed.name).is_some_and(|entry| entry.has_leader);
    let has_peers = endpoints.urls.len() > 1;
    if is_up && has_peers {
        steps.push(endpoints.step(Change::MoveLeader { member: listed.name.to_string() }));
    }
    // The other members dial the URL in the member list.
    if listed.peer_url != change.peer_url {
        steps.push(endpoints.step(Change::SetPeerUrl {
            member: listed.name.to_string(),
            peer_url: change.peer_url.to_string(),
        }));
    }
    steps
}

/// Returns the endpoints of all members, reached from the host of `probe`.
pub(crate) fn all_endpoints(probe: &Probe, observed: &ObservedCluster) -> Endpoints {
    Endpoints {
        host: probe.host.clone(),
        credentials: probe.credentials.clone(),
        urls: client_urls(observed),
    }
}

/// Returns the client URLs of the serving members other than `name`.
pub(crate) fn serving_peers(observed: &ObservedCluster, name: &str) -> Vec<String> {
    let members = member_list(observed);
    let others = members.filter(|member| member.is_serving() && *member.name != *name);
    others.map(|member| member.client_url.to_string()).collect()
}

/// Returns the releases of the other reachable members, and the cluster version.
pub(crate) fn peer_versions(request: &PlanRequest<'_>, observed: &ObservedCluster) -> PeerVersions {
    PeerVersions::Running {
        releases: peers(request).filter_map(release_of).collect(),
        cluster: cluster_version(observed),
    }
}

/// Returns the cluster version, or `None` if it is unknown or the plan may raise it.
///
/// With `None`, callers assume the oldest release among the other members, and prepare for any
/// downgrade.
pub(crate) fn cluster_version(observed: &ObservedCluster) -> Option<Minor> {
    // The member that the plan removes may be the one that holds the version back.
    let removes_object = observed.members.values().any(|member| member.configured.is_none());
    let removes_abandoned = member_list(observed).any(|listed| listed.is_abandoned);
    if removes_object || removes_abandoned {
        return None;
    }
    let views = observed.members.values().filter_map(ObservedMember::view);
    let versions = views.filter_map(|view| {
        let (major, minor) = view.cluster_version.split_once('.')?;
        Some((major.parse().ok()?, minor.parse().ok()?))
    });
    // A member may lag, so the highest value counts.
    let reported: Option<Minor> = versions.max();

    let all_respond = observed
        .running()
        .is_some_and(|running| running.members.iter().all(|listed| listed.is_responding));
    // A member that does not respond may run an older release, which holds the version back.
    if !all_respond {
        return reported;
    }
    // A few seconds after the last member is upgraded, the version rises to the oldest member's.
    let oldest = observed.members.values().filter_map(release_of).map(upgrade::minor).min();
    reported.into_iter().chain(oldest).max()
}

/// Returns the target of the cluster's downgrade mode, if that is enabled.
fn downgrade_target(observed: &ObservedCluster) -> Option<Minor> {
    let views = observed.members.values().filter_map(ObservedMember::view);
    let mut current = views.filter(|view| view.leader.is_some());
    current.find_map(|view| upgrade::minor_of(view.downgrade.as_ref()?))
}

/// Returns the step that cancels a downgrade below the `wanted` release. It belongs to the first
/// serving voter that stays in the cluster.
pub(crate) fn cancel_downgrade(
    request: &PlanRequest<'_>,
    observed: &ObservedCluster,
    wanted: &str,
) -> Option<Step> {
    let is_reverted = downgrade_target(observed)? < upgrade::minor_of(wanted)?;
    if !is_reverted {
        return None;
    }
    let staying = observed.members.values().filter(|member| member.configured.is_some());
    let mut entries = staying.filter_map(|member| member.listed.as_ref());
    let responsible = entries.find(|listed| listed.is_voter && listed.is_serving())?;
    if request.member?.listed.as_ref() != Some(responsible) {
        return None;
    }
    Some(endpoints_from(observed, request.proposed)?.step(Change::CancelDowngrade))
}

/// Returns the release that a member reports.
pub(crate) fn release_of(peer: &ObservedMember) -> Option<EtcdRelease> {
    Some(peer.view()?.version.parse::<EtcdVersion>().ok()?.release())
}

/// Queries the other members for the cluster version.
pub(crate) fn ask_for_version(request: &PlanRequest<'_>) -> Vec<Ask> {
    peers(request).filter_map(|peer| probe::ask_for_metrics(peer.existing.as_ref()?)).collect()
}

/// Returns the steps that remove a member from the member list. They precede its stop, because a
/// stopped voter that is still listed counts toward the size of the quorum.
///
/// There are none if the whole cluster is destroyed or is not running, or if the member has left by
/// its turn. [`check_leave`] refuses a plan in which no other member serves by then.
pub(crate) fn leave(request: &DestroyRequest<'_>) -> Vec<Step> {
    let Some(observed) = request.leaves else { return Vec::new() };
    let Some(at_turn) = ClusterAtTurn::of(observed, request.turn) else { return Vec::new() };
    let Some(listed) = request.listed else { return Vec::new() };
    let Some(entry) = at_turn.running.find(&listed.name) else { return Vec::new() };
    let name = &*entry.name;
    let Some(others) = at_turn.others(name) else { return Vec::new() };

    let mut steps = Vec::new();
    let may_be_leader = entry.has_leader;
    if may_be_leader {
        // Its peers must reach it to ask it to hand over.
        for staying in observed.members.values().filter_map(|peer| peer.configured.as_ref()) {
            steps.extend(firewall::admit(request.prior, staying));
        }
    }
    steps.extend(at_turn.remove_departing(&others, name));
    // The live cluster decides, because another member may have failed since the plan.
    steps.push(others.wait_for_quorum_without(name, &at_turn.running.id));
    if may_be_leader {
        steps.push(others.step(Change::MoveLeader { member: name.to_owned() }));
    }
    steps.push(others.step(Change::remove(entry)));
    steps
}

/// Refuses the removal of a member if [`leave`] finds no other member to send the request through.
/// The rollout does not notice that: members keep their quorum while they reject all clients, and
/// a learner may leave without quorum.
pub(crate) fn check_leave(request: &DestroyRequest<'_>) -> Result<(), Diagnostic> {
    let Some(observed) = request.leaves else { return Ok(()) };
    let Some(listed) = request.listed else { return Ok(()) };
    let Some(at_turn) = ClusterAtTurn::of(observed, request.turn) else { return Ok(()) };
    // Until the order is known, no member departs. An earlier change may still start another one.
    if !at_turn.departing().any(|departing| departing.name == listed.name) {
        return Ok(());
    }
    if at_turn.others(&listed.name).is_some() {
        return Ok(());
    }
    Err(cannot_leave(&listed.name, at_turn.running))
}

fn cannot_leave(name: &str, running: &Cluster) -> Diagnostic {
    let detail = format!(
        "{name} must be removed from the member list before it stops, but no other member in the \
         state serves clients. Nothing was changed."
    );
    let refused = Diagnostic::error("Cannot remove member", detail);
    if running.voters_up() < running.quorum() {
        return refused.help(regain_quorum(running).help()).next(NextStep::Restore);
    }
    refused.help(others_unavailable_help()).next(NextStep::Renew)
}

/// Returns the advice for a cluster without quorum.
fn regain_quorum(running: &Cluster) -> Advice {
    let down = running.members.iter().filter(|member| member.is_voter && !member.is_responding);
    Advice::NoQuorum(down.map(|member| member.name.to_string()).collect())
}

/// Returns the steps that remove initial members which never started and are no longer configured.
/// They have no object of their own, so the steps belong to the first member that is up.
pub(crate) fn remove_unstarted_initial_members(
    member: &str,
    observed: &ObservedCluster,
) -> Vec<Step> {
    let first_up = member_list(observed).find(|listed| listed.has_leader);
    let is_responsible = first_up.is_some_and(|first_up| *first_up.name == *member);
    if !is_responsible {
        return Vec::new();
    }
    let Some(current) = ClusterAtTurn::of(observed, None) else { return Vec::new() };
    let Some(endpoints) = current.others("") else { return Vec::new() };
    let abandoned = member_list(observed).filter(|listed| listed.is_abandoned);
    abandoned.map(|listed| endpoints.step(Change::remove(listed))).collect()
}

fn learner_conflict(name: &str, learner: &Member) -> Refusal {
    let Member { id, name: other, peer_url, .. } = learner;
    let detail = format!(
        "{name} must join as a learner, but etcd allows only one at a time. {other} ({id}, \
         {peer_url}) is already a learner: it has started, and is in neither the state nor the \
         configuration. Nothing was changed."
    );
    let advice = Advice::UnknownLearner(id.to_string());
    Diagnostic::error("etcd cluster already has a learner", detail).help(advice.help()).into()
}

/// Returns the client URLs of all current and planned members.
fn client_urls(observed: &ObservedCluster) -> BTreeSet<String> {
    let started = member_list(observed).filter(|listed| has_started(listed));
    let current = started.map(|listed| listed.client_url.to_string());
    let configured = observed.members.values().filter_map(|peer| peer.configured.as_ref());
    current.chain(configured.filter_map(probe::client_url)).collect()
}

/// Returns a comparison of the data of all members.
pub fn compare_data(observed: &ObservedCluster) -> Box<CompareData> {
    let members = observed.members.iter();
    let addrs =
        members.filter_map(|(addr, member)| Some((name_of(member)?.into(), addr.to_string())));
    Box::new(CompareData { addrs: addrs.collect(), ..CompareData::default() })
}

/// Returns the endpoints of all members, reached from the host of the member `object`.
pub fn endpoints_from(observed: &ObservedCluster, object: &Value) -> Option<Endpoints> {
    Some(Endpoints {
        host: attrs::host(object).ok()?,
        credentials: probe::credentials(object),
        urls: client_urls(observed),
    })
}

/// Explains why no other member can add a member to the cluster.
///
/// A join changes the member list, which takes quorum and another member that accepts the request.
pub(crate) fn cannot_join(name: &str, running: &Cluster) -> Refusal {
    if running.voters_up() < running.quorum() {
        let detail = format!(
            "{name} cannot join: {} of {} voting members have a leader, and quorum requires {}.",
            running.voters_up(),
            running.voters(),
            running.quorum()
        );
        let help = regain_quorum(running).help();
        let refused = Diagnostic::error("etcd has no quorum", detail).help(help);
        return refused.next(NextStep::Restore).into();
    }
    let mut others = running.members.iter().filter(|member| *member.name != *name);
    let another_rejects_queries = others.any(|other| other.has_leader && !other.is_responding);
    if another_rejects_queries {
        let detail = format!(
            "{name} must be added through another member, but the other members reject queries. \
             Nothing was changed."
        );
        let refused = Diagnostic::error("No other member is available", detail);
        return refused.help(others_unavailable_help()).next(NextStep::Renew).into();
    }
    // There is quorum, yet no other member is available, so this one is the whole cluster.
    let last = UnsafeChange::LastMember { member: name.into() };
    let detail = format!("{name} would be recreated without its data: {last}.");
    let refused = Diagnostic::error("The quorum would be lost", detail);
    refused.help(last.remediation(running)).next(NextStep::AddMember).into()
}

/// The error for an address change without quorum. Members dial the peer URLs they last knew, and
/// updating a peer URL requires quorum.
pub(crate) fn cannot_update_peer_url(
    member: &EtcdMember,
    old_peer_url: Option<&str>,
    old_client_url: Option<&str>,
) -> Refusal {
    let name = &member.name;
    let new = member.peer_url();
    let old = old_peer_url.unwrap_or("another address");
    let detail = format!(
        "{name} would move from {old} to {new}, but etcd has no quorum, so its peer URL \
         cannot be updated and the other members would not find it. Nothing was changed, and the \
         data is intact."
    );
    let client_urls = old_client_url.into_iter().map(str::to_owned).collect();
    Diagnostic::error("Cannot update the peer URL", detail)
        .help(Advice::AddressesChanged.help())
        .next(NextStep::KeepMember { client_urls })
        .into()
}

/// Returns help and a next step for a running member that does not return the member list.
fn member_list_help(kind: FailureKind) -> (Help, Option<NextStep>) {
    if kind == FailureKind::AccessDenied {
        return (
            help!("Run `{}` for the commands that grant Quorate access to etcd.", Quorate::Status),
            None,
        );
    }
    if kind.is_certificate_error() {
        return (
            help!(
                "If certificates have expired, run `{}` first. It renews the certificates in use \
                 and changes nothing else. If none has expired, the members trust a CA that is not \
                 in this state: restore the state that contains it.",
                Quorate::Apply.with(Argument::RenewOnly)
            ),
            Some(NextStep::Renew),
        );
    }
    (
        help!(
            "If the member has just started or its host is busy, wait a few seconds and plan \
             again. A slow member still votes, so restart it only if `{}` shows quorum without it. \
             Otherwise, the member and its certificates may belong to another state: get that \
             state back with `{}`, or adopt the cluster with `{}` in an empty directory.",
            Quorate::Status,
            Quorate::StateRecover,
            Quorate::Adopt.with("HOST")
        ),
        Some(NextStep::RestoreState),
    )
}

/// Returns a member whose certificate is rejected, with the reason. It explains a failure better
/// than another member's timeout, and a renewal may resolve both.
fn certificate_failure(observed: &ObservedCluster) -> Option<(&str, FailureKind, &str)> {
    observed.members.values().find_map(|member| match &member.probe {
        Some(ProbeResult::QueryFailed { kind, why, .. }) if kind.is_certificate_error() => {
            Some((name_of(member)?, *kind, &**why))
        }
        _ => None,
    })
}

/// Returns the machine-readable step that would resolve the cluster's status, if there is one.
fn next_step(observed: &ObservedCluster) -> Option<NextStep> {
    match &observed.condition {
        ClusterCondition::Down(_) | ClusterCondition::SplitBrain(_) => Some(NextStep::Restore),
        ClusterCondition::QueryFailed { kind, .. } => {
            let kind = certificate_failure(observed).map_or(*kind, |(_member, kind, _why)| kind);
            let (_help, next) = member_list_help(kind);
            next
        }
        _ => None,
    }
}

/// The error for a member that cannot be created or changed while the cluster's status is unknown.
/// A new member could bootstrap a second cluster, and a restart could cost a quorum that Quorate
/// cannot see. `what` names the member and what did not happen to it.
pub fn unknown_status(what: &str, observed: &ObservedCluster) -> Refusal {
    let (because, help) = match &observed.condition {
        ClusterCondition::Unknown(names) => (
            format!("the hosts of {} are unreachable and may hold a cluster", names.join(", ")),
            help!(
                "Bring the hosts back or fix their connection settings. A cluster is bootstrapped \
                 only after every host is confirmed to have no member data. If a host has never \
                 had a member, you can remove it from `members` for now, and add it once it \
                 responds."
            ),
        ),
        ClusterCondition::Down(names) => (
            format!("there is cluster data on {}, but no member is reachable", names.join(", ")),
            help!(
                "Start these members first; `{}` shows the errors that they logged. Do not delete \
                 their data: it is the cluster's data. If `{}` was interrupted, run it again. If a \
                 majority is permanently lost, `{}` recovers the cluster from the surviving \
                 members.",
                Quorate::Status,
                Quorate::Restore,
                Quorate::Restore
            ),
        ),
        ClusterCondition::SplitBrain(clusters) => {
            let memberships: Vec<_> =
                clusters.iter().map(|(name, id)| format!("{name} to {id}")).collect();
            (
                format!("the members belong to different clusters: {}", memberships.join(", ")),
                help!(
                    "Run `{}` to see each cluster's revision and, once you approve, reunite the \
                     members. Keep the data of both clusters until then.",
                    Quorate::Restore
                ),
            )
        }
        ClusterCondition::MemberListMismatch(lists) => (
            wait::disagreement(lists),
            help!(
                "Wait a few seconds and plan again. If the problem persists, restart the members \
                 one at a time and compare `etcdctl member list` on each."
            ),
        ),
        ClusterCondition::QueryFailed { member, kind, why, .. } => {
            let (member, kind, why) = certificate_failure(observed).unwrap_or((member, *kind, why));
            let because =
                format!("{member} is running but did not return the member list: it {why}");
            let (help, _next) = member_list_help(kind);
            (because, help)
        }
        _ => (String::new(), Help::default()),
    };
    let detail = format!("{what}: {because}. Clients may be using the cluster.");
    let refused = Diagnostic::error("Cannot determine the cluster status", detail).help(help);
    refused.maybe_next(next_step(observed)).into()
}

impl From<&Member> for model::Peer {
    fn from(member: &Member) -> Self {
        model::Peer { name: member.name.to_string(), url: member.peer_url.to_string() }
    }
}

#[cfg(test)]
mod tests {
    use quorate_engine::quorum::MemberView;

    use super::*;

    /// The members run the given releases while the cluster still reports version 3.6.
    #[test]
    fn cluster_version_anticipates_completed_upgrade() {
        let version = |runs: &[&str], is_one_down: bool| {
            let view = |version: &&str| MemberView {
                is_healthy: true,
                cluster_id: "c".into(),
                member_id: "".into(),
                version: (*version).into(),
                cluster_version: "3.6".into(),
                leader: None,
                members: Vec::new(),
                revision: 0,
                db_size: 0,
                downgrade: None,
            };
            let heard = runs.iter().map(|runs| Some(ProbeResult::Responding(view(runs))));
            let peer = |probe| ObservedMember {
                configured: Some(Value::NULL),
                probe,
                ..ObservedMember::default()
            };
            let addr = |index: usize| format!("etcd_service.m[{index}]").parse().unwrap();
            let members =
                heard.enumerate().map(|(index, heard)| (addr(index), peer(heard))).collect();
            let member = Member { is_responding: !is_one_down, ..Member::default() };
            let condition =
                ClusterCondition::Running(Cluster { id: "c".into(), members: vec![member] });
            cluster_version(&ObservedCluster { members, condition })
        };
        assert_eq!(version(&["3.7.4", "3.7.4"], false), Some((3, 7)));
        assert_eq!(version(&["3.7.4", "3.6.17"], false), Some((3, 6)));
        assert_eq!(version(&["3.7.4"], true), Some((3, 6)));
    }
}
