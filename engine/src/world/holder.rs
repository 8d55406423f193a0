//! Identifies the run that holds a lock on the state or on a host.

use serde::{Deserialize, Serialize};

/// The holder of a lock, as shown to other runs that wait for it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// The random lock ID, for `force-unlock`.
    pub id: String,
    /// The user and the machine, such as `alice@workstation`.
    pub who: String,
    /// The process ID.
    pub pid: u32,
    /// The command, such as `apply`.
    pub operation: String,
    /// The time at which the lock was taken, in RFC 3339.
    pub since: String,
    /// The working directory, which contains the journal.
    pub directory: String,
}
