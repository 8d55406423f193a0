//! Lists and reads the snapshots that `modules/etcd-snapshots/s3.hcl` uploads to a bucket.
//!
//! The snapshots are not signed. The hosts would hold the signing key beside the bucket's
//! credentials, so a signature would only exclude other writers, as a bucket policy does.

use std::io::{self, Read};

use quorate_engine::diag::Diagnostic;
use quorate_engine::value::Value;
use quorate_providers::attrs::typed::Names;
pub use quorate_providers::backend::AccessKey;
use quorate_providers::etcd::resource::cluster::{ClusterAttrs, S3};

use super::archive::ArchiveName;
use super::source::{CatalogEntry, SnapshotSource, Storage, Upload};

/// The part of a key after the prefix under which the job uploads the copies of the state.
const STATE_COPIES: &str = "state";

/// An object whose download has begun.
pub struct Opened {
    /// What its name says.
    pub entry: CatalogEntry,
    /// The SHA-256 of the first 64 KiB of the ciphertext, in hex.
    pub head_sha256: String,
    /// The whole ciphertext.
    pub content: Box<dyn Read>,
}

/// The prefix in a bucket that holds a cluster's snapshots.
pub struct Bucket(S3);

impl Bucket {
    /// Reads the location from an `etcd_cluster` object. Returns `None` if any part is unknown.
    pub fn of(object: &Value) -> Option<Bucket> {
        object.attr(Names::<ClusterAttrs>::snapshots_s3).filter(|s3| s3.is_wholly_known())?;
        ClusterAttrs::of(object).snapshots_s3().map(Bucket)
    }

    /// Returns `s3://BUCKET/PREFIX/`.
    pub fn url(&self) -> String {
        format!("s3://{}/{}/", self.0.bucket, self.0.prefix)
    }

    /// Returns the configured region.
    pub fn region(&self) -> &str {
        &self.0.region
    }

    /// Returns the server's URL, or `None` for AWS.
    pub fn endpoint(&self) -> Option<&str> {
        self.0.endpoint.as_deref()
    }

    /// Returns the URL that requests are sent to, with the bucket and the prefix.
    pub fn address(&self) -> String {
        let S3 { bucket, prefix, region, endpoint, .. } = &self.0;
        let aws = format!("https://s3.{region}.amazonaws.com");
        format!("{}/{bucket}/{prefix}", endpoint.as_ref().unwrap_or(&aws))
    }

    /// Lists the snapshots. Objects with other names are skipped.
    ///
    /// # Errors
    /// Fails if the server is unreachable, the bucket is missing, or the key is rejected.
    pub async fn list(&self, key: &AccessKey) -> Result<Vec<CatalogEntry>, Diagnostic> {
        let names =
            self.names(key, &self.0.prefix).await.map_err(|error| self.list_error(&error))?;
        Ok(names.iter().filter_map(|(name, size)| self.entry(name, *size)).collect())
    }

    /// Lists the names and sizes of the objects below `state/`, where the job puts the copies of
    /// the state.
    pub(crate) async fn list_state_copies(
        &self,
        key: &AccessKey,
    ) -> Result<Vec<(String, u64)>, Diagnostic> {
        let prefix = format!("{}/{STATE_COPIES}", self.0.prefix);
        self.names(key, &prefix).await.map_err(|error| self.list_error(&error))
    }

    /// Parses a name of the form `etcd-TIME-CLUSTER_ID-rREVISION.db.gz.age`.
    fn entry(&self, name: &str, size: u64) -> Option<CatalogEntry> {
        let ArchiveName { kind, saved, cluster_id, revision } =
            ArchiveName::parse(name.split('?').next()?)?;
        if kind != "etcd" {
            return None;
        }
        Some(CatalogEntry {
            source: SnapshotSource::Bucket(self.url() + name),
            saved,
            size,
            revision: Some(revision),
            is_truncated: false,
            is_unconfirmed: false,
            storage: Storage::Bucket(Upload {
                endpoint: self.0.endpoint.clone(),
                cluster_id: cluster_id.into(),
            }),
        })
    }

    /// Explains the error codes of the S3 API, which `object_store` reports only as text.
    fn list_error(&self, error: &io::Error) -> Diagnostic {
        let text = error.to_string();
        let code = text.split_once("<Code>").and_then(|(_, rest)| rest.split('<').next());
        let (summary, help) = match code {
            Some("NoSuchBucket") => ("Bucket not found", "Check `snapshots.s3` in the module."),
            Some("AccessDenied" | "InvalidAccessKeyId" | "SignatureDoesNotMatch") => (
                "Access to the bucket denied",
                "Check the access key in your environment, and its permission to list the bucket.",
            ),
            _ => ("Cannot list the bucket", "Check the endpoint and region in `snapshots.s3`."),
        };
        let detail = format!("Listing {} failed: {}.", self.address(), code.unwrap_or(&text));
        Diagnostic::external(summary, detail).help(help)
    }
}

#[cfg(feature = "remote-state")]
mod client {
    use std::time::Duration;

    use object_store::aws::{AmazonS3, AmazonS3Builder};
    use object_store::path::Path;
    use object_store::{ClientOptions, GetOptions, ObjectStore as _, RetryConfig};
    use quorate_engine::digest::sha256_hex;
    use quorate_providers::backend::region_of;

    use super::super::listing_filter::ListingFilter;
    use super::{AccessKey, Bucket, Opened, Read, S3, io};

    /// The timeout of one request, in which a link of 100 kB/s transfers a full read buffer.
    const TIMEOUT: Duration = Duration::from_secs(60);
    /// The bytes that identify an object. They cover age's header for hundreds of recipients.
    /// States record their digest, so this cannot change.
    const HEAD_SIZE: u64 = 64 << 10;

    impl Bucket {
        /// Ignores the `AWS_*` settings in the environment, which may be those of the backend.
        fn builder(&self, key: &AccessKey) -> AmazonS3Builder {
            let S3 { bucket, region, endpoint, .. } = &self.0;
            let mut builder = key
                .client()
                .with_client_options(
                    ClientOptions::new()
                        .with_timeout(quorate_engine::world::timeout::scaled(TIMEOUT)),
                )
                .with_retry(RetryConfig { max_retries: 5, ..RetryConfig::default() })
                .with_bucket_name(bucket)
                .with_region(region);
            if let Some(url) = endpoint {
                builder = builder.with_endpoint(url).with_allow_http(url.starts_with("http://"));
            }
            builder
        }

        /// Asks AWS for the bucket's region. Returns `None` for a missing bucket or another
        /// provider.
        ///
        /// # Errors
        /// Fails with the reason, as the end of a sentence, if AWS does not answer.
        pub async fn region_on_aws(&self) -> Result<Option<String>, String> {
            let S3 { bucket, region, endpoint, .. } = &self.0;
            if endpoint.is_some() {
                return Ok(None);
            }
            region_of(&format!("https://s3.{region}.amazonaws.com/{bucket}")).await
        }

        /// Lists the names and sizes of the objects directly below a prefix.
        pub(super) async fn names(
            &self,
            key: &AccessKey,
            prefix: &str,
        ) -> io::Result<Vec<(String, u64)>> {
            let store = self.builder(key).with_http_connector(ListingFilter).build()?;
            let listed = store.list_with_delimiter(Some(&Path::from(prefix))).await;
            let objects = listed.map_err(io::Error::other)?.objects.into_iter();
            Ok(objects
                .filter_map(|object| Some((object.location.filename()?.to_owned(), object.size)))
                .collect())
        }

        /// Reads at most `limit` bytes of a copy of the state.
        pub(crate) async fn read_state_copy(
            &self,
            key: &AccessKey,
            name: &str,
            limit: u64,
        ) -> io::Result<Vec<u8>> {
            let path = Path::from(format!("{}/{}/{name}", self.0.prefix, super::STATE_COPIES));
            let options = GetOptions::new().with_range(Some(0..limit));
            let object = self.builder(key).build()?.get_opts(&path, options).await?;
            Ok(object.bytes().await?.to_vec())
        }

        /// Returns an object and its blocking reader. Each read is one request, which is retried if
        /// it fails. It must be used within a multi-threaded runtime.
        ///
        /// # Errors
        /// Fails with `NotFound` if the prefix has no snapshot of that name and version.
        pub async fn open(&self, key: &AccessKey, name: &str) -> io::Result<Opened> {
            let (file, version) = name.split_once("?versionId=").unzip();
            let path = Path::from(format!("{}/{}", self.0.prefix, file.unwrap_or(name)));
            let store = self.builder(key).build()?;
            let options = GetOptions::new().with_version(version);
            let meta = store.get_opts(&path, options.clone().with_head(true)).await?.meta;
            let entry = self.entry(name, meta.size).ok_or(io::ErrorKind::NotFound)?;
            // An object that is overwritten during its download must not pass for a corrupt one.
            let e_tag = if version.is_none() { meta.e_tag } else { None };
            let options = options.with_if_match(e_tag);
            let mut rest = Object { store, path, options, unread: 0..meta.size };
            let mut head = vec![0; meta.size.min(HEAD_SIZE) as usize];
            rest.read_exact(&mut head)?;
            let head_sha256 = sha256_hex(&head);
            Ok(Opened { entry, head_sha256, content: Box::new(io::Cursor::new(head).chain(rest)) })
        }
    }

    struct Object {
        store: AmazonS3,
        path: Path,
        options: GetOptions,
        unread: std::ops::Range<u64>,
    }

    impl Read for Object {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let start = self.unread.start;
            let range = start..self.unread.end.min(start + buffer.len() as u64);
            if range.is_empty() {
                return Ok(0);
            }
            let options = self.options.clone().with_range(Some(range));
            let request = async { self.store.get_opts(&self.path, options).await?.bytes().await };
            let wait = || tokio::runtime::Handle::current().block_on(request);
            let bytes = tokio::task::block_in_place(wait).map_err(io::Error::other)?;
            self.unread.start += bytes.len() as u64;
            (&*bytes).read(buffer)
        }
    }
}

#[cfg(not(feature = "remote-state"))]
impl Bucket {
    async fn names(&self, _: &AccessKey, _: &str) -> io::Result<Vec<(String, u64)>> {
        Err(io::Error::other("this binary has no S3 client; rebuild it with the default features"))
    }

    /// Returns `None`, because this binary has no S3 client.
    pub async fn region_on_aws(&self) -> Result<Option<String>, String> {
        Ok(None)
    }

    pub(crate) async fn read_state_copy(
        &self,
        _: &AccessKey,
        _: &str,
        _: u64,
    ) -> io::Result<Vec<u8>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Always fails, because this binary has no S3 client.
    pub async fn open(&self, _: &AccessKey, _: &str) -> io::Result<Opened> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_the_snapshot_job_are_listed() {
        let bucket = Bucket(S3 {
            bucket: "b".into(),
            prefix: "p/q".into(),
            region: "eu-west-1".into(),
            endpoint: None,
            recipients: None,
        });
        assert_eq!(bucket.address(), "https://s3.eu-west-1.amazonaws.com/b/p/q");
        let name = "etcd-19700101T000100Z-cdf8-r152.db.gz.age";
        let entry = bucket.entry(name, 7).unwrap();
        assert_eq!(entry.source.to_string(), format!("s3://b/p/q/{name}"));
        assert_eq!((entry.saved, entry.revision, entry.size), (60, Some(152), 7));
        for (from, to) in [(".age", ""), ("cdf8", "prod"), ("r152", "r1-r2"), ("0101T", "1301T")] {
            assert_eq!(bucket.entry(&name.replace(from, to), 7), None, "{to}");
        }
    }
}
