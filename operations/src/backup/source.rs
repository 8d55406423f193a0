//! The ways to name a snapshot on the command line, and the entries of the snapshot catalog.

use std::ffi::OsString;
use std::fmt;
use std::path::PathBuf;

/// How far a host's clock may be ahead of the operator's, in seconds.
const CLOCK_SKEW: i64 = 900;

/// The snapshot that a command is given.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotSource {
    /// A local file.
    File(PathBuf),
    /// A file on a member's host.
    Host {
        /// The host's name or address in the state.
        host: String,
        /// The absolute path.
        path: String,
    },
    /// An uploaded snapshot, as `s3://BUCKET/KEY` or `s3://BUCKET/KEY?versionId=ID`.
    Bucket(String),
    /// The snapshot that [`super::latest`] chooses.
    Latest,
}

/// A snapshot that Quorate has saved: on a host, in a bucket or on the operator's computer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CatalogEntry {
    /// Where the snapshot is stored.
    pub source: SnapshotSource,
    /// The Unix time at which it was saved, according to its name.
    pub saved: i64,
    /// The stored size in bytes, which in an archive is the compressed size.
    pub size: u64,
    /// The revision, if it is readable. In a bucket, the revision just before the snapshot.
    pub revision: Option<u64>,
    /// True if the file is known to be incomplete.
    pub is_truncated: bool,
    /// True if it is known that no majority has confirmed the data.
    pub is_unconfirmed: bool,
    /// The kind of place that it is in.
    pub storage: Storage,
}

/// The places in which snapshots are listed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Storage {
    /// A member's host. The file names no cluster.
    Host,
    /// The cluster's bucket.
    Bucket(Upload),
    /// The [directory of backups](super::local) on the operator's computer.
    ThisComputer {
        /// The cluster ID in the name.
        cluster_id: String,
    },
}

/// What is known about an object without decrypting it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upload {
    /// The server's URL, or `None` for AWS.
    pub endpoint: Option<String>,
    /// The cluster ID in the name.
    pub cluster_id: String,
}

impl CatalogEntry {
    /// Returns the cluster ID in the name, which a file on a host does not have.
    pub fn cluster_id(&self) -> Option<&str> {
        match &self.storage {
            Storage::Host => None,
            Storage::Bucket(Upload { cluster_id, .. }) | Storage::ThisComputer { cluster_id } => {
                Some(cluster_id)
            }
        }
    }

    /// Returns true for an archive whose name has a time after the Unix time `now`. It would stay
    /// the newest until then.
    pub fn is_postdated(&self, now: i64) -> bool {
        self.storage != Storage::Host && self.saved > now + CLOCK_SKEW
    }
}

impl SnapshotSource {
    /// Returns the URL of an object without its version, or `None` for any other snapshot.
    pub fn object_url(&self) -> Option<&str> {
        let SnapshotSource::Bucket(url) = self else { return None };
        url.split('?').next()
    }
}

/// As with `scp`, `./` marks a local file whose name would mean something else.
impl From<OsString> for SnapshotSource {
    fn from(argument: OsString) -> Self {
        let text = argument.to_str().unwrap_or_default();
        match text.split_once(":/") {
            _ if text == "latest" => SnapshotSource::Latest,
            _ if text.starts_with("s3://") => SnapshotSource::Bucket(text.to_owned()),
            Some((host, path)) if !host.contains('/') => {
                SnapshotSource::Host { host: host.to_owned(), path: format!("/{path}") }
            }
            _ => SnapshotSource::File(argument.into()),
        }
    }
}

impl fmt::Display for SnapshotSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SnapshotSource::File(path) => path.display().fmt(f),
            SnapshotSource::Host { host, path } => write!(f, "{host}:{path}"),
            SnapshotSource::Bucket(url) => f.write_str(url),
            SnapshotSource::Latest => f.write_str("latest"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> SnapshotSource {
        OsString::from(text).into()
    }

    #[test]
    fn arguments_are_parsed_and_printed_unchanged() {
        let host = |host: &str| SnapshotSource::Host { host: host.into(), path: "/a:/b".into() };
        let file = |path: &'static str| (path, SnapshotSource::File(path.into()));
        for (text, source) in [
            ("latest", SnapshotSource::Latest),
            ("s3://b/k", SnapshotSource::Bucket("s3://b/k".into())),
            ("infra0:/a:/b", host("infra0")),
            ("fd00::1:/a:/b", host("fd00::1")),
            file("./latest"),
            file("./infra0:/a"),
            file("etcd-02:00.db"),
        ] {
            assert_eq!((parse(text), source.to_string()), (source, text.to_owned()));
        }
    }

    #[test]
    fn object_is_postdated_only_beyond_the_clock_skew() {
        let object = |saved| CatalogEntry {
            source: parse("s3://b/1"),
            saved,
            size: 1,
            revision: None,
            is_truncated: false,
            is_unconfirmed: false,
            storage: Storage::Bucket(Upload { endpoint: None, cluster_id: "1".into() }),
        };
        let is_postdated = |saved| object(saved).is_postdated(0);
        assert_eq!([-7201, 900, 901].map(is_postdated), [false, false, true]);
    }
}
