//! The story of a life as data: `tests/lab_e2e/lives.rs` does the same on real hosts.

use serde::{Deserialize, Serialize};

/// One thing that happened. Hosts are numbered from 0.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Act {
    /// Somebody ran `quorate` with this configuration and these words, and it ended so.
    Run { hcl: String, words: Vec<String>, end: String },
    /// Somebody ran `quorate restore`, with the last snapshot or without one.
    Restore { hcl: String, has_snapshot: bool },
    /// The state was lost, and the next run takes over what runs.
    LosesState,
    /// A host lost its power.
    Dies(usize),
    /// A host could not be reached any more.
    IsAway(usize),
    /// A host is there again.
    IsBack(usize),
    /// A host was installed anew.
    IsAnew(usize),
    /// The data folder of a host was lost.
    LosesData(usize),
    /// Somebody removed a member with `etcdctl`.
    RemoveMember(String),
    /// Somebody added a member with `etcdctl`.
    AddMember { peer_url: String, is_learner: bool },
}
