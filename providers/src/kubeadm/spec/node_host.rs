//! A node, and the machine on which it runs.

use quorate_engine::world::Host;
use serde::{Deserialize, Serialize};

use crate::attrs::host::ManagedHost;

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

/// Returns false for a directory host. It gets the files of the module's other resources, so that a
/// configuration can be tried without machines. But it is never read as a node, and gets no step.
pub(crate) fn runs_kubernetes(host: &ManagedHost) -> bool {
    !host.is_dir()
}
