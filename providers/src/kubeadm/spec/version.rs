//! The Kubernetes versions that are declared, or that a host reports.

use quorate_engine::provider::Refusal;

use super::emulation::Emulation;
use crate::attrs;
use crate::kube_formats::version::{KubernetesVersion, minor_of};

/// The number of minor versions by which a kubelet may be older than an API server.
pub(crate) const MAX_KUBELET_LAG: u32 = 3;
/// The longest version that is believed, with a vendor's suffix.
pub(crate) const MAX_VERSION_LEN: usize = 64;

/// Returns the version in an API server's manifest. If it emulates a release, that is its version,
/// because it stores and serves what that release does.
pub(crate) fn version_in(manifest: &str) -> Option<String> {
    if let Some(emulation) = Emulation::in_manifest(manifest) {
        return Some(emulation.emulated);
    }
    // In an image tag, kubeadm replaces `+` with `_`.
    let (_, rest) = manifest.split_once("kube-apiserver:v")?;
    let is_in_tag = |letter: &char| letter.is_ascii_alphanumeric() || "._-".contains(*letter);
    Some(rest.chars().take_while(is_in_tag).collect::<String>().replace('_', "+"))
}

/// Parses a version, ignoring a suffix such as `-rc.1` or `+vendor`.
pub(crate) fn release_of(version: &str) -> Result<KubernetesVersion, Refusal> {
    let numbers = version.split(['-', '+']).next().unwrap_or_default();
    numbers.parse().map_err(|error| attrs::unusable("kubernetes_version", &error))
}

/// Returns a version that a host has reported, if it is one and is safe to print.
pub(crate) fn reported_version(text: &str) -> Option<String> {
    let version = text.trim().trim_start_matches('v');
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || ".+-".contains(letter);
    if version.len() > MAX_VERSION_LEN || !version.chars().all(is_plain) {
        return None;
    }
    release_of(version).is_ok().then(|| version.to_owned())
}

/// Returns true if `version` is known to be earlier than `other`.
pub(crate) fn is_behind(version: Option<&str>, other: &str) -> bool {
    let Some(Ok(release)) = version.map(release_of) else { return false };
    release_of(other).is_ok_and(|other| other.is_ahead_of(release))
}

/// Returns true if `version` is known to have a later minor version than `other`.
pub(crate) fn has_later_minor(version: &str, other: &str) -> bool {
    minor_of(version).zip(minor_of(other)).is_some_and(|(minor, other)| minor > other)
}
