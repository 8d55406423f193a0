//! Defines the errors of reading, locking and writing a state.

use std::io;
use std::path::PathBuf;

use super::QuorateVersion;
use super::file_format::VERSION;
use crate::world::holder::Holder;

/// An error while reading, locking or writing a state.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// Another run holds the lock.
    #[error("the state {path} is locked{}", holder.as_ref().map(describe_holder).unwrap_or_default())]
    Locked {
        /// The state file.
        path: PathBuf,
        /// The holder, if it is known.
        holder: Option<Holder>,
    },
    /// A file operation failed.
    #[error("{doing} {path} failed")]
    Io {
        /// The operation, such as `reading`.
        doing: &'static str,
        /// The path of the file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The state cannot be parsed. It is never treated as an empty state.
    #[error("the state {path} cannot be used: {reason}")]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// The reason, as the end of a sentence.
        reason: String,
        /// The state before the last change, if it is usable.
        backup: Option<Backup>,
    },
    /// The state has no valid signature.
    #[error("the state {place} {reason}. It was not used")]
    Unverified {
        /// The location of the state.
        place: String,
        /// The reason, as the predicate of a sentence.
        reason: &'static str,
    },
    /// A signed state is older than the local backup, so it was restored or replayed.
    #[error("the state has serial {0}, but its local backup has serial {1}. Nothing was changed")]
    Outdated(u64, u64),
    /// The journal is damaged. It is never removed or treated as an empty journal. Every command
    /// stops, because continuing with the intact part would decide for the user what to discard.
    #[error("the journal {path} is damaged: {reason}")]
    DamagedJournal {
        /// The file.
        path: PathBuf,
        /// The number of valid lines before the damage.
        valid_lines: usize,
        /// The reason, as the end of a sentence.
        reason: String,
    },
    /// The journal belongs to a different state.
    #[error("the journal {path} does not match the state: {reason}")]
    ForeignJournal {
        /// The file.
        path: PathBuf,
        /// The reason, as the end of a sentence.
        reason: String,
    },
    /// The journal has entries, but its state is missing.
    #[error(
        "the state {path} is missing, but its journal {} exists and contains changes from an \
         earlier run",
        journal.display()
    )]
    Missing {
        /// The state.
        path: PathBuf,
        /// The journal.
        journal: PathBuf,
    },
    /// A newer version of Quorate wrote the state, so this one must not.
    #[error(
        "the state {place} was written by Quorate {version}, but this is Quorate {}",
        QuorateVersion::running()
    )]
    NewerQuorate {
        /// The location of the state.
        place: String,
        /// The version that wrote it.
        version: QuorateVersion,
    },
    /// The state or the journal has a newer format.
    #[error(
        "the state {path} has format version {version}, but this release supports version {}",
        VERSION
    )]
    Newer {
        /// The file.
        path: PathBuf,
        /// Its version.
        version: u64,
    },
    /// The state has changed since it was read.
    #[error("the state {place} has changed since it was read")]
    Changed {
        /// The location of the state.
        place: String,
    },
    /// An operation of a backend failed.
    #[error("{doing} {place} failed: {reason}")]
    Backend {
        /// The operation, such as `reading`.
        doing: &'static str,
        /// The location of the state or its lock.
        place: String,
        /// The reason, as the end of a sentence.
        reason: String,
    },
    /// A backend has refused an operation, because of the credentials.
    #[error("{doing} {place} failed: {reason}")]
    Denied {
        /// The operation, such as `locking`.
        doing: &'static str,
        /// The location of the state.
        place: String,
        /// The reason, as the end of a sentence.
        reason: String,
    },
    /// The address of a remote state returns something that Quorate has not written.
    #[error("the address {place} returned {content}, not a Quorate state. Nothing was changed")]
    ForeignContent {
        /// The location of the state.
        place: String,
        /// What it is, such as `a web page`.
        content: &'static str,
    },
    /// The state is not where the settings say, but where Quorate 0.1.0 looked for it.
    #[error("the state {place} was not found, but there is a state at {found_at}")]
    Misplaced {
        /// The configured location.
        place: String,
        /// The URL of the object.
        found_at: String,
        /// The environment variable that names its server, unless the settings do.
        variable: Option<&'static str>,
    },
    /// A lock could not be released.
    #[error("{error}")]
    StillLocked {
        /// The lock ID.
        id: String,
        /// The failure.
        error: Box<StoreError>,
    },
    /// There is no such lock, or its holder is alive.
    #[error("{reason}")]
    NotUnlocked {
        /// The reason, as the end of a sentence.
        reason: String,
    },
    /// The state must not be replaced.
    #[error("refusing to replace the state {place}: {reason}")]
    Refused {
        /// The location of the state.
        place: String,
        /// The reason, as the end of a sentence.
        reason: String,
    },
}

/// The state before the last change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup {
    /// The path of the file.
    pub path: PathBuf,
    /// The serial of the state.
    pub serial: u64,
    /// The number of objects.
    pub objects: usize,
}

pub(super) fn describe_holder(holder: &Holder) -> String {
    let Holder { id, who, pid, operation, since, directory: dir } = holder;
    let place = if dir.is_empty() { String::new() } else { format!(" in {dir}") };
    let id = if id.is_empty() { String::new() } else { format!(". The lock ID is {id}") };
    // GitLab does not know the process or its command.
    if operation.is_empty() {
        return format!(" by {who} since {since}{id}");
    }
    format!(" by {who} (process {pid}) for {operation}{place} since {since}{id}")
}
