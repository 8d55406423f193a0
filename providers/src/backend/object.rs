//! Stores the state in S3 or an S3-compatible object store.
//!
//! The store must honor `If-Match` and `If-None-Match` on `PUT`. The state only replaces the
//! version that was read, and the lock is an object that is created exclusively, as with
//! Terraform's `use_lockfile`.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::client::HttpError;
use object_store::path::Path;
use object_store::{
    BackoffConfig, Error, ObjectStore, ObjectStoreExt as _, PutMode, PutOptions, PutPayload,
    PutResult, RetryConfig, UpdateVersion,
};
use quorate_engine::state::{
    Backend, Holder, JournalLocation, Lease, Seen, Snapshot, StoreError, foreign_content,
};
use quorate_transport::error::chain;

use super::backend_settings::{SettingError, Settings, invalid_setting};
use super::s3::address::{Address, FormerBucket};
use super::worker::Worker;
use super::{AccessKey, AwsEnvironment, Connector, limits};

/// The longest pause between two attempts, so that a run continues soon after an outage.
const MAX_BACKOFF: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct ObjectBackend(Arc<Bucket>);

#[derive(Debug)]
struct Bucket {
    store: Arc<AmazonS3>,
    url: String,
    /// Where Quorate 0.1.0 kept the state, if that was elsewhere, and the builder of its client.
    former: Option<(FormerBucket, AmazonS3Builder)>,
    place: String,
    state: Path,
    lock: Path,
    journal: PathBuf,
    /// True once the server has accepted an ETag only without its quotes.
    wants_bare_tags: AtomicBool,
    worker: Worker,
}

impl ObjectBackend {
    pub(super) fn new(
        settings: &Settings,
        journal: PathBuf,
        environment: AwsEnvironment<'_>,
    ) -> Result<Self, SettingError> {
        let [bucket, key, region] = settings.required(["bucket", "key", "region"])?;
        let address = Address::of(settings)?;
        let url = address.bucket_url()?;
        let path = |text: &str| {
            Path::parse(text)
                .map_err(|error| invalid_setting("key", format!("is invalid: {error}")))
        };
        let (state, lock) = (path(key)?, path(&format!("{key}.lock"))?);
        let retry_max = settings.number("retry_max")?;
        let given = ["access_key", "secret_key", "token"]
            .map(|name| settings.text(name).map(str::to_owned));
        let access_key = AccessKey::given_or_found(given, environment, region)?;
        let client = with_retries(access_key.client(), retry_max)
            .with_bucket_name(bucket)
            .with_region(region)
            // Not every store can delete several objects in one call.
            .with_disable_bulk_delete(true);
        let former = address.former_bucket(environment).map(|former| {
            let client = at_bucket_url(client.clone(), &former.url);
            (former, client)
        });
        let unusable =
            |error| invalid_setting("bucket", format!("cannot be used: {}", chain(&error)));
        Ok(ObjectBackend(Arc::new(Bucket {
            store: Arc::new(at_bucket_url(client, &url).build().map_err(unusable)?),
            url,
            former,
            place: format!("s3://{bucket}/{key}"),
            state,
            lock,
            journal,
            wants_bare_tags: AtomicBool::new(false),
            worker: Worker::new("bucket")?,
        })))
    }
}

fn with_retries(client: AmazonS3Builder, retry_max: Option<u64>) -> AmazonS3Builder {
    let retry = RetryConfig {
        max_retries: retry_max.and_then(|max| usize::try_from(max).ok()).unwrap_or(usize::MAX),
        retry_timeout: limits::RETRY_TIME,
        backoff: BackoffConfig { max_backoff: MAX_BACKOFF, ..BackoffConfig::default() },
    };
    let retries_of_first_contact = retry_max.is_none().then_some(limits::RETRIES_OF_FIRST_CONTACT);
    client.with_retry(retry).with_http_connector(Connector { retries_of_first_contact })
}

/// With virtual-hosted requests, `object_store` appends only the key to the endpoint.
fn at_bucket_url(client: AmazonS3Builder, url: &str) -> AmazonS3Builder {
    let client = client.with_virtual_hosted_style_request(true);
    client.with_endpoint(url).with_allow_http(url.starts_with("http://"))
}

async fn download(store: Arc<AmazonS3>, path: Path) -> Result<Snapshot, Error> {
    let got = store.get(&path).await?;
    let tag = got.meta.e_tag.clone();
    Ok(Snapshot { text: got.bytes().await?.to_vec(), tag })
}

impl Bucket {
    fn failed(&self, doing: &'static str, reason: String) -> StoreError {
        StoreError::Backend { doing, place: self.place.clone(), reason }
    }

    /// Describes a failed request.
    fn error(&self, doing: &'static str, error: &Error) -> StoreError {
        let message = chain(error);
        let reason = match (element(&message, "Code"), element(&message, "Message")) {
            (Some("NoSuchBucket"), _) => {
                format!("the bucket {} does not exist. Create it, or correct the backend", self.url)
            }
            (Some(code), Some(text)) => format!("the server responded with {code} ({text})"),
            _ => message.clone(),
        };
        if !is_denied(error) {
            return self.failed(doing, reason);
        }
        let reason = format!(
            "{reason}. Check the access key and its permissions. A command that locks the state \
             also needs s3:PutObject and s3:DeleteObject"
        );
        StoreError::Denied { doing, place: self.place.clone(), reason }
    }

    /// Sends a request. Returns `None` if it fails with an error that the caller expects.
    fn request<T: Send + 'static>(
        &self,
        doing: &'static str,
        is_expected: fn(&Error) -> bool,
        work: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Result<Option<T>, StoreError> {
        match self.worker.wait(work).map_err(|reason| self.failed(doing, reason))? {
            Ok(result) => Ok(Some(result)),
            Err(error) if is_expected(&error) => Ok(None),
            Err(error) => {
                // Quorate 0.1.0 may have worked without this bucket, or without access to it.
                if is_denied(&error) || matches!(error, Error::NotFound { .. }) {
                    self.check_former_bucket()?;
                }
                Err(self.error(doing, &error))
            }
        }
    }

    /// Reads an object. Returns `None` if the bucket exists, and the object does not.
    fn get(&self, doing: &'static str, path: &Path) -> Result<Option<Snapshot>, StoreError> {
        self.request(doing, is_missing, download(self.store.clone(), path.clone()))
    }

    /// Fails if there is a state where Quorate 0.1.0 would have written it. It is not moved, since
    /// it may belong to another configuration, and colleagues may still write it there.
    fn check_former_bucket(&self) -> Result<(), StoreError> {
        const DOING: &str = "looking for an earlier location of";
        let Some((former, client)) = &self.former else { return Ok(()) };
        let store = client.clone().build().map_err(|error| self.error(DOING, &error))?;
        let found = self.worker.wait(download(Arc::new(store), self.state.clone()));
        match found.map_err(|reason| self.failed(DOING, reason))? {
            Ok(found) if foreign_content(&found.text).is_none() => Err(StoreError::Misplaced {
                place: self.place.clone(),
                found_at: format!("{}/{}", former.url, self.state),
                variable: former.variable,
            }),
            // The server of a variable is no part of the configuration, and must not block it.
            Err(error) if former.variable.is_none() && is_outage(&error) => {
                Err(self.error(DOING, &error))
            }
            // The first part of the key is rarely a valid bucket that these credentials can read.
            _ => Ok(()),
        }
    }

    /// Replaces the version `tag` of an object. Returns `None` if the object has changed.
    ///
    /// Ceph and DigitalOcean Spaces compare `If-Match` with the ETag without its quotes, and so
    /// refuse the standard form although nothing has changed.
    fn replace(
        &self,
        doing: &'static str,
        path: &Path,
        text: &[u8],
        tag: &str,
    ) -> Result<Option<PutResult>, StoreError> {
        let put = |tag: &str| {
            let version = UpdateVersion { e_tag: Some(tag.to_owned()), version: None };
            self.put(doing, path, text.to_vec(), PutMode::Update(version))
        };
        let has_changed = || {
            let stored = self.get(doing, path)?.and_then(|stored| stored.tag);
            Ok::<_, StoreError>(stored.is_none_or(|stored| bare(&stored) != bare(tag)))
        };
        if !self.wants_bare_tags.load(Ordering::Relaxed) {
            let written = put(tag)?;
            if written.is_some() || has_changed()? {
                return Ok(written);
            }
        }
        if let Some(written) = put(bare(tag))? {
            self.wants_bare_tags.store(true, Ordering::Relaxed);
            return Ok(Some(written));
        }
        if has_changed()? {
            return Ok(None);
        }
        let reason = "the server refuses \"If-Match\" with the object's own ETag, so it cannot \
                      replace a state safely. Use another server";
        Err(self.failed(doing, reason.to_owned()))
    }

    /// Writes an object. Returns `None` if the precondition of `mode` fails.
    fn put(
        &self,
        doing: &'static str,
        path: &Path,
        text: Vec<u8>,
        mode: PutMode,
    ) -> Result<Option<PutResult>, StoreError> {
        let is_refused = |error: &Error| {
            matches!(error, Error::AlreadyExists { .. } | Error::Precondition { .. })
        };
        let store = self.store.clone();
        let path = path.clone();
        let options = PutOptions { mode, ..PutOptions::default() };
        self.request(doing, is_refused, async move {
            store.put_opts(&path, PutPayload::from(text), options).await
        })
    }

    fn holder(&self) -> Result<Option<Holder>, StoreError> {
        let found = self.get("reading the lock of", &self.lock)?;
        Ok(found.map(|found| serde_json::from_slice(&found.text).unwrap_or_default()))
    }

    fn remove_lock(&self) -> Result<(), StoreError> {
        let store = self.store.clone();
        let path = self.lock.clone();
        let is_gone = |error: &Error| matches!(error, Error::NotFound { .. });
        self.request("unlocking", is_gone, async move { store.delete(&path).await }).map(drop)
    }
}

const NO_TAGS: &str = "the store returns no ETags, which are required to replace objects safely";

fn bare(tag: &str) -> &str {
    tag.trim_matches('"')
}

/// Returns an element of S3's XML error response, which `object_store` exposes only within its own
/// message. See <https://docs.aws.amazon.com/AmazonS3/latest/API/ErrorResponses.html>.
fn element<'m>(message: &'m str, name: &str) -> Option<&'m str> {
    let (_, rest) = message.split_once(&format!("<{name}>"))?;
    let (content, _) = rest.split_once(&format!("</{name}>"))?;
    Some(content.trim_end_matches('.'))
}

/// A missing bucket and a server that is no S3 store also answer 404, and neither means "no state".
fn is_missing(error: &Error) -> bool {
    matches!(error, Error::NotFound { .. }) && element(&chain(error), "Code") == Some("NoSuchKey")
}

fn is_denied(error: &Error) -> bool {
    matches!(error, Error::PermissionDenied { .. } | Error::Unauthenticated { .. })
}

/// True if the server has not judged the request. `object_store` has the status only in its
/// message.
fn is_outage(error: &Error) -> bool {
    let first: &(dyn std::error::Error + 'static) = error;
    let mut causes = std::iter::successors(Some(first), |&cause| cause.source());
    let message = chain(error);
    causes.any(|cause| cause.is::<HttpError>())
        || message.contains("status code: 5")
        || message.contains("status code: 429")
}

impl Backend for ObjectBackend {
    fn location(&self) -> String {
        self.0.place.clone()
    }

    fn journal(&self) -> JournalLocation {
        JournalLocation::WorkingDir(self.0.journal.clone())
    }

    fn read(&self) -> Result<Option<Snapshot>, StoreError> {
        let state = self.0.get("reading", &self.0.state)?;
        if state.is_none() {
            self.0.check_former_bucket()?;
        }
        Ok(state)
    }

    fn write(&self, text: &[u8], over: &Seen) -> Result<Seen, StoreError> {
        let bucket = &self.0;
        limits::check_state(text).map_err(|error| bucket.failed("writing", error.to_string()))?;
        let written = match over {
            Seen::Nothing => {
                bucket.put("writing", &bucket.state, text.to_vec(), PutMode::Create)?
            }
            Seen::Tag(tag) => bucket.replace("writing", &bucket.state, text, tag)?,
            Seen::Digest(_) => return Err(bucket.failed("writing", NO_TAGS.to_owned())),
        };
        match written {
            Some(put) => Ok(put.e_tag.map_or_else(|| Seen::text(text), Seen::Tag)),
            None => Err(StoreError::Changed { place: bucket.place.clone() }),
        }
    }

    fn lock(&self, holder: &Holder) -> Result<Arc<dyn Lease>, StoreError> {
        let bucket = &self.0;
        let text = serde_json::to_vec(holder).unwrap_or_default();
        let put = bucket.put("locking", &bucket.lock, text, PutMode::Create);
        if !matches!(put, Ok(Some(_))) {
            let by = bucket.holder()?;
            // The lock may be ours, from an attempt whose response was lost.
            if by.as_ref().is_none_or(|by| by.id != holder.id) {
                put?;
                return Err(StoreError::Locked { path: self.location().into(), holder: by });
            }
        }
        let id = Mutex::new(Some(holder.id.clone()));
        Ok(Arc::new(ObjectLease { bucket: bucket.clone(), id }))
    }

    fn has_lock_on_server(&self) -> bool {
        true
    }

    fn rewrite_lock(&self) -> Result<(), StoreError> {
        const DOING: &str = "testing the lock of";
        let bucket = &self.0;
        let changed = || bucket.failed(DOING, "it was changed during the test".to_owned());
        let lock = bucket.get(DOING, &bucket.lock)?.ok_or_else(changed)?;
        let tag = lock.tag.ok_or_else(|| bucket.failed(DOING, NO_TAGS.to_owned()))?;
        bucket.replace(DOING, &bucket.lock, &lock.text, &tag)?.map(drop).ok_or_else(changed)
    }

    fn force_unlock(&self, id: &str) -> Result<(), StoreError> {
        let by = self.0.holder()?;
        if by.as_ref().is_some_and(|by| by.id == id) {
            return self.0.remove_lock();
        }
        let place = &self.0.place;
        let reason = match by {
            None => format!("the state {place} is not locked"),
            Some(by) => format!("the lock on the state {place} has ID {}, not {id}", by.id),
        };
        Err(StoreError::NotUnlocked { reason })
    }

    fn pause(&self) -> Duration {
        Duration::from_secs(1)
    }
}

#[derive(Debug)]
struct ObjectLease {
    bucket: Arc<Bucket>,
    id: Mutex<Option<String>>,
}

impl Lease for ObjectLease {
    fn release(&self) -> Result<(), StoreError> {
        let mut id = self.id.lock().unwrap_or_else(PoisonError::into_inner);
        // `force-unlock` may have removed our lock, and another run may hold a new lock.
        if id.is_some() && self.bucket.holder()?.map(|by| by.id) == *id {
            self.bucket.remove_lock()?;
        }
        *id = None;
        Ok(())
    }
}
