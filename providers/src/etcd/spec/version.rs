//! etcd versions as they appear in image tags.

use std::fmt;
use std::str::FromStr;

use crate::kube_formats::version::number;
use crate::release_catalog::{Advisory, Minor, RELEASES};

/// An etcd version read from an image tag, such as `3.5.16-0`.
///
/// kubeadm orders them by semantic versioning: `3.6.0-0` is a pre-release, *below* `3.6.0`.
/// (`version.ParseSemantic` of apimachinery)
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EtcdVersion {
    release: EtcdRelease,
    /// The full version text. Kubernetes images append a build number after a dash.
    text: String,
}

/// The major, minor and patch numbers of an etcd release, which determine its flags and bugs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EtcdRelease {
    /// `3` of `3.5.16`.
    pub major: u32,
    /// `5` of `3.5.16`.
    pub minor: u32,
    /// `16` of `3.5.16`.
    pub patch: u32,
}

impl EtcdRelease {
    /// Returns release `3.minor.patch`.
    pub const fn v3(minor: u32, patch: u32) -> Self {
        Self { major: 3, minor, patch }
    }

    /// Returns what is known about the release's minor version.
    pub(crate) fn known_minor(self) -> Option<&'static Minor> {
        RELEASES.etcd.iter().find(|minor| self.sibling(&minor.newest).is_some())
    }

    /// Returns the newest known patch release of the same minor version, or else this release.
    pub fn newest(self) -> EtcdRelease {
        self.known_minor().and_then(|minor| self.sibling(&minor.newest)).unwrap_or(self)
    }

    /// Returns the advisories that affect the release, each with the patch release that fixes it.
    pub(crate) fn advisories(self) -> impl Iterator<Item = (&'static Advisory, EtcdRelease)> {
        let fix =
            move |advisory: &Advisory| advisory.fixed.iter().find_map(|text| self.sibling(text));
        let with_fix =
            RELEASES.advisories.iter().filter_map(move |advisory| Some((advisory, fix(advisory)?)));
        with_fix.filter(move |(_, fixed)| self < *fixed)
    }

    fn sibling(self, text: &str) -> Option<EtcdRelease> {
        let other = text.parse::<EtcdVersion>().ok()?.release;
        ((other.major, other.minor) == (self.major, self.minor)).then_some(other)
    }
}

impl EtcdVersion {
    /// Returns the release without the image build number.
    pub fn release(&self) -> EtcdRelease {
        self.release
    }

    /// Compares as kubeadm does: `3.6.0-0` is not at least 3.6.0.
    pub fn at_least(&self, release: EtcdRelease) -> bool {
        self.release > release || (self.release == release && !self.text.contains('-'))
    }
}

impl FromStr for EtcdVersion {
    type Err = ();

    /// Fails if the text does not start with a version.
    fn from_str(tag: &str) -> Result<Self, ()> {
        let name = tag.split_once('@').map_or(tag, |(name, _digest)| name);
        let text = name.strip_prefix('v').unwrap_or(name);
        let (numbers, suffix) = text.split_once('-').unwrap_or((text, "0"));
        let parts = numbers.split('.').map(number).collect::<Option<Vec<_>>>();
        match parts.as_deref() {
            Some(&[major, minor, patch]) if !suffix.is_empty() => {
                Ok(Self { release: EtcdRelease { major, minor, patch }, text: text.to_owned() })
            }
            _ => Err(()),
        }
    }
}

impl fmt::Display for EtcdVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Display for EtcdRelease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.major, self.minor, self.patch)
    }
}

/// Parses the etcd release from an image tag or a package version.
pub fn release_in(image: &str) -> Option<EtcdRelease> {
    tag_of(image).parse().ok().map(|version: EtcdVersion| version.release())
}

/// Returns an image's tag without any digest, or a package version unchanged.
pub(crate) fn tag_of(image: &str) -> &str {
    let name = image.split('@').next().unwrap_or_default();
    name.rsplit_once(':').map_or(name, |(_, tag)| tag)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tag(text: &str) -> EtcdVersion {
        text.parse().unwrap()
    }

    #[test]
    fn reads_image_tags() {
        assert_eq!(tag("3.5.16-0").release(), EtcdRelease::v3(5, 16));
        assert_eq!(tag("v3.4.13").release(), EtcdRelease::v3(4, 13));
        assert_eq!(tag("3.6.0-rc.1").to_string(), "3.6.0-rc.1");
        assert_eq!(tag("3.5.16-0@sha256:aa").to_string(), "3.5.16-0");
        for text in ["", "latest", "3.5", "3.5.16-", "3.5.x", "sha256:aa"] {
            assert!(text.parse::<EtcdVersion>().is_err(), "{text}");
        }
    }

    #[test]
    fn the_build_number_sorts_as_a_pre_release() {
        let first_3_6 = EtcdRelease::v3(6, 0);
        for (text, reached) in [
            ("3.5.24-0", false),
            ("3.6.0-0", false),
            ("3.6.0", true),
            ("3.6.1-0", true),
            ("3.6.5-0", true),
            ("3.7.0-0", true),
        ] {
            assert_eq!(tag(text).at_least(first_3_6), reached, "{text}");
        }
    }
}
