//! Collects the status of clusters and their members for `quorate status`.
//!
//! Each host reports its certificates and the local member list, and then queries every listed
//! member. The first host's view is reported: it is what clients in that network see.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_engine::diag::Diagnostic;
use quorate_engine::observe::join_all;
use quorate_engine::quorum::{ListEntry, MemberId, MemberIdentity, host_address, match_members};
use quorate_engine::resource::Registry;
use quorate_engine::state::State;
use quorate_engine::value::{Text, Value};
use quorate_engine::world::{Host, Look, Query, Reply, WorldError};

use super::diagnosis::size;
use crate::advice::Advice;
use crate::attrs;
use crate::attrs::typed::Names;
use crate::etcd::adopt::process::{self, Supervisor, kubeadm_certificates};
use crate::etcd::api::alarm::Alarm;
use crate::etcd::api::metrics::Metrics;
use crate::etcd::api::{self, Call, Credentials, ListedMember, MemberList};
use crate::etcd::backup::list::HostSnapshots;
use crate::etcd::backup::save::Source;
use crate::etcd::backup::snapshot_file::is_complete;
use crate::etcd::runner::RunnerKind;
use crate::etcd::runner::systemd::Certificates;
use crate::etcd::spec::data_dir;
use crate::etcd::spec::flags::{POD_NAME, Ports, host_of, https};
use crate::etcd::spec::member::{self, Inputs};
use crate::etcd::topology::probe;
use crate::etcd::{activity, adopt, runner};
use crate::kube::release::{CERTIFICATES_DIR, DATA_DIR};
use crate::kubelet::failure_log;
use crate::tls::bundle;

const HEARTBEAT: &str = "heartbeat-interval";
const NO_LEADER: &str = "has no leader";

/// A host that runs a member, with the settings needed to query etcd from it.
#[derive(Clone, Debug)]
pub struct MemberHost {
    /// The host.
    pub host: Host,
    /// The member's name, or the host's name if the member is not in the state.
    pub(crate) name: String,
    /// What the state knows about the member's identity.
    identity: MemberIdentity,
    /// The names of all configured members of its cluster, as of the last apply.
    pub(crate) peers: BTreeSet<String>,
    /// The member's client URL, or `None` if it must be discovered on the host.
    pub(super) endpoint: Option<String>,
    pub(crate) credentials: Credentials,
    /// The query for the member's metrics, if it also serves them apart from its client URL.
    metrics: Option<Query>,
    /// The member's data directory.
    pub(crate) data_dir: String,
    /// The certificate files whose expiry is reported.
    certificates: Vec<String>,
    /// The query for the member's recent logs.
    log: Query,
    /// The heartbeat interval.
    pub(crate) heartbeat: Duration,
    /// True if the state shows that the member could bootstrap again after losing its data.
    pub(crate) lacks_bootstrap_guard: bool,
    /// The query for the drop-in that guards a member under systemd.
    pub(crate) guard_drop_in: Option<Query>,
    /// True if the member has auto-compaction, or is a static pod, which Kubernetes compacts.
    pub(super) expects_compaction: bool,
    /// The directory of the write-ahead log, if it is known.
    wal_dir: Option<String>,
    /// The address under which a restore records the host as left out.
    pub(super) address: Option<Text>,
}

/// A cluster as seen from one of its members.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterStatus {
    /// The cluster ID in hex, or `None` for the group of members whose cluster is unknown.
    pub id: Option<String>,
    /// The host from which the members were queried. Empty if there is none.
    pub seen_from: String,
    /// The members, sorted by name.
    pub members: Vec<MemberStatus>,
    /// The scheduled snapshots on the cluster's hosts, if any.
    pub snapshots: Vec<HostSnapshots>,
}

/// The status of a member.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MemberStatus {
    /// The member ID in hex. Empty if neither the member nor its peers are reachable.
    pub id: String,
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
    /// The last log message of a member that has exited, and the remediation if one is known.
    pub exit_log: Option<(String, Option<Advice>)>,
    /// The mount point of an unreachable member's data, if nothing is mounted there.
    pub missing_mount: Option<String>,
    /// The certificates on the member's host, if the host was queried.
    pub certificates: Vec<Expiry>,
}

/// The expiry of a certificate.
#[derive(Clone, Debug, PartialEq)]
pub struct Expiry {
    /// Path of the certificate.
    pub path: String,
    /// The last second of validity, as Unix time.
    pub not_after: i64,
}

/// A current or impending problem.
#[derive(Clone, Debug, PartialEq)]
pub struct Finding {
    /// A stable, machine-readable identifier.
    pub name: &'static str,
    /// The responsible member, if there is exactly one.
    pub member: Option<String>,
    /// The human-readable description.
    pub diagnostic: Diagnostic,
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
        down.filter(|member| !member.is_healthy).map(|member| &*member.name).collect()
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

    /// Returns the problems other than member health, each with its remediation.
    pub fn findings(&self) -> Vec<Finding> {
        let alarms = self.alarms().into_iter().map(|alarm| match alarm {
            Alarm::Corrupt => ("inconsistent_data", None, alarm.finding()),
            Alarm::NoSpace => ("nospace_alarm", None, alarm.finding()),
        });
        let exited = self.members.iter().filter_map(|member| {
            if let Some(path) = &member.missing_mount {
                let diagnostic = match member.is_healthy {
                    true => probe::on_bare_mount_point(&member.name, path),
                    false => missing_mount(&member.name, path),
                };
                return Some(("mount_missing", Some(member.name.clone()), diagnostic));
            }
            let (log_line, advice) = member.exit_log.as_ref()?;
            let diagnostic = probe::exited(&member.name, log_line, advice.as_ref());
            Some(("member_exited", Some(member.name.clone()), diagnostic))
        });
        let unsaved = self.snapshots.iter().filter_map(|kept| kept.finding.clone());
        let unsaved = unsaved.map(|diagnostic| ("snapshots_failing", None, diagnostic));
        let all = alarms.chain(exited).chain(unsaved);
        all.map(|(name, member, diagnostic)| Finding { name, member, diagnostic }).collect()
    }

    /// Returns the Unix time of the latest snapshot on any host.
    pub fn last_snapshot(&self) -> Option<i64> {
        let all = self.snapshots.iter().flat_map(|kept| &kept.files);
        all.filter(|file| is_complete(&file.head, file.size)).map(|file| file.modified).max()
    }

    /// Returns the Unix time of the latest snapshot in the bucket, according to the hosts.
    pub fn last_upload(&self) -> Option<i64> {
        self.snapshots.iter().filter_map(|kept| kept.uploaded).max()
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
    ) -> BTreeMap<String, Metrics> {
        let scrape = async |member: &MemberStatus| {
            let mut reply = self.member_host(member_hosts)?.ask(look, Call::Metrics, member).await;
            // With `--listen-client-http-urls`, the client URL serves only gRPC.
            if !matches!(reply, Some(Reply::Http { .. })) {
                let own = member_hosts.iter().find(|own| own.is_of(member))?;
                reply = look.ask(&own.host, vec![own.metrics.clone()?]).await.ok()?.pop();
            }
            Some((member.id.clone(), Metrics::read(reply.as_ref())?))
        };
        let up = self.members.iter().filter(|member| !member.version.is_empty());
        join_all(up.map(scrape)).await.into_iter().flatten().collect()
    }

    /// Returns how many more failures the cluster tolerates, or `None` if it has no quorum.
    pub fn fault_tolerance(&self) -> Option<usize> {
        self.healthy().checked_sub(self.voters() / 2 + 1)
    }
}

fn missing_mount(name: &str, path: &str) -> Diagnostic {
    let detail = format!("The data of {name} is on {path}, which is not mounted on its host.");
    let help = "Mount the file system, then run `quorate apply` to start the member. Do not replace \
                the member unless the disk is permanently lost.";
    Diagnostic::finding("Data mount is missing", detail).help(help)
}

/// Picks the member to take a snapshot from: a healthy one, preferably a follower. It is reached
/// from its own host, if that is known.
pub fn pick_snapshot_source(
    member_hosts: &[MemberHost],
    cluster: &ClusterStatus,
) -> Option<Source> {
    let healthy = cluster.members.iter().filter(|member| member.is_healthy && member.votes);
    let member = healthy.min_by_key(|member| member.is_leader)?;
    let own = member_hosts.iter().find(|member_host| member_host.is_of(member));
    Some(own.or_else(|| cluster.member_host(member_hosts))?.source(member))
}

impl MemberHost {
    /// Returns the hosts of all members in the state.
    pub fn all(state: &State, registry: &Registry) -> Vec<MemberHost> {
        let members = state.objects.iter().filter(|(addr, _)| registry.membership(addr).is_some());
        let hosts = members.filter_map(|(addr, stored)| {
            let mut host = MemberHost::of(&stored.value(addr, registry)?)?;
            host.identity.id.clone_from(&stored.member);
            Some(host)
        });
        hosts.collect()
    }

    /// Returns the host of a member object.
    pub fn of(member: &Value) -> Option<MemberHost> {
        let (host, runner) = (attrs::host(member).ok()?, runner::of(member));
        let flags = runner.known_flags(member).unwrap_or_default();
        let (credentials, flag) =
            (probe::credentials(member), |name: &str| flags.get(name).cloned());
        let guard_drop_in = runner::bootstrap_guard::ask(member, &host).map(|ask| ask.query);
        Some(MemberHost {
            metrics: metrics_query(&host, &credentials, flag),
            name: Inputs::of(member).name().unwrap_or_else(|| host.to_string()),
            host,
            identity: probe::identity(member),
            peers: attrs::text_map(member, Names::<Inputs>::cluster).into_keys().collect(),
            endpoint: probe::client_url(member),
            credentials,
            data_dir: member::data_dir(member).ok()?,
            certificates: match Certificates::read(member) {
                Ok(Certificates { ca_file, cert_file, peer_cert_file, peer_ca_file, .. }) => {
                    [ca_file, cert_file]
                        .into_iter()
                        .chain(peer_cert_file)
                        .chain(peer_ca_file)
                        .collect()
                }
                Err(_) => kubeadm_certificates(&Inputs::of(member).certificates_dir()?),
            },
            log: runner.log(member).ok()?,
            lacks_bootstrap_guard: !runner::has_bootstrap_guard(member),
            guard_drop_in,
            expects_compaction: matches!(runner.kind(), RunnerKind::Kubelet)
                || flags.get("auto-compaction-retention").is_some_and(|period| period != "0"),
            wal_dir: runner::wal_path(member).ok(),
            address: host_address(member),
            heartbeat: heartbeat(flags.get(HEARTBEAT).map(String::as_str)),
        })
    }

    /// Returns a host that is not in the state. Assumes kubeadm's layout until [`detect_members`].
    pub fn unknown(host: Host) -> MemberHost {
        let credentials = Credentials::healthcheck(CERTIFICATES_DIR);
        let (name, certificates) = (host.to_string(), kubeadm_certificates(CERTIFICATES_DIR));
        let log = failure_log::query(Some(POD_NAME));
        let data_dir = DATA_DIR.to_owned();
        let heartbeat = heartbeat(None);
        MemberHost {
            host,
            name,
            identity: MemberIdentity::default(),
            peers: BTreeSet::new(),
            endpoint: None,
            metrics: None,
            credentials,
            data_dir,
            certificates,
            log,
            heartbeat,
            lacks_bootstrap_guard: false,
            guard_drop_in: None,
            expects_compaction: true,
            wal_dir: None,
            address: None,
        }
    }

    /// Fills in the settings from the running etcd process, if only the host is known.
    async fn detect(self, look: &dyn Look) -> MemberHost {
        // Ignore errors: an unreachable host is queried again later and reported then.
        let process = match &self.endpoint {
            None => process::running(look, &self.host).await.ok().flatten(),
            Some(_) => None,
        };
        let Some(process) = process else { return self };
        let flag = |name: &str| process.flag(name).map(str::to_owned);
        MemberHost {
            metrics: metrics_query(&self.host, &process.credentials(), flag),
            name: process.flag("name").map_or(self.name, str::to_owned),
            identity: MemberIdentity {
                stored_url: process.flag("initial-advertise-peer-urls").map(Into::into),
                ..MemberIdentity::default()
            },
            endpoint: process.client_url().map(str::to_owned),
            credentials: process.credentials(),
            heartbeat: heartbeat(process.flag(HEARTBEAT)),
            data_dir: process.flag("data-dir").map_or(self.data_dir, str::to_owned),
            certificates: process.certificates(),
            log: match process.supervisor {
                Supervisor::Unit(unit) => Query::Log { unit, pod: None, within: None },
                Supervisor::Kubelet | Supervisor::Unknown => self.log,
            },
            ..self
        }
    }

    /// Returns true if this is the host of the member.
    pub(crate) fn is_of(&self, member: &MemberStatus) -> bool {
        member.location == Some(self.location())
    }

    fn location(&self) -> (Host, String) {
        (self.host.clone(), self.data_dir.clone())
    }

    /// Queries a member from this host.
    pub(crate) async fn ask(
        &self,
        look: &dyn Look,
        call: Call,
        member: &MemberStatus,
    ) -> Option<Reply> {
        let ask = self.credentials.ask(&self.host, call, &member.client_url);
        look.ask(&self.host, vec![ask.query]).await.ok()?.into_iter().next()
    }

    /// Returns the snapshot source for a member, reached from this host.
    fn source(&self, member: &MemberStatus) -> Source {
        let (host, credentials) = (self.host.clone(), self.credentials.clone());
        Source { host, endpoint: member.client_url.clone(), credentials }
    }
}

/// Detects the members that run on hosts that are not in the state.
pub async fn detect_members(look: &dyn Look, member_hosts: Vec<MemberHost>) -> Vec<MemberHost> {
    join_all(member_hosts.into_iter().map(|member_host| member_host.detect(look))).await
}

/// Returns the query for the metrics of a member whose client URL serves no HTTP.
fn metrics_query(
    host: &Host,
    credentials: &Credentials,
    flag: impl Fn(&str) -> Option<String>,
) -> Option<Query> {
    let urls = flag("listen-metrics-urls").or_else(|| flag("listen-client-http-urls"))?;
    // The certificate is valid for the advertised address, but not for the wildcard address.
    let own = flag("advertise-client-urls")?;
    let url = urls.split(',').next()?.replace("//0.0.0.0:", &format!("//{}:", host_of(&own)));
    Some(credentials.ask(host, Call::Metrics, &url).query)
}

/// Parses `--heartbeat-interval`, in milliseconds. etcd's default is 100.
fn heartbeat(flag: Option<&str>) -> Duration {
    Duration::from_millis(flag.and_then(|text| text.parse().ok()).unwrap_or(100))
}

/// The result of the first query to a host.
struct HostReport {
    member_host: MemberHost,
    certificates: Vec<Expiry>,
    /// The member list according to the host's own member, or why the query failed.
    list: Result<MemberList, String>,
    /// The listed members as seen from this host.
    members: Vec<MemberStatus>,
    exit_log: Option<(String, Option<Advice>)>,
    missing_mount: Option<String>,
    /// The bytes of a snapshot that the member has received so far.
    received: Option<u64>,
}

impl HostReport {
    /// Describes a member that is receiving a snapshot, during which it answers no requests.
    fn receiving(&self) -> Option<String> {
        self.received.map(|bytes| format!("is receiving a snapshot ({} so far)", size(bytes)))
    }

    /// Returns the member's status from its host and the state alone.
    fn fallback_status(&self) -> MemberStatus {
        MemberStatus {
            name: self.member_host.name.clone(),
            client_url: self.member_host.endpoint.clone().unwrap_or_default(),
            location: Some(self.member_host.location()),
            error: self.receiving().or_else(|| self.list.clone().err()),
            certificates: self.certificates.clone(),
            exit_log: self.exit_log.clone(),
            missing_mount: self.missing_mount.clone(),
            ..MemberStatus::default()
        }
    }

    /// Returns the cluster that this host lists, with details from the reports in `all`.
    fn cluster(
        &self,
        list: &MemberList,
        hosts: &[MemberHost],
        all: &[HostReport],
    ) -> ClusterStatus {
        let (id, mut members) = (&list.header.cluster_id, self.members.clone());
        for (member, host) in members.iter_mut().zip(hosts_of(list, hosts)) {
            member.location = host.map(MemberHost::location);
            let Some(own) = all.iter().find(|of| of.member_host.is_of(member)) else { continue };
            member.certificates.clone_from(&own.certificates);
            member.error = own.receiving().or(member.error.take());
            member.exit_log.clone_from(&own.exit_log);
            member.missing_mount.clone_from(&own.missing_mount);
        }
        members.sort_by(|a, b| a.name.cmp(&b.name));
        let (id, seen_from) = (Some(id.to_owned()), self.member_host.host.to_string());
        ClusterStatus { id, seen_from, members, ..ClusterStatus::default() }
    }
}

/// Returns the host of each listed member.
fn hosts_of<'h>(list: &MemberList, hosts: &'h [MemberHost]) -> Vec<Option<&'h MemberHost>> {
    let cluster_id = &*list.header.cluster_id;
    let entries: Vec<ListEntry<'_>> = list.members.iter().map(Into::into).collect();
    let own: Vec<_> =
        hosts.iter().filter(|host| host.identity.is_in(cluster_id, &entries)).collect();
    let owners = match_members(own.iter().map(|host| &host.identity), cluster_id, &entries);
    owners.into_iter().map(|owner| owner.map(|at| own[at])).collect()
}

/// Queries all hosts, then all members of every cluster found on them.
///
/// The second list holds the errors for unreachable hosts.
pub async fn clusters(
    look: &dyn Look,
    mut member_hosts: Vec<MemberHost>,
) -> (Vec<ClusterStatus>, Vec<WorldError>) {
    let mut reports = Vec::new();
    let mut failed = Vec::new();
    for result in join_all(member_hosts.iter_mut().map(|host| query_host(look, host))).await {
        match result {
            Ok(report) => reports.push(report),
            Err(error) => failed.push(error),
        }
    }
    let mut clusters: BTreeMap<String, ClusterStatus> = BTreeMap::new();
    for report in &reports {
        let Ok(list) = &report.list else { continue };
        let id = &list.header.cluster_id;
        clusters.entry(id.clone()).or_insert_with(|| report.cluster(list, &member_hosts, &reports));
    }
    for cluster in clusters.values_mut() {
        let metrics = cluster.scrape(look, &member_hosts).await;
        for member in &mut cluster.members {
            let metric = |name| metrics.get(&member.id)?.value(name);
            let value = |name| metric(name).filter(|value| *value > 0.0);
            let compacted = metric("etcd_debugging_mvcc_compact_revision");
            member.compact_revision = compacted.map(|revision| revision as u64);
            member.quota = value("etcd_server_quota_backend_bytes").map(|bytes| bytes as u64);
            member.started = value("process_start_time_seconds").map(|time| time as i64);
        }
    }
    // An unreachable member still appears in the member list of its reachable peers.
    let is_listed = |member: &MemberStatus| {
        let mut listed = clusters.values().flat_map(|cluster| &cluster.members);
        listed.any(|listed| listed.location == member.location)
    };
    let unreachable =
        reports.iter().filter(|report| report.list.is_err()).map(HostReport::fallback_status);
    let members: Vec<MemberStatus> = unreachable.filter(|member| !is_listed(member)).collect();
    let unknown = ClusterStatus { members, ..ClusterStatus::default() };
    let unknown = Some(unknown).filter(|cluster| !cluster.members.is_empty());
    (clusters.into_values().chain(unknown).collect(), failed)
}

/// Detects a split brain: two clusters list the same client URL, because members of the old cluster
/// came back after a restore.
pub fn split_brain(clusters: &[ClusterStatus]) -> Option<Finding> {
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
        "Clusters {} and {} list the same client URLs: one was restored from a snapshot while \
         members of the other were down. Clients may be writing to both.",
        id(one),
        id(other)
    );
    let help = "Run `quorate restore` to see each cluster's revision and, once you approve, \
                reunite the members. No other command changes them until then.";
    let diagnostic = Diagnostic::finding("Split brain detected", detail).help(help);
    Some(Finding { name: "split_brain", member: None, diagnostic })
}

/// Queries one host. A host that is not in the state gets the identity that it reports.
async fn query_host(
    look: &dyn Look,
    member_host: &mut MemberHost,
) -> Result<HostReport, WorldError> {
    let files = member_host.certificates.iter().map(|path| adopt::file(path));
    let endpoints = match &member_host.endpoint {
        Some(endpoint) => vec![endpoint.clone()],
        None => own_endpoints(look, &member_host.host).await?,
    };
    let credentials = &member_host.credentials;
    let views =
        endpoints.iter().map(|at| credentials.ask(&member_host.host, Call::LocalMembers, at).query);
    let usage = activity::usage(&member_host.data_dir);
    let mounts = [&member_host.data_dir].into_iter().chain(&member_host.wal_dir).cloned();
    let mounts = Vec::from_iter(mounts.map(|path| Query::MissingMount { path }));
    let queries = files.chain(views).chain([usage]).chain(mounts.clone());
    let mut replies = look.ask(&member_host.host, queries.collect()).await?;
    let mounts = replies.split_off(replies.len().saturating_sub(mounts.len()));
    let missing_mount = probe::missing_mount(&mounts).map(str::to_owned);
    let received = match replies.pop() {
        Some(Reply::Usage(usage)) => usage.open.map(|(_, size)| size),
        _ => None,
    };
    let (files, views) = replies.split_at(member_host.certificates.len().min(replies.len()));
    let lists = views.iter().map(|view| api::members(Some(view)));
    // Prefer a member list, then a rejected request, which is more informative than a closed port.
    let best = lists.max_by_key(|list| (list.is_ok(), list != &api::members(None)));
    let list = best.unwrap_or_else(|| api::members(None));
    let certificates = expiries(&member_host.certificates, files);
    if let Some(list) = list.as_ref().ok().filter(|_| member_host.peers.is_empty()) {
        let (cluster_id, member_id) = (&*list.header.cluster_id, &*list.header.member_id);
        member_host.identity.id =
            Some(MemberId { cluster_id: cluster_id.into(), member_id: member_id.into() });
    }
    let member_host = member_host.clone();
    let (members, exit_log) = match &list {
        // Every host queries the members independently, so an unreachable host delays no others.
        Ok(list) => (query_members(look, &member_host, list).await?, None),
        Err(_) => (Vec::new(), query_exit(look, &member_host).await?),
    };
    Ok(HostReport { member_host, certificates, list, members, exit_log, missing_mount, received })
}

/// Returns the last fatal log message of a member that has exited.
async fn query_exit(
    look: &dyn Look,
    MemberHost { host, data_dir, log, .. }: &MemberHost,
) -> Result<Option<(String, Option<Advice>)>, WorldError> {
    let replies = look.ask(host, vec![data_dir::lock(data_dir), log.clone()]).await?;
    let has_exited = replies.first() == Some(&Reply::Processes(Vec::new()));
    let logged = replies.get(1).filter(|_| has_exited);
    Ok(logged.and_then(|reply| failure_log::last_fatal_message(log, reply)))
}

/// Returns the URLs that a member might listen on, for a host that is not in the state.
async fn own_endpoints(look: &dyn Look, host: &Host) -> Result<Vec<String>, WorldError> {
    let replies = look.ask(host, vec![Query::Facts]).await?;
    let own = match replies.first() {
        Some(Reply::Value(facts)) => attrs::texts(facts, "addresses"),
        _ => Vec::new(),
    };
    let all = std::iter::once("127.0.0.1".to_owned()).chain(own);
    let port = Ports::default().client;
    Ok(all.filter_map(|at| Some(https(at.parse().ok()?, port))).collect())
}

fn expiries(paths: &[String], files: &[Reply]) -> Vec<Expiry> {
    let expiry = |(path, reply): (&String, &Reply)| {
        Some(Expiry { path: path.clone(), not_after: bundle::expiry(&adopt::text(Some(reply))?)? })
    };
    paths.iter().zip(files).filter_map(expiry).collect()
}

/// Queries every member of a cluster from one host.
async fn query_members(
    look: &dyn Look,
    MemberHost { host, credentials, .. }: &MemberHost,
    list: &MemberList,
) -> Result<Vec<MemberStatus>, WorldError> {
    let asks = |listed: &&ListedMember| {
        let ask = |call| credentials.ask(host, call, listed.client_url()).query;
        [Call::Status, Call::Health].map(ask)
    };
    let started: Vec<&ListedMember> =
        list.members.iter().filter(|member| !member.client_urls.is_empty()).collect();
    let replies = look.ask(host, started.iter().flat_map(asks).collect()).await?;
    let answers = |listed: &ListedMember| {
        let at = started.iter().position(|other| other.id == listed.id)?;
        replies.get(at * 2..at * 2 + 2)
    };
    let id = &list.header.cluster_id;
    let status = |listed| member(listed, id, answers(listed).unwrap_or_default());
    let mut members: Vec<MemberStatus> = list.members.iter().map(status).collect();
    // A learner never campaigns, so it keeps reporting its last leader after quorum is lost.
    if !members.iter().any(|member| member.votes && member.is_healthy) {
        for learner in members.iter_mut().filter(|member| member.is_healthy) {
            (learner.is_healthy, learner.error) = (false, Some(NO_LEADER.to_owned()));
        }
    }
    Ok(members)
}

fn member(listed: &ListedMember, cluster: &str, replies: &[Reply]) -> MemberStatus {
    let known = MemberStatus {
        id: listed.id.clone(),
        name: listed.name.clone(),
        client_url: listed.client_url().to_owned(),
        votes: !listed.is_learner,
        ..MemberStatus::default()
    };
    let status = match api::status(replies.first()) {
        Err(_) if listed.name.is_empty() => {
            return MemberStatus { error: Some("has not started yet".to_owned()), ..known };
        }
        Err(why) => {
            // Some releases deny status requests. That must not be mistaken for a loss of quorum.
            let is_denied = replies.first().and_then(api::Denial::of).is_some();
            let is_healthy = is_denied && api::health(replies.get(1)).is_ok();
            return MemberStatus { error: Some(why), is_healthy, ..known };
        }
        Ok(status) if status.header.cluster_id != cluster => {
            let error = format!("now belongs to cluster {}", status.header.cluster_id);
            return MemberStatus { error: Some(error), ..known };
        }
        Ok(status) => status,
    };
    let has_leader = status.leader.as_ref().map(|_| ()).ok_or_else(|| NO_LEADER.to_owned());
    let health = has_leader.and_then(|()| api::health(replies.get(1)));
    MemberStatus {
        is_leader: status.leader.as_ref() == Some(&status.header.member_id),
        is_healthy: health.is_ok(),
        revision: status.header.revision,
        db_size: status.db_size,
        db_size_in_use: status.db_size_in_use,
        alarms: status.alarms(),
        error: health.err(),
        version: status.version,
        ..known
    }
}
