//! The defaults of each Kubernetes release: directories, images and kubeadm APIs.

use super::version::{KubernetesVersion, Since};
use crate::releases::RELEASES;

/// kubeadm's default etcd data directory.
pub(crate) const DATA_DIR: &str = "/var/lib/etcd";
/// kubeadm's default certificate directory. etcd's certificates are in its `etcd` subdirectory.
pub(crate) const CERTIFICATES_DIR: &str = "/etc/kubernetes/pki";

/// The release that added kubeadm's v1beta4 API, with `extraEnvs` and `extraArgs` as a list.
pub(crate) const V1BETA4: Since = Since::minor(31);

impl KubernetesVersion {
    /// The tag of the etcd image that kubeadm deploys by default, or the last known one.
    pub(crate) fn default_etcd_tag(self) -> &'static str {
        let tags = RELEASES.kubernetes.range(..=self.minor()).flat_map(|(minor, tags)| {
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
    use super::super::version::OLDEST_MINOR;
    use super::*;

    fn at(text: &str) -> KubernetesVersion {
        text.parse().unwrap()
    }

    #[test]
    fn every_supported_minor_has_a_tag() {
        for (expected, (minor, tags)) in (OLDEST_MINOR..).zip(&RELEASES.kubernetes) {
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
            ("1.38.0", "3.7.0-0"),
        ] {
            assert_eq!(at(version).default_etcd_tag(), tag, "{version}");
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
