//! Which keys the current values in etcd use. Only etcd knows: an API server reports nothing that
//! outlasts its process.

use std::collections::BTreeSet;

use quorate_engine::world::{Reply, WorldError};
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::installed::InstalledFile;
use crate::etcd_api::Credentials;
use crate::etcd_api::client::Session;
use crate::kube_formats::container::Container;
use crate::kubeadm::api::request::NodeRequest;
use crate::kubeadm::spec::encryption_config::cipher;
use crate::kubeadm::spec::encryption_config::layout::{EncryptionKey, is_wildcard};

/// The resources that are not stored under their own name.
/// (kubernetes, pkg/kubeapiserver/default_storage_factory_builder.go)
const STORED_AS: [(&str, &str); 5] = [
    ("endpoints", "services/endpoints"),
    ("ingresses", "ingress"),
    ("nodes", "minions"),
    ("replicationcontrollers", "controllers"),
    ("services", "services/specs"),
];

/// A key that at least one value of a resource uses. It has a fingerprint only if the node that
/// has read etcd has that key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct UsedKey {
    pub resource: String,
    pub key: EncryptionKey,
}

/// The keys in use, or why they are not known.
pub(crate) type StoredKeyUsage = Result<Vec<UsedKey>, String>;

/// Asks for the keys with which these resources are stored in etcd.
#[derive(Serialize, Deserialize)]
pub(crate) struct UsageRequest(pub BTreeSet<String>);

impl NodeRequest for UsageRequest {
    const NAME: &str = "KeyUsage";
}

impl UsageRequest {
    pub async fn answer(&self, caller: &Caller) -> Result<Reply, WorldError> {
        read_usage(caller, &self.0).await
    }
}

/// Reads all values of the `resources`, with the endpoints and the certificate of the host's API
/// server. The reply is a [`StoredKeyUsage`].
async fn read_usage(caller: &Caller, resources: &BTreeSet<String>) -> Result<Reply, WorldError> {
    let usage = match InstalledFile::read(caller).await? {
        Some(file) => scan(caller, &file, resources).await,
        None => Err("the node has no API server".to_owned()),
    };
    Ok(Reply::Message(json!(usage).to_string().as_bytes().into()))
}

/// Decodes the reply of a [`UsageRequest`].
pub(crate) fn decode(reply: &Reply) -> StoredKeyUsage {
    let Reply::Message(bytes) = reply else { return Err("the query failed".to_owned()) };
    serde_json::from_slice(bytes).map_err(|error| error.to_string())?
}

async fn scan(
    caller: &Caller,
    file: &InstalledFile,
    resources: &BTreeSet<String>,
) -> StoredKeyUsage {
    let server = &file.api_server;
    let credentials = credentials_of(server).ok_or("the API server has no etcd certificate")?;
    let session = Session { caller, credentials: &credentials };
    let root = server.flag("etcd-prefix").unwrap_or_else(|| "/registry".to_owned());
    let keyring = file.keyring();
    let mut used = Vec::new();
    for resource in resources {
        let mut record = |value: &[u8]| {
            let found =
                UsedKey { resource: resource.clone(), key: cipher::key_of(value, &keyring) };
            if !used.contains(&found) {
                used.push(found);
            }
        };
        for endpoints in clusters_of(server) {
            for prefix in prefixes(&root, resource) {
                session.each_value(&endpoints, &prefix, &mut record).await?;
            }
        }
    }
    Ok(used)
}

fn credentials_of(server: &Container) -> Option<Credentials> {
    let path = |flag: &str| server.on_host(&server.flag(flag)?);
    Some(Credentials {
        ca_file: path("etcd-cafile")?,
        cert_file: path("etcd-certfile")?,
        key_file: path("etcd-keyfile")?,
        has_untrusted_ca: true,
    })
}

/// Returns the endpoints of each etcd cluster. An override is `GROUP/RESOURCE#URL;URL`.
fn clusters_of(server: &Container) -> Vec<Vec<String>> {
    let split = |urls: &str, separator: char| urls.split(separator).map(str::to_owned).collect();
    let mut clusters = vec![split(&server.flag("etcd-servers").unwrap_or_default(), ',')];
    for entry in server.flag("etcd-servers-overrides").unwrap_or_default().split(',') {
        clusters.extend(entry.split_once('#').map(|(_, urls)| split(urls, ';')));
    }
    clusters
}

/// Returns prefixes that cover all values of a resource. Only a custom resource has its group in
/// its path, so a wildcard needs all values, and finds more keys in use than it covers.
fn prefixes(root: &str, resource: &str) -> Vec<String> {
    let root = format!("/{}/", root.trim_matches('/')).replace("//", "/");
    if is_wildcard(resource) {
        return vec![root];
    }
    let (plural, group) = resource.split_once('.').unwrap_or((resource, ""));
    let renamed = STORED_AS.into_iter().find(|(name, _)| *name == plural);
    let mut prefixes = vec![format!("{root}{}/", renamed.map_or(plural, |(_, path)| path))];
    if !group.is_empty() {
        prefixes.push(format!("{root}{group}/{plural}/"));
    }
    prefixes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes_cover_built_in_and_custom_resources() {
        for (root, resource, expected) in [
            ("/registry", "secrets", "/registry/secrets/"),
            ("own/", "nodes", "/own/minions/"),
            ("/", "pandas.example.org", "/pandas/ /example.org/pandas/"),
            ("/registry", "*.apps", "/registry/"),
        ] {
            assert_eq!(prefixes(root, resource).join(" "), expected);
        }
    }
}
