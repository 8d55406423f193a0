//! Asks AWS in which region a bucket is.

use std::time::Duration;

use quorate_engine::world::timeout::scaled;
use quorate_transport::error::chain;
use reqwest::Client;
use reqwest::redirect::Policy;

const TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the region of the bucket at `url`, or `None` if it does not exist. No credentials are
/// needed, because S3 names the region even when it denies or redirects the request. See
/// <https://docs.aws.amazon.com/AmazonS3/latest/API/API_HeadBucket.html>.
///
/// # Errors
/// Fails with the reason, as the end of a sentence, if S3 does not answer.
pub async fn region_of(url: &str) -> Result<Option<String>, String> {
    let failed = |error: reqwest::Error| chain(&error.without_url());
    let client = Client::builder().timeout(scaled(TIMEOUT)).redirect(Policy::none());
    let response = client.build().map_err(failed)?.head(url).send().await.map_err(failed)?;
    match response.headers().get("x-amz-bucket-region").and_then(|value| value.to_str().ok()) {
        Some(region) => Ok(Some(region.to_owned())),
        None if response.status() == reqwest::StatusCode::NOT_FOUND => Ok(None),
        None => Err(format!("the server returned {}", response.status())),
    }
}
