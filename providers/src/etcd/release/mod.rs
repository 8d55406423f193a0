//! The `etcd_release` data source: an official etcd release, verified on the operator's machine.
//!
//! Reading it needs only the lock file. The archive is downloaded when the lock file lacks the
//! release, or when a plan installs one of its binaries.
//!
//! The binaries are ordinary `host_file` objects, so uploads, validation and rollout are those of
//! any file. The hosts do not download them, because that would need internet access there.

mod archive;
mod checksums;
mod configured;
mod download;
mod locked;
mod store;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, LazyLock};

use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{DataSource, Refusal};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Reply};

use super::spec::version::{EtcdRelease, EtcdVersion};
use crate::attrs;
use crate::attrs::typed::attributes;
use checksums::Pinned;

pub use checksums::LOCK_FILE;
pub use configured::ConfiguredVersion;
pub use locked::LockedReleaseData;
pub use store::{DownloadEvent, Permit, ReleaseStore};

/// The version that `quorate init` pins.
pub const DEFAULT_VERSION: &str = "3.6.17";
/// The base URL of the official releases.
const UPSTREAM: &str = "https://github.com/etcd-io/etcd/releases/download";
const KIND: &str = "etcd_release";

attributes! {
    /// An etcd release for one architecture.
    pub(crate) struct Release {
        /// The etcd version, such as `3.6.17`.
        required version: String [validated_by(no_version)],
        /// The architecture, such as `amd64` or `arm64`. Usually the `arch` of a `data.host`.
        required arch: String [validated_by(no_arch)],
        /// A base URL or a local directory that contains `vVERSION/SHA256SUMS` and the archives.
        /// Defaults to the official releases on GitHub.
        optional mirror: Option<String> [validated_by(no_mirror)] = None,
    }
}

attributes! {
    /// The verified contents of a release.
    struct Contents {
        /// The SHA-256 checksum of the archive.
        computed sha256: Option<String>,
        /// The SHA-256 checksum of each binary, keyed by name.
        computed checksums: Option<BTreeMap<String, String>>,
        /// The local directory of the binaries, for the `source` of a `host_file`. It is filled
        /// when a plan uploads one of them.
        computed directory: Option<String>,
    }
}

/// Validates an etcd version that selects a release.
fn no_version(value: &Value) -> Option<String> {
    let text = value.as_str()?;
    let release = text.parse::<EtcdVersion>().map(|version| version.release());
    let is_valid = release.is_ok_and(|r| r.to_string() == text && r >= EtcdRelease::v3(4, 0));
    if is_valid {
        return None;
    }
    Some(format!("`{text}` is not an etcd release since 3.4, such as {DEFAULT_VERSION}"))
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
    /// Returns the name of the directory in the archive.
    fn name(&self) -> String {
        format!("etcd-v{}-linux-{}", self.version, self.arch)
    }

    fn archive(&self) -> String {
        format!("{}.tar.gz", self.name())
    }

    /// Returns the URL or path of one of the release's files.
    fn location(&self, file: &str) -> String {
        let base = self.mirror.as_deref().unwrap_or(UPSTREAM).trim_end_matches('/');
        format!("{base}/v{}/{file}", self.version)
    }

    /// Returns the directory of the extracted binaries. It is relative, so that the state is the
    /// same for all operators.
    fn directory(&self) -> String {
        format!(".quorate/{}", self.name())
    }

    /// Returns the result of the data source.
    fn with_contents(&self, config: &Value, pinned: Pinned) -> Value {
        let contents = [
            Contents::sha256(pinned.archive),
            Contents::checksums(pinned.binaries),
            Contents::directory(self.directory()),
        ];
        attrs::with(config, contents)
    }

    /// Returns the names of the binaries. `etcdutl` was added in etcd 3.5.
    fn binaries(&self) -> &'static [&'static str] {
        if self.version.starts_with("3.4.") {
            &["etcd", "etcdctl"]
        } else {
            &["etcd", "etcdctl", "etcdutl"]
        }
    }
}

/// The data source `etcd_release`.
#[derive(Default)]
pub struct EtcdReleaseData(pub Arc<ReleaseStore>);

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let doc = "An official etcd release for Linux, downloaded to this machine and verified against \
               `quorate.lock`.";
    Schema::new(KIND, 0, doc, [Release::schema(), Contents::schema()].concat())
});

impl DataSource for EtcdReleaseData {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn look(&self, _config: &Value) -> Vec<Ask> {
        Vec::new()
    }

    fn reads_host(&self) -> bool {
        false
    }

    fn read(&self, config: &Value, _: &[Reply], _: &RangeInclusive<i64>) -> Result<Value, Refusal> {
        let release = Release::read(config)?;
        let pinned = self.0.pinned(&release)?;
        Ok(release.with_contents(config, pinned))
    }
}
