//! The checks of a cluster as a whole: its members and what etcd remembers.

use std::collections::BTreeSet;

use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::quorum::ClusterId;
use quorate_engine::quorum::lineage::{self, ClusterRecord, Standing};
use quorate_engine::value::Value;
use quorate_providers::advice::Advice;
use quorate_providers::etcd::plan::upgrade::minor_of;
use quorate_providers::etcd::resource::cluster::{self, ClusterAttrs};
use quorate_providers::etcd::topology::observation::Observation;
use quorate_providers::etcd_api::alarm::Alarm;
use quorate_providers::etcd_api::{Denial, ListedMember, Status};
use quorate_providers::units::size;
use quorate_transport::sh;

use super::diagnosis::DAY;
use super::problem::Problem;
use super::status::{ClusterStatus, MemberHost};
use super::view::View;

/// Only a plan reports this, because `status` has the same facts in its table of members.
pub(super) fn members_unhealthy(view: &View<'_>) -> Vec<Problem> {
    let is_for_status = !view.clusters.is_empty();
    if is_for_status {
        return Vec::new();
    }
    view.recorded.iter().filter_map(|object| unhealthy_members_of(view, object)).collect()
}

/// Returns the observations of the members of an `etcd_cluster` object.
fn observed_members<'v>(view: &'v View<'_>, object: &Value) -> Vec<&'v Observation> {
    view.observations
        .iter()
        .filter(|observed| cluster::has_member(object, &observed.member))
        .collect()
}

fn unhealthy_members_of(view: &View<'_>, object: &Value) -> Option<Problem> {
    let members = observed_members(view, object);
    let first_status = members.iter().find_map(|observed| observed.state.api.status.as_ref().ok());
    let mut witness = None;
    let mut rows = Vec::new();
    for observed @ Observation { member, state, denials, .. } in members {
        // A denial says nothing about health, and `permissions_missing` reports it.
        if !denials.is_empty() {
            continue;
        }
        let is_in_other_cluster = match (&state.api.status, first_status) {
            (Ok(status), Some(first)) => status.header.cluster_id != first.header.cluster_id,
            _ => false,
        };
        let why = if is_in_other_cluster {
            "reports another cluster ID than its peers".to_owned()
        } else if let Some(why) = observed.why_down() {
            why.to_owned()
        } else if let Err(why) = state.api.health() {
            why
        } else if state.api.is_learner() {
            "has joined as a learner, and does not vote yet".to_owned()
        } else {
            continue;
        };
        witness.get_or_insert(member);
        rows.push(format!("{} {why}.", member.name));
    }
    let witness = witness?;
    let help = help!(
        "Run `{}` for details. A member that just started needs a few seconds.",
        Quorate::Status
    );
    Some(Problem::new("Unhealthy members", rows.join("\n"), help).seen_by(witness))
}

pub(super) fn alarm(view: &View<'_>, alarm: Alarm) -> Vec<Problem> {
    view.each_cluster(|_, status| {
        if !status.alarms().contains(&alarm) {
            return None;
        }
        let mut finding = alarm.finding();
        // The sizes are part of every status response, so this adds no load to a full cluster.
        if alarm == Alarm::NoSpace {
            finding.detail += &format!(
                " Without a compaction, a defragmentation would free {}.",
                reclaimable_space(view, status).join(", ")
            );
        }
        Some(Problem::from(finding).without_state(alarm.advice().without_state()))
    })
}

/// Returns `20 MB of 100 MB on infra0` for each responding member of the cluster that reported
/// `witness`. Each member has its own database file, so their sizes differ.
fn reclaimable_space(view: &View<'_>, witness: &Status) -> Vec<String> {
    let mut amounts = Vec::new();
    for Observation { member, state, .. } in view.observations {
        if let Ok(status) = &state.api.status
            && status.header.cluster_id == witness.header.cluster_id
        {
            let unused = size(status.db_size.saturating_sub(status.db_size_in_use));
            amounts.push(format!("{unused} of {} on {}", size(status.db_size), member.name));
        }
    }
    amounts
}

/// Each host may have its own client certificate, and so its own user.
pub(super) fn permissions_missing(view: &View<'_>) -> Vec<Problem> {
    let Some(first_denied) = view.observations.iter().find(|observed| !observed.denials.is_empty())
    else {
        return Vec::new();
    };
    let denials = view.observations.iter().flat_map(|observed| &observed.denials);
    let Some(finding) = Denial::finding(denials) else { return Vec::new() };
    let mut problem = Problem::from(finding).seen_by(&first_denied.member);
    // Only a member in the state can have its CA there.
    if first_denied.member.addr.is_some() {
        let with_password = problem.diagnostic.help.take().unwrap_or_default();
        let without_password = without_password(&first_denied.member);
        problem.diagnostic.help = Some(Help::join([with_password, without_password], "\n"));
    }
    vec![problem]
}

/// With `--client-cert-auth`, etcd takes the user from a certificate's common name, and asks for no
/// password (etcd: `AuthInfoFromTLS`).
fn without_password(member: &MemberHost) -> Help {
    let endpoint = sh::quote(member.endpoint.as_deref().unwrap_or("URL"));
    help!(
        "If root's password is lost, set a new one with a certificate from the CA in the state:\n  \
         {}\n  etcdctl --endpoints={endpoint} --cacert=root/ca.crt --cert=root/tls.crt \
         --key=root/tls.key user passwd root",
        Quorate::CertIssue.with_all(["root", "-valid-for=1h"])
    )
}

/// The cluster is matched by its members, because one that bootstrapped again may have another ID.
pub(super) fn revision_decreased(view: &View<'_>) -> Vec<Problem> {
    let problem = |object| {
        // A member may lag, so only the highest revision among those that have a leader counts.
        let revisions = observed_members(view, object).into_iter().filter_map(|observed| {
            Some((observed.state.api.following()?.header.revision, &observed.member))
        });
        let (current, witness) = revisions.max_by_key(|(revision, _)| *revision)?;
        let recorded = u64::try_from(ClusterAttrs::of(object).revision()?).ok()?;
        if current >= recorded {
            return None;
        }
        let detail = format!(
            "etcd is at revision {current}, but the state has recorded revision {recorded}. \
             Its data was lost or replaced outside Quorate, and watches can miss changes."
        );
        let help = help!(
            "Check that the data disks are mounted. To continue from a snapshot with a higher \
             revision, run `{}`.",
            Quorate::Restore.with("FILE")
        );
        Some(Problem::new("The revision went backwards", detail, help).seen_by(witness))
    };
    view.recorded.iter().filter_map(problem).collect()
}

pub(super) fn member_never_started(observed: &Observation, status: &Status) -> Vec<Problem> {
    let problem = |member: &ListedMember| {
        let id = &member.id;
        let url = member.peer_url();
        let consequence = if member.is_learner {
            "No other learner can be added while it is listed."
        } else {
            "It counts toward quorum, so etcd tolerates one failure fewer."
        };
        let detail = format!("Member {id} at {url} is listed but has never started. {consequence}");
        let advice = match status.leader {
            Some(_) => Advice::NeverStarted(id.to_string()),
            None => Advice::NeverStartedWithoutQuorum,
        };
        Problem::new("Member was added but never started", detail, advice.help())
            .without_state(advice.without_state())
    };
    let listed = observed.state.api.list.iter().flat_map(|list| &list.members);
    // An initial member has its name from the beginning, and may since have left the configuration.
    let unconfigured = listed.filter(|member| !observed.member.peers.contains(&member.name));
    unconfigured.filter(|member| member.client_urls.is_empty()).map(problem).collect()
}

/// Any member may report it, because those that already run etcd 3.5 cannot.
pub(super) fn downgrade_enabled(view: &View<'_>) -> Vec<Problem> {
    view.each_cluster(|_, Status { header, .. }| {
        let statuses =
            view.observations.iter().filter_map(|observed| observed.state.api.following());
        let statuses = statuses.filter(|status| status.header.cluster_id == header.cluster_id);
        // The mode ends by itself soon after the last member runs the target version.
        let runs_newer_than_target =
            |status: &&Status| status.downgrade().and_then(minor_of) < minor_of(&status.version);
        let target = statuses.filter(runs_newer_than_target).find_map(Status::downgrade)?;
        let detail = format!("etcd is being downgraded to {target}, so no member can join.");
        let help = help!(
            "Run `{}`. It finishes the downgrade if that version is configured, and cancels it \
             otherwise. Members in `keep_existing_config` hold it up.",
            Quorate::Apply
        );
        let by_hand = "Restart the remaining members on that version, one at a time. If none runs \
                       it yet, you can run `etcdctl downgrade cancel` instead.";
        Some(Problem::new("Downgrade in progress", detail, help).without_state(by_hand))
    })
}

pub(super) fn snapshots_failing(view: &View<'_>) -> Vec<Problem> {
    let hosts = view.clusters.iter().flat_map(|cluster| &cluster.snapshots);
    hosts.filter_map(|host| Some(host.finding.clone()?.into())).collect()
}

/// The days without a proven restore that are reported. A weekly job may miss one run.
const UNPROVEN_DAYS: i64 = 15;

pub(super) fn restore_unproven(view: &View<'_>) -> Vec<Problem> {
    let problem = |cluster: &ClusterStatus| {
        let scheduled_since = cluster.snapshots.iter().filter_map(|host| host.since).min();
        let last_proof = cluster.proven_restore.map(|(time, _)| time);
        let unproven_since = last_proof.or(scheduled_since).unwrap_or(view.now);
        let days = view.now.saturating_sub(unproven_since) / DAY;
        let detail = if cluster.has_failed_restore {
            "The last test of a backup failed.".to_owned()
        } else if days >= UNPROVEN_DAYS {
            format!("No backup has been proven to restore for {days} days.")
        } else {
            return None;
        };
        Some(Problem::new(
            "Backups are not proven",
            detail,
            help!("Run `{}`.", Quorate::SnapshotVerify.with("latest")),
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
        let help = help!(
            "Keep clients away from these members. Start the restored members, then run `{}` to \
             join these members to the restored cluster.",
            Quorate::Restore
        );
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
            "etcd cluster {id} responds, but the state records {}. The state is outdated, or someone \
             has restored or bootstrapped a member by hand. No member will be started, added or \
             removed.",
            recorded_id(witness)
        );
        let help = help!(
            "Use the newest state. If this is the newest and the cluster has the right data, run \
             `{}` and `{}`. If it has the wrong data, stop its members, and run `{}`.",
            Quorate::SnapshotSave.with("FILE"),
            Quorate::Restore.with("FILE"),
            Quorate::Plan
        );
        let problem = Problem::new("etcd cluster is not the one in the state", detail, help);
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
    let (id, other_id) = clusters_sharing_a_url(clusters)?;
    let detail = format!(
        "Clusters {id} and {other_id} list the same client URLs. Clients may be writing to both."
    );
    let help = help!(
        "Run `{}` to see each cluster's revision and, once you approve, reunite the members. No \
         other command changes them until then.",
        Quorate::Restore
    );
    Some(Problem::new("Split brain detected", detail, help))
}

fn clusters_sharing_a_url(clusters: &[ClusterStatus]) -> Option<(&ClusterId, &ClusterId)> {
    let mut earlier: Vec<(&ClusterId, BTreeSet<&String>)> = Vec::new();
    for cluster in clusters {
        // The members whose cluster is unknown are not a second cluster.
        let Some(id) = &cluster.id else { continue };
        let urls = cluster.members.iter().map(|member| &member.client_url);
        let urls: BTreeSet<&String> = urls.filter(|url| !url.is_empty()).collect();
        for (other_id, other_urls) in &earlier {
            if !urls.is_disjoint(other_urls) {
                return Some((id, *other_id));
            }
        }
        earlier.push((id, urls));
    }
    None
}

/// Reports the configured members that the cluster does not list.
pub(super) fn missing_members(cluster: &ClusterStatus, hosts: &[MemberHost]) -> Vec<Problem> {
    // A member has no name before its first start, so it could be any configured member.
    let has_unnamed = cluster.members.iter().any(|member| member.name.is_empty());
    if has_unnamed {
        return Vec::new();
    }
    let Some(id) = &cluster.id else { return Vec::new() };
    let member_hosts =
        hosts.iter().filter(|host| cluster.members.iter().any(|member| member.runs_on(host)));
    // Another cluster on a member's host is not expected to list the configured members.
    let member_hosts = member_hosts
        .filter(|host| matches!(host.standing(id), Standing::Current | Standing::Unknown));
    // A renamed member that keeps its existing configuration could also be any of them.
    if member_hosts.clone().any(|host| !host.is_learner && !host.peers.contains(&host.name)) {
        return Vec::new();
    }
    // The record of a member that the last apply skipped may still name a removed peer.
    let configured = member_hosts
        .map(|host| host.peers.clone())
        .reduce(|common, peers| &common & &peers)
        .unwrap_or_default();
    let finding = |name: &String| {
        let detail = format!("{name} is configured, but it is not a member of cluster {id}.");
        let help =
            help!("Run `{}` to see how it is added, or remove it from `members`.", Quorate::Plan);
        Problem::new("Member is missing", detail, help).of(name)
    };
    let is_missing = |name: &&String| cluster.members.iter().all(|member| member.name != **name);
    configured.iter().filter(is_missing).map(finding).collect()
}
