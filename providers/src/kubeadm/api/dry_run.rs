//! Writes that pass the API server's authorization and admission, and store nothing.
//! (kubernetes.io: "Kubernetes API Concepts", "Dry-run")

use std::time::Duration;

use hyper::Method;
use quorate_engine::world::{Reply, WorldError};
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::client::Client;
use super::request::NodeRequest;
use super::response::object_in;
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::paths::{ADMIN_CONF, KUBELET_CONF};

/// An API server waits up to 30 seconds for a webhook.
const LIMIT: Duration = Duration::from_secs(35);

/// A write through the API server of a control plane node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum DryRun {
    /// The administrator replaces the object at this path with itself.
    Update(String),
    /// The kubelet of the node with this name creates the mirror pod of a component.
    CreateMirrorPod { component: Component, node: String },
}

impl NodeRequest for DryRun {
    const NAME: &str = "DryRun";
}

impl DryRun {
    /// Returns the API server's response, or a [`Reply::Value`] that says why none was requested.
    pub async fn answer(&self, caller: &Caller) -> Result<Reply, WorldError> {
        let (kubeconfig, read) = match self {
            DryRun::Update(path) => (ADMIN_CONF, path.clone()),
            DryRun::CreateMirrorPod { node, .. } => (KUBELET_CONF, format!("/api/v1/nodes/{node}")),
        };
        let client = match Client::with_credentials(caller, kubeconfig).await? {
            Ok(client) => client,
            Err(why) => return Ok(Reply::Value(why.into())),
        };
        let reply = client.send(&read, (Method::GET, String::new())).await?;
        let Some(object) = object_in(&reply) else { return Ok(reply) };
        let (method, path, body) = match self {
            DryRun::Update(path) => (Method::PUT, path.as_str(), object),
            DryRun::CreateMirrorPod { component, node } => {
                let manifest = caller.read(&[component.manifest()]).await?.pop().flatten();
                let pod =
                    manifest.and_then(|text| mirror_pod(&text, node, &object["metadata"]["uid"]));
                let Some(pod) = pod else {
                    return Ok(Reply::Value("its manifest cannot be read".into()));
                };
                (Method::POST, "/api/v1/namespaces/kube-system/pods", pod)
            }
        };
        client.send_within(&format!("{path}?dryRun=All"), (method, body.to_string()), LIMIT).await
    }
}

/// Returns the pod that the kubelet of a node creates for a manifest. The admission plugin
/// NodeRestriction requires the annotation and the owner.
/// (kubernetes, pkg/kubelet/pod/mirror_client.go: `CreateMirrorPod`)
fn mirror_pod(manifest: &[u8], node: &str, node_uid: &Json) -> Option<Json> {
    let pod: Json = quorate_engine::yaml::read(str::from_utf8(manifest).ok()?).ok()?;
    let mut spec = pod["spec"].as_object()?.clone();
    spec.insert("nodeName".to_owned(), node.into());
    let owner = json!({ "apiVersion": "v1", "kind": "Node", "name": node, "uid": node_uid, "controller": true });
    let metadata = json!({
        "name": format!("{}-{node}", pod["metadata"]["name"].as_str()?),
        "labels": pod["metadata"]["labels"],
        "annotations": { "kubernetes.io/config.mirror": "0", "kubernetes.io/config.source": "file" },
        "ownerReferences": [owner],
    });
    Some(json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec }))
}
