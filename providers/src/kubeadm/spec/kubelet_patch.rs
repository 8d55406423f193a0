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

attributes! {
    /// The settings of one kubelet.
    pub(crate) struct KubeletPatchAttrs {
        /// The `KubeletConfiguration` fields that this node has on top of those of all nodes, as
        /// YAML. Its `kubeadm_join` and its `kubeadm_node` must have the same.
        optional kubelet_patch: Option<String> = None,
    }
}

/// A JSON merge patch that deletes nothing: a map is merged, and any other value is replaced.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct KubeletPatch(pub Map<String, Json>);

impl KubeletPatch {
    /// The name of the attribute.
    pub const ATTRIBUTE: &str = Names::<KubeletPatchAttrs>::kubelet_patch;

    /// Reads the [`KubeletPatchAttrs`] of an object. An unknown attribute counts as unset.
    ///
    /// # Errors
    /// Fails if it is not a YAML map, or has a field that all nodes share.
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
        let patch = fields::parse_declared(&yaml)
            .map_err(|error| invalid(format!("This is not a YAML map: {error}.")))?;
        match SHARED_FIELDS.iter().find(|(field, _)| patch.contains_key(*field)) {
            Some((field, why)) => {
                Err(invalid(format!("A node or a pool cannot have its own `{field}`. {why}.")))
            }
            None => Ok(KubeletPatch(patch)),
        }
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
            _ => drop(document.insert(name.clone(), value.clone())),
        }
    }
}

/// Removes the fields that a `patch` at the path `prefix` replaces. A list can have many.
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
    fn maps_are_merged_and_lists_are_replaced() {
        let map = |yaml: &str| fields::parse_declared(yaml).unwrap();
        let shared = map("{a: {b: 1, c: 1}, list: [{x: 1}, {x: 2}], other: 1}");
        let patch = KubeletPatch(map("{a: {c: 2}, list: [{x: 3}], other: null, new: 4}"));
        let expected = map("{a: {b: 1, c: 2}, list: [{x: 3}], other: 1, new: 4}");
        assert_eq!(patch.applied_to(&shared), expected);
        assert_eq!(patch.applied_to_fields(&fields::of(&shared)), fields::of(&expected));
    }
}
