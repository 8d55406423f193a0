//! Finds the operator's credentials for a bucket of snapshots.

use quorate_engine::diag::Diagnostic;
use quorate_operations::backup::bucket::{AccessKey, Bucket};
use quorate_providers::backend::AwsEnvironment;

use crate::process::environment::Environment;

/// Finds the key as the S3 backend does. The `AWS_*` variables may belong to that backend, so the
/// `QUORATE_SNAPSHOT_*` variables take precedence.
///
/// The hosts' credentials in the state are not used. The operator's can be read-only, and still
/// work after those are revoked. `status` needs none: it reads the time of the last upload from the
/// hosts.
pub fn access_key(environment: &Environment, bucket: &Bucket) -> Result<AccessKey, Diagnostic> {
    let variable = |name: &str| environment.get(name)?.into_string().ok();
    let has_own_key = variable("QUORATE_SNAPSHOT_ACCESS_KEY_ID").is_some()
        || variable("QUORATE_SNAPSHOT_SECRET_ACCESS_KEY").is_some();
    let prefix = if has_own_key { "QUORATE_SNAPSHOT" } else { "AWS" };
    let is_confined = environment.confinement().is_some();
    let aws = AwsEnvironment { variable: &variable, is_confined };
    AccessKey::find(aws, prefix, bucket.region()).map_err(|reason| {
        let detail = format!("Reading {} requires an access key. {reason}", bucket.url());
        let help = "Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or \
                    QUORATE_SNAPSHOT_ACCESS_KEY_ID and QUORATE_SNAPSHOT_SECRET_ACCESS_KEY, or select \
                    a profile with AWS_PROFILE.";
        Diagnostic::error("No credentials for the bucket", detail).help(help)
    })
}
