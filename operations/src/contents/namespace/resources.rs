//! Finds the API path and the kind of each resource that a namespace has keys for.

use std::collections::BTreeSet;

use serde_json::Value as Json;

use super::api::{self, Api, elements, encoded, text};
use super::stored::StoredNamespace;

/// The collection of all CustomResourceDefinitions.
pub(super) const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

/// A type of object that the API server serves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Resource {
    /// Empty for the core group.
    pub group: String,
    pub version: String,
    pub plural: String,
    pub kind: String,
    pub short_names: Vec<String>,
    /// True if a CRD defines it.
    pub is_custom: bool,
}

impl Resource {
    /// Returns the name that its keys have: `deployments`, or `widgets.example.org`.
    pub fn name(&self) -> String {
        if self.is_custom { format!("{}.{}", self.plural, self.group) } else { self.plural.clone() }
    }

    /// Returns true for this built-in resource. A custom resource may have the same plural.
    pub fn is(&self, plural: &str) -> bool {
        !self.is_custom && self.plural == plural
    }

    /// Returns true if kubectl would accept this lower-case word for the resource.
    pub fn is_called(&self, word: &str) -> bool {
        let word = word.strip_suffix(&format!(".{}", self.group)).unwrap_or(word);
        word == self.plural
            || word == self.kind.to_lowercase()
            || self.short_names.iter().any(|short_name| short_name == word)
    }

    pub fn api_version(&self) -> String {
        match &*self.group {
            "" => self.version.clone(),
            group => format!("{group}/{}", self.version),
        }
    }

    /// Returns the path of its collection in a namespace.
    pub fn path(&self, namespace: &str) -> String {
        let root = root(&self.group, &self.version);
        if self.is("namespaces") {
            return format!("{root}/namespaces");
        }
        format!("{root}/namespaces/{}/{}", encoded(namespace), encoded(&self.plural))
    }
}

fn root(group: &str, version: &str) -> String {
    match group {
        "" => format!("/api/{}", encoded(version)),
        group => format!("/apis/{}/{}", encoded(group), encoded(version)),
    }
}

/// Returns those resources of a namespace that the API server knows.
pub(super) fn discover(
    api: &mut dyn Api,
    stored: &StoredNamespace,
) -> Result<Vec<Resource>, String> {
    // Only the name of a custom resource has a dot.
    let (custom, mut missing): (BTreeSet<String>, BTreeSet<String>) =
        stored.resources().into_iter().partition(|name| name.contains('.'));
    let mut found = Vec::new();
    // The list of API groups gets the custom ones only some time after the server is ready.
    if !custom.is_empty() {
        found.extend(api::list(api, DEFINITIONS)?.iter().filter_map(defined_by));
        found.retain(|resource| custom.contains(&resource.name()));
    }
    let custom_groups: BTreeSet<String> =
        found.iter().map(|resource| resource.group.clone()).collect();
    let groups = api.get("/apis")?;
    let mut versions = vec![("", "v1")];
    for group in elements(&groups["groups"]) {
        let name = text(&group["name"]);
        // The preferred version comes first.
        let served = elements(&group["versions"]).iter();
        versions.extend(served.map(|version| (name, text(&version["version"]))));
    }
    versions.retain(|(group, _)| !custom_groups.contains(*group));
    for (group, version) in versions {
        if missing.is_empty() {
            break;
        }
        for entry in elements(&api.get(&root(group, version))?["resources"]) {
            if missing.remove(text(&entry["name"])) {
                found.push(Resource {
                    group: group.to_owned(),
                    version: version.to_owned(),
                    plural: text(&entry["name"]).to_owned(),
                    kind: text(&entry["kind"]).to_owned(),
                    short_names: short_names(entry),
                    is_custom: false,
                });
            }
        }
    }
    Ok(found)
}

/// Returns the resource of a CRD, if possible in its storage version, which needs no conversion.
fn defined_by(definition: &Json) -> Option<Resource> {
    let spec = &definition["spec"];
    let served = elements(&spec["versions"]).iter().filter(|version| version["served"] == true);
    let version = served.max_by_key(|version| version["storage"] == true)?;
    Some(Resource {
        group: text(&spec["group"]).to_owned(),
        version: text(&version["name"]).to_owned(),
        plural: text(&spec["names"]["plural"]).to_owned(),
        kind: text(&spec["names"]["kind"]).to_owned(),
        short_names: short_names(&spec["names"]),
        is_custom: true,
    })
}

fn short_names(names: &Json) -> Vec<String> {
    elements(&names["shortNames"]).iter().map(|name| text(name).to_owned()).collect()
}
