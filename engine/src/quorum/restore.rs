//! The restore of a service from a snapshot.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::diag::{Diagnostic, NextStep};
use crate::value::Text;
use crate::world::LocalFile;

/// A snapshot that replaces the data of all members of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    /// The snapshot.
    pub snapshot: LocalFile,
    /// The version of the service that wrote it, if the snapshot contains it.
    pub version: Option<Text>,
    /// The token that distinguishes the service from the previous one, so that members of the two
    /// never communicate.
    pub token: Text,
    /// The program that makes data from a snapshot, if it is not the one of the members.
    pub program: Option<LocalFile>,
    /// True if revisions that clients have seen since are skipped. It is the same for all members.
    pub raises_revisions: bool,
    /// True if the snapshot has no checksum, because it is the database file of a member.
    #[serde(default)]
    pub lacks_checksum: bool,
    /// The notes about the hosts to which an interrupted run gave data, by their names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub done: BTreeMap<Text, Text>,
}

/// The last restore of a service in the state. It is written before the first member stops, and
/// completed when the members that were reached serve again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreRecord {
    /// The snapshot and the way in which it is restored.
    #[serde(flatten)]
    pub restore: Restore,
    /// The identity of the restored service.
    pub service: Text,
    /// The time at which it began, in RFC 3339.
    pub since: String,
    /// True once its members serve.
    pub is_over: bool,
    /// True if it took the place of one that had given some members other data. Then the service
    /// cannot go on as it was, even before this one has changed a member.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows_unfinished: bool,
}

impl RestoreRecord {
    /// Reports that the restore of the service in a module or block is not finished.
    pub fn unfinished(&self, of: &str) -> Diagnostic {
        let detail = format!(
            "{of} has begun again from {} at {}, and that did not come to its end. Some of its members may have other data \
             than the rest, so none of them is started or changed.",
            self.restore.snapshot.path.display(),
            self.since
        );
        let help =
            format!("This goes on from there, and asks before: quorate restore -target='{of}'");
        Diagnostic::world("A restore is unfinished", detail).help(help).next(NextStep::Restore)
    }
}
