//! An in-memory disk with fault injection: I/O errors, process crashes and power loss.
//!
//! As on a real disk, a power loss discards file contents and directory entries that were not
//! synced. As on Linux, data stays readable after a failed sync, but no later sync makes it
//! durable.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::disk::{Disk, DiskFile, DiskLock};

/// A fault to inject into one operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    /// The operation fails with this error, and changes nothing.
    Once(i32),
    /// The operation and all later writes fail with this error.
    FromThenOn(i32),
    /// A write stores its first half and fails with `ENOSPC`, as do all later writes. Other
    /// operations fail without any effect.
    Short,
    /// The process crashes before the operation.
    Dies,
    /// The process crashes during the operation. A write stores its first half.
    DiesWithin,
}

/// The data that remains on disk after a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Survives {
    /// All written data survives, because only the process crashed.
    All,
    /// Only durable data survives, as after a power failure.
    Durable,
    /// Durable data survives, plus a random part of the rest, chosen by this seed.
    Part(u64),
    /// Durable data survives, and this many sectors and renames of the rest, the oldest first.
    First(usize),
}

/// A disk in memory.
#[derive(Clone, Debug, Default)]
pub struct FaultyDisk(Arc<Mutex<DiskContents>>);

#[derive(Debug, Default)]
struct DiskContents {
    names: BTreeMap<PathBuf, u64>,
    durable_names: BTreeMap<PathBuf, u64>,
    /// Directory changes since the last directory sync, as pairs of a name and its new file.
    moves: Vec<Vec<(PathBuf, Option<u64>)>>,
    files: BTreeMap<u64, Content>,
    locks: BTreeSet<PathBuf>,
    next: u64,
    operations: usize,
    log: Vec<String>,
    fault: Option<(usize, DiskFault)>,
    broken: Option<i32>,
    dead: bool,
}

#[derive(Clone, Debug, Default)]
struct Content {
    bytes: Vec<u8>,
    durable: Vec<u8>,
    /// A sync failed, so the unsynced data can never become durable.
    dirty: bool,
}

/// `EIO`
pub const EIO: i32 = 5;
/// `EACCES`
pub const EACCES: i32 = 13;
/// `ENOSPC`
pub const ENOSPC: i32 = 28;
/// `EROFS`
pub const EROFS: i32 = 30;

/// How much of an operation takes effect.
enum Verdict {
    Do,
    Half,
}

impl FaultyDisk {
    fn contents(&self) -> MutexGuard<'_, DiskContents> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Injects a fault into operation number `at`, counting from now.
    pub fn fault(&self, at: usize, inject_fault: DiskFault) {
        let mut contents = self.contents();
        (contents.operations, contents.fault) = (0, Some((at, inject_fault)));
        contents.log.clear();
    }

    /// Returns the number of operations since the last fault was scheduled.
    pub fn operations(&self) -> usize {
        self.contents().operations
    }

    /// Returns a human-readable log of those operations.
    pub fn log(&self) -> Vec<String> {
        self.contents().log.clone()
    }

    /// Returns true if the process has crashed. Its further operations have no effect.
    pub fn is_dead(&self) -> bool {
        self.contents().dead
    }

    /// Counts an operation on another device that shares this disk's faults. Returns false if the
    /// operation takes effect but its result is lost.
    ///
    /// # Errors
    /// Returns the injected error. The operation must then have no effect.
    pub fn external_operation(&self, what: &str) -> io::Result<bool> {
        Ok(matches!(self.contents().begin_operation(what.to_owned(), false)?, Verdict::Do))
    }

    /// Returns a disk with the same contents and no scheduled fault.
    pub fn copy(&self) -> FaultyDisk {
        let contents = self.contents();
        FaultyDisk(Arc::new(Mutex::new(DiskContents {
            names: contents.names.clone(),
            durable_names: contents.durable_names.clone(),
            moves: contents.moves.clone(),
            files: contents.files.clone(),
            next: contents.next,
            ..DiskContents::default()
        })))
    }

    /// The names of all files.
    pub fn names(&self) -> Vec<PathBuf> {
        self.contents().names.keys().cloned().collect()
    }

    /// Simulates a process restart: keeps the surviving data and clears all faults.
    pub fn restart(&self, survives: Survives) {
        let mut contents = self.contents();
        match survives {
            Survives::All => {}
            Survives::Durable => contents.lose(&mut |_| false),
            Survives::First(count) => {
                let mut asked = 0;
                contents.lose(&mut |_| {
                    asked += 1;
                    asked <= count
                });
            }
            Survives::Part(seed) => {
                let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
                contents.lose(&mut |_| {
                    state ^= state << 13;
                    state ^= state >> 7;
                    state ^= state << 17;
                    state.is_multiple_of(2)
                });
            }
        }
        contents.locks.clear();
        (contents.dead, contents.broken, contents.fault) = (false, None, None);
        contents.operations = 0;
    }
}

/// The unit of atomic writes. It is small so that even short files span several sectors.
const SECTOR: usize = 64;

impl DiskContents {
    /// Discards each unsynced directory change and sector for which `keeps` returns false.
    fn lose(&mut self, keeps: &mut dyn FnMut(()) -> bool) {
        let mut names = self.durable_names.clone();
        for change in std::mem::take(&mut self.moves) {
            if keeps(()) {
                apply_move(&mut names, &change);
            }
        }
        for content in self.files.values_mut() {
            let mut left = content.durable.clone();
            let appended = content.bytes.strip_prefix(&*content.durable).unwrap_or_default();
            for sector in appended.chunks(SECTOR) {
                match keeps(()) {
                    true => left.extend_from_slice(sector),
                    false => left.resize(left.len() + sector.len(), 0),
                }
            }
            // The length of a file is written with its last sector, or not at all.
            let end = left.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
            left.truncate(end.max(content.durable.len()));
            (content.bytes, content.durable, content.dirty) = (left.clone(), left, false);
        }
        (self.names, self.durable_names) = (names.clone(), names);
    }

    fn begin_operation(&mut self, what: String, writes: bool) -> io::Result<Verdict> {
        if self.dead {
            return Err(crashed_error());
        }
        let at = self.operations;
        self.operations += 1;
        self.log.push(what);
        if writes && let Some(code) = self.broken {
            return Err(io::Error::from_raw_os_error(code));
        }
        let fault = self.fault.filter(|(due, _)| *due == at).map(|(_, fault)| fault);
        match fault {
            None => Ok(Verdict::Do),
            Some(DiskFault::Once(code)) => Err(io::Error::from_raw_os_error(code)),
            Some(DiskFault::FromThenOn(code)) => {
                self.broken = Some(code);
                Err(io::Error::from_raw_os_error(code))
            }
            Some(DiskFault::Short) => {
                self.broken = Some(ENOSPC);
                Ok(Verdict::Half)
            }
            Some(DiskFault::Dies) => {
                self.dead = true;
                Err(crashed_error())
            }
            Some(DiskFault::DiesWithin) => {
                self.dead = true;
                Ok(Verdict::Half)
            }
        }
    }

    /// Performs an operation that either succeeds or has no effect.
    fn atomic_operation(&mut self, what: String, writes: bool) -> io::Result<()> {
        match self.begin_operation(what, writes)? {
            Verdict::Do => Ok(()),
            Verdict::Half => Err(io::Error::from_raw_os_error(ENOSPC)),
        }
    }

    fn rename(&mut self, change: Vec<(PathBuf, Option<u64>)>) {
        apply_move(&mut self.names, &change);
        self.moves.push(change);
    }

    fn find(&self, path: &Path) -> io::Result<u64> {
        self.names.get(path).copied().ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

fn apply_move(names: &mut BTreeMap<PathBuf, u64>, change: &[(PathBuf, Option<u64>)]) {
    for (name, file) in change {
        match file {
            Some(file) => drop(names.insert(name.clone(), *file)),
            None => drop(names.remove(name)),
        }
    }
}

fn crashed_error() -> io::Error {
    io::Error::other("the process is dead")
}

fn name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

impl Disk for FaultyDisk {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let mut contents = self.contents();
        contents.atomic_operation(format!("read {}", name(path)), false)?;
        let file = contents.find(path)?;
        Ok(contents.files.get(&file).map(|content| content.bytes.clone()).unwrap_or_default())
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        let mut contents = self.contents();
        contents.atomic_operation(format!("create {}", name(path)), true)?;
        // Creating a file loses its old content, just as truncating it does.
        let file = contents.next;
        contents.next += 1;
        contents.files.insert(file, Content::default());
        contents.rename(vec![(path.to_owned(), Some(file))]);
        let opened = OpenFile { disk: self.clone(), file };
        Ok(Box::new(opened))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut contents = self.contents();
        contents.atomic_operation(format!("rename to {}", name(to)), true)?;
        let file = contents.find(from)?;
        contents.rename(vec![(from.to_owned(), None), (to.to_owned(), Some(file))]);
        Ok(())
    }

    fn rename_noclobber(&self, from: &Path, to: &Path) -> io::Result<()> {
        if self.contents().names.contains_key(to) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        self.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut contents = self.contents();
        contents.atomic_operation(format!("remove {}", name(path)), true)?;
        contents.find(path)?;
        contents.rename(vec![(path.to_owned(), None)]);
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut contents = self.contents();
        contents.atomic_operation(format!("sync directory {}", name(dir)), true)?;
        contents.durable_names = contents.names.clone();
        contents.moves.clear();
        Ok(())
    }

    fn open_lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        let mut contents = self.contents();
        contents.atomic_operation(format!("open {}", name(path)), true)?;
        Ok(Box::new(OpenLock { disk: self.clone(), path: path.to_owned(), is_held: false }))
    }
}

#[derive(Debug)]
struct OpenFile {
    disk: FaultyDisk,
    file: u64,
}

impl OpenFile {
    fn change(&self, what: &str, how: impl FnOnce(&mut Content, Verdict)) -> io::Result<()> {
        let mut contents = self.disk.contents();
        let path = contents.names.iter().find(|(_, file)| **file == self.file);
        let name = path.map_or_else(|| "an unlinked file".to_owned(), |(path, _)| name(path));
        let verdict = contents.begin_operation(format!("{what} {name}"), true)?;
        let failed = matches!(verdict, Verdict::Half).then(|| io::Error::from_raw_os_error(ENOSPC));
        if let Some(content) = contents.files.get_mut(&self.file) {
            how(content, verdict);
        }
        failed.map_or(Ok(()), Err)
    }
}

impl DiskFile for OpenFile {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.change("append to", |content, verdict| match verdict {
            Verdict::Do => content.bytes.extend_from_slice(bytes),
            Verdict::Half => content.bytes.extend_from_slice(&bytes[..bytes.len() / 2]),
        })
    }

    fn sync(&mut self) -> io::Result<()> {
        let done = self.change("sync", |content, verdict| {
            if matches!(verdict, Verdict::Do) && !content.dirty {
                content.durable = content.bytes.clone();
            }
        });
        if done.is_err()
            && let Some(content) = self.disk.contents().files.get_mut(&self.file)
        {
            content.dirty = true;
        }
        done
    }

    fn truncate(&mut self, length: u64) -> io::Result<()> {
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        self.change("truncate", |content, verdict| {
            if matches!(verdict, Verdict::Do) {
                content.bytes.truncate(length);
            }
        })
    }
}

#[derive(Debug)]
struct OpenLock {
    disk: FaultyDisk,
    path: PathBuf,
    is_held: bool,
}

impl DiskLock for OpenLock {
    fn try_lock(&mut self) -> io::Result<bool> {
        let mut contents = self.disk.contents();
        contents.atomic_operation(format!("lock {}", name(&self.path)), true)?;
        self.is_held |= contents.locks.insert(self.path.clone());
        Ok(self.is_held)
    }

    fn read(&mut self) -> io::Result<Vec<u8>> {
        self.disk.contents().atomic_operation(format!("read {}", name(&self.path)), false)?;
        Ok(Vec::new())
    }

    fn write(&mut self, _: &[u8]) -> io::Result<()> {
        self.disk.contents().atomic_operation(format!("write {}", name(&self.path)), true)
    }
}

impl Drop for OpenLock {
    fn drop(&mut self) {
        if self.is_held {
            self.disk.contents().locks.remove(&self.path);
        }
    }
}
