//! Flattens Kubernetes and kubeadm documents, so that they can be compared field by field without
//! a schema.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value as Json};

use super::yaml::without_nulls;

/// The length at which a value is shortened in a message.
const MAX_SHOWN_LEN: usize = 200;

/// The values of a document by path, such as `apiServer.extraArgs.audit-log-path`.
///
/// An element of a list is known by its `name`, if it has one. So kubeadm's `extraArgs` have the
/// same paths as a map (v1beta3) and as a list (v1beta4).
pub type Fields = BTreeMap<String, String>;

/// Returns the fields of a document.
pub(crate) fn of(document: &Map<String, Json>) -> Fields {
    let mut fields = Fields::new();
    for (key, value) in document {
        add(&mut fields, key, value);
    }
    fields
}

/// Returns the fields of declared settings as kubeadm gets them, or `None` if they are no mapping.
///
/// A null is dropped before the settings are rendered, which can change what its parent means: a
/// flag with a null value is passed with an empty one.
pub fn of_declared(yaml: &str) -> Option<Fields> {
    Some(of(&parse_declared(yaml).ok()?))
}

/// Like [`of_declared`] for a merge patch, in which a null removes a field.
pub fn of_patch(yaml: &str) -> Option<Fields> {
    let patch: Map<String, Json> = quorate_engine::yaml::read(yaml).ok()?;
    let mut fields = of(&patch);
    fields.extend(null_paths(&patch).into_iter().map(|path| (path, "(removed)".to_owned())));
    Some(fields)
}

/// Returns the paths of the fields that a merge patch removes.
pub(crate) fn null_paths(patch: &Map<String, Json>) -> Vec<String> {
    let mut paths = Vec::new();
    for (name, value) in patch {
        match value {
            Json::Null => paths.push(name.clone()),
            Json::Object(inner) => {
                paths.extend(null_paths(inner).into_iter().map(|path| format!("{name}.{path}")));
            }
            _ => {}
        }
    }
    paths
}

/// Parses declared settings. Both the steps and the review of a plan begin with this.
///
/// # Errors
/// Says why the text is not a YAML mapping.
pub(crate) fn parse_declared(yaml: &str) -> Result<Map<String, Json>, String> {
    let map: Map<String, Json> =
        quorate_engine::yaml::read(yaml).map_err(|error| error.to_string())?;
    Ok(without_nulls(map.into()).as_object().cloned().unwrap_or_default())
}

/// Returns the fields of a YAML document, or `None` if it is not a mapping.
pub fn of_yaml(text: &str) -> Option<Fields> {
    let document: Json = quorate_engine::yaml::read(text).ok()?;
    Some(of(document.as_object()?))
}

/// Returns the fields of a static pod, except for its metadata. The path of a flag is the flag,
/// such as `--secure-port`. Text that is no pod has no fields.
pub(crate) fn of_pod(manifest: &str) -> Fields {
    let pod: Json = quorate_engine::yaml::read(manifest).unwrap_or_default();
    let Some(mut spec) = pod["spec"].as_object().cloned() else { return Fields::new() };
    let Some(Json::Array(containers)) = spec.get_mut("containers") else { return of(&spec) };
    if containers.is_empty() {
        return of(&spec);
    }
    // Any further container keeps its full path.
    let mut container = containers.remove(0).as_object().cloned().unwrap_or_default();
    let words = ["command", "args"].map(|key| container.remove(key).unwrap_or_default());
    let mut fields = of(&spec);
    fields.extend(of(&container));
    for word in words.iter().filter_map(Json::as_array).flatten() {
        let word = text(word);
        match word.split_once('=') {
            Some((flag, value)) if flag.starts_with('-') => append(&mut fields, flag, value),
            _ if word.starts_with('-') => append(&mut fields, &word, "true"),
            _ => append(&mut fields, "command", &word),
        }
    }
    // People write these defaults, and kubeadm omits them.
    fields.retain(|path, value| !(path.ends_with(".readOnly") && value == "false"));
    fields.retain(|path, value| !(path.ends_with(".hostPath.type") && value.is_empty()));
    fields
}

fn add(fields: &mut Fields, path: &str, value: &Json) {
    match value {
        Json::Null => {}
        Json::Object(map) => {
            for (key, value) in map {
                add(fields, &format!("{path}.{key}"), value);
            }
        }
        Json::Array(elements) => {
            for (index, element) in elements.iter().enumerate() {
                add_element(fields, path, index, element);
            }
        }
        scalar => append(fields, path, &text(scalar)),
    }
}

fn add_element(fields: &mut Fields, list: &str, index: usize, element: &Json) {
    let Json::Object(map) = element else { return add(fields, list, element) };
    let Some(name) = element["name"].as_str() else {
        return add(fields, &format!("{list}.{index}"), element);
    };
    let path = format!("{list}.{name}");
    if map.len() == 1 {
        return append(fields, &path, "");
    }
    for (key, value) in map {
        match key.as_str() {
            "name" => {}
            "value" => add(fields, &path, value),
            _ => add(fields, &format!("{path}.{key}"), value),
        }
    }
}

/// The values of a list, or of a repeated flag, are joined.
fn append(fields: &mut Fields, path: &str, value: &str) {
    match fields.get_mut(path) {
        Some(earlier) => *earlier = format!("{earlier}, {value}"),
        None => drop(fields.insert(path.to_owned(), value.to_owned())),
    }
}

fn text(scalar: &Json) -> String {
    scalar.as_str().map_or_else(|| scalar.to_string(), str::to_owned)
}

/// Returns true if `path` is the field `section`, or a field below it.
pub(crate) fn is_in(path: &str, section: &str) -> bool {
    path.strip_prefix(section).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Returns the paths whose values differ, or that only one document has.
pub(crate) fn differing<'f, T: PartialEq>(
    a: &'f BTreeMap<String, T>,
    b: &'f BTreeMap<String, T>,
) -> BTreeSet<&'f str> {
    let paths = a.keys().chain(b.keys());
    paths.filter(|path| a.get(*path) != b.get(*path)).map(String::as_str).collect()
}

/// Describes how a field changes, as an instruction: `set maxPods to 50 (now 110)`.
pub(crate) fn describe_change(path: &str, from: &Fields, to: &Fields) -> String {
    let name = path.escape_debug();
    let value_in = |fields: &Fields| fields.get(path).map(|value| shown(path, value));
    match (value_in(from), value_in(to)) {
        (Some(old), Some(new)) => format!("set {name} to {new} (now {old})"),
        (None, Some(new)) => format!("set {name} to {new}"),
        (Some(old), None) => format!("remove {name} (now {old})"),
        (None, None) => format!("remove {name}"),
    }
}

/// Returns true for an environment variable, in which proxy passwords and cloud credentials are
/// passed.
pub fn may_be_secret(path: &str) -> bool {
    // The user chooses the names in these lists, and could hide a mount by calling it `env`.
    const NAMED_BY_USER: [&str; 4] = ["extraArgs", "extraVolumes", "volumeMounts", "volumes"];
    let mut keys = path.split('.').take_while(|key| !NAMED_BY_USER.contains(key));
    keys.any(|key| key == "env" || key == "extraEnvs")
}

/// Formats a value for a message. It may come from a host, and so have any content.
pub(crate) fn shown(path: &str, value: &str) -> String {
    if may_be_secret(path) {
        return "(hidden)".to_owned();
    }
    let start: String = value.chars().take(MAX_SHOWN_LEN).collect();
    let ellipsis = if start.len() < value.len() { "..." } else { "" };
    format!("{start:?}{ellipsis}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fields(yaml: &str) -> Fields {
        of(&quorate_engine::yaml::read(yaml).unwrap())
    }

    #[test]
    fn extra_args_have_the_same_fields_in_both_api_versions() {
        let list = fields("apiServer: {extraArgs: [{name: b, value: '1'}, {name: a, value: x}]}");
        assert_eq!(list, fields("{apiServer: {extraArgs: {a: x, b: 1}}, dns: {}}"));
        assert_eq!(list["apiServer.extraArgs.b"], "1");
    }

    #[test]
    fn every_edit_of_a_pod_is_a_difference() {
        let pod = |container: &str, spec: &str| {
            of_pod(&format!("spec: {{containers: [{{name: a, {container}}}{spec}]}}"))
        };
        let original = pod("command: [a, --b=1]", "");
        for (container, spec, change) in [
            ("command: [a, --b=1, --c]", "", r#"remove --c (now "true")"#),
            ("command: [a, --b=1], args: [--b=2]", "", r#"set --b to "1" (now "1, 2")"#),
            ("command: [sh, --b=1]", "", r#"set command to "a" (now "sh")"#),
            ("command: [a]", "", r#"set --b to "1""#),
            ("command: [a, --b=1], env: [{name: K, value: v}]", "", "remove env.K (now (hidden))"),
            (
                "command: [a, --b=1]",
                r#", {name: "x\n", image: "y\n"}"#,
                r#"remove containers.x\n.image (now "y\n")"#,
            ),
        ] {
            let edited = pod(container, spec);
            let paths = differing(&edited, &original).into_iter();
            let changes: Vec<_> =
                paths.map(|path| describe_change(path, &edited, &original)).collect();
            assert_eq!(changes, [change]);
        }
    }
}
