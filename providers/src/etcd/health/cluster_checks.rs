//! The checks of a cluster as a whole: its quorum, its members and what etcd remembers.

use std::collections::BTreeSet;

use quorate_engine::quorum::ClusterId;
use quorate_engine::quorum::lineage::{self, ClusterRecord, Standing};

use super::problem::Problem;
use super::status::{ClusterStatus, MemberHost};
use super::view::View;
use crate::advice::Advice;
use crate::etcd::plan::upgrade::minor_of;
use crate::etcd::resource::cluster::{self, ClusterAttrs};
use crate::etcd::topology::observation::Observation;
use crate::etcd_api::alarm::Alarm;
use crate::etcd_api::{Denial, ListedMember, Status};

const REGAIN_QUORUM: &str = "Bring the hosts back with their data disks mounted, check that they \
    can reach each other, and run `quorate apply` to start their members. If a majority is \
    permanently lost, run `quorate restore` to recover the cluster from the remaining members.";
const RESTORE_SNAPSHOT: &str = "Check that these are the right hosts, with their disks mounted. If \
    the data is lost, run `quorate restore latest`, or pass a snapshot in place of `latest`.";

pub(super) fn quorum_lost(view: &View<'_>) -> Vec<Problem> {
    let all = view.observations.iter().map(|of| &of.member).filter(|member| member.has_served());
    let is_first =
        |(at, own): &(usize, &MemberHost)| !all.clone().take(*at).any(|of| of.is_peer_of(own));
    all.clone().enumerate().filter(is_first).filter_map(|(_, own)| outage(view, own)).collect()
}

/// Reports a cluster in which no voter is known to serve, and a majority is unreachable or known
/// not to. Failed queries prove nothing, and neither does a network that reaches no host.
fn outage(view: &View<'_>, witness: &MemberHost) -> Option<Problem> {
    let own = view.hosts.iter().filter(|of| of.is_peer_of(witness) && of.peers.contains(&of.name));
    let condition = |member: &MemberHost| {
        let condition = match view.observation(member) {
            None => "its host is unreachable",
            Some(own) if own.state.api.following().is_some() => return None,
            Some(own) if own.state.api.status.is_ok() => "runs without quorum",
            Some(own) if own.has_lost_data() => "has no data",
            Some(own) if own.state.is_stopped && !member.is_changing => "is not running",
            Some(_) => return None,
        };
        Some(format!("\n  - {}: {condition}", member.name))
    };
    let rows = Vec::from_iter(own.clone().filter_map(condition));
    if own.clone().any(|of| view.is_serving(of)) || rows.len() * 2 < witness.peers.len() {
        return None;
    }
    let empty = own.filter_map(|of| view.observation(of)).filter(|of| of.has_lost_data());
    let help = if empty.count() >= witness.peers.len() { RESTORE_SNAPSHOT } else { REGAIN_QUORUM };
    let detail = format!("None of these members is known to accept writes:{}", rows.concat());
    Some(Problem::new("No reachable member has quorum", detail, help).seen_by(witness))
}

/// Only a plan reports this, because `status` has the same facts in its table of members.
pub(super) fn members_unhealthy(view: &View<'_>) -> Vec<Problem> {
    let problem = |object| {
        let own = view.observations.iter().filter(|of| cluster::has_member(object, &of.member));
        let first = own.clone().find_map(|of| of.state.api.status.as_ref().ok());
        let rows = own.clone().filter(|of| of.denials.is_empty()).filter_map(|of| {
            let health = of.state.api.health();
            let why = match (&of.state.api.status, &health) {
                (Ok(own), _) if own.header.cluster_id != first?.header.cluster_id => {
                    "reports another cluster ID than its peers"
                }
                (_, Err(why)) => why,
                _ if of.state.api.is_learner() => "has joined as a learner, and does not vote yet",
                _ => return None,
            };
            Some((&of.member, format!("{} {why}.", of.member.name)))
        });
        let (members, rows): (Vec<_>, Vec<_>) = rows.unzip();
        let help =
            "Run `quorate status` for details. A member that just started needs a few seconds.";
        Some(Problem::new("Unhealthy members", rows.join("\n"), help).seen_by(members.first()?))
    };
    view.recorded.iter().filter(|_| view.clusters.is_empty()).filter_map(problem).collect()
}

pub(super) fn alarm(view: &View<'_>, alarm: Alarm) -> Vec<Problem> {
    view.each_cluster(|_, status| status.alarms().contains(&alarm).then(|| alarm.finding().into()))
}

/// Each host may have its own client certificate, and so its own user.
pub(super) fn permissions_missing(view: &View<'_>) -> Vec<Problem> {
    let mut denied = view.observations.iter().filter(|of| !of.denials.is_empty());
    let finding = Denial::finding(denied.clone().flat_map(|of| &of.denials)).map(Problem::from);
    Vec::from_iter(finding.zip(denied.next()).map(|(problem, of)| problem.seen_by(&of.member)))
}

/// The cluster is matched by its members, because one that bootstrapped again may have another ID.
pub(super) fn revision_decreased(view: &View<'_>) -> Vec<Problem> {
    let problem = |object| {
        let own = view.observations.iter().filter(|of| cluster::has_member(object, &of.member));
        let revisions =
            own.filter_map(|of| Some((of.state.api.following()?.header.revision, &of.member)));
        let (now, witness) = revisions.max_by_key(|(revision, _)| *revision)?;
        let recorded = u64::try_from(ClusterAttrs::of(object).revision()?).ok()?;
        let detail = format!(
            "The cluster is at revision {now}, but the state has recorded revision {recorded}. Its \
             data was lost or replaced outside Quorate, and watches can miss changes."
        );
        let help = "Check that the data disks are mounted. To continue from a snapshot with a \
                    higher revision, run `quorate restore FILE`.";
        let problem = Problem::new("The revision went backwards", detail, help);
        (now < recorded).then(|| problem.seen_by(witness))
    };
    view.recorded.iter().filter_map(problem).collect()
}

pub(super) fn member_never_started(own: &Observation, _: &Status) -> Vec<Problem> {
    let problem = |member: &ListedMember| {
        let (id, url) = (&member.id, member.peer_url());
        let counts = match member.is_learner {
            true => "No other learner can be added while it is listed.",
            false => "It counts toward quorum, so the cluster tolerates one failure fewer.",
        };
        let detail = format!("Member {id} at {url} is listed but has never started. {counts}");
        let advice = Advice::NeverStarted(id.to_string());
        Problem::new("Member was added but never started", detail, advice.to_string())
    };
    let listed = own.state.api.list.iter().flat_map(|list| &list.members);
    // An initial member has its name from the beginning, and may since have left the configuration.
    let unconfigured = listed.filter(|of| !own.member.peers.contains(&of.name));
    unconfigured.filter(|of| of.client_urls.is_empty()).map(problem).collect()
}

/// Any member may report it, because those that already run etcd 3.5 cannot.
pub(super) fn downgrade_enabled(view: &View<'_>) -> Vec<Problem> {
    view.each_cluster(|_, Status { header, .. }| {
        let all = view.observations.iter().filter_map(|of| of.state.api.following());
        let own = all.filter(|of| of.header.cluster_id == header.cluster_id);
        // The mode ends by itself soon after the last member runs the target version.
        let is_behind = |of: &&Status| of.downgrade().and_then(minor_of) < minor_of(&of.version);
        let target = own.filter(is_behind).find_map(Status::downgrade)?;
        let detail =
            format!("The cluster is being downgraded to etcd {target}, so no member can join.");
        let help = "Run `quorate apply`. It finishes the downgrade if that version is configured, \
                    and cancels it otherwise. Members in `keep_existing_config` hold it up.";
        Some(Problem::new("Downgrade in progress", detail, help))
    })
}

pub(super) fn snapshots_failing(view: &View<'_>) -> Vec<Problem> {
    let hosts = view.clusters.iter().flat_map(|cluster| &cluster.snapshots);
    hosts.filter_map(|host| Some(host.finding.clone()?.into())).collect()
}

/// A weekly job may miss one run.
pub(super) fn restore_unproven(view: &View<'_>) -> Vec<Problem> {
    let problem = |cluster: &ClusterStatus| {
        let first = cluster.snapshots.iter().filter_map(|host| host.since).min();
        let since = cluster.proven_restore.map(|(at, _)| at).or(first).unwrap_or(view.now);
        let detail = match view.now.saturating_sub(since) / 86_400 {
            _ if cluster.has_failed_restore => "The last test of a backup failed.".to_owned(),
            days @ 15.. => format!("No backup has been proven to restore for {days} days."),
            _ => return None,
        };
        Some(Problem::new(
            "Backups are not proven",
            detail,
            "Run `quorate snapshot verify latest`.",
        ))
    };
    view.clusters.iter().filter_map(problem).collect()
}

/// Reports a cluster that only the members which a restore left out still serve.
pub(super) fn predates_restore(view: &View<'_>) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (witness, id) in refused_clusters(view, lineage::Denial::SupersededClusterServes) {
        let detail = format!(
            "The members of cluster {id} were left out of a restore, and serve the data from \
             before it. The restored cluster is {}.",
            recorded_id(witness)
        );
        let help = "Keep clients away from these members. Start the restored members, then run \
                    `quorate restore` to join these members to the restored cluster.";
        let problem = Problem::new("Members predate the last restore", detail, help);
        problems.push(problem.seen_by(witness));
    }
    problems
}

/// Reports a cluster that serves on the members' hosts in place of the one in the state.
pub(super) fn foreign_cluster(view: &View<'_>) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (witness, id) in refused_clusters(view, lineage::Denial::ForeignClusterServes) {
        let detail = format!(
            "Cluster {id} responds, but the state records {}. The state is outdated, or someone \
             has restored or bootstrapped a member by hand. No member will be started, added or \
             removed.",
            recorded_id(witness)
        );
        let help = "Use the newest state. If this is the newest and the cluster has the right \
                    data, run `quorate snapshot save FILE` and `quorate restore FILE`. If it has \
                    the wrong data, stop its members, and run `quorate plan`.";
        let problem = Problem::new("Cluster is not the one in the state", detail, help);
        problems.push(problem.seen_by(witness));
    }
    problems
}

/// Returns the serving clusters that no member may join for this reason, each with one member.
fn refused_clusters<'v>(
    view: &'v View<'_>,
    denial: lineage::Denial,
) -> Vec<(&'v MemberHost, &'v ClusterId)> {
    let mut refused: Vec<(&MemberHost, &ClusterId)> = Vec::new();
    for Observation { member, state, .. } in view.observations {
        let Some(status) = state.api.following() else { continue };
        let is_reported = refused.iter().any(|(witness, _)| witness.is_peer_of(member));
        if !is_reported && view.denial_to_join(member) == Some(denial) {
            refused.push((member, &status.header.cluster_id));
        }
    }
    refused
}

fn recorded_id(member: &MemberHost) -> &str {
    let current = member.cluster_record.as_ref().and_then(ClusterRecord::current);
    current.map_or("another one", |id| id)
}

/// Detects a split brain: two clusters list the same client URL, because members of the old cluster
/// came back after a restore.
pub(super) fn split_brain(clusters: &[ClusterStatus]) -> Option<Problem> {
    let urls = |cluster: &ClusterStatus| -> BTreeSet<String> {
        let members = cluster.members.iter().filter(|_| cluster.id.is_some());
        members.map(|member| member.client_url.clone()).filter(|url| !url.is_empty()).collect()
    };
    let (one, other) = clusters.iter().enumerate().find_map(|(index, one)| {
        let mut others = clusters[..index].iter();
        Some((one, others.find(|other| !urls(one).is_disjoint(&urls(other)))?))
    })?;
    let id = |cluster: &ClusterStatus| cluster.id.clone().unwrap_or_default();
    let detail = format!(
        "Clusters {} and {} list the same client URLs. Clients may be writing to both.",
        id(one),
        id(other)
    );
    let help = "Run `quorate restore` to see each cluster's revision and, once you approve, \
                reunite the members. No other command changes them until then.";
    Some(Problem::new("Split brain detected", detail, help))
}

/// Reports the configured members that the cluster does not list.
pub(super) fn missing_members(cluster: &ClusterStatus, hosts: &[MemberHost]) -> Vec<Problem> {
    // A member has no name before its first start, so it could be any configured member.
    let has_unnamed = cluster.members.iter().any(|member| member.name.is_empty());
    let Some(id) = cluster.id.as_ref().filter(|_| !has_unnamed) else { return Vec::new() };
    let own = hosts.iter().filter(|host| cluster.members.iter().any(|member| host.is_of(member)));
    // Another cluster on a member's host is not expected to list the configured members.
    let own = own.filter(|host| matches!(host.standing(id), Standing::Current | Standing::Unknown));
    // A renamed member that keeps its existing configuration could also be any of them.
    if own.clone().any(|host| !host.peers.contains(&host.name)) {
        return Vec::new();
    }
    // The record of a member that the last apply skipped may still name a removed peer.
    let configured = own.map(|host| host.peers.clone()).reduce(|a, b| &a & &b).unwrap_or_default();
    let finding = |name: &String| {
        let detail = format!("{name} is configured, but it is not a member of cluster {id}.");
        let help = "Run `quorate plan` to see how it is added, or remove it from `members`.";
        Problem::new("Member is missing", detail, help).of(name)
    };
    let is_missing = |name: &&String| cluster.members.iter().all(|member| member.name != **name);
    configured.iter().filter(is_missing).map(finding).collect()
}
