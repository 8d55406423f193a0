//! Refuses a bucket for snapshots that is in another region of AWS than its settings say.
//!
//! The hosts' uploads follow AWS to the right region, but Quorate's client does not. So the mistake
//! would otherwise show only during a restore.

use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::Plan;
use quorate_operations::backup::bucket::Bucket;

use crate::process::environment::Environment;
use crate::trust;

/// Checks the buckets that a plan adds or changes. Returns a warning for each that it cannot check.
pub async fn check(environment: &Environment, plan: &Plan) -> Result<Vec<Diagnostic>, Diagnostic> {
    let mut warnings = Vec::new();
    for object in &plan.objects {
        let Some(bucket) = object.change.after().and_then(Bucket::of) else { continue };
        let recorded = object.change.before().and_then(Bucket::of);
        if recorded.is_some_and(|recorded| recorded.address() == bucket.address()) {
            continue;
        }
        // A confined configuration may contact only the buckets that are granted.
        if trust::check(environment, "bucket", [&*bucket.address()]).is_err() {
            continue;
        }
        match bucket.region_on_aws().await {
            Ok(Some(region)) if region != bucket.region() => {
                return Err(wrong_region(&bucket, &region));
            }
            Ok(_) => {}
            Err(reason) => warnings.push(unknown_region(&bucket, &reason)),
        }
    }
    Ok(warnings)
}

fn wrong_region(bucket: &Bucket, region: &str) -> Diagnostic {
    let detail = format!(
        "{} is in the region {region:?}, but Quorate would look for it in {:?}, so its snapshots \
         could not be restored. Nothing was changed.",
        bucket.url(),
        bucket.region()
    );
    let help = format!("Set `region = {region:?}` in `snapshots.s3`.");
    Diagnostic::error("Bucket is in another region", detail).help(help)
}

fn unknown_region(bucket: &Bucket, reason: &str) -> Diagnostic {
    let detail = format!("Asking AWS for the region of {} failed: {reason}.", bucket.url());
    let help = format!(
        "A restore must reach the bucket from this machine, in the region {:?}. If the bucket is in \
         another, set `region` in `snapshots.s3`.",
        bucket.region()
    );
    Diagnostic::warning("Cannot check the region of the bucket", detail).help(help)
}
