//! The runner-independent lifecycle of a member: bootstrap, join, restart, move and leave.
//!
//! Decisions are based on what the cluster reports ([`ClusterCondition`]); the state and
//! configuration only express intent. The runner supplies the files and identifies the process.

use std::collections::BTreeSet;

use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::quorum::{
    Cluster, ClusterCondition, Member, MemberChange, MemberChangeKind, ObservedCluster,
    ObservedMember, ProbeResult, Turn, UnsafeChange, majority,
};
use quorate_engine::resource::{DestroyRequest, PlanRequest, Refusal};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Step};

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
use crate::etcd_api::membership::Change;
use crate::etcd_api::safeguard::CompareData;
use crate::etcd_api::{self, Endpoints};

/// How a member first starts.
pub(crate) struct FirstStart {
    /// The value of `--initial-cluster`, including this member.
    pub initial_cluster: Vec<model::Peer>,
    /// Whether the member bootstraps a new cluster or joins an existing one.
    pub state: ClusterState,
    /// The membership changes to the running cluster. Empty for a bootstrap.
    pub moves: Vec<MemberChange>,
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
        moves: Vec::new(),
        before: Vec::new(),
        after: Vec::new(),
    }
}

/// Returns true if the cluster never had quorum and so holds no keys: the state does not
/// record it, and at least half of its initial members were never created.
pub(crate) fn never_had_quorum(service: &ObservedCluster, runner: &dyn Runner) -> bool {
    if service.record().is_some() {
        return false;
    }
    let is_created =
        |peer: &&ObservedMember| peer.probe != Some(ProbeResult::NoData) || peer.existing.is_some();
    let created: Vec<&ObservedMember> = service.members.values().filter(is_created).collect();
    let is_minority = |initial_size: usize| created.len() < majority(initial_size);
    let is_known = |name: &String| service.members.values().any(|peer| name_of(peer) == Some(name));
    // A cluster that has shrunk needed quorum to do so, however few members it has now.
    let initial_size = |peer: &&ObservedMember| {
        let stored = peer.existing.as_ref()?;
        let cluster = Inputs::of(stored).cluster()?;
        let is_same_size = |initial_size: &usize| *initial_size == cluster.len();
        runner::initial_size(runner, stored)
            .filter(is_same_size)
            .filter(|_| cluster.keys().all(is_known))
    };
    created.iter().all(|peer| initial_size(peer).is_some_and(is_minority))
}

/// The cluster as it will be when a member's turn comes in a rolling change. Until the order is
/// known, this is the current cluster.
#[derive(Clone, Copy)]
pub(crate) struct ClusterAtTurn<'a> {
    service: &'a ObservedCluster,
    cluster: &'a Cluster,
    turn: Option<&'a Turn>,
}

impl<'a> ClusterAtTurn<'a> {
    /// Returns `None` if the cluster is not running.
    pub fn of(service: &'a ObservedCluster, turn: Option<&'a Turn>) -> Option<ClusterAtTurn<'a>> {
        let cluster = turn.map_or(service.running(), |turn| Some(&turn.before))?;
        Some(ClusterAtTurn { service, cluster, turn })
    }

    /// Returns true if the cluster has quorum once this member is healthy.
    pub fn has_quorum_with(&self, member: &Member) -> bool {
        let others = self.cluster.members.iter().filter(|of| of.is_voter && of.has_leader);
        let others = others.filter(|of| of.name != member.name).count();
        others + usize::from(member.is_voter) >= self.cluster.quorum()
    }

    /// Returns true if too few voters run for quorum, even after the earlier changes of the plan.
    pub fn lacks_quorum(&self) -> bool {
        let voters = self.cluster.members.iter().filter(|member| member.is_voter);
        let running = voters.filter(|member| member.has_leader || member.is_responding);
        // A leader proves quorum, even if the hosts of other voters are unreachable.
        let has_leader = self.service.running().is_some_and(|now| now.voters_up() > 0);
        self.turn.is_some() && !has_leader && running.count() < self.cluster.quorum()
    }

    /// Waits until the cluster has quorum without a member that is down.
    pub fn wait_for_quorum_without(&self, name: &str) -> Option<Step> {
        let others = self.others(name)?;
        Some(others.wait_for_quorum_without(name, &self.cluster.id))
    }

    /// Returns the steps that remove the departing members that cannot remove themselves and must
    /// be gone before this member's turn.
    fn remove(&self, through: &Endpoints, except: &str) -> Vec<Step> {
        let leaving = self.turn.into_iter().flat_map(Turn::leaving);
        let others = leaving.filter(|known| *known.name != *except);
        others.map(|known| through.step(Change::remove(known))).collect()
    }

    /// Returns endpoints reached from the host of another member that is healthy by this turn,
    /// preferring an existing member that stays in the cluster.
    fn others(&self, except: &str) -> Option<Endpoints> {
        let (cluster, is_open) = (self.cluster, self.turn.is_none());
        let known = |peer: &ObservedMember| {
            let before = peer.listed.as_ref().and_then(|listed| cluster.find(&listed.name));
            // A member that joins in this plan has no ID yet.
            before.or_else(|| cluster.find(desired_name(peer)?).filter(|new| new.id.is_empty()))
        };
        let is_other = |peer: &&ObservedMember| {
            let listed = peer.listed.as_ref().map(|listed| &*listed.name);
            ![listed, desired_name(peer)].contains(&Some(except))
        };
        let is_new = |peer: &ObservedMember| known(peer).is_none_or(|known| known.id.is_empty());
        let is_serving = |peer: &&ObservedMember| match known(peer) {
            Some(known) => known.is_serving(),
            None => is_open && peer.configured.is_some(),
        };
        let peers = self.service.members.values().filter(|_| !cluster.id.is_empty());
        let others = peers.filter(is_other).filter(is_serving);
        let rank = |peer: &&ObservedMember| {
            (learner::is_permanent(peer), peer.configured.is_none(), is_new(peer))
        };
        let peer = others.min_by_key(rank)?;
        let object = peer.configured.as_ref().filter(|_| is_new(peer)).or(peer.attrs())?;
        endpoints_from(self.service, object)
    }
}

/// Returns the membership changes that add a member. Unrecoverable entries with its name or URL are
/// removed first. A `lost` member is known to be unrecoverable.
pub(crate) fn join_changes(
    member: &EtcdMember,
    cluster: &Cluster,
    lost: Option<&Member>,
) -> Vec<MemberChange> {
    let is_lost = |known: &Member| lost.is_some_and(|lost| lost.id == known.id);
    let is_it =
        |known: &&Member| known.conflicts_with(&member.name, &member.peer_url()) || is_lost(known);
    let has_run = |known: &&Member| known.is_voter || !known.client_url.is_empty();
    let can_go = |known: &&Member| !known.has_leader || is_lost(known);
    let stale = cluster.members.iter().filter(is_it).filter(can_go);
    let stale = stale.filter(|known| has_run(known) || is_lost(known));
    let next = MemberChange::new;
    let leave = stale.map(|known| next(MemberChangeKind::Leave, &known.name, &known.peer_url));
    leave.chain([join_change(member)]).collect()
}

/// Returns the membership change that adds a member in its configured role.
pub(crate) fn join_change(member: &EtcdMember) -> MemberChange {
    let change = MemberChange::new(MemberChangeKind::Join, &member.name, &member.peer_url());
    MemberChange { is_learner: member.is_learner, ..change }
}

/// Plans a member that joins a running cluster. etcd allows one learner at a time, so a learner
/// left by an interrupted run is promoted first.
///
/// # Errors
/// No member is available to add it.
pub(crate) fn join(
    member: &EtcdMember,
    at: &ClusterAtTurn<'_>,
    moves: Vec<MemberChange>,
) -> Result<FirstStart, Refusal> {
    let Some(others) = at.others(&member.name) else {
        return Err(cannot_join(&member.name, at.cluster));
    };
    let peer_url = member.peer_url();
    let gone: Vec<&Member> = at.turn.into_iter().flat_map(Turn::leaving).collect();
    let stays =
        |known: &&Member| !known.conflicts_with(&member.name, &peer_url) && !gone.contains(known);
    let stay: Vec<&Member> = at.cluster.members.iter().filter(stays).collect();
    let is_foreign = |known: &Member| !known.is_abandoned && !at.service.is_managed(known);
    if let Some(learner) = stay.iter().find(|known| !known.is_voter && is_foreign(known)) {
        return Err(learner_conflict(&member.name, learner));
    }
    let permanent = learner::beside(&member.name, &stay, at.service)?;
    let learner = stay.iter().find(|known| {
        !known.is_voter && !known.client_url.is_empty() && Some(**known) != permanent
    });
    let vote = learner.map(|learner| others.step(Change::promote(learner)));
    let urls = stay.iter().map(|known| known.peer_url.to_string()).collect();
    let (name, url) = (member.name.clone(), peer_url.clone());
    let add = others.step(Change::AddLearner { member: name.clone(), peer_url: url, others: urls });
    // No member can start empty in downgrade mode (etcd: `allowedVersionRange`). A learner that has
    // not started keeps the cluster version from rising, so the downgrade can continue afterward.
    let cancel = downgrade_target(at.service).map(|_| others.step(Change::CancelDowngrade));
    let before =
        at.remove(&others, "").into_iter().chain(vote).chain([add]).chain(cancel).collect();
    let own = model::Peer { name: name.clone(), url: peer_url.clone() };
    let initial_cluster = stay.into_iter().map(model::Peer::from).chain([own]).collect();
    let promote = others.step(Change::Promote { member: name, peer_url });
    let after = if member.is_learner { Vec::new() } else { vec![promote] };
    Ok(FirstStart { initial_cluster, state: ClusterState::Existing, moves, before, after })
}

/// Returns true if the cluster cannot respond until `member` starts. That happens when `member` was
/// added as a voter with `etcdctl` and never ran: the other members may lack quorum without it, as
/// a single-member cluster always does.
pub(crate) fn waits_for(member: &EtcdMember, cluster: &Cluster) -> bool {
    let own = cluster.members.iter().find(|known| *known.peer_url == *member.peer_url());
    let mut others = cluster.members.iter().filter(|known| *known.name != *member.name);
    own.is_some_and(|own| own.is_voter && own.client_url.is_empty())
        && !others.any(|known| known.is_serving())
}

/// Plans the first start of a member that is already in the member list.
pub(crate) fn as_listed(member: &EtcdMember, service: &ObservedCluster) -> FirstStart {
    let members = service.running().into_iter().flat_map(|cluster| &cluster.members);
    let others = members.filter(|known| *known.peer_url != *member.peer_url());
    let own = model::Peer { name: member.name.clone(), url: member.peer_url() };
    let initial_cluster = others.map(model::Peer::from).chain([own]).collect();
    FirstStart { initial_cluster, state: ClusterState::Existing, ..bootstrap(member) }
}

/// Returns a member's name in the state, or else in the configuration.
fn name_of(peer: &ObservedMember) -> Option<&str> {
    attrs::text(peer.attrs()?, Names::<Inputs>::name)
}

/// Returns a member's name in the configuration.
pub(crate) fn desired_name(peer: &ObservedMember) -> Option<&str> {
    attrs::text(peer.configured.as_ref()?, Names::<Inputs>::name)
}

/// Returns the other member objects of the planned member's cluster.
pub(super) fn peers<'r>(request: &PlanRequest<'r>) -> impl Iterator<Item = &'r ObservedMember> {
    let (own, all) = (request.member, request.cluster.into_iter());
    let all = all.flat_map(|cluster| cluster.members.values());
    all.filter(move |peer| own.is_none_or(|own| !std::ptr::eq(own, *peer)))
}

/// Returns the steps to run before a member restarts, including any peer URL update.
pub(crate) fn before_restart(
    change: &MemberChange,
    known: &Member,
    on: &Probe,
    at: &ClusterAtTurn<'_>,
    first: Vec<Change>,
) -> Vec<Step> {
    let all = all_endpoints(on, at.service);
    let mut steps = at.remove(&all, &known.name);
    steps.extend(first.into_iter().map(|change| all.step(change)));
    steps.extend(on.until_safe_to_restart(&all, change, Some(at.cluster)));
    // An earlier change may have restored quorum.
    let is_healthy = at.cluster.find(&known.name).is_some_and(|now| now.has_leader);
    if is_healthy && all.urls.len() > 1 {
        steps.push(all.step(Change::MoveLeader { member: known.name.to_string() }));
    }
    if known.peer_url != change.peer_url {
        let (member, peer_url) = (known.name.to_string(), change.peer_url.to_string());
        steps.push(all.step(Change::SetPeerUrl { member, peer_url }));
    }
    steps
}

/// Returns the endpoints of all members, reached from the host of the probe `on`.
pub(crate) fn all_endpoints(on: &Probe, service: &ObservedCluster) -> Endpoints {
    let (host, credentials) = (on.host.clone(), on.credentials.clone());
    Endpoints { host, credentials, urls: client_urls(service) }
}

/// Returns the client URLs of the serving members other than `name`.
pub(crate) fn serving_peers(service: Option<&ObservedCluster>, name: &str) -> Vec<String> {
    let members = service.and_then(ObservedCluster::running).into_iter().flat_map(|of| &of.members);
    let others = members.filter(|member| member.is_serving() && *member.name != *name);
    others.map(|member| member.client_url.to_string()).collect()
}

/// Returns the releases of the other reachable members, and the cluster version.
pub(crate) fn peer_versions(request: &PlanRequest<'_>) -> PeerVersions {
    request.cluster.map_or(PeerVersions::NotQueried, |cluster| PeerVersions::Running {
        releases: peers(request).filter_map(release_of).collect(),
        cluster: cluster_version(cluster),
    })
}

/// Returns the cluster version, or `None` if the plan removes a member, which may raise it. Uses
/// the highest reported value, since a member may lag. Anticipates the increase that follows a few
/// seconds after the last member is upgraded.
pub(crate) fn cluster_version(service: &ObservedCluster) -> Option<Minor> {
    let leaves = |peer: &ObservedMember| peer.configured.is_none();
    let is_left_over = |cluster: &Cluster| cluster.members.iter().any(|known| known.is_abandoned);
    if service.members.values().any(leaves) || service.running().is_some_and(is_left_over) {
        return None;
    }
    let reported = service.members.values().filter_map(ObservedMember::view).filter_map(|view| {
        let (major, minor) = view.cluster_version.split_once('.')?;
        Some((major.parse().ok()?, minor.parse().ok()?))
    });
    let answers = |cluster: &&Cluster| cluster.members.iter().all(|member| member.is_responding);
    let all_run = |_| service.members.values().filter_map(release_of).map(upgrade::minor).min();
    reported.max().max(service.running().filter(answers).and_then(all_run))
}

/// Returns the target of the cluster's downgrade mode, if that is enabled.
fn downgrade_target(service: &ObservedCluster) -> Option<Minor> {
    let views = service.members.values().filter_map(ObservedMember::view);
    let mut current = views.filter(|view| view.leader.is_some());
    current.find_map(|view| upgrade::minor_of(view.downgrade.as_ref()?))
}

/// Returns the step that cancels a downgrade below the `wanted` release. It belongs to the first
/// serving voter that stays in the cluster.
pub(crate) fn cancel_downgrade(request: &PlanRequest<'_>, wanted: &str) -> Option<Step> {
    let service = request.cluster?;
    let is_reverted = downgrade_target(service)? < upgrade::minor_of(wanted)?;
    let first = service.members.values().find(|peer| {
        let listed = peer.listed.as_ref().filter(|_| peer.configured.is_some());
        listed.is_some_and(|listed| listed.is_voter && listed.is_serving())
    })?;
    let all = endpoints_from(service, request.proposed)?;
    (is_reverted && first.listed == request.member?.listed)
        .then(|| all.step(Change::CancelDowngrade))
}

/// Returns the release that a member reports.
pub(crate) fn release_of(peer: &ObservedMember) -> Option<EtcdRelease> {
    Some(peer.view()?.version.parse::<EtcdVersion>().ok()?.release())
}

/// Queries the other members for the cluster version.
pub(crate) fn ask_for_version(request: &PlanRequest<'_>) -> Vec<Ask> {
    peers(request).filter_map(|peer| probe::ask_for_metrics(peer.existing.as_ref()?)).collect()
}

/// Returns the steps that remove a member from the cluster, unless it has left by its turn.
pub(crate) fn leave(request: &DestroyRequest<'_>) -> Vec<Step> {
    let at = request.leaves.and_then(|cluster| ClusterAtTurn::of(cluster, request.turn));
    let Some((at, listed)) = at.zip(request.listed) else { return Vec::new() };
    let Some(known) = at.cluster.find(&listed.name) else { return Vec::new() };
    let name = &*known.name;
    let Some(others) = at.others(name) else { return Vec::new() };
    // The member may be the leader, which its peers must reach to ask it to hand over.
    let staying =
        at.service.members.values().flat_map(|of| &of.configured).filter(|_| known.has_leader);
    let admitted = staying.filter_map(|peer| firewall::admit(request.prior, peer)).flatten();
    let mut steps = Vec::from_iter(admitted.chain(at.remove(&others, name)));
    steps.push(others.wait_for_quorum_without(name, &at.cluster.id));
    if known.has_leader {
        steps.push(others.step(Change::MoveLeader { member: name.to_owned() }));
    }
    steps.push(others.step(Change::remove(known)));
    steps
}

/// Returns the steps that remove initial members which never started and are no longer configured.
/// The steps belong to the first healthy member.
pub(crate) fn remove_unstarted_initial_members(
    member: &str,
    service: &ObservedCluster,
) -> Vec<Step> {
    let Some(cluster) = service.running() else { return Vec::new() };
    let first = cluster.members.iter().find(|known| known.has_leader);
    let is_first = first.is_some_and(|first| *first.name == *member);
    let all = ClusterAtTurn::of(service, None).and_then(|at| at.others("")).filter(|_| is_first);
    let left_over = cluster.members.iter().filter(|known| known.is_abandoned);
    Vec::from_iter(left_over.filter_map(|known| Some(all.as_ref()?.step(Change::remove(known)))))
}

fn learner_conflict(name: &str, learner: &Member) -> Refusal {
    let Member { id, name: other, peer_url, .. } = learner;
    let detail = format!(
        "{name} must join as a learner, but etcd allows only one at a time. {other} ({id}, \
         {peer_url}) is already a learner: it has started, and is in neither the state nor the \
         configuration. Nothing was changed."
    );
    let advice = Advice::UnknownLearner(id.to_string());
    Diagnostic::error("Cluster already has a learner", detail).help(advice.to_string()).into()
}

/// Returns the client URLs of all current and planned members.
fn client_urls(service: &ObservedCluster) -> BTreeSet<String> {
    let members = service.running().into_iter().flat_map(|cluster| &cluster.members);
    let known = members.map(|member| member.client_url.to_string()).filter(|url| !url.is_empty());
    let wanted = service.members.values().filter_map(|peer| peer.configured.as_ref());
    known.chain(wanted.filter_map(probe::client_url)).collect()
}

/// Returns a comparison of the data of all members.
pub(crate) fn compare_data(service: &ObservedCluster) -> Box<CompareData> {
    let addrs = service
        .members
        .iter()
        .filter_map(|(addr, of)| Some((name_of(of)?.into(), addr.to_string())));
    Box::new(CompareData { addrs: addrs.collect(), ..CompareData::default() })
}

pub(crate) fn endpoints_from(service: &ObservedCluster, object: &Value) -> Option<Endpoints> {
    let (host, credentials) = (attrs::host(object).ok()?, probe::credentials(object));
    Some(Endpoints { host, credentials, urls: client_urls(service) })
}

/// Explains why a member cannot join.
pub(crate) fn cannot_join(name: &str, cluster: &Cluster) -> Refusal {
    if !cluster.id.is_empty() && cluster.voters_up() >= cluster.quorum() {
        if cluster.members.iter().any(|of| of.has_leader && !of.is_responding && *of.name != *name)
        {
            let detail = format!(
                "{name} must be added through another member, but the other members reject \
                 queries. Nothing was changed."
            );
            let help = "If their certificates have expired, run `quorate apply -renew-only` first. \
                        Otherwise, `quorate status` shows the cause.";
            let refused = Diagnostic::error("No other member is available", detail).help(help);
            return refused.next(NextStep::Renew).into();
        }
        let last = UnsafeChange::LastMember { member: name.into() };
        let detail = format!("{name} would be recreated without its data: {last}.");
        let refused =
            Diagnostic::error("The quorum would be lost", detail).help(last.remediation(cluster));
        return refused.next(NextStep::AddMember).into();
    }
    if !cluster.id.is_empty() {
        let down = cluster.members.iter().filter(|member| member.is_voter && !member.is_responding);
        let advice = Advice::NoQuorum(down.map(|member| member.name.to_string()).collect());
        let detail = format!(
            "{name} cannot join: {} of {} voting members are up, and quorum requires {}.",
            cluster.voters_up(),
            cluster.voters(),
            cluster.quorum()
        );
        let help = advice.to_string();
        let refused = Diagnostic::error("The cluster has no quorum", detail).help(help);
        return refused.next(NextStep::Restore).into();
    }
    let detail = format!(
        "Adding {name} to a running cluster requires the etcd API, which is not available on \
         simulated hosts (the `directory` transport)."
    );
    let help = "Configure the members' real hosts. To add the member manually, run `etcdctl member \
                add --learner`, start it with --initial-cluster-state=existing, then run \
                `etcdctl member promote`.";
    Diagnostic::error("Cannot add a member on simulated hosts", detail).help(help).into()
}

/// The error for an address change without quorum. Members dial the peer URLs they last knew, and
/// updating a peer URL requires quorum.
pub(crate) fn cannot_update_peer_url(
    member: &EtcdMember,
    (peer_url, client_url): (Option<&str>, Option<&str>),
) -> Refusal {
    let (name, new) = (&member.name, member.peer_url());
    let old = peer_url.unwrap_or("another address");
    let detail = format!(
        "{name} would move from {old} to {new}, but the cluster has no quorum, so its peer URL \
         cannot be updated and the other members would not find it. Nothing was changed, and the \
         data is intact."
    );
    let client_urls = client_url.into_iter().map(str::to_owned).collect();
    Diagnostic::error("Cannot update the peer URL", detail)
        .help(Advice::AddressesChanged.to_string())
        .next(NextStep::KeepMember { client_urls })
        .into()
}

/// Returns help and a next step for a running member that does not return the member list.
fn member_list_help(why: &str) -> (&'static str, Option<NextStep>) {
    if etcd_api::is_auth_error(why) {
        return ("Run `quorate status` for the commands that grant Quorate access to etcd.", None);
    }
    if etcd_api::is_certificate_error(why) {
        return (
            "If certificates have expired, run `quorate apply -renew-only` first. It renews the \
             certificates in use and changes nothing else. If none has expired, the members trust \
             a CA that is not in this state: restore the state that contains it.",
            Some(NextStep::Renew),
        );
    }
    (
        "If the member has just started or its host is busy, wait a few seconds and plan again. A \
         slow member still votes, so restart it only if `quorate status` shows quorum without it. \
         Otherwise, the member and its certificates may belong to another state: restore that \
         state, or adopt the cluster with `quorate adopt HOST` in an empty directory.",
        Some(NextStep::RestoreState),
    )
}

/// Returns a member whose certificate is rejected, with the reason. It explains a failure better
/// than another member's timeout, and a renewal may resolve both.
fn certificate_failure(service: &ObservedCluster) -> Option<(&str, &str)> {
    service.members.values().find_map(|member| match &member.probe {
        Some(ProbeResult::QueryFailed { why, .. }) if etcd_api::is_certificate_error(why) => {
            Some((attrs::text(member.attrs()?, "name")?, &**why))
        }
        _ => None,
    })
}

/// Returns the machine-readable step that would resolve the cluster's status, if there is one.
fn next_step(service: &ObservedCluster) -> Option<NextStep> {
    match &service.condition {
        ClusterCondition::Down(_) | ClusterCondition::SplitBrain(_) => Some(NextStep::Restore),
        ClusterCondition::QueryFailed { why, .. } => {
            member_list_help(certificate_failure(service).map_or(why, |(_, why)| why)).1
        }
        _ => None,
    }
}

/// The error for a member that cannot be changed while the cluster's status is unknown.
pub(crate) fn unknown_status(what: &str, service: &ObservedCluster) -> Refusal {
    let (because, help) = match &service.condition {
        ClusterCondition::Unknown(names) => (
            format!("the hosts of {} are unreachable and may hold a cluster", names.join(", ")),
            "Bring the hosts back or fix their connection settings. A cluster is bootstrapped only \
             after every host is confirmed to have no member data.",
        ),
        ClusterCondition::Down(names) => (
            format!("there is cluster data on {}, but no member is reachable", names.join(", ")),
            "Start these members first; `quorate status` shows the errors that they logged. Do not \
             delete their data: it is the cluster's data. If `quorate restore` was interrupted, \
             run it again. If a majority is permanently lost, `quorate restore` recovers the \
             cluster from the surviving members.",
        ),
        ClusterCondition::SplitBrain(clusters) => {
            let each: Vec<_> =
                clusters.iter().map(|(name, id)| format!("{name} to {id}")).collect();
            (
                format!("the members belong to different clusters: {}", each.join(", ")),
                "Run `quorate restore` to see each cluster's revision and, once you approve, \
                 reunite the members. Keep the data of both clusters until then.",
            )
        }
        ClusterCondition::MemberListMismatch(lists) => (
            wait::disagreement(lists),
            "Wait a few seconds and plan again. If the problem persists, restart the members one \
             at a time and compare `etcdctl member list` on each.",
        ),
        ClusterCondition::QueryFailed { member, why, .. } => {
            let (member, why) = certificate_failure(service).unwrap_or((member, why));
            let because =
                format!("{member} is running but did not return the member list: it {why}");
            (because, member_list_help(why).0)
        }
        _ => (String::new(), ""),
    };
    let detail = format!("{what}: {because}. Clients may be using the cluster.");
    let refused = Diagnostic::error("Cannot determine the cluster status", detail).help(help);
    refused.maybe_next(next_step(service)).into()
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
            let addr = |at: usize| format!("etcd_service.m[{at}]").parse().unwrap();
            let members = heard.enumerate().map(|(at, heard)| (addr(at), peer(heard))).collect();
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
