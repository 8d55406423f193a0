//! The state's record of a restore.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::diag::{Diagnostic, NextStep};
use crate::value::{Text, Value};

/// A restore of a cluster. The record is written before the first member stops. It names no
/// address in the configuration, so it follows the cluster when a module is renamed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreRecord {
    /// The ID of the restored cluster.
    pub cluster_id: Text,
    /// The start time, in RFC 3339 format.
    pub since: String,
    /// The first revision of the restored cluster. It is higher than that of any earlier record.
    pub revision: u64,
    /// The peer URLs of the previous and the configured members.
    pub peer_urls: BTreeSet<Text>,
    /// The addresses of the hosts that the restore left out and that have not rejoined. They still
    /// have the files and data of the previous cluster.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub excluded: BTreeSet<Text>,
    /// The member that has the restored data, until it serves and so finishes the restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfinished: Option<RestoredMember>,
}

/// The member for which a restore has built the data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredMember {
    /// The member's name.
    pub name: Text,
    /// The peer URL, which is part of the data.
    pub peer_url: Text,
    /// The data directory.
    pub data_dir: String,
    /// The server version that the member starts with, if it is known.
    pub version: Option<String>,
    /// True if the data is that of a surviving member, and false for a snapshot.
    pub is_from_survivor: bool,
}

/// Returns the address of an object's host, or the host's name if it has no address.
pub fn host_address(attrs: &Value) -> Option<Text> {
    let part = |name| attrs.attr("host")?.attr(name)?.as_str();
    part("address").or_else(|| part("name")).map(Text::from)
}

impl RestoreRecord {
    /// Warns that a running cluster is the one that this restore replaced.
    pub fn superseded(&self, cluster_id: &str) -> Diagnostic {
        let detail = format!(
            "The members of cluster {cluster_id} were left out of the restore that started at {}, \
             and serve the data from before it. The restored cluster is {}.",
            self.since, self.cluster_id
        );
        let help = "Keep clients away from these members. Start the restored members, then run \
                    `quorate restore` to join these members to the restored cluster.";
        Diagnostic::warning("Members predate the last restore", detail).help(help)
    }

    /// Returns the error that keeps other commands from changing the cluster, if the restore is
    /// unfinished.
    pub fn unfinished_error(&self) -> Option<Diagnostic> {
        let RestoredMember { name, peer_url, .. } = self.unfinished.as_ref()?;
        let detail = format!(
            "The restore that started at {} ended before {name} ({peer_url}) was known to serve. \
             The other members may still have the previous data, so no member will be started or \
             changed.",
            self.since
        );
        let help = "To review and resume the restore, run: quorate restore";
        Some(Diagnostic::external("Unfinished restore", detail).help(help).next(NextStep::Restore))
    }
}
