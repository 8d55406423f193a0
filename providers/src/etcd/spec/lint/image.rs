//! Checks for etcd images that are unsafe or incompatible with the Kubernetes version.

use quorate_engine::advice::{Help, help};

use crate::etcd::spec::flags::EtcdImage;
use crate::etcd::spec::version::{EtcdRelease, EtcdVersion};
use crate::kube_formats::version::KubernetesVersion;
use crate::lint::Finding;
use crate::release_catalog::RELEASES;

/// The first release in `releases.yaml`.
const OLDEST: EtcdRelease = EtcdRelease::v3(4, 0);
/// The first Kubernetes minor version whose probes use `/livez` and `/readyz`.
const LIVEZ_SINCE: u32 = 31;

/// Checks an image, by its tag, for use with the given kubeadm version.
pub fn image(version: KubernetesVersion, image: &EtcdImage) -> Vec<Finding> {
    let Ok(etcd) = image.tag.parse::<EtcdVersion>() else {
        let detail = format!("Cannot determine the etcd version from the tag `{}`.", image.tag);
        let help = "Use a tag such as 3.5.24-0 so that flags and probes can be checked.";
        return vec![Finding::warning("Unknown etcd version", detail).help(help)];
    };
    let safety = corrupts_data(&etcd).or(end_of_life(&etcd));
    safety.into_iter().chain(too_new(version, &etcd)).chain(probes(version, &etcd)).collect()
}

/// Checks a Debian package, by its name and version, if it is etcd's.
pub fn package(name: &str, version: &str) -> Option<Finding> {
    if name != "etcd-server" {
        return None;
    }
    end_of_life(&version.parse().ok()?)
}

/// Reports releases that must not be installed.
pub fn corrupts_data(etcd: &EtcdVersion) -> Option<Finding> {
    let (advisory, _) = etcd.release().advisories().find(|(advisory, _)| advisory.is_refused)?;
    let detail = format!("{} in etcd {etcd} ({}).", advisory.summary, advisory.source);
    Some(Finding::error("etcd version can corrupt data", detail).help(upgrade(etcd)))
}

/// Reports releases whose branch is no longer maintained.
pub fn end_of_life(etcd: &EtcdVersion) -> Option<Finding> {
    let release = etcd.release();
    let detail = format!("etcd {release} no longer gets security or bug fixes.");
    let help = help!(
        "{} to a supported release. Upgrade an existing cluster one minor version at a time.",
        version_input("Set")
    );
    let finding = Finding::warning("etcd version is end-of-life", detail).help(help);
    let is_end_of_life = match release.known_minor() {
        Some(minor) => !minor.is_supported,
        None => release < OLDEST,
    };
    is_end_of_life.then_some(finding)
}

/// Reports the corruption and security bugs that later patch releases fix.
pub fn advisories(etcd: &EtcdVersion) -> Option<Finding> {
    let mut rows = String::new();
    for (advisory, fixed) in etcd.release().advisories() {
        rows += &format!("\n  {fixed}: {}\n    {}", advisory.summary, advisory.source);
    }
    if rows.is_empty() {
        return None;
    }
    let detail = format!("etcd {} lacks the fixes of these releases:{rows}", etcd.release());
    Some(Finding::warning("etcd version has known bugs", detail).help(upgrade(etcd)))
}

fn upgrade(etcd: &EtcdVersion) -> Help {
    let newest = etcd.release().newest();
    help!("Use etcd {newest}, for example {}.", version_input("with"))
}

/// Names the input that selects any release. The modules reject `etcd_version` beside the others.
fn version_input(lead: &str) -> Help {
    Help::input_in_use(lead, &["image", "binary_version"], &format!("{lead} `etcd_version`"))
}

fn too_new(version: KubernetesVersion, etcd: &EtcdVersion) -> Option<Finding> {
    let name = match etcd.release() {
        release if release > OLDEST && release.known_minor().is_none() => format!("etcd {release}"),
        _ if !RELEASES.kubernetes.contains_key(&version.minor()) => format!("Kubernetes {version}"),
        _ => return None,
    };
    let detail = format!("{name} is treated as the newest release that this Quorate knows.");
    let help = "Read its upgrade guide, or upgrade Quorate.";
    Some(Finding::warning("Release is newer than Quorate", detail).help(help))
}

/// Without `/livez` and `/readyz` (added in 3.4.29, 3.5.11 and 3.6), the kubelet kills etcd.
fn probes(version: KubernetesVersion, etcd: &EtcdVersion) -> Option<Finding> {
    let release = etcd.release();
    let needed = match release {
        EtcdRelease { major: 3, minor: ..=4, .. } => EtcdRelease::v3(4, 29),
        _ => EtcdRelease::v3(5, 11),
    };
    if version.minor() < LIVEZ_SINCE || release >= needed {
        return None;
    }
    let detail = format!("Kubernetes {version} probes /livez, which etcd {etcd} does not serve.");
    let finding = Finding::error("etcd version does not support the Kubernetes probes", detail);
    Some(finding.help(format!("Set the image tag to {needed} or newer.")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summaries(version: &str, tag: &str) -> Vec<&'static str> {
        let repository = "registry.k8s.io".to_owned();
        let tested = EtcdImage { repository, tag: tag.to_owned() };
        image(version.parse().unwrap(), &tested).iter().map(|finding| finding.summary).collect()
    }

    #[test]
    fn reports_unsafe_and_incompatible_releases() {
        const CORRUPT: &str = "etcd version can corrupt data";
        const END_OF_LIFE: &str = "etcd version is end-of-life";
        const PROBES: &str = "etcd version does not support the Kubernetes probes";
        for (version, tag, expected) in [
            ("1.29.4", "3.4.13-0", &[END_OF_LIFE][..]),
            ("1.29.4", "3.4.22-0", &[END_OF_LIFE]),
            ("1.29", "3.5.0-0", &[CORRUPT]),
            ("1.29", "3.5.2-0", &[CORRUPT]),
            ("1.29.0", "3.5.3-0", &[]),
            ("1.29.10", "3.5.6-0", &[]),
            ("1.30", "3.5.10-0", &[]),
            ("1.31", "3.5.10-0", &[PROBES]),
            ("1.31", "3.5.11-0", &[]),
            ("1.31", "3.4.28-0", &[END_OF_LIFE, PROBES]),
            ("1.31", "3.4.29-0", &[END_OF_LIFE]),
            ("1.34", "3.6.0-0", &[]),
            ("1.34", "3.5.36-0", &[]),
            ("1.37", "3.6.17-0", &[]),
            ("1.38", "3.7.4-0", &["Release is newer than Quorate"]),
            ("1.37", "3.8.0-0", &["Release is newer than Quorate"]),
            ("1.34", "latest", &["Unknown etcd version"]),
        ] {
            assert_eq!(summaries(version, tag), expected, "{version} {tag}");
        }
    }

    #[test]
    fn kubeadm_that_is_newer_than_the_table_gets_an_etcd_without_advisories() {
        let default = EtcdImage::default_of("1.99.0".parse().unwrap());
        assert!(advisories(&default.tag.parse().unwrap()).is_none(), "{default}");
    }

    #[test]
    fn advisories_name_their_source_and_the_fixed_release() {
        for (tag, fixed, source) in [
            ("3.5.12", "3.5.17", "pull/18799"),
            ("3.5.16", "3.5.23", "issues/20271"),
            ("3.6.0", "3.6.5", "issues/20271"),
            ("3.6.4", "3.6.5", "issues/20271"),
            ("3.6.8", "3.6.9", "GHSA-q8m4-xhhv-38mg"),
        ] {
            let detail = advisories(&tag.parse().unwrap()).unwrap().detail;
            assert!(detail.contains(fixed) && detail.contains(source), "{detail}");
            let later = advisories(&fixed.parse().unwrap());
            assert!(later.is_none_or(|finding| !finding.detail.contains(source)));
        }
    }
}
