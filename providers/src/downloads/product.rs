//! What differs between the releases of the projects that Quorate installs.

use std::fmt;

use crate::downloads::DEFAULT_VERSION;
use crate::etcd::spec::version::{EtcdRelease, EtcdVersion};
use crate::host::runtime::{CONTAINERD_BINARIES, PLUGINS};
use crate::kube_formats::version::KubernetesVersion;
use crate::kubeadm::commands::binaries::Binary;
use crate::release_catalog::DEFAULT_KUBERNETES_VERSION;

/// A project whose releases Quorate installs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Product {
    /// Publishes one archive for each architecture, and one list of their checksums.
    Etcd,
    /// Publishes each binary by itself, beside a file with its checksum.
    Kubernetes,
    /// Publishes archives, each beside a file with its checksum. The static one needs no particular
    /// C library. (containerd: `static-release` in the Makefile)
    Containerd,
    /// Publishes one binary for each architecture, and one signed list of their checksums. (runc:
    /// `script/release_build.sh` and `script/release_sign.sh`)
    Runc,
    /// Publishes one archive for each architecture, beside a file with its checksum. (plugins:
    /// `.github/workflows/release.yaml`)
    CniPlugins,
}

impl Product {
    /// Every product, in the order of its declaration.
    pub const ALL: [Product; 5] = [
        Product::Etcd,
        Product::Kubernetes,
        Product::Containerd,
        Product::Runc,
        Product::CniPlugins,
    ];
    /// The parts of the container runtime.
    pub const RUNTIME: [Product; 3] = [Product::Containerd, Product::Runc, Product::CniPlugins];

    /// Returns the version that `quorate init` pins. containerd's is a long-term release.
    pub fn default_version(self) -> &'static str {
        match self {
            Product::Etcd => DEFAULT_VERSION,
            Product::Kubernetes => DEFAULT_KUBERNETES_VERSION,
            Product::Containerd => "2.3.8",
            Product::Runc => "1.6.1",
            Product::CniPlugins => "1.10.0",
        }
    }

    /// Returns the name of the module input that sets the version.
    pub fn version_input(self) -> String {
        format!("{}_version", self.lowercase().replace('-', "_"))
    }

    /// Returns the page of the documentation on its releases.
    pub(super) fn documentation(self) -> &'static str {
        match self {
            Product::Etcd => "docs/software.md#install-etcd",
            Product::Kubernetes => "docs/software.md#install-kubernetes",
            Product::Containerd | Product::Runc | Product::CniPlugins => {
                "docs/software.md#install-the-container-runtime"
            }
        }
    }

    /// Returns the base URL of the official releases.
    pub fn upstream(self) -> &'static str {
        match self {
            Product::Etcd => "https://github.com/etcd-io/etcd/releases/download",
            Product::Kubernetes => "https://dl.k8s.io/release",
            Product::Containerd | Product::Runc | Product::CniPlugins => "https://github.com",
        }
    }

    /// Returns the name of the module input that sets a mirror, which is also that of its grant.
    pub fn mirror_input(self) -> &'static str {
        match self {
            Product::Etcd => "etcd_mirror",
            Product::Kubernetes => "kubernetes_mirror",
            Product::Containerd | Product::Runc | Product::CniPlugins => "runtime_mirror",
        }
    }

    /// Returns the type of the data source.
    pub(super) fn kind(self) -> &'static str {
        match self {
            Product::Etcd => "etcd_release",
            Product::Kubernetes => "kubernetes_release",
            Product::Containerd => "containerd_release",
            Product::Runc => "runc_release",
            Product::CniPlugins => "cni_plugins_release",
        }
    }

    /// Returns the product whose data source has this type.
    pub(super) fn of_kind(kind: &str) -> Option<Product> {
        Product::ALL.into_iter().find(|product| product.kind() == kind)
    }

    /// Returns the name as it appears in files and inputs.
    pub(super) fn lowercase(self) -> String {
        self.to_string().to_lowercase().replace(' ', "-")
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
            // Quorate's configuration has the format of containerd 2.
            Product::Containerd => self.objection_unless_since([2, 0], text),
            Product::Runc => self.objection_unless_since([1, 1], text),
            Product::CniPlugins => self.objection_unless_since([1, 3], text),
        }
    }

    fn objection_unless_since(self, oldest: [u32; 2], text: &str) -> Option<String> {
        let numbers: Vec<u32> = text.split('.').map_while(|part| part.parse().ok()).collect();
        if let [major, minor, patch] = numbers[..]
            && format!("{major}.{minor}.{patch}") == text
            && [major, minor] >= oldest
        {
            return None;
        }
        let ([major, minor], example) = (oldest, self.default_version());
        Some(format!(
            "`{text}` is not a release of {self} since {major}.{minor}, such as {example}"
        ))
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
            Product::Containerd => "containerd",
            Product::Runc => "runc",
            Product::CniPlugins => "CNI plugins",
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
            Product::Containerd => CONTAINERD_BINARIES.into(),
            Product::Runc => vec!["runc"],
            Product::CniPlugins => PLUGINS.into(),
        }
    }

    /// Returns the files to download.
    pub fn artifacts(&self) -> Vec<Artifact> {
        match self.product {
            Product::Etcd | Product::Containerd | Product::CniPlugins => vec![Artifact::Archive],
            Product::Kubernetes | Product::Runc => {
                self.binaries().into_iter().map(Artifact::Binary).collect()
            }
        }
    }

    /// Returns the name of a file in the lock file and in the cache.
    pub fn entry(&self, artifact: Artifact) -> String {
        match artifact {
            Artifact::Archive => format!("{}.tar.gz", self.name()),
            Artifact::Binary(binary) => format!("{}/{binary}", self.name()),
        }
    }

    /// Returns the path of a binary in the archive.
    pub fn path_in_archive(&self, binary: &str) -> String {
        match self.product {
            Product::Containerd => format!("bin/{binary}"),
            Product::CniPlugins => format!("./{binary}"),
            _ => format!("{}/{binary}", self.name()),
        }
    }

    /// Returns the path of a file among the downloads of its version.
    pub fn published_name(&self, artifact: Artifact) -> String {
        let Release { version, arch, .. } = self;
        match (self.product, artifact) {
            (Product::Containerd, _) => format!("containerd-static-{version}-linux-{arch}.tar.gz"),
            (Product::Runc, _) => format!("runc.{arch}"),
            (Product::CniPlugins, _) => format!("cni-plugins-linux-{arch}-v{version}.tgz"),
            (_, Artifact::Archive) => self.entry(artifact),
            (_, Artifact::Binary(binary)) => format!("bin/linux/{arch}/{binary}"),
        }
    }

    /// Returns the URL or path of a file.
    pub fn location(&self, artifact: Artifact) -> String {
        format!("{}/{}", self.base(), self.published_name(artifact))
    }

    /// Returns the URL or path at which the checksum of a file is published.
    pub fn checksum_location(&self, artifact: Artifact) -> String {
        match self.product {
            Product::Etcd => format!("{}/SHA256SUMS", self.base()),
            Product::Runc => format!("{}/runc.sha256sum", self.base()),
            Product::Containerd => format!("{}.sha256sum", self.location(artifact)),
            Product::Kubernetes | Product::CniPlugins => {
                format!("{}.sha256", self.location(artifact))
            }
        }
    }

    fn base(&self) -> String {
        let source = self.mirror.as_deref().unwrap_or(self.product.upstream());
        let project = match self.product {
            Product::Etcd | Product::Kubernetes => "",
            Product::Containerd => "/containerd/containerd/releases/download",
            Product::Runc => "/opencontainers/runc/releases/download",
            Product::CniPlugins => "/containernetworking/plugins/releases/download",
        };
        format!("{}{project}/v{}", source.trim_end_matches('/'), self.version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runtime_has_the_urls_of_the_upstream_release_scripts() {
        let urls = Product::RUNTIME.map(|product| {
            let release =
                Release { product, version: "2.3.4".into(), arch: "arm64".into(), mirror: None };
            release.checksum_location(release.artifacts()[0])
        });
        let expected = [
            "containerd/containerd/releases/download/v2.3.4/\
             containerd-static-2.3.4-linux-arm64.tar.gz.sha256sum",
            "opencontainers/runc/releases/download/v2.3.4/runc.sha256sum",
            "containernetworking/plugins/releases/download/v2.3.4/\
             cni-plugins-linux-arm64-v2.3.4.tgz.sha256",
        ];
        assert_eq!(urls, expected.map(|path| format!("https://github.com/{path}")));
    }

    #[test]
    fn version_is_exact_and_recent() {
        for product in Product::ALL {
            assert_eq!(product.objection_to_version(product.default_version()), None);
        }
        for text in ["1.7.28", "2.3", "v2.3.8", "2.3.8/..", "2.3.8.1", "2.03.8"] {
            assert!(Product::Containerd.objection_to_version(text).is_some(), "{text}");
        }
    }
}
