//! Finds the pods and the volumes that are pinned: they can only ever be on one node.
//!
//! This is no scheduler. It recognizes only a selector that names a single node.

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::budget::Expression;
use crate::kubeadm::api::response::elements;

/// A bound PersistentVolume that only one node can mount.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LocalVolume {
    pub name: String,
    pub node: String,
    /// Its claim, such as `default/data-db-0`.
    pub claim: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct NodeSelector {
    node_selector_terms: Vec<Term>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Term {
    match_expressions: Vec<Expression>,
    match_fields: Vec<Expression>,
}

impl LocalVolume {
    /// Reads a PersistentVolume. Returns `None` if it is not local, or if no claim has used it.
    pub(super) fn of(volume: &Json) -> Option<LocalVolume> {
        let claim = &volume["spec"]["claimRef"];
        Some(LocalVolume {
            name: volume["metadata"]["name"].as_str()?.to_owned(),
            node: only_node(&volume["spec"]["nodeAffinity"]["required"])?,
            claim: format!("{}/{}", claim["namespace"].as_str()?, claim["name"].as_str()?),
        })
    }
}

/// Returns the node to which the spec of a pod ties it, and so its successor too.
pub(super) fn selected_node(pod: &Json) -> Option<String> {
    let spec = &pod["spec"];
    if has_node_in_template(pod) {
        return spec["nodeName"].as_str().map(str::to_owned);
    }
    let mut labels = spec["nodeSelector"].as_object().into_iter().flatten();
    if let Some((_, node)) = labels.find(|(key, _)| names_node(key)) {
        return node.as_str().map(str::to_owned);
    }
    only_node(&spec["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"])
}

/// Returns true if the controller of a pod has chosen its node, and not the scheduler.
pub(super) fn has_node_in_template(pod: &Json) -> bool {
    elements(&pod["metadata"]["managedFields"]).any(|fields| {
        fields["manager"] == "kube-controller-manager"
            && fields["fieldsV1"]["f:spec"]["f:nodeName"].is_object()
    })
}

fn only_node(selector: &Json) -> Option<String> {
    let selector = NodeSelector::deserialize(selector).ok()?;
    // Several terms are alternatives.
    let [term] = &selector.node_selector_terms[..] else { return None };
    for expression in term.match_expressions.iter().chain(&term.match_fields) {
        if let [node] = &expression.values[..]
            && expression.operator == "In"
            && names_node(&expression.key)
        {
            return Some(node.clone());
        }
    }
    None
}

/// Drivers of local storage have their own labels for a node's name, such as
/// `topology.topolvm.io/node` and `openebs.io/nodename`.
fn names_node(key: &str) -> bool {
    match key.split_once('/') {
        Some((_, name)) => matches!(name, "hostname" | "node" | "nodename"),
        None => key == "metadata.name",
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_selector_of_a_single_node_pins() {
        let term = |key: &str, operator: &str, values: &[&str]| {
            let expression = json!({ "key": key, "operator": operator, "values": values });
            json!({ "matchExpressions": [expression] })
        };
        let hostname = "kubernetes.io/hostname";
        for (terms, expected) in [
            (vec![term(hostname, "In", &["w0"])], Some("w0")),
            (vec![term("topology.topolvm.io/node", "In", &["w0"])], Some("w0")),
            (vec![term(hostname, "In", &["w0", "w1"])], None),
            (vec![term(hostname, "NotIn", &["w0"])], None),
            (vec![term("topology.kubernetes.io/zone", "In", &["a"])], None),
            (vec![term(hostname, "In", &["w0"]), term(hostname, "In", &["w1"])], None),
        ] {
            let selector = json!({ "nodeSelectorTerms": terms });
            assert_eq!(only_node(&selector).as_deref(), expected, "{selector}");
        }
    }
}
