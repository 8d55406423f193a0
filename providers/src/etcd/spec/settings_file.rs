//! A member's configuration file: a systemd environment file or etcd's YAML.
//!
//! With a YAML file, etcd ignores flags and variables, and silently skips unknown keys. TLS
//! settings are nested in sections, and durations are in nanoseconds (server/embed/config.go).

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_transport::script::parse_environment_file;
use serde_json::{Map, Value};

use super::flag_table::{Kind, flag_names, kind};
use super::flags::Arg;
use super::version::EtcdRelease;
use crate::kube_formats::duration::parse_duration;
use crate::kube_formats::yaml;

const CLIENT: &str = "client-transport-security";
const PEER: &str = "peer-transport-security";
/// The keys of both TLS sections. The flags have the same names, prefixed with `peer-` for peers.
const TLS: [&str; 7] = [
    "auto-tls",
    "cert-file",
    "client-cert-auth",
    "client-cert-file",
    "client-key-file",
    "key-file",
    "trusted-ca-file",
];
/// The other flags whose YAML key differs from their name, as (flag, section, key).
const RENAMED: [(&str, Option<&str>, &str); 7] = [
    ("client-cert-allowed-hostname", Some(CLIENT), "allowed-hostname"),
    ("experimental-snapshot-catchup-entries", None, "experimental-snapshot-catch-up-entries"),
    ("peer-cert-allowed-cn", Some(PEER), "allowed-cn"),
    ("peer-cert-allowed-hostname", Some(PEER), "allowed-hostname"),
    ("peer-skip-client-san-verification", Some(PEER), "skip-client-san-verification"),
    ("socket-reuse-address", Some("socket-options"), "reuse-address"),
    ("socket-reuse-port", Some("socket-options"), "reuse-port"),
];
/// Defaults that etcd 3.4 and 3.5 apply only to flags, as (flag that needs it, key, default).
/// Without a mode, for example, etcd ignores `auto-compaction-retention` and never compacts.
const FLAG_DEFAULTS: [(&str, &str, &str); 3] = [
    ("auto-compaction-retention", "auto-compaction-mode", "periodic"),
    (TRACING, "experimental-distributed-tracing-address", "localhost:4317"),
    (TRACING, "experimental-distributed-tracing-service-name", "etcd"),
];
const TRACING: &str = "experimental-enable-distributed-tracing";

/// The format of a configuration file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingsFormat {
    /// `ETCD_NAME="infra0"`, for systemd's `EnvironmentFile`.
    Environment,
    /// `name: infra0`, for `--config-file`.
    Yaml,
}

impl SettingsFormat {
    /// Infers the format from the file extension.
    pub fn of(path: &str) -> SettingsFormat {
        let is_yaml = path.ends_with(".yml") || path.ends_with(".yaml");
        if is_yaml { SettingsFormat::Yaml } else { SettingsFormat::Environment }
    }

    /// Renders flags in this format.
    pub fn write(self, flags: &[Arg]) -> String {
        match self {
            SettingsFormat::Environment => flags.iter().map(variable).collect(),
            SettingsFormat::Yaml => write_yaml(flags),
        }
    }

    /// Parses flags by name, skipping anything that is not a setting.
    pub fn read(self, text: &str) -> BTreeMap<String, String> {
        match self {
            SettingsFormat::Environment => flags_in_variables(parse_environment_file(text)),
            SettingsFormat::Yaml => read_yaml(text),
        }
    }
}

/// Formats a flag as a variable. systemd expands nothing, so only `\` and `"` need escaping.
fn variable(flag: &Arg) -> String {
    let name = flag.name.to_ascii_uppercase().replace('-', "_");
    let value = flag.value.replace('\\', "\\\\").replace('"', "\\\"");
    format!("ETCD_{name}=\"{value}\"\n")
}

/// Returns the settings among environment variables, by flag name.
pub(crate) fn flags_in_variables(
    variables: impl IntoIterator<Item = (String, String)>,
) -> BTreeMap<String, String> {
    let flag = |(name, value): (String, String)| {
        Some((name.strip_prefix("ETCD_")?.to_ascii_lowercase().replace('_', "-"), value))
    };
    variables.into_iter().filter_map(flag).collect()
}

/// Returns true if etcd reads the flag from a YAML file. An unknown release counts as the newest.
pub fn has_yaml_key(flag: &str, release: Option<EtcdRelease>) -> bool {
    let since =
        |minor, patch| release.is_none_or(|release| release >= EtcdRelease::v3(minor, patch));
    match flag {
        "client-crl-file" | "peer-crl-file" | "raft-read-timeout" | "raft-write-timeout" => false,
        "experimental-peer-skip-client-san-verification" => since(6, 0),
        "discovery-fallback" => release.is_none() || !since(6, 0),
        "discovery-proxy" | "discovery-srv" | "discovery-srv-name" => true,
        _ if RENAMED.iter().any(|(renamed, ..)| *renamed == flag) => since(5, 16),
        _ => !flag.starts_with("discovery-"),
    }
}

/// Returns the section and key of a flag in the YAML file.
fn yaml_key(flag: &str) -> (Option<&'static str>, &str) {
    let (section, key) = flag.strip_prefix("peer-").map_or((CLIENT, flag), |key| (PEER, key));
    match RENAMED.iter().find(|(renamed, ..)| *renamed == flag) {
        Some((_, section, key)) => (*section, key),
        None if TLS.contains(&key) => (Some(section), key),
        None => (None, flag),
    }
}

fn write_yaml(flags: &[Arg]) -> String {
    let mut document = Value::Object(Map::new());
    for (name, key, default) in FLAG_DEFAULTS.iter() {
        if flags.iter().any(|flag| flag.name == *name) {
            document[*key] = (*default).into();
        }
    }
    for flag in flags {
        match yaml_key(&flag.name) {
            (Some(section), key) => document[section][key] = typed(flag),
            (None, key) => document[key] = typed(flag),
        }
    }
    yaml::document(&document)
}

/// Converts a value to the type of its field in etcd's Go configuration struct.
fn typed(flag: &Arg) -> Value {
    let text = flag.value.as_str();
    let nanoseconds = |text| i64::try_from(parse_duration(text)?.whole_nanoseconds()).ok();
    let typed = match kind(&flag.name) {
        Some(Kind::Bool) => Some(text.starts_with(['1', 't', 'T']).into()),
        Some(Kind::Bytes | Kind::Int) => text.parse::<i64>().ok().map(Value::from),
        Some(Kind::Uint) => text.parse::<u64>().ok().map(Value::from),
        Some(Kind::Duration) => nanoseconds(text).map(Value::from),
        Some(Kind::List | Kind::Logs) => Some(text.split_terminator(',').collect()),
        _ => None,
    };
    typed.unwrap_or_else(|| text.into())
}

/// Reads only the keys that etcd reads, so that adoption does not activate a misplaced key.
fn read_yaml(text: &str) -> BTreeMap<String, String> {
    let document: Value = quorate_engine::yaml::read(text).unwrap_or_default();
    let read = |flag: &str| {
        let (section, key) = yaml_key(flag);
        let value = section.map_or(&document, |section| &document[section]).get(key)?;
        Some((flag.to_owned(), flag_value(flag, value)?))
    };
    flag_names().filter(|flag| has_yaml_key(flag, None)).filter_map(read).collect()
}

/// The inverse of [`typed`]. Returns `None` for a key without a value.
fn flag_value(flag: &str, value: &Value) -> Option<String> {
    if kind(flag) == Some(&Kind::Duration)
        && let Some(nanoseconds) = value.as_u64()
    {
        return Some(format!("{:?}", Duration::from_nanos(nanoseconds)).replace('µ', "u"));
    }
    match value {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        Value::Array(elements) => {
            let texts = elements.iter().filter_map(|element| flag_value(flag, element));
            Some(texts.collect::<Vec<_>>().join(","))
        }
        _ => Some(value.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flags() -> Vec<Arg> {
        [
            ("cert-file", "/etc/etcd/a.pem"),
            ("client-cert-auth", "true"),
            ("heartbeat-interval", "250"),
            ("initial-cluster", "a=https://10.0.0.6:2380,b=https://10.0.0.7:2380"),
            ("grpc-keepalive-min-time", "5s"),
            ("log-outputs", "stderr"),
            ("name", "1"),
            ("peer-cert-file", "/etc/etcd/a.pem"),
        ]
        .map(|(name, value)| Arg::new(name, value))
        .to_vec()
    }

    #[test]
    fn environment_file_uses_systemd_quoting() {
        let text = SettingsFormat::Environment.write(&flags());
        assert!(
            text.starts_with(
                "ETCD_CERT_FILE=\"/etc/etcd/a.pem\"\nETCD_CLIENT_CERT_AUTH=\"true\"\n"
            )
        );
        let all = SettingsFormat::Environment.read(&text);
        assert!(flags().iter().all(|flag| all[&flag.name] == flag.value), "{all:?}");
        let odd = Arg::new("name", r#"a "b" \ c"#);
        let text = SettingsFormat::Environment.write(std::slice::from_ref(&odd));
        assert_eq!(text, "ETCD_NAME=\"a \\\"b\\\" \\\\ c\"\n");
        let by_hand = "# x\n ETCD_NAME='a'\nOTHER=1\nETCD_DATA_DIR=/x\n";
        let read = SettingsFormat::Environment.read(by_hand);
        assert_eq!((read["name"].as_str(), read["data-dir"].as_str(), read.len()), ("a", "/x", 2));
    }

    #[test]
    fn yaml_has_tls_sections_and_typed_values() {
        let text = SettingsFormat::Yaml.write(&flags());
        let expected = "client-transport-security:\n  cert-file: /etc/etcd/a.pem\n  client-cert-auth: true\n\
                        grpc-keepalive-min-time: 5000000000\nheartbeat-interval: 250\n\
                        initial-cluster: a=https://10.0.0.6:2380,b=https://10.0.0.7:2380\n\
                        log-outputs:\n- stderr\nname: \"1\"\npeer-transport-security:\n  cert-file: /etc/etcd/a.pem\n";
        assert_eq!(text, expected);
        let read = SettingsFormat::Yaml.read(&text);
        assert_eq!(read["peer-cert-file"], "/etc/etcd/a.pem");
        assert_eq!(read["client-cert-auth"], "true");
        assert_eq!(
            (SettingsFormat::of("/etc/default/etcd"), SettingsFormat::of("/x.yml")),
            (SettingsFormat::Environment, SettingsFormat::Yaml)
        );
        assert!(SettingsFormat::Yaml.read("- a").is_empty());
    }

    #[test]
    fn yaml_is_read_back_as_flag_values() {
        let mut flags = flags();
        flags.extend(
            [
                ("cipher-suites", "A,B"),
                ("peer-cert-allowed-cn", "a,b"),
                ("socket-reuse-port", "true"),
                ("warning-apply-duration", "1.5ms"),
            ]
            .map(|(name, value)| Arg::new(name, value)),
        );
        let read = SettingsFormat::Yaml.read(&SettingsFormat::Yaml.write(&flags));
        assert_eq!(read, flags.into_iter().map(|flag| (flag.name, flag.value)).collect());
    }

    #[test]
    fn yaml_lists_are_joined_and_keys_that_etcd_ignores_are_skipped() {
        let text = "log-outputs: [stderr, /var/log/etcd.log]\nwal-dir:\ncert-file: /misplaced\n\
                    peer-crl-file: /x\nclient-transport-security:\n";
        let expected = [("log-outputs".to_owned(), "stderr,/var/log/etcd.log".to_owned())];
        assert_eq!(SettingsFormat::Yaml.read(text), expected.into());
    }
}
