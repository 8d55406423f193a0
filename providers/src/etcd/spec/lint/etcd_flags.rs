//! Checks for etcd flags that a release does not support or that the user must not set.
//!
//! etcd exits on an unknown flag, but ignores an unknown environment variable.

use quorate_engine::advice::Help;
use quorate_engine::suggest::nearest;

use super::flag_table::{self, flag};
use super::{Setting, Source, flag_relations, flag_value, settings, value};
use crate::etcd::spec::flags::{Arg, EtcdMember};
use crate::etcd::spec::listeners::is_url_flag;
use crate::etcd::spec::settings_file::has_yaml_key;
use crate::etcd::spec::version::{EtcdRelease, EtcdVersion};
use crate::lint::Finding;

/// Managed flags and their source attributes. `extra_args` needs `override_flags` to set them.
const OWNED_FLAGS: [(&str, &str); 17] = [
    ("advertise-client-urls", "address"),
    ("cert-file", "certificates_dir"),
    ("client-cert-auth", "certificates_dir"),
    ("data-dir", "data_dir"),
    ("initial-advertise-peer-urls", "address"),
    ("initial-cluster", "cluster"),
    ("initial-cluster-state", "cluster"),
    ("key-file", "certificates_dir"),
    ("listen-client-urls", "address"),
    ("listen-metrics-urls", "metrics_urls"),
    ("listen-peer-urls", "address"),
    ("name", "name"),
    ("peer-cert-file", "certificates_dir"),
    ("peer-client-cert-auth", "certificates_dir"),
    ("peer-key-file", "certificates_dir"),
    ("peer-trusted-ca-file", "certificates_dir"),
    ("trusted-ca-file", "certificates_dir"),
];

/// Returns true if the flag is derived from an attribute.
pub fn is_owned(flag: &str) -> bool {
    OWNED_FLAGS.iter().any(|(owned, _)| *owned == flag)
}

/// Finds settings that would make etcd exit, run with a different configuration, or cause harm.
pub(super) fn etcd_flags(member: &EtcdMember) -> Vec<Finding> {
    let etcd = member.image.tag.parse::<EtcdVersion>().ok();
    let release = etcd.and_then(|etcd| flag_table::known(etcd.release()));
    let mut settings = settings(member);
    settings.retain(|setting| !setting.name.starts_with('-'));
    let mut findings = Vec::new();
    for setting in &settings {
        let wrong = forbidden(setting).or_else(|| match flag(release, &setting.name) {
            Some(_) if member.has_yaml_file && !has_yaml_key(&setting.name, release) => {
                Some(not_in_yaml(release, setting))
            }
            Some(flag) => flag_value::check(member, &flag.kind, setting),
            None => Some(missing(release, setting)),
        });
        let attr = attribute(member, setting);
        let wrong = wrong.into_iter().chain(expansion(setting));
        findings.extend(wrong.map(|finding| Finding { attr, ..finding }));
    }
    settings.retain(|setting| flag(release, &setting.name).is_some());
    findings.extend(flag_relations::conflicts(&settings));
    findings.extend(flag_relations::harmful(&settings));
    findings.extend(release.and_then(|release| bypassed_crl(release, &settings)));
    findings
}

/// Source: <https://github.com/etcd-io/etcd/security/advisories/GHSA-3wh4-j44w-pg92>.
fn bypassed_crl(release: EtcdRelease, settings: &[Setting]) -> Option<Finding> {
    value(settings, "client-crl-file").and(value(settings, "listen-client-http-urls"))?;
    let fixed = if release.minor < 6 { EtcdRelease::v3(5, 32) } else { EtcdRelease::v3(6, 13) };
    if release >= fixed {
        return None;
    }
    let detail = format!("With --listen-client-http-urls, etcd {release} accepts revoked clients.");
    let help = format!("Upgrade to etcd {fixed} or later, or remove that flag.");
    Some(Finding::error("Revocation would have no effect", detail).help(help))
}

/// Returns the attribute that a setting comes from.
fn attribute(member: &EtcdMember, setting: &Setting) -> Option<&'static str> {
    let is_extra = member.extra_args.iter().any(|arg| arg.name == setting.name);
    match setting.source {
        Source::Environment => Some("extra_envs"),
        Source::Flag if is_extra => Some("extra_args"),
        Source::Flag => {
            OWNED_FLAGS.iter().find(|(flag, _)| *flag == setting.name).map(|(_, attr)| *attr)
        }
    }
}

/// Finds managed flags in `extra_args` that are not listed in `override_flags`.
pub(super) fn owned_flags(extra_args: &[Arg], permitted: &[String]) -> Vec<Finding> {
    extra_args.iter().filter_map(|arg| ownership(&arg.name, permitted)).collect()
}

/// Finds entries of `override_flags` that name neither a managed flag nor a listener.
pub(super) fn needless_overrides(permitted: &[String]) -> Vec<Finding> {
    let finding = |name: &String| {
        let detail = format!("`{name}` is not a flag that Quorate derives from other attributes.");
        let finding = Finding::error("Override has no effect", detail);
        finding.help("Check its spelling, or remove it from `override_flags`.")
    };
    permitted.iter().filter(|name| !is_owned(name) && !is_url_flag(name)).map(finding).collect()
}

fn ownership(name: &str, permitted: &[String]) -> Option<Finding> {
    if name.starts_with('-') {
        let detail = format!("`{name}` starts with a dash.");
        let finding = Finding::error("Invalid flag name", detail);
        return Some(finding.help("Remove the leading dashes."));
    }
    let is_permitted = permitted.iter().any(|allowed| allowed == name);
    let (_, attr) = OWNED_FLAGS.iter().find(|(flag, _)| *flag == name && !is_permitted)?;
    let detail = format!("--{name} is derived from `{attr}`.");
    let help = format!("Set `{attr}` instead, or add the flag to `override_flags`.");
    Some(Finding::error("Flag is managed by Quorate", detail).help(help))
}

/// Rejects flags that not even `override_flags` permits.
fn forbidden(setting: &Setting) -> Option<Finding> {
    if setting.name == "config-file" {
        let detail = format!("With {setting}, etcd ignores every other flag.");
        return Some(Finding::error("Flag makes etcd ignore all other flags", detail));
    }
    if setting.name.starts_with("force-new-cluster") {
        let detail = format!(
            "With {setting}, each member discards the cluster membership at startup and forms its \
             own single-member cluster."
        );
        return Some(
            Finding::error("Flag would split the cluster", detail).help("Remove the flag."),
        );
    }
    None
}

fn missing(release: Option<EtcdRelease>, setting: &Setting) -> Finding {
    let etcd = release.map_or_else(|| "etcd".to_owned(), |release| format!("etcd {release}"));
    let detail = match setting.source {
        Source::Flag => format!("{etcd} does not support {setting} and would exit at startup."),
        Source::Environment => format!("{etcd} does not support {setting} and would ignore it."),
    };
    let finding = Finding::error("Flag not supported by this etcd version", detail);
    Finding { help: suggest_replacement(release, setting).map(Help::from), ..finding }
}

/// Refuses a flag without a documented YAML key. Untagged Go fields such as `ClientTLSInfo` could
/// set some of them, but a later etcd could ignore those without an error.
fn not_in_yaml(release: Option<EtcdRelease>, setting: &Setting) -> Finding {
    let etcd = release.map_or_else(|| "etcd".to_owned(), |release| format!("etcd {release}"));
    let detail = format!("{etcd} has no YAML key for {setting} and would ignore the setting.");
    Finding::error("Flag not supported in a YAML settings file", detail)
        .help("Remove the flag, or use an environment file as `settings_file`.")
}

/// Suggests a replacement for an unsupported flag.
fn suggest_replacement(release: Option<EtcdRelease>, setting: &Setting) -> Option<String> {
    let name = setting.name.as_str();
    let spell = |name: &str| setting.source.spell(name);
    let plain = name.strip_prefix("experimental-");
    let renamed = plain.map_or_else(|| format!("experimental-{name}"), str::to_owned);
    if flag(release, &renamed).is_some() {
        return Some(format!("Use {}.", spell(&renamed)));
    }
    let mut history = flag_table::history(name).peekable();
    let Some(first) = history.peek() else {
        let nearest = nearest(name, flag_table::names(release))?;
        return Some(format!("Did you mean {}?", spell(nearest)));
    };
    let since = first.since();
    if release.is_some_and(|release| release < since) {
        return Some(format!("It was added in etcd {since}."));
    }
    Some(match history.find_map(|flag| flag.successor) {
        Some(successor) => format!("Use --{successor}."),
        None => "Remove the flag. Later releases have no replacement.".to_owned(),
    })
}

/// Rejects command substitution: no shell runs it, and the kubelet expands `$(NAME)` itself.
fn expansion(setting: &Setting) -> Option<Finding> {
    let value = &setting.value;
    if !value.contains("$(") && !value.contains('`') {
        return None;
    }
    let detail = format!("The value of {setting}, `{value}`, is not evaluated by a shell.");
    let finding = Finding::error("Command substitution is not supported", detail);
    Some(finding.help("Use a literal value."))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MISSING: &str = "Flag not supported by this etcd version";

    /// Returns the findings for a default member with one additional flag or variable.
    fn check(tag: &str, name: &str, value: &str) -> Vec<Finding> {
        let minor = ["3.4", "3.5", "3.6", "3.7"].iter().position(|minor| tag.starts_with(minor));
        let kubernetes = ["1.29", "1.33", "1.35", "1.37"][minor.unwrap_or(3)];
        let address = "10.0.0.6".parse().unwrap();
        let mut member = EtcdMember::new(kubernetes.parse().unwrap(), "infra0", address);
        member.image.tag = tag.to_owned();
        assert_eq!(etcd_flags(&member), [], "{tag}");
        match name.starts_with("ETCD_") {
            true => drop(member.extra_envs.insert(name.into(), value.into())),
            false => member.extra_args.push(Arg::new(name, value)),
        }
        etcd_flags(&member)
    }

    #[test]
    fn reports_flags_missing_from_a_release() {
        for (etcd, name, help) in [
            ("3.5.0-0", "debug", "Use --log-level=debug."),
            ("3.6.0-0", "enable-v2", "Remove the flag. Later releases have no replacement."),
            (
                "3.7.0-0",
                "experimental-initial-corrupt-check",
                "Use --feature-gates=InitialCorruptCheck=true.",
            ),
            ("3.7.0-0", "experimental-memory-mlock", "Use --memory-mlock."),
            ("3.7.0-0", "ETCD_EXPERIMENTAL_MEMORY_MLOCK", "Use ETCD_MEMORY_MLOCK."),
            ("3.7.0-0", "discovery", "Use --initial-cluster."),
            ("3.5.24-0", "feature-gates", "It was added in etcd 3.6.0."),
            ("3.5.24-0", "memory-mlock", "Use --experimental-memory-mlock."),
            ("3.4.13-0", "socket-reuse-port", "It was added in etcd 3.5.0."),
            ("3.5.6-0", "tls-min-version", "It was added in etcd 3.5.8."),
            ("3.5.24-0", "quota-backend-byte", "Did you mean --quota-backend-bytes?"),
            ("latest", "quota-backend-byte", "Did you mean --quota-backend-bytes?"),
            ("3.5.24-0", "ETCD_QUOTA_BACKEND_BYTE", "Did you mean ETCD_QUOTA_BACKEND_BYTES?"),
        ] {
            let findings = check(etcd, name, "true");
            assert_eq!(findings.len(), 1, "{etcd} {name} {findings:#?}");
            assert_eq!(
                (findings[0].summary, findings[0].help.clone()),
                (MISSING, Some(help.into()))
            );
        }
        for (etcd, name, value) in [
            ("3.4.13-0", "debug", "true"),
            ("3.5.24-0", "enable-v2", "false"),
            ("3.6.5-0", "experimental-memory-mlock", "true"),
            ("3.7.0-0", "quota-backend-bytes", "8589934592"),
            ("3.8.0", "max-learners", "2"),
            ("latest", "experimental-memory-mlock", "true"),
            ("3.5.24-0", "ETCD_UNSUPPORTED_ARCH", "arm"),
            ("3.5.24-0", "ETCD_MAX_TXN_OPS", "256"),
        ] {
            assert_eq!(check(etcd, name, value), [], "{etcd} {name}");
        }
    }

    #[test]
    fn rejects_forbidden_flags() {
        for (name, summary) in [
            ("force-new-cluster", "Flag would split the cluster"),
            ("force-new-cluster-bump-amount", "Flag would split the cluster"),
            ("ETCD_FORCE_NEW_CLUSTER", "Flag would split the cluster"),
            ("config-file", "Flag makes etcd ignore all other flags"),
            ("ETCD_CONFIG_FILE", "Flag makes etcd ignore all other flags"),
        ] {
            let findings = check("3.6.5-0", name, "1");
            assert_eq!(findings.iter().map(|f| f.summary).collect::<Vec<_>>(), [summary], "{name}");
        }
    }

    #[test]
    fn rejects_command_substitution() {
        for value in ["$(hostname -s)", "`hostname`"] {
            assert_eq!(check("3.5.24-0", "initial-cluster-token", value).len(), 1);
        }
        assert_eq!(check("3.5.24-0", "initial-cluster-token", "$a"), []);
    }

    #[test]
    fn managed_flags_require_override_flags() {
        let args = [Arg::new("name", "x"), Arg::new("key-file", "y"), Arg::new("log-level", "z")];
        let summaries = |permitted: &[String]| owned_flags(&args, permitted).len();
        assert_eq!(summaries(&[]), 2);
        assert_eq!(summaries(&["name".to_owned()]), 1);
        assert_eq!(owned_flags(&[Arg::new("--name", "x")], &[]).len(), 1);
        assert_eq!(needless_overrides(&["name".to_owned(), "nmae".to_owned()]).len(), 1);
    }
}
