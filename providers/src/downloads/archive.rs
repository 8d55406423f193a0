//! Reads the binaries from a release archive. No path in the archive is used to write a file.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Component, Path};

use flate2::read::GzDecoder;

use crate::downloads::Release;
use crate::downloads::download::{self, MAX_SIZE};

/// Streams the name and content of each binary to `consume`, and returns the results by name.
pub(super) fn binaries<T>(
    release: &Release,
    file: &File,
    consume: impl Fn(&str, &mut dyn Read) -> io::Result<T>,
) -> io::Result<BTreeMap<String, T>> {
    let mut archive = tar::Archive::new(GzDecoder::new(download::content(file)?).take(MAX_SIZE));
    let mut found = BTreeMap::new();
    for entry in archive.entries()? {
        let entry = entry?;
        let path = entry.path()?.into_owned();
        if path.has_root() || path.components().any(|part| part == Component::ParentDir) {
            return Err(io::Error::other(format!("its entry {path:?} leaves the archive")));
        }
        let is_at = |name: &&&str| path == Path::new(&release.path_in_archive(name));
        if let Some(name) = release.binaries().iter().find(is_at)
            && entry.header().entry_type().is_file()
        {
            let size = entry.size();
            let mut content = entry.take(size);
            found.insert(name.to_string(), consume(name, &mut content)?);
            if content.limit() > 0 {
                return Err(io::Error::other(format!("its entry {path:?} is truncated")));
            }
        }
    }
    match release.binaries().iter().find(|name| !found.contains_key(**name)) {
        Some(name) => {
            Err(io::Error::other(format!("it has no file {}", release.path_in_archive(name))))
        }
        None => Ok(found),
    }
}
