//! Reads `etcd_release` from the lock file alone, for the commands that download and write nothing.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{DataSource, Refusal, Registry};
use quorate_engine::state::State;
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Reply};

use super::checksums::Pinned;
use super::store::{Permit, not_locked, read_lock};
use super::{Release, SCHEMA};
use crate::attrs;
use crate::attrs::typed::Names;

/// Stands for the checksum of a binary that only its archive can tell.
const NOT_DOWNLOADED: &str = "(known after download)";
/// Stands for the architecture in a message, if no host was asked for it.
const ANY_ARCH: &str = "ARCH";

/// The data source `etcd_release` of `validate` and of an offline plan. Like a plan with
/// `-input=false`, it refuses an archive that is not in the lock file.
pub struct LockedReleaseData {
    permit: Permit,
    /// The checksums of the files that earlier runs have uploaded, by their local paths.
    uploaded: BTreeMap<String, String>,
}

impl LockedReleaseData {
    /// Creates a data source that refuses each mirror that `permit` does. It downloads nothing, but
    /// the run that follows a review does.
    pub fn new(permit: Permit) -> LockedReleaseData {
        LockedReleaseData { permit, uploaded: BTreeMap::new() }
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
        LockedReleaseData { uploaded, ..self }
    }
}

impl DataSource for LockedReleaseData {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    /// Only a host knows its architecture. Until then, any archive of the version will do.
    fn check(&self, config: &Value) -> Vec<Refusal> {
        let given = Release::of(config);
        if let Some(mirror) = given.mirror()
            && let Err(error) = (self.permit)(&mirror)
        {
            return vec![Refusal::of(Names::<Release>::mirror, error)];
        }
        let Some(version) = given.version() else { return Vec::new() };
        let lock = match read_lock() {
            Ok(lock) => lock,
            Err(error) => return vec![error.into()],
        };
        let arch = given.arch();
        let is_locked = lock.has_archive(&version, arch.as_deref());
        if is_locked {
            return Vec::new();
        }
        let arch = arch.unwrap_or_else(|| ANY_ARCH.to_owned());
        let release = Release { version, arch, mirror: given.mirror() };
        vec![Refusal::of(Names::<Release>::version, not_locked(&release))]
    }

    fn look(&self, _config: &Value) -> Vec<Ask> {
        Vec::new()
    }

    fn reads_host(&self) -> bool {
        false
    }

    fn read(&self, config: &Value, _: &[Reply], _: &RangeInclusive<i64>) -> Result<Value, Refusal> {
        let release = Release::read(config)?;
        let lock = read_lock()?;
        let archive = lock.archive(&release).ok_or_else(|| not_locked(&release))?.to_owned();
        let mut binaries = BTreeMap::new();
        for name in release.binaries() {
            let uploaded = self.uploaded.get(&format!("{}/{name}", release.directory()));
            let known = lock.binary(&release, name).or(uploaded.map(String::as_str));
            binaries.insert((*name).to_owned(), known.unwrap_or(NOT_DOWNLOADED).to_owned());
        }
        Ok(release.with_contents(config, Pinned { archive, binaries }))
    }
}
