//! The changes by hand to kubeadm's add-ons, which an upgrade overwrites.
//!
//! kubeadm replaces these two objects as a whole. It keeps the number of CoreDNS's replicas, and
//! the settings in both ConfigMaps. The API server records who has set each field.
//! (kubernetes.io: "Server-Side Apply", "Field management")

use std::collections::BTreeSet;

use quorate_engine::diag::Diagnostic;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look};
use serde_json::Value as Json;

use crate::kubeadm::api::client::{self, ApiRoute};
use crate::kubeadm::api::response::{elements, object_in};
use crate::kubeadm::commands::phases::SkippedPhases;
use crate::kubeadm::resource::node_config::version_checks::list;
use crate::kubelet::failure_log::plain;

const ADDONS: [(&str, &str); 2] = [("deployment", "coredns"), ("daemonset", "kube-proxy")];
/// The fields that kubeadm keeps, or whose loss changes nothing.
const HARMLESS: [&str; 3] = [
    "spec.replicas",
    "spec.template.metadata.annotations",
    "spec.template.metadata.annotations.kubectl.kubernetes.io/restartedAt",
];

/// Lists those changes in a `kubeadm_cluster`, as the API server on `host` has them.
pub(super) async fn warning(look: &dyn Look, host: &Host, cluster: &Value) -> Option<Diagnostic> {
    let skipped = SkippedPhases::of(cluster);
    let mut changes = Vec::new();
    for (kind, name) in ADDONS.into_iter().filter(|(_, name)| !skipped.skips_addon(name)) {
        let path = format!("/apis/apps/v1/namespaces/kube-system/{kind}s/{name}");
        let query = client::get(host, ApiRoute::Own, &path).query;
        let replies = look.ask(host, vec![query]).await.unwrap_or_default();
        let edited = replies.first().and_then(object_in).map(|object| edited_fields(&object));
        changes.extend(edited.into_iter().flatten().map(|field| format!("{kind}/{name}: {field}")));
    }
    if changes.is_empty() {
        return None;
    }
    let detail = format!("kubeadm replaces these fields in kube-system:{}", list(&changes));
    let help = "Save the objects with `kubectl get -o yaml`, and repeat the changes afterward. To \
                manage an add-on yourself, add its phase to `skip_phases`.";
    Some(Diagnostic::warning("Upgrade overwrites changes to add-ons", detail).help(help))
}

/// Describes each field of an object's `spec` that anything but kubeadm has set.
fn edited_fields(object: &Json) -> Vec<String> {
    let mut edited = Vec::new();
    for entry in elements(&object["metadata"]["managedFields"]) {
        let manager = entry["manager"].as_str().unwrap_or_default();
        let Some(spec) = entry["fieldsV1"].get("f:spec").filter(|_| manager != "kubeadm") else {
            continue;
        };
        let mut paths = BTreeSet::new();
        add_leaves("spec", spec, &mut paths);
        paths.retain(|path| !HARMLESS.contains(&path.as_str()));
        edited.extend(paths.iter().map(|path| plain(&format!("{path}, set by {manager}"))));
    }
    edited
}

/// A key of `fields` is `f:NAME` for a field, `k:JSON` for an element, or `.` for the whole value.
fn add_leaves(path: &str, fields: &Json, leaves: &mut BTreeSet<String>) {
    let mut children =
        fields.as_object().into_iter().flatten().filter(|(key, _)| *key != ".").peekable();
    if children.peek().is_none() {
        leaves.insert(path.to_owned());
    }
    for (key, child) in children {
        let (_, name) = key.split_once(':').unwrap_or_default();
        let element: Json = serde_json::from_str(name).unwrap_or_default();
        add_leaves(&format!("{path}.{}", element["name"].as_str().unwrap_or(name)), child, leaves);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fields_of_other_managers_are_listed_unless_they_are_harmless() {
        let entry = |manager: &str, spec: Json| json!({ "manager": manager, "fieldsV1": { "f:spec": spec } });
        let container = json!({ r#"k:{"name":"coredns"}"#: { "f:resources": { "f:limits": { "f:memory": {} } } } });
        let restart = json!({ ".": {}, "f:kubectl.kubernetes.io/restartedAt": {} });
        let entries = [
            entry("kubeadm", json!({ "f:selector": {} })),
            entry("kubectl", json!({ "f:replicas": {} })),
            entry(
                "kubectl-rollout",
                json!({ "f:template": { "f:metadata": { "f:annotations": restart } } }),
            ),
            entry(
                "kubectl-edit",
                json!({ "f:template": { "f:spec": { "f:containers": container } } }),
            ),
            json!({ "manager": "kube-controller-manager", "fieldsV1": { "f:status": {} } }),
        ];
        assert_eq!(
            edited_fields(&json!({ "metadata": { "managedFields": entries } })),
            ["spec.template.spec.containers.coredns.resources.limits.memory, set by kubectl-edit"]
        );
    }
}
