//! A verified snapshot that is open for reading its keys.

use std::fs::File;
use std::io::Seek as _;
use std::path::Path;

use quorate_engine::diag::Diagnostic;

use super::bolt::Database;
use super::mvcc::{self, Revision};
use super::{Digests, Snapshot, compact_revision, not_a_snapshot, read_error, scan_failure};

/// A snapshot whose checksum was verified, if it has one. It needs no path, so a download can be a
/// file without a name, which no crash leaves behind.
pub struct OpenSnapshot {
    /// What messages call it: its path, its URL, or `the running cluster`.
    pub name: String,
    /// The length of the file in bytes.
    pub size: u64,
    /// SHA-256 of the whole file, lower-case hex.
    pub sha256: String,
    /// The latest revision that a scan visits.
    pub revision: u64,
    /// False for a copy of a member's database, in which damage can go unnoticed.
    pub has_checksum: bool,
    database: Database,
}

impl OpenSnapshot {
    /// Opens and verifies a local file.
    ///
    /// # Errors
    /// Fails if the file is unreadable, not a snapshot, truncated or corrupt.
    pub fn at(path: &Path) -> Result<OpenSnapshot, Diagnostic> {
        let file = File::open(path).map_err(|error| *read_error(path, &error))?;
        OpenSnapshot::of(file, path.display().to_string())
    }

    /// Verifies a file from its start.
    ///
    /// # Errors
    /// Fails if the file is unreadable, not a snapshot, truncated or corrupt.
    pub fn of(mut file: File, name: String) -> Result<OpenSnapshot, Diagnostic> {
        let path = Path::new(&name);
        let read_error = |error| *read_error(path, &error);
        file.rewind().map_err(read_error)?;
        let copy = file.try_clone().map_err(read_error)?;
        let Snapshot { size, sha256, revision, has_checksum, .. } =
            Snapshot::verify_file(copy, path, path, Digests::of).map_err(|error| *error)?;
        let database = Database::open(file).map_err(read_error)?;
        let database = database.ok_or_else(|| *not_a_snapshot(path))?;
        Ok(OpenSnapshot { name, size, sha256, revision, has_checksum, database })
    }

    /// Returns the size in bytes that counts toward etcd's quota. A member's own file is longer,
    /// because bbolt extends it ahead of its pages.
    pub fn database_size(&self) -> u64 {
        if self.has_checksum { self.size } else { self.database.size }
    }

    /// Returns the snapshot without the writes after `revision`.
    ///
    /// # Errors
    /// Fails if the snapshot is older, or if a compaction has discarded that revision.
    pub fn at_revision(self, revision: u64) -> Result<OpenSnapshot, Diagnostic> {
        let oldest = compact_revision(&self.database);
        let oldest = oldest.map_err(|error| scan_failure(&self.name, &error))?;
        if (oldest..=self.revision).contains(&revision) {
            return Ok(OpenSnapshot { revision, ..self });
        }
        let detail = format!(
            "{} has the revisions {oldest} to {}, and not {revision}.",
            self.name, self.revision
        );
        let help = "Choose one of those, or another snapshot.";
        Err(Diagnostic::error("Revision is not in the snapshot", detail).help(help))
    }

    /// Calls `visit` with each revision, oldest first. Returns the size in bytes of their pages.
    ///
    /// # Errors
    /// Fails if the file is unreadable or corrupt.
    pub fn scan(&self, mut visit: impl FnMut(Revision<'_>)) -> Result<u64, Diagnostic> {
        let visit = |revision: Revision<'_>| {
            if revision.number <= self.revision {
                visit(revision);
            }
        };
        mvcc::scan(&self.database, visit).map_err(|error| scan_failure(&self.name, &error))
    }
}
