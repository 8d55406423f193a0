//! Static checks of a cluster's configuration, run before any change.
//!
//! Each check is a pure function that returns all of its findings, not just the first.

mod cluster;
mod etcd_flags;
mod flag_relations;
mod flag_value;
pub mod image;

pub use cluster::{addresses, member_count, member_names};
pub use etcd_flags::is_owned;
pub use image::{advisories, corrupts_data, end_of_life, image, package};

use std::fmt;

use super::flag_table;
use super::flags::EtcdMember;
use super::version::EtcdRelease;
use crate::lint::{Finding, about};

/// Environment variables that etcd reads but that have no corresponding flag.
const OTHER_VARIABLES: [&str; 3] = ["ETCD_CLIENT_DEBUG", "ETCD_UNSUPPORTED_ARCH", "ETCD_VERIFY"];

/// Returns true if the etcd release supports the flag.
pub fn has_flag(release: EtcdRelease, flag: &str) -> bool {
    flag_table::flag(flag_table::known(release), flag).is_some()
}

/// Runs all checks that need only a single member's configuration.
///
/// `permitted` lists the managed flags in the user's `override_flags`.
pub fn member(member: &EtcdMember, permitted: &[String]) -> Vec<Finding> {
    let mut findings: Vec<Finding> = about("name", member_names(&[&member.name])).collect();
    let network = &member.network;
    let listens = [member.advertise_address].into_iter().chain(network.peer_address);
    let listens = listens.map(|address| address.to_string());
    for host in listens.chain(network.dns_name.clone()) {
        findings.extend(about("cluster", addresses(&[(&member.name, &host)])));
    }
    // A package's version is unknown until it is installed.
    if !member.image.tag.is_empty() {
        findings.extend(about("image", image(member.version, &member.image)));
    }
    findings.extend(about("extra_args", etcd_flags::owned_flags(&member.extra_args, permitted)));
    findings.extend(about("override_flags", etcd_flags::needless_overrides(permitted)));
    findings.extend(etcd_flags::etcd_flags(member));
    findings
}

/// A flag or environment variable. Displays as the user wrote it: `--wal-dir` or `ETCD_WAL_DIR`.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Setting {
    /// The name of the flag, without dashes.
    name: String,
    value: String,
    source: Source,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Source {
    Flag,
    Environment,
}

/// All settings of a member, flags first.
fn settings(member: &EtcdMember) -> Vec<Setting> {
    let flags = member.flags().into_iter();
    let flags = flags.map(|arg| Setting { name: arg.name, value: arg.value, source: Source::Flag });
    let variables = member.extra_envs.iter().filter_map(|(variable, value)| {
        if OTHER_VARIABLES.contains(&variable.as_str()) {
            return None;
        }
        let name = variable.strip_prefix("ETCD_")?;
        let name = name.to_ascii_lowercase().replace('_', "-");
        Some(Setting { name, value: value.clone(), source: Source::Environment })
    });
    flags.chain(variables).collect()
}

/// Returns the value that etcd uses, which is the last one if a flag is repeated.
fn value<'a>(settings: &'a [Setting], name: &str) -> Option<&'a str> {
    settings.iter().rfind(|setting| setting.name == name).map(|setting| setting.value.as_str())
}

impl Source {
    /// Formats a flag name as a command-line flag or an environment variable.
    fn spell(self, name: &str) -> String {
        match self {
            Self::Flag => format!("--{name}"),
            Self::Environment => format!("ETCD_{}", name.to_ascii_uppercase().replace('-', "_")),
        }
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.source.spell(&self.name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::spec::flags::Arg;

    fn findings(change: impl FnOnce(&mut EtcdMember)) -> Vec<&'static str> {
        let version = "1.34.1".parse().unwrap();
        let mut subject = EtcdMember::new(version, "infra0", "10.0.0.6".parse().unwrap());
        change(&mut subject);
        member(&subject, &[]).iter().map(|f| f.summary).collect()
    }

    #[test]
    fn valid_member_has_no_findings() {
        assert_eq!(findings(|_| ()), [""; 0]);
        assert_eq!(findings(|m| m.extra_args = vec![Arg::new("snapshot-count", "5000")]), [""; 0]);
    }

    /// kubeadm 1.36 passes feature gates to any etcd; before 1.34 it passes experimental flags.
    #[test]
    fn checks_kubeadm_default_flags_against_the_image() {
        let unknown = "Flag not supported by this etcd version";
        let with = |version: &str, tag: &str| {
            findings(|m| {
                m.version = version.parse().unwrap();
                m.image.tag = tag.to_owned();
            })
        };
        assert_eq!(with("1.36.0", "3.5.24-0"), [unknown, unknown]);
        assert_eq!(with("1.33.0", "3.7.0-0"), [unknown, unknown]);
        assert_eq!(with("1.35.0", "3.5.24-0"), [""; 0]);
        assert_eq!(with("1.33.0", "3.6.5-0"), [""; 0]);
    }

    #[test]
    fn findings_are_punctuated_consistently() {
        let version = "1.34.1".parse().unwrap();
        let mut bad = EtcdMember::new(version, "Default", "127.0.0.1".parse().unwrap());
        bad.image.tag = "3.5.0-0".to_owned();
        bad.extra_args = vec![Arg::new("name", "$(hostname)"), Arg::new("config-file", "/x")];
        let findings = member(&bad, &[]);
        assert!(findings.len() >= 6, "{findings:#?}");
        for finding in findings {
            assert!(finding.detail.ends_with('.'), "{finding:?}");
            assert!(!finding.summary.ends_with('.'), "{finding:?}");
            assert!(finding.help.is_none_or(|help| help.plain().ends_with('.')));
        }
    }
}
