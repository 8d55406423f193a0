//! Defines the interface of state backends, which store a state and allow one writer at a time.

use std::fmt::Debug;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use super::atomic_file::Files;
use super::disk::OsDisk;
use super::{Holder, StoreError};
use crate::digest::sha256_hex;

/// The storage of one state.
///
/// The methods block, so async code calls them only when the process is about to exit.
pub trait Backend: Debug + Send + Sync {
    /// Returns the path or address for messages, without credentials.
    fn location(&self) -> String;

    /// Returns the location of the journal.
    fn journal(&self) -> JournalLocation;

    /// Returns true if the state is on a server instead of next to its journal.
    fn is_remote(&self) -> bool {
        matches!(self.journal(), JournalLocation::WorkingDir(_))
    }

    /// Returns the disk that holds the journal.
    fn files(&self) -> Files {
        Files(Arc::new(OsDisk))
    }

    /// Reads the serialized state. Returns `None` only if no state exists.
    ///
    /// # Errors
    /// Fails if the backend cannot determine whether a state exists.
    fn read(&self) -> Result<Option<Snapshot>, StoreError>;

    /// Durably replaces the state if its version is still `over` (compare-and-swap).
    ///
    /// # Errors
    /// Fails with [`StoreError::Changed`] if the stored version differs. After any other error the
    /// write may or may not have happened; the next [`Backend::read`] shows which.
    fn write(&self, text: &[u8], over: &Seen) -> Result<Seen, StoreError>;

    /// Replaces the state and keeps the existing backup, which may be the only usable state.
    ///
    /// # Errors
    /// See [`Backend::write`].
    fn write_without_backup(&self, text: &[u8], over: &Seen) -> Result<Seen, StoreError> {
        self.write(text, over)
    }

    /// Takes the lock without waiting.
    ///
    /// # Errors
    /// Fails with [`StoreError::Locked`] if another run holds the lock.
    fn lock(&self, holder: &Holder) -> Result<Arc<dyn Lease>, StoreError>;

    /// Returns the holder of the lock, if the backend can find out quickly.
    fn holder(&self) -> Option<Holder> {
        None
    }

    /// Returns true if locking is done by a server, whose support for it must be tested first.
    fn has_lock_on_server(&self) -> bool {
        false
    }

    /// Replaces the lock that this process holds with itself, in the way that the state is
    /// replaced. Does nothing if the backend has no such test.
    ///
    /// # Errors
    /// Fails if the server could not replace the state either.
    fn rewrite_lock(&self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Removes the lock with this ID, which a dead process left behind.
    ///
    /// # Errors
    /// Fails if there is no such lock, or if its holder is alive.
    fn force_unlock(&self, id: &str) -> Result<(), StoreError>;

    /// Returns the delay between attempts to acquire the lock.
    fn pause(&self) -> Duration;
}

/// A lock that is held.
pub trait Lease: Debug + Send + Sync {
    /// Releases the lock. Does nothing if it is already released.
    ///
    /// # Errors
    /// Fails if the lock is still held. The call can be retried.
    fn release(&self) -> Result<(), StoreError>;
}

/// The locks that a process holds. Server-side locks outlive the process unless they are released.
#[derive(Debug, Default)]
pub struct HeldLocks(Mutex<Vec<Arc<dyn Lease>>>);

/// A lock and its ID, which the user needs for `force-unlock`.
#[derive(Debug)]
struct HeldLock {
    id: String,
    lease: Arc<dyn Lease>,
}

impl Lease for HeldLock {
    fn release(&self) -> Result<(), StoreError> {
        let still_locked =
            |error| StoreError::StillLocked { id: self.id.clone(), error: Box::new(error) };
        self.lease.release().map_err(still_locked)
    }
}

impl HeldLocks {
    /// Acquires a lock without waiting for its holder. A concurrent `release` blocks until this
    /// returns.
    ///
    /// # Errors
    /// See [`Backend::lock`].
    pub fn take(
        &self,
        backend: &dyn Backend,
        holder: &Holder,
    ) -> Result<Arc<dyn Lease>, StoreError> {
        let mut held = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let lease = backend.lock(holder)?;
        let lock = Arc::new(HeldLock { id: holder.id.clone(), lease });
        held.push(lock.clone());
        Ok(lock)
    }
}

impl Lease for HeldLocks {
    /// Releases the locks one by one, stopping at a failure. The next call releases the rest.
    fn release(&self) -> Result<(), StoreError> {
        let mut held = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        while let Some(lock) = held.pop() {
            lock.release()?;
        }
        Ok(())
    }
}

/// The location of the journal, which records changes until they are written to the state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JournalLocation {
    /// The journal is next to the state file.
    NextToState(PathBuf),
    /// The journal is in the working directory. The state is on a server and records the open run.
    WorkingDir(PathBuf),
}

impl JournalLocation {
    /// Returns the path of the journal.
    pub fn path(&self) -> &PathBuf {
        match self {
            JournalLocation::NextToState(path) | JournalLocation::WorkingDir(path) => path,
        }
    }

    /// Returns the path of the backup of the previous state, in the journal's directory.
    pub fn backup(&self) -> PathBuf {
        self.path().with_extension("backup")
    }

    /// Returns candidate paths for saving a corrupt state, in the journal's directory. The first
    /// unused path is taken.
    pub fn damaged_paths(&self) -> impl Iterator<Item = PathBuf> {
        let first = std::iter::once(self.path().with_extension("damaged"));
        first.chain((2..).map(|n| self.path().with_extension(format!("damaged.{n}"))))
    }
}

/// A serialized state and its version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The serialized state.
    pub text: Vec<u8>,
    /// The backend's version tag, such as an ETag, if it has one.
    pub tag: Option<String>,
}

/// The version of the state that was last read, which a write expects to replace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Seen {
    /// There was no state.
    Nothing,
    /// A state with this SHA-256 digest.
    Digest(String),
    /// A state with this backend version tag.
    Tag(String),
}

impl Seen {
    /// Returns the version of a serialized state that has no tag.
    pub fn text(text: &[u8]) -> Seen {
        Seen::Digest(sha256_hex(text))
    }
}

impl Snapshot {
    /// Creates a snapshot without a tag.
    pub fn of(text: Vec<u8>) -> Snapshot {
        Snapshot { text, tag: None }
    }

    /// Returns the version of the state.
    pub fn seen(&self) -> Seen {
        self.tag.clone().map_or_else(|| Seen::text(&self.text), Seen::Tag)
    }
}
