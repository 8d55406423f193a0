//! Decides which pods a drain evicts, what is lost with them, and what blocks their eviction.

use std::collections::BTreeMap;

use quorate_engine::provider::machines::Loss;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::app::{Controller, has_ended, is_terminating, labels_of, tolerates_cordon};
use super::budget::Budget;
use super::census::Budgets;
use super::cordon::{self, Ready, Scheduling};
use super::pin::has_node_in_template;
use crate::kube_formats::node_marks::set;
use crate::kubeadm::api::response::elements;

/// The programs whose image can serve for a test pod. See `transport/src/script/pod.sh`.
const TEST_PROGRAMS: [&str; 2] = ["kube-proxy", "kube-scheduler"];

/// The most pods that a message names.
const MAX_NAMED: usize = 10;
/// The default of `terminationGracePeriodSeconds`.
const USUAL_GRACE_SECONDS: u64 = 30;

/// What Quorate keeps of the pods of a node. Their specs may contain secrets.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Pods {
    /// The pods that a drain evicts and waits for.
    pub to_evict: Vec<EvictedPod>,
    /// The image of a Kubernetes program that runs on the node.
    pub test_image: Option<String>,
}

/// A pod that a drain evicts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct EvictedPod {
    pub(super) namespace: String,
    pub(super) name: String,
    /// Its UID. A StatefulSet gives its name to its replacement.
    pub(super) uid: String,
    pub(super) is_terminating: bool,
    /// What can keep it from going away once it is evicted, such as `the finalizer a/b`.
    delayed_by: Vec<String>,
    pub(super) controller: Option<Controller>,
    /// The name of its app.
    pub(super) app: Option<String>,
    has_empty_dir: bool,
    /// The keys of its tolerations. An empty one matches every taint.
    tolerated: Vec<String>,
    /// A disruption budget that covers it.
    pub(super) budget: Option<Budget>,
    /// The API server asks no budget about a pod that has not started.
    is_pending: bool,
}

impl Pods {
    /// Reads a Node and its Pod objects.
    pub(super) fn of(node: &Json, pods: &[Json], budgets: &Budgets) -> Pods {
        let to_evict = pods.iter().filter(|pod| must_leave(node, pod));
        Pods {
            to_evict: to_evict.map(|pod| EvictedPod::of(pod, budgets)).collect(),
            test_image: pods.iter().find_map(test_image),
        }
    }

    /// Returns the names of the apps that the pods belong to, by their namespace.
    pub fn apps(&self) -> impl Iterator<Item = (&String, &String)> {
        self.to_evict.iter().filter_map(|pod| Some((&pod.namespace, pod.app.as_ref()?)))
    }

    /// Returns true if any of the pods may tolerate a taint with this key.
    pub fn tolerate(&self, taint: &str) -> bool {
        self.to_evict.iter().any(|pod| pod.tolerates(taint))
    }

    /// Returns true if there are pods, and all of them may tolerate a taint with this key.
    pub fn all_tolerate(&self, taint: &str) -> bool {
        !self.to_evict.is_empty() && self.to_evict.iter().all(|pod| pod.tolerates(taint))
    }

    /// Names each disruption budget that allows no eviction now, with its pods.
    pub fn blockers(&self) -> Vec<String> {
        let mut by_budget: BTreeMap<String, Vec<&EvictedPod>> = BTreeMap::new();
        for pod in self.to_evict.iter().filter(|pod| !pod.is_terminating && !pod.is_pending) {
            if let Some(Budget { name, allowed_now: 0, .. }) = &pod.budget {
                by_budget.entry(format!("{}/{name}", pod.namespace)).or_default().push(pod);
            }
        }
        let describe = |(budget, pods): (String, Vec<&EvictedPod>)| {
            format!("the disruption budget {budget} allows no eviction of {}", names(pods))
        };
        by_budget.into_iter().map(describe).collect()
    }

    /// Names the pods that have not terminated, each with what delays it.
    pub fn remaining(&self) -> String {
        let describe = |pod: &EvictedPod| match &pod.delayed_by[..] {
            [] => pod.full_name(),
            delays => format!("{} (it has {})", pod.full_name(), delays.join(" and ")),
        };
        first_few(self.to_evict.iter().map(describe).collect())
    }

    /// Lists what is permanently deleted with the pods.
    pub fn losses(&self) -> Vec<Loss> {
        let with_data = self.to_evict.iter().filter(|pod| pod.has_empty_dir);
        let bare = self.to_evict.iter().filter(|pod| pod.controller.is_none());
        let data = with_data.map(|pod| Loss::EmptyDir(pod.full_name()));
        data.chain(bare.map(|pod| Loss::BarePod(pod.full_name()))).collect()
    }
}

impl EvictedPod {
    fn of(pod: &Json, budgets: &Budgets) -> EvictedPod {
        let metadata = &pod["metadata"];
        let text = |value: &Json| value.as_str().unwrap_or_default().to_owned();
        let mut volumes = elements(&pod["spec"]["volumes"]);
        let namespace = text(&metadata["namespace"]);
        let labels = labels_of(pod);
        let controller = Controller::of(pod);
        let mut budgets = budgets.get(&namespace).into_iter().flatten();
        EvictedPod {
            name: text(&metadata["name"]),
            uid: text(&metadata["uid"]),
            is_terminating: is_terminating(pod),
            delayed_by: delays(pod),
            app: controller.as_ref().and_then(|controller| controller.app(&namespace, &labels)),
            controller,
            has_empty_dir: volumes.any(|volume| volume["emptyDir"].is_object()),
            tolerated: elements(&pod["spec"]["tolerations"])
                .map(|toleration| text(&toleration["key"]))
                .collect(),
            budget: budgets.find(|budget| budget.covers(&labels)).cloned(),
            is_pending: pod["status"]["phase"] == "Pending",
            namespace,
        }
    }

    fn full_name(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    fn tolerates(&self, taint: &str) -> bool {
        self.tolerated.iter().any(|key| key.is_empty() || key == taint)
    }
}

fn names<'p>(pods: impl IntoIterator<Item = &'p EvictedPod>) -> String {
    first_few(pods.into_iter().map(EvictedPod::full_name).collect())
}

/// Lists the first texts, and counts the others.
pub(crate) fn first_few(texts: Vec<String>) -> String {
    match texts.split_at_checked(MAX_NAMED) {
        None | Some((_, [])) => texts.join(", "),
        Some((first, rest)) => format!("{} and {} more", first.join(", "), rest.len()),
    }
}

/// Returns the fields of a Pod that a drain reads. A tenant can fill the others with megabytes, in
/// each of thousands of objects.
pub(super) fn essentials(object: &Json) -> Json {
    const FIELDS: [&[&str]; 13] = [
        &["metadata", "annotations", "kubernetes.io/config.mirror"],
        &["metadata", "deletionTimestamp"],
        &["metadata", "finalizers"],
        &["metadata", "labels"],
        &["metadata", "managedFields"],
        &["metadata", "name"],
        &["metadata", "namespace"],
        &["metadata", "ownerReferences"],
        &["metadata", "uid"],
        &["spec", "terminationGracePeriodSeconds"],
        &["spec", "tolerations"],
        &["spec", "volumes"],
        &["status", "phase"],
    ];
    let mut kept = Json::Null;
    for path in FIELDS {
        let value = path.iter().fold(object, |parent, name| &parent[name]);
        set(&mut kept, path, value.clone());
    }
    let container = json!({ "image": object["spec"]["containers"][0]["image"] });
    set(&mut kept, &["spec", "containers"], json!([container]));
    kept
}

fn delays(pod: &Json) -> Vec<String> {
    let mut delays = Vec::new();
    if let Some(finalizer) = pod["metadata"]["finalizers"][0].as_str() {
        delays.push(format!("the finalizer {finalizer}"));
    }
    if let Some(seconds) = pod["spec"]["terminationGracePeriodSeconds"].as_u64()
        && seconds > USUAL_GRACE_SECONDS
    {
        delays.push(format!("a grace period of {seconds} seconds"));
    }
    delays
}

fn must_leave(node: &Json, pod: &Json) -> bool {
    // A static pod and the pod of a DaemonSet belong to their node, and would come right back.
    if pod["metadata"]["annotations"]["kubernetes.io/config.mirror"].is_string() {
        return false;
    }
    if Controller::of(pod).is_some_and(|controller| controller.kind == "DaemonSet") {
        return false;
    }
    // Nothing of it runs, and its eviction would delete its logs.
    if has_ended(pod) {
        return false;
    }
    // A broken node may never confirm the termination, and a reboot may be its repair.
    if is_terminating(pod) && Scheduling::of(node).ready != Ready::True {
        return false;
    }
    !cordon::has_returned(node, pod)
}

/// Returns true if a pod tolerates the taint of a cordon, or if its template names the node.
pub(super) fn ignores_cordon(pod: &Json) -> bool {
    tolerates_cordon(pod) || has_node_in_template(pod)
}

fn test_image(pod: &Json) -> Option<String> {
    // The test pod runs in the host's network, so no tenant may choose its image.
    if pod["metadata"]["namespace"] != "kube-system" {
        return None;
    }
    // Otherwise the node may not have the image.
    if pod["status"]["phase"] != "Running" {
        return None;
    }
    let image = pod["spec"]["containers"][0]["image"].as_str()?;
    let is_known = TEST_PROGRAMS.iter().any(|program| image.contains(&format!("/{program}:")));
    is_known.then(|| image.to_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn node(ready: &str) -> Json {
        json!({ "status": { "conditions": [{ "type": "Ready", "status": ready }] } })
    }

    #[test]
    fn pod_that_tolerates_the_cordon_is_evicted_only_once() {
        let tolerant = |uid: &str| {
            let spec = json!({ "tolerations": [{ "operator": "Exists" }] });
            json!({ "metadata": { "uid": uid }, "spec": spec })
        };
        let mut node = node("True");
        cordon::begin(&mut node, &[tolerant("first")]);
        cordon::begin(&mut node, &[tolerant("replacement")]);
        assert!(must_leave(&node, &tolerant("first")));
        assert!(!must_leave(&node, &tolerant("replacement")));
        assert!(must_leave(&node, &json!({ "metadata": { "uid": "scheduled just before" } })));
    }

    #[test]
    fn termination_is_awaited_only_on_a_ready_node() {
        let pod = json!({ "metadata": { "deletionTimestamp": "2026-01-01T00:00:00Z" } });
        assert!(must_leave(&node("True"), &pod));
        assert!(!must_leave(&node("False"), &pod));
    }

    #[test]
    fn malformed_node_is_cordoned_without_a_panic() {
        let mut node = json!({ "spec": 1, "metadata": { "annotations": [] } });
        cordon::begin(&mut node, &[]);
        assert_eq!(Scheduling::of(&node).cordon, Some(cordon::Cordon::Quorate));
    }
}
