//! Restores a cluster from a snapshot: paths on the hosts, and what each etcd release supports.

mod cluster;
mod decision_table;
pub mod force_new_cluster;
mod operator;
mod preflight;
mod preparation;
mod sequence;
mod switch;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use quorate_engine::diag::Diagnostic;
use quorate_engine::observe::join_all;
use quorate_engine::quorum::{MemberIdentity, RestoreRecord, host_address};
use quorate_engine::resource::Refusal;
use quorate_engine::value::{Text, Value};
use quorate_engine::world::{Host, Look, Op, Query, Reply, Step, WantContent, WorldError};

pub use cluster::{Cluster, find as find_cluster};
pub use decision_table::RestoreAction;
pub use operator::{Operator, Proposal, RestoreSource};
pub use preflight::check_disk_space;
pub use preparation::Preparation;
pub use sequence::{OPERATION, Restoring, Survey};

use self::force_new_cluster::Survivor;
use super::api::{self, Call, Credentials, Rejection};
use super::backup::save::Source;
use super::plan::restored_data::remove_staging_dir;
use super::plan::upgrade;
use super::runner;
use super::spec::data_dir::RestorePaths;
use super::spec::member;
use super::spec::version::EtcdRelease;
use super::topology::probe;
use crate::attrs;
use crate::transport::error;

/// Returns true if a release supports `--bump-revision`, which keeps clients from seeing reused
/// revisions. (etcd: CHANGELOG-3.4.md, 3.4.27; CHANGELOG-3.5.md, 3.5.10)
pub(super) fn can_bump_revision(release: EtcdRelease) -> bool {
    match release.minor {
        ..4 => false,
        4 => release.patch >= 27,
        5 => release.patch >= 10,
        _ => true,
    }
}

/// Computes the ID of a cluster bootstrapped with this token and these peer URLs. (etcd:
/// `membership.NewClusterFromURLsMap`)
pub fn cluster_id<'u>(token: &str, peer_urls: impl IntoIterator<Item = &'u str>) -> Text {
    let identity = |of: &[u8]| -> [u8; 8] {
        let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, of);
        hash.as_ref().first_chunk().copied().unwrap_or_default()
    };
    let member = |url: &str| identity(format!("{url}{token}").as_bytes());
    let members: BTreeSet<[u8; 8]> = peer_urls.into_iter().map(member).collect();
    let all: Vec<u8> = members.into_iter().flatten().collect();
    format!("{:x}", u64::from_be_bytes(identity(&all))).into()
}

/// A member recorded in the state.
#[derive(Debug)]
pub struct KnownMember {
    /// The member's object in the state.
    pub object: Value,
    /// How to recover the member's data if the other members are lost.
    pub survivor: Result<Survivor, Refusal>,
    /// The member's name.
    pub name: Text,
    /// The member's host.
    pub host: Host,
    /// The member's client URL.
    pub client_url: String,
    /// True for a permanent learner.
    pub is_learner: bool,
    identity: MemberIdentity,
    /// The address of the member's host.
    address: Text,
    release: Option<EtcdRelease>,
    credentials: Credentials,
    data_dir: String,
    wal_dir: String,
}

impl KnownMember {
    /// Reads a member from its object in the state.
    pub fn of(object: &Value) -> Option<KnownMember> {
        Some(KnownMember {
            object: object.clone(),
            survivor: Survivor::of(object),
            name: member::name(object).ok()?.into(),
            host: attrs::host(object).ok()?,
            identity: probe::identity(object),
            address: host_address(object)?,
            release: attrs::text(object, runner::of(object).version_attr())
                .and_then(upgrade::release),
            client_url: probe::client_url(object)?,
            is_learner: member::is_learner(object),
            credentials: probe::credentials(object),
            data_dir: member::data_dir(object).ok()?,
            wal_dir: runner::wal_path(object).ok()?,
        })
    }

    /// Returns true if a restore left the member's host out, and it has not rejoined.
    pub fn is_excluded_by(&self, record: &RestoreRecord) -> bool {
        record.excluded.contains(&self.address)
    }

    /// Returns the source for saving a snapshot from the running member.
    pub fn source(&self) -> Source {
        let (host, endpoint) = (self.host.clone(), self.client_url.clone());
        Source { host, endpoint, credentials: self.credentials.clone() }
    }

    async fn ask(&self, look: &dyn Look) -> Result<ObservedMember, WorldError> {
        let files = [
            Query::File {
                path: RestorePaths::of(&self.data_dir).token,
                content: WantContent::Always,
            },
            Query::Directory { path: format!("{}/member", self.data_dir) },
            Query::Directory { path: self.data_dir.clone() },
        ];
        let calls = [Call::Status, Call::LocalMembers].map(|call| self.query(call));
        let storage = [self.wal_dir.clone(), format!("{}/member/snap", self.data_dir)];
        let queries = files.into_iter().chain(calls);
        let queries = queries.chain(storage.map(|path| Query::Listing { path }));
        let replies = look.ask(&self.host, queries.collect()).await?;
        // Without a leader, the health check would block for seconds.
        let health = match api::status(replies.get(3)).is_ok_and(|of| of.leader.is_some()) {
            true => look.ask(&self.host, vec![self.query(Call::Health)]).await?,
            false => Vec::new(),
        };
        let marker = match replies.first() {
            Some(Reply::File(file)) => file.content.as_deref().map(String::from_utf8_lossy),
            _ => None,
        };
        Ok(ObservedMember {
            name: self.name.clone(),
            host: self.host.clone(),
            marker: marker.map(|marker| Text::from(&*marker)),
            has_data: matches!(replies.get(1), Some(Reply::Directory { .. })),
            has_data_dir: matches!(replies.get(2), Some(Reply::Directory { .. })),
            endpoint_status: EndpointStatus::of(replies.get(3), health.first()),
            list: api::members(replies.get(4)).ok(),
            denial: api::Denial::finding(replies.get(3)),
            modified: [5, 6].map(|at| last_modified(replies.get(at))),
        })
    }

    /// Queries only etcd. Returns `None` if the member or its host is unreachable.
    async fn status(&self, look: &dyn Look) -> Option<EndpointStatus> {
        let calls = [Call::Status, Call::Health].map(|call| self.query(call));
        let replies = look.ask(&self.host, calls.into()).await.ok()?;
        EndpointStatus::of(replies.first(), replies.get(1))
    }

    fn query(&self, call: Call) -> Query {
        self.credentials.ask(&self.host, call, &self.client_url).query
    }

    /// Returns the steps that remove the restore's files from the host.
    fn clean_up(&self) -> [Step; 2] {
        let (path, what) =
            (RestorePaths::of(&self.data_dir).directory, "temporary restore files".to_owned());
        [remove_staging_dir(&self.host), Step::on(&self.host, Op::RemoveTree { path, what })]
    }
}

/// Returns the latest modification time of the files in a listing.
fn last_modified(listing: Option<&Reply>) -> Option<i64> {
    let Some(Reply::Listing { files, .. }) = listing else { return None };
    files.iter().map(|file| file.modified).max()
}

/// The state of a member before a restore, as reported by its host.
#[derive(Clone, Debug)]
pub struct ObservedMember {
    /// The member's name.
    pub name: Text,
    /// The member's host.
    pub host: Host,
    /// True if the host has member data.
    pub has_data: bool,
    /// The status that the member reports, or `None` if it is unreachable.
    pub endpoint_status: Option<EndpointStatus>,
    /// True if the data directory exists, with or without member data.
    has_data_dir: bool,
    /// The finding if the member denies access to its status.
    denial: Option<Diagnostic>,
    /// The member list, if the member reports it.
    list: Option<api::MemberList>,
    /// The marker of the restore that produced the member's data. Its first line is the token.
    marker: Option<Text>,
    /// When the write-ahead log and the database were last modified, in Unix seconds.
    modified: [Option<i64>; 2],
}

/// The status that a member reports about itself.
#[derive(Clone, Debug)]
pub struct EndpointStatus {
    /// The cluster ID.
    pub cluster: Text,
    /// The member's latest revision.
    pub revision: u64,
    /// True if the cluster serves linearizable reads.
    pub has_quorum: bool,
    /// True if an alarm makes the cluster reject writes.
    pub has_alarm: bool,
}

impl EndpointStatus {
    fn of(status: Option<&Reply>, health: Option<&Reply>) -> Option<EndpointStatus> {
        let status = api::status(status).ok()?;
        let (has_alarm, header) = (!status.alarms().is_empty(), status.header);
        // A learner keeps reporting its last leader after quorum is lost.
        let has_quorum = health.is_some_and(|reply| {
            api::health(Some(reply)).is_ok() && Rejection::of(reply) != Some(Rejection::Learner)
        });
        let (cluster, revision) = (header.cluster_id.into(), header.revision);
        Some(EndpointStatus { cluster, revision, has_quorum, has_alarm })
    }
}

impl ObservedMember {
    /// Describes the member's cluster and revision.
    pub fn status(&self) -> String {
        match &self.endpoint_status {
            Some(status) => format!("cluster {} at revision {}", status.cluster, status.revision),
            None => "not responding".to_owned(),
        }
    }

    /// Returns true if the member's data comes from this restore. The reported cluster ID takes
    /// precedence over the marker, which may be stale.
    fn is_restored_by(&self, record: &RestoreRecord) -> bool {
        let token = || self.marker.as_ref()?.lines().next();
        match &self.endpoint_status {
            Some(endpoint_status) => endpoint_status.cluster == record.service,
            None => token() == Some(&*record.restore.token),
        }
    }

    /// Returns true if the member belongs to a cluster other than the restored one. For an
    /// unreachable member, this is known only until the restore removes its markers.
    pub fn is_foreign(&self, record: &RestoreRecord) -> bool {
        (self.endpoint_status.is_some() || !record.is_over) && !self.is_restored_by(record)
    }
}

/// The state of all members before a restore.
#[derive(Debug, Default)]
pub struct ObservedCluster {
    /// The members whose hosts are reachable.
    pub members: Vec<ObservedMember>,
    /// The unreachable hosts.
    pub unreached: Vec<Host>,
}

impl ObservedCluster {
    /// Returns the IDs of the clusters that serve reads and writes.
    pub fn serving(&self) -> BTreeSet<&Text> {
        self.statuses().filter(|status| status.has_quorum).map(|status| &status.cluster).collect()
    }

    fn statuses(&self) -> impl Iterator<Item = &EndpointStatus> {
        self.members.iter().filter_map(|member| member.endpoint_status.as_ref())
    }

    /// Returns true if members report different cluster IDs, with or without quorum.
    pub fn is_split(&self) -> bool {
        self.statuses().map(|status| &status.cluster).collect::<BTreeSet<_>>().len() > 1
    }

    /// Returns the highest revision that a member reports, or `None` if none is reachable.
    pub fn revision(&self) -> Option<u64> {
        self.statuses().map(|status| status.revision).max()
    }

    /// Returns true if a member may have accepted writes since an earlier observation.
    ///
    /// A member that does not respond may have run in between. It counts if both its log and its
    /// database have changed: failed elections change only the log, and failed starts the database.
    fn has_written_since(&self, earlier: &ObservedCluster) -> bool {
        let has_run = |now: &ObservedMember| {
            let before = earlier.members.iter().find(|before| before.name == now.name);
            before.is_some_and(|before| {
                before.modified.iter().zip(now.modified).all(|(a, b)| *a != b)
            })
        };
        let mut silent = self.members.iter().filter(|member| member.endpoint_status.is_none());
        self.revision() > earlier.revision() || silent.any(has_run)
    }

    /// Returns the markers of the members that this restore has completed, keyed by host name.
    pub fn done(&self, record: &RestoreRecord) -> BTreeMap<Text, Text> {
        let done = self.members.iter().filter(|member| member.is_restored_by(record));
        let done =
            done.filter_map(|member| Some((member.host.name.clone(), member.marker.clone()?)));
        // Check the token, because the etcd user could replace the marker with a link to any file.
        done.filter(|(_, marker)| marker.starts_with(&*record.restore.token)).collect()
    }

    /// Returns true if members have been restored, so the restore can no longer be abandoned.
    pub fn has_begun(&self, record: &RestoreRecord) -> bool {
        record.follows_unfinished
            || self.serving().contains(&record.service)
            || !self.done(record).is_empty()
    }

    /// Returns true if the snapshot of an unfinished restore is still the data to continue with. A
    /// member that is restored in place accepts writes as soon as it starts.
    fn can_repeat(&self, record: &RestoreRecord) -> bool {
        let Some(source) = &record.restore.source_host else { return true };
        self.members.iter().any(|member| member.host.name == *source && member.has_data_dir)
            && !self.members.iter().any(|member| member.is_restored_by(record))
    }

    /// Returns the members that belong to a cluster other than the restored one.
    pub fn foreign<'b>(
        &'b self,
        record: &'b RestoreRecord,
    ) -> impl Iterator<Item = &'b ObservedMember> {
        self.members.iter().filter(|member| member.is_foreign(record))
    }
}

/// Queries all members.
pub async fn observe_members(look: &dyn Look, members: &[KnownMember]) -> ObservedCluster {
    let mut observed = ObservedCluster::default();
    let answers = join_all(members.iter().map(|member| member.ask(look))).await;
    for (member, answer) in members.iter().zip(answers) {
        match answer {
            Ok(response) => observed.members.push(response),
            Err(_) => observed.unreached.push(member.host.clone()),
        }
    }
    observed
}

/// How long to wait for members to serve requests once all have started.
const SERVE_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Waits until the members serve requests as the restored cluster.
///
/// # Errors
/// A member does not serve requests before the timeout.
pub async fn wait_until_serving(
    look: &dyn Look,
    members: &[KnownMember],
    service: &str,
) -> Result<(), WorldError> {
    let is_restored = |status: &EndpointStatus| status.has_quorum && *status.cluster == *service;
    let serves = |member: &ObservedMember| member.endpoint_status.as_ref().is_some_and(is_restored);
    let mut pending = Vec::new();
    let end = tokio::time::Instant::now() + SERVE_TIMEOUT;
    while tokio::time::Instant::now() < end {
        let now = observe_members(look, members).await;
        pending = now.unreached.iter().map(Host::to_string).collect();
        let late = now.members.iter().filter(|member| !serves(member));
        pending.extend(late.map(|member| member.name.to_string()));
        if pending.is_empty() {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let detail = format!(
        "{} did not start serving in cluster {service} within {} s.",
        pending.join(", "),
        SERVE_TIMEOUT.as_secs()
    );
    let help = "The restored data is in place. Run `quorate status` to see the members' last log \
                messages, fix the cause, then run this command again.";
    Err(error::world("Restored cluster is not serving yet", detail, help))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected ID is the one etcd reports when started without any flags.
    #[test]
    fn cluster_id_matches_etcd() {
        assert_eq!(&*cluster_id("etcd-cluster", ["http://localhost:2380"]), "cdf818194e3a8c32");
    }
}
