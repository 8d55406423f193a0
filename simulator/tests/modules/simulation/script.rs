//! The actions of a simulation run as data, which `tests/hosts` replays on real hosts.

use serde::{Deserialize, Serialize};

/// An action in a run. Hosts are numbered from 0.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Act {
    /// `quorate` ran with this configuration and these arguments, and had this outcome.
    Run { hcl: String, words: Vec<String>, end: String },
    /// `quorate restore` ran, with the latest snapshot or without one.
    Restore { hcl: String, has_snapshot: bool },
    /// The state was lost, and the next apply adopts the cluster.
    LosesState,
    /// A host lost power.
    Dies(usize),
    /// A host became unreachable.
    Unreachable(usize),
    /// A host recovered.
    Recovers(usize),
    /// A host was reinstalled.
    Reinstalled(usize),
    /// A host lost its data directory.
    LosesData(usize),
    /// A member was removed with `etcdctl`.
    RemoveMember(String),
    /// A member was added with `etcdctl`.
    AddMember { peer_url: String, is_learner: bool },
}
