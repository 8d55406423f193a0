//! Reads `releases.yaml`: support status, upgrade rules, advisories and kubeadm's images.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;

pub(crate) static RELEASES: LazyLock<Releases> =
    LazyLock::new(|| serde_saphyr::from_str(include_str!("releases.yaml")).unwrap_or_default());

#[derive(Default, Deserialize)]
pub(crate) struct Releases {
    pub updated: i64,
    pub etcd: Vec<Minor>,
    pub advisories: Vec<Advisory>,
    pub kubernetes: BTreeMap<u32, BTreeMap<u32, String>>,
    pub later_kubernetes: String,
    pub external_etcd: BTreeMap<u32, BTreeMap<u32, String>>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Minor {
    pub newest: String,
    pub is_supported: bool,
    pub upgrade_requires: u32,
    pub upgrade_recommends: u32,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Advisory {
    pub summary: String,
    pub source: String,
    pub fixed: Vec<String>,
    pub is_refused: bool,
}
