//! What an uploaded snapshot says about itself. Anyone who can write to the bucket chooses an
//! object's name, but cannot change this inside a ciphertext. They can forge a whole object.

use quorate_providers::etcd_api::DataHash;
use serde::{Deserialize, Serialize};

use super::bucket::Bucket;
use super::snapshot_file::OpenSnapshot;
use super::source::{CatalogEntry, Storage, Upload};

/// The comment in the gzip header of an [archive](super::archive).
#[derive(Debug, Serialize, Deserialize)]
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
    /// Describes a backup on the operator's computer. Its `name` is no URL, so it would not pass
    /// for an upload if it were put into a bucket.
    pub(super) fn of_local_backup(
        name: &str,
        cluster_id: &str,
        snapshot: &OpenSnapshot,
        hashkv: Option<DataHash>,
    ) -> Manifest {
        Manifest {
            endpoint: None,
            url: name.to_owned(),
            cluster_id: cluster_id.to_owned(),
            revision: snapshot.revision,
            sha256: snapshot.sha256.clone(),
            hashkv,
        }
    }

    /// Shows both locations, unless the object is where it was uploaded. `former` is the bucket in
    /// the state, if the operator has configured another. Its objects may have been copied to the
    /// new server, and are still this cluster's.
    pub fn displacement(&self, entry: &CatalogEntry, former: Option<&Bucket>) -> Option<String> {
        let Storage::Bucket(Upload { endpoint, cluster_id }) = &entry.storage else { return None };
        let is_from_former_server = former.is_some_and(|former| {
            former.endpoint() == self.endpoint.as_deref() && self.url.starts_with(&former.url())
        });
        let endpoint = if is_from_former_server { &self.endpoint } else { endpoint };
        let found = (endpoint, entry.source.object_url()?, cluster_id, entry.revision?);
        let bound = (&self.endpoint, &*self.url, &self.cluster_id, self.revision);
        let [here, there] = [found, bound].map(|(endpoint, url, cluster_id, revision)| {
            let endpoint = endpoint.as_deref().unwrap_or("AWS");
            format!("{url} at {endpoint} (cluster {cluster_id}, revision {revision})")
        });
        (found != bound).then(|| format!("{here} was uploaded as {there}."))
    }
}
