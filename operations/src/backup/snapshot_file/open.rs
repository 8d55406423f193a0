//! A verified snapshot that is open for reading its keys.

use std::fs::File;
use std::io::Seek as _;
use std::path::Path;

use quorate_engine::diag::Diagnostic;

use super::bolt::Database;
use super::mvcc::{self, Revision};
use super::salvage::{Gap, Salvage};
use super::{Digests, Snapshot, compact_revision, not_a_snapshot, read_error, scan_failure};

/// The most gaps that an error lists, and the most pages of each.
const MAX_LISTED: usize = 5;

/// What to do with a file that is truncated, fails its checksum or has invalid pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfDamaged {
    /// Fail. Figures about a part of the data would mislead.
    Refuse,
    /// Read the rest, and set [`OpenSnapshot::damage`].
    Salvage,
}

/// A snapshot whose checksum was verified, if it has one. It needs no path, so a download can be a
/// file without a name, which no crash leaves behind.
pub struct OpenSnapshot {
    /// What messages call it: its path, its URL, or `the running cluster`.
    pub name: String,
    /// The length of the file in bytes.
    pub size: u64,
    /// SHA-256 of the whole file, lower-case hex. It is empty if the verification has failed.
    pub sha256: String,
    /// The latest revision that a scan visits.
    pub revision: u64,
    /// False for a copy of a member's database, in which damage can go unnoticed.
    pub has_checksum: bool,
    /// The error with which a command must end, because only a part of the file is readable.
    pub damage: Option<Diagnostic>,
    database: Database,
    salvage: Option<Salvage>,
}

impl OpenSnapshot {
    /// Opens and verifies a local file.
    ///
    /// # Errors
    /// Fails if the file is unreadable, not a snapshot, truncated or corrupt.
    pub fn at(path: &Path, if_damaged: IfDamaged) -> Result<OpenSnapshot, Diagnostic> {
        let file = File::open(path).map_err(|error| *read_error(path, &error))?;
        OpenSnapshot::open(file, path.display().to_string(), if_damaged)
    }

    /// Like [`OpenSnapshot::at`], for a file that is open.
    ///
    /// # Errors
    /// Fails if the file is unreadable, not a snapshot, or damaged beyond what was asked for.
    pub fn open(file: File, name: String, if_damaged: IfDamaged) -> Result<Self, Diagnostic> {
        match if_damaged {
            IfDamaged::Refuse => OpenSnapshot::of(file, name),
            IfDamaged::Salvage => OpenSnapshot::salvaged(file, name),
        }
    }

    fn salvaged(file: File, name: String) -> Result<OpenSnapshot, Diagnostic> {
        let path = Path::new(&name);
        let read_error = |error| *read_error(path, &error);
        let size = file.metadata().map_err(read_error)?.len();
        let verified = OpenSnapshot::of(file.try_clone().map_err(read_error)?, name.clone());
        let database = Database::open(file).map_err(read_error)?;
        let mut database = database.ok_or_else(|| *not_a_snapshot(path))?;
        database.size = database.size.min(size);
        let salvage = Salvage::of(&database).map_err(read_error)?;
        // A valid checksum does not rule out gaps, because a member sends its pages as they are.
        let (sha256, defect) = match verified {
            Ok(snapshot) if salvage.gaps.is_empty() => return Ok(snapshot),
            Ok(snapshot) => (snapshot.sha256, format!("{name} is damaged.")),
            Err(error) => (String::new(), error.detail),
        };
        let damage = incomplete(defect, &salvage.gaps);
        let Some(revision) = salvage.revision() else {
            let detail = format!("{}\nNo key in it is readable.", damage.detail);
            let help = "Copy it again from its source, or use another snapshot.";
            return Err(Diagnostic::external("Corrupt snapshot", detail).help(help));
        };
        Ok(OpenSnapshot {
            name,
            size,
            sha256,
            revision,
            has_checksum: false,
            damage: Some(damage),
            database,
            salvage: Some(salvage),
        })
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
        let (damage, salvage) = (None, None);
        Ok(OpenSnapshot { name, size, sha256, revision, has_checksum, damage, database, salvage })
    }

    /// Returns the open file.
    pub(in crate::backup) fn file(&self) -> &File {
        self.database.file()
    }

    /// Returns true if an API server has written any value. It stores most objects as protobuf
    /// behind `k8s\0`, or encrypted behind `k8s:enc:`, whatever its `--etcd-prefix` is.
    /// (kubernetes.io: "Kubernetes API Concepts", "Encrypting Confidential Data at Rest")
    ///
    /// # Errors
    /// Fails if the file is unreadable or corrupt.
    pub fn has_kubernetes_objects(&self) -> Result<bool, Diagnostic> {
        let is_object =
            |value: &[u8]| value.starts_with(b"k8s\0") || value.starts_with(b"k8s:enc:");
        let mut has_objects = false;
        self.scan(|revision| has_objects |= revision.value.is_some_and(is_object))?;
        Ok(has_objects)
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
        let scanned = match &self.salvage {
            Some(salvage) => salvage.scan(&self.database, visit).map(|()| self.database.size),
            None => mvcc::scan(&self.database, visit),
        };
        scanned.map_err(|error| scan_failure(&self.name, &error))
    }
}

/// Says what the data of a file with this `defect` lacks.
fn incomplete(defect: String, gaps: &[Gap]) -> Diagnostic {
    let mut lines = vec![defect];
    lines.extend(gaps.iter().take(MAX_LISTED).map(describe));
    if gaps.len() > MAX_LISTED {
        lines.push(format!("  - There are {} more such gaps.", gaps.len() - MAX_LISTED));
    }
    let consequence = if gaps.is_empty() {
        "Its pages are readable, but any key or value may have been altered."
    } else {
        "A key that was written or deleted then can be missing, have an earlier value, or be back."
    };
    let help = format!("{consequence} Review the export, and prefer an intact snapshot.");
    Diagnostic::external("Snapshot is damaged", lines.join("\n")).help(help)
}

fn describe(gap: &Gap) -> String {
    let numbers: Vec<String> = gap.pages.iter().take(MAX_LISTED).map(u64::to_string).collect();
    let numbers = numbers.join(", ");
    let pages = match gap.pages.len() {
        0 => "The root page".to_owned(),
        1 => format!("Page {numbers}"),
        count if count <= MAX_LISTED => format!("Pages {numbers}"),
        count => format!("Pages {numbers} and {} more", count - MAX_LISTED),
    };
    let writes = match gap.bounds() {
        [Some(after), Some(before)] => format!("the writes between revisions {after} and {before}"),
        [Some(after), None] => format!("the writes after revision {after}"),
        [None, Some(before)] => format!("the writes before revision {before}"),
        [None, None] => "all writes".to_owned(),
    };
    format!("  - {pages} led to {writes}. Other pages have {} of them.", gap.found)
}
