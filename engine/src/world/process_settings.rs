//! What a running process was started with.

use std::fmt;

/// The three sources of a process's settings.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ProcessSettings {
    /// The command line, starting with the executable.
    pub arguments: Vec<String>,
    /// The names and values of the requested environment variables.
    pub variables: Vec<(String, String)>,
    /// The current content of its `--config-file`. Empty if there is none, or if it is unreadable.
    pub config_file: String,
}

/// Omits the settings, because any of them may be secret.
impl fmt::Debug for ProcessSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProcessSettings").finish_non_exhaustive()
    }
}
