//! Turns a stored object into a manifest: leaves out what the cluster recreates, and removes the
//! fields that the server sets.

use serde_json::Value as Json;

use super::api::{elements, text};
use super::resources::Resource;

/// The fields of `metadata` that the server sets. An owner's UID changes when it is created again,
/// and the garbage collector would delete an object that still had the old one.
const SERVER_METADATA: [&str; 9] = [
    "creationTimestamp",
    "deletionGracePeriodSeconds",
    "deletionTimestamp",
    "generation",
    "managedFields",
    "ownerReferences",
    "resourceVersion",
    "selfLink",
    "uid",
];
/// The annotations that describe the previous object. With `bind-completed`, a claim whose volume
/// is not bound to it would be marked as lost.
const SERVER_ANNOTATIONS: [&str; 7] = [
    "deployment.kubernetes.io/revision",
    "deprecated.daemonset.template.generation",
    "kubectl.kubernetes.io/last-applied-configuration",
    "kubernetes.io/service-account.uid",
    "pv.kubernetes.io/bind-completed",
    "pv.kubernetes.io/bound-by-controller",
    "volume.kubernetes.io/selected-node",
];
const SERVER_FINALIZERS: [&str; 5] = [
    "batch.kubernetes.io/job-tracking",
    "foregroundDeletion",
    "kubernetes.io/pvc-protection",
    "orphan",
    "service.kubernetes.io/load-balancer-cleanup",
];
const JOB_UID_LABELS: [&str; 2] = ["batch.kubernetes.io/controller-uid", "controller-uid"];

/// What a pod needs when it starts, or what must restrict it by then, in the order of creation. A
/// token's Secret is deleted unless its ServiceAccount exists.
const CREATED_FIRST: [&str; 10] = [
    "namespaces",
    "limitranges",
    "networkpolicies",
    "serviceaccounts",
    "secrets",
    "configmaps",
    "roles",
    "rolebindings",
    "persistentvolumeclaims",
    "services",
];

/// Why an object is not exported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Omission {
    /// A controller creates it again.
    Recreated,
    /// A Job or Pod that has finished, and would run again.
    Finished,
    /// An event or a lease.
    Transient,
}

/// An object from the snapshot. It has no `Debug`, because it may be a Secret.
#[derive(Clone)]
pub(super) struct Object {
    pub resource: Resource,
    /// A JSON object whose `metadata` is an object.
    pub json: Json,
}

impl Object {
    /// Adds the type, which the items of a list lack.
    pub fn new(resource: &Resource, mut json: Json) -> Result<Object, String> {
        if !json["metadata"].is_object() {
            return Err("an object has no metadata.".to_owned());
        }
        // kubectl takes any document with this field for a list, and would create the objects in
        // it, of any kind and with the operator's rights.
        if json.get("items").is_some() {
            let name = text(&json["metadata"]["name"]);
            return Err(format!(
                "{name:?} has the field `items`, so kubectl would apply it as a list."
            ));
        }
        // A custom resource that was read as it is stored may have another version.
        let group = text(&json["apiVersion"]).rsplit_once('/').map(|(group, _)| group);
        if group != Some(&resource.group) {
            json["apiVersion"] = resource.api_version().into();
        }
        json["kind"] = resource.kind.clone().into();
        Ok(Object { resource: resource.clone(), json })
    }

    /// Sets the namespace, so that no stored value can make `kubectl` write to another one.
    pub fn in_namespace(mut self, namespace: &str) -> Object {
        if !self.resource.is("namespaces") {
            self.json["metadata"]["namespace"] = namespace.into();
        }
        self
    }

    pub fn name(&self) -> &str {
        text(&self.json["metadata"]["name"])
    }

    /// Returns the name as kubectl prints it: `secret/db`.
    pub fn reference(&self) -> String {
        format!("{}/{}", self.resource.kind.to_lowercase(), self.name())
    }

    pub fn owners(&self) -> &[Json] {
        elements(&self.json["metadata"]["ownerReferences"])
    }

    pub fn is_token(&self) -> bool {
        self.resource.is("secrets") && self.json["type"] == "kubernetes.io/service-account-token"
    }

    /// Returns why the object is not exported. `all` are the objects of its namespace.
    pub fn omission(&self, all: &[Object]) -> Option<Omission> {
        // The claim of an ephemeral volume ends with its pod, and would block the next one.
        if self.resource.is("persistentvolumeclaims")
            && self.owners().iter().any(|owner| owner["kind"] == "Pod")
        {
            return Some(Omission::Recreated);
        }
        // Their controller would create them again, but with a new password or an empty volume.
        if self.resource.is("secrets") || self.resource.is("persistentvolumeclaims") {
            return None;
        }
        if self.owners().iter().any(|owner| owner["controller"] == true) {
            return Some(Omission::Recreated);
        }
        if self.is_created_by_kubernetes(all) {
            return Some(Omission::Recreated);
        }
        if self.has_finished() {
            return Some(Omission::Finished);
        }
        None
    }

    /// Recognizes the objects that have a controller, but no reference to it.
    fn is_created_by_kubernetes(&self, all: &[Object]) -> bool {
        let metadata = &self.json["metadata"];
        match (&*self.resource.name(), text(&metadata["namespace"]), self.name()) {
            ("configmaps", _, "kube-root-ca.crt") => true,
            ("configmaps", "kube-system", "extension-apiserver-authentication") => true,
            (
                "configmaps",
                "kube-system",
                "kube-apiserver-legacy-service-account-token-tracking",
            ) => true,
            ("services" | "endpoints" | "endpointslices", "default", "kubernetes") => true,
            ("serviceaccounts", _, "default") => {
                let settings = [
                    &self.json["imagePullSecrets"],
                    &self.json["automountServiceAccountToken"],
                    &metadata["annotations"],
                    &metadata["labels"],
                ];
                settings.into_iter().all(Json::is_null)
            }
            // The operator writes the Endpoints of a Service that has no selector.
            ("endpoints", _, name) => all.iter().any(|service| {
                service.resource.is("services")
                    && service.name() == name
                    && service.json["spec"]["selector"].is_object()
            }),
            _ => false,
        }
    }

    fn has_finished(&self) -> bool {
        let status = &self.json["status"];
        if self.resource.is("pods") {
            return matches!(text(&status["phase"]), "Succeeded" | "Failed");
        }
        let is_final = |condition: &Json| {
            matches!(text(&condition["type"]), "Complete" | "Failed")
                && condition["status"] == "True"
        };
        self.resource.is("jobs") && elements(&status["conditions"]).iter().any(is_final)
    }

    /// Returns the position in the order of creation.
    pub fn rank(&self) -> usize {
        // A new quota rejects what it covers until its controller has counted the usage.
        if self.resource.is("resourcequotas") {
            return usize::MAX;
        }
        let position = CREATED_FIRST.iter().position(|plural| self.resource.is(plural));
        position.unwrap_or(CREATED_FIRST.len())
    }

    /// Removes fields from the JSON object at a pointer such as `/spec`, if there is one.
    pub fn remove(&mut self, pointer: &str, fields: &[&str]) {
        if let Some(Json::Object(object)) = self.json.pointer_mut(pointer) {
            object.retain(|field, _| !fields.contains(&field.as_str()));
        }
    }

    /// Returns the object without the fields that the server sets.
    pub fn into_manifest(mut self) -> Json {
        self.remove("", &["status"]);
        self.remove("/metadata", &SERVER_METADATA);
        self.remove("/metadata/annotations", &SERVER_ANNOTATIONS);
        if let Some(Json::Array(finalizers)) = self.json.pointer_mut("/metadata/finalizers") {
            finalizers.retain(|finalizer| !SERVER_FINALIZERS.contains(&text(finalizer)));
        }
        match &*self.resource.name() {
            "namespaces" => self.remove("", &["spec"]),
            // The node may be gone, and the API server rejects a new pod with the other two.
            "pods" => self.remove("/spec", &["nodeName", "ephemeralContainers", "priority"]),
            // The generated selector has the UID of the previous Job.
            "jobs" if self.json["spec"]["manualSelector"] != true => {
                self.remove("/spec", &["selector"]);
                self.remove("/metadata/labels", &JOB_UID_LABELS);
                self.remove("/spec/template/metadata/labels", &JOB_UID_LABELS);
            }
            // The token names the UID of the previous ServiceAccount. A controller adds a new one.
            "secrets" if self.is_token() => self.remove("", &["data"]),
            _ => {}
        }
        if let Some(Json::Object(metadata)) = self.json.get_mut("metadata") {
            metadata.retain(|_, field| !is_empty_collection(field));
        }
        self.json
    }
}

fn is_empty_collection(field: &Json) -> bool {
    match field {
        Json::Array(elements) => elements.is_empty(),
        Json::Object(fields) => fields.is_empty(),
        _ => false,
    }
}
