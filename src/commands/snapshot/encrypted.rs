//! Decrypts the `.db.gz.age` files that are given by their path, here or on a host. Unlike an
//! object in a bucket, such a file may have been copied anywhere, so its location is not checked.

use std::fs::File;
use std::io::{self, Seek as _};
use std::path::Path;

use quorate_operations::backup::archive::is_encrypted;
use quorate_operations::backup::download;
use quorate_operations::backup::manifest::Manifest;
use quorate_operations::backup::source::SnapshotSource;

use crate::keys::identity::LocalIdentity;
use crate::process::context::Stop;

/// Opens a local file if it is encrypted. Whoever reads any other file reports its errors.
pub fn open(path: &Path) -> Option<File> {
    File::open(path).ok().filter(is_encrypted)
}

/// Writes the snapshot in an archive to `output`.
pub fn decrypt(
    source: &SnapshotSource,
    archive: File,
    identity: &LocalIdentity,
    output: &mut File,
) -> Result<Manifest, Stop> {
    let (manifest, plain) = download::decrypt(source, archive, identity.for_snapshots()?)?;
    download::copy(source, plain, output)?;
    Ok(manifest)
}

/// Replaces a download with its plaintext, if it is encrypted.
pub fn decrypt_in_place(
    source: &SnapshotSource,
    file: &mut File,
    identity: &LocalIdentity,
) -> Result<Option<Manifest>, Stop> {
    if !is_encrypted(file) {
        return Ok(None);
    }
    let archive = move_content(file).map_err(|error| download::failed(source, &error))?;
    decrypt(source, archive, identity, file).map(Some)
}

/// Empties a file, and returns a temporary one with its content.
fn move_content(file: &mut File) -> io::Result<File> {
    let mut copy = tempfile::tempfile_in(crate::files::names::WORKING_DIR)?;
    file.rewind()?;
    io::copy(file, &mut copy)?;
    file.set_len(0)?;
    file.rewind()?;
    copy.rewind()?;
    Ok(copy)
}
