//! Defines the file operations of the store, so that tests can make each of them fail.

#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "all state file I/O goes through this module"
)]

use std::fmt::Debug;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// The operations of a file system that the store needs.
pub trait Disk: Debug + Send + Sync {
    /// Reads all bytes of a file.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;

    /// Creates an empty file that only its owner can access. It replaces an existing file.
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>>;

    /// Renames a file atomically. It replaces an existing file.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Renames a file atomically. Fails without overwriting if the destination exists.
    fn rename_noclobber(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Makes creations, renames and removals in a directory durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Opens a lock file, or creates it.
    fn open_lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>>;
}

/// A file that is open for appending.
pub trait DiskFile: Debug + Send {
    /// Appends bytes. An error may leave a partial write.
    fn append(&mut self, bytes: &[u8]) -> io::Result<()>;

    /// Makes the content durable.
    fn sync(&mut self) -> io::Result<()>;

    /// Truncates the file to a length in bytes.
    fn truncate(&mut self, length: u64) -> io::Result<()>;
}

/// An open lock file. The lock is released when the value is dropped or the process exits.
pub trait DiskLock: Debug + Send {
    /// Takes the lock. Returns false if another process holds it.
    fn try_lock(&mut self) -> io::Result<bool>;

    /// Returns the content of the file.
    fn read(&mut self) -> io::Result<Vec<u8>>;

    /// Replaces the content of the file.
    fn write(&mut self, bytes: &[u8]) -> io::Result<()>;
}

/// The maximum size in bytes of a file that is read into memory. No state or journal is larger.
const MAX_FILE_SIZE: u64 = 4 << 30;

/// The real file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct OsDisk;

impl Disk for OsDisk {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let mut file = File::open(path)?;
        if file.metadata()?.len() > MAX_FILE_SIZE {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        refuse_symlink(path)?;
        let mut options = OpenOptions::new();
        let file = options.create(true).truncate(true).write(true).mode(0o600).open(path)?;
        Ok(Box::new(OsFile(file)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn rename_noclobber(&self, from: &Path, to: &Path) -> io::Result<()> {
        let from = tempfile::TempPath::try_from_path(from)?;
        from.persist_noclobber(to).map_err(|error| error.error)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        File::open(dir)?.sync_all()
    }

    fn open_lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        refuse_symlink(path)?;
        let mut options = OpenOptions::new();
        let file = options.create(true).truncate(false).read(true).write(true).open(path)?;
        Ok(Box::new(OsLock(file)))
    }
}

/// Fails if `path` is a symbolic link. A checkout can contain one that points to any file.
fn refuse_symlink(path: &Path) -> io::Result<()> {
    match path.is_symlink() {
        true => Err(io::Error::other("it is a symbolic link")),
        false => Ok(()),
    }
}

#[derive(Debug)]
struct OsFile(File);

impl DiskFile for OsFile {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all(bytes)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn truncate(&mut self, length: u64) -> io::Result<()> {
        self.0.set_len(length)?;
        self.0.seek(SeekFrom::Start(length)).map(drop)
    }
}

#[derive(Debug)]
struct OsLock(File);

impl DiskLock for OsLock {
    fn try_lock(&mut self) -> io::Result<bool> {
        match self.0.try_lock() {
            Ok(()) => Ok(true),
            Err(TryLockError::WouldBlock) => Ok(false),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    fn read(&mut self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.0.seek(SeekFrom::Start(0))?;
        self.0.read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.set_len(0)?;
        self.0.seek(SeekFrom::Start(0))?;
        self.0.write_all(bytes)
    }
}

impl Drop for OsLock {
    /// Closing the file is not enough. A child process that another thread is just starting has a
    /// copy of the descriptor until it calls `exec`, and the lock lasts as long as any copy.
    fn drop(&mut self) {
        // If this fails, the lock still ends with the last copy.
        let _ = self.0.unlock();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_ends_although_a_child_process_has_its_descriptor() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut lock = OsLock(file.reopen().unwrap());
        assert!(lock.try_lock().unwrap());
        let _inherited = lock.0.try_clone().unwrap();

        drop(lock);

        assert!(OsLock(file.reopen().unwrap()).try_lock().unwrap());
    }
}
