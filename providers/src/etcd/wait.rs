//! Steps that wait for a condition on the members, such as quorum or health.
//!
//! A timeout counts the time without progress, and each measure of progress counts only in its
//! phase (see [`super::activity`]). Timeouts that scale with the database were rejected, because
//! the speed of the link is unknown. So were the growth of the data directory and the applied index
//! as measures, because a broken member of a busy cluster shows those too.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use quorate_engine::provider::WaitStatus;
use quorate_engine::quorum::lineage::is_split;
use quorate_engine::quorum::{
    Cluster, ClusterCondition, ClusterId, MemberChange, MemberChangeKind, MemberId, MemberIdentity,
    MemberReport, MemberView, ProbeResult, UnsafeChange,
};
use quorate_engine::value::{Text, Value};
use quorate_engine::world::{Ask, Host, Op, Query, Reply, RequestFailure, Step};
use serde::{Deserialize, Serialize};

use super::activity;
use super::spec::data_dir;
use super::spec::member::{storage_dirs, wait_timeout};
use super::spec::version::EtcdRelease;
use crate::attrs;
use crate::etcd_api::view::{cluster_version, metric};
use crate::etcd_api::{self, Call, Credentials, Endpoints, Poll, Response};
use crate::host::files;
use crate::kubelet::failure_log;

/// The timeout for conditions on the other members.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for a restart. It was measured at 1.4 s, but an image pull may come first.
const RESTART_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a restart is delayed for a member whose work makes no progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for a process to exit. The kubelet's grace period is 30 s.
const EXIT_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a new manifest is held back for the removal of the previous pod. The kubelet itself
/// would delay the new pod by at least as much.
const POD_REMOVAL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long after its interim manifest an initial member still waits for its predecessor. From 10 s
/// on, the kubelet may start the interim pod, whose replacement costs more than this wait saves.
const PREDECESSOR_TIMEOUT: Duration = Duration::from_secs(8);
/// The timeout for a member's first start, which may include an image pull.
const FIRST_START_TIMEOUT: Duration = Duration::from_secs(300);

const NOT_STARTED: &str = "the kubelet has not started etcd from the current manifest";

/// A condition to wait for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Condition {
    /// The cluster keeps quorum while the member restarts or after it leaves. Members that report
    /// another cluster ID, such as the one from before a restore, do not count.
    QuorumWithout { change: MemberChange, cluster: Option<ClusterId>, is_down: bool },
    /// The member still has no leader, as when the plan was made.
    NoLeader { member: String },
    /// The file system that is configured for a directory is mounted.
    Mounted { path: String },
    /// Every voting member of a new or restored cluster has a leader.
    Formed,
    /// No firewall blocks the peer ports between a new member and the others.
    PortsOpen,
    /// The member has written the first entries of its log.
    LogWritten,
    /// The kubelet has terminated the member's pod, or is taking too long to wait for.
    PodRemoved,
    /// The member's pod is gone and another member's peer port is open, or that takes too long.
    PeerListens { member: String },
    /// The member runs with `--initial-cluster-state=existing`, so it cannot bootstrap again.
    Guarded,
    /// New TLS connections succeed, or the step queries the backup of a file that has none.
    Accepted { member: String },
    /// The member has the same member list as its peers.
    SameMembers { member: String },
    /// The member has a leader and serves reads. After a version change, it no longer reports the
    /// `old` release. If it ran before, it has the same IDs and data.
    Healthy { member: String, old: Option<String>, was: Option<Identity> },
    /// The member holds the lock on the data directory that its next process will open. Otherwise,
    /// a restart would switch it to different data.
    UsesDataDir { member: String, data_dir: String },
    /// The member's process runs with its current files, with or without quorum.
    Started { member: String },
    /// The member responds to status requests, which learners also do.
    Responds { member: String },
    /// The member does no work that a restart would discard, or that work has stalled.
    Idle { member: String },
    /// The member has a process that is newer than a file. The kubelet may also keep the old one.
    Replaced { member: String },
    /// The member's process has exited.
    Exited { member: String },
    /// The cluster version is not above this minor version, so a member can still start with it.
    ClusterVersion { minor: String },
}

/// The identity of a member before it restarted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The ID of the member's cluster.
    pub cluster: ClusterId,
    /// The member's ID.
    pub id: MemberId,
    /// The member's revision before the restart.
    pub revision: u64,
}

/// The description shown in the plan, after "wait until".
impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Condition::QuorumWithout { change, is_down: false, .. } => {
                write!(f, "the cluster has quorum without {}", change.member)
            }
            Condition::QuorumWithout { change, .. } => {
                write!(
                    f,
                    "{} is confirmed down, or the cluster has quorum without it",
                    change.member
                )
            }
            Condition::NoLeader { member } => {
                write!(f, "{member} is confirmed to have no leader")
            }
            Condition::Mounted { path } => write!(f, "the file system of {path} is mounted"),
            Condition::Formed => f.write_str("all voting members have a leader"),
            Condition::PortsOpen => f.write_str("no firewall blocks the peer ports"),
            Condition::LogWritten => f.write_str("etcd has written its log"),
            Condition::PodRemoved => f.write_str("the kubelet has removed the pod"),
            Condition::PeerListens { member } => {
                write!(f, "the pod has stopped and {member} listens for its peers")
            }
            Condition::Guarded => f.write_str("etcd runs with --initial-cluster-state=existing"),
            Condition::Accepted { member } => write!(f, "{member} accepts new connections"),
            Condition::SameMembers { member } => {
                write!(f, "{member} and its peers agree on the member list")
            }
            Condition::Healthy { member, old: None, .. } => {
                write!(f, "{member} is healthy again")
            }
            Condition::Healthy { member, old: Some(old), .. } => {
                write!(f, "{member} is healthy again and no longer runs etcd {old}")
            }
            Condition::UsesDataDir { member, data_dir } => {
                write!(f, "{member} is confirmed to use {data_dir}")
            }
            Condition::Started { member } => write!(f, "{member} has started"),
            Condition::Responds { member } => write!(f, "{member} responds"),
            Condition::Idle { member } => write!(f, "{member} is not loading or receiving data"),
            Condition::Replaced { member } => {
                write!(f, "the kubelet has restarted {member}, if it does")
            }
            Condition::Exited { member } => write!(f, "{member} has exited"),
            Condition::ClusterVersion { minor } => {
                write!(f, "the other members confirm that the cluster version is still {minor}")
            }
        }
    }
}

impl Condition {
    fn step(&self, host: &Host, asks: Vec<Ask>, limit: Duration) -> Step {
        let condition = self.clone().into();
        let what = self.to_string();
        Step::on(
            host,
            Op::Await { condition, what, asks, progress: Vec::new(), limit, retry: None },
        )
    }
}

/// Replaces the timeout of each wait with the member's `wait_timeout`, if that is set.
pub fn set_timeouts<'s>(member: &Value, steps: impl IntoIterator<Item = &'s mut Step>) {
    let Some(timeout) = wait_timeout(member) else { return };
    for step in steps {
        let Op::Await { condition, limit, .. } = &mut step.op else { continue };
        // This wait only saves time, which a longer one would not.
        if let Ok(Condition::PeerListens { .. }) = Condition::try_from(&*condition) {
            continue;
        }
        *limit = timeout;
    }
}

impl Endpoints {
    /// Waits until the cluster reports that it has quorum without a member. Queries all current
    /// members and those that will have joined by this member's turn.
    pub fn wait_for_quorum_without(&self, member: &str, cluster: &ClusterId) -> Step {
        let change = MemberChange::new(MemberChangeKind::Leave, member, "");
        self.wait(&Condition::QuorumWithout {
            change,
            cluster: Some(cluster.to_owned()),
            is_down: false,
        })
    }

    /// Waits until all members have the same member list. A different etcd release can read the
    /// list differently: removed members can reappear, and promoted ones can lose their vote (etcd
    /// issues 19557, 20793).
    pub fn wait_for_same_members(&self, member: &str) -> Step {
        self.wait(&Condition::SameMembers { member: member.to_owned() })
    }

    /// Waits until every member has a leader.
    pub fn wait_for_leader(&self) -> Step {
        self.wait(&Condition::Formed)
    }

    /// Queries each member for its view of the cluster.
    fn wait(&self, condition: &Condition) -> Step {
        let status_and_list = |url: &String| {
            [Call::Status, Call::LocalMembers]
                .map(|call| self.credentials.ask(&self.host, call, url))
        };
        let asks = self.urls.iter().flat_map(status_and_list).collect();
        condition.step(&self.host, asks, QUORUM_TIMEOUT)
    }
}

/// The queries that check a member's health from its host.
pub struct Probe {
    /// The member's name.
    pub name: String,
    /// The URL at which it serves clients.
    pub client_url: String,
    /// The host from which requests are sent.
    pub host: Host,
    /// The client's TLS files on the host.
    pub credentials: Credentials,
    /// The query for the member's process.
    pub process: Query,
    /// The query for errors logged by the member and its runner.
    pub log: Query,
    /// The member's plain HTTP health URL, if any.
    pub health_url: Option<String>,
    /// A request to the member's peer URL, sent as another member would.
    pub as_peer: Ask,
    /// The member's data directory.
    pub data_dir: String,
    /// The client URLs of the other serving members.
    pub peers: Vec<String>,
}

impl Probe {
    /// Waits until the live cluster allows a restart, regardless of its state at plan time. Returns
    /// `None` for the only member of a cluster.
    pub fn until_safe_to_restart(
        &self,
        endpoints: &Endpoints,
        change: &MemberChange,
        cluster: Option<&Cluster>,
    ) -> Option<Step> {
        if endpoints.urls.len() <= 1 {
            return None;
        }
        let listed = cluster.and_then(|cluster| cluster.find(&change.member));
        let is_up = listed.is_some_and(|member| member.has_leader);
        let mut step = endpoints.wait(&Condition::QuorumWithout {
            change: change.clone(),
            cluster: cluster.map(|cluster| cluster.id.clone()),
            is_down: !is_up,
        });
        // A member that rejects queries may still vote. Only its metrics show that.
        if let Some(base_url) = self.health_url.as_ref().and_then(|url| url.strip_suffix("/health"))
            && let Op::Await { asks, .. } = &mut step.op
        {
            let query = Query::Http { url: format!("{base_url}/metrics") };
            asks.push(Ask { host: self.host.clone(), query });
        }
        Some(step)
    }

    /// Waits until a new member is running, has a leader and, unless it is a learner, confirms
    /// quorum with a read.
    pub fn until_healthy(self) -> Step {
        self.until(&Condition::Healthy { member: self.name.clone(), old: None, was: None })
    }

    /// Waits until the member has restarted, no longer runs the `old` release, is healthy, and
    /// matches the identity in `was`.
    pub fn until_restarted(self, old: Option<EtcdRelease>, was: Option<Identity>) -> Step {
        let old = old.map(|old| old.to_string());
        self.until(&Condition::Healthy { member: self.name.clone(), old, was })
    }

    /// Verifies that the member uses its configured data directory.
    pub fn verify_data_dir(&self) -> Step {
        let member = self.name.clone();
        let data_dir = self.data_dir.clone();
        let asks = vec![Ask { host: self.host.clone(), query: data_dir::lock(&data_dir) }];
        Condition::UsesDataDir { member, data_dir }.step(&self.host, asks, QUORUM_TIMEOUT)
    }

    /// Waits until the member's process is running. Without quorum it serves no requests.
    pub fn until_started(self) -> Step {
        self.until(&Condition::Started { member: self.name.clone() })
    }

    /// Waits until the member responds.
    pub fn until_responding(self) -> Step {
        self.until(&Condition::Responds { member: self.name.clone() })
    }

    /// Lets the member finish loading its data, receiving a snapshot or catching up.
    ///
    /// After an interrupted run, nothing shows whether a voter under systemd runs its current
    /// files. It therefore restarts anyway, and this wait keeps it from losing its work.
    pub fn until_idle(self) -> Step {
        let idle = Condition::Idle { member: self.name.clone() };
        self.with_progress(idle.step(&self.host, self.activity(), STALL_TIMEOUT))
    }

    fn activity(&self) -> Vec<Ask> {
        let status = |url: &String| self.credentials.ask(&self.host, Call::Status, url).query;
        let peers = self.peers.iter().map(status);
        activity::asks(&self.host, &self.data_dir, self.health_url.as_deref(), peers)
    }

    fn with_progress(&self, mut step: Step) -> Step {
        if let Op::Await { progress, .. } = &mut step.op {
            progress.push(self.activity());
        }
        step
    }

    fn until(&self, condition: &Condition) -> Step {
        let on_host = |query: Query| Ask { host: self.host.clone(), query };
        let process = on_host(self.process.clone());
        let log = on_host(self.log.clone());
        // Without quorum a member serves no requests, so only its process shows that it started.
        if matches!(condition, Condition::Started { .. }) {
            return condition.step(&self.host, vec![process, log], RESTART_TIMEOUT);
        }
        let request =
            |call| on_host(self.credentials.ask(&self.host, call, &self.client_url).query);
        let mut asks = vec![process, request(Call::Status), request(Call::Health), log];
        if matches!(condition, Condition::Healthy { .. }) {
            asks.push(self.as_peer.clone());
        }
        self.with_progress(condition.step(&self.host, asks, RESTART_TIMEOUT))
    }
}

/// Waits until the other members confirm that the cluster version is still `minor`.
pub(super) fn until_cluster_version(host: &Host, minor: String, asks: Vec<Ask>) -> Step {
    Condition::ClusterVersion { minor }.step(host, asks, QUORUM_TIMEOUT)
}

/// Waits until no process with these arguments remains.
pub(super) fn until_exited(host: &Host, name: &str, arguments: Vec<String>) -> Step {
    let asks = vec![Ask { host: host.clone(), query: Query::Process { arguments, since: None } }];
    Condition::Exited { member: name.to_owned() }.step(host, asks, EXIT_TIMEOUT)
}

/// Gives a kubelet that has just started the time to replace a member's process. Until it does, the
/// old process would pass for the restarted one.
pub(super) fn until_replaced(host: &Host, name: &str, new_process: Query) -> Step {
    let asks = vec![Ask { host: host.clone(), query: new_process }];
    Condition::Replaced { member: name.to_owned() }.step(host, asks, STALL_TIMEOUT)
}

/// Fails if a member has a leader, because its cluster has formed since the plan was made.
pub(super) fn only_without_quorum(member: &str, metrics: Ask) -> Step {
    Condition::NoLeader { member: member.to_owned() }.step(
        &metrics.host.clone(),
        vec![metrics],
        QUORUM_TIMEOUT,
    )
}

/// Waits until the file system that is configured for a directory is mounted.
pub(super) fn until_mounted(host: &Host, path: &str) -> Step {
    let ask = Ask { host: host.clone(), query: Query::MissingMount { path: path.to_owned() } };
    Condition::Mounted { path: path.to_owned() }.step(host, vec![ask], QUORUM_TIMEOUT)
}

/// Waits for the file systems of the directories that a member moves to on its current host.
pub(super) fn until_new_dirs_are_mounted(prior: &Value, next: &Value) -> Vec<Step> {
    if files::is_moved(prior, next) {
        return Vec::new();
    }
    let Ok(host) = attrs::host(next) else { return Vec::new() };
    let old_dirs = storage_dirs(prior);
    let new_dirs = storage_dirs(next).into_iter().filter(|dir| !old_dirs.contains(dir));
    new_dirs.map(|dir| until_mounted(&host, &dir)).collect()
}

/// Waits until a new member has written its log to `path`. `log` queries its error messages.
pub(super) fn until_log_written(host: &Host, path: String, log: Query) -> Step {
    let asks = [Query::RaftLog { path }, log].map(|query| Ask { host: host.clone(), query });
    Condition::LogWritten.step(host, asks.into(), FIRST_START_TIMEOUT)
}

/// Waits until the hosts meet the requirements in `asks`.
pub(super) fn until_ports_are_open(host: &Host, asks: Vec<Ask>) -> Step {
    Condition::PortsOpen.step(host, asks, QUORUM_TIMEOUT)
}

/// Waits until the voters have formed their cluster. `asks` queries the status of each.
pub(super) fn until_formed(host: &Host, asks: Vec<Ask>) -> Step {
    Condition::Formed.step(host, asks, FIRST_START_TIMEOUT)
}

/// Gives the kubelet time to terminate a pod whose manifest is gone or replaced. It never fails.
pub(super) fn until_pod_is_removed(host: &Host, pod: String) -> Step {
    let ask = Ask { host: host.clone(), query: Query::TerminatingPod { pod } };
    Condition::PodRemoved.step(host, vec![ask], POD_REMOVAL_TIMEOUT)
}

/// Gives another member time to restart. `probe` is a request to its peer URL. Until this host's
/// own `pod` is gone, that member's previous pod may answer too. It never fails.
pub(super) fn until_peer_listens(host: &Host, pod: String, member: &str, probe: Ask) -> Step {
    let own_pod = Ask { host: host.clone(), query: Query::TerminatingPod { pod } };
    let condition = Condition::PeerListens { member: member.to_owned() };
    condition.step(host, vec![own_pod, probe], PREDECESSOR_TIMEOUT)
}

/// Waits until the kubelet has restarted an initial member with `--initial-cluster-state=existing`.
/// `guarded` finds a process with that flag. `interim` finds the one that the kubelet may have
/// started from the interim manifest, and is about to replace.
pub(super) fn until_guarded(host: &Host, guarded: Query, interim: Query, log: Query) -> Step {
    let asks = [guarded, interim, log].map(|query| Ask { host: host.clone(), query });
    Condition::Guarded.step(host, asks.into(), RESTART_TIMEOUT)
}

/// Waits until new connections succeed: first as a client of the member, then to peer ports.
pub(super) fn until_accepted(host: &Host, member: &str, asks: Vec<Ask>) -> Step {
    Condition::Accepted { member: member.to_owned() }.step(host, asks, QUORUM_TIMEOUT)
}

fn accepts_connections(member: &str, poll: &Poll<'_>) -> WaitStatus {
    // The step has queried the backup of a file that has none, so there is nothing to verify.
    if poll.lacks_file {
        return WaitStatus::Met;
    }
    match accepts_clients(member, poll).and_then(|()| accepts_peers(poll)) {
        Ok(()) => WaitStatus::Met,
        // etcd loads its certificates at every handshake, so waiting would not help.
        Err(failure) if failure.kind.is_certificate_error() => WaitStatus::Failed(failure.message),
        Err(failure) => WaitStatus::Pending(failure.message),
    }
}

fn accepts_clients(member: &str, poll: &Poll<'_>) -> Result<(), RequestFailure> {
    for response in &poll.members {
        // A denial comes after a successful handshake.
        if etcd_api::Denial::of(&response.status_reply).is_some() {
            continue;
        }
        if let Err(why) = &response.status {
            let kind = etcd_api::failure_kind(&response.status_reply);
            return Err(kind.with_message(format!("{member} {why}")));
        }
    }
    Ok(())
}

/// Evaluates the condition of a wait step against the replies. The result is `Pending` if the
/// condition may still come true, and `Failed` if waiting cannot help.
pub(crate) fn status(condition: Condition, step: &Step, replies: &[Reply]) -> WaitStatus {
    let poll = &Poll::of(step, replies);
    // The member's log, if the step has queried it, may say why a condition does not hold yet.
    let explained = |status| failure_log::explained(status, step, replies);
    let met_or_pending = |check: Result<(), String>| match check {
        Ok(()) => explained(WaitStatus::Met),
        Err(why) => explained(WaitStatus::Pending(why)),
    };
    match condition {
        Condition::NoLeader { member } if has_leader(poll) => WaitStatus::Failed(format!(
            "the cluster of {member} has formed since the plan was made"
        )),
        Condition::NoLeader { .. } => explained(WaitStatus::Met),
        Condition::Mounted { .. } => met_or_pending(is_mounted(poll)),
        Condition::Formed => met_or_pending(all_are_up(poll)),
        Condition::PortsOpen => {
            met_or_pending(accepts_peers(poll).map_err(|failure| failure.message))
        }
        Condition::LogWritten => met_or_pending(has_written_log(poll)),
        Condition::Accepted { member } => accepts_connections(&member, poll),
        Condition::QuorumWithout { change, cluster, is_down } => {
            explained(has_quorum_without(&change, cluster.as_ref(), is_down, poll))
        }
        Condition::SameMembers { .. } => met_or_pending(lists_agree(poll)),
        Condition::Idle { .. } => match activity::of(replies) {
            Some(activity) => WaitStatus::Busy(activity.what),
            None => WaitStatus::Met,
        },
        Condition::PodRemoved => match replies {
            [Reply::Absent] => WaitStatus::Met,
            _ => WaitStatus::Busy("the pod is still terminating".to_owned()),
        },
        Condition::PeerListens { member } => match replies {
            [_, Reply::Absent] => WaitStatus::Busy(format!("{member} has not started")),
            // Only a closed port is worth waiting for. The health check reports any other failure.
            [Reply::Absent, _] => WaitStatus::Met,
            _ => WaitStatus::Busy("the pod is still terminating".to_owned()),
        },
        Condition::Replaced { .. } => match runs(poll) {
            Ok(()) => WaitStatus::Met,
            Err(why) => WaitStatus::Busy(why),
        },
        Condition::Exited { .. } => met_or_pending(has_exited(poll)),
        Condition::ClusterVersion { minor } => check_cluster_version(&minor, poll),
        Condition::UsesDataDir { member, data_dir } => match poll.process {
            Some(Reply::Processes(holders)) if !holders.is_empty() => explained(WaitStatus::Met),
            _ => WaitStatus::Failed(unused_data_dir(&member, &data_dir)),
        },
        Condition::Healthy { old, was, .. } => {
            let health = healthy(old.as_deref(), poll);
            // etcd reports itself healthy on any data, and a single member accepts writes at once.
            if let Ok(response) = &health
                && let Some(identity) = was
                && let Some(why) = identity.mismatch(response)
            {
                return WaitStatus::Failed(why);
            }
            met_or_pending(health.map(drop))
        }
        Condition::Responds { .. } => met_or_pending(responding(poll).map(drop)),
        Condition::Started { .. } => met_or_pending(runs(poll)),
        Condition::Guarded => met_or_pending(runs_last_pod(replies)),
    }
}

/// Checks the replies to the queries of [`until_guarded`].
fn runs_last_pod(replies: &[Reply]) -> Result<(), String> {
    if let [Reply::Processes(guarded), Reply::Processes(interim), ..] = replies
        && !guarded.is_empty()
        && interim.is_empty()
    {
        return Ok(());
    }
    Err(NOT_STARTED.to_owned())
}

fn is_mounted(poll: &Poll<'_>) -> Result<(), String> {
    match poll.missing_mount {
        Some(path) => Err(format!("{path} is not mounted")),
        None => Ok(()),
    }
}

fn all_are_up(poll: &Poll<'_>) -> Result<(), String> {
    for response in &poll.members {
        let status = response.status.as_ref().map_err(|why| format!("a member {why}"))?;
        if status.leader.is_none() {
            return Err("a member has no leader".to_owned());
        }
    }
    Ok(())
}

fn has_written_log(poll: &Poll<'_>) -> Result<(), String> {
    if poll.has_wal { Ok(()) } else { Err("etcd has not started".to_owned()) }
}

fn lists_agree(poll: &Poll<'_>) -> Result<(), String> {
    match cluster_condition(poll, None) {
        ClusterCondition::MemberListMismatch(lists) => Err(disagreement(&lists)),
        _ => Ok(()),
    }
}

/// Checks that the host reports no process. A failed query does not show that.
fn has_exited(poll: &Poll<'_>) -> Result<(), String> {
    match poll.process {
        Some(Reply::Processes(numbers)) if numbers.is_empty() => Ok(()),
        _ => Err("etcd is still running".to_owned()),
    }
}

fn check_cluster_version(minor: &str, poll: &Poll<'_>) -> WaitStatus {
    let versions: Vec<_> =
        poll.metrics.iter().filter_map(|metrics| cluster_version(Some(metrics))).collect();
    if versions.is_empty() {
        return WaitStatus::Pending("no other member reports it".to_owned());
    }
    match versions.iter().find(|version| &***version != minor) {
        Some(version) => WaitStatus::Failed(format!(
            "the cluster version has risen to {version}, so etcd {minor} can no longer start"
        )),
        None => WaitStatus::Met,
    }
}

/// Repeats the plan's quorum check against the members' current responses. `was_down` is true
/// if the plan expects the member to have no leader.
fn has_quorum_without(
    change: &MemberChange,
    cluster: Option<&ClusterId>,
    was_down: bool,
    poll: &Poll<'_>,
) -> WaitStatus {
    let is_restart = change.kind == MemberChangeKind::Restart;
    let has_failed_queries = poll
        .members
        .iter()
        .flat_map(|response| [&response.status_reply, &response.list_reply])
        .any(|reply| matches!(reply, Reply::Failed(_)));
    // A failed query does not show that a member is down. Neither does its closed metrics port
    // alone, which the restart may be about to open.
    let may_be_voting = match poll.metrics.first() {
        Some(Reply::Failed(_)) => true,
        Some(Reply::Absent) | None => has_failed_queries && is_restart && !was_down,
        Some(_) => has_leader(poll),
    };
    match cluster_condition(poll, cluster) {
        ClusterCondition::Running(mut cluster) => {
            // A member that is down may always restart, so one that may vote must count as up.
            for member in &mut cluster.members {
                if member.name == change.member && may_be_voting {
                    member.has_leader = true;
                }
            }
            match cluster.after(change) {
                Ok(_) => WaitStatus::Met,
                // The quorum cannot depend on a member that is neither listed nor voting.
                Err(UnsafeChange::NotListed { .. }) if !may_be_voting => WaitStatus::Met,
                Err(reason) => WaitStatus::Pending(reason.to_string()),
            }
        }
        ClusterCondition::MemberListMismatch(lists) => WaitStatus::Pending(disagreement(&lists)),
        // Starting a member that is down is always safe.
        _ if is_restart && !may_be_voting => WaitStatus::Met,
        // The plan found the member without a leader, and this restart may help it to reconnect.
        _ if is_restart && change.is_recovery && was_down => WaitStatus::Met,
        _ => WaitStatus::Pending("no member is reachable".to_owned()),
    }
}

fn has_leader(poll: &Poll<'_>) -> bool {
    poll.metrics.iter().any(|metrics| metric(Some(metrics), "etcd_server_has_leader") == Some(1.0))
}

/// Derives the cluster's condition from the members that respond, with this cluster ID if given.
fn cluster_condition(poll: &Poll<'_>, id: Option<&ClusterId>) -> ClusterCondition {
    let mut reports = Vec::new();
    for view in poll.members.iter().flat_map(Response::view) {
        let is_of_other_cluster = id.is_some_and(|id| is_split([id, &view.cluster_id]));
        if is_of_other_cluster {
            continue;
        }
        let name = match view.members.iter().find(|member| member.id == view.member_id) {
            Some(listed) => listed.name.clone(),
            None => Text::from(&*view.member_id),
        };
        let identity = MemberIdentity { name, ..Default::default() };
        reports.push(MemberReport { identity, probe: Some(ProbeResult::Responding(view)) });
    }
    ClusterCondition::of(&reports)
}

/// Describes differing member lists: `infra0 lists infra0, infra1; infra1 lists infra1`.
pub(super) fn disagreement(lists: &BTreeMap<Text, Vec<Text>>) -> String {
    let each: Vec<String> =
        lists.iter().map(|(name, list)| format!("{name} lists {}", list.join(", "))).collect();
    format!("the member lists differ: {}", each.join("; "))
}

/// Returns the error for a database that no process has locked. That alone does not tell a member
/// with other data from one that has just exited, and changing `data_dir` would harm the latter.
fn unused_data_dir(member: &str, data_dir: &str) -> String {
    format!(
        "no process uses {data_dir}. If {member} has just exited, run the command again. If it is \
         running, it has other data, and clients would lose their writes in a restart. In that \
         case, find its data directory with `ls -l /proc/PID/fd`, and set `data_dir` to it"
    )
}

impl Identity {
    /// Returns the identity that a member reports.
    pub fn of(view: &MemberView) -> Identity {
        Identity {
            cluster: view.cluster_id.clone(),
            id: view.member_id.clone(),
            revision: view.revision,
        }
    }

    /// Describes how a restarted member's identity or data changed. Health alone does not show
    /// this.
    fn mismatch(&self, response: &Response) -> Option<String> {
        // The member has served a linearizable read by now, so its revision is current.
        let header = etcd_api::header(Some(&response.read_reply))
            .or(etcd_api::header(Some(&response.status_reply)))?;
        let Identity { cluster, id, revision } = self;
        if is_split([&header.cluster_id, cluster]) {
            return Some(format!("its cluster ID changed from {cluster} to {}", header.cluster_id));
        }
        if header.member_id != *id {
            return Some(format!("its member ID changed from {id} to {}", header.member_id));
        }
        if header.revision < *revision {
            return Some(format!("its revision dropped from {revision} to {}", header.revision));
        }
        None
    }
}

/// Checks that a peer can open a new connection. Existing connections would hide a failure.
fn accepts_peers(poll: &Poll<'_>) -> Result<(), RequestFailure> {
    match poll.peer_failures.first() {
        Some(failure) => {
            Err(failure.kind.with_message(format!("a peer connection failed: {failure}")))
        }
        None => Ok(()),
    }
}

/// Checks that the member's process is running.
fn runs(poll: &Poll<'_>) -> Result<(), String> {
    match poll.process {
        Some(Reply::Processes(numbers)) if !numbers.is_empty() => Ok(()),
        Some(Reply::Unit(unit)) if unit.active == "active" => Ok(()),
        Some(Reply::Unit(unit)) => Err(format!("its unit is {}", unit.active)),
        _ => Err(NOT_STARTED.to_owned()),
    }
}

fn responding<'p>(poll: &'p Poll<'_>) -> Result<&'p Response, String> {
    runs(poll)?;
    let response = poll.members.first().ok_or("etcd was not queried")?;
    match &response.status {
        Ok(_) => Ok(response),
        Err(why) => Err(format!("etcd {why}")),
    }
}

/// Checks that the member no longer runs the `old` release, serves reads, and accepts its peers.
fn healthy<'p>(old: Option<&str>, poll: &'p Poll<'_>) -> Result<&'p Response, String> {
    let response = responding(poll)?;
    if let Some(old) = old
        && response.status.as_ref().is_ok_and(|status| status.version == *old)
    {
        return Err(format!("etcd {old} is still running"));
    }
    response.health().map_err(|why| format!("etcd {why}"))?;
    accepts_peers(poll).map_err(|failure| failure.message)?;
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn awaited(step: &Step, replies: &[Reply]) -> WaitStatus {
        crate::waits::status(&Value::NULL, step, replies)
    }

    /// etcd reports itself healthy regardless of which data it started with.
    #[test]
    fn restarted_member_must_keep_identity_and_data() {
        let was = Identity { cluster: "c".into(), id: "a".into(), revision: 20 };
        let condition = Condition::Healthy { member: "m".to_owned(), old: None, was: Some(was) };
        let host = crate::testing::host("a");
        let calls = [Call::Status, Call::Health, Call::PeerProbe];
        let mut asks =
            calls.map(|call| Credentials::healthcheck("/").ask(&host, call, "")).to_vec();
        asks.push(Ask { host: host.clone(), query: data_dir::lock("/data") });
        let step = condition.step(&host, asks, RESTART_TIMEOUT);
        let back = |cluster: &str, member: &str, revision: u64, as_peer: Reply| {
            let header = etcd_api::Header::new(cluster, member, revision);
            let reply = etcd_api::Status::new(header, Some("a"), "3.6.5").reply();
            awaited(&step, &[reply.clone(), reply, as_peer, Reply::Processes(vec![1])])
        };
        let ok = || Reply::Http { status: 200, body: b"".as_slice().into() };
        assert_eq!(back("c", "a", 20, ok()), WaitStatus::Met);
        for (outcome, why) in [
            (back("d", "a", 20, ok()), "cluster ID changed from c to d"),
            (back("c", "b", 20, ok()), "member ID changed from a to b"),
            (back("c", "a", 19, ok()), "revision dropped from 20 to 19"),
        ] {
            assert!(
                matches!(&outcome, WaitStatus::Failed(said) if said.contains(why)),
                "{outcome:?}"
            );
        }
        let refused = back("c", "a", 20, Reply::failed("bad certificate"));
        assert!(matches!(&refused, WaitStatus::Pending(why) if why.contains("bad certificate")));
    }

    #[test]
    fn only_a_refused_handshake_ends_the_wait_for_a_new_certificate() {
        use quorate_engine::world::FailureKind;

        let host = crate::testing::host("alerts-db-1");
        for call in [Call::Status, Call::PeerProbe] {
            let ask = Credentials::healthcheck("/").ask(&host, call, "https://alerts.example");
            let step = until_accepted(&host, "alerts-db-1", vec![ask]);
            let after = |kind: FailureKind| {
                awaited(&step, &[Reply::Failed(kind.with_message("no answer within 10 seconds"))])
            };
            assert!(matches!(after(FailureKind::Other), WaitStatus::Pending(_)));
            assert!(matches!(after(FailureKind::ClosedAfterHandshake), WaitStatus::Pending(_)));
            assert!(matches!(after(FailureKind::HandshakeFailed), WaitStatus::Failed(_)));
            assert!(matches!(after(FailureKind::ClientRejected), WaitStatus::Failed(_)));
        }
    }

    #[test]
    fn gate_stays_closed_while_every_query_fails() {
        let failed = Reply::failed("no answer within 10 seconds");
        for is_recovery in [false, true] {
            let restart = MemberChange::new(MemberChangeKind::Restart, "m", "");
            let change = MemberChange { is_recovery, ..restart };
            let is_open = |was_down, metrics: Option<&Reply>| {
                let members = vec![Response::of(|_| failed.clone()); 3];
                let metrics = metrics.into_iter().collect();
                let poll = Poll { members, metrics, ..Poll::default() };
                has_quorum_without(&change, Some(&"c".into()), was_down, &poll) == WaitStatus::Met
            };
            assert!(!is_open(false, Some(&failed)) && !is_open(false, None));
            assert!(!is_open(false, Some(&Reply::Absent)));
            assert!(is_open(true, Some(&Reply::Absent)), "a stopped member can be started");
            assert_eq!(is_open(true, Some(&failed)), is_recovery);
        }
    }

    #[test]
    fn interim_pod_does_not_end_a_bootstrap() {
        let found = || Reply::Processes(vec![1]);
        let none = || Reply::Processes(Vec::new());
        assert!(runs_last_pod(&[found(), none()]).is_ok());
        assert!(runs_last_pod(&[found(), found()]).is_err());
        assert!(runs_last_pod(&[none(), none()]).is_err());
    }

    #[test]
    fn a_member_with_other_data_is_not_stopped() {
        let verify_data_dir =
            Condition::UsesDataDir { member: "m".to_owned(), data_dir: "/data".to_owned() };
        let ask = Ask { host: crate::testing::host("a"), query: data_dir::lock("/data") };
        let step = verify_data_dir.step(&ask.host.clone(), vec![ask], QUORUM_TIMEOUT);
        assert_eq!(awaited(&step, &[Reply::Processes(vec![1])]), WaitStatus::Met);
        let unused = awaited(&step, &[Reply::Processes(vec![])]);
        assert!(matches!(unused, WaitStatus::Failed(why) if why.contains("If m has just exited")));
    }
}
