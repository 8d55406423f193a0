//! Reads a release from the lock file alone, for the commands that download and write nothing.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::OnceLock;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{DataSource, Refusal, Registry};
use quorate_engine::state::State;
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Reply};

use crate::attrs;
use crate::attrs::typed::Names;
use crate::downloads::checksums::Checksums;
use crate::downloads::errors::not_locked;
use crate::downloads::sources::Sources;
use crate::downloads::store::{Permit, read_lock};
use crate::downloads::{Artifact, Product, Release, Selection, check_version, schema_of};
use crate::host::runtime;

/// Stands for the checksum of a binary that only its archive can tell.
const NOT_DOWNLOADED: &str = "(known after download)";
/// Stands for the architecture in a message, if no host was asked for it.
const ANY_ARCH: &str = "ARCH";

/// The data source of a release in `validate` and in an offline plan. Like a plan with
/// `-input=false`, it refuses a download that is not in the lock file.
pub struct LockedReleaseData {
    product: Product,
    permit: Permit,
    /// The checksums of the files that earlier runs have uploaded, by their local paths.
    uploaded: BTreeMap<String, String>,
    sources: Sources,
    /// The lock file, which is read once and not for each host.
    lock: OnceLock<Result<Checksums, Diagnostic>>,
}

impl LockedReleaseData {
    /// Creates a data source that refuses each mirror that `permit` does. It downloads nothing, but
    /// the run that follows a review does.
    pub fn new(product: Product, permit: Permit) -> LockedReleaseData {
        LockedReleaseData {
            product,
            permit,
            uploaded: BTreeMap::new(),
            sources: Sources::default(),
            lock: OnceLock::new(),
        }
    }

    /// Takes from the state the checksums that the lock file lacks.
    ///
    /// A lock file may list only the archive. A pipeline adds the binaries in every run, and never
    /// commits them, so the installed ones would seem to change in every offline plan.
    pub fn with_uploads(self, state: &State, registry: &Registry) -> LockedReleaseData {
        let mut uploaded = BTreeMap::new();
        for file in state.values_of("host_file", registry) {
            if let Some(source) = attrs::text(&file, "source")
                && let Some(sha256) = attrs::text(&file, "sha256")
            {
                uploaded.insert(source.to_owned(), sha256.to_owned());
            }
        }
        for object in state.values_of(runtime::KIND, registry) {
            let uploads = runtime::uploads(&object).into_iter();
            uploaded.extend(uploads.map(|upload| (upload.source, upload.sha256)));
        }
        LockedReleaseData { uploaded, ..self }
    }

    fn lock(&self) -> Result<&Checksums, Diagnostic> {
        self.lock.get_or_init(read_lock).as_ref().map_err(Diagnostic::clone)
    }

    fn check_locked(&self, config: &Value) -> Result<(), Refusal> {
        let product = self.product;
        check_version(product, config)?;
        let given = Selection::of(config);
        if let Some(mirror) = given.mirror() {
            (self.permit)(product, &mirror)
                .map_err(|error| Refusal::of(Names::<Selection>::mirror, error))?;
        }
        let Some(version) = given.version() else { return Ok(()) };
        let lock = self.lock()?;
        let arch = given.arch().unwrap_or_else(|| ANY_ARCH.to_owned());
        let release = Release { product, version, arch, mirror: given.mirror() };
        // Only a host knows its architecture. Until then, any will do.
        if given.arch().is_none() && lock.has_version(&release) {
            return Ok(());
        }
        let Some(artifact) = lock.missing(&release) else { return Ok(()) };
        Err(Refusal::of(Names::<Selection>::version, not_locked(&release, artifact)))
    }
}

impl DataSource for LockedReleaseData {
    fn schema(&self) -> &Schema {
        schema_of(self.product)
    }

    fn check(&self, config: &Value) -> Vec<Refusal> {
        self.check_locked(config).err().into_iter().collect()
    }

    fn look(&self, _config: &Value) -> Vec<Ask> {
        Vec::new()
    }

    fn reads_host(&self) -> bool {
        false
    }

    fn read(&self, config: &Value, _: &[Reply], _: &RangeInclusive<i64>) -> Result<Value, Refusal> {
        let release = Release::read(self.product, config)?;
        self.sources.record(&release)?;
        let mut lock = self.lock()?.clone();
        if let Some(artifact) = lock.missing(&release) {
            return Err(not_locked(&release, artifact).into());
        }
        for name in release.binaries() {
            let uploaded = self.uploaded.get(&format!("{}/{name}", release.directory()));
            let fallback = uploaded.map_or(NOT_DOWNLOADED, String::as_str);
            lock.add([(release.entry(Artifact::Binary(name)), fallback.to_owned())]);
        }
        Ok(release.with_contents(config, &lock))
    }
}
