//! Reads a file from a mirror, which is a URL or a local directory.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

/// The maximum size of a download, and of an unpacked archive. A release is about 25 MB and 70 MB.
pub(super) const MAX_SIZE: u64 = 512 << 20;

/// Receives the number of bytes downloaded so far, and the total if the server reports it.
type Progress<'p> = &'p (dyn Fn(u64, Option<u64>) + Sync);

/// Returns the content at a URL or path, or the reason for the failure.
pub(super) fn get(location: &str, progress: Progress<'_>) -> Result<Vec<u8>, String> {
    if !location.contains("://") {
        return read(location).map_err(|error| error.to_string());
    }
    // The caller may be inside another runtime, which cannot be nested.
    let download = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.map_err(|error| error.to_string())?.block_on(http_get(location, progress))
    };
    let outcome = std::thread::scope(|scope| scope.spawn(download).join());
    outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Reads a local file, up to the maximum size.
pub(super) fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let mut bytes = buffer_for(file.metadata()?.len());
    file.take(MAX_SIZE).read_to_end(&mut bytes).map(|_| bytes)
}

/// Allocates a buffer at once, because growing it would take up to three times the memory.
fn buffer_for(size: u64) -> Vec<u8> {
    Vec::with_capacity(size.min(MAX_SIZE) as usize)
}

/// Downloads a URL. The client follows redirects and honors the proxy variables.
#[cfg(feature = "remote-state")]
async fn http_get(url: &str, progress: Progress<'_>) -> Result<Vec<u8>, String> {
    use std::time::Duration;

    let reason = |error: reqwest::Error| quorate_transport::error::chain(&error.without_url());
    let client = reqwest::Client::builder().user_agent("quorate");
    let client = client.https_only(url.starts_with("https:"));
    let client = client.connect_timeout(Duration::from_secs(10));
    let client = client.read_timeout(Duration::from_secs(30)).build().map_err(reason)?;
    let mut response = client.get(url).send().await.map_err(reason)?;
    if !response.status().is_success() {
        return Err(format!("the server responded with {}", response.status()));
    }
    let total = response.content_length();
    let mut bytes = buffer_for(total.unwrap_or(0));
    let broken = |size, error| format!("the transfer broke off after {size} bytes: {error}");
    while let Some(chunk) = response.chunk().await.map_err(|e| broken(bytes.len(), reason(e)))? {
        bytes.extend_from_slice(&chunk);
        progress(bytes.len() as u64, total);
        if bytes.len() as u64 > MAX_SIZE {
            return Err(format!("it is larger than {} MiB", MAX_SIZE >> 20));
        }
    }
    Ok(bytes)
}

#[cfg(not(feature = "remote-state"))]
async fn http_get(_url: &str, _progress: Progress<'_>) -> Result<Vec<u8>, String> {
    Err("this binary has no HTTP client; rebuild it with the default features".to_owned())
}
