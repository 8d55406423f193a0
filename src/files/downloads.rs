//! The private files in `.quorate` that hold snapshots from a host or a bucket.
//!
//! A download outlives its command only if the process is killed. The next `restore` or
//! `snapshot verify` then removes it.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::sync::OnceLock;

use super::names::WORKING_DIR;
use crate::wording::text::stamp;

const PREFIX: &str = "download-";

/// The download of this process.
static OWN: OnceLock<PathBuf> = OnceLock::new();

/// Creates a file with mode 0600. Its name ends with the Unix time `saved`, like a snapshot's.
pub fn create(saved: Option<i64>) -> io::Result<(File, PathBuf)> {
    let suffix = saved.map_or_else(|| ".db".to_owned(), |saved| format!("-{}.db", stamp(saved)));
    let file = tempfile::Builder::new().prefix(PREFIX).suffix(&suffix).tempfile_in(WORKING_DIR)?;
    let (file, path) = file.keep()?;
    Ok((file, OWN.get_or_init(|| path).clone()))
}

/// Removes the download of this process, which is about to exit.
pub fn remove_own() {
    let _ = OWN.get().map(fs::remove_file);
}

/// Removes all downloads. The caller holds the state lock.
pub fn remove_all() {
    for entry in fs::read_dir(WORKING_DIR).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with(PREFIX) && name.ends_with(".db") {
            let _ = fs::remove_file(entry.path());
        }
    }
}
