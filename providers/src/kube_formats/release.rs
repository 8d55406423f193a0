//! The defaults of each Kubernetes release: directories, images and kubeadm APIs.

use std::collections::BTreeMap;

use crate::kube_formats::version::{KubernetesVersion, Since};
use crate::release_catalog::RELEASES;

/// kubeadm's default etcd data directory.
pub const DATA_DIR: &str = "/var/lib/etcd";
/// kubeadm's default certificate directory. etcd's certificates are in its `etcd` subdirectory.
pub const CERTIFICATES_DIR: &str = "/etc/kubernetes/pki";

/// The release that added kubeadm's v1beta4 API, with `extraEnvs` and `extraArgs` as a list.
pub const V1BETA4: Since = Since::minor(31);

impl KubernetesVersion {
    /// The tag of the etcd image that kubeadm deploys by default. A kubeadm that is newer than the
    /// table gets the newest known etcd, because the last entry may have advisories.
    pub fn default_etcd_tag(self) -> &'static str {
        if RELEASES.kubernetes.keys().all(|minor| *minor < self.minor()) {
            return &RELEASES.later_kubernetes;
        }
        self.entry_in(&RELEASES.kubernetes)
    }

    /// The oldest external etcd that this kubeadm is known to accept.
    pub fn oldest_external_etcd(self) -> &'static str {
        self.entry_in(&RELEASES.external_etcd)
    }

    /// Returns the last entry at or before this version, in a table by minor and first patch.
    fn entry_in(self, table: &BTreeMap<u32, BTreeMap<u32, String>>) -> &str {
        let tags = table.range(..=self.minor()).flat_map(|(minor, tags)| {
            let last = if *minor == self.minor() { self.patch() } else { None };
            tags.iter().filter(move |(patch, _)| last.is_none_or(|last| **patch <= last))
        });
        tags.last().map_or("", |(_, tag)| tag)
    }

    /// The newest configuration API that this kubeadm reads.
    pub(crate) fn kubeadm_api(self) -> &'static str {
        if self.has(&V1BETA4) { "kubeadm.k8s.io/v1beta4" } else { "kubeadm.k8s.io/v1beta3" }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kube_formats::version::OLDEST_MINOR;

    fn at(text: &str) -> KubernetesVersion {
        text.parse().unwrap()
    }

    #[test]
    fn every_supported_minor_has_a_tag() {
        for (expected, (minor, tags)) in (OLDEST_MINOR..).zip(&RELEASES.kubernetes) {
            assert!(RELEASES.kubernetes_support.contains_key(minor), "{minor}");
            assert!(*minor == expected && tags.contains_key(&0), "{minor}");
        }
    }

    #[test]
    fn default_tag_depends_on_the_patch() {
        for (version, tag) in [
            ("1.29.0", "3.5.10-0"),
            ("1.29.4", "3.5.12-0"),
            ("1.29", "3.5.16-0"),
            ("1.34.1", "3.6.4-0"),
            ("1.34", "3.6.5-0"),
            ("1.37.1", "3.7.0-0"),
            ("1.38.0", "3.7.4-0"),
        ] {
            assert_eq!(at(version).default_etcd_tag(), tag, "{version}");
        }
    }

    #[test]
    fn oldest_external_etcd_holds_until_a_later_entry() {
        for (version, etcd) in [("1.30.2", "3.4.13"), ("1.33.4", "3.5.11"), ("1.35.0", "3.5.24")] {
            assert_eq!(at(version).oldest_external_etcd(), etcd, "{version}");
        }
    }

    #[test]
    fn the_newest_api_is_chosen() {
        for (version, api) in [
            ("1.30", "kubeadm.k8s.io/v1beta3"),
            ("1.31.0", "kubeadm.k8s.io/v1beta4"),
            ("1.37", "kubeadm.k8s.io/v1beta4"),
        ] {
            assert_eq!(at(version).kubeadm_api(), api, "{version}");
        }
    }
}
