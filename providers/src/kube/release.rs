//! The defaults of each Kubernetes release: directories, images and kubeadm APIs.

use super::version::{KubernetesVersion, Since};
use crate::releases::RELEASES;

/// kubeadm's default etcd data directory.
pub(crate) const DATA_DIR: &str = "/var/lib/etcd";
/// kubeadm's default certificate directory. etcd's certificates are in its `etcd` subdirectory.
pub(crate) const CERTIFICATES_DIR: &str = "/etc/kubernetes/pki";

/// The releases in which kubeadm's default image repository is registry.k8s.io: 1.25, and the
/// backports made before k8s.gcr.io was frozen.
const COMMUNITY_REGISTRY: Since = Since::minor(25).backported(&[(22, 17), (23, 15), (24, 9)]);
/// The release that added kubeadm's v1beta4 API, with `extraEnvs` and `extraArgs` as a list.
pub(crate) const V1BETA4: Since = Since::minor(31);

impl KubernetesVersion {
    /// The tag of the etcd image that kubeadm deploys by default, or the last known one.
    pub(crate) fn default_etcd_tag(self) -> &'static str {
        let tags = RELEASES.kubernetes.range(..=self.minor()).flat_map(|(minor, tags)| {
            tags.iter()
                .filter(move |(patch, _)| *minor < self.minor() || self.reaches_patch(**patch))
        });
        tags.last().map_or("", |(_, tag)| tag)
    }

    /// The repository that kubeadm pulls from by default.
    pub(crate) fn default_image_repository(self) -> &'static str {
        if self.has(&COMMUNITY_REGISTRY) { "registry.k8s.io" } else { "k8s.gcr.io" }
    }

    /// The newest configuration API that this kubeadm reads (PRs 101129 and 114540).
    pub(crate) fn kubeadm_api(self) -> &'static str {
        match self.minor() {
            ..=21 => "kubeadm.k8s.io/v1beta2",
            _ if !self.has(&V1BETA4) => "kubeadm.k8s.io/v1beta3",
            _ => "kubeadm.k8s.io/v1beta4",
        }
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
            ("1.20.2", "3.4.13-0"),
            ("1.24.9", "3.5.3-0"),
            ("1.24.10", "3.5.6-0"),
            ("1.25.4", "3.5.4-0"),
            ("1.25.5", "3.5.6-0"),
            ("1.25.16", "3.5.9-0"),
            ("1.27.15", "3.5.7-0"),
            ("1.27.16", "3.5.12-0"),
            ("1.28.6", "3.5.10-0"),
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
    fn default_registry_depends_on_the_version() {
        for (version, repository) in [
            ("1.20.2", "k8s.gcr.io"),
            ("1.24.8", "k8s.gcr.io"),
            ("1.24.9", "registry.k8s.io"),
            ("1.25.0", "registry.k8s.io"),
            ("1.34", "registry.k8s.io"),
        ] {
            assert_eq!(at(version).default_image_repository(), repository, "{version}");
        }
    }

    #[test]
    fn the_newest_api_is_chosen() {
        for (version, api) in [
            ("1.20.2", "kubeadm.k8s.io/v1beta2"),
            ("1.21.14", "kubeadm.k8s.io/v1beta2"),
            ("1.22.0", "kubeadm.k8s.io/v1beta3"),
            ("1.30", "kubeadm.k8s.io/v1beta3"),
            ("1.31.0", "kubeadm.k8s.io/v1beta4"),
            ("1.37", "kubeadm.k8s.io/v1beta4"),
        ] {
            assert_eq!(at(version).kubeadm_api(), api, "{version}");
        }
    }
}
