//! State backends: a local file, HTTP (as served by GitLab and others), and S3-compatible stores.

mod aws_environment;
mod backend_settings;
#[cfg(feature = "remote-state")]
mod http;
#[cfg(feature = "remote-state")]
mod limits;
#[cfg(feature = "remote-state")]
mod object;
#[cfg(feature = "remote-state")]
mod s3;
#[cfg(feature = "remote-state")]
mod worker;

use std::path::PathBuf;
use std::sync::Arc;

use quorate_engine::state::{Backend, FileStore};

#[cfg(not(feature = "remote-state"))]
pub use aws_environment::AccessKey;
pub use aws_environment::{AwsEnvironment, NoAccessKey};
pub use backend_settings::{Kind, SettingError, Settings};
#[cfg(feature = "remote-state")]
pub use s3::{AccessKey, Connector, region_of};

/// Opens the backend that `settings` describe. A remote backend keeps changes in the local file
/// `journal` until they are uploaded.
///
/// # Errors
/// Fails if a setting is missing or invalid, if a bucket has no credentials, or if this build lacks
/// the backend.
pub fn open(
    settings: &Settings,
    journal: PathBuf,
    environment: AwsEnvironment<'_>,
) -> Result<Arc<dyn Backend>, SettingError> {
    Ok(match settings.kind() {
        Kind::Local => {
            Arc::new(FileStore::new(settings.text("path").unwrap_or(backend_settings::STATE)))
        }
        #[cfg(feature = "remote-state")]
        Kind::Http => Arc::new(http::HttpBackend::new(settings, journal)?),
        #[cfg(feature = "remote-state")]
        Kind::S3 => Arc::new(object::ObjectBackend::new(settings, journal, environment)?),
        #[cfg(not(feature = "remote-state"))]
        Kind::Http | Kind::S3 => {
            drop((journal, environment));
            return Err(SettingError::NotBuilt);
        }
    })
}
