//! The data sources of releases, such as `etcd_release`: an official release, verified on the
//! operator's machine.
//!
//! Reading one needs only the lock file. A release is downloaded when the lock file lacks it, or
//! when a plan installs one of its binaries.
//!
//! The binaries are uploaded like any file, by a `host_file` or a `container_runtime`. The hosts
//! do not download them, because that would need internet access there.

mod archive;
mod checksums;
mod configured;
mod download;
mod errors;
#[cfg(feature = "remote-state")]
mod http;
mod locked;
mod product;
mod sources;
mod store;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, LazyLock};

use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{DataSource, Refusal};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Reply};

use self::checksums::Checksums;
use self::product::{Artifact, Release};
use crate::attrs;
use crate::attrs::typed::{Names, attributes};

pub use self::checksums::LOCK_FILE;
pub use self::configured::ConfiguredVersion;
pub use self::locked::LockedReleaseData;
pub use self::product::Product;
pub use self::store::{DownloadEvent, Permit, ReleaseStore};

/// The version of etcd that `quorate init` pins.
pub const DEFAULT_VERSION: &str = "3.6.17";

attributes! {
    /// The arguments that select a release.
    struct Selection {
        /// The version, as `MAJOR.MINOR.PATCH`.
        required version: String,
        /// The architecture, such as `amd64` or `arm64`. Usually the `arch` of a `data.host`.
        required arch: String [validated_by(no_arch)],
        /// A base URL or a local directory in the layout of the official releases, which are the
        /// default.
        optional mirror: Option<String> [validated_by(no_mirror)] = None,
    }
}

attributes! {
    /// The verified contents of a release.
    struct Contents {
        /// The SHA-256 checksum of the archive, or null if the release has none.
        computed sha256: Option<String>,
        /// The SHA-256 checksum of each binary, keyed by name.
        computed checksums: Option<BTreeMap<String, String>>,
        /// The local directory of the binaries, for the `source` of a `host_file`. It is filled
        /// when a plan uploads one of them.
        computed directory: Option<String>,
    }
}

/// Validates the version, if it is known. It becomes part of a local path.
fn check_version(product: Product, config: &Value) -> Result<(), Refusal> {
    let version = Selection::of(config).version();
    match version.and_then(|version| product.objection_to_version(&version)) {
        Some(why) => Err(attrs::invalid(Names::<Selection>::version, format!("{why}."))),
        None => Ok(()),
    }
}

/// Validates an architecture. It comes from an untrusted host, and becomes part of a local path.
fn no_arch(value: &Value) -> Option<String> {
    let is_odd = |text: &&str| text.is_empty() || !text.chars().all(|c| c.is_ascii_alphanumeric());
    let text = value.as_str().filter(is_odd)?;
    Some(format!("{text:?} is not an architecture, such as amd64"))
}

/// Validates a mirror. Messages and saved plans show it, so it must not contain credentials.
fn no_mirror(value: &Value) -> Option<String> {
    let (scheme, rest) = value.as_str()?.split_once("://")?;
    let is_valid = matches!(scheme, "http" | "https") && !rest.split('/').next()?.contains('@');
    if is_valid {
        return None;
    }
    Some("a mirror must be a directory, or an HTTP(S) URL without a login".into())
}

impl Release {
    /// Reads the arguments of the data source.
    fn read(product: Product, config: &Value) -> Result<Release, Refusal> {
        check_version(product, config)?;
        let Selection { version, arch, mirror } = Selection::read(config)?;
        Ok(Release { product, version, arch, mirror })
    }

    /// Returns the result of the data source.
    fn with_contents(&self, config: &Value, pinned: &Checksums) -> Value {
        let contents = [
            Contents::sha256(pinned.get(self, Artifact::Archive).map(str::to_owned)),
            Contents::checksums(pinned.binaries(self)),
            Contents::directory(self.directory()),
        ];
        attrs::with(config, contents)
    }

    /// Returns the checksums in a result of the data source.
    fn pinned_in(&self, result: &Value) -> Option<Checksums> {
        let contents = Contents::of(result);
        let mut pinned = Checksums::default();
        pinned.add(contents.sha256().map(|sum| (self.entry(Artifact::Archive), sum)));
        pinned.add_binaries(self, contents.checksums()?);
        Some(pinned)
    }
}

fn schema_of(product: Product) -> &'static Schema {
    fn new(product: Product) -> Schema {
        let doc = match product {
            Product::Etcd => {
                "An official etcd release for Linux, downloaded to this machine and verified \
                 against `quorate.lock`."
            }
            Product::Kubernetes => {
                "The official kubeadm, kubelet and kubectl for Linux, downloaded to this machine \
                 and verified against `quorate.lock`."
            }
            Product::Containerd => "The official static containerd, for a `container_runtime`.",
            Product::Runc => "The official runc, for a `container_runtime`.",
            Product::CniPlugins => "The standard CNI plugins, for a `container_runtime`.",
        };
        Schema::new(product.kind(), 0, doc, [Selection::schema(), Contents::schema()].concat())
    }
    static SCHEMAS: LazyLock<[Schema; Product::ALL.len()]> =
        LazyLock::new(|| Product::ALL.map(new));
    &SCHEMAS[product as usize]
}

/// The data source of the releases of one product.
pub struct ReleaseData {
    product: Product,
    store: Arc<ReleaseStore>,
    sources: sources::Sources,
}

impl ReleaseData {
    /// Creates the data source of a product.
    pub fn new(product: Product, store: Arc<ReleaseStore>) -> ReleaseData {
        ReleaseData { product, store, sources: sources::Sources::default() }
    }
}

impl DataSource for ReleaseData {
    fn schema(&self) -> &Schema {
        schema_of(self.product)
    }

    fn check(&self, config: &Value) -> Vec<Refusal> {
        check_version(self.product, config).err().into_iter().collect()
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
        let pinned = self.store.pinned(&release)?;
        Ok(release.with_contents(config, &pinned))
    }
}
