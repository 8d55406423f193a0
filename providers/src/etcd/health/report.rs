//! Runs all queries and checks of `quorate status`.

use std::time::Duration;

use quorate_engine::diag::Diagnostic;
use quorate_engine::observe::join_all;
use quorate_engine::quorum::RestoreRecord;
use quorate_engine::value::Value;
use quorate_engine::world::{Look, WorldError};

use super::deadline::WithDeadline;
use super::diagnosis::diagnose;
use super::hashkv::compare_data;
use super::recommendations;
use super::status::{ClusterStatus, Finding, MemberHost, clusters, detect_members, split_brain};
use crate::etcd::api::{Call, Denial};
use crate::etcd::backup::list::SnapshotLocation;
use crate::etcd::resource::cluster::{Cluster, revision_warning};
use crate::etcd::runner::bootstrap_guard;

/// What to report on.
#[derive(Default)]
pub struct Request {
    /// The hosts to query.
    pub hosts: Vec<MemberHost>,
    /// The `etcd_cluster` objects in the state.
    pub recorded: Vec<Value>,
    /// The state's records of the last restores.
    pub restores: Vec<RestoreRecord>,
    /// The period to measure metrics over. By default, they cover each member's uptime.
    pub period: Option<Duration>,
    /// True to compare the hashes of the members' data.
    pub hashkv: bool,
    /// The current Unix time.
    pub now: i64,
}

/// The status of all clusters.
#[derive(Debug)]
pub struct Report {
    /// The clusters found on the hosts.
    pub clusters: Vec<ClusterStatus>,
    /// The errors of the unreachable hosts.
    pub failed: Vec<WorldError>,
    /// The findings, most severe first.
    pub findings: Vec<Finding>,
    /// What the clusters lack for production use. This does not affect the exit status.
    pub recommendations: Vec<Finding>,
}

/// Queries the hosts and their members, and evaluates the responses.
pub async fn report(patient: &dyn Look, request: Request) -> Report {
    let look = &WithDeadline::new(patient);
    let hosts = detect_members(look, request.hosts).await;
    let ((mut clusters, failed), denied, unguarded) = tokio::join!(
        clusters(look, hosts.clone()),
        missing_permissions(look, &hosts),
        join_all(hosts.iter().map(|host| no_bootstrap_guard(look, host))),
    );
    for location in request.recorded.iter().filter_map(SnapshotLocation::of) {
        let id = Some(&location.cluster_id);
        if let Some(cluster) = clusters.iter_mut().find(|cluster| cluster.id.as_ref() == id) {
            cluster.snapshots = location.look(look).await.into_iter().flatten().collect();
        }
    }
    let mut findings = Vec::from_iter(split_brain(&clusters).into_iter().chain(denied));
    for cluster in &clusters {
        findings.extend(missing_members(cluster, &hosts));
        findings.extend(cluster.findings());
        findings.extend(request.recorded.iter().find_map(|of| lower_revision(cluster, of)));
        findings.extend(request.restores.iter().find_map(|of| superseded(cluster, &hosts, of)));
    }
    if request.hashkv {
        // Hashing a large database takes minutes.
        findings.extend(compare_data(patient, &hosts, &clusters).await);
    }
    findings.extend(diagnose(look, &hosts, &clusters, request.now, request.period).await);
    findings.extend(unguarded.into_iter().flatten());
    let recommended = |cluster| recommendations::of(cluster, &hosts, &request.recorded);
    let recommendations = clusters.iter().flat_map(recommended).collect();
    Report { clusters, failed, findings, recommendations }
}

/// Reports the users that lack the role `root`. Each host may have its own client certificate.
async fn missing_permissions(look: &dyn Look, hosts: &[MemberHost]) -> Option<Finding> {
    let ask = async |own: &MemberHost| {
        let url = own.endpoint.as_ref()?;
        // A learner serves only its status, which some releases deny too.
        let asks =
            [Call::Permissions, Call::Status].map(|of| own.credentials.ask(&own.host, of, url));
        look.ask(&own.host, asks.map(|ask| ask.query).into()).await.ok()
    };
    let replies = join_all(hosts.iter().map(ask)).await;
    let diagnostic = Denial::finding(replies.iter().flatten().flatten())?;
    Some(Finding { name: "permissions_missing", member: None, diagnostic })
}

/// Reports a revision below the recorded one. The cluster is matched by its endpoints, because a
/// cluster that bootstrapped again may have another ID.
fn lower_revision(cluster: &ClusterStatus, recorded: &Value) -> Option<Finding> {
    let endpoints = Cluster::of(recorded).endpoints()?;
    let own = cluster.members.iter().filter(|member| endpoints.contains(&member.client_url));
    let now = own.filter(|member| member.is_healthy).map(|member| member.revision).max()?;
    let diagnostic = revision_warning(recorded, now)?;
    Some(Finding { name: "revision_decreased", member: None, diagnostic })
}

/// Reports a cluster that only members which a restore left out still serve.
fn superseded(
    cluster: &ClusterStatus,
    hosts: &[MemberHost],
    restore: &RestoreRecord,
) -> Option<Finding> {
    let id = cluster.id.as_deref().filter(|id| **id != *restore.cluster_id)?;
    let healthy = || cluster.members.iter().filter(|member| member.is_healthy);
    let serving = hosts.iter().filter(|host| healthy().any(|member| host.is_of(member)));
    let is_left_out = |of: &MemberHost| of.address.iter().any(|at| restore.excluded.contains(at));
    let is_superseded = serving.map(is_left_out).reduce(|all, one| all && one)?;
    let diagnostic = restore.superseded(id);
    is_superseded.then_some(Finding { name: "predates_restore", member: None, diagnostic })
}

/// Reports a member that never had a bootstrap guard, or whose drop-in was deleted or emptied.
async fn no_bootstrap_guard(look: &dyn Look, own: &MemberHost) -> Option<Finding> {
    if !own.lacks_bootstrap_guard {
        let replies = look.ask(&own.host, vec![own.guard_drop_in.clone()?]).await.ok()?;
        replies.first().filter(|reply| !bootstrap_guard::is_effective(reply))?;
    }
    let name = &own.name;
    let detail = format!("{name} could form a new, empty cluster if it starts without its data.");
    let help = "Run `quorate apply` to add the guard. A member in `keep_existing_config` has to be \
                removed from that list first.";
    let diagnostic = Diagnostic::warning("No bootstrap guard", detail).help(help);
    Some(Finding { name: "no_bootstrap_guard", member: Some(name.clone()), diagnostic })
}

/// Reports the configured members that the cluster does not list.
fn missing_members(cluster: &ClusterStatus, hosts: &[MemberHost]) -> Vec<Finding> {
    // A member has no name before its first start, so it could be any configured member.
    let has_unnamed = cluster.members.iter().any(|member| member.name.is_empty());
    let Some(id) = cluster.id.as_ref().filter(|_| !has_unnamed) else { return Vec::new() };
    let own = hosts.iter().filter(|host| cluster.members.iter().any(|member| host.is_of(member)));
    // The record of a member that the last apply skipped may still name a removed peer.
    let configured = own.map(|host| host.peers.clone()).reduce(|a, b| &a & &b).unwrap_or_default();
    let finding = |name: &String| {
        let detail = format!("{name} is configured, but it is not a member of cluster {id}.");
        let help = "Run `quorate plan` to see how it is added, or remove it from `members`.";
        let diagnostic = Diagnostic::finding("Member is missing", detail).help(help);
        Finding { name: "member_missing", member: Some(name.clone()), diagnostic }
    };
    let is_missing = |name: &&String| cluster.members.iter().all(|member| member.name != **name);
    configured.iter().filter(is_missing).map(finding).collect()
}
