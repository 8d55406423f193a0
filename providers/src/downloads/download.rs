//! Reads a file from a mirror, which is a URL or a local directory.
//!
//! A download goes to a temporary file, so that Quorate's memory does not grow with a release.

use std::fs::File;
use std::io::{self, Read, Seek as _, Take};

/// The maximum size of a download, and of an unpacked archive. A kubelet has up to 120 MB.
pub(super) const MAX_SIZE: u64 = 512 << 20;
/// The maximum size of a list of checksums.
const MAX_LIST_SIZE: u64 = 16 << 20;

/// Receives the number of bytes downloaded so far, and the total if the server reports it.
type Progress<'p> = &'p (dyn Fn(u64, Option<u64>) + Sync);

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

/// Downloads a URL. The client follows redirects and honors the proxy variables.
#[cfg(feature = "remote-state")]
async fn http_get(url: &str, progress: Progress<'_>) -> io::Result<File> {
    use std::io::Write as _;
    use std::time::Duration;

    let failure = |error: reqwest::Error| {
        io::Error::other(quorate_transport::error::chain(&error.without_url()))
    };
    let client = reqwest::Client::builder().user_agent("quorate");
    let client = client.https_only(url.starts_with("https:"));
    let client = client.connect_timeout(Duration::from_secs(10));
    let client = client.read_timeout(Duration::from_secs(30)).build().map_err(failure)?;
    let mut response = client.get(url).send().await.map_err(failure)?;
    let status = response.status();
    if !status.is_success() {
        let is_missing = status == reqwest::StatusCode::NOT_FOUND;
        let kind = if is_missing { io::ErrorKind::NotFound } else { io::ErrorKind::Other };
        return Err(io::Error::new(kind, format!("the server responded with {status}")));
    }
    let total = response.content_length();
    let unsaved = |error: io::Error| io::Error::other(format!("cannot write to TMPDIR: {error}"));
    let broken = |size: u64, error| {
        io::Error::other(format!("the transfer broke off after {size} bytes: {}", failure(error)))
    };
    let mut file = tempfile::tempfile().map_err(unsaved)?;
    let mut size = 0;
    while let Some(chunk) = response.chunk().await.map_err(|error| broken(size, error))? {
        file.write_all(&chunk).map_err(unsaved)?;
        size += chunk.len() as u64;
        progress(size, total);
        if size > MAX_SIZE {
            return Err(io::Error::other(format!("it is larger than {} MiB", MAX_SIZE >> 20)));
        }
    }
    Ok(file)
}

#[cfg(not(feature = "remote-state"))]
async fn http_get(_url: &str, _progress: Progress<'_>) -> io::Result<File> {
    Err(io::Error::other("this binary has no HTTP client; rebuild it with the default features"))
}
