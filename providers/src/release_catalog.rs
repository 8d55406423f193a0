//! Reads `releases.yaml`: support status, upgrade rules, advisories and kubeadm's images.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;

/// The embedded `releases.yaml`, which cites the source of each value.
pub static RELEASES: LazyLock<Releases> =
    LazyLock::new(|| serde_saphyr::from_str(include_str!("releases.yaml")).unwrap_or_default());

/// What Quorate knows about the releases of etcd and Kubernetes.
#[derive(Default, Deserialize)]
pub struct Releases {
    /// When the file was last compared with its sources, in Unix seconds.
    pub updated: i64,
    /// The minor versions of etcd.
    pub etcd: Vec<Minor>,
    /// The advisories of the supported minor versions.
    pub advisories: Vec<Advisory>,
    /// kubeadm's default etcd image tag, by Kubernetes minor version and first patch.
    pub kubernetes: BTreeMap<u32, BTreeMap<u32, String>>,
    /// The image tag for a later Kubernetes, whose default is unknown.
    pub later_kubernetes: String,
    /// The last day of support as `YYYY-MM-DD`, by Kubernetes minor version.
    pub kubernetes_support: BTreeMap<u32, String>,
    /// The oldest external etcd that kubeadm accepts, by minor version and first patch.
    pub external_etcd: BTreeMap<u32, BTreeMap<u32, String>>,
}

/// A minor version of etcd.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Minor {
    /// Its newest patch release.
    pub newest: String,
    /// True if it still gets fixes.
    pub is_supported: bool,
    /// The patch below which an upgrade to the next minor version is refused.
    pub upgrade_requires: u32,
    /// The patch below which that upgrade gets a warning.
    pub upgrade_recommends: u32,
}

/// A known corruption of data, or a bypass of authorization.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Advisory {
    /// What goes wrong.
    pub summary: String,
    /// Where it is published.
    pub source: String,
    /// The first release with the fix, in each affected minor version.
    pub fixed: Vec<String>,
    /// True if an affected release is refused, and not only warned about.
    pub is_refused: bool,
}
