//! Reads and applies the objects of a manifest. (kubernetes.io: "Server-Side Apply")
//!
//! An annotation on each object has the digest of what was applied. So the cluster itself says what
//! it lacks, also after a restore, and an object without the annotation is somebody else's.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyper::Method;
use quorate_engine::advice::{Help, Quorate, Scope, help};
use quorate_engine::digest::sha256_hex;
use quorate_engine::world::{Reply, WorldError, join_all};
use quorate_transport::error;
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::client::{Client, get_own};
use super::request::NodeRequest;
use super::response::{elements, object_in, why_unusable};
use crate::kube_formats::manifest::{Object, ObjectRef};
use crate::kubeadm::spec::paths::{ADMIN_CONF, MANIFEST};

/// The annotation with the SHA-256 of the declared object.
pub const DIGEST: &str = "quorate/sha256";
const FIELD_MANAGER: &str = "quorate";
/// Each request is a channel of the SSH connection.
const CONCURRENT_REQUESTS: usize = 8;
/// The API server serves a new kind a moment after it has accepted its definition.
const MAX_ATTEMPTS: usize = 10;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the digest of a declared object. Comments and the order of keys do not count.
pub fn digest(object: &Object) -> String {
    let mut document = object.document.clone();
    document.sort_all_objects();
    sha256_hex(document.to_string().as_bytes())
}

/// What the cluster has under the name of a declared object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Found {
    /// Nothing.
    Missing,
    /// An object without the annotation [`DIGEST`].
    Foreign,
    /// An object with this digest.
    Applied(String),
}

impl Found {
    /// Reads an object of the API.
    pub fn of(existing: Option<&Json>) -> Found {
        let Some(existing) = existing else { return Found::Missing };
        match existing["metadata"]["annotations"][DIGEST].as_str() {
            Some(digest) => Found::Applied(digest.to_owned()),
            None => Found::Foreign,
        }
    }
}

/// A query for what is [`Found`] of these objects, by [`ObjectRef::key`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ObjectsQuery(pub Vec<ObjectRef>);

impl NodeRequest for ObjectsQuery {
    const NAME: &str = "Objects";
}

impl ObjectsQuery {
    pub async fn answer(&self, caller: &Caller) -> Result<Reply, WorldError> {
        let caller = &with_credentials(caller).await?;
        Ok(Reply::Message(json!(self.find(caller).await).to_string().as_bytes().into()))
    }

    async fn find(&self, caller: &Caller) -> Result<BTreeMap<String, Found>, String> {
        let mut kinds = BTreeMap::new();
        for version in BTreeSet::from_iter(self.0.iter().map(|id| &id.api_version)) {
            kinds.insert(version, read(caller, root_of(version)).await?);
        }
        let mut all = BTreeMap::new();
        for chunk in self.0.chunks(CONCURRENT_REQUESTS) {
            let requests = chunk.iter().map(async |id| {
                let kinds = kinds.get(&id.api_version).and_then(Option::as_ref);
                let Some(path) = path_of(id, kinds) else { return Ok(None) };
                read(caller, path).await
            });
            for (id, existing) in chunk.iter().zip(join_all(requests).await) {
                all.insert(id.key(), Found::of(existing?.as_ref()));
            }
        }
        Ok(all)
    }
}

pub(super) async fn with_credentials(caller: &Caller) -> Result<Caller, WorldError> {
    caller.with_files(&[MANIFEST.to_owned(), ADMIN_CONF.to_owned()]).await
}

/// Returns `None` if the API has nothing at that path.
pub(super) async fn read(caller: &Caller, path: String) -> Result<Option<Json>, String> {
    match get_own(caller, path).await.map_err(|error| error.detail)? {
        Reply::Http { status: 404, .. } => Ok(None),
        reply => object_in(&reply).map(Some).ok_or_else(|| why_unusable(&reply)),
    }
}

/// Returns the path that lists the kinds of an `apiVersion`.
fn root_of(api_version: &str) -> String {
    let prefix = if api_version.contains('/') { "apis" } else { "api" };
    format!("/{prefix}/{api_version}")
}

/// Returns the path of an object, unless its kind is not among the `kinds` of its `apiVersion`.
fn path_of(id: &ObjectRef, kinds: Option<&Json>) -> Option<String> {
    let (plural, is_namespaced) = elements(&kinds?["resources"]).find_map(|resource| {
        let plural = resource["name"].as_str()?;
        // A subresource, such as `pods/status`, has the kind of its parent.
        let is_match = resource["kind"] == id.kind && !plural.contains('/');
        is_match.then_some((plural, resource["namespaced"] == true))
    })?;
    let mut path = root_of(&id.api_version);
    if is_namespaced {
        path += &format!("/namespaces/{}", id.namespace_or_default());
    }
    Some(format!("{path}/{plural}/{}", id.name))
}

/// Applies an object, unless the cluster has it with its digest.
#[derive(Debug, Serialize, Deserialize)]
pub struct ApplyObject(pub Object);

impl NodeRequest for ApplyObject {
    const NAME: &str = "ApplyObject";
}

/// Why an object was not applied.
enum Failure {
    /// The next attempt may succeed.
    Transient(String),
    Rejected(String),
    Foreign,
    /// The API server's `Status`, and the object as it is.
    Conflict(Json, Json),
}

impl ApplyObject {
    /// Returns the document that the API server gets.
    pub fn annotated(&self) -> Json {
        let mut document = self.0.document.clone();
        document["metadata"]["annotations"][DIGEST] = digest(&self.0).into();
        document
    }

    pub(crate) async fn run(&self, caller: &Caller) -> Result<Reply, WorldError> {
        let caller = &with_credentials(caller).await?;
        let mut attempts = 1;
        loop {
            match self.attempt(caller).await {
                Ok(()) => return Ok(Reply::Done),
                Err(Failure::Transient(_)) if attempts < MAX_ATTEMPTS => attempts += 1,
                Err(failure) => return Err(failure.error(&self.0.id)),
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    async fn attempt(&self, caller: &Caller) -> Result<(), Failure> {
        let id = &self.0.id;
        let transient = |error: WorldError| Failure::Transient(error.detail);
        let kinds = read(caller, root_of(&id.api_version)).await.map_err(Failure::Transient)?;
        let Some(path) = path_of(id, kinds.as_ref()) else {
            let why = format!("the API server has no kind {} in {}", id.kind, id.api_version);
            return Err(Failure::Transient(why));
        };
        // Somebody may have created it since the plan.
        let existing = read(caller, path.clone()).await.map_err(Failure::Transient)?;
        match Found::of(existing.as_ref()) {
            Found::Foreign => return Err(Failure::Foreign),
            Found::Applied(applied) if applied == digest(&self.0) => return Ok(()),
            Found::Applied(_) | Found::Missing => {}
        }
        let client = Client::of(caller).await.map_err(transient)?.map_err(Failure::Transient)?;
        let path = format!("{path}?fieldManager={FIELD_MANAGER}&fieldValidation=Strict");
        let message = (Method::PATCH, self.annotated().to_string());
        let reply = client.send(&path, message).await.map_err(transient)?;
        match &reply {
            Reply::Http { status: 200 | 201, .. } => Ok(()),
            Reply::Http { status: 409, body } => {
                let status = serde_json::from_slice(body).unwrap_or_default();
                Err(Failure::Conflict(status, existing.unwrap_or_default()))
            }
            Reply::Http { status: 400..429, .. } => Err(Failure::Rejected(why_unusable(&reply))),
            _ => Err(Failure::Transient(why_unusable(&reply))),
        }
    }
}

impl Failure {
    fn error(self, id: &ObjectRef) -> WorldError {
        let apply = || Quorate::Apply.scope(Scope::AsWritten);
        let (why, help) = match self {
            Failure::Transient(why) | Failure::Rejected(why) => {
                (why, help!("Correct the manifest, or fix that cause. Then run `{}`.", apply()))
            }
            Failure::Foreign => {
                ("it exists, and Quorate has not applied it".to_owned(), how_to_hand_over(id))
            }
            Failure::Conflict(status, existing) => {
                let why = status["message"].as_str().unwrap_or("a conflict").to_owned();
                let commands = releases(id, &status, &existing);
                let help = help!(
                    "Quorate never overwrites a field that somebody else has set. Give it their \
                     value in the manifest, or end their claim to this object:{commands}\nThen run \
                     `{}`.",
                    apply()
                );
                (why, help)
            }
        };
        let detail = format!(
            "{id} was not applied: {}.\nThe objects before it are applied, and the rest is not.",
            why.trim_end_matches('.')
        );
        error::world("Cannot apply the manifest", detail, help)
    }
}

/// Says how to let Quorate manage an object that it has not applied.
pub(crate) fn how_to_hand_over(id: &ObjectRef) -> Help {
    let mut metadata = json!({ "name": id.name, "annotations": { DIGEST: "none" } });
    if let Some(namespace) = &id.namespace {
        metadata["namespace"] = json!(namespace);
    }
    let object = json!({ "apiVersion": id.api_version, "kind": id.kind, "metadata": metadata });
    // After `kubectl annotate`, the annotation itself would be a conflict.
    format!(
        "Remove it from the manifest, or hand it over to Quorate:\n  echo '{object}' | kubectl \
         apply --server-side --field-manager={FIELD_MANAGER} -f -"
    )
    .into()
}

/// Returns a line with a command for each manager that a conflict names.
///
/// `kubectl apply --force-conflicts` would need the rendered manifest, and would drop [`DIGEST`].
/// Without its entry in `managedFields`, a manager's fields keep their values, and have no owner.
fn releases(id: &ObjectRef, status: &Json, existing: &Json) -> String {
    let causes = elements(&status["details"]["causes"]);
    // The API server names the manager only in the text: `conflict with "kubectl-edit" using v1`.
    let messages: Vec<&str> = causes.filter_map(|cause| cause["message"].as_str()).collect();
    let entries: Vec<&Json> = elements(&existing["metadata"]["managedFields"]).collect();
    let namespace = id.namespace.as_ref().map(|name| format!(" -n {name}")).unwrap_or_default();
    let resource = format!("{}.{}", id.kind.to_lowercase(), id.group());
    let mut lines = String::new();
    // The last entry comes first, so that no command moves the entry of another.
    for (index, entry) in entries.into_iter().enumerate().rev() {
        let manager = &entry["manager"];
        if !messages.iter().any(|message| message.contains(&format!("with {manager}"))) {
            continue;
        }
        let path = format!("/metadata/managedFields/{index}");
        let patch = json!([
            { "op": "test", "path": format!("{path}/manager"), "value": manager },
            { "op": "remove", "path": path },
        ]);
        // Whoever can write the object chooses the name of a manager.
        let patch = patch.to_string().replace('\'', "\\u0027");
        let resource = resource.trim_end_matches('.');
        lines += &format!(
            "\n  kubectl patch {resource} {}{namespace} --type=json -p '{patch}'",
            id.name
        );
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kube_formats::manifest::parse;

    fn object(text: &str) -> Object {
        parse(text).unwrap().remove(0)
    }

    #[test]
    fn digest_ignores_the_layout() {
        let first = object("{apiVersion: v1, kind: Pod, metadata: {name: a}}");
        let second = object("# b\nmetadata:\n  name: a\nkind: Pod\napiVersion: v1\n");
        assert_eq!(digest(&first), digest(&second));
        let applied = ApplyObject(first).annotated();
        assert_eq!(Found::of(Some(&applied)), Found::Applied(digest(&second)));
        assert_eq!(Found::of(Some(&second.document)), Found::Foreign);
    }

    #[test]
    fn path_follows_the_discovered_kind() {
        let kinds = json!({ "resources": [
            { "name": "pods/status", "kind": "Pod", "namespaced": true },
            { "name": "pods", "kind": "Pod", "namespaced": true },
            { "name": "nodes", "kind": "Node", "namespaced": false },
        ] });
        for (kind, expected) in [
            ("Pod", Some("/api/v1/namespaces/default/pods/a")),
            ("Node", Some("/api/v1/nodes/a")),
            ("Pud", None),
        ] {
            let id = object(&format!("{{apiVersion: v1, kind: {kind}, metadata: {{name: a}}}}")).id;
            assert_eq!(path_of(&id, Some(&kinds)).as_deref(), expected);
        }
    }

    #[test]
    fn conflict_releases_only_the_manager_that_it_names() {
        let id =
            object("{apiVersion: apps/v1, kind: DaemonSet, metadata: {name: a, namespace: b}}").id;
        let status = json!({ "details": { "causes": [{ "message": "conflict with \"it's\"" }] } });
        let entries = json!([{ "manager": "quorate" }, { "manager": "it's" }]);
        let lines = releases(&id, &status, &json!({ "metadata": { "managedFields": entries } }));
        assert!(
            lines.starts_with("\n  kubectl patch daemonset.apps a -n b --type=json"),
            "{lines}"
        );
        assert!(lines.contains("managedFields/1") && !lines.contains("managedFields/0"), "{lines}");
        assert_eq!(lines.matches('\'').count(), 2, "{lines}");
    }
}
