//! The fixed names of files in the working directory.

use std::path::{Path, PathBuf};

/// The directory for files that `init` can recreate.
pub const WORKING_DIR: &str = ".quorate";

/// Returns the path of the backend settings that `init` saves.
pub fn backend_file() -> PathBuf {
    Path::new(WORKING_DIR).join("backend.json")
}

/// The file of the key that signs the state.
pub const KEY_FILE: &str = "quorate.signing-key";

/// Holds a new key from before the state is signed with it until it is in [`KEY_FILE`].
pub const PENDING_KEY_FILE: &str = "quorate.signing-key.new";
