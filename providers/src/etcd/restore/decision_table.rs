//! Decision table for `quorate restore`: the record of the last restore and the members' current
//! status determine how to proceed.

use quorate_engine::quorum::RestoreRecord;

use super::ObservedCluster;

/// What `quorate restore` does next for a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreAction {
    /// Restore all members from the given snapshot.
    FromSnapshot,
    /// Restore all members from the data of the surviving members.
    FromSurvivors,
    /// Resume an interrupted restore, or repeat it if the restored members cannot keep their data.
    Resume,
    /// The restored cluster is serving, so the snapshot is no longer used. Members with other data
    /// discard it and join.
    Join,
    /// Abandon the restore: no member was restored, and the original cluster is still serving.
    Abandon,
    /// There is nothing to restore.
    Nothing,
}

/// The last restore recorded in the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LastRestore {
    /// There was none, or it finished and no other cluster has appeared.
    None,
    /// It was interrupted.
    Unfinished,
    /// It finished, but members of another cluster respond.
    Split,
}

/// The snapshot given on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Given {
    None,
    /// The snapshot of the last restore.
    Same,
    Other,
}

/// Which cluster serves reads and writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Serving {
    None,
    /// The cluster created by the last restore.
    New,
    Other,
}

impl RestoreAction {
    /// Chooses the action from the last restore, the SHA-256 of the given snapshot, and the
    /// members' status.
    pub fn of(
        record: Option<&RestoreRecord>,
        given: Option<&str>,
        before: &ObservedCluster,
    ) -> RestoreAction {
        let serving = before.serving();
        let earlier = match record {
            Some(record) if !record.is_over => LastRestore::Unfinished,
            Some(record) if before.foreign(record).next().is_some() => LastRestore::Split,
            _ => LastRestore::None,
        };
        let is_same = |sha256| record.is_some_and(|last| last.restore.snapshot.sha256 == sha256);
        let given = match given {
            None => Given::None,
            Some(sha256) if is_same(sha256) => Given::Same,
            Some(_) => Given::Other,
        };
        let serves = match record {
            Some(record) if serving.contains(&record.service) => Serving::New,
            _ if serving.is_empty() => Serving::None,
            _ => Serving::Other,
        };
        let has_begun = record.is_some_and(|record| before.has_begun(record));
        let is_outdated = given == Given::None && record.is_some_and(|of| !before.can_repeat(of));
        let action = match decide(earlier, given, serves, has_begun) {
            RestoreAction::Resume if is_outdated => RestoreAction::FromSurvivors,
            action => action,
        };
        tracing::trace!(target: "decision_table", "restore: {action:?}");
        action
    }
}

/// The first matching row wins.
fn decide(earlier: LastRestore, given: Given, serves: Serving, has_begun: bool) -> RestoreAction {
    match (earlier, given, serves, has_begun) {
        (LastRestore::Unfinished, Given::None | Given::Same, Serving::New, _) => {
            RestoreAction::Join
        }
        (LastRestore::Unfinished, Given::None, Serving::Other, false) => RestoreAction::Abandon,
        (LastRestore::Unfinished, Given::None | Given::Same, _, _) => RestoreAction::Resume,
        (_, Given::Same | Given::Other, _, _) => RestoreAction::FromSnapshot,
        (LastRestore::Split, Given::None, Serving::New, _) => RestoreAction::Join,
        (_, Given::None, Serving::None, _) => RestoreAction::FromSurvivors,
        (_, Given::None, _, _) => RestoreAction::Nothing,
    }
}

#[cfg(test)]
mod tests {
    use quorate_engine::quorum::Restore;
    use quorate_engine::world::{Host, LocalFile};

    use super::super::{EndpointStatus, ObservedMember};
    use super::*;

    fn record(is_over: bool) -> RestoreRecord {
        let snapshot = LocalFile { path: "a.db".into(), size: 1, sha256: "aa".to_owned() };
        let restore = Restore {
            snapshot,
            source_host: None,
            prepared: Default::default(),
            version: None,
            token: "word".into(),
            program: None,
            revision_bump: 1,
            revision: 2,
            lacks_checksum: false,
            done: Default::default(),
        };
        RestoreRecord {
            restore,
            service: "new".into(),
            since: String::new(),
            is_over,
            follows_unfinished: false,
            has_served: false,
            excluded: Default::default(),
            previous: None,
        }
    }

    /// Returns a member that reports a cluster ID, has a restore marker, or both.
    fn member(cluster: &str, marker: &str) -> ObservedMember {
        let status = EndpointStatus {
            cluster: cluster.into(),
            revision: 1,
            has_quorum: true,
            has_alarm: false,
        };
        ObservedMember {
            name: "a".into(),
            host: Host { name: "h".into(), connection: "{}".into() },
            has_data: true,
            modified: [Some(1); 2],
            endpoint_status: Some(status).filter(|_| !cluster.is_empty()),
            has_data_dir: true,
            denial: None,
            list: None,
            marker: Some(marker.into()).filter(|_| !marker.is_empty()),
        }
    }

    #[test]
    fn action_depends_on_record_and_member_status() {
        let (unfinished, over) = (Some(record(false)), Some(record(true)));
        let (old, new, down) = (member("old", ""), member("new", "word"), member("", ""));
        // The connection dropped before the marker on the host was removed.
        let cleaned = member("new", "");
        let given = member("", "word");
        let forgotten = member("old", "word");
        let second = Some(RestoreRecord { follows_unfinished: true, ..record(false) });
        let mut in_place = record(false);
        in_place.restore.source_host = Some("h".into());
        let (in_place, wiped) =
            (Some(in_place), ObservedMember { has_data_dir: false, ..down.clone() });
        let rows = [
            // A member that was restored alone may have accepted writes.
            (&in_place, None, vec![&given, &down], RestoreAction::FromSurvivors),
            (&in_place, None, vec![&down, &down], RestoreAction::Resume),
            (&in_place, None, vec![&wiped], RestoreAction::FromSurvivors),
            (&in_place, None, vec![&new, &down], RestoreAction::Join),
            // Leftover markers do not reopen a finished restore: the same file starts a new one.
            (&over, Some("aa"), vec![&new, &new, &cleaned], RestoreAction::FromSnapshot),
            (&None, Some("aa"), vec![&forgotten, &old], RestoreAction::FromSnapshot),
            // Markers without a record are ignored.
            (&None, None, vec![&given], RestoreAction::FromSurvivors),
            (&over, None, vec![&given], RestoreAction::FromSurvivors),
            (&None, None, vec![&old, &old], RestoreAction::Nothing),
            // The restore was interrupted.
            (&unfinished, Some("aa"), vec![&given, &old, &old], RestoreAction::Resume),
            (&unfinished, None, vec![&given, &old, &old], RestoreAction::Resume),
            (&unfinished, None, vec![&given, &down], RestoreAction::Resume),
            (&unfinished, Some("bb"), vec![&given, &down], RestoreAction::FromSnapshot),
            // Clients may have written to the new cluster since.
            (&unfinished, Some("aa"), vec![&new, &new, &down], RestoreAction::Join),
            (&unfinished, None, vec![&new, &new, &old], RestoreAction::Join),
            (&unfinished, None, vec![&old, &old, &old], RestoreAction::Abandon),
            // The serving cluster is part of an earlier, unfinished restore.
            (&second, None, vec![&old, &old, &down], RestoreAction::Resume),
            // The cluster was recovered by other means.
            (&unfinished, None, vec![&forgotten, &old, &old], RestoreAction::Abandon),
            // Members of the previous cluster are back.
            (&over, None, vec![&new, &new, &old, &old, &old], RestoreAction::Join),
            (&over, None, vec![&new, &new, &down], RestoreAction::Nothing),
        ];
        for (record, given, members, expected) in rows {
            let members = members.into_iter().cloned().collect();
            let before = ObservedCluster { members, unreached: Vec::new() };
            let course = RestoreAction::of(record.as_ref(), given, &before);
            assert_eq!(course, expected, "{record:?} {given:?} {before:?}");
        }
    }

    #[test]
    fn silent_member_has_written_if_its_log_and_database_changed() {
        let cluster = |modified: [i64; 2]| ObservedCluster {
            members: vec![ObservedMember { modified: modified.map(Some), ..member("", "") }],
            unreached: Vec::new(),
        };
        for (now, expected) in [([1, 1], false), ([2, 1], false), ([1, 2], false), ([2, 2], true)] {
            assert_eq!(cluster(now).has_written_since(&cluster([1, 1])), expected, "{now:?}");
        }
    }
}
