//! What an S3 client may take from the operator's machine.

/// The environment of the process, as far as an S3 client reads it.
#[derive(Clone, Copy)]
pub struct AwsEnvironment<'a> {
    /// Returns an environment variable, if it is set and not empty.
    pub variable: &'a dyn Fn(&str) -> Option<String>,
    /// True if the configuration is untrusted. Such a run reads no profile, because it must open no
    /// file outside its repository, and a profile can start a program.
    pub is_confined: bool,
}

/// The reason why no source has an access key, as sentences.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NoAccessKey(pub String);

/// Stands in for the access key in a binary that has no S3 client.
#[cfg(not(feature = "remote-state"))]
#[derive(Debug)]
pub struct AccessKey;

#[cfg(not(feature = "remote-state"))]
impl AccessKey {
    /// Always fails.
    ///
    /// # Errors
    /// This binary has no S3 client.
    pub fn find(_: AwsEnvironment<'_>, _: &str, _: &str) -> Result<AccessKey, NoAccessKey> {
        let reason = "This binary has no S3 client. Rebuild it with the default features.";
        Err(NoAccessKey(reason.to_owned()))
    }
}
