//! Cordons and uncordons a Node object.
//!
//! The cordon and the record that it is Quorate's are one update. So no kill can leave a cordon
//! that the next run takes for an operator's, even if that run has another state or arguments.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::digest::sha256_hex;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::pods::ignores_cordon;
use crate::kube_formats::node_marks::set;
use crate::kubeadm::api::response::elements;

/// The annotation of a node that Quorate has cordoned.
const CORDONED: &str = "quorate/cordoned";
/// The annotation with the UIDs of the pods that ignored the cordon when the drain began. Their
/// replacements may land on the same node, and evicting those too would never end.
const EVICTING: &str = "quorate/evicting";
/// The annotation with the [`Stalls`] of a node. It is in the cluster for the same reason as the
/// cordon's: the next run may be another command, with another state.
const STALLED: &str = "quorate/stalled";
/// The label with the digest of that annotation. A kubelet can write any annotation of its Node,
/// and could so have the drains of other nodes give up any app. It cannot write a label with this
/// prefix. (kubernetes.io: "Admission Control in Kubernetes", `NodeRestriction`)
const STALLED_DIGEST: &str = "node-restriction.kubernetes.io/quorate-stalled";
/// The longest value of a label.
const MAX_LABEL_LEN: usize = 63;

/// The apps that have kept a drain waiting until its timeout, by their names.
pub(crate) type Stalls = BTreeMap<String, Obstacle>;

/// What keeps an app from allowing an eviction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Obstacle {
    /// No node takes one of its pods.
    Unschedulable,
    /// One of its pods is slow or broken.
    NotReady,
    /// Its pods cannot be listed.
    Uncounted,
}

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

/// Records the apps that have stopped a drain. Those of earlier drains stay, or two apps could take
/// turns at stopping it.
pub(super) fn record_stalls(node: &mut Json, stalls: Stalls) {
    if stalls.is_empty() {
        return;
    }
    let mut all = stalls_of(node);
    all.extend(stalls);
    let record = json!(all).to_string();
    set(node, &["metadata", "labels", STALLED_DIGEST], digest_of(&record).into());
    set(node, &["metadata", "annotations", STALLED], record.into());
}

/// Undoes [`record_stalls`], once the node has had its turn.
pub(super) fn forget_stalls(node: &mut Json) {
    if let Some(Json::Object(annotations)) = node.pointer_mut("/metadata/annotations") {
        annotations.remove(STALLED);
    }
    if let Some(Json::Object(labels)) = node.pointer_mut("/metadata/labels") {
        labels.remove(STALLED_DIGEST);
    }
}

fn stalls_of(node: &Json) -> Stalls {
    let Some(record) = annotation(node, STALLED) else { return Stalls::new() };
    if node["metadata"]["labels"][STALLED_DIGEST] != digest_of(record) {
        return Stalls::new();
    }
    serde_json::from_str(record).unwrap_or_default()
}

fn digest_of(record: &str) -> String {
    sha256_hex(record.as_bytes()).chars().take(MAX_LABEL_LEN).collect()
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
    /// The apps that have stopped its drain since its last turn.
    pub stalls: Stalls,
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
        let taints = taints.map(str::to_owned).collect();
        Scheduling { ready, cordon, taints, stalls: stalls_of(node) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stall_of(app: &str) -> Stalls {
        [(app.to_owned(), Obstacle::NotReady)].into()
    }

    #[test]
    fn record_that_a_kubelet_has_edited_is_neither_read_nor_carried_over() {
        let mut node = Json::Null;
        record_stalls(&mut node, stall_of("first"));
        assert_eq!(stalls_of(&node), stall_of("first"));

        node["metadata"]["annotations"][STALLED] = json!(stall_of("forged")).to_string().into();
        assert_eq!(stalls_of(&node), Stalls::new());
        record_stalls(&mut node, stall_of("second"));
        assert_eq!(stalls_of(&node), stall_of("second"));

        forget_stalls(&mut node);
        assert_eq!(node, json!({ "metadata": { "annotations": {}, "labels": {} } }));
    }
}
