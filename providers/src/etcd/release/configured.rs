//! Finds the releases that a configuration uses, without a host or a state.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, PoisonError};

use quorate_engine::diag::Diagnostics;
use quorate_engine::evaluation::Inputs;
use quorate_engine::evaluation::validate::validate;
use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{DataSource, Refusal};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Reply};

use super::{Release, SCHEMA, no_mirror, no_version};
use crate::attrs::typed::Names;

/// A version of etcd and its source. Only the hosts know which architectures they need.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConfiguredVersion {
    version: String,
    mirror: Option<String>,
}

impl ConfiguredVersion {
    /// Returns the version of every `etcd_release` whose version and mirror are known and valid.
    pub fn find_all(mut inputs: Inputs) -> BTreeSet<ConfiguredVersion> {
        let collector = Arc::new(Collector::default());
        inputs.registry.data_source(collector.clone());
        // `validate` and `plan` report the errors. A restore needs `init` to work despite them.
        let _ = validate(&inputs, &mut Diagnostics::default());
        collector.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn of(config: &Value) -> Option<ConfiguredVersion> {
        let version = config.attr(Names::<Release>::version)?;
        let mirror = config.attr(Names::<Release>::mirror)?;
        // An unknown mirror may have a custom build, which the official checksums would lock out.
        if !mirror.is_wholly_known() {
            return None;
        }
        if no_version(version).is_some() || no_mirror(mirror).is_some() {
            return None;
        }
        let given = Release::of(config);
        Some(ConfiguredVersion { version: given.version()?, mirror: given.mirror() })
    }

    pub(super) fn for_arch(&self, arch: &str) -> Release {
        let ConfiguredVersion { version, mirror } = self.clone();
        Release { version, arch: arch.to_owned(), mirror }
    }
}

/// Takes the place of `etcd_release` during a validation, and keeps what it is asked to check.
#[derive(Default)]
struct Collector(Mutex<BTreeSet<ConfiguredVersion>>);

impl DataSource for Collector {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn check(&self, config: &Value) -> Vec<Refusal> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).extend(ConfiguredVersion::of(config));
        Vec::new()
    }

    fn look(&self, _config: &Value) -> Vec<Ask> {
        Vec::new()
    }

    fn read(&self, config: &Value, _: &[Reply], _: &RangeInclusive<i64>) -> Result<Value, Refusal> {
        Ok(self.unread(config))
    }
}
