//! Caches the versions of binaries between runs.
//!
//! Running `kubelet --version` takes long. It is not repeated while the binary's *identity* is
//! unchanged: its size, device, inode, mtime and ctime. Each host has its own entries, because a
//! compromised host can report any identity.
//!
//! The cache is in `.quorate`, because a plan does not write to the state. The digests of
//! binaries are cached on their hosts, by `script/digests.sh`.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::sh;

/// The identity of each binary with its version, by host and then by name or path.
type Known = BTreeMap<String, BTreeMap<String, (String, String)>>;

/// The versions of binaries.
#[derive(Debug, Default)]
pub struct BinaryCache {
    known: Mutex<Known>,
    file: Option<PathBuf>,
}

impl BinaryCache {
    /// Reads what [`BinaryCache::save`] has written. A file that cannot be read counts as empty.
    pub fn load(file: &Path) -> BinaryCache {
        let text = std::fs::read(file).unwrap_or_default();
        let known = serde_json::from_slice(&text).unwrap_or_default();
        BinaryCache { known: Mutex::new(known), file: Some(file.to_owned()) }
    }

    /// Writes the cache. It is only an optimization, so failures are ignored.
    pub fn save(&self) {
        let Some(file) = &self.file else { return };
        let text = serde_json::to_vec_pretty(&*self.known()).unwrap_or_default();
        if std::fs::read(file).is_ok_and(|old| old == text) {
            return;
        }
        let new = tempfile::NamedTempFile::new_in(file.parent().unwrap_or(Path::new(".")));
        if let Ok(mut new) = new
            && new.write_all(&text).is_ok()
        {
            let _ = new.persist(file);
        }
    }

    /// Returns a host's known binaries, each as `NAME=IDENTITY`, in one quoted shell word.
    pub fn words(&self, host: &str) -> String {
        let known = self.known();
        let binaries = known.get(host).into_iter().flatten();
        let words = binaries.map(|(binary, (identity, _))| format!("{binary}={identity}"));
        sh::quote(&words.collect::<Vec<_>>().join(" "))
    }

    /// Returns `printed`, which is then cached. If it is empty, returns what is cached for this
    /// identity, or else empty text.
    pub fn resolve(&self, host: &str, binary: &str, identity: &str, printed: &str) -> String {
        let mut known = self.known();
        if !printed.is_empty() {
            let entry = (identity.to_owned(), printed.to_owned());
            known.entry(host.to_owned()).or_default().insert(binary.to_owned(), entry);
        }
        let cached = known.get(host).and_then(|binaries| binaries.get(binary));
        let cached = cached.filter(|(known, _)| known == identity);
        cached.map(|(_, version)| version.clone()).unwrap_or_default()
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_cannot_set_the_version_of_another_host() {
        let versions = BinaryCache::default();
        versions.resolve("a", "kubelet", "1.2.3", "1.34.3");
        assert_eq!(versions.words("b"), "''");
        versions.resolve("b", "kubelet", "1.2.3", "1.20.2");
        assert_eq!(versions.resolve("a", "kubelet", "1.2.3", ""), "1.34.3");
    }

    #[test]
    fn a_version_is_remembered_between_runs() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("cache.json");
        let first = BinaryCache::load(&file);
        assert_eq!(first.words("a"), "''");
        assert_eq!(first.resolve("a", "kubelet", "1.2.3", "1.20.2"), "1.20.2");
        first.save();
        let second = BinaryCache::load(&file);
        assert_eq!(second.words("a"), "kubelet=1.2.3");
        assert_eq!(second.resolve("a", "kubelet", "1.2.3", ""), "1.20.2");
        assert_eq!(second.resolve("a", "kubelet", "9.9.9", ""), "");
        std::fs::write(&file, "{").unwrap();
        assert_eq!(BinaryCache::load(&file).words("a"), "''");
    }
}
