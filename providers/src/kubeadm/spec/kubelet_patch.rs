//! The kubelet settings that one node has on top of those of all nodes.
//!
//! kubeadm writes a kubelet's configuration anew from the ConfigMap at each join, reconfiguration
//! and upgrade. So these settings are a patch, which every such run of kubeadm gets, and which
//! never reaches the ConfigMap. (kubernetes.io: "Customizing components with the kubeadm API")

use quorate_engine::provider::Refusal;
use quorate_engine::value::Value;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

use super::registration::FirstNodeAttrs;
use crate::attrs;
use crate::attrs::typed::{Names, attributes};
use crate::kube_formats::fields::{self, Fields};
use crate::kube_formats::yaml::without_nulls;

/// The directory that kubeadm gets as `--patches`.
pub(crate) const DIRECTORY: &str = "/etc/kubernetes/quorate-patches";
/// The name tells kubeadm what to patch, and that the file is a JSON merge patch.
pub(crate) const FILE: &str = "/etc/kubernetes/quorate-patches/kubeletconfiguration+merge.json";

/// The fields that no node can have of its own, each with the reason.
const SHARED_FIELDS: [(&str, &str); 4] = [
    ("apiVersion", "Quorate sets it"),
    ("cgroupDriver", "Set it in the `kubelet_configuration` of all nodes"),
    ("containerRuntimeEndpoint", "It follows from `cri_socket`"),
    ("kind", "Quorate sets it"),
];

/// The fields whose values kubeadm chooses. A patch that removed one would not bring back kubeadm's
/// value, but the kubelet's default, with which a pod has no cluster DNS, for example.
const FIELDS_OF_KUBEADM: [&str; 10] = [
    "authentication.anonymous.enabled",
    "authentication.webhook.enabled",
    "authentication.x509.clientCAFile",
    "authorization.mode",
    "clusterDNS",
    "clusterDomain",
    "healthzBindAddress",
    "healthzPort",
    "rotateCertificates",
    "staticPodPath",
];

attributes! {
    /// The settings of one kubelet.
    pub(crate) struct KubeletPatchAttrs {
        /// The `KubeletConfiguration` fields that this node has on top of those of all nodes, as
        /// YAML. Its `kubeadm_join` and its `kubeadm_node` must have the same.
        optional kubelet_patch: Option<String> = None,
    }
}

/// A JSON merge patch: a map is merged, `null` removes a field, and any other value replaces it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct KubeletPatch(pub Map<String, Json>);

impl KubeletPatch {
    /// The name of the attribute.
    pub const ATTRIBUTE: &str = Names::<KubeletPatchAttrs>::kubelet_patch;

    /// Reads the [`KubeletPatchAttrs`] of an object. An unknown attribute counts as unset.
    ///
    /// # Errors
    /// Fails if it is not a YAML map, or if it has an [objection](KubeletPatch::objection).
    pub fn of(object: &Value) -> Result<KubeletPatch, Refusal> {
        KubeletPatch::parse(KubeletPatchAttrs::of(object).kubelet_patch())
    }

    /// Reads that of the node `name` from the configuration of a `kubeadm_cluster`.
    ///
    /// # Errors
    /// Fails like [`KubeletPatch::of`].
    pub fn of_first_node(cluster: &Value, name: &str) -> Result<KubeletPatch, Refusal> {
        let all = FirstNodeAttrs::of(cluster).kubelet_patches();
        KubeletPatch::parse(all.and_then(|mut all| all.remove(name)))
    }

    fn parse(yaml: Option<String>) -> Result<KubeletPatch, Refusal> {
        let Some(yaml) = yaml else { return Ok(KubeletPatch::default()) };
        let invalid = |detail: String| attrs::invalid(KubeletPatch::ATTRIBUTE, detail);
        let patch = quorate_engine::yaml::read(&yaml)
            .map_err(|error| invalid(format!("This is not a YAML map: {error}.")))?;
        let patch = KubeletPatch(patch);
        match patch.objection() {
            Some(why) => Err(invalid(format!("{why}."))),
            None => Ok(patch),
        }
    }

    /// Says why no node can have this patch, if so.
    pub fn objection(&self) -> Option<String> {
        if let Some((field, why)) = SHARED_FIELDS.iter().find(|(it, _)| self.0.contains_key(*it)) {
            return Some(format!("A node or a pool cannot have its own `{field}`. {why}"));
        }
        let removed = fields::null_paths(&self.0);
        let is_removed = |field: &&str| removed.iter().any(|path| fields::is_in(field, path));
        let field = FIELDS_OF_KUBEADM.into_iter().find(is_removed)?;
        Some(format!("kubeadm gives each kubelet `{field}`, so it needs a value, and not null"))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the directory to give to kubeadm, if there is anything to patch.
    pub fn directory(&self) -> Option<&'static str> {
        if self.is_empty() { None } else { Some(DIRECTORY) }
    }

    /// Returns the content of [`FILE`].
    pub fn text(&self) -> String {
        format!("{:#}\n", Json::from(self.0.clone()))
    }

    /// Returns a patched `KubeletConfiguration`.
    pub fn applied_to(&self, document: &Map<String, Json>) -> Map<String, Json> {
        let mut patched = document.clone();
        merge(&mut patched, &self.0);
        patched
    }

    /// The same for a document that kubeadm has generated. kubeadm patches last, so a value keeps
    /// its spelling: `60s` does not become `1m0s`.
    pub fn applied_to_fields(&self, document: &Fields) -> Fields {
        let mut patched = document.clone();
        remove_replaced(&mut patched, "", &self.0);
        patched.extend(fields::of(&self.0));
        patched
    }
}

fn merge(document: &mut Map<String, Json>, patch: &Map<String, Json>) {
    for (name, value) in patch {
        match (document.get_mut(name), value) {
            (Some(Json::Object(inner)), Json::Object(patch)) => merge(inner, patch),
            (_, Json::Null) => drop(document.remove(name)),
            _ => drop(document.insert(name.clone(), without_nulls(value.clone()))),
        }
    }
}

/// Removes the fields that a `patch` at the path `prefix` replaces or removes. A list has many.
fn remove_replaced(document: &mut Fields, prefix: &str, patch: &Map<String, Json>) {
    for (name, value) in patch {
        let path = format!("{prefix}{name}");
        match value {
            Json::Object(inner) => remove_replaced(document, &format!("{path}."), inner),
            _ => document.retain(|field, _| !fields::is_in(field, &path)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maps_are_merged_lists_are_replaced_and_null_removes() {
        let map = |yaml: &str| -> Map<String, Json> { quorate_engine::yaml::read(yaml).unwrap() };
        let shared = map("{a: {b: 1, c: 1, d: 1}, list: [{x: 1}, {x: 2}], other: 1}");
        let patch = KubeletPatch(map("{a: {c: 2, d: null}, list: [{x: 3}], other: null, new: 4}"));
        let expected = map("{a: {b: 1, c: 2}, list: [{x: 3}], new: 4}");
        assert_eq!(patch.applied_to(&shared), expected);
        assert_eq!(patch.applied_to_fields(&fields::of(&shared)), fields::of(&expected));
    }
}
