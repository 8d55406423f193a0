//! The audit trail: the commands that changed a state.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Recipients, State};
use crate::quorum::ClusterId;

/// One command that changed the state, or read a secret.
///
/// A run enters the history with its first write, so a killed run leaves a record and a run without
/// changes does not. Observations belong here and not in objects: a saved plan compares only
/// objects and outputs, so the weekly `snapshot verify` neither makes it stale nor is overwritten
/// by it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunRecord {
    /// The ID of the run, which is also in the journals of its hosts.
    pub id: String,
    /// The start time, in RFC 3339.
    pub time: String,
    /// The operator, as the machine that ran the command reports it.
    pub who: String,
    /// The command, such as `state reseal`.
    pub operation: String,
    /// All arguments, without the values of variables.
    pub command: String,
    /// The Git commit of the working directory, with `-dirty` if tracked files were modified.
    pub commit: Option<String>,
    /// The SHA-256 of the plan file, or of the plan if it was not saved.
    pub plan: Option<String>,
    /// The recipients that the command has used, if it may have encrypted a secret.
    pub recipients: Option<Recipients>,
    /// The public keys of the identity that the state is encrypted for, if `recipients` is empty.
    /// Only a command that finds or makes them different from the last record has them.
    #[serde(default, skip_serializing_if = "Recipients::is_empty")]
    pub default_recipients: Recipients,
    /// True if the command has re-encrypted all secrets for its `recipients`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_resealed: bool,
    /// The exit status. `None` if the command is running or was killed.
    pub exit_status: Option<u8>,
    /// What `snapshot verify latest` found. It is not an attribute of the cluster's object, because
    /// a change to an object makes every saved plan stale.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_test: Option<BackupTest>,
}

/// An attempt to restore the latest backup of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupTest {
    /// The cluster's ID at that time.
    pub cluster_id: ClusterId,
    /// `None` if the attempt failed.
    pub proof: Option<RestoreProof>,
}

/// A backup was restored, and had the keys that a majority of the members had confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreProof {
    /// The Unix time at which the test ended.
    pub time: i64,
    /// How long it took, including the download.
    pub seconds: i64,
}

impl State {
    /// Returns the tests of the backups of all clusters, oldest first.
    pub fn backup_tests(&self) -> Vec<BackupTest> {
        self.history.iter().filter_map(|run| run.backup_test.clone()).collect()
    }

    /// Keeps the audit trail of the state that this one replaces.
    pub(super) fn inherit_history(&mut self, previous: &State) {
        let inherited: BTreeSet<_> = previous.history.iter().map(|run| &run.id).collect();
        self.history.retain(|run| !inherited.contains(&run.id));
        self.history.splice(0..0, previous.history.iter().cloned());
        self.inherit_known_backups(previous);
        self.certificates.extend(previous.certificates.iter().cloned());
        self.revocations.extend(previous.revocations.iter().cloned());
        self.inherit_forgotten_cas(previous);
    }
}
