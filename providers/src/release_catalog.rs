//! Reads `releases.yaml`: support status, upgrade rules, advisories and kubeadm's images.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use quorate_engine::diag::Diagnostic;
use quorate_engine::state::rfc3339;
use serde::Deserialize;

/// The version of Kubernetes that `quorate init` pins.
pub const DEFAULT_KUBERNETES_VERSION: &str = "1.37.3";
/// The summary of the warnings about a Kubernetes release that gets no more fixes.
pub const OUT_OF_SUPPORT: &str = "Kubernetes release is out of support";

/// The embedded `releases.yaml`, which cites the source of each value.
pub static RELEASES: LazyLock<Releases> =
    LazyLock::new(|| quorate_engine::yaml::read(include_str!("releases.yaml")).unwrap_or_default());

/// What Quorate knows about the releases of etcd and Kubernetes.
#[derive(Default, Deserialize)]
pub struct Releases {
    /// When the file was last compared with its sources, in Unix seconds.
    pub updated: i64,
    /// The minor versions of etcd.
    pub etcd: Vec<Minor>,
    /// The advisories of the supported minor versions.
    pub advisories: Vec<Advisory>,
    /// The advisories of the supported minor versions of containerd.
    pub containerd_advisories: Vec<Advisory>,
    /// kubeadm's default etcd image tag, by Kubernetes minor version and first patch.
    pub kubernetes: BTreeMap<u32, BTreeMap<u32, String>>,
    /// The image tag for a later Kubernetes, whose default is unknown.
    pub later_kubernetes: String,
    /// The last day of support as `YYYY-MM-DD`, by Kubernetes minor version.
    pub kubernetes_support: BTreeMap<u32, String>,
    /// The last day of support as `YYYY-MM-DD`, by major and minor version of containerd.
    pub containerd_support: BTreeMap<u32, BTreeMap<u32, String>>,
    /// The oldest external etcd that kubeadm accepts, by minor version and first patch.
    pub external_etcd: BTreeMap<u32, BTreeMap<u32, String>>,
}

impl Releases {
    /// Describes a minor version of Kubernetes whose support has ended at the Unix time `now`, to
    /// complete a sentence.
    pub fn unsupported_kubernetes(&self, minor: u32, now: i64) -> Option<String> {
        let end = end_of_support(&self.kubernetes_support, minor, now)?;
        Some(format!(
            "Kubernetes 1.{minor}, whose support ended {end}. It gets no more security fixes."
        ))
    }

    /// Like [`Releases::unsupported_kubernetes`], for a version of containerd such as `1.6.20~ds1`.
    pub fn unsupported_containerd(&self, version: &str, now: i64) -> Option<String> {
        let mut numbers = version.split('.').map(|number| number.parse::<u32>().ok());
        let (major, minor) = (numbers.next()??, numbers.next()??);
        let end = end_of_support(self.containerd_support.get(&major)?, minor, now)?;
        Some(format!("containerd {major}.{minor}, whose support ended {end}"))
    }

    /// Returns the advisories that affect a version of containerd such as `2.3.7-0ubuntu1`, each
    /// with the patch release that fixes it.
    pub fn advisories_of_containerd(&self, version: &str) -> Vec<(&Advisory, &str)> {
        let Some((minor, patch)) = minor_and_patch(version) else { return Vec::new() };
        let mut found = Vec::new();
        for advisory in &self.containerd_advisories {
            for fixed in &advisory.fixed {
                let Some((fixed_minor, fixed_patch)) = minor_and_patch(fixed) else { continue };
                if fixed_minor == minor && fixed_patch > patch {
                    found.push((advisory, fixed.as_str()));
                }
            }
        }
        found
    }

    /// Warns about the minor version of a cluster that does not exist yet, if it is out of support.
    pub fn new_cluster_out_of_support(&self, minor: u32, now: i64) -> Option<Diagnostic> {
        let detail = format!("The cluster would run {}", self.unsupported_kubernetes(minor, now)?);
        let help = format!(
            "Set `kubernetes_version = \"{DEFAULT_KUBERNETES_VERSION}\"` or later before the first \
             apply. Afterward, an upgrade takes one minor version at a time."
        );
        Some(Diagnostic::warning(OUT_OF_SUPPORT, detail).help(help))
    }
}

/// Splits `2.3.7-0ubuntu1` into the minor version `[2, 3]` and the patch 7.
fn minor_and_patch(version: &str) -> Option<([u32; 2], u32)> {
    let mut numbers = version.split(['.', '-', '~', '+']).map(|number| number.parse().ok());
    Some(([numbers.next()??, numbers.next()??], numbers.next()??))
}

/// Returns `on DAY` or `before DAY` if the support of a minor version has ended.
fn end_of_support(last_days: &BTreeMap<u32, String>, minor: u32, now: i64) -> Option<String> {
    // A release that is older than the table has lost its support before the first entry.
    let (listed, last_day) = last_days.range(minor..).next()?;
    let today = format!("{:.10}", rfc3339(now));
    let when = if *listed == minor { "on" } else { "before" };
    (today > *last_day).then(|| format!("{when} {last_day}"))
}

/// A minor version of etcd.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Minor {
    /// Its newest patch release.
    pub newest: String,
    /// True if it still gets fixes.
    pub is_supported: bool,
    /// The patch below which an upgrade to the next minor version is refused.
    pub upgrade_requires: u32,
    /// The patch below which that upgrade gets a warning.
    pub upgrade_recommends: u32,
}

/// A known bug that loses data, bypasses authorization or breaks workloads.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Advisory {
    /// What goes wrong.
    pub summary: String,
    /// Where it is published.
    pub source: String,
    /// The first release with the fix, in each affected minor version.
    pub fixed: Vec<String>,
    /// True if an affected release is refused, and not only warned about.
    pub is_refused: bool,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::downloads::Product;
    use crate::kube_formats::version::minor_of;

    /// The release checklist moves `updated` to the day of the release.
    #[test]
    fn default_releases_have_six_months_of_support_left() {
        let later = RELEASES.updated + 183 * 24 * 60 * 60;
        let minor = minor_of(DEFAULT_KUBERNETES_VERSION).unwrap();
        assert!(RELEASES.kubernetes_support.contains_key(&minor));
        assert_eq!(RELEASES.unsupported_kubernetes(minor, later), None);
        let containerd = Product::Containerd.default_version();
        assert_eq!(RELEASES.unsupported_containerd(containerd, later), None);
    }

    #[test]
    fn containerd_is_affected_below_the_fix_of_its_own_minor_version() {
        for (version, fixes) in [
            ("2.3.7-0ubuntu1", vec!["2.3.8"]),
            ("2.4.2", vec!["2.4.3"]),
            ("2.4.3", vec![]),
            (Product::Containerd.default_version(), vec![]),
            ("unknown", vec![]),
        ] {
            let found = RELEASES.advisories_of_containerd(version).into_iter();
            assert_eq!(found.map(|(_, fixed)| fixed).collect::<Vec<_>>(), fixes, "{version}");
        }
    }

    #[test]
    fn support_of_containerd_is_not_in_the_order_of_its_versions() {
        for (version, has_ended) in [
            ("1.4.13", true),
            ("1.6.20~ds1", true),
            ("2.0.7", false),
            ("2.2.1", true),
            ("2.9.0", false),
            ("unknown", false),
        ] {
            let described = RELEASES.unsupported_containerd(version, RELEASES.updated);
            assert_eq!(described.is_some(), has_ended, "{version}");
        }
    }
}
