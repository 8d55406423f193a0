//! The labels of a Node. (kubernetes.io: "Labels and Selectors")

use std::collections::BTreeMap;
use std::fmt;
use std::sync::LazyLock;

use regex::Regex;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::node_marks::set;

/// Values by key.
pub(crate) type Labels = BTreeMap<String, String>;

/// A key without its prefix, or a value.
const NAME: &str = "[A-Za-z0-9]([-_.A-Za-z0-9]{0,61}[A-Za-z0-9])?";
const DNS_LABEL: &str = "[a-z0-9]([-a-z0-9]*[a-z0-9])?";
const MAX_PREFIX_LEN: usize = 253;

// Each plan parses the labels and the taints of every node several times.
static KEY: LazyLock<Result<Regex, regex::Error>> =
    LazyLock::new(|| Regex::new(&format!(r"^({DNS_LABEL}(\.{DNS_LABEL})*/)?{NAME}$")));
static VALUE: LazyLock<Result<Regex, regex::Error>> =
    LazyLock::new(|| Regex::new(&format!("^({NAME})?$")));

/// The labels that a kubelet sets to what it finds on its machine, whenever it starts.
pub(crate) const OF_MACHINE: [&str; 5] = [
    "beta.kubernetes.io/arch",
    "beta.kubernetes.io/os",
    "kubernetes.io/arch",
    "kubernetes.io/hostname",
    "kubernetes.io/os",
];
/// The other labels of Kubernetes that a kubelet may give itself, besides [`KUBELET_DOMAINS`].
/// (k8s.io/kubelet, pkg/apis/well_known_labels.go: `IsKubeletLabel`)
const OF_LOCATION: [&str; 5] = [
    "beta.kubernetes.io/instance-type",
    "failure-domain.beta.kubernetes.io/region",
    "failure-domain.beta.kubernetes.io/zone",
    "topology.kubernetes.io/region",
    "topology.kubernetes.io/zone",
];
const KUBELET_DOMAINS: [&str; 2] = ["kubelet.kubernetes.io", "node.kubernetes.io"];
const KUBERNETES_DOMAINS: [&str; 2] = ["k8s.io", "kubernetes.io"];

/// Returns true for the key of a label or a taint.
pub(crate) fn is_key(text: &str) -> bool {
    prefix_of(text).len() <= MAX_PREFIX_LEN && KEY.as_ref().is_ok_and(|key| key.is_match(text))
}

/// Returns true for the value of a label or a taint.
pub(crate) fn is_value(text: &str) -> bool {
    VALUE.as_ref().is_ok_and(|value| value.is_match(text))
}

/// Returns why the API server would reject a label.
pub(crate) fn objection(key: &str, value: &str) -> Option<String> {
    if !is_key(key) {
        return Some(format!("{key:?} is not the key of a label, such as \"example.org/rack\""));
    }
    if !is_value(value) {
        return Some(format!(
            "the value of the label {key} may have at most 63 letters, digits, '-', '_' and '.', \
             and must begin and end with a letter or a digit"
        ));
    }
    None
}

/// Returns false for a label with which a kubelet refuses to start.
pub(crate) fn is_allowed_for_kubelet(key: &str) -> bool {
    let is_in = |domains: [&str; 2]| domains.iter().any(|domain| is_in_domain(key, domain));
    !is_in(KUBERNETES_DOMAINS)
        || is_in(KUBELET_DOMAINS)
        || OF_MACHINE.contains(&key)
        || OF_LOCATION.contains(&key)
}

fn is_in_domain(key: &str, domain: &str) -> bool {
    prefix_of(key).strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

fn prefix_of(key: &str) -> &str {
    key.split_once('/').map_or("", |(prefix, _)| prefix)
}

/// Parses the value of the kubelet's flag `node-labels`.
pub(crate) fn in_flag(list: &str) -> Labels {
    let pairs = list.split(',').filter(|pair| !pair.is_empty());
    let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// Returns the labels of a Node object.
pub(crate) fn all_of(node: &Json) -> Labels {
    Labels::deserialize(&node["metadata"]["labels"]).unwrap_or_default()
}

/// A change of some labels of a node. Those of controllers and operators stay.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct LabelChange {
    pub removed: Vec<String>,
    pub set: Labels,
}

impl LabelChange {
    /// Returns the change that gives a node all `new` labels, and takes the other `old` ones away.
    pub fn replacing(old: &Labels, new: &Labels) -> LabelChange {
        let removed = old.keys().filter(|key| !new.contains_key(*key));
        LabelChange { removed: removed.cloned().collect(), set: new.clone() }
    }

    pub fn is_empty(&self) -> bool {
        self.removed.is_empty() && self.set.is_empty()
    }

    /// Changes a Node object. This can be repeated.
    pub fn edit(&self, node: &mut Json) {
        if let Some(Json::Object(labels)) = node.pointer_mut("/metadata/labels") {
            labels.retain(|key, _| !self.removed.contains(key));
        }
        for (key, value) in &self.set {
            set(node, &["metadata", "labels", key], value.as_str().into());
        }
    }
}

impl fmt::Display for LabelChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let removed = self.removed.iter().map(|key| format!("remove {key}"));
        let set = self.set.iter().map(|(key, value)| format!("set {key}={value}"));
        f.write_str(&removed.chain(set).collect::<Vec<_>>().join(", "))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn kubelet_may_set_only_some_labels_of_kubernetes() {
        for (key, is_allowed) in [
            ("tier", true),
            ("notkubernetes.io/a", true),
            ("topology.kubernetes.io/zone", true),
            ("a.node.kubernetes.io/b", true),
            ("node-role.kubernetes.io/worker", false),
            ("node-restriction.kubernetes.io/pci", false),
            ("k8s.io/a", false),
        ] {
            assert_eq!(is_allowed_for_kubelet(key), is_allowed, "{key}");
        }
    }

    #[test]
    fn change_keeps_the_labels_of_others() {
        let mut node = json!({ "metadata": { "labels": { "a": "1", "b": "1", "other": "1" } } });
        LabelChange::replacing(&in_flag("a=1,b=1"), &in_flag("b=2,c")).edit(&mut node);
        assert_eq!(all_of(&node), in_flag("b=2,c=,other=1"));
    }
}
