//! The errors of releases. All of them occur before a host is changed.

use std::io;
use std::path::Path;

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::{Diagnostic, ErrorKind};

use crate::downloads::checksums::LOCK_FILE;
use crate::downloads::product::{Artifact, Product, Release};

pub(super) fn not_locked(release: &Release, artifact: Artifact) -> Diagnostic {
    let entry = release.entry(artifact);
    let detail = format!("{LOCK_FILE} has no checksum for {entry}. No host was changed.");
    let summary = match release.product {
        Product::Etcd => "etcd release is not locked",
        Product::Kubernetes => "Kubernetes release is not locked",
        Product::Containerd | Product::Runc | Product::CniPlugins => {
            "Runtime release is not locked"
        }
    };
    Diagnostic::error(summary, detail).help(help!(
        "Run \"{}\", and commit {LOCK_FILE}. With -input=false, that command adds no checksum. If \
         the module's inputs come from -var or -var-file, set them for it as QUORATE_VAR_name.",
        Quorate::Init
    ))
}

/// Turns a failed download into a warning, for a version that is in the lock file nevertheless.
pub(super) fn partly_locked(error: Diagnostic) -> Diagnostic {
    error.as_warning().help(format!(
        "{LOCK_FILE} has this version, but not every checksum for both amd64 and arm64. That \
         matters only if a host needs a missing one, which a plan then adds."
    ))
}

pub(super) fn not_downloaded(release: &Release, location: &str, error: &io::Error) -> Diagnostic {
    let product = release.product;
    let detail = format!("Fetching {location} failed: {error}. No host was changed.");
    Diagnostic::external(cannot_download(product), detail).help(format!(
        "Check the version, the network and HTTPS_PROXY. Without internet access, set `{}` to a \
         URL or a directory, or remove `{}` to install the distribution's package.",
        product.mirror_input(),
        product.version_input()
    ))
}

fn cannot_download(product: Product) -> &'static str {
    match product {
        Product::Etcd => "Cannot download etcd",
        Product::Kubernetes => "Cannot download Kubernetes",
        Product::Containerd | Product::Runc | Product::CniPlugins => "Cannot download the runtime",
    }
}

/// Says that the source of a release has no checksum for one of its files.
pub(super) fn unpublished(release: &Release, artifact: Artifact) -> Diagnostic {
    let Release { product, version, arch, .. } = release;
    let location = release.checksum_location(artifact);
    if *product == Product::Etcd {
        let reason = format!("it does not list {}", release.entry(artifact));
        return invalid(&location, &reason);
    }
    let detail = format!(
        "{product} {version} for {arch} was not found: {location} does not exist. No host was \
         changed."
    );
    let help = "Check that this version has been released for this architecture, and that any \
                mirror has its files.";
    Diagnostic::external(cannot_download(*product), detail).help(help)
}

pub(super) fn mismatch(release: &Release, what: &str, found: &str, expected: &str) -> Diagnostic {
    let detail =
        format!("{what} has SHA-256 {found}, but {expected} was expected. No host was changed.");
    let help = format!(
        "The file is damaged or was tampered with. The expected checksum is from {LOCK_FILE}, or \
         from the mirror for a new version. Compare both with the official release. For a custom \
         build, see {}.",
        release.product.documentation()
    );
    Diagnostic::external("Checksum mismatch", detail)
        .of_kind(ErrorKind::ChecksumMismatch)
        .help(help)
}

pub(super) fn invalid(location: &str, reason: &str) -> Diagnostic {
    let detail = format!("{location} cannot be used: {reason}. No host was changed.");
    let help = "Check that the mirror has unmodified copies of the official files, and that the \
                release exists for this architecture.";
    Diagnostic::external("Invalid release", detail).help(help)
}

pub(super) fn unsaved(path: &Path, error: &io::Error) -> Diagnostic {
    let detail = format!("Writing {} failed: {error}. No host was changed.", path.display());
    Diagnostic::external("Cannot save the release", detail)
}
