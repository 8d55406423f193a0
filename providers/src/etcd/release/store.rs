//! Downloads, verifies, caches and extracts releases, and maintains the lock file.
//!
//! The lock file also pins each binary, so a plan without uploads needs no download, for example
//! during an incident. `init` pins the common architectures, and `plan` any other that a host has.
//! Checksums compiled into Quorate would tie etcd versions to Quorate releases.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::{Diagnostic, ErrorKind};
use quorate_engine::digest::{sha256_hex, sha256_of};
use quorate_engine::observed::Observed;
use quorate_engine::plan::{Change, Plan, PlannedObject};

use super::checksums::{Checksums, LOCK_FILE, Pinned};
use super::configured::ConfiguredVersion;
use super::{Contents, DEFAULT_VERSION, KIND, Release, archive, download, no_arch, no_mirror};
use crate::attrs;

/// The architectures whose binaries are pinned before any host has been asked for its own.
const COMMON_ARCHITECTURES: [&str; 2] = ["amd64", "arm64"];

/// The progress of a download.
#[derive(Clone, Copy, Debug)]
pub enum DownloadEvent<'e> {
    /// The archive at this URL or path is being fetched.
    Started(&'e str),
    /// This many bytes have arrived, of a total that may be unknown.
    Received(u64, Option<u64>),
    /// The transfer has completed or failed.
    Ended,
    /// The lock file now has the checksums of the release with this name.
    Locked(&'e str),
}

/// The checksums of the binaries of a release, by name.
type BinarySums = BTreeMap<String, String>;
/// Fails if a mirror may not be used.
pub type Permit = Box<dyn Fn(&str) -> Result<(), Diagnostic> + Send + Sync>;
type Report = Box<dyn Fn(DownloadEvent<'_>) + Send + Sync>;

/// The releases on the operator's machine. The lock file and the extracted binaries are in the
/// working directory.
pub struct ReleaseStore {
    cache: Option<PathBuf>,
    permit: Permit,
    report: Report,
    /// True if an archive must be in the lock file, because no operator would review a new entry.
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
        ReleaseStore::new(None, Box::new(|_| Ok(())), Box::new(|_| ()))
    }
}

impl ReleaseStore {
    /// Creates a store that keeps archives in `cache`, and uses only mirrors that `permit` accepts.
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

    /// Sets whether an archive that is not in the lock file is refused.
    pub fn frozen(self, is_frozen: bool) -> ReleaseStore {
        ReleaseStore { is_frozen, ..self }
    }

    /// Fetches the default version for one architecture, and records it in the lock file.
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
        let release = Release { version, arch: arch.to_owned(), mirror };
        self.provide(&release, &self.pinned(&release)?)
    }

    /// Adds a version to the lock file: all its archives for Linux, and the binaries for amd64 and
    /// arm64. Returns a warning for each download that the lock file can do without.
    ///
    /// # Errors
    /// Fails if the version cannot be locked for any architecture, or if a download is not genuine.
    pub fn lock(&self, version: &ConfiguredVersion) -> Result<Vec<Diagnostic>, Diagnostic> {
        if self.is_frozen {
            return Ok(Vec::new());
        }
        let mut lock = read_lock()?;
        let mut missing = Vec::from(COMMON_ARCHITECTURES.map(|arch| version.for_arch(arch)));
        missing.retain(|release| lock.archive(release).is_none());
        let Some(first) = missing.first() else { return Ok(Vec::new()) };
        let count_before = lock.0.len();
        match self.published(first) {
            Ok(archives) => lock.add(archives),
            // A fresh clone must be usable during an incident, when the mirror may be down too.
            Err(error) if lock.has_archive(&first.version, None) => {
                return Ok(vec![partly_locked(error)]);
            }
            Err(error) => return Err(error),
        }
        if !lock.has_archive(&first.version, None) {
            return Err(unlisted(first));
        }
        if lock.0.len() == count_before {
            return Ok(Vec::new());
        }
        let mut warnings = Vec::new();
        for release in &missing {
            let Some(sum) = lock.archive(release) else { continue };
            match self.fetch(release, sum) {
                Ok(bytes) => lock.add_binaries(release, self.accept(release, &bytes, sum)?),
                // A mirror often has the official list, but only the archives that its users need.
                Err(error) => warnings.push(partly_locked(error)),
            }
        }
        self.save(&lock, &format!("etcd {}", first.version))?;
        Ok(warnings)
    }

    /// Makes the binaries that a plan uploads available, so that apply cannot fail on a download.
    ///
    /// # Errors
    /// Fails if a release cannot be downloaded, or differs from the plan.
    pub fn fetch_planned(&self, plan: &Plan, observed: &Observed) -> Result<(), Diagnostic> {
        let is_deferred = |object: &PlannedObject| {
            &*object.addr.block.kind == KIND && matches!(object.change, Change::Read { .. })
        };
        self.has_deferred_reads.store(plan.objects.iter().any(is_deferred), Ordering::Relaxed);
        let changes = plan.objects.iter().filter_map(|object| object.change.planned());
        let uploads = changes.filter(|planned| !planned.steps.is_empty());
        let sources = uploads.filter_map(|planned| attrs::text(&planned.after, "source"));
        let mut needed: BTreeSet<&Path> =
            sources.filter_map(|source| Path::new(source).parent()).collect();
        for (_, (_, read)) in observed.data.iter().filter(|(addr, _)| &*addr.block.kind == KIND) {
            let contents = Contents::of(read);
            if let Ok(release) = Release::read(read)
                && let Some(archive) = contents.sha256()
                && let Some(binaries) = contents.checksums()
                && needed.remove(Path::new(&release.directory()))
            {
                self.provide(&release, &Pinned { archive, binaries })?;
            }
        }
        Ok(())
    }

    /// Returns the checksums in the lock file, and first adds them if they are missing.
    pub(super) fn pinned(&self, release: &Release) -> Result<Pinned, Diagnostic> {
        let mut failed = self.failed.lock().unwrap_or_else(PoisonError::into_inner);
        failed.get(&release.name()).cloned().map_or(Ok(()), Err)?;
        let pinned = read_lock().and_then(|lock| match lock.of(release) {
            Some(pinned) if !self.has_deferred_reads.load(Ordering::Relaxed) => Ok(pinned),
            Some(pinned) => self.provide(release, &pinned).map(|()| pinned),
            None => self.add_to_lock(release, lock),
        });
        pinned.inspect_err(|error| drop(failed.insert(release.name(), error.clone())))
    }

    fn add_to_lock(&self, release: &Release, mut lock: Checksums) -> Result<Pinned, Diagnostic> {
        if lock.archive(release).is_none() {
            if self.is_frozen {
                return Err(not_locked(release));
            }
            lock.add(self.published(release)?);
        }
        let sum = lock.archive(release).ok_or_else(|| unlisted(release))?;
        let binaries = self.extract(release, sum)?;
        lock.add_binaries(release, binaries);
        self.save(&lock, &release.name())?;
        lock.of(release).ok_or_else(|| unlisted(release))
    }

    /// Returns the published checksums of a version's archives. They cover all architectures, so
    /// that a later host does not depend on the mirror's list.
    fn published(&self, release: &Release) -> Result<BTreeMap<String, String>, Diagnostic> {
        let sums = release.location("SHA256SUMS");
        let published = Checksums::parse(&self.download(release, &sums)?);
        let Checksums(mut published) = published.map_err(|reason| invalid(&sums, &reason))?;
        let prefix = format!("etcd-v{}-linux-", release.version);
        published.retain(|file, _| file.starts_with(&prefix));
        Ok(published)
    }

    /// Writes the lock file, and reports what it has gained.
    fn save(&self, lock: &Checksums, added: &str) -> Result<(), Diagnostic> {
        let path = Path::new(".").join(LOCK_FILE);
        write(&path, lock.lock_text().as_bytes(), 0o644).map_err(|error| unsaved(&path, &error))?;
        (self.report)(DownloadEvent::Locked(added));
        Ok(())
    }

    /// Extracts the binaries once per run. Existing files are not reused: a checkout can contain
    /// other binaries together with their checksums.
    fn provide(&self, release: &Release, pinned: &Pinned) -> Result<(), Diagnostic> {
        let extracted = self.extracted.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if extracted.get(&release.name()) == Some(&pinned.binaries) {
            return Ok(());
        }
        for (name, found) in self.extract(release, &pinned.archive)? {
            let expected = pinned.binaries.get(&name).map_or("", String::as_str);
            verify(&format!("{name} in {}", release.archive()), &found, expected)?;
        }
        Ok(())
    }

    fn cache_path(&self, release: &Release) -> Option<PathBuf> {
        self.cache.as_ref().map(|cache| cache.join(release.archive()))
    }

    /// Returns the cached archive if it has this checksum, or else an unverified download.
    fn fetch(&self, release: &Release, sum: &str) -> Result<Vec<u8>, Diagnostic> {
        let cached = self.cache_path(release).and_then(|path| download::read(path).ok());
        if let Some(bytes) = cached.filter(|bytes| sha256_hex(bytes) == sum) {
            return Ok(bytes);
        }
        let location = release.location(&release.archive());
        (self.report)(DownloadEvent::Started(&location));
        self.download(release, &location)
    }

    /// Verifies and caches an archive, and returns the checksums of its binaries.
    fn accept(&self, release: &Release, bytes: &[u8], sum: &str) -> Result<BinarySums, Diagnostic> {
        let location = release.location(&release.archive());
        verify(&location, &sha256_hex(bytes), sum)?;
        let sums = archive::binaries(release, bytes, |_, content| sha256_of(content));
        let sums = sums.map_err(|error| invalid(&location, &error.to_string()))?;
        // Without a writable cache, the next working directory downloads the archive again.
        let _ = self.cache_path(release).map(|path| write(&path, bytes, 0o644));
        Ok(sums)
    }

    /// Extracts the archive with this checksum, and returns the checksums of its binaries.
    fn extract(&self, release: &Release, sum: &str) -> Result<BinarySums, Diagnostic> {
        let bytes = self.fetch(release, sum)?;
        // This first pass validates the whole archive before any file is written.
        let sums = self.accept(release, &bytes, sum)?;
        let directory = PathBuf::from(release.directory());
        // A checkout could contain a link to any directory of this machine.
        if let Some(link) = directory.ancestors().find(|path| path.is_symlink()) {
            let detail = format!("{} is a symbolic link. No host was changed.", link.display());
            return Err(Diagnostic::error("Cannot extract etcd", detail).help("Remove the link."));
        }
        archive::binaries(release, &bytes, |name, new| write(&directory.join(name), new, 0o755))
            .map_err(|error| unsaved(&directory, &error))?;
        let mut extracted = self.extracted.lock().unwrap_or_else(PoisonError::into_inner);
        extracted.insert(release.name(), sums.clone());
        Ok(sums)
    }

    fn download(&self, release: &Release, location: &str) -> Result<Vec<u8>, Diagnostic> {
        release.mirror.as_deref().map_or(Ok(()), &self.permit)?;
        let progress = |done, total| (self.report)(DownloadEvent::Received(done, total));
        let bytes = download::get(location, &progress);
        (self.report)(DownloadEvent::Ended);
        bytes.map_err(|reason| {
            let detail = format!("Fetching {location} failed: {reason}. No host was changed.");
            let help = "Check the version, the network and HTTPS_PROXY. Without internet access, \
                        set `etcd_mirror` to a URL or a directory, or remove `etcd_version` to \
                        install the distribution's package.";
            Diagnostic::external("Cannot download etcd", detail).help(help)
        })
    }
}

pub(super) fn read_lock() -> Result<Checksums, Diagnostic> {
    let lock = match download::read(LOCK_FILE) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Checksums::default()),
        read => read.map_err(|error| error.to_string()).and_then(|text| Checksums::parse(&text)),
    };
    lock.map_err(|reason| {
        let detail = format!("Reading {LOCK_FILE} failed: {reason}. No host was changed.");
        Diagnostic::error("Invalid lock file", detail).help("Restore the file from Git.")
    })
}

pub(super) fn not_locked(release: &Release) -> Diagnostic {
    let archive = release.archive();
    let detail = format!("{LOCK_FILE} has no checksum for {archive}. No host was changed.");
    Diagnostic::error("etcd release is not locked", detail).help(help!(
        "Run \"{}\" without -input=false, and commit {LOCK_FILE}. If the module's inputs come from \
         -var or -var-file, set them for that command as QUORATE_VAR_name.",
        Quorate::Init
    ))
}

/// Turns a failed download into a warning, for a version that is in the lock file nevertheless.
fn partly_locked(error: Diagnostic) -> Diagnostic {
    error.as_warning().help(format!(
        "{LOCK_FILE} has this version, but not every checksum for both amd64 and arm64. That \
         matters only if a host needs a missing one, which a plan then adds."
    ))
}

fn unlisted(release: &Release) -> Diagnostic {
    invalid(&release.location("SHA256SUMS"), &format!("it does not list {}", release.archive()))
}

fn verify(what: &str, found: &str, expected: &str) -> Result<(), Diagnostic> {
    let detail =
        format!("{what} has SHA-256 {found}, but {expected} was expected. No host was changed.");
    let help = format!(
        "The file is damaged or was tampered with. The expected checksum is from {LOCK_FILE}, or \
         from the mirror's SHA256SUMS for a new version. Compare both with the official release. \
         For a custom build, see docs/etcd-releases.md."
    );
    let mismatch = Diagnostic::external("Checksum mismatch", detail)
        .of_kind(ErrorKind::ChecksumMismatch)
        .help(help);
    if found == expected { Ok(()) } else { Err(mismatch) }
}

fn invalid(location: &str, reason: &str) -> Diagnostic {
    let detail = format!("{location} cannot be used: {reason}. No host was changed.");
    let help = "Check that the mirror has unmodified copies of the official files, and that the \
                release exists for this architecture.";
    Diagnostic::external("Invalid etcd release", detail).help(help)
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

fn unsaved(path: &Path, error: &io::Error) -> Diagnostic {
    let detail = format!("Writing {} failed: {error}. No host was changed.", path.display());
    Diagnostic::external("Cannot save the etcd release", detail)
}
