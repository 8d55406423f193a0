//! Keeps the state from before a `destroy`.
//!
//! `destroy` saves a snapshot, which is unreadable without the keys that it then deletes. The
//! state's backup has them only until the next change.

use std::path::PathBuf;

use quorate_engine::diag::Diagnostic;
use quorate_engine::state::{LockedState, render, sealed_attributes};

use crate::files::atomic_file;
use crate::keys::identity::now;
use crate::registry::registry;
use crate::wording::text::stamp;

/// Saves the state under a dated name if it has keys, and returns that name.
///
/// # Errors
/// Fails if the file cannot be written. The caller must then destroy nothing.
pub fn keep(locked: &LockedState) -> Result<Option<PathBuf>, Diagnostic> {
    if sealed_attributes(locked.state(), &registry()).next().is_none() {
        return Ok(None);
    }
    // The `.gitignore` of `init` matches this name.
    let base = if locked.is_remote() { "quorate.state.json".to_owned() } else { locked.location() };
    let time = stamp(now());
    let mut path = PathBuf::from(format!("{base}.destroyed-{time}"));
    // An earlier run in the same second may have had keys that this one no longer has.
    for number in 2.. {
        if path.symlink_metadata().is_err() {
            break;
        }
        path = format!("{base}.destroyed-{time}.{number}").into();
    }
    if let Err(error) =
        render(locked.state()).and_then(|text| atomic_file::create_new(&path, &text))
    {
        let detail = format!("Writing {} failed: {error}. Nothing was changed.", path.display());
        let help = "The file keeps the keys to the cluster's snapshots. Make room for it, or run \
                    the command in a directory that you can write to.";
        return Err(Diagnostic::external("Cannot keep the last state", detail).help(help));
    }
    Ok(Some(path))
}
