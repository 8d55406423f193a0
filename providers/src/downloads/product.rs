//! What differs between the releases of etcd and of Kubernetes.

use std::fmt;

use crate::downloads::{DEFAULT_KUBERNETES_VERSION, DEFAULT_VERSION};
use crate::etcd::spec::version::{EtcdRelease, EtcdVersion};
use crate::kube_formats::version::KubernetesVersion;
use crate::kubeadm::commands::binaries::Binary;

/// A project whose releases Quorate installs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Product {
    /// Publishes one archive for each architecture, and one list of their checksums.
    Etcd,
    /// Publishes each binary by itself, beside a file with its checksum.
    Kubernetes,
}

impl Product {
    /// Every product.
    pub const ALL: [Product; 2] = [Product::Etcd, Product::Kubernetes];

    /// Returns the base URL of the official releases.
    pub fn upstream(self) -> &'static str {
        match self {
            Product::Etcd => "https://github.com/etcd-io/etcd/releases/download",
            Product::Kubernetes => "https://dl.k8s.io/release",
        }
    }

    /// Returns the name of the module input that sets a mirror, which is also that of its grant.
    pub fn mirror_input(self) -> &'static str {
        match self {
            Product::Etcd => "etcd_mirror",
            Product::Kubernetes => "kubernetes_mirror",
        }
    }

    /// Returns the type of the data source.
    pub(super) fn kind(self) -> &'static str {
        match self {
            Product::Etcd => "etcd_release",
            Product::Kubernetes => "kubernetes_release",
        }
    }

    /// Returns the product whose data source has this type.
    pub(super) fn of_kind(kind: &str) -> Option<Product> {
        Product::ALL.into_iter().find(|product| product.kind() == kind)
    }

    /// Returns the name as it appears in files and inputs.
    pub(super) fn lowercase(self) -> String {
        self.to_string().to_lowercase()
    }

    /// Says why a text does not select exactly one supported release, if it does not.
    pub(super) fn objection_to_version(self, text: &str) -> Option<String> {
        match self {
            Product::Etcd if is_etcd_release(text) => None,
            Product::Etcd => Some(format!(
                "`{text}` is not an etcd release since 3.4, such as {DEFAULT_VERSION}"
            )),
            Product::Kubernetes if is_kubernetes_release(text) => None,
            Product::Kubernetes => Some(format!(
                "`{text}` is not a Kubernetes release since {}, such as \
                 {DEFAULT_KUBERNETES_VERSION}",
                KubernetesVersion::OLDEST
            )),
        }
    }
}

fn is_etcd_release(text: &str) -> bool {
    let release = text.parse::<EtcdVersion>().map(|version| version.release());
    release.is_ok_and(|release| release.to_string() == text && release >= EtcdRelease::v3(4, 0))
}

fn is_kubernetes_release(text: &str) -> bool {
    let release = text.parse::<KubernetesVersion>();
    release.is_ok_and(|release| release.to_string() == text && release.patch().is_some())
}

impl fmt::Display for Product {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Product::Etcd => "etcd",
            Product::Kubernetes => "Kubernetes",
        })
    }
}

/// A release for one architecture.
#[derive(Clone)]
pub(super) struct Release {
    pub product: Product,
    pub version: String,
    pub arch: String,
    pub mirror: Option<String>,
}

/// A file in which a release is published.
#[derive(Clone, Copy)]
pub(super) enum Artifact {
    /// An archive of all binaries.
    Archive,
    /// The binary with this name.
    Binary(&'static str),
}

impl Release {
    /// Returns the start of the [`Release::name`], which all architectures share.
    pub fn prefix(&self) -> String {
        format!("{}-v{}-linux-", self.product.lowercase(), self.version)
    }

    /// Returns a name such as `etcd-v3.6.17-linux-amd64`, which is also an archive's directory.
    pub fn name(&self) -> String {
        self.prefix() + &self.arch
    }

    /// Returns the directory of the extracted binaries. It is relative, so that the state is the
    /// same for all operators.
    pub fn directory(&self) -> String {
        format!(".quorate/{}", self.name())
    }

    /// Returns the names of the binaries. `etcdutl` was added in etcd 3.5.
    pub fn binaries(&self) -> Vec<&'static str> {
        match self.product {
            Product::Etcd if self.version.starts_with("3.4.") => vec!["etcd", "etcdctl"],
            Product::Etcd => vec!["etcd", "etcdctl", "etcdutl"],
            Product::Kubernetes => Binary::ALL.map(Binary::name).into(),
        }
    }

    /// Returns the files to download.
    pub fn artifacts(&self) -> Vec<Artifact> {
        match self.product {
            Product::Etcd => vec![Artifact::Archive],
            Product::Kubernetes => self.binaries().into_iter().map(Artifact::Binary).collect(),
        }
    }

    /// Returns the name of a file in the lock file and in the cache.
    pub fn entry(&self, artifact: Artifact) -> String {
        match artifact {
            Artifact::Archive => format!("{}.tar.gz", self.name()),
            Artifact::Binary(binary) => format!("{}/{binary}", self.name()),
        }
    }

    /// Returns the URL or path of a file.
    pub fn location(&self, artifact: Artifact) -> String {
        match artifact {
            Artifact::Archive => format!("{}/{}", self.base(), self.entry(artifact)),
            Artifact::Binary(binary) => format!("{}/bin/linux/{}/{binary}", self.base(), self.arch),
        }
    }

    /// Returns the URL or path at which the checksum of a file is published.
    pub fn checksum_location(&self, artifact: Artifact) -> String {
        match artifact {
            Artifact::Archive => format!("{}/SHA256SUMS", self.base()),
            Artifact::Binary(_) => format!("{}.sha256", self.location(artifact)),
        }
    }

    fn base(&self) -> String {
        let source = self.mirror.as_deref().unwrap_or(self.product.upstream());
        format!("{}/v{}", source.trim_end_matches('/'), self.version)
    }
}
