//! The members of a cluster, and their condition before a restore.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_engine::event::{Event, Events};
use quorate_engine::quorum::lineage::{
    ClusterRecord, Consent, DataAction, Standing, is_split, permit,
};
use quorate_engine::quorum::{ClusterId, MemberIds};
use quorate_engine::world::{Host, Look, Query, Reply, Step, WorldError, join_all};
use quorate_providers::etcd::KnownMember;
use quorate_providers::etcd::runner::{self, systemd};
use quorate_providers::etcd::spec::data_dir;
use quorate_providers::etcd::topology::exchange::{Ask, in_one_round_trip};
use quorate_providers::etcd::topology::member_state::{Location, MemberState};
use quorate_providers::etcd_api::Header;
use quorate_providers::host::steps;
use quorate_transport::path::parent;

use super::restored_data::{STAGING_DIR, remove, restore_dir};

const NOTICE_AFTER: Duration = Duration::from_secs(3);
const KILL_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) async fn survey_member(
    member: &KnownMember,
    look: &dyn Look,
) -> Result<SurveyedMember, WorldError> {
    let location = Location {
        host: member.host.clone(),
        endpoints: vec![member.client_url.clone()],
        credentials: member.credentials.clone(),
        data_dir: member.data_dir.clone(),
        wal_dir: Some(member.wal_dir.clone()),
    };
    in_one_round_trip(look, &location.host, |ask| read_member(member, &location, ask)).await
}

fn read_member(member: &KnownMember, location: &Location, ask: &mut Ask<'_>) -> SurveyedMember {
    let free_for_data = free_bytes(&member.data_dir, ask);
    let free_for_staging = free_bytes(parent(STAGING_DIR), ask);
    let modified = Modified {
        log: last_modified(&member.wal_dir, ask),
        database: last_modified(&format!("{}/member/snap", member.data_dir), ask),
    };
    let has_foreign_restore_dir =
        match ask(Query::Directory { path: restore_dir(&member.data_dir) }) {
            Reply::Directory { owner, .. } => !owner.matches(&data_owner(member)),
            _ => false,
        };
    SurveyedMember {
        known: member.clone(),
        free_for_data,
        free_for_staging,
        modified,
        has_foreign_restore_dir,
        ids_in_log: location.id_of_data(ask),
        has_empty_data: location.has_empty_data(ask),
        state: MemberState::read(location, ask),
    }
}

/// Returns the user that owns the member's data.
pub(super) fn data_owner(member: &KnownMember) -> String {
    systemd::user_of(&member.object).unwrap_or("root".to_owned())
}

/// Returns the steps that stop the member and remove its startup files. A unit is killed,
/// because a leader that exits normally waits for seconds for members that are exiting too.
pub(super) fn stop_member(member: &KnownMember) -> Vec<Step> {
    let kill = systemd::unit_of(&member.object).map(|unit| {
        let words = [r#"systemctl kill --signal=KILL "$0" || true"#, unit];
        steps::script(&member.host, format!("kill {unit} if it runs"), &words, KILL_TIMEOUT)
    });
    let stop = runner::of(&member.object).stop(&member.object, &member.host);
    kill.into_iter().chain(stop.into_iter().flatten()).collect()
}

/// Returns the steps that rename the data of the stopped member.
pub(super) fn set_data_aside(member: &KnownMember) -> Vec<Step> {
    data_dir::set_aside(
        &member.host,
        &member.data_dir,
        Some(member.wal_dir.clone()),
        data_dir::PREVIOUS,
    )
}

/// Returns the steps that remove the temporary files of all restores from the host.
pub(super) fn remove_restore_files(member: &KnownMember) -> [Step; 2] {
    [STAGING_DIR, &restore_dir(&member.data_dir)].map(|path| remove(&member.host, path))
}

fn free_bytes(directory: &str, ask: &mut Ask<'_>) -> Option<u64> {
    match ask(Query::Listing { path: directory.to_owned() }) {
        Reply::Listing { free, .. } => Some(free),
        _ => None,
    }
}

fn last_modified(directory: &str, ask: &mut Ask<'_>) -> Option<i64> {
    match ask(Query::Listing { path: directory.to_owned() }) {
        Reply::Listing { files, .. } => files.iter().map(|file| file.modified).max(),
        _ => None,
    }
}

/// When a member's write-ahead log and database were last modified, in Unix seconds.
#[derive(Clone, Copy, Debug)]
struct Modified {
    log: Option<i64>,
    database: Option<i64>,
}

/// The state of a member before a restore, as reported by its host.
#[derive(Clone, Debug)]
pub struct SurveyedMember {
    /// The member.
    pub known: KnownMember,
    pub(super) state: MemberState,
    /// The IDs in the write-ahead log, if they can be read.
    ids_in_log: Option<MemberIds>,
    /// True if the data directory only has what etcd creates when it starts without its data.
    has_empty_data: bool,
    /// True if another user owns the directory for a restore's data, as during a change of user.
    pub(super) has_foreign_restore_dir: bool,
    /// The free bytes in the data directory, if it exists.
    pub(super) free_for_data: Option<u64>,
    /// The free bytes for an upload.
    pub(super) free_for_staging: Option<u64>,
    modified: Modified,
}

impl SurveyedMember {
    pub(super) fn header(&self) -> Option<&Header> {
        self.state.api.status.as_ref().ok().map(|status| &status.header)
    }

    /// Describes the member's cluster and revision.
    pub fn status(&self) -> String {
        match self.header() {
            Some(header) => {
                format!("cluster {} at revision {}", header.cluster_id, header.revision)
            }
            None => "not responding".to_owned(),
        }
    }

    /// Returns true for a permanent learner, and for a member whose join is unfinished.
    pub(super) fn is_learner(&self) -> bool {
        self.known.is_learner || self.state.api.is_learner()
    }

    /// Returns true if the member has data that a temporary etcd could recover. A start without
    /// data leaves a database but no log entries, from which etcd would bootstrap a new cluster.
    pub(super) fn has_recoverable_data(&self) -> bool {
        // A member that responds has data, whatever its files look like.
        if self.header().is_some() {
            return self.state.has_data;
        }
        self.state.has_data && !self.has_empty_data
    }

    /// Returns the revision that the member reports.
    pub(super) fn revision(&self) -> Option<u64> {
        self.header().map(|header| header.revision)
    }

    fn ids(&self) -> Option<MemberIds> {
        self.header().map(Header::ids).or_else(|| self.ids_in_log.clone())
    }

    /// Returns the cluster of the member's data, if that is one that the state does not know.
    pub fn foreign_cluster(&self, record: Option<&ClusterRecord>) -> Option<ClusterId> {
        match self.standing(record) {
            Standing::Foreign => Some(self.ids()?.cluster_id),
            _ => None,
        }
    }

    /// Returns the standing of the member's data.
    pub(super) fn standing(&self, record: Option<&ClusterRecord>) -> Standing {
        if !self.state.has_data {
            return Standing::Empty;
        }
        match (record, self.ids()) {
            (Some(record), Some(ids)) => record.standing(&ids.cluster_id),
            _ => Standing::Unknown,
        }
    }

    /// Returns true if the member runs on data that it may not use beside the recorded cluster.
    pub fn must_rejoin(&self, record: &ClusterRecord) -> bool {
        let Some(header) = self.header() else { return false };
        let data = record.standing(&header.cluster_id);
        permit(data, Standing::Current, DataAction::Start, Consent::Given).is_err()
    }
}

/// The state of all members before a restore.
#[derive(Debug, Default)]
pub struct SurveyedMembers {
    /// The members whose hosts are reachable.
    pub members: Vec<SurveyedMember>,
    /// The unreachable hosts.
    pub unreached: Vec<Host>,
}

impl SurveyedMembers {
    /// Returns the IDs of the clusters that serve reads and writes.
    pub fn serving(&self) -> BTreeSet<&ClusterId> {
        let healthy = self.members.iter().filter(|member| member.state.api.proves_quorum());
        healthy.filter_map(|member| Some(&member.header()?.cluster_id)).collect()
    }

    /// Returns the standings of the clusters that serve.
    pub(super) fn standings_of_serving(&self, record: &ClusterRecord) -> Vec<Standing> {
        self.serving().into_iter().map(|id| record.standing(id)).collect()
    }

    /// Returns true if any reachable member has data.
    pub fn have_data(&self) -> bool {
        self.members.iter().any(SurveyedMember::has_recoverable_data)
    }

    /// Returns true if members report different cluster IDs, with or without quorum.
    pub fn is_split(&self) -> bool {
        let ids = self.members.iter().filter_map(|member| Some(&member.header()?.cluster_id));
        is_split(ids)
    }

    /// Returns the highest revision that a member reports, or `None` if none is reachable.
    pub fn revision(&self) -> Option<u64> {
        self.members.iter().filter_map(SurveyedMember::revision).max()
    }

    /// Returns true if a member may have accepted writes since an earlier observation.
    pub(super) fn has_written_since(&self, earlier: &SurveyedMembers) -> bool {
        if self.revision() > earlier.revision() {
            return true;
        }
        // A member that does not respond has no revision, but may have run in the meantime.
        earlier.members.iter().zip(&self.members).any(|(before, after)| {
            let is_silent = after.state.api.status.is_err();
            is_silent && has_run(before.modified, after.modified)
        })
    }
}

/// Returns true if a member's log and database have both changed. Failed elections change only the
/// log, and failed starts only the database.
fn has_run(before: Modified, after: Modified) -> bool {
    before.log != after.log && before.database != after.database
}

/// Queries all members, and reports those that keep the operator waiting.
pub(super) async fn observe_members(
    look: &dyn Look,
    members: &[KnownMember],
    events: &dyn Events,
) -> SurveyedMembers {
    let mut observed = SurveyedMembers::default();
    let answers = members.iter().map(async |member| {
        let mut answer = std::pin::pin!(survey_member(member, look));
        if let Ok(answer) = tokio::time::timeout(NOTICE_AFTER, &mut answer).await {
            return answer;
        }
        let why = format!("waiting for its host, or for etcd at {}", member.client_url);
        events.emit(Event::Ailing { addr: member.addr.clone(), why });
        answer.await
    });
    for (member, answer) in members.iter().zip(join_all(answers).await) {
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
        let modified = |log, database| Modified { log: Some(log), database: Some(database) };
        let before = modified(1, 1);
        assert!(!has_run(before, modified(1, 1)));
        assert!(!has_run(before, modified(2, 1)));
        assert!(!has_run(before, modified(1, 2)));
        assert!(has_run(before, modified(2, 2)));
    }
}
