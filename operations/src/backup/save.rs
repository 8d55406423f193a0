//! Streams a point-in-time snapshot from a member to a local file.

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use prost::Message as _;
use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::world::activity::Activity;
use quorate_engine::world::{Host, Reply};
use quorate_providers::etcd::KnownMember;
use quorate_providers::etcd_api::client::Session;
use quorate_providers::etcd_api::etcdserverpb::SnapshotResponse;
use quorate_providers::etcd_api::{self, Credentials, DataHash, Denial};
use quorate_transport::Hosts;
use tempfile::NamedTempFile;

use super::snapshot_file::{Digests, OpenSnapshot, Snapshot};

/// The maximum wait between two chunks.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);

/// The member to take a snapshot of.
#[derive(Clone, Debug)]
pub struct Source {
    /// The host from which the member is reached.
    pub host: Host,
    /// The member's client URL, as seen from that host.
    pub endpoint: String,
    /// The client TLS files on that host.
    pub credentials: Credentials,
    /// The hash of the member's data, if a majority has just confirmed it.
    pub hash: Option<DataHash>,
}

impl Source {
    /// Returns the source for saving a snapshot from the running member.
    pub fn of(member: &KnownMember) -> Source {
        Source {
            host: member.host.clone(),
            endpoint: member.client_url.clone(),
            credentials: member.credentials.clone(),
            hash: None,
        }
    }
}

/// Saves a snapshot to a temporary file, and renames it to `path` once it is verified.
///
/// # Errors
/// Fails if `path` exists, the member or the disk fails, or the snapshot is incomplete. No file is
/// left behind.
pub async fn save(
    hosts: &Hosts,
    source: &Source,
    path: &Path,
    report: impl FnMut(Activity),
) -> Result<Snapshot, Box<Diagnostic>> {
    let write_error = |error| write_error(path, &error);
    if path.symlink_metadata().is_ok() {
        return Err(write_error(io::ErrorKind::AlreadyExists.into()));
    }
    let mut part = temp_file_for(path).map_err(write_error)?;
    let digests = receive(hosts, source, part.as_file_mut(), path, report).await?;
    part.as_file().sync_all().map_err(write_error)?;
    let snapshot = Snapshot::verify(part.path(), part.path(), |_, _| Ok(digests));
    let snapshot = snapshot.map_err(|why| save_error(source, why.detail.trim_end_matches('.')))?;
    if !snapshot.has_checksum {
        return Err(save_error(source, "the stream ended before the checksum"));
    }
    part.persist_noclobber(path).map_err(|error| write_error(error.error))?;
    Ok(Snapshot { name: path.display().to_string(), path: path.to_owned(), ..snapshot })
}

/// Streams a snapshot into a file in `directory` that has no name, and so ends with the process.
///
/// # Errors
/// Fails if the member or the disk fails, or the snapshot is incomplete.
pub async fn open(
    hosts: &Hosts,
    source: &Source,
    directory: &Path,
    report: impl FnMut(Activity),
) -> Result<OpenSnapshot, Box<Diagnostic>> {
    let mut file =
        tempfile::tempfile_in(directory).map_err(|error| write_error(directory, &error))?;
    receive(hosts, source, &mut file, directory, report).await?;
    let snapshot = OpenSnapshot::of(file, "the running cluster".to_owned());
    let snapshot = snapshot.map_err(|why| save_error(source, why.detail.trim_end_matches('.')))?;
    if !snapshot.has_checksum {
        return Err(save_error(source, "the stream ended before the checksum"));
    }
    Ok(snapshot)
}

/// Creates an owner-only temporary file next to `path`, which is removed unless persisted.
fn temp_file_for(path: &Path) -> io::Result<NamedTempFile> {
    let mut prefix = OsString::from(path.file_name().unwrap_or_default());
    prefix.push(".");
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty());
    let dir: PathBuf = dir.unwrap_or(Path::new(".")).to_owned();
    tempfile::Builder::new().prefix(&prefix).suffix(".part").tempfile_in(dir)
}

/// Writes the snapshot to `part`, and hashes it on the way.
async fn receive(
    hosts: &Hosts,
    source: &Source,
    part: &mut std::fs::File,
    path: &Path,
    mut report: impl FnMut(Activity),
) -> Result<Digests, Box<Diagnostic>> {
    let caller = hosts.connect(&source.host).map_err(|error| Box::new(error.diagnostic()))?;
    let session = Session { caller: &caller, credentials: &source.credentials };
    let chunks = session.snapshot(&source.endpoint, CHUNK_TIMEOUT).await;
    let request_error = |failure| request_error(source, &failure);
    let mut chunks =
        chunks.map_err(|error| Box::new(error.diagnostic()))?.map_err(request_error)?;
    let mut digests = Digests::new();
    let mut done = 0;
    while let Some(chunk) = chunks.next().await.map_err(request_error)? {
        let chunk = SnapshotResponse::decode(chunk);
        let chunk = chunk.map_err(|_| save_error(source, "the response is not from etcd"))?;
        done += chunk.blob.len() as u64;
        let total = done.checked_add(chunk.remaining_bytes);
        report(Activity::transfer("saving the snapshot", done, total));
        part.write_all(&chunk.blob).map_err(|error| write_error(path, &error))?;
        digests.update(&chunk.blob);
    }
    Ok(digests)
}

fn request_error(source: &Source, failure: &Reply) -> Box<Diagnostic> {
    match (Denial::of(failure), etcd_api::success_body(failure)) {
        (Some(denial), _) => {
            let help = format!("No file was saved. {}", Denial::help([&denial]));
            Box::new(save_error(source, &denial.to_string()).help(help))
        }
        (_, Err(why)) if *failure != Reply::Absent => save_error(source, &why),
        _ => save_error(source, "the member is unreachable"),
    }
}

fn save_error(source: &Source, why: &str) -> Box<Diagnostic> {
    let Source { host, endpoint, .. } = source;
    let detail = format!(
        "The member at {endpoint}, queried from {host}, did not send a complete snapshot: {why}."
    );
    let help =
        help!("No file was saved. Run `{}` to see which members are healthy.", Quorate::Status);
    Box::new(Diagnostic::external("Cannot save snapshot", detail).help(help))
}

fn write_error(path: &Path, error: &io::Error) -> Box<Diagnostic> {
    let detail = format!("Writing {} failed: {error}.", path.display());
    let help = match error.kind() {
        io::ErrorKind::AlreadyExists => {
            "Existing files are never overwritten. Choose another file name."
        }
        _ => "No file was saved.",
    };
    Box::new(Diagnostic::external("Cannot write snapshot", detail).help(help))
}
