//! Lists of checksums in the format of `sha256sum`: a release's `SHA256SUMS`, and the lock file.

use std::collections::BTreeMap;

use super::Release;

/// The file that pins the checksums of a configuration's releases. It belongs in Git.
pub const LOCK_FILE: &str = "quorate.lock";
const LOCK_HEADER: &str = "# The SHA-256 checksums of etcd releases. Quorate maintains this file. \
                           Commit it.\n";

/// SHA-256 checksums by file name.
#[derive(Default)]
pub(super) struct Checksums(pub BTreeMap<String, String>);

/// The checksums of one release.
pub(super) struct Pinned {
    pub archive: String,
    pub binaries: BTreeMap<String, String>,
}

impl Checksums {
    /// Parses a list. The error does not quote the text, which could be any file.
    pub fn parse(bytes: &[u8]) -> Result<Checksums, String> {
        let text = String::from_utf8_lossy(bytes);
        let mut sums = BTreeMap::new();
        let is_sha256 = |sum: &str| sum.len() == 64 && sum.bytes().all(|b| b.is_ascii_hexdigit());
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
    pub fn add_binaries(&mut self, release: &Release, binaries: BTreeMap<String, String>) {
        let name = release.name();
        self.add(binaries.into_iter().map(|(binary, sum)| (format!("{name}/{binary}"), sum)));
    }

    /// Returns the checksums of a release, if all of them are listed.
    pub fn of(&self, release: &Release) -> Option<Pinned> {
        let binary = |name: &&str| Some((name.to_string(), self.binary(release, name)?.to_owned()));
        let binaries = release.binaries().iter().map(binary).collect::<Option<_>>()?;
        Some(Pinned { archive: self.archive(release)?.to_owned(), binaries })
    }

    /// Returns the checksum of a release's archive.
    pub fn archive(&self, release: &Release) -> Option<&str> {
        self.0.get(&release.archive()).map(String::as_str)
    }

    /// Returns the checksum of one of a release's binaries.
    pub fn binary(&self, release: &Release, name: &str) -> Option<&str> {
        self.0.get(&format!("{}/{name}", release.name())).map(String::as_str)
    }

    /// Returns true if an archive of this version is listed, for `arch` or else for any.
    pub fn has_archive(&self, version: &str, arch: Option<&str>) -> bool {
        let prefix = format!("etcd-v{version}-linux-");
        let mut listed_arches =
            self.0.keys().filter_map(|file| file.strip_prefix(&prefix)?.strip_suffix(".tar.gz"));
        listed_arches.any(|listed| arch.is_none_or(|arch| arch == listed))
    }

    /// Returns the content of the lock file.
    pub fn lock_text(&self) -> String {
        let lines = self.0.iter().map(|(name, sum)| format!("{sum}  {name}\n"));
        LOCK_HEADER.to_owned() + &lines.collect::<String>()
    }
}
