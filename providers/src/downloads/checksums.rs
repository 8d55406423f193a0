//! Lists of checksums in the format of `sha256sum`: a release's `SHA256SUMS`, and the lock file.

use std::collections::BTreeMap;

use quorate_engine::text;

use crate::downloads::product::{Artifact, Release};

/// The file that pins the checksums of a configuration's releases. It belongs in Git.
pub const LOCK_FILE: &str = "quorate.lock";
const LOCK_HEADER: &str =
    "# The SHA-256 checksums of releases. Quorate maintains this file. Commit it.\n";

/// SHA-256 checksums by file name.
#[derive(Clone, Default)]
pub(super) struct Checksums(pub BTreeMap<String, String>);

/// The checksums of the binaries of a release, by name.
pub(super) type BinarySums = BTreeMap<String, String>;

/// Parses a file with one checksum, which a file name may follow.
pub(super) fn parse_single(bytes: &[u8]) -> Result<String, String> {
    match String::from_utf8_lossy(bytes).split_whitespace().next() {
        Some(sum) if is_sha256(sum) => Ok(sum.to_ascii_lowercase()),
        _ => Err("it is not a SHA-256 checksum".to_owned()),
    }
}

/// Returns the text of a message that OpenPGP has signed inline (RFC 4880, section 7), or else all.
/// The signature is not verified: like every other checksum, these are pinned on first use.
pub(super) fn without_armor(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes).replace("\r\n", "\n");
    let signed = text.strip_prefix("-----BEGIN PGP SIGNED MESSAGE-----\n");
    let Some((_headers, rest)) = signed.and_then(|signed| signed.split_once("\n\n")) else {
        return text;
    };
    rest.split("-----BEGIN PGP SIGNATURE-----").next().unwrap_or_default().to_owned()
}

fn is_sha256(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

impl Checksums {
    /// Parses a list. The error does not quote the text, which could be any file.
    pub fn parse(bytes: &[u8]) -> Result<Checksums, String> {
        let text = text::decode(bytes).map_err(|error| error.to_string())?;
        let mut sums = BTreeMap::new();
        for (line, number) in text.lines().zip(1..).filter(|(line, _)| !line.starts_with('#')) {
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                [] => {}
                [sum, name] if is_sha256(sum) => {
                    let name = name.trim_start_matches('*').trim_start_matches("./");
                    let sum = sum.to_ascii_lowercase();
                    if *sums.entry(name.to_owned()).or_insert_with(|| sum.clone()) != sum {
                        return Err(format!("line {number} contradicts an earlier line"));
                    }
                }
                _ => return Err(format!("line {number} is not a checksum and a file name")),
            }
        }
        Ok(Checksums(sums))
    }

    /// Adds checksums. One that is already listed is never replaced.
    pub fn add(&mut self, more: impl IntoIterator<Item = (String, String)>) {
        for (name, sum) in more {
            self.0.entry(name).or_insert(sum);
        }
    }

    /// Adds the checksums of a release's binaries, which are keyed by name.
    pub fn add_binaries(&mut self, release: &Release, binaries: BinarySums) {
        let name = release.name();
        self.add(binaries.into_iter().map(|(binary, sum)| (format!("{name}/{binary}"), sum)));
    }

    /// Returns the checksum of one of a release's files.
    pub fn get(&self, release: &Release, artifact: Artifact) -> Option<&str> {
        self.0.get(&release.entry(artifact)).map(String::as_str)
    }

    /// Returns the checksums of a release's binaries, if all of them are listed.
    pub fn binaries(&self, release: &Release) -> Option<BinarySums> {
        let mut sums = BinarySums::new();
        for name in release.binaries() {
            sums.insert(name.to_owned(), self.get(release, Artifact::Binary(name))?.to_owned());
        }
        Some(sums)
    }

    /// Returns the first download of a release that is not listed.
    pub fn missing(&self, release: &Release) -> Option<Artifact> {
        release.artifacts().into_iter().find(|artifact| self.get(release, *artifact).is_none())
    }

    /// Returns true if the downloads of a release's version are listed for any architecture.
    pub fn has_version(&self, release: &Release) -> bool {
        let prefix = release.prefix();
        let suffixes = self.0.keys().filter_map(|entry| entry.strip_prefix(&prefix));
        let mut arches = suffixes.filter_map(|suffix| suffix.split(['.', '/']).next());
        arches.any(|arch| {
            self.missing(&Release { arch: arch.to_owned(), ..release.clone() }).is_none()
        })
    }

    /// Returns the content of the lock file.
    pub fn lock_text(&self) -> String {
        let lines = self.0.iter().map(|(name, sum)| format!("{sum}  {name}\n"));
        LOCK_HEADER.to_owned() + &lines.collect::<String>()
    }
}
