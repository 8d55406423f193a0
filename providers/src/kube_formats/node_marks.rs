//! What kubeadm and Quorate add to the Node object that a kubelet has created.
//! (kubernetes.io: "Well-Known Labels, Annotations and Taints")

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::kube_formats::label::LabelChange;
use crate::kube_formats::taint::TaintChange;

/// The label of a control plane node.
pub(crate) const CONTROL_PLANE_LABEL: &str = "node-role.kubernetes.io/control-plane";
/// The label for which MetalLB and the load balancers of clouds skip a node.
pub(crate) const NO_LOAD_BALANCERS_LABEL: &str =
    "node.kubernetes.io/exclude-from-external-load-balancers";
/// Before 1.34, `kubeadm upgrade` fails without it.
const CRI_SOCKET_ANNOTATION: &str = "kubeadm.alpha.kubernetes.io/cri-socket";

/// The labels, the taints and the annotation of one node.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct NodeMarks {
    pub(crate) is_control_plane: bool,
    pub(crate) labels: LabelChange,
    pub(crate) taints: Option<TaintChange>,
    pub(crate) cri_socket: Option<String>,
}

impl NodeMarks {
    /// Adds them to a Node object.
    pub(crate) fn edit(&self, node: &mut Json) {
        if self.is_control_plane {
            set(node, &["metadata", "labels", CONTROL_PLANE_LABEL], "".into());
            set(node, &["metadata", "labels", NO_LOAD_BALANCERS_LABEL], "".into());
        }
        self.labels.edit(node);
        if let Some(taints) = &self.taints {
            taints.edit(node);
        }
        if let Some(socket) = &self.cri_socket {
            set(node, &["metadata", "annotations", CRI_SOCKET_ANNOTATION], socket.as_str().into());
        }
    }
}

/// Returns true if a Node object is labeled as a control plane node.
pub(crate) fn has_role(node: &Json) -> bool {
    node["metadata"]["labels"].get(CONTROL_PLANE_LABEL).is_some()
}

/// Sets a field. Indexing would panic if a server returned another type for one of its parents.
pub(crate) fn set(mut object: &mut Json, path: &[&str], value: Json) {
    for key in path {
        if !object.is_object() {
            *object = Json::Null;
        }
        object = &mut object[*key];
    }
    *object = value;
}
