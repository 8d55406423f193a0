//! Downloads, verifies, caches and extracts releases, and maintains the lock file.
//!
//! The lock file also pins each binary, so a plan without uploads needs no download, for example
//! during an incident. `init` pins the common architectures, and `plan` any other that a host has.
//! Checksums compiled into Quorate would tie the versions to Quorate releases.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use quorate_engine::diag::Diagnostic;
use quorate_engine::digest::sha256_of;
use quorate_engine::observed::Observed;
use quorate_engine::plan::{Change, Plan, PlannedObject};

use quorate_engine::provider::Planned;
use quorate_engine::world::Op;

use crate::attrs;
use crate::downloads::checksums::{self, BinarySums, Checksums, LOCK_FILE};
use crate::downloads::configured::ConfiguredVersion;
use crate::downloads::product::{Artifact, Product, Release};
use crate::downloads::{DEFAULT_VERSION, archive, download, errors, no_arch, no_mirror};
use crate::host::runtime::{self, Upload};

/// The architectures whose binaries are pinned before any host has been asked for its own.
const COMMON_ARCHITECTURES: [&str; 2] = ["amd64", "arm64"];

/// The progress of a download.
#[derive(Clone, Copy, Debug)]
pub enum DownloadEvent<'e> {
    /// The file at this URL or path is being fetched.
    Started(&'e str),
    /// This many bytes have arrived, of a total that may be unknown.
    Received(u64, Option<u64>),
    /// The transfer has completed or failed.
    Ended,
    /// The lock file now has the checksums of the release with this name.
    Locked(&'e str),
}

/// Fails if a mirror may not be used.
pub type Permit = Box<dyn Fn(Product, &str) -> Result<(), Diagnostic> + Send + Sync>;
type Report = Box<dyn Fn(DownloadEvent<'_>) + Send + Sync>;

/// The releases on the operator's machine. The lock file and the extracted binaries are in the
/// working directory.
pub struct ReleaseStore {
    cache: Option<PathBuf>,
    permit: Permit,
    report: Report,
    /// True if a download must be in the lock file, because no operator would review a new entry.
    is_frozen: bool,
    /// The errors by release, so that each host does not wait for the same timeout again. The mutex
    /// also serializes changes of the lock file.
    failed: Mutex<BTreeMap<String, Diagnostic>>,
    /// The checksums of the binaries that this run has extracted, by release and binary.
    extracted: Mutex<BTreeMap<String, BinarySums>>,
    /// True if a release may be read during apply, after which nothing else would extract it.
    has_deferred_reads: AtomicBool,
}

impl Default for ReleaseStore {
    fn default() -> Self {
        ReleaseStore::new(None, Box::new(|_, _| Ok(())), Box::new(|_| ()))
    }
}

impl ReleaseStore {
    /// Creates a store that keeps files in `cache`, and uses only mirrors that `permit` accepts.
    pub fn new(cache: Option<PathBuf>, permit: Permit, report: Report) -> ReleaseStore {
        let (failed, extracted, has_deferred_reads) = Default::default();
        ReleaseStore {
            cache,
            permit,
            report,
            is_frozen: false,
            failed,
            extracted,
            has_deferred_reads,
        }
    }

    /// Sets whether a download that is not in the lock file is refused.
    pub fn frozen(self, is_frozen: bool) -> ReleaseStore {
        ReleaseStore { is_frozen, ..self }
    }

    /// Fetches the default etcd for one architecture, and records it in the lock file.
    ///
    /// # Errors
    /// Fails if the release cannot be downloaded or verified.
    pub fn fetch_default(&self, arch: &str, mirror: Option<&str>) -> Result<(), Diagnostic> {
        if let Some(problem) = no_arch(&arch.into()).or_else(|| no_mirror(&mirror?.into())) {
            return Err(Diagnostic::error(
                "Invalid value",
                format!("Cannot fetch etcd: {problem}."),
            ));
        }
        let version = DEFAULT_VERSION.to_owned();
        let mirror = mirror.map(str::to_owned);
        let release = Release { product: Product::Etcd, version, arch: arch.to_owned(), mirror };
        self.provide(&release, &self.pinned(&release)?)
    }

    /// Adds a version to the lock file: the binaries for amd64 and arm64, and any archives for
    /// Linux. Returns a warning for each download that the lock file can do without.
    ///
    /// # Errors
    /// Fails if the version cannot be locked for any architecture, or if a download is not genuine.
    pub fn lock(&self, version: &ConfiguredVersion) -> Result<Vec<Diagnostic>, Diagnostic> {
        if self.is_frozen {
            return Ok(Vec::new());
        }
        let mut lock = read_lock()?;
        let mut missing = Vec::from(COMMON_ARCHITECTURES.map(|arch| version.for_arch(arch)));
        missing.retain(|release| lock.missing(release).is_some());
        let Some(first) = missing.first() else { return Ok(Vec::new()) };
        let count_before = lock.0.len();
        let mut warnings = Vec::new();
        match missing.iter().try_for_each(|release| self.add_published(release, &mut lock)) {
            Ok(()) => {}
            // A fresh clone must be usable during an incident, when the mirror may be down too.
            Err(error) if lock.has_version(first) => warnings.push(errors::partly_locked(error)),
            Err(error) => return Err(error),
        }
        if !lock.has_version(first)
            && let Some(artifact) = lock.missing(first)
        {
            return Err(errors::unpublished(first, artifact));
        }
        if lock.0.len() == count_before {
            return Ok(warnings);
        }
        // The checksums of the binaries in an archive are not published.
        for release in &missing {
            let Some(sum) = lock.get(release, Artifact::Archive) else { continue };
            match self.fetch(release, Artifact::Archive, sum) {
                Ok(fetched) => {
                    let binaries = self.accept(release, &fetched, sum)?;
                    lock.add_binaries(release, binaries);
                }
                // A mirror often has the official list, but only the archives that its users need.
                Err(error) => warnings.push(errors::partly_locked(error)),
            }
        }
        save_lock(&lock)?;
        warnings.extend(version.plain_http_warning());
        (self.report)(DownloadEvent::Locked(&format!("{} {}", first.product, first.version)));
        Ok(warnings)
    }

    /// Makes the binaries that a plan uploads available, so that apply cannot fail on a download.
    ///
    /// # Errors
    /// Fails if a release cannot be downloaded, or differs from the plan.
    pub fn fetch_planned(&self, plan: &Plan, observed: &Observed) -> Result<(), Diagnostic> {
        let is_deferred = |object: &PlannedObject| {
            Product::of_kind(&object.addr.block.kind).is_some()
                && matches!(object.change, Change::Read { .. })
        };
        self.has_deferred_reads.store(plan.objects.iter().any(is_deferred), Ordering::Relaxed);
        let changes = plan.objects.iter().filter_map(|object| object.change.planned());
        let uploads = changes.filter(|planned| !planned.steps.is_empty());
        let sources: Vec<String> = uploads.flat_map(sources_of).collect();
        let mut needed: BTreeSet<&Path> =
            sources.iter().filter_map(|source| Path::new(source).parent()).collect();
        for (addr, (_, read)) in &observed.data {
            if let Some(product) = Product::of_kind(&addr.block.kind)
                && let Ok(release) = Release::read(product, read)
                && let Some(pinned) = release.pinned_in(read)
                && needed.remove(Path::new(&release.directory()))
            {
                self.provide(&release, &pinned)?;
            }
        }
        Ok(())
    }

    /// Returns the checksums in the lock file, and first adds any that it lacks of a release.
    pub(super) fn pinned(&self, release: &Release) -> Result<Checksums, Diagnostic> {
        let mut failed = self.failed.lock().unwrap_or_else(PoisonError::into_inner);
        failed.get(&release.name()).cloned().map_or(Ok(()), Err)?;
        let pinned = read_lock().and_then(|mut lock| {
            if lock.missing(release).is_some() || lock.binaries(release).is_none() {
                self.add_to_lock(release, &mut lock)?;
            } else if self.has_deferred_reads.load(Ordering::Relaxed) {
                self.provide(release, &lock)?;
            }
            Ok(lock)
        });
        pinned.inspect_err(|error| drop(failed.insert(release.name(), error.clone())))
    }

    fn add_to_lock(&self, release: &Release, lock: &mut Checksums) -> Result<(), Diagnostic> {
        if self.is_frozen
            && let Some(artifact) = lock.missing(release)
        {
            return Err(errors::not_locked(release, artifact));
        }
        self.add_published(release, lock)?;
        let binaries = self.extract(release, lock)?;
        lock.add_binaries(release, binaries);
        save_lock(lock)?;
        (self.report)(DownloadEvent::Locked(&release.name()));
        Ok(())
    }

    /// Adds the checksums that `lock` lacks of a release's downloads, as far as they are published.
    fn add_published(&self, release: &Release, lock: &mut Checksums) -> Result<(), Diagnostic> {
        for artifact in release.artifacts() {
            if lock.get(release, artifact).is_some() {
                continue;
            }
            self.check_mirror(release)?;
            let location = release.checksum_location(artifact);
            let invalid = |reason: String| errors::invalid(&location, &reason);
            match (release.product, self.download(&location).and_then(download::read_list)) {
                // With all architectures, a later host does not depend on the mirror's list.
                (Product::Etcd, Ok(list)) => {
                    let Checksums(mut published) = Checksums::parse(&list).map_err(invalid)?;
                    published.retain(|file, _| file.starts_with(&release.prefix()));
                    lock.add(published);
                }
                (Product::Runc, Ok(signed)) => {
                    let list = checksums::without_armor(&signed);
                    let Checksums(mut sums) = Checksums::parse(list.as_bytes()).map_err(invalid)?;
                    let sum = sums.remove(&release.published_name(artifact));
                    lock.add(sum.map(|sum| (release.entry(artifact), sum)));
                }
                (_, Ok(text)) => {
                    let sum = checksums::parse_single(&text).map_err(invalid)?;
                    lock.add([(release.entry(artifact), sum)]);
                }
                // Without a list, only this tells that an architecture is not published.
                (product, Err(error))
                    if product != Product::Etcd && error.kind() == io::ErrorKind::NotFound =>
                {
                    break;
                }
                (_, Err(error)) => return Err(errors::not_downloaded(release, &location, &error)),
            }
        }
        Ok(())
    }

    /// Extracts the binaries once per run. Existing files are not reused: a checkout can contain
    /// other binaries together with their checksums.
    fn provide(&self, release: &Release, pinned: &Checksums) -> Result<(), Diagnostic> {
        let binaries = pinned.binaries(release).unwrap_or_default();
        let extracted = self.extracted.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if extracted.get(&release.name()) == Some(&binaries) {
            return Ok(());
        }
        for (name, found) in self.extract(release, pinned)? {
            let expected = binaries.get(&name).map_or("", String::as_str);
            if found != expected {
                let what = format!("{name} in {}", release.name());
                return Err(errors::mismatch(release, &what, &found, expected));
            }
        }
        Ok(())
    }

    fn cache_path(&self, release: &Release, artifact: Artifact) -> Option<PathBuf> {
        self.cache.as_ref().map(|cache| cache.join(release.entry(artifact)))
    }

    /// Returns the cached file if it has this checksum, or else an unverified download.
    fn fetch(
        &self,
        release: &Release,
        artifact: Artifact,
        sum: &str,
    ) -> Result<Fetched, Diagnostic> {
        let hashed = |file: File, is_cached: bool| -> io::Result<Fetched> {
            let sha256 = sha256_of(download::content(&file)?)?;
            Ok(Fetched { artifact, file, sha256, is_cached })
        };
        if let Some(path) = self.cache_path(release, artifact)
            && let Ok(cached) = File::open(path).and_then(|file| hashed(file, true))
            && cached.sha256 == sum
        {
            return Ok(cached);
        }
        self.check_mirror(release)?;
        let location = release.location(artifact);
        (self.report)(DownloadEvent::Started(&location));
        let fetched = self.download(&location).and_then(|file| hashed(file, false));
        fetched.map_err(|error| errors::not_downloaded(release, &location, &error))
    }

    /// Verifies and caches a file, and returns the checksums of its binaries.
    fn accept(
        &self,
        release: &Release,
        fetched: &Fetched,
        sum: &str,
    ) -> Result<BinarySums, Diagnostic> {
        let Fetched { artifact, file, sha256, is_cached } = fetched;
        let location = release.location(*artifact);
        if sha256 != sum {
            return Err(errors::mismatch(release, &location, sha256, sum));
        }
        let sums = match *artifact {
            Artifact::Archive => archive::binaries(release, file, |_, content| sha256_of(content))
                .map_err(|error| errors::invalid(&location, &error.to_string()))?,
            Artifact::Binary(name) => BinarySums::from([(name.to_owned(), sha256.clone())]),
        };
        if !is_cached && let Some(path) = self.cache_path(release, *artifact) {
            // Without a writable cache, the next run downloads the file again.
            let _ = download::content(file).and_then(|content| write(&path, content, 0o644));
        }
        Ok(sums)
    }

    /// Extracts the downloads that have the pinned checksums, and returns those of their binaries.
    fn extract(&self, release: &Release, pinned: &Checksums) -> Result<BinarySums, Diagnostic> {
        let directory = PathBuf::from(release.directory());
        // A checkout could contain a link to any directory of this machine.
        if let Some(link) = directory.ancestors().find(|path| path.is_symlink()) {
            let detail = format!("{} is a symbolic link. No host was changed.", link.display());
            let error = Diagnostic::error("Cannot extract the release", detail);
            return Err(error.help("Remove the link."));
        }
        let mut sums = BinarySums::new();
        for artifact in release.artifacts() {
            let Some(sum) = pinned.get(release, artifact) else {
                return Err(errors::unpublished(release, artifact));
            };
            let fetched = self.fetch(release, artifact, sum)?;
            // This first pass validates a whole archive before any of its files is written.
            sums.extend(self.accept(release, &fetched, sum)?);
            let unpacked = fetched.unpack(release, &directory);
            unpacked.map_err(|error| errors::unsaved(&directory, &error))?;
        }
        let mut extracted = self.extracted.lock().unwrap_or_else(PoisonError::into_inner);
        extracted.insert(release.name(), sums.clone());
        Ok(sums)
    }

    fn check_mirror(&self, release: &Release) -> Result<(), Diagnostic> {
        release.mirror.as_deref().map_or(Ok(()), |mirror| (self.permit)(release.product, mirror))
    }

    fn download(&self, location: &str) -> io::Result<File> {
        let progress = |done, total| (self.report)(DownloadEvent::Received(done, total));
        let file = download::get(location, &progress);
        (self.report)(DownloadEvent::Ended);
        file
    }
}

/// Returns the local files that the change of a `host_file` or a `container_runtime` uploads.
fn sources_of(planned: &Planned) -> Vec<String> {
    let is_written = |upload: &Upload| {
        let mut ops = planned.steps.iter().map(|step| &step.op);
        ops.any(|op| matches!(op, Op::WriteFile { path, .. } if *path == upload.path))
    };
    let of_runtime = runtime::uploads(&planned.after).into_iter().filter(is_written);
    let of_file = attrs::text(&planned.after, "source").map(str::to_owned);
    of_runtime.map(|upload| upload.source).chain(of_file).collect()
}

/// A file of a release on this machine, with the checksum that it has.
struct Fetched {
    artifact: Artifact,
    file: File,
    sha256: String,
    is_cached: bool,
}

impl Fetched {
    /// Writes its binaries to a directory.
    fn unpack(&self, release: &Release, directory: &Path) -> io::Result<()> {
        let save =
            |name: &str, content: &mut dyn Read| write(&directory.join(name), content, 0o755);
        match self.artifact {
            Artifact::Archive => archive::binaries(release, &self.file, save).map(drop),
            Artifact::Binary(name) => save(name, &mut download::content(&self.file)?),
        }
    }
}

pub(super) fn read_lock() -> Result<Checksums, Diagnostic> {
    let lock = match File::open(LOCK_FILE).and_then(download::read_list) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Checksums::default()),
        read => read.map_err(|error| error.to_string()).and_then(|text| Checksums::parse(&text)),
    };
    lock.map_err(|reason| {
        let detail = format!("Reading {LOCK_FILE} failed: {reason}. No host was changed.");
        Diagnostic::error("Invalid lock file", detail).help("Restore the file from Git.")
    })
}

fn save_lock(lock: &Checksums) -> Result<(), Diagnostic> {
    let path = Path::new(".").join(LOCK_FILE);
    let written = write(&path, lock.lock_text().as_bytes(), 0o644);
    written.map_err(|error| errors::unsaved(&path, &error))
}

/// Replaces a file atomically, and creates its directory if necessary.
fn write(path: &Path, mut content: impl Read, mode: u32) -> io::Result<()> {
    let dir = path.parent().unwrap_or(path);
    fs::create_dir_all(dir)?;
    let mut file = tempfile::NamedTempFile::new_in(dir)?;
    io::copy(&mut content, &mut file)?;
    file.as_file().set_permissions(Permissions::from_mode(mode))?;
    file.as_file().sync_all()?;
    file.persist(path).map(drop).map_err(io::Error::from)
}
