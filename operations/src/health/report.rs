//! Builds the view of the clusters for `status` and for a plan, and runs the checks on it.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::IssuedCertificate;
use quorate_engine::provider::host_checks::{
    Checks, ClusterObject, EarlierData, Inspection, Proposed, StoredObjects,
};
use quorate_engine::quorum::lineage::Standing;
use quorate_engine::state::BackupTest;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look, Step, WorldError, join_all};
use quorate_providers::etcd::resource::cluster::{ClusterAttrs, has_member};
use quorate_providers::etcd::topology::former_member::returned;
use quorate_providers::etcd::topology::observation::{Expiry, Observation};
use quorate_providers::kubeadm::recovery::ObservedControlPlane;
use quorate_providers::kubeadm::status::Kubernetes;

use super::checks::{CHECKS, Finding, Severity};
use super::deadline::WithDeadline;
use super::diagnosis::{Clocks, measure};
use super::hashkv::{Hashes, stopped};
use super::status::{ClusterStatus, MemberHost, detect_members, may_have_member, survey};
use super::view::View;
use super::{evidence, peer_links, process_checks, quorum, start_checks};
use crate::backup::list::SnapshotLocation;

/// What to report on.
#[derive(Default)]
pub struct Request {
    /// The hosts to query.
    pub hosts: Vec<MemberHost>,
    /// The `etcd_cluster` objects in the state.
    pub recorded: Vec<Value>,
    /// The `pki_certificate` objects in the state.
    pub certificates: Vec<Value>,
    /// The `pki_ca` objects in the state.
    pub authorities: Vec<Value>,
    /// The newest certificate of each client of `cert issue`.
    pub clients: Vec<IssuedCertificate>,
    /// The `kubeadm_cluster` objects in the state.
    pub control_planes: Vec<Value>,
    /// The Kubernetes clusters in the state.
    pub kubernetes: Vec<Kubernetes>,
    /// The members in the state's records of lost hosts.
    pub former_members: Vec<ClusterObject>,
    /// The tests of backups in the history of the state, oldest first.
    pub backup_tests: Vec<BackupTest>,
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
    /// The Kubernetes clusters, with what their nodes have reported.
    pub kubernetes: Vec<Kubernetes>,
    /// The errors of the unreachable hosts.
    pub failed: Vec<WorldError>,
    /// The findings, most severe first.
    pub findings: Vec<Finding>,
    /// What the clusters lack for production use. This does not affect the exit status.
    pub recommendations: Vec<Finding>,
}

/// Returns true if a backup test was one of this `etcd_cluster`, possibly before a restore.
fn is_test_of(test: &BackupTest, object: &Value, hosts: &[MemberHost]) -> bool {
    let mut members = hosts.iter().filter(|host| has_member(object, host));
    members.any(|member| {
        matches!(member.standing(&test.cluster_id), Standing::Current | Standing::Superseded)
    })
}

/// Queries the hosts and their members, and evaluates the responses.
pub async fn report(patient: &dyn Look, request: Request) -> Report {
    let look = &WithDeadline::new(patient);
    let Request { recorded, now, .. } = &request;
    let lacks_state = request.hosts.iter().any(|host| host.addr.is_none());
    let mut members = Vec::new();
    let mut kubernetes = request.kubernetes.clone();
    for member in detect_members(look, request.hosts.clone()).await {
        if lacks_state && let Some(cluster) = Kubernetes::detect(look, &member.host).await {
            kubernetes.push(cluster);
            // A worker, or a control plane node with external etcd, is not a member that is down.
            if !may_have_member(look, &member).await {
                continue;
            }
        }
        members.push(member);
    }
    let hosts = &with_snapshot_dirs(members, recorded);
    let ((mut clusters, mut observations, failed), returned) =
        tokio::join!(survey(look, hosts.clone()), returned(look, &request.former_members, hosts));
    for cluster in &mut clusters {
        cluster.lacks_state = lacks_state;
    }
    quorum::read_leaders(look, &mut observations).await;
    let evidence = evidence::collect(look, hosts, &observations, &clusters).await;
    let firewalls = peer_links::firewalls(look, &evidence).await;
    // The survey has read the log of the newest run, which may not have failed yet.
    for listed in clusters.iter_mut().flat_map(|cluster| &mut cluster.members) {
        if let Some(found) = evidence.iter().find(|found| listed.runs_on(&found.observed.member)) {
            listed.exit_log.clone_from(&found.exit_log);
        }
    }
    for object in recorded {
        let Some(location) = SnapshotLocation::of(object) else { continue };
        if location.cluster_id.is_none() {
            continue;
        }
        let Some(cluster) =
            clusters.iter_mut().find(|cluster| cluster.is_described_by(object, hosts))
        else {
            continue;
        };
        cluster.snapshots = location.look(look).await.into_iter().flatten().collect();
        let tests: Vec<&BackupTest> =
            request.backup_tests.iter().filter(|test| is_test_of(test, object, hosts)).collect();
        let last_proof = tests.iter().rev().find_map(|test| test.proof);
        cluster.proven_restore = last_proof.map(|proof| (proof.time, proof.seconds));
        cluster.has_failed_restore = tests.last().is_some_and(|last| last.proof.is_none());
    }
    // This takes a while on a host, so it must not run beside the reading of its clock.
    let unstartable = start_checks::find(look, &observations).await;
    start_checks::mark(&mut clusters, &unstartable);
    // Hashing a large database takes minutes, and reading the keys takes several round trips, so
    // both run without the deadline.
    let compared = clusters.iter().filter(|cluster| request.hashkv || stopped(cluster).is_some());
    let comparisons: Vec<_> = compared.map(|cluster| Hashes::of(patient, hosts, cluster)).collect();
    let hashes = join_all(comparisons).await.into_iter().flatten().collect();
    let keys = request.control_planes.iter();
    let (kubernetes, control_planes, metrics, clocks, mut api_servers) = tokio::join!(
        query_nodes(look, patient, kubernetes, &|_| true),
        join_all(keys.map(|object| ObservedControlPlane::read(patient, object, object.clone()))),
        measure(look, hosts, &clusters, *now, request.period),
        Clocks::read(look, hosts),
        super::certificates::of_api_servers(look, &request.certificates)
    );
    api_servers.retain(|(host, expiry)| {
        !is_reported_with_member(host, expiry.as_ref().ok(), hosts, &observations)
    });
    let kubernetes =
        join_all(kubernetes.into_iter().map(|cluster| cluster.query_for_status(patient))).await;
    let (outdated_nodes, unstartable_nodes) = tokio::join!(
        process_checks::find_outdated(patient, &kubernetes),
        process_checks::find_unstartable(patient, &kubernetes),
    );
    let view = View {
        hosts,
        observations: &observations,
        recorded,
        returned,
        kubernetes: &kubernetes,
        now: *now,
        lacks_state,
        clusters: &clusters,
        evidence,
        firewalls,
        metrics,
        api_servers,
        certificates: &request.certificates,
        authorities: &request.authorities,
        clients: &request.clients,
        control_planes,
        clocks,
        hashes,
        unstartable,
        outdated_nodes,
        unstartable_nodes,
    };
    let results = CHECKS.iter().flat_map(|check| check.findings(&view));
    let (recommendations, findings) =
        results.partition(|finding| finding.severity == Severity::Recommendation);
    Report { clusters, kubernetes, failed, findings, recommendations }
}

/// Queries only the nodes of Kubernetes clusters, and evaluates their responses at the Unix time
/// `now`.
pub async fn report_on_nodes(
    patient: &dyn Look,
    clusters: Vec<Kubernetes>,
    now: i64,
) -> (Vec<Kubernetes>, Vec<Finding>) {
    let clusters = query_nodes(&WithDeadline::new(patient), patient, clusters, &|_| true).await;
    let view = View { kubernetes: &clusters, now, ..View::default() };
    // The age of the table of releases, for one, says nothing about a node.
    let checks = CHECKS.iter().filter(|check| check.severity != Severity::Recommendation);
    let findings = checks.flat_map(|check| check.findings(&view)).collect();
    (clusters, findings)
}

async fn query_nodes(
    first: &dyn Look,
    patient: &dyn Look,
    clusters: Vec<Kubernetes>,
    is_selected: &(dyn Fn(&Host) -> bool + Sync),
) -> Vec<Kubernetes> {
    let mut queries = Vec::new();
    for cluster in clusters {
        queries.push(cluster.query(first, patient, is_selected));
    }
    join_all(queries).await
}

/// Returns true if the report on a member already covers an API server's certificate. `expiry` is
/// `None` if the certificate cannot be read.
fn is_reported_with_member(
    host: &Host,
    expiry: Option<&Expiry>,
    members: &[MemberHost],
    observations: &[Observation],
) -> bool {
    let Some(expiry) = expiry else { return members.iter().any(|member| member.host == *host) };
    observations
        .iter()
        .any(|observed| observed.member.host == *host && observed.certificates.contains(expiry))
}

fn with_snapshot_dirs(mut hosts: Vec<MemberHost>, recorded: &[Value]) -> Vec<MemberHost> {
    for host in &mut hosts {
        let cluster = recorded.iter().find(|cluster| has_member(cluster, host));
        host.snapshot_dir =
            cluster.and_then(|cluster| Some(ClusterAttrs::of(cluster).snapshots()?.directory));
    }
    hosts
}

/// Returns the members among `objects` that are not on directory hosts.
fn real_members(objects: &[ClusterObject], recorded: &[Value]) -> Vec<MemberHost> {
    let members = objects.iter().filter_map(MemberHost::recorded);
    with_snapshot_dirs(members.filter(|member| !member.is_on_directory_host).collect(), recorded)
}

/// The checks that every plan runs.
#[derive(Debug)]
pub struct PlanChecks;

#[async_trait::async_trait]
impl Checks for PlanChecks {
    async fn preflight(
        &self,
        look: &dyn Look,
        objects: &[Proposed<'_>],
        removals: &[&Step],
    ) -> Vec<Diagnostic> {
        super::preflight::of_plan(look, objects, removals).await
    }

    async fn check_new_nodes(&self, look: &dyn Look, objects: &[Proposed<'_>]) -> Vec<Diagnostic> {
        super::new_nodes::errors(look, objects).await
    }

    async fn check_restarts(&self, look: &dyn Look, objects: &[Proposed<'_>]) -> Vec<Diagnostic> {
        start_checks::of_plan(look, objects).await
    }

    async fn earlier_data(
        &self,
        look: &dyn Look,
        objects: &[Proposed<'_>],
    ) -> Vec<Result<EarlierData, (InstanceAddr, WorldError)>> {
        super::earlier_data::find(look, objects).await
    }

    async fn run(
        &self,
        look: &dyn Look,
        objects: &[ClusterObject],
        skipped: &[ClusterObject],
        former_members: &[ClusterObject],
        failed: &BTreeMap<Host, WorldError>,
        now: i64,
    ) -> Vec<(InstanceAddr, Diagnostic)> {
        let clusters = objects.iter().filter(|object| &*object.addr.block.kind == "etcd_cluster");
        let recorded: Vec<Value> = clusters.map(|cluster| cluster.attrs.clone()).collect();
        let mut hosts = real_members(objects, &recorded);
        let mut observations = quorum::observe_settled(look, &hosts, failed).await;
        let mut witnesses = real_members(skipped, &recorded);
        witnesses.retain(|member| quorum::is_in_doubt(member, &hosts, &observations));
        if !witnesses.is_empty() {
            hosts.extend(witnesses);
            observations = quorum::observe_settled(look, &hosts, failed).await;
        }
        let returned = returned(look, former_members, &[]).await;
        let view = View {
            hosts: &hosts,
            observations: &observations,
            recorded: &recorded,
            returned,
            now,
            ..View::default()
        };
        findings_of_plan(&view)
    }

    async fn control_planes(
        &self,
        look: &dyn Look,
        stored: &StoredObjects<'_>,
        is_reached: &(dyn for<'h> Fn(&'h Host) -> bool + Sync),
        now: i64,
    ) -> Inspection {
        let mut clusters = query_nodes(look, look, Kubernetes::among(stored), is_reached).await;
        clusters.retain(|cluster| cluster.nodes.iter().any(|node| node.report.is_ok()));
        let outdated_nodes = process_checks::find_outdated(look, &clusters).await;
        let view = View { kubernetes: &clusters, outdated_nodes, now, ..View::default() };
        Inspection {
            findings: findings_of_plan(&view),
            control_planes: clusters.iter().map(Kubernetes::condition).collect(),
        }
    }
}

fn findings_of_plan(view: &View<'_>) -> Vec<(InstanceAddr, Diagnostic)> {
    let checks = CHECKS.iter().filter(|check| check.in_plan);
    let findings = checks.flat_map(|check| check.findings(view));
    findings.filter_map(|finding| Some((finding.witness?, finding.diagnostic))).collect()
}
