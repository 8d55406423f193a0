//! The objects of a manifest: YAML documents, as `kubectl apply` takes them.

use std::collections::BTreeSet;
use std::fmt;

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
    // kubectl reads `defaultMode: 0644` as an octal number.
    let options = serde_saphyr::options! { legacy_octal_numbers: true };
    let documents: Vec<Json> = serde_saphyr::from_multiple_with_options(text, options)
        .map_err(|error| invalid_yaml(text, &error))?;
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

fn invalid_yaml(text: &str, error: &serde_saphyr::Error) -> String {
    let mut detail = format!("This is not valid YAML: {}.", error.without_snippet());
    let number = error.location().and_then(|location| usize::try_from(location.line()).ok());
    if let Some((number, line)) = (1..).zip(text.lines()).find(|(at, _)| Some(*at) == number) {
        detail += &format!("\nLine {number} of the manifest is: {}", line.trim());
    }
    detail
}

/// Adds the object of a document, or the items of a list.
fn add(mut document: Json, objects: &mut Vec<Object>) -> Result<(), String> {
    let is_list = document["kind"].as_str().is_some_and(|kind| kind.ends_with("List"));
    if is_list && let Json::Array(items) = document["items"].take() {
        return items.into_iter().try_for_each(|item| add(item, objects));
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
            ("text", "Document 2 has no apiVersion."),
            ("{apiVersion: v1, kind: Pod, metadata: {name: a/../b}}", "invalid metadata.name"),
            (NAMESPACE, "Namespace a is declared twice."),
        ] {
            let error = parse(&format!("{NAMESPACE}\n---\n{second}\n")).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn image_without_a_host_is_on_docker_hub() {
        assert_eq!(registry_of("ghcr.io/flannel-io/flannel:v1"), "ghcr.io");
        assert_eq!(registry_of("calico/node:v3"), "registry-1.docker.io");
        assert_eq!(registry_of("nginx:1.29"), "registry-1.docker.io");
    }
}
