//! Finds the operator's access key, in the same way for the state and for snapshots.
//!
//! The order is that of the AWS SDKs: a key that is given, a web identity, a profile, and the role
//! of the container or the machine. Only credentials come from the environment. Where a bucket is,
//! the configuration says.

use std::sync::Arc;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential, AwsCredentialProvider};
use object_store::{RetryConfig, StaticCredentialProvider};
use quorate_transport::error::chain;

use super::{Connector, profile};
use crate::backend::limits::RETRIES_OF_FIRST_CONTACT;
use crate::backend::worker::Worker;
use crate::backend::{AwsEnvironment, NoAccessKey};

/// The variables that say how to get the key of a role.
const ROLE_VARIABLES: [(&str, AmazonS3ConfigKey); 9] = [
    (WEB_IDENTITY, AmazonS3ConfigKey::WebIdentityTokenFile),
    ("AWS_ROLE_ARN", AmazonS3ConfigKey::RoleArn),
    ("AWS_ROLE_SESSION_NAME", AmazonS3ConfigKey::RoleSessionName),
    ("AWS_ENDPOINT_URL_STS", AmazonS3ConfigKey::StsEndpoint),
    (CONTAINER_PATH, AmazonS3ConfigKey::ContainerCredentialsRelativeUri),
    (CONTAINER_URL, AmazonS3ConfigKey::ContainerCredentialsFullUri),
    (CONTAINER_TOKEN, AmazonS3ConfigKey::ContainerAuthorizationTokenFile),
    ("AWS_METADATA_ENDPOINT", AmazonS3ConfigKey::MetadataEndpoint),
    ("AWS_IMDSV1_FALLBACK", AmazonS3ConfigKey::ImdsV1Fallback),
];
const WEB_IDENTITY: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
const CONTAINER_PATH: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const CONTAINER_URL: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
const CONTAINER_TOKEN: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";

/// The operator's credentials for a bucket. Temporary ones are renewed while they are in use.
pub struct AccessKey(AwsCredentialProvider);

impl AccessKey {
    /// Finds the key for a bucket in `region`. The variables of a given key start with `prefix`,
    /// such as `AWS`.
    ///
    /// # Errors
    /// Fails if no source has a key, or if the first source that is set up cannot deliver it.
    pub fn find(
        environment: AwsEnvironment<'_>,
        prefix: &str,
        region: &str,
    ) -> Result<AccessKey, NoAccessKey> {
        let given = ["ACCESS_KEY_ID", "SECRET_ACCESS_KEY", "SESSION_TOKEN"]
            .map(|name| (environment.variable)(&format!("{prefix}_{name}")));
        AccessKey::given_or_found(given, environment, region)
    }

    /// Like [`AccessKey::find`], with the ID, the secret and the token as far as they are given.
    pub(in crate::backend) fn given_or_found(
        [id, secret, token]: [Option<String>; 3],
        environment: AwsEnvironment<'_>,
        region: &str,
    ) -> Result<AccessKey, NoAccessKey> {
        // Half a key is a mistake, which must not end in the use of another identity.
        let incomplete = |part| Err(NoAccessKey(format!("The key that is set has no {part}.")));
        match (id, secret) {
            (Some(key_id), Some(secret_key)) => {
                let key = AwsCredential { key_id, secret_key, token };
                Ok(AccessKey(Arc::new(StaticCredentialProvider::new(key))))
            }
            (Some(_), None) => incomplete("secret"),
            (None, Some(_)) => incomplete("ID"),
            (None, None) => found(environment, region).map(AccessKey),
        }
    }

    /// Returns a builder for a client that uses this key, and no setting of the environment.
    pub fn client(&self) -> AmazonS3Builder {
        let builder = AmazonS3Builder::new().with_http_connector(Connector::default());
        builder.with_credentials(self.0.clone())
    }
}

fn found(
    environment: AwsEnvironment<'_>,
    region: &str,
) -> Result<AwsCredentialProvider, NoAccessKey> {
    let is_set = |name| (environment.variable)(name).is_some();
    if is_set(WEB_IDENTITY) && is_set("AWS_ROLE_ARN") {
        return role(environment, region).map_err(|reason| {
            NoAccessKey(format!("Assuming the role in AWS_ROLE_ARN failed: {reason}."))
        });
    }
    let so_far = if environment.is_confined {
        "No key is set, and no AWS profile is read while QUORATE_CONFINE is set."
    } else if let Some(provider) = profile::provider(environment)? {
        return Ok(provider);
    } else {
        "No key is set, and no AWS profile provides one."
    };
    let has_container_role =
        is_set(CONTAINER_PATH) || (is_set(CONTAINER_URL) && is_set(CONTAINER_TOKEN));
    let disabled = (environment.variable)("AWS_EC2_METADATA_DISABLED").unwrap_or_default();
    if !has_container_role && disabled.eq_ignore_ascii_case("true") {
        return Err(NoAccessKey(so_far.to_owned()));
    }
    role(environment, region).map_err(|reason| {
        NoAccessKey(format!("{so_far} Asking for this machine's IAM role failed: {reason}."))
    })
}

/// Returns the provider of a role's keys once it has delivered the first. It has its own limit of
/// retries, because most machines have no role, and must not wait for one as for the bucket.
fn role(environment: AwsEnvironment<'_>, region: &str) -> Result<AwsCredentialProvider, String> {
    let retry =
        RetryConfig { max_retries: RETRIES_OF_FIRST_CONTACT as usize, ..RetryConfig::default() };
    // `object_store` exposes these providers only as part of a client, which needs a bucket.
    let mut builder = AmazonS3Builder::new().with_bucket_name("unused").with_region(region);
    for (name, key) in ROLE_VARIABLES {
        if let Some(value) = (environment.variable)(name) {
            builder = builder.with_config(key, value);
        }
    }
    let client = builder.with_retry(retry).build().map_err(|error| chain(&error))?;
    let provider = client.credentials().clone();
    let worker = Worker::new("region").map_err(|error| error.to_string())?;
    let first_key = worker.wait(async move { client.credentials().get_credential().await })?;
    first_key.map_err(|error| chain(&error))?;
    Ok(provider)
}
