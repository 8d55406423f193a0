//! The members of a cluster, and their condition before a restore.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::diag::Diagnostic;
use quorate_engine::observe::join_all;
use quorate_engine::quorum::{MemberIdentity, RestoreRecord, host_address};
use quorate_engine::value::{Text, Value};
use quorate_engine::world::{Host, Look, Query, Reply, Step, WorldError};

use super::restored_data::{STAGING_DIR, remove, restore_dir};
use crate::attrs;
use crate::etcd::api::{self, Call, Credentials, Rejection};
use crate::etcd::backup::save::Source;
use crate::etcd::plan::upgrade;
use crate::etcd::runner::{self, systemd};
use crate::etcd::spec::version::EtcdRelease;
use crate::etcd::spec::{data_dir, member};
use crate::etcd::topology::probe;
use crate::host::steps;
use crate::transport::path::parent;

const KILL_TIMEOUT: Duration = Duration::from_secs(30);

/// A member in the state or in a plan.
#[derive(Clone, Debug)]
pub struct KnownMember {
    /// The address of the member's object.
    pub addr: InstanceAddr,
    /// The member's object.
    pub object: Value,
    /// The member's name.
    pub name: Text,
    /// The member's host.
    pub host: Host,
    /// The member's client URL.
    pub client_url: String,
    /// True for a permanent learner.
    pub is_learner: bool,
    /// The etcd release, if it is known.
    pub release: Option<EtcdRelease>,
    /// The address of the member's host.
    pub address: Text,
    pub(super) identity: MemberIdentity,
    pub(super) peer_url: Text,
    pub(super) credentials: Credentials,
    pub(super) data_dir: String,
    pub(super) wal_dir: String,
}

impl KnownMember {
    /// Reads a member from its object. Returns `None` if its name or location is unknown.
    pub fn of(addr: &InstanceAddr, object: &Value) -> Option<KnownMember> {
        Some(KnownMember {
            addr: addr.clone(),
            object: object.clone(),
            peer_url: probe::member_key(object)?.peer_url,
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

    /// Returns the source for saving a snapshot from the running member.
    pub fn source(&self) -> Source {
        let (host, endpoint) = (self.host.clone(), self.client_url.clone());
        Source { host, endpoint, credentials: self.credentials.clone() }
    }

    async fn ask(&self, look: &dyn Look) -> Result<ObservedMember, WorldError> {
        let data = format!("{}/member", self.data_dir);
        let listings =
            [&self.wal_dir, &format!("{data}/snap"), &self.data_dir, parent(STAGING_DIR)];
        let queries = [Call::Status, Call::LocalMembers].map(|call| self.query(call)).into_iter();
        let queries = queries
            .chain(listings.map(|path| Query::Listing { path: path.to_owned() }))
            .chain([data, restore_dir(&self.data_dir)].map(|path| Query::Directory { path }))
            .chain(probe::ask_for_mounts(&self.object, &self.data_dir));
        let mut replies = look.ask(&self.host, queries.collect()).await?.into_iter();
        let [status, list, wal, snap, disk, staging, data, restore] =
            [(); 8].map(|()| replies.next());
        // Without a leader, the health check would block for seconds.
        let health = match api::status(status.as_ref()).is_ok_and(|of| of.leader.is_some()) {
            true => look.ask(&self.host, vec![self.query(Call::Health)]).await?,
            false => Vec::new(),
        };
        let [free_for_data, free_for_staging] = [disk, staging].map(|listing| match listing {
            Some(Reply::Listing { free, .. }) => Some(free),
            _ => None,
        });
        Ok(ObservedMember {
            known: self.clone(),
            has_data: data != Some(Reply::Absent),
            endpoint_status: EndpointStatus::of(status.as_ref(), health.first()),
            list: api::members(list.as_ref()).ok(),
            denial: api::Denial::finding(status.as_ref()),
            unmounted: probe::missing_mount(replies.as_slice()).map(str::to_owned),
            has_foreign_restore_dir: matches!(restore,
                Some(Reply::Directory { owner, .. }) if !owner.matches(&self.owner())),
            free_for_data,
            free_for_staging,
            modified: [wal, snap].map(|listing| last_modified(listing.as_ref())),
        })
    }

    /// Returns the user that owns the member's data.
    pub(super) fn owner(&self) -> String {
        systemd::user_of(&self.object).unwrap_or("root".to_owned())
    }

    fn query(&self, call: Call) -> Query {
        self.credentials.ask(&self.host, call, &self.client_url).query
    }

    /// Returns the steps that stop the member and remove its startup files. A unit is killed,
    /// because a leader that exits normally waits for seconds for members that are exiting too.
    pub(super) fn stop(&self) -> Vec<Step> {
        let kill = systemd::unit_of(&self.object).map(|unit| {
            let words = ["sh", "-c", r#"systemctl kill --signal=KILL "$0" || true"#, unit];
            steps::run(&self.host, &words, KILL_TIMEOUT)
        });
        let stop = runner::of(&self.object).stop(&self.object, &self.host);
        kill.into_iter().chain(stop.into_iter().flatten()).collect()
    }

    /// Returns the steps that rename the data of the stopped member.
    pub(super) fn set_aside(&self) -> Vec<Step> {
        data_dir::set_aside(
            &self.host,
            &self.data_dir,
            Some(self.wal_dir.clone()),
            data_dir::PREVIOUS,
        )
    }

    /// Returns the steps that remove the temporary files of all restores from the host.
    pub(super) fn remove_restore_files(&self) -> [Step; 2] {
        [STAGING_DIR, &restore_dir(&self.data_dir)].map(|path| remove(&self.host, path))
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
    /// The member.
    pub known: KnownMember,
    /// False if the host is known to have no member data.
    pub(super) has_data: bool,
    /// The finding if the member denies access to its status.
    pub(super) denial: Option<Diagnostic>,
    /// The member list, if the member reports it.
    pub(super) list: Option<api::MemberList>,
    /// The mount point of the member's data, if nothing is mounted there.
    pub(super) unmounted: Option<String>,
    /// True if another user owns the directory for a restore's data, as during a change of user.
    pub(super) has_foreign_restore_dir: bool,
    /// The free bytes in the data directory, if it exists.
    pub(super) free_for_data: Option<u64>,
    /// The free bytes for an upload.
    pub(super) free_for_staging: Option<u64>,
    /// The status that the member reports, or `None` if it does not respond.
    endpoint_status: Option<EndpointStatus>,
    /// When the write-ahead log and the database were last modified, in Unix seconds.
    modified: [Option<i64>; 2],
}

/// The status that a member reports about itself.
#[derive(Clone, Debug)]
struct EndpointStatus {
    cluster: Text,
    revision: u64,
    /// True if the cluster serves linearizable reads.
    has_quorum: bool,
}

impl EndpointStatus {
    fn of(status: Option<&Reply>, health: Option<&Reply>) -> Option<EndpointStatus> {
        let header = api::status(status).ok()?.header;
        // A learner keeps reporting its last leader after quorum is lost.
        let has_quorum = health.is_some_and(|reply| {
            api::health(Some(reply)).is_ok() && Rejection::of(reply) != Some(Rejection::Learner)
        });
        let (cluster, revision) = (header.cluster_id.into(), header.revision);
        Some(EndpointStatus { cluster, revision, has_quorum })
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

    /// Returns the revision that the member reports.
    pub(super) fn revision(&self) -> Option<u64> {
        self.endpoint_status.as_ref().map(|status| status.revision)
    }

    /// Returns true if the member reports a cluster other than the restored one.
    pub fn is_foreign(&self, record: &RestoreRecord) -> bool {
        self.endpoint_status.as_ref().is_some_and(|status| status.cluster != record.cluster_id)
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
    pub(super) fn has_written_since(&self, earlier: &ObservedCluster) -> bool {
        let pairs = earlier.members.iter().zip(&self.members);
        let mut silent = pairs.filter(|(_, now)| now.endpoint_status.is_none());
        self.revision() > earlier.revision()
            || silent.any(|(before, now)| has_run(before.modified, now.modified))
    }
}

/// Returns true if a member's log and database have both changed. Failed elections change only the
/// log, and failed starts only the database.
fn has_run(before: [Option<i64>; 2], now: [Option<i64>; 2]) -> bool {
    before.iter().zip(now).all(|(before, now)| *before != now)
}

/// Queries all members.
pub(super) async fn observe_members(look: &dyn Look, members: &[KnownMember]) -> ObservedCluster {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silent_member_has_written_if_its_log_and_database_changed() {
        for (now, expected) in [([1, 1], false), ([2, 1], false), ([1, 2], false), ([2, 2], true)] {
            assert_eq!(has_run([Some(1); 2], now.map(Some)), expected, "{now:?}");
        }
    }
}
