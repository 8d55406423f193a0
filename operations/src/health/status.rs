//! Collects the status of clusters and their members for `quorate status`.
//!
//! Each host reports its certificates and the local member list, and then queries every listed
//! member. The view of the host that sees the most healthy members is reported.
//!
//! Members are matched as in a plan, but the queries are separate: this report needs other facts,
//! such as database sizes, alarms and free space.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::addr::ModuleInstance;
use quorate_engine::quorum::lineage::Standing;
use quorate_engine::quorum::{
    ClusterId, ListEntry, MemberId, MemberIdentity, majority, match_members,
};
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look, Query, Reply, WantContent, WorldError, join_all};
use quorate_providers::advice::Advice;
use quorate_providers::etcd::activity;
use quorate_providers::etcd::resource::cluster::has_member;
use quorate_providers::etcd::spec::flags::POD_NAME;
use quorate_providers::etcd::spec::listeners::Listener;
use quorate_providers::etcd::topology::exchange::{ask_one, in_one_round_trip};
use quorate_providers::etcd::topology::member_host::{HEARTBEAT, heartbeat, metrics_query};
use quorate_providers::etcd::topology::observation::{Observation, observe};
use quorate_providers::etcd::topology::probe;
use quorate_providers::etcd::topology::startup::{self, Prevents};
use quorate_providers::etcd_api::alarm::Alarm;
use quorate_providers::etcd_api::metrics::Metrics;
use quorate_providers::etcd_api::{self, Call, ListedMember, MemberList, NO_LEADER, Response};
use quorate_providers::kube_formats::kubelet::MANIFESTS_DIR;
use quorate_providers::kubelet::failure_log::{self, Quote};
use quorate_providers::units::size;

use crate::adopt::addresses::usable_host;
use crate::adopt::process::{self, Supervisor};
use crate::backup::list::HostSnapshots;
use crate::backup::snapshot_file::is_complete;

pub use quorate_providers::etcd::topology::member_host::MemberHost;
pub use quorate_providers::etcd::topology::observation::Expiry;

/// A cluster as seen from one of its members.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterStatus {
    /// The cluster ID in hex, or `None` for the group of members whose cluster is unknown.
    pub id: Option<ClusterId>,
    /// The host from which the members were queried. Empty if there is none.
    pub seen_from: String,
    /// The members, sorted by name.
    pub members: Vec<MemberStatus>,
    /// The scheduled snapshots on the cluster's hosts, if any.
    pub snapshots: Vec<HostSnapshots>,
    /// The Unix time of the last proven restore, and the seconds that it took.
    pub proven_restore: Option<(i64, i64)>,
    /// True if the last attempt to prove a restore has failed.
    pub has_failed_restore: bool,
    /// True if the cluster was found without a state, which most commands need.
    pub lacks_state: bool,
}

/// The status of a member.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MemberStatus {
    /// The member ID in hex. Empty if neither the member nor its peers are reachable.
    pub id: MemberId,
    /// The member's name. Empty until its first start.
    pub name: String,
    /// The member's client URL.
    pub client_url: String,
    /// The member's host and data directory, if it is one of the queried members.
    pub location: Option<(Host, String)>,
    /// True for a voting member, false for a learner.
    pub votes: bool,
    /// True if the member is the leader.
    pub is_leader: bool,
    /// True if the member serves linearizable reads, or is a learner that has a leader.
    pub is_healthy: bool,
    /// The etcd version, such as `3.5.16`. Empty if the member is unreachable.
    pub version: String,
    /// The size of the database on disk, in bytes.
    pub db_size: u64,
    /// The size of the database that is in use, in bytes.
    pub db_size_in_use: u64,
    /// The revision of the key-value store. 0 if the member is unreachable.
    pub revision: u64,
    /// The revision of the last compaction, if the member's metrics are available.
    pub compact_revision: Option<u64>,
    /// The space quota in bytes, if the member's metrics are available.
    pub quota: Option<u64>,
    /// The Unix time at which the member started, if its metrics are available.
    pub started: Option<i64>,
    /// The cluster alarms that the member reports.
    pub alarms: BTreeSet<Alarm>,
    /// Why the member is unreachable or unhealthy.
    pub error: Option<String>,
    /// True if the member's host shows that its data is gone, so that it cannot just be started.
    pub has_lost_data: bool,
    /// The last log message of a member that has exited, and the remediation if one is known.
    pub exit_log: Option<(Quote, Option<Advice>)>,
    /// True if the member runs, but its host could not start it again. Only a report sets this.
    pub cannot_restart: bool,
    /// The certificates on the member's host, if the host was queried.
    pub certificates: Vec<Expiry>,
}

impl ClusterStatus {
    /// Returns the number of voting members.
    pub fn voters(&self) -> usize {
        self.members.iter().filter(|member| member.votes).count()
    }

    /// Returns the number of healthy voting members.
    pub fn healthy(&self) -> usize {
        self.members.iter().filter(|member| member.votes && member.is_healthy).count()
    }

    /// Returns the unreachable voting members. A member that merely has no leader is not down.
    pub fn down(&self) -> Vec<&str> {
        let down = self.members.iter().filter(|member| member.votes && member.version.is_empty());
        down.filter(|member| !member.is_healthy).map(MemberStatus::label).collect()
    }

    /// Returns the members that are [down](Self::down), but may still have their data.
    pub fn down_with_data(&self) -> Vec<&str> {
        let mut down = self.down();
        for member in self.members.iter().filter(|member| member.has_lost_data) {
            down.retain(|label| *label != member.label());
        }
        down
    }

    /// Returns the voting members that run, but could not start again.
    pub fn cannot_restart(&self) -> Vec<&str> {
        let members = self.members.iter().filter(|member| member.votes && member.cannot_restart);
        members.map(|member| &*member.name).collect()
    }

    /// Returns how many failures the cluster would tolerate after a reboot of all its hosts, or
    /// `None` if it would have no quorum.
    pub fn fault_tolerance_after_reboot(&self) -> Option<usize> {
        let healthy = self.members.iter().filter(|member| member.votes && member.is_healthy);
        let returning = healthy.filter(|member| !member.cannot_restart).count();
        returning.checked_sub(majority(self.voters()))
    }

    /// Returns true if any member has a certificate that is expired at the Unix time `now`.
    pub fn has_expired(&self, now: i64) -> bool {
        let mut certificates = self.members.iter().flat_map(|member| &member.certificates);
        certificates.any(|certificate| certificate.not_after < now)
    }

    /// Returns the alarms that any member reports.
    pub fn alarms(&self) -> BTreeSet<Alarm> {
        self.members.iter().flat_map(|member| member.alarms.iter().copied()).collect()
    }

    /// Returns the Unix time of the latest snapshot on any host.
    pub fn last_snapshot(&self) -> Option<i64> {
        let files = self.snapshots.iter().flat_map(|host| &host.files);
        let files = files.filter(|file| file.name.starts_with("etcd-"));
        files.filter(|file| is_complete(&file.head, file.size)).map(|file| file.modified).max()
    }

    /// Returns the Unix time of the latest snapshot in the bucket, according to the hosts.
    pub fn last_upload(&self) -> Option<i64> {
        self.snapshots.iter().filter_map(|host| host.uploaded).max()
    }

    /// Returns true if this is the current cluster of the members of an `etcd_cluster` object.
    pub(super) fn is_described_by(&self, object: &Value, hosts: &[MemberHost]) -> bool {
        let Some(id) = &self.id else { return false };
        let mut members = hosts.iter().filter(|host| has_member(object, host));
        members.any(|member| member.standing(id) == Standing::Current)
    }

    /// Returns the module of the cluster's members, if one of them is in the state.
    pub fn module<'h>(&self, hosts: &'h [MemberHost]) -> Option<&'h ModuleInstance> {
        let host =
            hosts.iter().find(|host| self.members.iter().any(|member| member.runs_on(host)))?;
        Some(&host.addr.as_ref()?.module)
    }

    /// Returns the host from which the members were queried.
    pub(crate) fn member_host<'v>(&self, member_hosts: &'v [MemberHost]) -> Option<&'v MemberHost> {
        member_hosts.iter().find(|member_host| member_host.host.to_string() == self.seen_from)
    }

    /// Scrapes all reachable members from one host. The result is keyed by member ID.
    pub(super) async fn scrape(
        &self,
        look: &dyn Look,
        member_hosts: &[MemberHost],
    ) -> BTreeMap<MemberId, Metrics> {
        let scrape = async |member: &MemberStatus| {
            let mut reply =
                member.ask_from(self.member_host(member_hosts)?, look, Call::Metrics).await;
            // With `--listen-client-http-urls`, the client URL serves only gRPC.
            if !matches!(reply, Some(Reply::Http { .. })) {
                let member_host =
                    member_hosts.iter().find(|member_host| member.runs_on(member_host))?;
                reply = look
                    .ask(&member_host.host, vec![member_host.metrics.clone()?])
                    .await
                    .ok()?
                    .pop();
            }
            Some((member.id.clone(), Metrics::read(reply.as_ref())?))
        };
        let responding = self.members.iter().filter(|member| !member.version.is_empty());
        join_all(responding.map(scrape)).await.into_iter().flatten().collect()
    }

    /// Returns how many more failures the cluster tolerates, or `None` if it has no quorum.
    pub fn fault_tolerance(&self) -> Option<usize> {
        self.healthy().checked_sub(majority(self.voters()))
    }
}

impl MemberStatus {
    /// Returns true if this is the member's host.
    pub(crate) fn runs_on(&self, host: &MemberHost) -> bool {
        self.location == Some(host.location())
    }

    /// Queries the member from a host.
    pub(crate) async fn ask_from(
        &self,
        from: &MemberHost,
        look: &dyn Look,
        call: Call,
    ) -> Option<Reply> {
        let ask = from.credentials.ask(&from.host, call, &self.client_url);
        look.ask(&from.host, vec![ask.query]).await.ok()?.into_iter().next()
    }

    /// Returns the member's name, or its ID if it has never started.
    pub fn label(&self) -> &str {
        if self.name.is_empty() { &self.id } else { &self.name }
    }

    /// Returns the address or DNS name in the member's client URL, if it is safe to pass to ssh.
    pub fn address(&self) -> Option<&str> {
        usable_host(&self.client_url)
    }

    fn add_metrics(&mut self, metrics: &Metrics) {
        let positive = |name| metrics.value(name).filter(|value| *value > 0.0);
        let compacted = metrics.value("etcd_debugging_mvcc_compact_revision");
        self.compact_revision = compacted.map(|revision| revision as u64);
        self.quota = positive("etcd_server_quota_backend_bytes").map(|bytes| bytes as u64);
        self.started = positive("process_start_time_seconds").map(|time| time as i64);
    }
}

/// Fills in the settings from the running etcd process, if only the host is known.
async fn with_running_settings(member: MemberHost, look: &dyn Look) -> MemberHost {
    if member.endpoint.is_some() {
        return member;
    }
    // Ignore errors: an unreachable host is queried again later and reported then.
    let Ok(Some(process)) = process::running(look, &member.host).await else {
        return with_log_of_unit(member, look).await;
    };
    let flag = |name: &str| process.flag(name).map(str::to_owned);
    let start_needs = match &process.supervisor {
        Supervisor::Unit(unit) => startup::needs_of_unit(unit, Prevents::AnyStart),
        Supervisor::Kubelet => {
            startup::needs_of_pod(&format!("{MANIFESTS_DIR}/{POD_NAME}.yaml"), POD_NAME)
        }
        Supervisor::Unknown => Vec::new(),
    };
    MemberHost {
        start_needs,
        metrics: metrics_query(&member.host, &process.credentials(), flag),
        name: process.flag("name").map_or(member.name, str::to_owned),
        identity: MemberIdentity {
            existing_url: process.flag("initial-advertise-peer-urls").map(Into::into),
            ..MemberIdentity::default()
        },
        endpoint: process.client_url().map(str::to_owned),
        credentials: process.credentials(),
        peer_credentials: probe::peer_credentials_in(process.flags.clone()),
        initial_cluster: flag("initial-cluster").unwrap_or_default(),
        detected_listeners: Listener::all(&process.flags),
        heartbeat: heartbeat(process.flag(HEARTBEAT)),
        data_dir: process.flag("data-dir").map_or(member.data_dir, str::to_owned),
        certificates: process.certificates(),
        log: match process.supervisor {
            Supervisor::Unit(unit) => Query::Log { unit, pod: None, within: None },
            Supervisor::Kubelet | Supervisor::Unknown => member.log,
        },
        ..member
    }
}

/// Reads the log of `etcd.service` instead of the static pod's, if the host has that unit.
async fn with_log_of_unit(member: MemberHost, look: &dyn Look) -> MemberHost {
    let unit = "etcd.service".to_owned();
    match ask_one(look, &member.host, Query::Unit { name: unit.clone() }).await {
        Ok(Reply::Unit(_)) => {
            let log = Query::Log { unit, pod: None, within: None };
            MemberHost { log, is_idle_unit: true, ..member }
        }
        _ => member,
    }
}

/// Detects the members that run on hosts that are not in the state.
pub async fn detect_members(look: &dyn Look, member_hosts: Vec<MemberHost>) -> Vec<MemberHost> {
    join_all(member_hosts.into_iter().map(|member_host| with_running_settings(member_host, look)))
        .await
}

/// Returns false if a host of [`detect_members`] has no process, unit, manifest or data of etcd.
pub(super) async fn may_have_member(look: &dyn Look, member: &MemberHost) -> bool {
    if member.endpoint.is_some() || member.is_idle_unit {
        return true;
    }
    let manifest = format!("{MANIFESTS_DIR}/{POD_NAME}.yaml");
    let traces = vec![
        Query::File { path: manifest, content: WantContent::Never },
        Query::Directory { path: format!("{}/member", member.data_dir) },
    ];
    !matches!(look.ask(&member.host, traces).await.as_deref(), Ok([Reply::Absent, Reply::Absent]))
}

/// The result of the first query to a host.
struct HostReport {
    observed: Observation,
    /// The listed members as seen from this host.
    members: Vec<MemberStatus>,
    exit_log: Option<(Quote, Option<Advice>)>,
    /// The bytes of a snapshot that the member has received so far.
    received: Option<u64>,
}

impl HostReport {
    /// Describes a member that is receiving a snapshot, during which it answers no requests.
    fn receiving(&self) -> Option<String> {
        self.received.map(|bytes| format!("is receiving a snapshot ({} so far)", size(bytes)))
    }

    /// Returns why the member does not respond, if its host shows the cause.
    fn cause(&self) -> Option<String> {
        self.receiving().or_else(|| self.observed.why_down().map(str::to_owned))
    }

    /// Returns why the member does not respond.
    fn error(&self) -> Option<String> {
        // The query would blame a missing file of kubeadm's, which this member never had.
        if self.observed.member.is_idle_unit {
            return Some("has etcd.service, but no running etcd was found".to_owned());
        }
        self.cause().or_else(|| self.observed.state.api.list.clone().err())
    }

    /// Returns the member's status from its host and the state alone.
    fn fallback_status(&self) -> MemberStatus {
        MemberStatus {
            name: self.observed.member.name.clone(),
            client_url: self.observed.member.endpoint.clone().unwrap_or_default(),
            location: Some(self.observed.member.location()),
            error: self.error(),
            has_lost_data: self.observed.has_lost_data(),
            certificates: self.observed.certificates.clone(),
            exit_log: self.exit_log.clone(),
            ..MemberStatus::default()
        }
    }

    /// Returns the cluster that this host lists, with details from the other hosts' `reports`.
    fn cluster(
        &self,
        list: &MemberList,
        hosts: &[MemberHost],
        reports: &[HostReport],
    ) -> ClusterStatus {
        let mut members = self.members.clone();
        for (member, host) in members.iter_mut().zip(hosts_of(list, hosts)) {
            member.location = host.map(MemberHost::location);
            let Some(report) =
                reports.iter().find(|report| member.runs_on(&report.observed.member))
            else {
                continue;
            };
            member.certificates.clone_from(&report.observed.certificates);
            // The member may have started between the query of its host and that of its peer.
            let has_responded = !member.version.is_empty();
            let cause = if has_responded { report.receiving() } else { report.cause() };
            member.error = cause.or(member.error.take());
            member.has_lost_data = !has_responded && report.observed.has_lost_data();
            member.exit_log.clone_from(&report.exit_log);
        }
        members.sort_by(|left, right| left.name.cmp(&right.name));
        let id = Some(list.header.cluster_id.clone());
        let seen_from = self.observed.member.host.to_string();
        ClusterStatus { id, seen_from, members, ..ClusterStatus::default() }
    }
}

/// Returns the host of each listed member.
fn hosts_of<'h>(list: &MemberList, hosts: &'h [MemberHost]) -> Vec<Option<&'h MemberHost>> {
    let cluster_id = &list.header.cluster_id;
    let entries: Vec<ListEntry<'_>> = list.members.iter().map(Into::into).collect();
    let candidates: Vec<_> =
        hosts.iter().filter(|host| host.identity.is_in(cluster_id, &entries)).collect();
    let owners = match_members(candidates.iter().map(|host| &host.identity), cluster_id, &entries);
    owners.into_iter().map(|owner| owner.map(|index| candidates[index])).collect()
}

/// Queries all hosts, then all members of every cluster found on them.
///
/// The second list holds the errors for unreachable hosts.
pub async fn clusters(
    look: &dyn Look,
    member_hosts: Vec<MemberHost>,
) -> (Vec<ClusterStatus>, Vec<WorldError>) {
    let (clusters, _, failed) = survey(look, member_hosts).await;
    (clusters, failed)
}

/// Like [`clusters`], but also returns what each reachable host reports about its own member.
pub(super) async fn survey(
    look: &dyn Look,
    mut member_hosts: Vec<MemberHost>,
) -> (Vec<ClusterStatus>, Vec<Observation>, Vec<WorldError>) {
    let mut reports = Vec::new();
    let mut failed = Vec::new();
    for result in join_all(member_hosts.iter_mut().map(|host| query_host(look, host))).await {
        match result {
            Ok(report) => reports.push(report),
            Err(error) => failed.push(error),
        }
    }
    let mut clusters: BTreeMap<ClusterId, ClusterStatus> = BTreeMap::new();
    // A firewall or a partition can hide members from one host, so use the host that sees the most.
    let mut witnesses: Vec<&HostReport> = reports.iter().collect();
    witnesses.sort_by_key(|report| {
        Reverse(report.members.iter().filter(|member| member.is_healthy).count())
    });
    for report in witnesses {
        let Ok(list) = &report.observed.state.api.list else { continue };
        let id = &list.header.cluster_id;
        clusters.entry(id.clone()).or_insert_with(|| report.cluster(list, &member_hosts, &reports));
    }
    for cluster in clusters.values_mut() {
        let metrics = cluster.scrape(look, &member_hosts).await;
        for member in &mut cluster.members {
            if let Some(metrics) = metrics.get(&member.id) {
                member.add_metrics(metrics);
            }
        }
    }
    // An unreachable member still appears in the member list of its reachable peers.
    let is_listed = |member: &MemberStatus| {
        let mut listed = clusters.values().flat_map(|cluster| &cluster.members);
        listed.any(|listed| listed.location == member.location)
    };
    let unreachable = reports
        .iter()
        .filter(|report| report.observed.state.api.list.is_err())
        .map(HostReport::fallback_status);
    let members: Vec<MemberStatus> = unreachable.filter(|member| !is_listed(member)).collect();
    let mut clusters: Vec<ClusterStatus> = clusters.into_values().collect();
    // The remaining members form a group without an ID, because their cluster is unknown.
    if !members.is_empty() {
        clusters.push(ClusterStatus { members, ..ClusterStatus::default() });
    }
    let observations = reports.into_iter().map(|report| report.observed).collect();
    (clusters, observations, failed)
}

/// Queries one host. A host that is not in the state gets the identity that it reports.
async fn query_host(
    look: &dyn Look,
    member_host: &mut MemberHost,
) -> Result<HostReport, WorldError> {
    let observed = observe(look, member_host).await?;
    let Ok(list) = &observed.state.api.list else { return query_silent(look, observed).await };
    if member_host.peers.is_empty() {
        member_host.identity.id = Some(list.header.ids());
    }
    // Every host queries the members independently, so an unreachable host delays no others.
    let members = query_members(look, member_host, list).await?;
    Ok(HostReport { observed, members, exit_log: None, received: None })
}

/// Finds out whether a member that does not respond has exited, or is receiving a snapshot.
async fn query_silent(look: &dyn Look, observed: Observation) -> Result<HostReport, WorldError> {
    let MemberHost { host, data_dir, log, .. } = &observed.member;
    let replies =
        in_one_round_trip(look, host, |ask| (ask(activity::usage(data_dir)), ask(log.clone())));
    let (received, exit_log) = match replies.await? {
        (Reply::Usage(usage), _) => (usage.open.map(|(_, size)| size), None),
        (_, logged) => (None, failure_log::last_fatal_message(log, &logged)),
    };
    Ok(HostReport { observed, members: Vec::new(), exit_log, received })
}

/// Queries every member of a cluster from one host.
async fn query_members(
    look: &dyn Look,
    MemberHost { host, credentials, .. }: &MemberHost,
    list: &MemberList,
) -> Result<Vec<MemberStatus>, WorldError> {
    let members = in_one_round_trip(look, host, |ask| {
        let mut members = Vec::new();
        for listed in &list.members {
            let response = Response::of(|call| match listed.client_urls.first() {
                Some(url) => ask(credentials.ask(host, call, url).query),
                // The member has never started.
                None => Reply::Absent,
            });
            members.push(member(listed, &list.header.cluster_id, response));
        }
        members
    });
    let mut members = members.await?;
    // A learner never campaigns, so it keeps reporting its last leader after quorum is lost.
    if !members.iter().any(|member| member.votes && member.is_healthy) {
        for learner in members.iter_mut().filter(|member| member.is_healthy) {
            learner.is_healthy = false;
            learner.error = Some(NO_LEADER.to_owned());
        }
    }
    Ok(members)
}

fn member(listed: &ListedMember, cluster: &ClusterId, response: Response) -> MemberStatus {
    let from_list = MemberStatus {
        id: listed.id.clone(),
        name: listed.name.clone(),
        client_url: listed.client_url().to_owned(),
        votes: !listed.is_learner,
        ..MemberStatus::default()
    };
    let health = response.health();
    let status = match response.status {
        Err(_) if listed.name.is_empty() => {
            return MemberStatus { error: Some("has not started yet".to_owned()), ..from_list };
        }
        Err(why) => {
            // Some releases deny status requests. That must not be mistaken for a loss of quorum.
            let is_denied = etcd_api::Denial::of(&response.status_reply).is_some();
            let is_healthy = is_denied && etcd_api::health(Some(&response.read_reply)).is_ok();
            return MemberStatus { error: Some(why), is_healthy, ..from_list };
        }
        Ok(status) if status.header.cluster_id != *cluster => {
            let error = format!("now belongs to cluster {}", status.header.cluster_id);
            return MemberStatus { error: Some(error), ..from_list };
        }
        Ok(status) => status,
    };
    MemberStatus {
        is_leader: status.leader.as_ref() == Some(&status.header.member_id),
        is_healthy: health.is_ok(),
        revision: status.header.revision,
        db_size: status.db_size,
        db_size_in_use: status.db_size_in_use,
        alarms: status.alarms(),
        error: health.err(),
        version: status.version,
        ..from_list
    }
}
