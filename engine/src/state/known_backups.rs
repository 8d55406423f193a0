//! The objects in a bucket that `snapshot verify` has restored, and when it first did.
//!
//! Every other date of an object is chosen by whoever uploads it: its name, its content, and on
//! some servers, such as MinIO, its `LastModified`.
//!
//! A run adds only the one object that it has restored. Recording a whole listing would let a
//! writer of the bucket decide how fast the record fills, and a name or an `ETag` does not identify
//! the content. It would gain little: the newest object that was known before an attack is the
//! `latest` of the last run before it.

use serde::{Deserialize, Serialize};

use super::State;

/// The size of the record, which lasts for more than a year of daily runs.
pub const MAX_KNOWN_BACKUPS: usize = 400;

/// An object whose content existed at a certain time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownBackup {
    /// `s3://BUCKET/KEY`, without a version.
    pub url: String,
    /// The SHA-256 of the decrypted snapshot, in hex.
    pub sha256: String,
    /// The SHA-256 of the start of the ciphertext, in hex. It shows that the object was
    /// overwritten, without a whole download or an identity.
    pub head_sha256: String,
    /// The Unix time at which it was downloaded, by the clock of the machine that ran Quorate.
    pub since: i64,
}

impl State {
    /// Adds an object, and forgets the oldest one if the record is full.
    pub(super) fn add_known_backup(&mut self, backup: &KnownBackup) {
        // The first content of a name stays, so that overwriting an object cannot erase its record.
        if self.known_backups.iter().any(|known| known.url == backup.url) {
            return;
        }
        self.known_backups.push(backup.clone());
        self.known_backups.sort_by_key(|known| known.since);
        let excess = self.known_backups.len().saturating_sub(MAX_KNOWN_BACKUPS);
        self.known_backups.drain(..excess);
    }

    /// Keeps the record of the state that this one replaces, and adds its own objects to it.
    pub(super) fn inherit_known_backups(&mut self, previous: &State) {
        let added = std::mem::replace(&mut self.known_backups, previous.known_backups.clone());
        for backup in &added {
            self.add_known_backup(backup);
        }
    }
}
