//! The fields of a `KubeletConfiguration`, and their types. (k8s.io/kubelet,
//! config/v1beta1/types.go, and k8s.io/component-base for `logging` and `tracing`)
//!
//! The list is that of one release. A field that an older one lacks is found by that release's
//! kubeadm, before any kubelet gets it.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use quorate_engine::suggest::did_you_mean;
use serde_json::{Map, Value as Json};

use super::duration::parse_duration;

/// The minor version of Kubernetes that the list is from.
pub const MINOR_VERSION: u32 = 37;

/// The type of each field, by path. `*` stands for each element of a list or a map.
static TYPES: LazyLock<BTreeMap<&str, &str>> = LazyLock::new(|| {
    include_str!("kubelet_fields.txt").lines().filter_map(|line| line.split_once(' ')).collect()
});

/// A field that is not in the list.
#[derive(Debug)]
pub struct UnknownField {
    /// Its path, such as `logging.verbosty`.
    pub path: String,
    /// The advice, if a field beside it has a similar name.
    pub suggestion: Option<String>,
}

/// Returns the unknown top-level fields.
pub fn unknown_fields(fields: &Map<String, Json>) -> Vec<UnknownField> {
    unknown_among("", fields)
}

/// Returns the unknown fields below the top level.
pub fn unknown_inner_fields(fields: &Map<String, Json>) -> Vec<UnknownField> {
    fields.iter().flat_map(|(name, value)| unknown_below(name, value)).collect()
}

/// `path` is the key of the value in [`TYPES`].
fn unknown_below(path: &str, value: &Json) -> Vec<UnknownField> {
    match value {
        Json::Array(elements) => {
            let each = format!("{path}.*");
            elements.iter().flat_map(|element| unknown_below(&each, element)).collect()
        }
        Json::Object(entries) => {
            let mut unknown = unknown_among(&format!("{path}."), entries);
            for (name, entry) in entries {
                unknown.extend(unknown_below(&format!("{path}.{name}"), entry));
            }
            unknown
        }
        _ => Vec::new(),
    }
}

/// Checks the names in one map, whose fields have paths that begin with `prefix`.
fn unknown_among(prefix: &str, entries: &Map<String, Json>) -> Vec<UnknownField> {
    let below = TYPES.keys().filter_map(|path| path.strip_prefix(prefix));
    let known: Vec<&str> = below.filter(|name| !name.contains('.')).collect();
    // The user chooses the keys of such a map.
    if known.is_empty() || known == ["*"] {
        return Vec::new();
    }
    let unknown = entries.keys().filter(|name| !known.contains(&name.as_str()));
    let describe = |name: &String| UnknownField {
        path: format!("{prefix}{name}"),
        suggestion: did_you_mean(name, known.iter().copied()),
    };
    unknown.map(describe).collect()
}

/// Returns a sentence about the first value that has the wrong type. kubeadm converts nothing, so
/// it would refuse even `maxPods: "200"`.
pub fn type_error(fields: &Map<String, Json>) -> Option<String> {
    fields.iter().find_map(|(name, value)| type_error_at(name, name, value))
}

/// `path` is the key in [`TYPES`], and `shown` is how the user would name the field.
fn type_error_at(path: &str, shown: &str, value: &Json) -> Option<String> {
    if let Some(wanted) = unmet_requirement(TYPES.get(path)?, value) {
        return Some(format!("`{shown}` must be {wanted}."));
    }
    let each = format!("{path}.*");
    match value {
        Json::Array(elements) => elements.iter().enumerate().find_map(|(index, element)| {
            type_error_at(&each, &format!("{shown}[{index}]"), element)
        }),
        Json::Object(entries) => entries.iter().find_map(|(key, entry)| {
            let is_free_form = TYPES.contains_key(each.as_str());
            let path = if is_free_form { each.clone() } else { format!("{path}.{key}") };
            type_error_at(&path, &format!("{shown}.{key}"), entry)
        }),
        _ => None,
    }
}

fn unmet_requirement(type_name: &str, value: &Json) -> Option<&'static str> {
    let (is_met, requirement) = match type_name {
        "bool" => (value.is_boolean(), "true or false, without quotes"),
        "integer" => (value.is_i64(), "a whole number, without quotes"),
        "number" => (value.is_number(), "a number, without quotes"),
        "string" => (value.is_string(), "a string, in quotes"),
        "duration" => {
            (value.as_str().and_then(parse_duration).is_some(), "a duration, such as \"1m30s\"")
        }
        "scalar" => (value.is_string() || value.is_number(), "a string or a number"),
        "list" => (value.is_array(), "a list"),
        _ => (value.is_object(), "a map"),
    };
    if is_met || value.is_null() { None } else { Some(requirement) }
}

#[cfg(test)]
mod tests {
    use quorate_engine::yaml;

    use super::*;

    #[test]
    fn value_of_the_wrong_type_is_named() {
        for (fields, expected) in [
            ("maxPods: '200'", "`maxPods` must be a whole number"),
            ("maxPods: 1.5", "`maxPods` must be a whole number"),
            ("serializeImagePulls: 'no'", "`serializeImagePulls` must be true or false"),
            ("shutdownGracePeriod: 30", "`shutdownGracePeriod` must be a duration"),
            ("shutdownGracePeriod: '30'", "`shutdownGracePeriod` must be a duration"),
            ("clusterDNS: 10.96.0.10", "`clusterDNS` must be a list"),
            ("evictionHard: memory.available<5%", "`evictionHard` must be a map"),
            ("kubeReserved: {cpu: 1}", "`kubeReserved.cpu` must be a string"),
            ("featureGates: {A: 'true'}", "`featureGates.A` must be true or false"),
            ("authentication: {webhook: {enabled: 1}}", "`authentication.webhook.enabled` must"),
            ("reservedMemory: [{numaNode: a}]", "`reservedMemory[0].numaNode` must be a whole"),
        ] {
            let error = type_error(&yaml::read(fields).unwrap()).unwrap();
            assert!(error.starts_with(expected), "{fields}: {error}");
        }
    }

    #[test]
    fn inner_fields_are_checked_unless_the_user_chooses_their_names() {
        for (fields, expected) in [
            ("logging: {verbosty: 1}", &["logging.verbosty"][..]),
            ("authentication: {webhook: {cacheTtl: 1m}}", &["authentication.webhook.cacheTtl"]),
            ("reservedMemory: [{numa: 0, limits: {memory: 1Gi}}]", &["reservedMemory.*.numa"]),
            ("logging: {options: {json: {infoBufferSize: 0}}}", &[]),
            ("{evictionHard: {memory.available: 5%}, later: {a: 1}}", &[]),
        ] {
            let unknown = unknown_inner_fields(&yaml::read(fields).unwrap());
            assert_eq!(Vec::from_iter(unknown.iter().map(|field| &field.path)), expected);
        }
    }

    #[test]
    fn right_types_and_fields_of_later_releases_pass() {
        let fields = "{maxPods: 200, memoryThrottlingFactor: 1, syncFrequency: 0s, later: '1',
                       evictionHard: {memory.available: 5%}, logging: {flushFrequency: 0}}";
        assert_eq!(type_error(&yaml::read(fields).unwrap()), None);
    }
}
