//! The check that a cluster has quorum. Its finding fails a plan, so that "No changes" with exit
//! status 0 means that each cluster with a member in the plan serves.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_engine::advice::{Help, Quorate, Scope, help};
use quorate_engine::diag::ErrorKind;
use quorate_engine::quorum::majority;
use quorate_engine::world::{FailureKind, Host, Look, Reply, WorldError, join_all};
use quorate_providers::etcd::topology::exchange::ask_one;
use quorate_providers::etcd::topology::observation::{Observation, observe};
use quorate_providers::etcd_api::view::metric;

use super::problem::Problem;
use super::status::MemberHost;
use super::view::View;

/// An election takes up to twice the election timeout, which is one second by default.
const ELECTION: Duration = Duration::from_secs(3);

const LOST: &str = "No reachable member has quorum";
const UNCONFIRMED: &str = "Quorum cannot be confirmed";

/// Observes the members for a plan, which must not fail because of an election. Skips the hosts
/// that have `failed`.
pub(super) async fn observe_settled(
    look: &dyn Look,
    members: &[MemberHost],
    failed: &BTreeMap<Host, WorldError>,
) -> Vec<Observation> {
    let members: Vec<&MemberHost> =
        members.iter().filter(|member| !failed.contains_key(&member.host)).collect();
    let mut observations = observe_all(look, &members).await;
    if may_be_electing(&observations) {
        tokio::time::sleep(ELECTION).await;
        observations = observe_all(look, &members).await;
    }
    read_leaders(look, &mut observations).await;
    observations
}

async fn observe_all(look: &dyn Look, members: &[&MemberHost]) -> Vec<Observation> {
    let queries: Vec<_> = members.iter().map(|member| observe(look, member)).collect();
    join_all(queries).await.into_iter().filter_map(Result::ok).collect()
}

/// Returns true if a majority of a cluster responds, but none of its members serves.
fn may_be_electing(observations: &[Observation]) -> bool {
    observations.iter().any(|Observation { member, .. }| {
        let peers = observations.iter().filter(|peer| peer.member.is_peer_of(member));
        let responding = peers.filter(|peer| peer.state.api.status.is_ok()).count();
        responding >= majority(member.peers.len()) && !has_serving_peer(observations, member)
    })
}

/// Returns true if a plan covers peers of a member that it skips, but none of those peers serves.
/// The skipped members then decide whether the cluster has quorum.
pub(super) fn is_in_doubt(
    skipped: &MemberHost,
    covered: &[MemberHost],
    observations: &[Observation],
) -> bool {
    covered.iter().any(|peer| peer.is_peer_of(skipped)) && !has_serving_peer(observations, skipped)
}

fn has_serving_peer(observations: &[Observation], member: &MemberHost) -> bool {
    observations.iter().any(|peer| peer.member.is_peer_of(member) && peer.state.api.proves_quorum())
}

/// Fills in [`Observation::has_leader`]. A member that starts without quorum answers no client
/// until it has one, but serves its metrics. So does a member whose certificates have expired.
pub(super) async fn read_leaders(look: &dyn Look, observations: &mut [Observation]) {
    let mut queries = Vec::new();
    for observed in &*observations {
        queries.push(read_leader(look, observed, observations));
    }
    let leaders = join_all(queries).await;
    for (observed, has_leader) in observations.iter_mut().zip(leaders) {
        observed.has_leader = has_leader;
    }
}

async fn read_leader(look: &dyn Look, observed: &Observation, all: &[Observation]) -> Option<bool> {
    let Observation { member, state, .. } = observed;
    if state.api.status.is_ok() || has_serving_peer(all, member) {
        return None;
    }
    // Any local user can listen on the port of a stopped member.
    if state.is_stopped {
        return None;
    }
    let reply = ask_one(look, &member.host, member.local_metrics.clone()?).await.ok();
    metric(reply.as_ref(), "etcd_server_has_leader").map(|gauge| gauge == 1.0)
}

pub(super) fn quorum_lost(view: &View<'_>) -> Vec<Problem> {
    // A member that has never served has had no quorum to lose.
    let members = view.observations.iter().map(|observed| &observed.member);
    let members: Vec<&MemberHost> = members.filter(|member| member.has_served()).collect();
    let mut problems = Vec::new();
    for (index, member) in members.iter().enumerate() {
        let is_first_of_cluster =
            !members[..index].iter().any(|earlier| earlier.is_peer_of(member));
        if is_first_of_cluster {
            problems.extend(outage(view, member));
        }
    }
    problems
}

/// Reports a cluster in which no voter is known to serve. A restore is mentioned only if so many
/// are unreachable or known not to serve that the rest is no majority. Failed queries prove
/// nothing, and neither does a network that reaches no host.
fn outage(view: &View<'_>, witness: &MemberHost) -> Option<Problem> {
    let members: Vec<&MemberHost> = view
        .hosts
        .iter()
        .filter(|member| member.is_peer_of(witness) && !member.is_learner)
        .collect();
    if members.iter().any(|member| view.is_serving(member)) {
        return None;
    }
    let mut rows = Vec::new();
    for member in &members {
        if let Some(why) = why_not_serving(view, member) {
            rows.push(format!("\n  - {}: {why}", member.name));
        }
    }
    let size = witness.peers.len();
    let may_be_serving = size.saturating_sub(rows.len());
    if may_be_serving >= majority(size) {
        return Some(unconfirmed(view, &members)?.seen_by(witness));
    }
    let help = outage_help(view, &members, size);
    let detail = format!("None of these members is known to accept writes:{}", rows.concat());
    Some(Problem::new(LOST, detail, help).of_kind(ErrorKind::NoQuorum).seen_by(witness))
}

/// Returns the way out of an outage of a cluster with `size` voters. It must fit what the finding
/// says about each of the `members`.
fn outage_help(view: &View<'_>, members: &[&MemberHost], size: usize) -> Help {
    let observations = members.iter().filter_map(|member| view.observation(member));
    let without_data = observations.filter(|observed| observed.has_lost_data()).count();
    let may_have_data = size.saturating_sub(without_data);
    // A member's data may be newer than any snapshot, so a snapshot is advised only if no member
    // has any.
    if may_have_data == 0 {
        return help!(
            "Check that these are the right hosts, with their disks mounted. If the data is lost, \
             run `{}`, or pass a snapshot in place of `latest`. If you have none, `{}` looks for \
             a database that is left on the hosts.",
            Quorate::Restore.with("latest"),
            Quorate::Restore
        );
    }
    let do_all_hosts_respond = members.iter().all(|member| view.observation(member).is_some());
    let first = if do_all_hosts_respond {
        "Make sure that the hosts have their data disks mounted"
    } else {
        "Bring the hosts back with their data disks mounted"
    };
    // No apply can help: a member without data joins only a cluster that has quorum.
    if may_have_data < majority(size) {
        return help!(
            "Too few members have data to form a quorum. {first}. If the data is lost, run `{}` to \
             recover the cluster from the remaining members.",
            Quorate::Restore
        );
    }
    help!(
        "{first}, check that they can reach each other, and run `{}` to start their members. `{}` \
         says why a member is down. If a majority is permanently lost, run `{}` to recover the \
         cluster from the remaining members.",
        Quorate::Apply.scope(Scope::AsWritten),
        Quorate::Status,
        Quorate::Restore
    )
}

/// Returns `None` if the member has a leader, or if its condition is unknown.
fn why_not_serving(view: &View<'_>, member: &MemberHost) -> Option<&'static str> {
    let Some(observed) = view.observation(member) else { return Some("its host is unreachable") };
    if let Ok(status) = &observed.state.api.status {
        return if status.leader.is_some() { None } else { Some("runs without quorum") };
    }
    if observed.has_leader == Some(false) {
        return Some("runs without quorum");
    }
    observed.why_down()
}

/// Reports a cluster in which no member is known to serve, although a majority may.
fn unconfirmed(view: &View<'_>, members: &[&MemberHost]) -> Option<Problem> {
    // After an unfinished change, a member may serve at another address. The plan resumes it.
    if members.iter().any(|member| member.is_changing) {
        return None;
    }
    let mut rows = String::new();
    for member in members {
        let Some(observed) = view.observation(member) else {
            rows += &format!("\n  - {}: its host is unreachable", member.name);
            continue;
        };
        // The member has quorum, and only turns Quorate away.
        if observed.has_leader == Some(true) && !may_be_stalled(observed) {
            return None;
        }
        // A denial says nothing about health, and `permissions_missing` reports it.
        if !observed.denials.is_empty() {
            return None;
        }
        // A healthy voter would have proven quorum.
        let why = observed.why_down().map(str::to_owned).or(observed.state.api.health().err());
        let why = why.unwrap_or_else(|| "is a learner".to_owned());
        rows += &format!("\n  - {}: {why}", member.name);
    }
    let detail = format!("None of these members is known to accept writes:{rows}");
    let help =
        help!("Do not delete any data. `{}` has a finding for each member.", Quorate::Status);
    Some(Problem::new(UNCONFIRMED, detail, help).of_kind(ErrorKind::NoQuorum))
}

/// Returns true if a member has left a request unanswered. Its metrics then prove nothing: only the
/// Raft loop sets `etcd_server_has_leader` (etcd: etcdserver/raft.go), so the gauge keeps its value
/// while that loop is blocked, as on a disk that hangs.
fn may_be_stalled(observed: &Observation) -> bool {
    let Reply::Failed(failure) = &observed.state.api.status_reply else { return false };
    failure.kind == FailureKind::Other
}
