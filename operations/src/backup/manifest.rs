//! What an uploaded snapshot says about itself. Anyone who can write to the bucket chooses an
//! object's name, but cannot change this inside a ciphertext. They can forge a whole object.

use quorate_providers::etcd_api::DataHash;
use serde::Deserialize;

use super::source::{CatalogEntry, Upload};

/// The comment in an object's gzip header, which `modules/etcd-snapshots/s3.hcl` writes.
#[derive(Debug, Deserialize)]
pub struct Manifest {
    endpoint: Option<String>,
    url: String,
    cluster_id: String,
    revision: u64,
    /// The SHA-256 of the snapshot file, in hex.
    pub sha256: String,
    /// The hash that a majority of the voters reported just before the snapshot, if any did.
    pub hashkv: Option<DataHash>,
}

impl Manifest {
    /// Shows both locations, unless the object is where it was uploaded.
    pub fn displacement(&self, entry: &CatalogEntry) -> Option<String> {
        let Upload { endpoint, cluster_id } = entry.upload.as_ref()?;
        let found = (endpoint, entry.source.object_url()?, cluster_id, entry.revision?);
        let bound = (&self.endpoint, &*self.url, &self.cluster_id, self.revision);
        let [here, there] = [found, bound].map(|(endpoint, url, cluster_id, revision)| {
            let endpoint = endpoint.as_deref().unwrap_or("AWS");
            format!("{url} at {endpoint} (cluster {cluster_id}, revision {revision})")
        });
        (found != bound).then(|| format!("{here} was uploaded as {there}."))
    }
}
