//! Reads a file from a mirror, which is a URL or a local directory.
//!
//! A download goes to a temporary file, so that Quorate's memory does not grow with a release.

use std::fs::File;
use std::io::{self, Read, Seek as _, Take};

#[cfg(feature = "remote-state")]
use super::http::http_get;

/// The maximum size of a download, and of an unpacked archive. A kubelet has up to 120 MB.
pub(super) const MAX_SIZE: u64 = 512 << 20;
/// The maximum size of a list of checksums.
const MAX_LIST_SIZE: u64 = 16 << 20;

/// Receives the number of bytes downloaded so far, and the total if the server reports it.
pub(super) type Progress<'p> = &'p (dyn Fn(u64, Option<u64>) + Sync);

/// Returns the content at a URL or path. The error is [`io::ErrorKind::NotFound`] only if the
/// source has no such file.
pub(super) fn get(location: &str, progress: Progress<'_>) -> io::Result<File> {
    if !location.contains("://") {
        return File::open(location);
    }
    // The caller may be inside another runtime, which cannot be nested.
    let download = || -> io::Result<File> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(http_get(location, progress))
    };
    let outcome = std::thread::scope(|scope| scope.spawn(download).join());
    outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Returns a reader of a file from its start, up to the maximum size.
pub(super) fn content(mut file: &File) -> io::Result<Take<&File>> {
    file.rewind()?;
    Ok(file.take(MAX_SIZE))
}

/// Reads a list of checksums into memory.
pub(super) fn read_list(file: File) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    content(&file)?.take(MAX_LIST_SIZE).read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(not(feature = "remote-state"))]
async fn http_get(_url: &str, _progress: Progress<'_>) -> io::Result<File> {
    Err(io::Error::other("this binary has no HTTP client; rebuild it with the default features"))
}
