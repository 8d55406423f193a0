//! Finds what takes precedence over the kubelet's configuration file: its flags, and then the
//! drop-ins in `--config-dir`. (kubernetes.io: "Set Kubelet Parameters Via A Configuration File")
//!
//! The kubelet's `/configz` has the merged result, but a worker has no credentials to read it, and
//! it says neither where a value comes from nor what the next start would have.

use quorate_engine::world::KubeletSetting;
use serde_json::Value as Json;

use super::kubelet_settings::Kubelet;

/// The fields whose flag does not have the same letters, and their flags.
/// (cmd/kubelet/app/options/options.go: `AddKubeletConfigFlags`)
const FLAGS: [(&str, &str); 17] = [
    ("authentication.anonymous.enabled", "anonymous-auth"),
    ("authentication.webhook.cacheTTL", "authentication-token-webhook-cache-ttl"),
    ("authentication.webhook.enabled", "authentication-token-webhook"),
    ("authentication.x509.clientCAFile", "client-ca-file"),
    ("eventRecordQPS", "event-qps"),
    ("imageGCHighThresholdPercent", "image-gc-high-threshold"),
    ("imageGCLowThresholdPercent", "image-gc-low-threshold"),
    ("imageMinimumGCAge", "minimum-image-ttl-duration"),
    ("logging.flushFrequency", "log-flush-frequency"),
    ("logging.verbosity", "v"),
    ("podPidsLimit", "pod-max-pids"),
    ("registryPullQPS", "registry-qps"),
    ("reservedSystemCPUs", "reserved-cpus"),
    ("serverTLSBootstrap", "rotate-server-certificates"),
    ("staticPodPath", "pod-manifest-path"),
    ("staticPodURL", "manifest-url"),
    ("staticPodURLHeader", "manifest-url-header"),
];

/// Returns what gives the kubelet another value than its file has, as a clause.
pub(super) fn find(kubelet: &Kubelet<'_>, setting: &KubeletSetting) -> Option<String> {
    let KubeletSetting { file, field, value } = setting;
    if let Some((flag, given)) = in_flags(&kubelet.arguments, field) {
        let reason = format!("the kubelet's flag --{} overrides {field}", flag.escape_debug());
        return differs(given, value).then_some(reason);
    }
    if let Some((path, given)) = in_drop_ins(kubelet, field) {
        let reason = format!("{} overrides {field}", path.escape_debug());
        return differs(&given, value).then_some(reason);
    }
    let config = kubelet.path_flag("config")?;
    if config == file || !kubelet.host.denies(&["test", config, "-ef", file]) {
        return None;
    }
    Some(format!("the kubelet's --config does not name {file}, which has {field}"))
}

/// Returns true if one of the kubelet's `arguments` takes precedence over a field of its file.
pub fn is_set_by_kubelet_flag(arguments: &[String], field: &str) -> bool {
    in_flags(arguments, field).is_some()
}

fn differs(given: &str, wanted: &str) -> bool {
    !given.replace(' ', "").eq_ignore_ascii_case(&wanted.replace(' ', ""))
}

/// Returns the last flag that sets a field, and the value that it gives to the field.
fn in_flags<'a>(arguments: &'a [String], field: &str) -> Option<(&'a str, &'a str)> {
    let mut dropped_by = None;
    for words in arguments.chunk_by(|_, next| !next.starts_with('-')).rev() {
        let word = words.first()?.trim_start_matches('-');
        let next = words.get(1).map_or("true", String::as_str);
        let (flag, value) = word.split_once('=').unwrap_or((word, next));
        if is_flag_of(flag, field) {
            return Some((flag, value));
        }
        // A map is written as `--eviction-hard=memory.available<1Gi,nodefs.available<5%`.
        let Some((map, key)) = field.split_once('.') else { continue };
        if !is_flag_of(flag, map) {
            continue;
        }
        let mut entries = value.split(',').filter_map(|entry| entry.split_once(['=', '<']));
        if let Some((_, value)) = entries.rfind(|(name, _)| name.trim() == key) {
            return Some((flag, value));
        }
        // Feature gates are merged with those in the file. Any other map is replaced.
        if map != "featureGates" {
            dropped_by = Some((flag, ""));
        }
    }
    dropped_by
}

fn is_flag_of(flag: &str, field: &str) -> bool {
    let listed = FLAGS.iter().find(|(name, _)| *name == field);
    let letters = |name: &str| name.replace(['-', '_', '.'], "").to_ascii_lowercase();
    letters(flag) == letters(listed.map_or(field, |(_, flag)| flag))
}

/// Returns the last drop-in that sets a field, and its value.
fn in_drop_ins<'h>(kubelet: &Kubelet<'h>, field: &str) -> Option<(&'h str, String)> {
    let host = kubelet.host;
    let dir = kubelet.path_flag("config-dir").filter(|dir| !dir.is_empty())?;
    let mut paths: Vec<&str> =
        host.output(&["find", "-H", dir, "-name", "*.conf"])?.lines().collect();
    paths.sort_unstable();
    paths.into_iter().rev().find_map(|path| Some((path, text_at(&host.document(path)?, field)?)))
}

/// Follows the path of a field, whose last key may contain dots.
fn text_at(document: &Json, field: &str) -> Option<String> {
    if let Some(value) = document.get(field) {
        return Some(text(value));
    }
    let (key, rest) = field.split_once('.')?;
    text_at(document.get(key)?, rest)
}

fn text(value: &Json) -> String {
    match value {
        Json::String(value) => value.clone(),
        Json::Array(elements) => elements.iter().map(text).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}
