//! Finds and saves the changes by hand to kubeadm's add-ons, which an upgrade overwrites.
//!
//! kubeadm replaces these two objects as a whole. It keeps the number of CoreDNS's replicas, and
//! the settings in both ConfigMaps. The API server records who has set each field.
//! (kubernetes.io: "Server-Side Apply", "Field management")

use std::collections::BTreeSet;

use quorate_engine::world::{Host, Look, Reply, Step};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::host::steps;
use crate::kubeadm::api::client::{self, ApiRoute};
use crate::kubeadm::api::response::{elements, object_in};
use crate::kubeadm::commands::node::LIMIT;
use crate::kubeadm::commands::phases::SkippedPhases;
use crate::kubeadm::spec::paths::ADMIN_CONF;
use crate::kubelet::failure_log::plain;

const ADDONS: [(&str, &str); 2] = [("deployment", "coredns"), ("daemonset", "kube-proxy")];
/// The fields that kubeadm keeps, or whose loss changes nothing.
const HARMLESS: [&str; 3] = [
    "spec.replicas",
    "spec.template.metadata.annotations",
    "spec.template.metadata.annotations.kubectl.kubernetes.io/restartedAt",
];

/// It is outside `/etc/kubernetes`, whose backups are deleted when the upgrade has succeeded.
const DIRECTORY: &str = "/var/backups/kubernetes";
/// Saves an object, unless an earlier attempt has. That attempt may have overwritten it since.
const SAVE: &str = "[ -e \"$1\" ] || { umask 077 && mkdir -p \"${1%/*}\" && \
    kubectl --kubeconfig \"$2\" -n kube-system get \"$3\" -o yaml > \"$1.part\" && \
    sync \"$1.part\" && mv \"$1.part\" \"$1\"; }";

/// An add-on that somebody else than kubeadm has changed, or may have.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct EditedAddon {
    kind: String,
    name: String,
    /// Increases with each change of the `spec`, so that a later edit gets a file of its own.
    generation: u64,
    /// The changed fields, or `None` if the object could not be read.
    fields: Option<Vec<String>>,
}

impl EditedAddon {
    /// Reads the edited add-ons through the API server on `host`.
    pub async fn find(look: &dyn Look, host: &Host) -> Vec<EditedAddon> {
        let mut edited = Vec::new();
        for (kind, name) in ADDONS {
            let path = format!("/apis/apps/v1/namespaces/kube-system/{kind}s/{name}");
            let query = client::get(host, ApiRoute::Own, &path).query;
            let replies = look.ask(host, vec![query]).await.unwrap_or_default();
            edited.extend(EditedAddon::of(kind, name, replies.first()));
        }
        edited
    }

    fn of(kind: &str, name: &str, reply: Option<&Reply>) -> Option<EditedAddon> {
        if matches!(reply, Some(Reply::Http { status: 404, .. })) {
            return None;
        }
        let object = reply.and_then(object_in);
        let fields = object.as_ref().map(edited_fields);
        if fields.as_ref().is_some_and(Vec::is_empty) {
            return None;
        }
        let generation = object.and_then(|object| object["metadata"]["generation"].as_u64());
        let generation = generation.unwrap_or_default();
        Some(EditedAddon { kind: kind.to_owned(), name: name.to_owned(), generation, fields })
    }

    /// Returns false for an add-on that kubeadm leaves alone.
    pub fn is_overwritten(&self, skipped: &SkippedPhases) -> bool {
        !skipped.skips_addon(&self.name)
    }

    /// Returns the step that saves the object on `host`, before the upgrade `to` a version.
    pub fn save(&self, host: &Host, to: &str) -> Step {
        let object = format!("{}/{}", self.kind, self.name);
        let file = self.file(to);
        let what = format!("save {object} to {file}");
        steps::script(host, what, &[SAVE, "save", &file, ADMIN_CONF, &object], LIMIT)
    }

    /// Says what is overwritten, and where [`EditedAddon::save`] has put it.
    pub fn describe(&self, host: &Host, to: &str) -> String {
        let EditedAddon { kind, name, fields, .. } = self;
        let edits = match fields {
            Some(fields) => format!("the edits to {kind}/{name} ({})", fields.join("; ")),
            None => format!("any edits to {kind}/{name}, which could not be read"),
        };
        format!("kubeadm overwrites {edits}. A copy is saved first, in {} on {host}", self.file(to))
    }

    fn file(&self, to: &str) -> String {
        format!("{DIRECTORY}/{}-{}-before-{to}.yaml", self.name, self.generation)
    }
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
    fn addon_that_cannot_be_read_counts_as_edited() {
        let of = |reply: Reply| EditedAddon::of("deployment", "coredns", Some(&reply));
        let http = |status| Reply::Http { status, body: b"{}".as_slice().into() };
        assert_eq!([of(http(200)), of(http(404))], [None, None]);
        for reply in [http(500), Reply::failed("the request timed out")] {
            assert_eq!(of(reply).unwrap().fields, None);
        }
    }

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
