//! Finds the releases that a configuration uses, without a host or a state.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, PoisonError};

use quorate_engine::diag::{Diagnostic, Diagnostics};
use quorate_engine::evaluation::Inputs;
use quorate_engine::evaluation::validate::validate;
use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{DataSource, Refusal};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Reply};

use crate::attrs::typed::Names;
use crate::downloads::{Product, Release, Selection, check_version, no_mirror, schema_of};

/// A version of a product and its source. Only the hosts know which architectures they need.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConfiguredVersion {
    product: Product,
    version: String,
    mirror: Option<String>,
}

impl ConfiguredVersion {
    /// Warns about checksums that come from a mirror without TLS. They come from the same server as
    /// the binaries, so whoever can change the traffic chooses both.
    pub(super) fn plain_http_warning(&self) -> Option<Diagnostic> {
        let mirror = self.mirror.as_ref()?;
        if !mirror.to_lowercase().starts_with("http://") {
            return None;
        }
        let detail = format!(
            "The checksums of {} {} come from a mirror with an http:// URL. Anyone on the network \
             could have replaced them, along with the binaries.",
            self.product, self.version
        );
        let help = "Compare them in quorate.lock with the official ones before you apply, or use \
                    an https:// mirror.";
        Some(Diagnostic::warning("Checksums were downloaded without TLS", detail).help(help))
    }

    /// Returns the version of every release whose version and mirror are known and valid.
    pub fn find_all(mut inputs: Inputs) -> BTreeSet<ConfiguredVersion> {
        let found = Arc::new(Mutex::new(BTreeSet::new()));
        for product in Product::ALL {
            inputs.registry.data_source(Arc::new(Collector { product, found: found.clone() }));
        }
        // `validate` and `plan` report the errors. A restore needs `init` to work despite them.
        let _ = validate(&inputs, &mut Diagnostics::default());
        found.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns a version from the command line.
    ///
    /// # Errors
    /// Fails if the version or the mirror is not valid.
    pub fn new(
        product: Product,
        version: &str,
        mirror: Option<&str>,
    ) -> Result<ConfiguredVersion, Diagnostic> {
        let problem = product.objection_to_version(version).or_else(|| no_mirror(&mirror?.into()));
        if let Some(problem) = problem {
            let detail = format!("Cannot fetch {product}: {problem}.");
            return Err(Diagnostic::error("Invalid value", detail));
        }
        Ok(ConfiguredVersion {
            product,
            version: version.to_owned(),
            mirror: mirror.map(str::to_owned),
        })
    }

    fn of(product: Product, config: &Value) -> Option<ConfiguredVersion> {
        let mirror = config.attr(Names::<Selection>::mirror)?;
        // An unknown mirror may have a custom build, which the official checksums would lock out.
        if !mirror.is_wholly_known() {
            return None;
        }
        if check_version(product, config).is_err() || no_mirror(mirror).is_some() {
            return None;
        }
        let given = Selection::of(config);
        Some(ConfiguredVersion { product, version: given.version()?, mirror: given.mirror() })
    }

    pub(super) fn for_arch(&self, arch: &str) -> Release {
        let ConfiguredVersion { product, version, mirror } = self.clone();
        Release { product, version, arch: arch.to_owned(), mirror }
    }
}

/// Takes the place of the data source during a validation, and keeps what it is asked to check.
struct Collector {
    product: Product,
    found: Arc<Mutex<BTreeSet<ConfiguredVersion>>>,
}

impl DataSource for Collector {
    fn schema(&self) -> &Schema {
        schema_of(self.product)
    }

    fn check(&self, config: &Value) -> Vec<Refusal> {
        let version = ConfiguredVersion::of(self.product, config);
        self.found.lock().unwrap_or_else(PoisonError::into_inner).extend(version);
        Vec::new()
    }

    fn look(&self, _config: &Value) -> Vec<Ask> {
        Vec::new()
    }

    fn read(&self, config: &Value, _: &[Reply], _: &RangeInclusive<i64>) -> Result<Value, Refusal> {
        Ok(self.unread(config))
    }
}
