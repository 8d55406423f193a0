//! Stores the copy of a state, and deletes the copies that it replaces.

use std::sync::LazyLock;
use std::time::Duration;

use quorate_engine::diag::Diagnostic;
use quorate_engine::world::join_all;
use quorate_engine::world::timeout::scaled;
use tokio::sync::watch;

use super::format::StateCopy;
use super::name::CopyName;
use super::storage::Storage;

/// How long the other hosts may take once a majority has the copy. A host that is off would
/// otherwise delay every command until its connection times out.
const GRACE: Duration = Duration::from_secs(1);

/// The copy of a state. It is encrypted only if some place lacks it.
pub struct NewCopy<F> {
    name: CopyName,
    /// True if this run has changed the state. A file with the same name is then of another state:
    /// one that had this serial before an earlier version was pushed.
    is_changed: bool,
    copy: LazyLock<Result<StateCopy, Diagnostic>, F>,
}

/// What a place has after [`NewCopy::put`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kept {
    /// False if the place already had the copy.
    pub is_written: bool,
    /// The serial of a later copy of the same lineage, if the place claims to have one.
    pub later_serial: Option<u64>,
}

impl<F: FnOnce() -> Result<StateCopy, Diagnostic>> NewCopy<F> {
    /// Returns the copy that `seal` makes under this name.
    pub fn new(name: CopyName, is_changed: bool, seal: F) -> NewCopy<F> {
        NewCopy { name, is_changed, copy: LazyLock::new(seal) }
    }

    /// Stores the copy in one place.
    ///
    /// # Errors
    /// Fails if the place cannot be read or written. It then still has its earlier copies.
    pub async fn put(&self, storage: &Storage<'_>) -> Result<Kept, Diagnostic> {
        let listed = storage.list().await?;
        let names = || listed.iter().map(|file| &file.name);
        let is_written = self.is_changed || !names().any(|name| *name == self.name);
        if is_written {
            storage.write(self.copy.as_ref().map_err(Clone::clone)?).await?;
        }
        // This is a step of its own, so that the new copy is durable before an old one goes.
        let replaced: Vec<&CopyName> = names().filter(|name| self.name.replaces(name)).collect();
        if !replaced.is_empty() {
            storage.remove(&replaced).await?;
        }
        let serials = names().filter(|name| name.lineage == self.name.lineage);
        let highest = serials.map(|name| name.serial).max();
        Ok(Kept { is_written, later_serial: highest.filter(|serial| *serial > self.name.serial) })
    }

    /// Stores the copy on all hosts at once. Returns the result of each, or `None` for one that was
    /// not waited for. It gets the copy from a later command.
    pub async fn put_on_all(&self, hosts: &[Storage<'_>]) -> Vec<Option<Result<Kept, Diagnostic>>> {
        let done = watch::Sender::new(0);
        let put = async |host| {
            let result = self.put(host).await;
            if result.is_ok() {
                done.send_modify(|done| *done += 1);
            }
            result
        };
        let deadline = async || {
            // One host is not enough: by answering at once, it could cut off all the others.
            let _ = done.subscribe().wait_for(|done| 2 * done > hosts.len()).await;
            tokio::time::sleep(scaled(GRACE)).await;
        };
        join_all(hosts.iter().map(async |host| {
            tokio::select! {
                result = put(host) => Some(result),
                () = deadline() => None,
            }
        }))
        .await
    }
}
