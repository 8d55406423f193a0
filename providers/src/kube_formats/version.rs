//! Kubernetes versions, and the releases in which a behavior changed.

use std::fmt;
use std::str::FromStr;

/// The oldest supported Kubernetes minor version.
pub(crate) const OLDEST_MINOR: u32 = 29;

/// A supported Kubernetes version, such as `1.29`, `v1.29.2` or `1.34.1`.
///
/// A version without a patch means the newest patch of its minor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct KubernetesVersion {
    minor: u32,
    patch: Option<u32>,
}

/// An error parsing a Kubernetes version.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VersionError {
    /// The text is not a version.
    #[error("`{0}` is not a Kubernetes version; use a form such as 1.34 or 1.34.1")]
    Malformed(String),
    /// The version is well formed but outside the supported range.
    #[error("Kubernetes {0} is not supported; use 1.{OLDEST_MINOR} or a later 1.x")]
    Unsupported(String),
}

impl KubernetesVersion {
    /// The oldest supported version.
    pub const OLDEST: KubernetesVersion = KubernetesVersion { minor: OLDEST_MINOR, patch: None };

    /// Creates a version, or fails if it is not supported.
    pub fn new(minor: u32, patch: Option<u32>) -> Result<Self, VersionError> {
        let version = Self { minor, patch };
        if minor >= OLDEST_MINOR {
            Ok(version)
        } else {
            Err(VersionError::Unsupported(version.to_string()))
        }
    }

    /// Returns the minor version, such as `34` for `1.34.1`.
    pub(crate) fn minor(self) -> u32 {
        self.minor
    }

    /// Returns the patch version, if one was given.
    pub fn patch(self) -> Option<u32> {
        self.patch
    }

    /// Returns true if this version is known to be later than `other`.
    pub(crate) fn is_ahead_of(self, other: KubernetesVersion) -> bool {
        if self.minor != other.minor {
            return self.minor > other.minor;
        }
        match (self.patch, other.patch) {
            (Some(patch), Some(other_patch)) => patch > other_patch,
            _ => false,
        }
    }

    /// Returns true if this release contains `change`.
    pub fn has(self, change: &Since) -> bool {
        self.minor >= change.minor
    }
}

impl fmt::Display for KubernetesVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "1.{}", self.minor)?;
        match self.patch {
            Some(patch) => write!(f, ".{patch}"),
            None => Ok(()),
        }
    }
}

impl FromStr for KubernetesVersion {
    type Err = VersionError;

    fn from_str(text: &str) -> Result<Self, VersionError> {
        let malformed = || VersionError::Malformed(text.to_owned());
        let numbers = text
            .strip_prefix('v')
            .unwrap_or(text)
            .split('.')
            .map(number)
            .collect::<Option<Vec<_>>>()
            .ok_or_else(malformed)?;
        match numbers[..] {
            [1, minor] => Self::new(minor, None),
            [1, minor, patch] => Self::new(minor, Some(patch)),
            [_, _] | [_, _, _] => Err(VersionError::Unsupported(text.to_owned())),
            _ => Err(malformed()),
        }
    }
}

/// Returns the minor version of any 1.x release, including one that Quorate does not support.
pub fn minor_of(version: &str) -> Option<u32> {
    number(version.strip_prefix("1.")?.split('.').next()?)
}

/// Parses a version component. Unlike `u32::from_str`, rejects a leading sign.
pub(crate) fn number(text: &str) -> Option<u32> {
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if digits { text.parse().ok() } else { None }
}

/// The releases that contain a change: a minor and all later ones.
#[derive(Debug, Clone, Copy)]
pub struct Since {
    minor: u32,
}

impl Since {
    /// Creates a change that first shipped in the `.0` release of `minor`.
    pub(crate) const fn minor(minor: u32) -> Self {
        Self { minor }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_common_version_forms() {
        for (text, minor, patch) in
            [("1.29", 29, None), ("v1.29.2", 29, Some(2)), ("1.34.1", 34, Some(1))]
        {
            let version: KubernetesVersion = text.parse().unwrap();
            assert_eq!((version.minor(), version.patch()), (minor, patch), "{text}");
            assert_eq!(version.to_string(), text.trim_start_matches('v'));
        }
    }

    #[test]
    fn rejects_malformed_and_unsupported_versions() {
        let refusal = |text: &str| text.parse::<KubernetesVersion>().unwrap_err().to_string();
        assert_eq!(
            refusal("1.28.3"),
            "Kubernetes 1.28.3 is not supported; use 1.29 or a later 1.x"
        );
        assert_eq!(refusal("2.0"), "Kubernetes 2.0 is not supported; use 1.29 or a later 1.x");
        for text in
            ["", "stable", "1", "1.x", "1.+20", "1.29.", "1.29.2.1", "vv1.29", "1.99999999999"]
        {
            assert!(refusal(text).contains("is not a Kubernetes version"), "{text}");
        }
    }
}
