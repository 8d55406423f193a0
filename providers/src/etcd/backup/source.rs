//! The ways to name a snapshot on the command line, and the entries of the snapshot catalog.

use std::ffi::OsString;
use std::fmt;
use std::path::PathBuf;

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
    /// An uploaded snapshot, as `s3://BUCKET/KEY`.
    Bucket(String),
    /// The newest entry of the catalog that is not truncated.
    Latest,
}

/// A scheduled snapshot, on a host or in a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CatalogEntry {
    /// Where the snapshot is stored.
    pub source: SnapshotSource,
    /// The Unix time at which it was saved.
    pub saved: i64,
    /// The stored size in bytes, which in a bucket is the compressed size.
    pub size: u64,
    /// The revision, if it is readable. In a bucket, the revision just before the snapshot.
    pub revision: Option<u64>,
    /// True if the file is known to be incomplete.
    pub is_truncated: bool,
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

/// Returns the newest entry that is not truncated. Of two copies, the one on a host wins, because
/// it needs no identity.
pub fn latest(catalog: &[CatalogEntry]) -> Option<&CatalogEntry> {
    let complete = catalog.iter().filter(|entry| !entry.is_truncated);
    complete.max_by_key(|entry| (entry.saved, matches!(entry.source, SnapshotSource::Host { .. })))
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
    fn latest_skips_truncated_files_and_prefers_the_copy_on_a_host() {
        let entry = |text, saved, is_truncated| CatalogEntry {
            source: parse(text),
            saved,
            size: 1,
            revision: None,
            is_truncated,
        };
        let mut catalog =
            vec![entry("a:/cut", 9, true), entry("a:/2", 2, false), entry("s3://b/2", 2, false)];
        assert_eq!(latest(&catalog), Some(&catalog[1]));
        catalog.push(entry("s3://b/3", 3, false));
        assert_eq!(latest(&catalog), Some(&catalog[3]));
        assert_eq!(latest(&catalog[..1]), None);
    }
}
