//! Chooses the snapshot that `latest` stands for, and finds the reasons to doubt that choice.
//!
//! Any writer of the bucket chooses the cluster ID, time and revision in an object's name. Such an
//! object may make `latest` stop, but never displaces a snapshot of a cluster that the state knows.

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::quorum::lineage::{ClusterRecord, Standing};
use quorate_engine::state::rfc3339;

use super::REVISION_MARGIN;
use super::source::{CatalogEntry, Storage};

/// The snapshots from which `latest` is chosen.
pub struct Candidates<'a> {
    /// The snapshots in all places, without those that are truncated or skipped.
    pub entries: &'a [CatalogEntry],
    /// The state's record of the cluster, if it has one.
    pub record: Option<&'a ClusterRecord>,
}

/// What the state knows about the cluster that saved a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Provenance {
    /// The snapshot is a file on a member's host, and names no cluster.
    MemberHost,
    /// The cluster is the one that the state describes.
    Current,
    /// A restore that the state records has replaced the cluster.
    Superseded,
    /// The state has no record of the cluster, or does not know that its restore has finished.
    Unknown,
}

/// Why the chosen snapshot may not have the latest data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Doubt {
    /// A cluster that the state does not know has succeeded the one that it describes.
    OutdatedState,
    /// An older snapshot has a higher revision, and belongs to another cluster.
    HigherRevision,
}

impl<'a> Candidates<'a> {
    /// Returns the newest snapshot, preferably of the cluster in the state. Of two copies, the one
    /// on a host wins, because it needs no identity.
    pub fn newest(&self) -> Option<&'a CatalogEntry> {
        let has_current =
            self.entries.iter().any(|entry| self.provenance(entry) == Provenance::Current);
        let is_preferred = |entry: &&CatalogEntry| match self.provenance(entry) {
            Provenance::MemberHost | Provenance::Current => true,
            // The members that a restore left out may still upload their outdated data.
            Provenance::Superseded => !has_current,
            Provenance::Unknown => self.record.is_none(),
        };
        let rank =
            |entry: &&CatalogEntry| (entry.saved, entry.storage == Storage::Host, entry.revision);
        let preferred = self.entries.iter().filter(is_preferred).max_by_key(rank);
        preferred.or_else(|| self.entries.iter().max_by_key(rank))
    }

    /// Checks that no other snapshot may have later data than the `chosen` one.
    ///
    /// # Errors
    /// Names both snapshots, so that the operator can choose.
    pub fn check(&self, chosen: &CatalogEntry) -> Result<(), Diagnostic> {
        let doubts =
            self.entries.iter().filter_map(|other| Some((other, self.doubt(chosen, other)?)));
        let Some((rival, doubt)) = doubts.max_by_key(|(other, _)| other.saved) else {
            return Ok(());
        };
        let (why, advice) = match doubt {
            Doubt::OutdatedState => (
                "The second is of a cluster that the state does not know. The state may be old, \
                 such as a copy from before a restore, or someone else has written to the bucket.",
                "Use the newest copy of the state. If there is none, name",
            ),
            Doubt::HigherRevision => (
                "The first is newer, but the second is of another cluster and has a higher \
                 revision.",
                "Name",
            ),
        };
        let detail = format!(
            "Either of these snapshots may have the latest data:\n{}\n{}\n{why} Nothing was \
             restored.",
            describe(chosen),
            describe(rival)
        );
        let help = help!(
            "{advice} the snapshot that you want instead of `latest`. `{}` shows all of them.",
            Quorate::SnapshotList
        );
        Err(Diagnostic::error("The latest snapshot is ambiguous", detail).help(help))
    }

    fn provenance(&self, entry: &CatalogEntry) -> Provenance {
        let Some(id) = entry.cluster_id() else { return Provenance::MemberHost };
        match self.record.map(|record| record.standing(&id.into())) {
            Some(Standing::Current) => Provenance::Current,
            Some(Standing::Superseded) => Provenance::Superseded,
            _ => Provenance::Unknown,
        }
    }

    fn doubt(&self, chosen: &CatalogEntry, other: &CatalogEntry) -> Option<Doubt> {
        let lead = revisions_ahead(other, chosen);
        match (self.provenance(chosen), self.provenance(other)) {
            // The state favors neither. The newest may be of a cluster that was created by mistake.
            (Provenance::Unknown, Provenance::Unknown) => {
                let is_other_cluster = other.cluster_id() != chosen.cluster_id();
                (is_other_cluster && lead > 0).then_some(Doubt::HigherRevision)
            }
            (_, Provenance::Unknown) if self.record.is_some() => {
                if other.saved > chosen.saved {
                    return Some(Doubt::OutdatedState);
                }
                // Members that a restore left out may have saved the newest snapshot of all. But a
                // cluster from before the current one has no claim, whatever its revision.
                let is_successor = lead > 0 && self.follows_current_cluster(other);
                is_successor.then_some(Doubt::OutdatedState)
            }
            // A restore has discarded that data on purpose.
            (Provenance::MemberHost, Provenance::Superseded) => None,
            // A file on a host names no cluster, but only a restore makes revisions differ this
            // much. The chosen snapshot is then of a member that this restore left out.
            (Provenance::MemberHost | Provenance::Superseded, _) => {
                (lead > REVISION_MARGIN / 2).then_some(Doubt::HigherRevision)
            }
            _ => None,
        }
    }

    /// Returns true if the current cluster had uploaded a snapshot before this one was saved.
    fn follows_current_cluster(&self, later: &CatalogEntry) -> bool {
        let mut earlier = self.entries.iter().filter(|entry| entry.saved < later.saved);
        earlier.any(|entry| self.provenance(entry) == Provenance::Current)
    }
}

/// Returns by how much the revision of `entry` exceeds that of `base`. An unreadable revision is no
/// evidence of later data, so it yields 0.
fn revisions_ahead(entry: &CatalogEntry, base: &CatalogEntry) -> u64 {
    match (entry.revision, base.revision) {
        (Some(revision), Some(base)) => revision.saturating_sub(base),
        _ => 0,
    }
}

fn describe(entry: &CatalogEntry) -> String {
    let revision = entry.revision.map_or_else(|| "unknown".to_owned(), |known| known.to_string());
    format!("  {}\n    revision {revision}, saved {}", entry.source, rfc3339(entry.saved))
}

#[cfg(test)]
mod tests {
    use super::super::source::{SnapshotSource, Upload};
    use super::*;

    const RESTORED: u64 = REVISION_MARGIN + 2413;
    const OUTDATED: &str = "The state may be old";
    const HIGHER: &str = "has a higher revision";

    fn file(saved: i64, revision: u64) -> CatalogEntry {
        CatalogEntry {
            source: SnapshotSource::Host { host: "infra0".into(), path: format!("/{saved}.db") },
            saved,
            size: 1,
            revision: Some(revision),
            is_truncated: false,
            is_unconfirmed: false,
            storage: Storage::Host,
        }
    }

    fn object(cluster_id: &str, saved: i64, revision: u64) -> CatalogEntry {
        CatalogEntry {
            source: SnapshotSource::Bucket(format!("s3://b/p/{saved}-{cluster_id}.age")),
            storage: Storage::Bucket(Upload { endpoint: None, cluster_id: cluster_id.into() }),
            ..file(saved, revision)
        }
    }

    /// Returns the record of a cluster that has had these IDs, separated by spaces, oldest first.
    fn record(ids: &str) -> ClusterRecord {
        ids.split(' ').fold(ClusterRecord::default(), |record, id| record.imported_as(id.into()))
    }

    /// Asserts that `latest` is the last of the entries.
    #[track_caller]
    fn assert_takes_last(recorded: Option<&str>, entries: &[CatalogEntry]) {
        let record = recorded.map(record);
        let candidates = Candidates { entries, record: record.as_ref() };
        assert_eq!(candidates.newest(), entries.last());
        assert_eq!(candidates.check(entries.last().unwrap()), Ok(()));
    }

    /// Asserts that `latest` stops, and names the last two entries.
    #[track_caller]
    fn assert_stops(recorded: Option<&str>, entries: &[CatalogEntry], reason: &str) {
        let record = recorded.map(record);
        let candidates = Candidates { entries, record: record.as_ref() };
        let error = candidates.check(candidates.newest().unwrap()).unwrap_err();
        assert!(error.detail.contains(reason), "{}", error.detail);
        for entry in entries.iter().rev().take(2) {
            assert!(error.detail.contains(&entry.source.to_string()), "{}", error.detail);
        }
    }

    #[test]
    fn newest_snapshot_is_chosen_and_its_copy_on_a_host_is_preferred() {
        for recorded in [None, Some("a")] {
            assert_takes_last(recorded, &[object("a", 1, 5), object("a", 2, 6), file(2, 6)]);
            assert_takes_last(recorded, &[file(2, 6), object("a", 3, 7)]);
        }
        assert_eq!(Candidates { entries: &[], record: None }.newest(), None);
    }

    #[test]
    fn newer_snapshot_of_an_unknown_cluster_means_that_the_state_may_be_old() {
        for own in [object("a", 1, 1937), file(1, 1937)] {
            // The cluster was restored, or created again.
            for revision in [RESTORED, 1] {
                let entries = [object("b", 2, revision), own.clone(), object("b", 3, revision)];
                assert_stops(Some("a"), &entries, OUTDATED);
            }
        }
    }

    #[test]
    fn members_that_a_restore_left_out_do_not_hide_the_restored_cluster() {
        for stale in [object("a", 3, 1940), file(3, 1940)] {
            let entries = [object("a", 1, 1937), object("b", 2, RESTORED), stale];
            assert_stops(Some("a"), &entries, OUTDATED);
        }
        for recorded in [None, Some("b")] {
            for restored in [object("b", 2, RESTORED), file(2, RESTORED)] {
                assert_stops(recorded, &[restored, file(3, 1940)], HIGHER);
            }
        }
    }

    #[test]
    fn newer_snapshot_of_a_superseded_cluster_is_known_history() {
        for restored in [object("b", 2, RESTORED), object("b", 2, 1)] {
            assert_takes_last(Some("a b"), &[object("a", 3, 1940), restored]);
        }
        assert_takes_last(Some("a b"), &[object("a", 1, RESTORED), file(2, 1)]);
    }

    #[test]
    fn superseded_cluster_counts_until_the_restored_one_has_uploaded() {
        assert_takes_last(Some("a b"), &[file(1, 1937), object("a", 2, 1940)]);
        assert_stops(Some("a b"), &[file(1, RESTORED), object("a", 2, 1940)], HIGHER);
        assert_stops(Some("a b"), &[object("a", 1, 1937), object("c", 2, RESTORED)], OUTDATED);
    }

    #[test]
    fn host_that_has_the_newest_data_is_used_with_an_outdated_state() {
        let entries = [object("a", 1, 1937), object("b", 2, RESTORED), file(2, RESTORED)];
        assert_takes_last(Some("a"), &entries);
    }

    #[test]
    fn cluster_from_before_the_current_one_is_ignored() {
        for own in [object("a", 3, 5), file(3, 5)] {
            assert_takes_last(Some("a"), &[object("z", 1, RESTORED), object("a", 2, 4), own]);
        }
    }

    #[test]
    fn slightly_lower_revision_on_another_host_is_no_doubt() {
        assert_takes_last(Some("a"), &[file(1, 101), file(2, 100)]);
    }

    #[test]
    fn without_a_known_cluster_the_newest_must_have_the_highest_revision() {
        for recorded in [None, Some("c")] {
            assert_takes_last(recorded, &[object("a", 1, 1937), object("b", 2, RESTORED)]);
            assert_stops(recorded, &[object("a", 1, 1937), object("b", 2, 1)], HIGHER);
        }
    }
}
