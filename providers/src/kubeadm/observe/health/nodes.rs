//! The Node objects in the API. (kubernetes.io: "Node Status")

use quorate_engine::world::{Host, Look, Reply};
use serde_json::Value as Json;

use super::{NodeHealth, NodePart, PartReadiness, unix_time};
use crate::kubeadm::api::client::{self, ApiRoute};
use crate::kubeadm::api::drain::cordon::{Cordon, Scheduling};
use crate::kubeadm::api::paging;
use crate::kubeadm::api::response::elements;
use crate::kubeadm::spec::version::reported_version;
use crate::kubelet::failure_log::plain;

/// The reason code of the CRI. The API has no field for it, so the kubelet puts it in the message.
const NO_NETWORK: &str = "reason:NetworkPluginNotReady";
const PRESSURES: [&str; 3] = ["DiskPressure", "MemoryPressure", "PIDPressure"];

/// What the API says about a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeObject {
    /// Its name.
    pub name: String,
    /// Its condition `Ready`.
    pub readiness: PartReadiness,
    /// True if it is not ready because its container runtime has no pod network.
    pub lacks_network: bool,
    /// Whether it is free of the conditions under which the kubelet evicts pods.
    pub resources: PartReadiness,
    /// True if it accepts no new pods.
    pub is_cordoned: bool,
    /// True if Quorate has cordoned it for a drain.
    pub is_cordoned_by_quorate: bool,
    /// The version of its kubelet, such as `1.34.3`.
    pub version: Option<String>,
    /// The version of its container runtime, if that is containerd. The node chooses the text.
    pub containerd_version: Option<String>,
    /// When its kubelet last reported, by the clock of its host.
    pub(crate) heartbeat: Option<i64>,
    /// When it was created, by the clock of an API server.
    pub(crate) created: Option<i64>,
}

impl NodeObject {
    /// Reads an object of the API.
    pub fn of(object: &Json) -> NodeObject {
        let text = |field: &Json| plain(field.as_str().unwrap_or_default().trim_end_matches('.'));
        let condition = |kind: &str| {
            let mut conditions = elements(&object["status"]["conditions"]);
            conditions.find(|condition| condition["type"] == kind).unwrap_or(&Json::Null)
        };
        let ready = condition("Ready");
        let message = text(&ready["message"]);
        let readiness = match text(&ready["status"]).as_str() {
            "True" => PartReadiness::Ready,
            "" => PartReadiness::NotReady("its kubelet has never reported".to_owned()),
            // The message is the kubelet's own, and so is quoted.
            "Unknown" => {
                PartReadiness::NotReady(format!("its condition Ready is Unknown (\"{message}\")"))
            }
            _ => PartReadiness::NotReady(format!("its condition Ready is False (\"{message}\")")),
        };
        let pressure = PRESSURES.into_iter().find(|kind| condition(kind)["status"] == "True");
        let version = object["status"]["nodeInfo"]["kubeletVersion"].as_str();
        let runtime = text(&object["status"]["nodeInfo"]["containerRuntimeVersion"]);
        NodeObject {
            containerd_version: runtime.strip_prefix("containerd://").map(str::to_owned),
            name: text(&object["metadata"]["name"]),
            readiness,
            // Several errors are listed in brackets, and then the network is not the only one.
            lacks_network: message.contains(NO_NETWORK) && !message.starts_with('['),
            resources: pressure.map_or(PartReadiness::Ready, |kind| {
                PartReadiness::NotReady(format!("it has {kind}, so its kubelet evicts pods"))
            }),
            is_cordoned: object["spec"]["unschedulable"] == true,
            is_cordoned_by_quorate: Scheduling::of(object).cordon == Some(Cordon::Quorate),
            version: version.and_then(reported_version),
            heartbeat: unix_time(&ready["lastHeartbeatTime"]),
            created: unix_time(&object["metadata"]["creationTimestamp"]),
        }
    }
}

impl NodeHealth {
    /// Adds the parts that the node's object decides. `None` means that the API has no such object.
    pub(crate) fn add_object(&mut self, object: Option<&NodeObject>) {
        let Some(object) = object else {
            let why = "the API has no Node object of that name".to_owned();
            return self.add_without_object(PartReadiness::NotReady(why));
        };
        // A new cluster has no CNI, and may need another setting before one can be installed.
        let awaits_cni = object.lacks_network && !self.has_cni_config;
        let readiness = if awaits_cni { PartReadiness::Ready } else { object.readiness.clone() };
        self.parts.insert(NodePart::Node, readiness.into());
        self.parts.insert(NodePart::Resources, object.resources.clone().into());
    }

    pub(crate) fn add_without_object(&mut self, readiness: PartReadiness) {
        self.parts.insert(NodePart::Node, readiness.into());
        let unknown = PartReadiness::Unknown("its Node object was not read".to_owned());
        self.parts.insert(NodePart::Resources, unknown.into());
    }
}

/// Lists the nodes from `host`, in one request for each page. With a `name`, lists only that node,
/// which is all that a kubelet's credentials permit.
///
/// # Errors
/// Says why the list is not available.
pub(crate) async fn list(
    look: &dyn Look,
    host: &Host,
    route: ApiRoute,
    name: Option<&str>,
) -> Result<Vec<NodeObject>, String> {
    let get = |path: String| {
        let query = client::get(host, route.clone(), &path).query;
        async move { Ok(look.ask(host, vec![query]).await?.pop().unwrap_or(Reply::Absent)) }
    };
    paging::list(get, "/api/v1/nodes", name.map(|name| ("metadata.name", name)), NodeObject::of)
        .await
}
