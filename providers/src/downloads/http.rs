//! Downloads a URL, and starts again after a failure that may pass.

use std::fs::File;
use std::io::{self, Write as _};
use std::time::Duration;

use quorate_transport::error::chain;
use reqwest::{Client, StatusCode};

use super::download::{MAX_SIZE, Progress};

/// The pause before each further attempt.
const PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(3)];

/// Why an attempt has failed.
enum Failure {
    /// The network or the server has failed, so another attempt may succeed.
    Passing(String),
    /// Another attempt would fail in the same way.
    Lasting(io::Error),
}

/// Downloads a URL. The client follows redirects and honors the proxy variables.
pub(super) async fn http_get(url: &str, progress: Progress<'_>) -> io::Result<File> {
    let client = Client::builder().user_agent("quorate").https_only(url.starts_with("https:"));
    let client = client.connect_timeout(Duration::from_secs(10));
    let client = client.read_timeout(Duration::from_secs(30)).build();
    let client = client.map_err(|error| io::Error::other(describe(error)))?;
    let mut pauses = PAUSES.iter();
    loop {
        let reason = match attempt(&client, url, progress).await {
            Ok(file) => return Ok(file),
            Err(Failure::Lasting(error)) => return Err(error),
            Err(Failure::Passing(reason)) => reason,
        };
        let Some(pause) = pauses.next() else {
            let attempts = PAUSES.len() + 1;
            return Err(io::Error::other(format!("{reason} (tried {attempts} times)")));
        };
        tokio::time::sleep(*pause).await;
    }
}

async fn attempt(client: &Client, url: &str, progress: Progress<'_>) -> Result<File, Failure> {
    let lasting = |reason: String| Failure::Lasting(io::Error::other(reason));
    let mut response = client.get(url).send().await.map_err(|error| {
        let is_refused_here = error.is_builder() || error.is_redirect();
        if is_refused_here { lasting(describe(error)) } else { Failure::Passing(describe(error)) }
    })?;
    if !response.status().is_success() {
        return Err(failure_of(response.status()));
    }
    let total = response.content_length();
    let unsaved = |error: io::Error| lasting(format!("cannot write to TMPDIR: {error}"));
    let broken = |size: u64, error| {
        Failure::Passing(format!("the transfer broke off after {size} bytes: {}", describe(error)))
    };
    let mut file = tempfile::tempfile().map_err(unsaved)?;
    let mut size = 0;
    while let Some(chunk) = response.chunk().await.map_err(|error| broken(size, error))? {
        file.write_all(&chunk).map_err(unsaved)?;
        size += chunk.len() as u64;
        progress(size, total);
        if size > MAX_SIZE {
            return Err(lasting(format!("it is larger than {} MiB", MAX_SIZE >> 20)));
        }
    }
    Ok(file)
}

fn failure_of(status: StatusCode) -> Failure {
    let reason = format!("the server responded with {status}");
    match status {
        StatusCode::NOT_FOUND => Failure::Lasting(io::Error::new(io::ErrorKind::NotFound, reason)),
        StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS => Failure::Passing(reason),
        _ if status.is_server_error() => Failure::Passing(reason),
        _ => Failure::Lasting(io::Error::other(reason)),
    }
}

fn describe(error: reqwest::Error) -> String {
    chain(&error.without_url())
}
