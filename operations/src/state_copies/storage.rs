//! Lists, reads and writes the copies in one place.

use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, fs};

use quorate_engine::addr::InstanceAddr;
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Registry;
use quorate_engine::value::Value;
use quorate_engine::world::{Act, Content, Expect, Host, Op, Query, Reply, WantContent};
use quorate_providers::etcd::topology::exchange::ask_one;
use quorate_providers::host::files::{self, WantedFile, is_on_directory_host};

use super::format::StateCopy;
use super::name::CopyName;
use crate::backup::bucket::{AccessKey, Bucket};

/// The directory of the copies on a host. It is outside of etcd's data directory, which a restore
/// renames and `destroy` deletes. `modules/etcd-snapshots/s3.hcl` uploads its files.
pub const DIRECTORY: &str = "/var/lib/quorate-state";

/// The limit on the file of a copy. That of 1,000 workers has a few megabytes.
pub(super) const MAX_FILE: u64 = 32 << 20;

/// A place that keeps copies.
#[derive(Clone)]
pub enum Storage<'a> {
    /// [`DIRECTORY`] on the host of a member.
    Host(&'a dyn Act, Host),
    /// A directory on the operator's computer, which all of that user's states share.
    Directory(PathBuf),
    /// The bucket of a cluster's snapshots. Only the snapshot job writes to it.
    Bucket(&'a Bucket, &'a AccessKey),
}

/// A file that has the name of a copy.
pub(super) struct Listed {
    pub name: CopyName,
    pub size: u64,
}

/// Returns the hosts of the members among `objects`. A directory host is left out: its files are
/// for a person to read or to ship, and it is lost together with the working directory.
pub fn member_hosts(
    objects: impl IntoIterator<Item = (InstanceAddr, Value)>,
    registry: &Registry,
) -> BTreeSet<Host> {
    let mut hosts = BTreeSet::new();
    for (addr, object) in objects {
        if registry.membership(&addr).is_some() && !is_on_directory_host(&object) {
            hosts.extend(Host::of_object(&object));
        }
    }
    hosts
}

impl Storage<'_> {
    pub(super) async fn list(&self) -> Result<Vec<Listed>, Diagnostic> {
        let files = match self {
            Storage::Host(world, host) => {
                let query = Query::Listing { path: DIRECTORY.to_owned() };
                match ask_one(*world, host, query).await.map_err(|error| error.diagnostic())? {
                    Reply::Listing { files, .. } => {
                        files.into_iter().map(|file| (file.name, file.size)).collect()
                    }
                    _ => Vec::new(),
                }
            }
            Storage::Directory(path) => {
                files_in(path).map_err(|error| self.failed("Listing", &error))?
            }
            Storage::Bucket(bucket, key) => bucket.list_state_copies(key).await?,
        };
        let listed =
            |(name, size): (String, u64)| Some(Listed { name: CopyName::parse(&name)?, size });
        Ok(files.into_iter().filter_map(listed).collect())
    }

    pub(super) async fn read(&self, name: &CopyName) -> Result<Arc<[u8]>, Diagnostic> {
        let read = match self {
            Storage::Host(world, host) => {
                let query = Query::File { path: path_on_host(name), content: WantContent::Always };
                match ask_one(*world, host, query).await.map_err(|error| error.diagnostic())? {
                    Reply::File(file) => file.content.ok_or(io::ErrorKind::UnexpectedEof.into()),
                    _ => Err(io::ErrorKind::NotFound.into()),
                }
            }
            Storage::Directory(path) => fs::read(path.join(name.to_string())).map(Arc::from),
            Storage::Bucket(bucket, key) => {
                bucket.read_state_copy(key, &name.to_string(), MAX_FILE).await.map(Arc::from)
            }
        };
        read.map_err(|error| self.failed("Reading", &error))
    }

    /// Stores a copy atomically and durably, in place of any file with its name.
    ///
    /// # Errors
    /// Fails if the host is unreachable or the file cannot be written.
    pub async fn write(&self, copy: &StateCopy) -> Result<(), Diagnostic> {
        match self {
            Storage::Host(world, host) => {
                let content = Content::Plain(copy.text().clone());
                let file = WantedFile::new(path_on_host(copy.name()), 0o600, content);
                let directory = files::private_dir(host, DIRECTORY).op;
                act(*world, host, vec![directory, files::write(&file, Expect::Anything)]).await
            }
            Storage::Directory(path) => {
                write_in(path, copy).map_err(|error| self.failed("Writing", &error))
            }
            Storage::Bucket(..) => Err(self.failed("Writing", &io::ErrorKind::Unsupported.into())),
        }
    }

    pub(super) async fn remove(&self, names: &[&CopyName]) -> Result<(), Diagnostic> {
        match self {
            Storage::Host(world, host) => {
                let remove = |name: &&CopyName| files::remove(host, &path_on_host(name)).op;
                act(*world, host, names.iter().map(remove).collect()).await
            }
            Storage::Directory(path) => {
                let remove = |name: &&CopyName| fs::remove_file(path.join(name.to_string()));
                names.iter().try_for_each(remove).map_err(|error| self.failed("Deleting", &error))
            }
            Storage::Bucket(..) => Err(self.failed("Deleting", &io::ErrorKind::Unsupported.into())),
        }
    }

    fn failed(&self, doing: &str, error: &io::Error) -> Diagnostic {
        let detail = format!("{doing} the copies of the state in {self} failed: {error}.");
        Diagnostic::external("Cannot access the copies of the state", detail)
    }
}

impl fmt::Display for Storage<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Storage::Host(_, host) => host.fmt(f),
            Storage::Directory(path) => path.display().fmt(f),
            Storage::Bucket(bucket, _) => write!(f, "{}state", bucket.url()),
        }
    }
}

fn path_on_host(name: &CopyName) -> String {
    format!("{DIRECTORY}/{name}")
}

async fn act(world: &dyn Act, host: &Host, ops: Vec<Op>) -> Result<(), Diagnostic> {
    match world.act(host, ops).await.failed {
        Some(error) => Err(error.diagnostic()),
        None => Ok(()),
    }
}

fn files_in(directory: &Path) -> io::Result<Vec<(String, u64)>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut files = Vec::new();
    for entry in entries {
        let entry = entry?;
        // A run on another state may have replaced its copy since the listing.
        let Ok(metadata) = entry.metadata() else { continue };
        files.push((entry.file_name().to_string_lossy().into_owned(), metadata.len()));
    }
    Ok(files)
}

fn write_in(directory: &Path, copy: &StateCopy) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let mut file = tempfile::NamedTempFile::new_in(directory)?;
    file.write_all(copy.text())?;
    file.as_file().sync_all()?;
    file.persist(directory.join(copy.name().to_string()))?;
    fs::File::open(directory)?.sync_all()
}
