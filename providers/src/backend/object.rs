//! Stores the state in S3 or an S3-compatible object store.
//!
//! The store must honor `If-Match` and `If-None-Match` on `PUT`. The state only replaces the
//! version that was read, and the lock is an object that is created exclusively, as with
//! Terraform's `use_lockfile`.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::path::Path;
use object_store::{
    Error, ObjectStore, ObjectStoreExt as _, PutMode, PutOptions, PutPayload, PutResult,
    RetryConfig, UpdateVersion,
};
use quorate_engine::state::{Backend, Holder, JournalLocation, Lease, Seen, Snapshot, StoreError};
use quorate_transport::error::chain;

use super::backend_settings::{SettingError, Settings, invalid_setting};
use super::worker::Worker;

#[derive(Debug)]
pub(super) struct ObjectBackend(Arc<Bucket>);

#[derive(Debug)]
struct Bucket {
    store: Arc<AmazonS3>,
    place: String,
    state: Path,
    lock: Path,
    journal: PathBuf,
    /// False if the client has to get its credentials from the machine's IAM role.
    has_access_key: bool,
    worker: Worker,
}

impl ObjectBackend {
    pub(super) fn new(settings: &Settings, journal: PathBuf) -> Result<Self, SettingError> {
        let [bucket, key, region] = settings.required(["bucket", "key", "region"])?;
        // Both become part of the host name, where other characters could name another server.
        // In a path, Ceph's `tenant:bucket` is valid.
        let in_bucket = if settings.boolean("use_path_style", false)? { "-._:" } else { "-._" };
        for (name, text, allowed) in [("bucket", bucket, in_bucket), ("region", region, "-._")] {
            if let Some(odd) =
                text.chars().find(|c| !c.is_ascii_alphanumeric() && !allowed.contains(*c))
            {
                return Err(invalid_setting(name, format!("must not contain {odd:?}")));
            }
        }
        let path = |text: &str| {
            Path::parse(text)
                .map_err(|error| invalid_setting("key", format!("is invalid: {error}")))
        };
        let store = builder(settings)?.with_bucket_name(bucket).with_region(region).build();
        let unusable =
            |error| invalid_setting("bucket", format!("cannot be used: {}", chain(&error)));
        Ok(ObjectBackend(Arc::new(Bucket {
            store: Arc::new(store.map_err(unusable)?),
            place: format!("s3://{bucket}/{key}"),
            state: path(key)?,
            lock: path(&format!("{key}.lock"))?,
            journal,
            has_access_key: access_key(settings).is_some(),
            worker: Worker::new("bucket")?,
        })))
    }
}

/// Returns the ID and the secret of the configured access key.
fn access_key(settings: &Settings) -> Option<(&str, &str)> {
    Some((settings.text("access_key")?, settings.text("secret_key")?))
}

/// Configures the client. Without explicit credentials, it uses the instance role or a token.
fn builder(settings: &Settings) -> Result<AmazonS3Builder, SettingError> {
    let max_retries = usize::try_from(settings.number("retry_max", 3)?).unwrap_or(usize::MAX);
    let retry_timeout = Duration::from_secs(60);
    let mut builder = AmazonS3Builder::from_env()
        // Not every store can delete several objects in one call.
        .with_disable_bulk_delete(true)
        .with_retry(RetryConfig { max_retries, retry_timeout, ..RetryConfig::default() });
    if let Some(endpoint) = settings.text("endpoint") {
        builder = builder.with_endpoint(endpoint).with_allow_http(endpoint.starts_with("http://"));
    }
    let path_style = settings.boolean("use_path_style", false)?;
    builder = builder.with_virtual_hosted_style_request(!path_style);
    if let Some((id, key)) = access_key(settings) {
        builder = builder.with_access_key_id(id).with_secret_access_key(key);
    }
    Ok(match settings.text("token") {
        Some(token) => builder.with_token(token),
        None => builder,
    })
}

impl Bucket {
    fn failed(&self, doing: &'static str, reason: String) -> StoreError {
        StoreError::Backend { doing, place: self.place.clone(), reason }
    }

    /// Describes a failed request, as the end of a sentence.
    fn reason(&self, error: &Error) -> String {
        let message = chain(error);
        let reason = match error_response(&message) {
            Some(response) => format!("the server responded with {response}"),
            None => message,
        };
        if !self.has_access_key {
            return format!(
                "{reason}. No access key is set, so Quorate tried this machine's IAM role. To use \
                 a key, set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
            );
        }
        if matches!(error, Error::PermissionDenied { .. } | Error::Unauthenticated { .. }) {
            return format!(
                "{reason}. Check the access key and its permissions. A command that locks the \
                 state also needs s3:PutObject and s3:DeleteObject"
            );
        }
        reason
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
            Err(error) => Err(self.failed(doing, self.reason(&error))),
        }
    }

    /// Reads an object. Returns `None` if it does not exist.
    fn get(&self, doing: &'static str, path: &Path) -> Result<Option<Snapshot>, StoreError> {
        let store = self.store.clone();
        let path = path.clone();
        self.request(doing, is_missing, async move {
            let got = store.get(&path).await?;
            let tag = got.meta.e_tag.clone();
            Ok(Snapshot { text: got.bytes().await?.to_vec(), tag })
        })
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
        self.request("unlocking", is_missing, async move { store.delete(&path).await }).map(drop)
    }
}

/// Returns the code and the message of S3's XML error response, which `object_store` exposes only
/// within its own message. See
/// <https://docs.aws.amazon.com/AmazonS3/latest/API/ErrorResponses.html>.
fn error_response(text: &str) -> Option<String> {
    let element = |name: &str| {
        let (_, rest) = text.split_once(&format!("<{name}>"))?;
        let (content, _) = rest.split_once(&format!("</{name}>"))?;
        Some(content.trim_end_matches('.'))
    };
    Some(format!("{} ({})", element("Code")?, element("Message")?))
}

fn is_missing(error: &Error) -> bool {
    matches!(error, Error::NotFound { .. })
}

impl Backend for ObjectBackend {
    fn location(&self) -> String {
        self.0.place.clone()
    }

    fn journal(&self) -> JournalLocation {
        JournalLocation::WorkingDir(self.0.journal.clone())
    }

    fn read(&self) -> Result<Option<Snapshot>, StoreError> {
        self.0.get("reading", &self.0.state)
    }

    fn write(&self, text: &[u8], over: &Seen) -> Result<Seen, StoreError> {
        let bucket = &self.0;
        let mode = match over {
            Seen::Nothing => PutMode::Create,
            Seen::Tag(tag) => {
                PutMode::Update(UpdateVersion { e_tag: Some(tag.clone()), version: None })
            }
            Seen::Digest(_) => {
                let reason = "the store returns no ETags, which are required to replace objects \
                              safely";
                return Err(bucket.failed("writing", reason.to_owned()));
            }
        };
        match bucket.put("writing", &bucket.state, text.to_vec(), mode)? {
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
