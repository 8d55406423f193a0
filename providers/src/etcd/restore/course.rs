//! The table that decides how `quorate restore` goes on from an earlier run: by the record in the
//! state, and by what the members say of themselves.

use quorate_engine::quorum::RestoreRecord;

use super::Before;

/// The next thing to do for a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Course {
    /// All members begin again with the snapshot that was given.
    Begin,
    /// All members begin again with what the remaining ones know.
    Rescue,
    /// Those that have the data of an unfinished restore keep them, and the others get them, too.
    GoOn,
    /// The new cluster serves. Nobody gets the snapshot any more: members with other data join it
    /// without them.
    Join,
    /// No member has begun again, and the cluster serves as before: that stays so.
    TakeBack,
    /// There is nothing to restore.
    Nothing,
}

/// The last restore, as the state has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Earlier {
    /// Nothing, or one whose cluster has no other beside it.
    None,
    /// It is unfinished.
    Unfinished,
    /// It is over, and members of another cluster answer.
    Divided,
}

/// The snapshot that was given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Given {
    None,
    /// It is that of the last restore.
    Same,
    Other,
}

/// The cluster that answers reads and writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Serves {
    Nobody,
    /// It is the one that the last restore made.
    New,
    Other,
}

impl Course {
    /// Decides by the last restore in the state, the SHA-256 of the snapshot that was given, and
    /// the members.
    pub fn of(record: Option<&RestoreRecord>, given: Option<&str>, before: &Before) -> Course {
        let serving = before.serving();
        let earlier = match record {
            Some(record) if !record.is_over => Earlier::Unfinished,
            Some(record) if before.foreign(record).next().is_some() => Earlier::Divided,
            _ => Earlier::None,
        };
        let is_same = |sha256| record.is_some_and(|last| last.restore.snapshot.sha256 == sha256);
        let given = match given {
            None => Given::None,
            Some(sha256) if is_same(sha256) => Given::Same,
            Some(_) => Given::Other,
        };
        let serves = match record {
            Some(record) if serving.contains(&record.service) => Serves::New,
            _ if serving.is_empty() => Serves::Nobody,
            _ => Serves::Other,
        };
        let has_begun = record.is_some_and(|record| before.has_begun(record));
        decide(earlier, given, serves, has_begun)
    }
}

/// The first row that fits counts.
fn decide(earlier: Earlier, given: Given, serves: Serves, has_begun: bool) -> Course {
    match (earlier, given, serves, has_begun) {
        (Earlier::Unfinished, Given::None | Given::Same, Serves::New, _) => Course::Join,
        (Earlier::Unfinished, Given::None, Serves::Other, false) => Course::TakeBack,
        (Earlier::Unfinished, Given::None | Given::Same, _, _) => Course::GoOn,
        (_, Given::Same | Given::Other, _, _) => Course::Begin,
        (Earlier::Divided, Given::None, Serves::New, _) => Course::Join,
        (_, Given::None, Serves::Nobody, _) => Course::Rescue,
        (_, Given::None, _, _) => Course::Nothing,
    }
}

#[cfg(test)]
mod tests {
    use quorate_engine::quorum::Restore;
    use quorate_engine::world::{Host, LocalFile};

    use super::super::{MemberBefore, Says};
    use super::*;

    fn record(is_over: bool) -> RestoreRecord {
        let snapshot = LocalFile { path: "a.db".into(), size: 1, sha256: "aa".to_owned() };
        let restore = Restore {
            snapshot,
            version: None,
            token: "word".into(),
            program: None,
            raises_revisions: true,
            lacks_checksum: false,
            done: Default::default(),
        };
        RestoreRecord {
            restore,
            service: "new".into(),
            since: String::new(),
            is_over,
            follows_unfinished: false,
        }
    }

    /// A member that says its cluster, or whose host has a note.
    fn member(cluster: &str, note: &str) -> MemberBefore {
        let says = Says { cluster: cluster.into(), revision: 1, has_quorum: true };
        MemberBefore {
            name: "a".into(),
            host: Host { name: "h".into(), connection: "{}".into() },
            has_data: true,
            says: Some(says).filter(|_| !cluster.is_empty()),
            free: None,
            note: Some(note.into()).filter(|_| !note.is_empty()),
        }
    }

    #[test]
    fn an_earlier_run_counts_by_its_record_and_by_what_members_say() {
        let (unfinished, over) = (Some(record(false)), Some(record(true)));
        let (old, new, down) = (member("old", ""), member("new", "word"), member("", ""));
        // Its connection broke before the note on the host was removed.
        let cleaned = member("new", "");
        let given = member("", "word");
        let forgotten = member("old", "word");
        let second = Some(RestoreRecord { follows_unfinished: true, ..record(false) });
        let rows = [
            // A restore that is over is over, whatever its clean-up has left: the same file begins
            // anew.
            (&over, Some("aa"), vec![&new, &new, &cleaned], Course::Begin),
            (&None, Some("aa"), vec![&forgotten, &old], Course::Begin),
            // Notes without a record say nothing.
            (&None, None, vec![&given], Course::Rescue),
            (&over, None, vec![&given], Course::Rescue),
            (&None, None, vec![&old, &old], Course::Nothing),
            // It was cut off.
            (&unfinished, Some("aa"), vec![&given, &old, &old], Course::GoOn),
            (&unfinished, None, vec![&given, &old, &old], Course::GoOn),
            (&unfinished, None, vec![&given, &down], Course::GoOn),
            (&unfinished, Some("bb"), vec![&given, &down], Course::Begin),
            // Clients may have written to it since.
            (&unfinished, Some("aa"), vec![&new, &new, &down], Course::Join),
            (&unfinished, None, vec![&new, &new, &old], Course::Join),
            (&unfinished, None, vec![&old, &old, &old], Course::TakeBack),
            // The cluster that serves is half of an earlier restore.
            (&second, None, vec![&old, &old, &down], Course::GoOn),
            // Somebody else has brought the cluster back since.
            (&unfinished, None, vec![&forgotten, &old, &old], Course::TakeBack),
            // Members of the former cluster are back.
            (&over, None, vec![&new, &new, &old, &old, &old], Course::Join),
            (&over, None, vec![&new, &new, &down], Course::Nothing),
        ];
        for (record, given, members, expected) in rows {
            let members = members.into_iter().cloned().collect();
            let before = Before { members, unreached: Vec::new() };
            let course = Course::of(record.as_ref(), given, &before);
            assert_eq!(course, expected, "{record:?} {given:?} {before:?}");
        }
    }
}
