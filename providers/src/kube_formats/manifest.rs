//! The objects of a manifest: YAML documents, as `kubectl apply` takes them.

use std::collections::BTreeSet;
use std::fmt;

use quorate_engine::yaml::{self, YamlError};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

/// What identifies an object in the API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectRef {
    /// `apps/v1`
    pub api_version: String,
    /// `DaemonSet`
    pub kind: String,
    /// `None` for an object of the whole cluster, or of the namespace `default`.
    pub namespace: Option<String>,
    /// Its name.
    pub name: String,
}

impl ObjectRef {
    /// Returns its API group, which is empty for the core group.
    pub fn group(&self) -> &str {
        self.api_version.rsplit_once('/').map_or("", |(group, _)| group)
    }

    /// Returns its namespace, if its kind has namespaces.
    pub fn namespace_or_default(&self) -> &str {
        self.namespace.as_deref().unwrap_or("default")
    }

    /// Returns a text that is equal for two references to one object, in any version of its API.
    pub fn key(&self) -> String {
        [self.group(), &self.kind, self.namespace_or_default(), &self.name].join("/")
    }
}

/// `DaemonSet kube-flannel/kube-flannel-ds`
impl fmt::Display for ObjectRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.namespace {
            Some(namespace) => write!(f, "{} {namespace}/{}", self.kind, self.name),
            None => write!(f, "{} {}", self.kind, self.name),
        }
    }
}

/// A declared object.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Object {
    /// Its identity.
    pub id: ObjectRef,
    /// The whole document.
    pub document: Json,
}

impl Object {
    /// Returns the images of its containers, if it is a pod or has a pod template.
    pub fn images(&self) -> impl Iterator<Item = &str> {
        let pod_specs = ["/spec", "/spec/template/spec", "/spec/jobTemplate/spec/template/spec"];
        let specs = pod_specs.into_iter().filter_map(|pointer| self.document.pointer(pointer));
        let lists = specs.flat_map(|spec| [&spec["initContainers"], &spec["containers"]]);
        let containers = lists.filter_map(Json::as_array).flatten();
        containers.filter_map(|container| container["image"].as_str())
    }

    /// Returns true for a Secret that has more than a name and a type. Without data, a Secret is a
    /// placeholder that a controller fills, as in MetalLB's manifest.
    pub fn has_secret_data(&self) -> bool {
        // Any other field counts, because a misspelled `stringData` is as secret as a correct one.
        const WITHOUT_DATA: [&str; 5] = ["apiVersion", "immutable", "kind", "metadata", "type"];
        // kubectl keeps a copy of the whole object here.
        const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
        if self.id.kind != "Secret" || !self.id.group().is_empty() {
            return false;
        }
        if !is_blank(&self.document["metadata"]["annotations"][LAST_APPLIED]) {
            return true;
        }
        let mut fields = self.document.as_object().into_iter().flatten();
        fields.any(|(name, value)| !WITHOUT_DATA.contains(&name.as_str()) && !is_blank(value))
    }

    /// Returns what it grants, if it is a RoleBinding or a ClusterRoleBinding.
    pub fn role_binding(&self) -> Option<RoleBinding> {
        let named = |reference: &Json| {
            let field = |name| reference[name].as_str().unwrap_or("?");
            match reference["namespace"].as_str() {
                Some(namespace) => format!("{} {namespace}/{}", field("kind"), field("name")),
                None => format!("{} {}", field("kind"), field("name")),
            }
        };
        let subjects = self.document.get("subjects")?.as_array()?.iter().map(named).collect();
        Some(RoleBinding { role: named(self.document.get("roleRef")?), subjects })
    }
}

fn is_blank(value: &Json) -> bool {
    match value {
        Json::Null => true,
        Json::String(text) => text.is_empty(),
        Json::Object(entries) => entries.values().all(is_blank),
        _ => false,
    }
}

/// A role, and who gets it.
pub struct RoleBinding {
    /// `ClusterRole cluster-admin`
    pub role: String,
    /// Each like `User system:anonymous`.
    pub subjects: Vec<String>,
}

/// Returns the objects of a manifest, in its order.
///
/// # Errors
/// Returns a sentence that says what is wrong, and where.
pub fn parse(text: &str) -> Result<Vec<Object>, String> {
    let text = &as_yaml_stream(text);
    let documents = yaml::read_manifest(text).map_err(|error| invalid_yaml(text, &error))?;
    let mut objects = Vec::new();
    for (number, document) in (1..).zip(documents.into_iter().filter(|it| !it.is_null())) {
        add(document, &mut objects).map_err(|why| format!("Document {number} {why}."))?;
    }
    let mut keys = BTreeSet::new();
    if let Some(repeated) = objects.iter().find(|object| !keys.insert(object.id.key())) {
        return Err(format!("{} is declared twice.", repeated.id));
    }
    Ok(objects)
}

/// Rewrites the two forms that kubectl takes and YAML does not: JSON objects in a row, and a byte
/// order mark at the start of each document, as in files that were joined with `cat`.
/// (k8s.io/apimachinery, pkg/util/yaml/decoder.go: `YAMLOrJSONDecoder`)
fn as_yaml_stream(text: &str) -> String {
    match json_objects(text) {
        Some(objects) => objects.join("\n---\n"),
        None => text.replace("---\n\u{feff}", "---\n").replace("---\r\n\u{feff}", "---\r\n"),
    }
}

/// Splits a text that consists of JSON objects.
fn json_objects(text: &str) -> Option<Vec<&str>> {
    let mut stream = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    let mut objects = Vec::new();
    let mut start = 0;
    while let Some(parsed) = stream.next() {
        parsed.ok()?;
        objects.push(text[start..stream.byte_offset()].trim());
        start = stream.byte_offset();
    }
    objects.iter().all(|object| object.starts_with('{')).then_some(objects)
}

fn invalid_yaml(text: &str, error: &YamlError) -> String {
    let detail = format!("This is not valid YAML: {error}.");
    // The line could be the data of a Secret, which would be refused next.
    if text.lines().any(|line| line.contains("kind") && line.contains("Secret")) {
        return detail;
    }
    match (1..).zip(text.lines()).find(|(number, _)| Some(*number) == error.line) {
        Some((number, line)) => {
            format!("{detail}\nLine {number} of the manifest is: {}", line.trim())
        }
        None => detail,
    }
}

/// Takes the items out of a list. An object such as an `IPAllowList` has no `items`, and is none.
fn take_items(document: &mut Json) -> Option<Vec<Json>> {
    let item_kind = document["kind"].as_str()?.strip_suffix("List")?.to_owned();
    let mut items = match document.get_mut("items")? {
        Json::Array(items) => std::mem::take(items),
        Json::Null => Vec::new(),
        _ => return None,
    };
    // The API leaves the type out of the items of a list such as `ConfigMapList`.
    for item in items.iter_mut().filter_map(Json::as_object_mut) {
        if !item_kind.is_empty() && !item.contains_key("kind") {
            item.insert("kind".into(), item_kind.as_str().into());
            item.entry("apiVersion").or_insert_with(|| document["apiVersion"].clone());
        }
    }
    Some(items)
}

/// Adds the object of a document, or the items of a list.
fn add(mut document: Json, objects: &mut Vec<Object>) -> Result<(), String> {
    if document.is_string() {
        return Err("is plain text, and not an object. A manifest is the YAML itself, and not a \
                    path or a URL. Save it beside the configuration, and read it with \
                    file(\"NAME.yaml\")"
            .to_owned());
    }
    if let Some(items) = take_items(&mut document) {
        return items.into_iter().try_for_each(|item| add(item, objects));
    }
    // Charts render this for an object without a namespace.
    if let Some(Json::Object(metadata)) = document.get_mut("metadata") {
        metadata.retain(|field, value| field != "namespace" || *value != "");
    }
    let required = |path| name_at(&document, path)?.ok_or_else(|| format!("has no {path}"));
    let id = ObjectRef {
        api_version: required("apiVersion")?,
        kind: required("kind")?,
        name: required("metadata.name")?,
        namespace: name_at(&document, "metadata.namespace")?,
    };
    if !matches!(document["metadata"]["annotations"], Json::Null | Json::Object(_)) {
        return Err("has annotations that are not a map".to_owned());
    }
    objects.push(Object { id, document });
    Ok(())
}

/// Reads a field that becomes part of a URL, and of the commands that an error advises.
fn name_at(document: &Json, path: &str) -> Result<Option<String>, String> {
    let punctuation = if path == "apiVersion" { "-./" } else { "-._:@" };
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || punctuation.contains(letter);
    let is_valid = |text: &str| {
        text.starts_with(|first: char| first.is_ascii_alphanumeric())
            && text.chars().all(is_allowed)
            && text.matches('/').count() <= 1
    };
    match path.split('.').fold(document, |parent, name| &parent[name]) {
        Json::Null => Ok(None),
        Json::String(text) if is_valid(text) => Ok(Some(text.clone())),
        other => Err(format!("has the invalid {path} {other}")),
    }
}

/// Returns the registry of an image, with its port. (distribution/reference, `splitDockerDomain`)
pub fn registry_of(image: &str) -> &str {
    match image.split_once('/') {
        Some((host, _)) if host != "docker.io" && host.contains(['.', ':']) => host,
        _ => "registry-1.docker.io",
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const NAMESPACE: &str = "{apiVersion: v1, kind: Namespace, metadata: {name: a}}";

    #[test]
    fn objects_keep_their_order_and_lists_are_opened() {
        let pod = "{apiVersion: v1, kind: Pod, metadata: {name: b, namespace: a},
                    mode: 0644, spec: {containers: [{image: web}]}}";
        let text = format!("# a\n---\n{NAMESPACE}\n---\n---\n{{kind: List, items: [{pod}]}}\n");
        let objects = parse(&text).unwrap();
        assert_eq!(
            Vec::from_iter(objects.iter().map(|it| it.id.to_string())),
            ["Namespace a", "Pod a/b"]
        );
        assert_eq!(objects[1].document["mode"], 0o644);
        assert_eq!(Vec::from_iter(objects[1].images()), ["web"]);
    }

    #[test]
    fn mistakes_are_located() {
        for (second, expected) in [
            ("kind: Pod\n  name: b", "Line 4 of the manifest is: name: b"),
            ("{apiVersion: v1, kind: Pod}", "Document 2 has no metadata.name."),
            ("a: b", "Document 2 has no apiVersion."),
            ("extra.yaml", "read it with file("),
            ("https://example.org/a.yaml", "not a path or a URL"),
            ("{apiVersion: v1, kind: Pod, metadata: {name: a/../b}}", "invalid metadata.name"),
            (NAMESPACE, "Namespace a is declared twice."),
        ] {
            let error = parse(&format!("{NAMESPACE}\n---\n{second}\n")).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn ordinary_forms_give_the_same_object() {
        let expected = parse(NAMESPACE).unwrap();
        let comments = "  # old\n".repeat(33);
        for text in [
            format!("apiVersion: v1\nkind: Namespace\nmetadata:\n{comments}  name: a\n"),
            NAMESPACE.replace("name: a", "name: b, name: a"),
            NAMESPACE.replace("name: a", "name: a, namespace: ''"),
            format!("# a\r\n---\r\n\u{feff}{NAMESPACE}\r\n"),
            format!("{{kind: List, items: null}}\n---\n{NAMESPACE}"),
            "{apiVersion: v1, kind: NamespaceList, items: [{metadata: {name: a}}]}".to_owned(),
        ] {
            assert_eq!(parse(&text).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn any_number_of_yaml_documents_or_json_objects_is_read() {
        let object = |number| {
            let metadata = json!({ "name": format!("a{number}") });
            json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": metadata }).to_string()
        };
        let objects = Vec::from_iter((0..1025).map(object));
        for separator in ["\n---\n", "\n", ""] {
            assert_eq!(parse(&objects.join(separator)).unwrap().len(), 1025);
        }
    }

    #[test]
    fn object_whose_kind_ends_in_list_is_unchanged() {
        let document =
            json!({ "apiVersion": "a.org/v1", "kind": "IPAllowList", "metadata": { "name": "a" } });
        assert_eq!(parse(&document.to_string()).unwrap()[0].document, document);
    }

    #[test]
    fn only_a_secret_with_data_is_secret() {
        let last_applied = "annotations: {kubectl.kubernetes.io/last-applied-configuration: x}";
        for (metadata, fields, expected) in [
            ("", "", false),
            ("", "type: kubernetes.io/service-account-token", false),
            ("", "data: {}, stringData: null", false),
            ("", "data: {tls.key: ''}", false),
            ("", "data: {a: eA==}", true),
            ("", "stringData: {a: x}", true),
            ("", "stringdata: {a: 1234}", true),
            (last_applied, "", true),
        ] {
            let text = format!(
                "{{apiVersion: v1, kind: Secret, metadata: {{name: a, {metadata}}}, {fields}}}"
            );
            assert_eq!(parse(&text).unwrap()[0].has_secret_data(), expected, "{text}");
        }
    }

    #[test]
    fn invalid_line_of_a_secret_is_not_quoted() {
        let error = parse("kind: Secret\nstringData:\n  password: hunter: 2\n").unwrap_err();
        assert!(error.contains("line 3") && !error.contains("hunter"), "{error}");
    }

    #[test]
    fn image_without_a_host_is_on_docker_hub() {
        assert_eq!(registry_of("ghcr.io/flannel-io/flannel:v1"), "ghcr.io");
        assert_eq!(registry_of("calico/node:v3"), "registry-1.docker.io");
        assert_eq!(registry_of("nginx:1.29"), "registry-1.docker.io");
    }
}
