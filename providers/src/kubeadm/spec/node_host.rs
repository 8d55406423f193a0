//! A node, and the machine on which it runs.

use quorate_engine::world::Host;
use serde::{Deserialize, Serialize};

/// A node, and where it runs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeHost {
    /// The name in the configuration.
    pub name: String,
    /// Its host.
    pub host: Host,
    /// False for a worker.
    pub is_control_plane: bool,
}
