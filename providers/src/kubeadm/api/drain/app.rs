//! An app: the pods of one owner, which stand in for each other.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::budget::{Budget, Labels};
use super::pin::{self, LocalVolume};
use crate::kubeadm::api::response::elements;
use crate::kubelet::failure_log::plain;

/// The longest name of an object in the API.
const MAX_NAME_LEN: usize = 253;

/// Apps by their names, such as `Deployment default/web`.
pub(crate) type Apps = BTreeMap<String, App>;

/// The pods of one owner, on all nodes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct App {
    pub(super) namespace: String,
    pub(super) pods: Vec<Replica>,
    /// A disruption budget that covers its pods.
    pub(super) budget: Option<Budget>,
    /// Why its pods could not be listed, if so.
    pub(super) failure: Option<String>,
    /// The number of pods that each controller believes to have, by its UID, as far as it was read.
    #[serde(skip)]
    pub(super) believed: BTreeMap<String, usize>,
}

/// A pod of an app that has not ended.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Replica {
    pub name: String,
    pub uid: String,
    /// The UID of its controller. A Deployment has several during an update.
    pub controller: String,
    pub node: Option<String>,
    pub state: PodState,
    pub pin: Option<Pin>,
    /// True if its successor may come to the same node in spite of the cordon.
    pub tolerates_cordon: bool,
}

/// Whether a pod serves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum PodState {
    Ready,
    /// With the reason, as the rest of a sentence about the pod.
    NotReady(String),
    /// With the scheduler's message.
    Unschedulable(String),
    Terminating,
}

/// The only node on which a pod can run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Pin {
    pub node: String,
    pub by: PinnedBy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum PinnedBy {
    LocalVolume,
    Selector,
}

/// The controller of a pod. Whoever creates the pod chooses all of these texts.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Controller {
    api_version: String,
    pub kind: String,
    name: String,
    pub uid: String,
}

impl Controller {
    pub fn of(pod: &Json) -> Option<Controller> {
        let mut owners = elements(&pod["metadata"]["ownerReferences"]);
        Controller::deserialize(owners.find(|owner| owner["controller"] == true)?).ok()
    }

    /// Returns the name of the app to which a pod of this controller belongs.
    pub fn app(&self, namespace: &str, labels: &Labels) -> Option<String> {
        // The pods of a DaemonSet and static pods belong to their node. Nothing waits for a Job.
        if matches!(self.kind.as_str(), "DaemonSet" | "Node" | "Job") {
            return None;
        }
        // A Deployment names its ReplicaSets after itself and this label.
        let hash = labels.get("pod-template-hash").filter(|_| self.kind == "ReplicaSet");
        let deployment = hash.and_then(|hash| self.name.strip_suffix(&format!("-{hash}")));
        let (kind, name) = match deployment {
            Some(name) => ("Deployment", name),
            None => (self.kind.as_str(), self.name.as_str()),
        };
        Some(format!("{} {}/{}", as_name(kind), as_name(namespace), as_name(name)))
    }

    /// Returns its path in the API, if it is of a kind whose status counts its pods.
    pub fn path(&self, namespace: &str) -> Option<String> {
        let (group, resource) = match (self.api_version.as_str(), self.kind.as_str()) {
            ("apps/v1", "ReplicaSet") => ("apis/apps/v1", "replicasets"),
            ("apps/v1", "StatefulSet") => ("apis/apps/v1", "statefulsets"),
            ("v1", "ReplicationController") => ("api/v1", "replicationcontrollers"),
            _ => return None,
        };
        // Any other text could make the request of an administrator go to another path.
        let name = &self.name;
        if !name.starts_with(char::is_alphanumeric) || !name.chars().all(is_in_name) {
            return None;
        }
        Some(format!("/{group}/namespaces/{namespace}/{resource}/{name:.MAX_NAME_LEN$}"))
    }
}

fn is_in_name(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '-' | '.')
}

/// Keeps the text of a tenant from passing for a sentence of the plan.
fn as_name(text: &str) -> String {
    let shown = |character| if is_in_name(character) { character } else { '?' };
    text.chars().take(MAX_NAME_LEN).map(shown).collect()
}

/// A [`Replica`] as it is listed, before it is matched with budgets and volumes.
pub(super) struct ListedPod {
    pub app: String,
    namespace: String,
    labels: Labels,
    /// Its PersistentVolumeClaims, as in [`LocalVolume::claim`].
    pub claims: Vec<String>,
    replica: Replica,
}

impl ListedPod {
    /// Reads a Pod. Returns `None` if it has ended, or belongs to no app.
    pub fn of(pod: &Json) -> Option<ListedPod> {
        if has_ended(pod) {
            return None;
        }
        let metadata = &pod["metadata"];
        let namespace = metadata["namespace"].as_str()?;
        let controller = Controller::of(pod)?;
        let labels = labels_of(pod);
        let volumes = elements(&pod["spec"]["volumes"]);
        let claims =
            volumes.filter_map(|volume| volume["persistentVolumeClaim"]["claimName"].as_str());
        Some(ListedPod {
            app: controller.app(namespace, &labels)?,
            namespace: namespace.to_owned(),
            labels,
            claims: claims.map(|claim| format!("{namespace}/{claim}")).collect(),
            replica: Replica {
                name: as_name(metadata["name"].as_str()?),
                uid: metadata["uid"].as_str()?.to_owned(),
                controller: controller.uid,
                node: pod["spec"]["nodeName"].as_str().map(str::to_owned),
                state: PodState::of(pod),
                pin: pin::selected_node(pod).map(|node| Pin { node, by: PinnedBy::Selector }),
                tolerates_cordon: tolerates_cordon(pod),
            },
        })
    }

    /// Adds it to its app. `budgets` are those of its namespace, and `volumes` are by their claims.
    pub fn add_to(
        self,
        apps: &mut Apps,
        budgets: &[Budget],
        volumes: &BTreeMap<String, LocalVolume>,
    ) {
        let mut replica = self.replica;
        if let Some(volume) = self.claims.iter().find_map(|claim| volumes.get(claim)) {
            replica.pin = Some(Pin { node: volume.node.clone(), by: PinnedBy::LocalVolume });
        }
        // The label by which a node is selected can differ from the name of that node.
        if let (Some(pin), Some(node)) = (&mut replica.pin, &replica.node) {
            pin.node.clone_from(node);
        }
        let app = apps.entry(self.app).or_default();
        app.namespace = self.namespace;
        app.pods.push(replica);
        if app.budget.is_none() {
            app.budget = budgets.iter().find(|budget| budget.covers(&self.labels)).cloned();
        }
    }
}

impl Replica {
    pub fn is_ready(&self) -> bool {
        self.state == PodState::Ready
    }

    pub fn is_terminating(&self) -> bool {
        self.state == PodState::Terminating
    }

    pub fn is_on(&self, node: &str) -> bool {
        self.node.as_deref() == Some(node)
    }

    pub fn is_pinned_to(&self, node: &str) -> bool {
        self.pin.as_ref().is_some_and(|pin| pin.node == node)
    }

    /// Returns true if it waits for the only node on which it can run.
    pub fn awaits_its_node(&self) -> bool {
        self.pin.is_some() && self.node.is_none()
    }

    /// Says why it does not serve, unless it does. That names its node, which may be the cause: a
    /// kubelet can report anything about its pods, and so hold up the drains of other nodes.
    pub fn problem(&self) -> Option<String> {
        let name = match &self.node {
            Some(node) => format!("{} on {}", self.name, as_name(node)),
            None => self.name.clone(),
        };
        match &self.state {
            PodState::Ready => None,
            PodState::NotReady(why) => Some(format!("{name} {why}")),
            PodState::Unschedulable(why) => Some(format!("{name} cannot be scheduled ({why:?})")),
            PodState::Terminating => Some(format!("{name} is terminating")),
        }
    }
}

/// (kubernetes.io: "Pod Lifecycle")
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PodStatus {
    conditions: Vec<Condition>,
    init_container_statuses: Vec<ContainerStatus>,
    container_statuses: Vec<ContainerStatus>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Condition {
    r#type: String,
    status: String,
    message: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ContainerStatus {
    ready: bool,
    state: ContainerState,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ContainerState {
    waiting: Option<Cause>,
    terminated: Option<Cause>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Cause {
    reason: String,
}

impl PodState {
    fn of(pod: &Json) -> PodState {
        if is_terminating(pod) {
            return PodState::Terminating;
        }
        let status = PodStatus::deserialize(&pod["status"]).unwrap_or_default();
        let condition = |kind: &str, value: &str| {
            let mut conditions = status.conditions.iter();
            conditions.find(|condition| condition.r#type == kind && condition.status == value)
        };
        if condition("Ready", "True").is_some() {
            return PodState::Ready;
        }
        // On a pod that has a node, this is not the scheduler's condition, but the kubelet's claim.
        if pod["spec"]["nodeName"].is_null()
            && let Some(unscheduled) = condition("PodScheduled", "False")
        {
            // The later sentences are about the preemption of other pods, and of their claims.
            let message = unscheduled.message.split(". ").next().unwrap_or_default();
            return PodState::Unschedulable(format!("{:.MAX_NAME_LEN$}", plain(message)));
        }
        PodState::NotReady(status.why_not_ready())
    }
}

impl PodStatus {
    fn why_not_ready(&self) -> String {
        let mut containers = self.init_container_statuses.iter().chain(&self.container_statuses);
        match containers.find(|container| !container.ready) {
            None if self.container_statuses.is_empty() => "has not started".to_owned(),
            None => "is not ready, although its containers are".to_owned(),
            Some(ContainerStatus { state, .. }) => {
                match state.waiting.as_ref().or(state.terminated.as_ref()) {
                    Some(cause) => format!("is not running ({})", as_name(&cause.reason)),
                    None => "is running, but not ready".to_owned(),
                }
            }
        }
    }
}

pub(super) fn labels_of(pod: &Json) -> Labels {
    Labels::deserialize(&pod["metadata"]["labels"]).unwrap_or_default()
}

pub(super) fn has_ended(pod: &Json) -> bool {
    matches!(pod["status"]["phase"].as_str(), Some("Succeeded" | "Failed"))
}

pub(super) fn is_terminating(pod: &Json) -> bool {
    pod["metadata"]["deletionTimestamp"].is_string()
}

/// Returns true if a pod tolerates the taint of a cordon.
pub(super) fn tolerates_cordon(pod: &Json) -> bool {
    elements(&pod["spec"]["tolerations"]).any(|toleration| {
        matches!(toleration["key"].as_str(), None | Some("node.kubernetes.io/unschedulable"))
            && matches!(toleration["effect"].as_str(), None | Some("NoSchedule"))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn controller(kind: &str, name: &str) -> Controller {
        let (api_version, uid) = ("apps/v1".to_owned(), String::new());
        Controller { api_version, kind: kind.to_owned(), name: name.to_owned(), uid }
    }

    #[test]
    fn app_is_named_after_its_owner_and_the_name_stays_one_word() {
        let labels = Labels::from([("pod-template-hash".to_owned(), "5d4f".to_owned())]);
        for (kind, name, expected) in [
            ("ReplicaSet", "web-5d4f", Some("Deployment default/web")),
            ("ReplicaSet", "web", Some("ReplicaSet default/web")),
            ("StatefulSet", "db-5d4f", Some("StatefulSet default/db-5d4f")),
            ("None for apps", "a\n\u{1b}[2J", Some("None?for?apps default/a???2J")),
            ("Job", "backup", None),
            ("DaemonSet", "proxy", None),
        ] {
            assert_eq!(controller(kind, name).app("default", &labels).as_deref(), expected);
        }
    }

    #[test]
    fn name_of_a_controller_cannot_choose_the_path() {
        let path = |name: &str| controller("ReplicaSet", name).path("default");
        assert_eq!(path("web").unwrap(), "/apis/apps/v1/namespaces/default/replicasets/web");
        for name in ["", "..", "../../secrets/a", "web?watch=1"] {
            assert_eq!(path(name), None, "{name}");
        }
    }

    #[test]
    fn kubelet_cannot_pass_its_pod_off_as_unschedulable() {
        let message = "no room. no new claims to deallocate, preemption: no victims";
        let condition = json!({ "type": "PodScheduled", "status": "False", "message": message });
        let mut pod = json!({ "status": { "conditions": [condition] } });
        assert_eq!(PodState::of(&pod), PodState::Unschedulable("no room".to_owned()));
        pod["spec"]["nodeName"] = "w0".into();
        assert_eq!(PodState::of(&pod), PodState::NotReady("has not started".to_owned()));
    }

    #[test]
    fn pod_that_is_not_ready_says_why() {
        let container = |state: Json| json!({ "containerStatuses": [{ "state": state }] });
        for (status, expected) in [
            (json!({}), "has not started"),
            (container(json!({ "running": {} })), "is running, but not ready"),
            (
                container(json!({ "waiting": { "reason": "CrashLoopBackOff" } })),
                "is not running (CrashLoopBackOff)",
            ),
        ] {
            let state = PodState::of(&json!({ "status": status }));
            assert_eq!(state, PodState::NotReady(expected.to_owned()));
        }
    }
}
