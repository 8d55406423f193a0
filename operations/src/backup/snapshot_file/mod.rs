//! A snapshot file: a member's database followed by its SHA-256. The `db` file in a member's
//! data directory is also accepted, although it has no checksum.

mod bolt;
mod config_maps;
mod mvcc;
mod open;
pub mod remote;
mod salvage;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use aws_lc_rs::digest::{Context, SHA256};
use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::digest::hex;
use quorate_engine::world::Host;
use quorate_providers::kube_formats::encryption::key_name_in;

use self::bolt::{Database, ReadAt};
use super::archive::ArchiveName;

pub use self::mvcc::Revision;
pub use self::open::{IfDamaged, OpenSnapshot};

/// The length of the trailing checksum.
const CHECKSUM_LEN: u64 = 32;
/// A database's size is always a multiple of this.
const SECTOR: u64 = 512;
/// The read buffer size.
const CHUNK_SIZE: usize = 64 << 10;

/// A complete snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// What messages call it: its path, or the origin of a temporary copy.
    pub name: String,
    /// The file.
    pub path: PathBuf,
    /// The host that has the file, or `None` if it is local.
    pub host: Option<Host>,
    /// Its length in bytes.
    pub size: u64,
    /// SHA-256 of the whole file, lower-case hex.
    pub sha256: String,
    /// The latest revision in the snapshot, or 1 if the cluster was never written to.
    pub revision: u64,
    /// The Unix time at which it was saved, if the file name contains one. The modification time is
    /// not used because copying changes it.
    pub saved: Option<i64>,
    /// Whether the file has a checksum, which was verified.
    pub has_checksum: bool,
    /// The cluster version, such as `3.5.0`, unless it was still the `3.0.0` of a new cluster.
    pub version: Option<String>,
}

impl Snapshot {
    /// Warns if nothing had been written yet, for a cluster that Kubernetes uses. A snapshot
    /// from before `kubeadm init` is like that.
    pub fn precedes_kubernetes(&self) -> Option<Diagnostic> {
        if self.revision > 1 {
            return None;
        }
        let detail = "It is from before Kubernetes was created. Restoring it would delete every \
                      object, including the nodes.";
        let help = help!("If etcd has quorum, save a new one with `{}`.", Quorate::SnapshotSave);
        Some(Diagnostic::warning("Snapshot is empty", detail).help(help))
    }

    /// Reads a snapshot in chunks and verifies its integrity.
    ///
    /// # Errors
    /// Fails if the file is unreadable, not a snapshot, truncated or corrupt.
    pub fn read(path: &Path) -> Result<Snapshot, Box<Diagnostic>> {
        Snapshot::read_copy(path, path)
    }

    /// Like [`Snapshot::read`], but the errors name the `original` of the file.
    ///
    /// # Errors
    /// Fails if the file is unreadable, not a snapshot, truncated or corrupt.
    pub fn read_copy(path: &Path, original: &Path) -> Result<Snapshot, Box<Diagnostic>> {
        Snapshot::verify(path, original, Digests::of)
    }

    /// Verifies a file. `digests` gets the open file and its size, once it looks like a snapshot.
    pub(super) fn verify(
        path: &Path,
        original: &Path,
        digests: impl FnOnce(File, u64) -> io::Result<Digests>,
    ) -> Result<Snapshot, Box<Diagnostic>> {
        let file = File::open(path).map_err(|error| read_error(path, &error))?;
        Snapshot::verify_file(file, path, original, digests)
    }

    fn verify_file(
        file: File,
        path: &Path,
        original: &Path,
        digests: impl FnOnce(File, u64) -> io::Result<Digests>,
    ) -> Result<Snapshot, Box<Diagnostic>> {
        let corrupt = |why: &str| corrupt(original, why);
        let read_error = |error| read_error(path, &error);
        let metadata = file.metadata().map_err(read_error)?;
        let size = metadata.len();
        let copy = file.try_clone().map_err(read_error)?;
        let database = Database::open(copy).map_err(read_error)?;
        let database = database.ok_or_else(|| not_a_snapshot(original))?;
        if size < database.size {
            let expected_size = database.size.saturating_add(CHECKSUM_LEN);
            return Err(corrupt(&format!("is truncated at {size} of {expected_size} bytes")));
        }
        // etcd uses the same test (`etcdutl/snapshot/v3_snapshot.go`).
        let has_checksum = size % SECTOR == CHECKSUM_LEN;
        // A member's database has no checksum either, but consists of whole pages.
        if !has_checksum && !size.is_multiple_of(SECTOR) {
            return Err(corrupt("is truncated, or has extra bytes"));
        }
        let (checksum_matches, sha256) = digests(file, size).map_err(read_error)?.finish();
        if has_checksum && !checksum_matches {
            return Err(corrupt("does not match its checksum"));
        }
        let revision = revision(&database).map_err(|error| unreadable(original, &error))?;
        let version = version(&database).unwrap_or_default();
        let saved = timestamp_in_name(path);
        Ok(Snapshot {
            name: original.display().to_string(),
            path: path.to_owned(),
            host: None,
            size,
            sha256,
            revision,
            saved,
            version,
            has_checksum,
        })
    }

    /// Returns the keys with which Kubernetes has encrypted the current values of a local snapshot,
    /// each as `PROVIDER:NAME`.
    ///
    /// # Errors
    /// Fails if the file is unreadable or corrupt.
    pub fn encryption_keys(&self) -> Result<BTreeSet<String>, Diagnostic> {
        let mut latest = BTreeMap::new();
        let visit = |Revision { key, value, .. }: Revision<'_>| {
            match value.and_then(key_name_in) {
                Some(name) => latest.insert(key.to_vec(), name),
                None => latest.remove(key),
            };
        };
        let scan = || {
            let database = Database::open(File::open(&self.path)?)?;
            let database = database.ok_or(io::ErrorKind::InvalidData)?;
            mvcc::scan(&database, visit)
        };
        scan().map_err(|error| scan_failure(&self.name, &error))?;
        Ok(latest.into_values().collect())
    }

    /// Returns the newest valid snapshot in the same directory as `path`, other than `path`.
    pub fn newest_sibling(path: &Path) -> Option<Snapshot> {
        let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty());
        let files = std::fs::read_dir(dir.unwrap_or(Path::new("."))).ok()?;
        let others = files.filter_map(|file| Some(file.ok()?.path())).filter(|file| file != path);
        let found = others.filter_map(|file| Snapshot::read(&file).ok());
        found.filter(|found| found.has_checksum).max_by_key(|found| found.revision)
    }
}

/// Parses the timestamp in a file name such as `etcd-20261220T020000Z.db`, the format that Quorate
/// and the snapshot timers use.
pub fn timestamp_in_name(path: &Path) -> Option<i64> {
    if let Some(archive) = ArchiveName::parse(path.file_name()?.to_str()?) {
        return Some(archive.saved);
    }
    parse_timestamp(path.file_stem()?.to_str()?.rsplit('-').next()?)
}

pub(super) fn parse_timestamp(text: &str) -> Option<i64> {
    let format = time::macros::format_description!("[year][month][day]T[hour][minute][second]Z");
    let time = time::PrimitiveDateTime::parse(text, format).ok()?;
    Some(time.assume_utc().unix_timestamp())
}

/// Returns true if `size` equals the database size recorded in `head` plus the checksum length.
pub fn is_complete(head: &[u8], size: u64) -> bool {
    quorate_providers::etcd::spec::data_dir::used_size(head)
        .is_some_and(|recorded| size >= recorded.saturating_add(CHECKSUM_LEN))
}

/// Computes the checksum of a database and the SHA-256 of its snapshot file in one pass.
pub(super) struct Digests {
    context: Context,
    /// The last bytes so far. They are not hashed yet, because they may be the checksum.
    tail: Vec<u8>,
}

impl Digests {
    pub fn new() -> Digests {
        Digests { context: Context::new(&SHA256), tail: Vec::new() }
    }

    fn of(file: File, size: u64) -> io::Result<Digests> {
        let (mut digests, mut file, mut chunk) =
            (Digests::new(), file.take(size), vec![0; CHUNK_SIZE]);
        loop {
            match file.read(&mut chunk)? {
                0 => return Ok(digests),
                read => digests.update(&chunk[..read]),
            }
        }
    }

    /// Adds the next bytes of the file.
    pub fn update(&mut self, bytes: &[u8]) {
        self.tail.extend_from_slice(bytes);
        let content = self.tail.len().saturating_sub(CHECKSUM_LEN as usize);
        self.context.update(self.tail.drain(..content).as_slice());
    }

    /// Returns whether the trailing checksum matches, and the SHA-256 of the whole file.
    fn finish(mut self) -> (bool, String) {
        let content = self.context.clone().finish();
        self.context.update(&self.tail);
        (content.as_ref() == self.tail, hex(self.context.finish().as_ref()))
    }
}

/// Returns the last revision. Each key in the `key` bucket is a main revision and a sub revision.
/// (etcd: `server/storage/mvcc/revision.go`)
fn revision(database: &Database<impl ReadAt>) -> io::Result<u64> {
    let Some(bucket) = database.bucket("key")? else {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "it has no `key` bucket"));
    };
    let last = database.last_up_to(bucket, &[0xff])?;
    Ok(last.map_or(1, |entry| mvcc::number_in(&entry.key)))
}

/// Returns the oldest revision whose keys are all there. A compaction is recorded before it deletes
/// anything. (etcd: `server/storage/mvcc/store.go`)
fn compact_revision(database: &Database<impl ReadAt>) -> io::Result<u64> {
    let Some(bucket) = database.bucket("meta")? else { return Ok(1) };
    let Some(entry) = database.get(bucket, "scheduledCompactRev")? else { return Ok(1) };
    Ok(mvcc::number_in(&database.value(&entry)?))
}

fn version(database: &Database<impl ReadAt>) -> io::Result<Option<String>> {
    let Some(bucket) = database.bucket("cluster")? else { return Ok(None) };
    let Some(entry) = database.get(bucket, "clusterVersion")? else { return Ok(None) };
    Ok(String::from_utf8(database.value(&entry)?).ok().filter(|version| version != "3.0.0"))
}

fn read_error(path: &Path, error: &io::Error) -> Box<Diagnostic> {
    let detail = format!("Reading {} failed: {error}.", path.display());
    Box::new(Diagnostic::error("Cannot read snapshot", detail))
}

fn scan_failure(name: &str, error: &io::Error) -> Diagnostic {
    let path = Path::new(name);
    if salvage::is_damage(error) { *unreadable(path, error) } else { *read_error(path, error) }
}

fn not_a_snapshot(path: &Path) -> Box<Diagnostic> {
    let detail = format!("{} is not an etcd snapshot.", path.display());
    let help =
        "If another tool has encrypted or compressed the file, decrypt or decompress it first.";
    Box::new(Diagnostic::error("Not a snapshot", detail).help(help))
}

fn unreadable(path: &Path, error: &io::Error) -> Box<Diagnostic> {
    corrupt(path, &format!("is not a readable etcd database: {error}"))
}

fn corrupt(path: &Path, why: &str) -> Box<Diagnostic> {
    let detail = format!("{} {why}.", path.display());
    let help = help!(
        "Do not restore this file. Copy it again from its source, or use another snapshot. If it \
         is the only copy, `{}` recovers the keys that are still readable.",
        Quorate::SnapshotExport
    );
    Box::new(Diagnostic::external("Corrupt snapshot", detail).help(help))
}

#[cfg(test)]
mod tests;
