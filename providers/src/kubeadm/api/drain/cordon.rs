//! Cordons and uncordons a Node object.
//!
//! The cordon and the record that it is Quorate's are one update. So no kill can leave a cordon
//! that the next run takes for an operator's, even if that run has another state or arguments.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::pods::ignores_cordon;
use crate::kube_formats::node_marks::set;
use crate::kubeadm::api::response::elements;

/// The annotation of a node that Quorate has cordoned.
const CORDONED: &str = "quorate/cordoned";
/// The annotation with the UIDs of the pods that ignored the cordon when the drain began. Their
/// replacements may land on the same node, and evicting those too would never end.
const EVICTING: &str = "quorate/evicting";

/// Marks the beginning of the drain of a node with these pods.
pub(super) fn begin(node: &mut Json, pods: &[Json]) {
    let was_cordoned = node["spec"]["unschedulable"] == true;
    if !was_cordoned {
        set(node, &["spec", "unschedulable"], true.into());
        set(node, &["metadata", "annotations", CORDONED], "true".into());
    }
    if !was_cordoned || annotation(node, EVICTING).is_none() {
        let returning = pods.iter().filter(|pod| ignores_cordon(pod));
        let uids: Vec<&str> = returning.filter_map(|pod| pod["metadata"]["uid"].as_str()).collect();
        set(node, &["metadata", "annotations", EVICTING], uids.join(",").into());
    }
}

/// Undoes [`begin`]. A node that an operator has cordoned stays cordoned.
pub(super) fn end(node: &mut Json) {
    let Some(Json::Object(annotations)) = node.pointer_mut("/metadata/annotations") else { return };
    annotations.remove(EVICTING);
    if annotations.remove(CORDONED).is_some() {
        set(node, &["spec", "unschedulable"], false.into());
    }
}

/// Returns true for a pod that has come to a node in spite of its drain.
pub(super) fn has_returned(node: &Json, pod: &Json) -> bool {
    let Some(uids) = annotation(node, EVICTING) else { return false };
    ignores_cordon(pod) && !uids.split(',').any(|uid| pod["metadata"]["uid"] == uid)
}

fn annotation<'n>(node: &'n Json, name: &str) -> Option<&'n str> {
    node["metadata"]["annotations"][name].as_str()
}

/// Who has cordoned a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Cordon {
    Quorate,
    Operator,
}

/// The status of the condition `Ready`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Ready {
    True,
    False,
    /// The kubelet has stopped reporting.
    Unknown,
}

/// Whether a node takes pods.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Scheduling {
    pub ready: Ready,
    pub cordon: Option<Cordon>,
    /// The keys of the taints that keep pods away, except those that mirror its conditions.
    pub taints: BTreeSet<String>,
}

impl Scheduling {
    pub fn of(node: &Json) -> Scheduling {
        let mut conditions = elements(&node["status"]["conditions"]);
        let condition = conditions.find(|condition| condition["type"] == "Ready");
        let ready = match condition.and_then(|condition| condition["status"].as_str()) {
            Some("True") => Ready::True,
            Some("Unknown") => Ready::Unknown,
            _ => Ready::False,
        };
        let cordon = match annotation(node, CORDONED) {
            _ if node["spec"]["unschedulable"] != true => None,
            Some(_) => Some(Cordon::Quorate),
            None => Some(Cordon::Operator),
        };
        let taints = elements(&node["spec"]["taints"])
            .filter(|taint| taint["effect"] != "PreferNoSchedule")
            .filter_map(|taint| taint["key"].as_str())
            .filter(|key| !key.starts_with("node.kubernetes.io/"));
        Scheduling { ready, cordon, taints: taints.map(str::to_owned).collect() }
    }
}
