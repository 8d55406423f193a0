//! Decides which pods a drain evicts, what is lost with them, and what blocks their eviction.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::cordon::{self, Ready, Scheduling};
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
pub struct EvictedPod {
    pub(super) namespace: String,
    pub(super) name: String,
    /// Its UID. A StatefulSet gives its name to its replacement.
    pub uid: String,
    pub(super) is_terminating: bool,
    /// What can keep it from going away once it is evicted, such as `the finalizer a/b`.
    delayed_by: Vec<String>,
    has_controller: bool,
    has_empty_dir: bool,
    /// The keys of its tolerations. An empty one matches every taint.
    tolerated: Vec<String>,
    /// The name of a disruption budget that covers it and allows no disruption.
    blocked_by: Option<String>,
}

impl Pods {
    /// Reads a Node, its Pod objects and the cluster's PodDisruptionBudget objects.
    pub fn of(node: &Json, pods: &[Json], budgets: &[Json]) -> Pods {
        let to_evict = pods.iter().filter(|pod| must_leave(node, pod));
        Pods {
            to_evict: to_evict.map(|pod| EvictedPod::of(pod, budgets)).collect(),
            test_image: pods.iter().find_map(test_image),
        }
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
        for pod in self.to_evict.iter().filter(|pod| !pod.is_terminating) {
            let Some(budget) = &pod.blocked_by else { continue };
            by_budget.entry(format!("{}/{budget}", pod.namespace)).or_default().push(pod);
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

    /// Describes what is permanently deleted with the pods of the node `name`.
    pub fn losses(&self, name: &str) -> Vec<String> {
        let mut lines = Vec::new();
        let with_data = names(self.to_evict.iter().filter(|pod| pod.has_empty_dir));
        if !with_data.is_empty() {
            lines.push(format!("{name}: the emptyDir data of {with_data}"));
        }
        let bare = names(self.to_evict.iter().filter(|pod| !pod.has_controller));
        if !bare.is_empty() {
            lines.push(format!("{name}: bare pods, which no controller recreates: {bare}"));
        }
        lines
    }
}

impl EvictedPod {
    fn of(pod: &Json, budgets: &[Json]) -> EvictedPod {
        let metadata = &pod["metadata"];
        let text = |value: &Json| value.as_str().unwrap_or_default().to_owned();
        let mut volumes = elements(&pod["spec"]["volumes"]);
        let budget = budgets.iter().find(|budget| blocks(budget, pod));
        EvictedPod {
            namespace: text(&metadata["namespace"]),
            name: text(&metadata["name"]),
            uid: text(&metadata["uid"]),
            is_terminating: is_terminating(pod),
            delayed_by: delays(pod),
            has_controller: controller(pod).is_some(),
            has_empty_dir: volumes.any(|volume| volume["emptyDir"].is_object()),
            tolerated: elements(&pod["spec"]["tolerations"])
                .map(|toleration| text(&toleration["key"]))
                .collect(),
            blocked_by: budget.map(|budget| text(&budget["metadata"]["name"])),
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

fn first_few(texts: Vec<String>) -> String {
    match texts.split_at_checked(MAX_NAMED) {
        None | Some((_, [])) => texts.join(", "),
        Some((first, rest)) => format!("{} and {} more", first.join(", "), rest.len()),
    }
}

/// Returns the fields of a Pod or a PodDisruptionBudget that a drain reads. A tenant can fill the
/// others with megabytes, in each of thousands of objects.
pub(super) fn essentials(object: &Json) -> Json {
    const FIELDS: [&[&str]; 15] = [
        &["metadata", "annotations", "kubernetes.io/config.mirror"],
        &["metadata", "deletionTimestamp"],
        &["metadata", "finalizers"],
        &["metadata", "labels"],
        &["metadata", "managedFields"],
        &["metadata", "name"],
        &["metadata", "namespace"],
        &["metadata", "ownerReferences"],
        &["metadata", "uid"],
        &["spec", "selector"],
        &["spec", "terminationGracePeriodSeconds"],
        &["spec", "tolerations"],
        &["spec", "volumes"],
        &["status", "disruptionsAllowed"],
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
    if controller(pod) == Some("DaemonSet") {
        return false;
    }
    // Nothing of it runs, and its eviction would delete its logs.
    if matches!(pod["status"]["phase"].as_str(), Some("Succeeded" | "Failed")) {
        return false;
    }
    // A broken node may never confirm the termination, and a reboot may be its repair.
    if is_terminating(pod) && Scheduling::of(node).ready != Ready::True {
        return false;
    }
    !cordon::has_returned(node, pod)
}

fn is_terminating(pod: &Json) -> bool {
    pod["metadata"]["deletionTimestamp"].is_string()
}

/// Returns the kind of a pod's controller.
fn controller(pod: &Json) -> Option<&str> {
    let mut owners = elements(&pod["metadata"]["ownerReferences"]);
    owners.find(|owner| owner["controller"] == true)?["kind"].as_str()
}

/// Returns true if a pod tolerates the taint of a cordon, or if its template names the node.
pub(super) fn ignores_cordon(pod: &Json) -> bool {
    let tolerates = |toleration: &Json| {
        matches!(toleration["key"].as_str(), None | Some("node.kubernetes.io/unschedulable"))
            && matches!(toleration["effect"].as_str(), None | Some("NoSchedule"))
    };
    let sets_node = |fields: &Json| {
        fields["manager"] == "kube-controller-manager"
            && fields["fieldsV1"]["f:spec"]["f:nodeName"].is_object()
    };
    elements(&pod["spec"]["tolerations"]).any(tolerates)
        || elements(&pod["metadata"]["managedFields"]).any(sets_node)
}

/// Only explains a wait. The API server decides about each eviction.
fn blocks(budget: &Json, pod: &Json) -> bool {
    if budget["metadata"]["namespace"] != pod["metadata"]["namespace"] {
        return false;
    }
    if pod["status"]["phase"] == "Pending" {
        return false;
    }
    let allowed = budget["status"]["disruptionsAllowed"].as_u64().unwrap_or(0);
    allowed == 0 && selects(&budget["spec"]["selector"], &pod["metadata"]["labels"])
}

/// In `policy/v1`, an empty selector matches every pod, and a missing one matches none.
fn selects(selector: &Json, labels: &Json) -> bool {
    let holds = |expression: &Json| {
        let label = &labels[expression["key"].as_str().unwrap_or_default()];
        let is_listed = elements(&expression["values"]).any(|value| value == label);
        match expression["operator"].as_str() {
            Some("In") => is_listed,
            Some("NotIn") => !is_listed,
            Some("Exists") => !label.is_null(),
            _ => label.is_null(),
        }
    };
    let mut required = selector["matchLabels"].as_object().into_iter().flatten();
    selector.is_object()
        && required.all(|(key, value)| labels[key] == *value)
        && elements(&selector["matchExpressions"]).all(holds)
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
    fn selector_follows_the_rules_of_policy_v1() {
        let expression = |key: &str, operator: &str| json!({ "matchExpressions": [{ "key": key, "operator": operator, "values": ["web"] }] });
        for (selector, expected) in [
            (Json::Null, false),
            (json!({}), true),
            (json!({ "matchLabels": { "app": "web" } }), true),
            (json!({ "matchLabels": { "app": "web", "tier": "db" } }), false),
            (expression("app", "In"), true),
            (expression("app", "NotIn"), false),
            (expression("tier", "NotIn"), true),
            (expression("tier", "Exists"), false),
            (expression("tier", "DoesNotExist"), true),
        ] {
            assert_eq!(selects(&selector, &json!({ "app": "web" })), expected, "{selector}");
        }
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
