//! File access for configurations: from disk, or from memory for tests and saved plans.

#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "all configuration file access goes through this module"
)]

use std::collections::BTreeMap;
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use crate::context::{FileError, FileSnapshot, Files};
use crate::value::Text;

/// The maximum file size in bytes. Guards against wrong paths and endless device files.
pub const MAX_FILE_SIZE: u64 = 64 << 20;

/// Reads configuration; nothing else in the engine opens a configuration file.
pub trait Source: std::fmt::Debug + Send + Sync {
    /// Returns the sorted names of the regular files directly in `dir`.
    fn list(&self, dir: &str) -> Result<Vec<String>, FileError>;

    /// Returns the contents of a file.
    fn read(&self, path: &str) -> Result<Vec<u8>, FileError>;

    /// Returns true if this source has its own copy of a built-in module, as saved plans do.
    fn has_module(&self, _builtin: &str) -> bool {
        false
    }

    /// Returns a canonical name that is the same for all paths to one directory.
    fn identity(&self, dir: &str) -> String {
        normalize(dir)
    }
}

/// Normalizes a path lexically: removes `.` and resolves `..` where possible.
pub fn normalize(path: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => {
                parts.pop();
            }
            ".." if path.starts_with('/') => {}
            part => parts.push(part),
        }
    }
    let joined = parts.join("/");
    match (path.starts_with('/'), joined.is_empty()) {
        (true, _) => format!("/{joined}"),
        (false, true) => ".".to_owned(),
        (false, false) => joined,
    }
}

/// Joins `path` to `dir` and normalizes the result.
pub fn join(dir: &str, path: &str) -> String {
    if path.starts_with('/') { normalize(path) } else { normalize(&format!("{dir}/{path}")) }
}

/// Files on disk. Reads by functions such as `file` are cached, so their results never change.
#[derive(Debug, Default)]
pub struct DiskFiles {
    /// The only directory that may be read, if any.
    confinement: Option<PathBuf>,
    contents: Mutex<Reads>,
}

type Reads = BTreeMap<String, Result<Arc<[u8]>, FileError>>;

impl DiskFiles {
    /// Reads only below `confinement`, if given, and not in its `.git` directories.
    pub fn confined_to(confinement: Option<PathBuf>) -> Self {
        DiskFiles { confinement, ..Self::default() }
    }

    /// Returns true if a path leads out of the confinement or into `.git`. It need not exist.
    pub fn is_outside(&self, path: &Path) -> bool {
        let Some(root) = &self.confinement else { return false };
        let path = Path::new(".").join(path);
        // A path that cannot be resolved counts as outside.
        let Some(real) = canonicalize_existing_part(&path) else { return true };
        let Ok(root) = root.canonicalize() else { return true };
        let Ok(below) = real.strip_prefix(root) else { return true };
        below.iter().any(|name| name.eq_ignore_ascii_case(".git") || name == "..")
    }

    /// Resolves symlinks, and rejects paths that a configuration must not read.
    fn resolve(&self, path: &str) -> Result<PathBuf, FileError> {
        let real = os_path(path).canonicalize().map_err(|error| file_error(path, &error))?;
        let reason = if real.starts_with("/proc") {
            "/proc exposes the secrets of running processes"
        } else if self.is_outside(&real) {
            "it is outside QUORATE_CONFINE, or in a .git directory"
        } else {
            return Ok(real);
        };
        Err(FileError::Unreadable(path.to_owned(), reason.to_owned()))
    }

    /// Returns the files that functions have read so far.
    pub fn snapshot(&self) -> FileSnapshot {
        let reads = self.contents.lock().unwrap_or_else(PoisonError::into_inner);
        let found =
            reads.iter().filter_map(|(path, read)| Some((path.clone(), read.clone().ok()?)));
        FileSnapshot { contents: found.collect() }
    }
}

/// Resolves the symlinks in the longest prefix of `path` that exists, and appends the rest.
fn canonicalize_existing_part(path: &Path) -> Option<PathBuf> {
    let existing = path.ancestors().find(|ancestor| ancestor.symlink_metadata().is_ok())?;
    let rest = path.strip_prefix(existing).ok()?;
    Some(existing.canonicalize().ok()?.join(rest))
}

/// The OS does not accept an empty path as a directory.
fn os_path(path: &str) -> PathBuf {
    PathBuf::from(if path.is_empty() { "." } else { path })
}

impl Source for DiskFiles {
    fn list(&self, dir: &str) -> Result<Vec<String>, FileError> {
        let entries =
            std::fs::read_dir(self.resolve(dir)?).map_err(|error| file_error(dir, &error))?;
        let mut names = Vec::new();
        for entry in entries {
            let entry = entry.map_err(|error| file_error(dir, &error))?;
            // Follow symlinks. Skip pipes and devices, which could block forever.
            let is_file = std::fs::metadata(entry.path()).is_ok_and(|found| found.is_file());
            if is_file && let Ok(name) = entry.file_name().into_string() {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    fn read(&self, path: &str) -> Result<Vec<u8>, FileError> {
        let real = match self.resolve(path) {
            // A pipe, as in `-var-file=<(...)`, has no canonical path.
            Err(FileError::Absent(_)) if self.confinement.is_none() => os_path(path),
            resolved => resolved?,
        };
        let file = std::fs::File::open(real).map_err(|error| file_error(path, &error))?;
        let mut bytes = Vec::new();
        file.take(MAX_FILE_SIZE + 1)
            .read_to_end(&mut bytes)
            .map_err(|error| file_error(path, &error))?;
        if bytes.len() as u64 > MAX_FILE_SIZE {
            let reason = format!("it is larger than {} MiB", MAX_FILE_SIZE >> 20);
            return Err(FileError::Unreadable(path.to_owned(), reason));
        }
        if contains_identity(&bytes) {
            let reason = "it contains an age identity".to_owned();
            return Err(FileError::Unreadable(path.to_owned(), reason));
        }
        Ok(bytes)
    }

    fn identity(&self, dir: &str) -> String {
        let real = std::fs::canonicalize(os_path(dir)).ok();
        real.and_then(|path| path.into_os_string().into_string().ok())
            .unwrap_or_else(|| normalize(dir))
    }
}

impl Files for DiskFiles {
    fn read(&self, path: &str) -> Result<Arc<[u8]>, FileError> {
        let read = || self.resolve(path).and_then(|_| Source::read(self, path));
        let mut reads = self.contents.lock().unwrap_or_else(PoisonError::into_inner);
        reads.entry(path.to_owned()).or_insert_with(|| read().map(Arc::from)).clone()
    }

    fn working_dir(&self) -> Option<Text> {
        Some(std::env::current_dir().ok()?.to_str()?.trim_end_matches('/').into())
    }
}

/// Recognizes an age identity by its content, so that copies and links are refused too.
///
/// This looks at the decoded text, because `file()` would return the key of a UTF-16 file as well.
fn contains_identity(bytes: &[u8]) -> bool {
    const KEY: &str = "AGE-SECRET-KEY-1";
    // `filebase64()` also returns a file that is not text.
    let text = crate::text::decode(bytes).unwrap_or_else(|_| String::from_utf8_lossy(bytes));
    // An identity file works with an indented key. In other files, that is part of a heredoc.
    let first = text.lines().map(str::trim).find(|line| !line.is_empty() && !line.starts_with('#'));
    first.into_iter().chain(text.lines()).any(|line| line.starts_with(KEY))
}

fn file_error(path: &str, error: &std::io::Error) -> FileError {
    match error.kind() {
        ErrorKind::NotFound => FileError::Absent(path.to_owned()),
        _ => FileError::Unreadable(path.to_owned(), error.to_string()),
    }
}

/// Files in memory, by normalized path.
#[derive(Clone, Debug, Default)]
pub struct MemoryFiles(BTreeMap<String, Arc<[u8]>>);

impl<P: AsRef<str>, B: Into<Vec<u8>>> FromIterator<(P, B)> for MemoryFiles {
    fn from_iter<I: IntoIterator<Item = (P, B)>>(files: I) -> Self {
        let entry = |(path, bytes): (P, B)| (normalize(path.as_ref()), Arc::from(bytes.into()));
        MemoryFiles(files.into_iter().map(entry).collect())
    }
}

impl MemoryFiles {
    /// Returns the paths under `dir`, relative to it.
    fn within(&self, dir: &str) -> impl Iterator<Item = &str> {
        let prefix = match normalize(dir) {
            dir if dir == "." => String::new(),
            dir => format!("{dir}/"),
        };
        self.0.keys().filter_map(move |path| path.strip_prefix(&prefix))
    }
}

impl Source for MemoryFiles {
    fn list(&self, dir: &str) -> Result<Vec<String>, FileError> {
        let mut inside = self.within(dir).peekable();
        if inside.peek().is_none() {
            return Err(FileError::Absent(dir.to_owned()));
        }
        Ok(inside.filter(|path| !path.contains('/')).map(str::to_owned).collect())
    }

    fn read(&self, path: &str) -> Result<Vec<u8>, FileError> {
        Files::read(self, path).map(|bytes| bytes.to_vec())
    }

    fn has_module(&self, builtin: &str) -> bool {
        self.within(builtin).next().is_some()
    }
}

impl Files for MemoryFiles {
    fn read(&self, path: &str) -> Result<Arc<[u8]>, FileError> {
        let found = self.0.get(&normalize(path)).cloned();
        found.ok_or_else(|| FileError::Absent(path.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_normalized() {
        for (path, shortest) in [
            ("", "."),
            ("./", "."),
            ("a/./b//c", "a/b/c"),
            ("a/../b", "b"),
            ("../../a", "../../a"),
            ("a/../../b", "../b"),
            ("/a/../../b", "/b"),
            ("/", "/"),
        ] {
            assert_eq!(normalize(path), shortest, "{path}");
        }
        assert_eq!(join("modules/a", "../b"), "modules/b");
        assert_eq!(join(".", "x.hcl"), "x.hcl");
        assert_eq!(join("a", "/x"), "/x");
    }

    #[test]
    fn disk_and_memory_files_behave_the_same() {
        let dir = tempfile::tempdir().unwrap();
        let files = [("b.hcl", "b"), ("a.hcl", "a"), ("sub/c.txt", "c")];
        std::fs::create_dir(dir.path().join("sub")).unwrap();
        for (path, text) in files {
            std::fs::write(dir.path().join(path), text).unwrap();
        }
        fn answers(files: &(impl Source + Files), root: &str) -> String {
            let at = |path: &str| format!("{root}{path}");
            let lists = [".", "sub", "none"].map(|dir| Source::list(files, &at(dir)));
            let reads = (Source::read(files, &at("./a.hcl")), Files::read(files, &at("none")));
            format!("{lists:?} {reads:?}").replace(root, "")
        }
        let memory: MemoryFiles = files.into_iter().collect();
        let root = format!("{}/", dir.path().display());
        assert_eq!(answers(&DiskFiles::default(), &root), answers(&memory, ""));
    }

    #[test]
    fn function_reads_are_cached() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("a"), "before").unwrap();
        let disk = DiskFiles::default();
        let path = format!("{}/a", dir.path().display());
        assert_eq!(&*Files::read(&disk, &path).unwrap(), b"before");
        std::fs::write(dir.path().join("a"), "after").unwrap();
        assert_eq!(&*Files::read(&disk, &path).unwrap(), b"before");
    }

    #[test]
    fn endless_file_is_rejected() {
        let error = Source::read(&DiskFiles::default(), "/dev/zero").unwrap_err();
        assert_eq!(error.to_string(), "cannot read \"/dev/zero\": it is larger than 64 MiB");
    }
}
