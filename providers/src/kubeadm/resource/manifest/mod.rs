//! `kubernetes_manifest`: objects that a cluster needs from its start, such as its pod network.
//!
//! This is no add-on manager: it deletes nothing, forces no conflict and watches no rollout. The
//! exception is the first apply of the manifest [`CNI`], which ends with `pod_network.rs`.
//! `plan/manifests.rs` puts the changes last in a plan, so that a failure holds up nothing else.

pub(crate) mod pod_network;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{DestroyRequest, PlanRequest, Planned, Refusal, Resource, Seen};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Host, Op, Reply, Step};
use serde::{Deserialize, Serialize};

use crate::attrs::host::ManagedHost;
use crate::attrs::typed::{Names, attributes, stored_as_json};
use crate::kube_formats::manifest::{self, Object};
use crate::kubeadm::api::objects::{self, ApplyObject, Found, ObjectsQuery};
use crate::kubeadm::api::{drain, request};
use crate::kubeadm::spec::node_host::runs_kubernetes;
use crate::kubeadm::spec::pod_network::Tunnel;
use crate::kubeadm::turn::restart;
use crate::{attrs, import_id};

/// The name of the resource type.
pub const KIND: &str = "kubernetes_manifest";
/// The name of the manifest with the pod network.
pub const CNI: &str = "cni";

/// What an API server has answered.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Observed {
    /// The name of its node.
    via: String,
    /// By [`manifest::ObjectRef::key`].
    objects: BTreeMap<String, Found>,
}

stored_as_json!(Observed);

attributes! {
    /// A manifest, and the cluster that gets it.
    struct ManifestAttrs {
        /// Its name. The manifest `cni` is the pod network.
        required name: String,
        /// The objects, as YAML documents.
        required manifest: String [same_when(has_same_lines)],
        /// The hosts of the control plane nodes, by node name.
        required nodes: Option<BTreeMap<String, ManagedHost>> [write_only()],
        /// The hosts of the workers, by node name.
        optional workers: Option<BTreeMap<String, ManagedHost>> [write_only()] = None,
        /// The configured manifest, whose objects a refresh queries in place of the stored ones.
        computed queried: Option<String> [volatile()],
        /// What the cluster has of them, if an API server has answered.
        computed observed: Option<Observed> [volatile()],
    }
}

/// The resource type `kubernetes_manifest`.
#[derive(Debug)]
pub struct KubernetesManifest;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let about = "Kubernetes objects, applied on the server side. They are never deleted.";
    Schema::new(KIND, 0, about, ManifestAttrs::schema())
});

impl Resource for KubernetesManifest {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn check(&self, config: &Value) -> Vec<Refusal> {
        let Some(text) = ManifestAttrs::of(config).manifest() else { return Vec::new() };
        Vec::from_iter(parse(&text).err())
    }

    fn import(&self, _id: &str, _config: &Value) -> Result<Value, Refusal> {
        let detail = "A plan finds the existing objects of a manifest without an import.";
        Err(import_id::refused(detail.to_owned(), "Remove the `import` block."))
    }

    fn to_refresh(&self, stored: Value, config: &Value) -> Value {
        let config = ManifestAttrs::of(config);
        let queried =
            [ManifestAttrs::nodes(config.nodes()), ManifestAttrs::queried(config.manifest())];
        attrs::with(&stored, queried)
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let given = ManifestAttrs::of(attrs);
        let text = given.queried().or_else(|| given.manifest()).unwrap_or_default();
        let objects = manifest::parse(&text).unwrap_or_default();
        let query = ObjectsQuery(objects.into_iter().map(|object| object.id).collect());
        real_hosts(given.nodes()).values().map(|host| request::ask(host, &query)).collect()
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        let mut answers = real_hosts(ManifestAttrs::of(attrs).nodes()).into_keys().zip(replies);
        let observed = answers.find_map(|(via, reply)| {
            Some(Observed { via, objects: drain::decode(Some(reply)).ok()? })
        });
        Seen::Present(attrs::with(
            &self.expected(attrs.clone()),
            [ManifestAttrs::observed(observed)],
        ))
    }

    fn expected(&self, stored: Value) -> Value {
        let unqueried = [ManifestAttrs::queried(None), ManifestAttrs::observed(None)];
        SCHEMA.without_write_only(attrs::with(&stored, unqueried))
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        let wanted = ManifestAttrs::read(request.proposed)?;
        let refreshed = request.prior.or(request.found).unwrap_or(&Value::NULL);
        let recorded = request.prior.and_then(|prior| ManifestAttrs::of(prior).manifest());
        let case = ManifestCase {
            request,
            objects: parse(&wanted.manifest)?,
            recorded: recorded.unwrap_or_default(),
            observed: ManifestAttrs::of(refreshed).observed(),
            wanted,
        };
        let mut planned = case.plan()?;
        // An object without a change must stay as it was refreshed. A changed one is stored, and a
        // later plan must not act on this observation again.
        let unchanged = attrs::with(&planned.after, [ManifestAttrs::observed(case.observed)]);
        if planned.steps.is_empty() && request.prior == Some(&unchanged) {
            planned.after = unchanged;
        }
        Ok(planned)
    }

    fn spans_hosts(&self) -> bool {
        true
    }

    fn destroy(&self, _request: &DestroyRequest<'_>) -> Vec<Step> {
        Vec::new()
    }
}

/// The inputs of a plan, parsed.
struct ManifestCase<'a> {
    request: &'a PlanRequest<'a>,
    wanted: ManifestAttrs,
    objects: Vec<Object>,
    /// The manifest in the state. It is empty if none was applied.
    recorded: String,
    observed: Option<Observed>,
}

impl ManifestCase<'_> {
    fn plan(&self) -> Result<Planned, Refusal> {
        let mut planned =
            Planned::new(KubernetesManifest.expected(self.request.proposed.clone()), Vec::new());
        planned.delays_no_removal = true;
        // A restore has stopped the API servers, and no manifest must make it fail. The next plan
        // sees what the restored data has.
        if self.request.is_part_of_restore {
            planned.after =
                attrs::with(&planned.after, [ManifestAttrs::manifest(self.recorded.clone())]);
            return Ok(planned);
        }
        let outdated = self.outdated(&mut planned.warnings)?;
        planned.warnings.extend(self.other_tunnel());
        let checks_network =
            self.wanted.name == CNI && (self.recorded.is_empty() || self.request.in_flight);
        if outdated.is_empty() && !checks_network {
            return Ok(planned);
        }
        let mut nodes = real_hosts(self.wanted.nodes.clone());
        nodes.retain(|_, host| !self.request.missing.contains(host));
        let answered = self.observed.as_ref().and_then(|observed| nodes.get(&observed.via));
        // Directory hosts have no API.
        let Some(via) = answered.or(nodes.values().next()) else { return Ok(planned) };

        planned.steps.push(restart::until_ready(via));
        for &object in &outdated {
            let what = format!("apply {}", object.id);
            planned.steps.push(Step::on(via, request::call(&ApplyObject(object.clone()), what)));
        }
        if !outdated.is_empty() {
            planned.notes.push(format!("apply the manifest {}", self.wanted.name));
        }
        if checks_network {
            let mut all = nodes.clone();
            all.extend(real_hosts(self.wanted.workers.clone()));
            all.retain(|_, host| !self.request.missing.contains(host));
            planned.steps.extend(pod_network::steps(via, &all, &self.objects));
        }
        Ok(planned)
    }

    /// A `cni.hcl` that is copied from another cluster may have another backend.
    fn other_tunnel(&self) -> Option<Diagnostic> {
        let old = Tunnel::of(&manifest::parse(&self.recorded).ok()?)?;
        let new = Tunnel::of(&self.objects)?;
        if old == new {
            return None;
        }
        let [old, new] =
            [old, new].map(|tunnel| format!("{} on port {}", tunnel.backend.name(), tunnel.port));
        let detail = format!(
            "Flannel uses {old}, and the manifest has {new}. Each node switches when its Flannel \
             restarts, and its pods then cannot reach those of the nodes that have not."
        );
        let help = "Keep the `Backend` that the cluster was created with.";
        Some(Diagnostic::warning("Flannel's backend changes", detail).help(help))
    }

    /// Returns the objects that the cluster lacks, or has with another digest.
    fn outdated(&self, warnings: &mut Vec<Diagnostic>) -> Result<Vec<&Object>, Refusal> {
        let assumed = self.assumed();
        let found = self.observed.as_ref().map_or(&assumed, |observed| &observed.objects);
        let mut outdated = Vec::new();
        for object in &self.objects {
            let key = object.id.key();
            let current = Found::Applied(objects::digest(object));
            match found.get(&key) {
                // Somebody has replaced it since it was applied. That must not block a repair.
                Some(Found::Foreign) if assumed.get(&key) == Some(&current) => {
                    warnings.push(foreign(object).as_warning());
                }
                Some(Found::Foreign) => {
                    return Err(Refusal::of(Names::<ManifestAttrs>::manifest, foreign(object)));
                }
                Some(found) if *found == current => {}
                _ => outdated.push(object),
            }
        }
        Ok(outdated)
    }

    /// Returns what the last apply has left in the cluster, as far as that is certain.
    fn assumed(&self) -> BTreeMap<String, Found> {
        if self.request.in_flight {
            return BTreeMap::new();
        }
        let recorded = manifest::parse(&self.recorded).unwrap_or_default();
        recorded.iter().map(|it| (it.id.key(), Found::Applied(objects::digest(it)))).collect()
    }
}

fn foreign(object: &Object) -> Diagnostic {
    let detail = format!(
        "{} exists without the annotation {}, so Quorate does not change it.",
        object.id,
        objects::DIGEST
    );
    Diagnostic::error("Object belongs to someone else", detail)
        .help(objects::how_to_hand_over(&object.id))
}

fn parse(text: &str) -> Result<Vec<Object>, Refusal> {
    let refusal = |error| Refusal::of(Names::<ManifestAttrs>::manifest, error);
    let objects =
        manifest::parse(text).map_err(|why| refusal(Diagnostic::error("Invalid manifest", why)))?;
    if objects.is_empty() {
        // An output that has nothing to offer says why in a comment.
        let detail = match text.lines().find_map(|line| line.trim().strip_prefix('#')) {
            Some(comment) => format!("It has only comments. The first one is:{comment}"),
            None => "It is empty.".to_owned(),
        };
        let help = "Give it an object, or remove it from `manifests`.";
        return Err(refusal(Diagnostic::error("Manifest has no objects", detail).help(help)));
    }
    if let Some(secret) = objects.iter().find(|object| object.has_secret_data()) {
        let detail =
            format!("The data of {} would be in plaintext in the state and in plans.", secret.id);
        let help = "Remove it from the manifest, and create it with kubectl or a secrets operator.";
        return Err(refusal(Diagnostic::error("Manifest has a Secret", detail).help(help)));
    }
    Ok(objects)
}

/// YAML reads CRLF as LF, so the line endings of a Git checkout change no object.
fn has_same_lines(old: &Value, new: &Value) -> bool {
    old.as_str().zip(new.as_str()).is_some_and(|(old, new)| old.lines().eq(new.lines()))
}

pub(super) fn real_hosts(hosts: Option<BTreeMap<String, ManagedHost>>) -> BTreeMap<String, Host> {
    let real = hosts.into_iter().flatten().filter(|(_, host)| runs_kubernetes(host));
    real.map(|(name, host)| (name, host.into_host())).collect()
}

/// Returns the name of a `kubernetes_manifest`.
pub fn name_of(object: &Value) -> Option<String> {
    ManifestAttrs::of(object).name()
}

/// Returns the objects that a `kubernetes_manifest` declares.
pub fn objects_of(object: &Value) -> Vec<Object> {
    manifest::parse(&ManifestAttrs::of(object).manifest().unwrap_or_default()).unwrap_or_default()
}

/// Returns true if these objects run Flannel.
pub(crate) fn has_flannel(objects: &[Object]) -> bool {
    objects.iter().flat_map(Object::images).any(|image| image.contains("/flannel:"))
}

/// Returns the object that a step applies.
pub fn applied_by(step: &Step) -> Option<Object> {
    let Op::Call { request, .. } = &step.op else { return None };
    Some(request::of_kind::<ApplyObject>(request)?.0)
}
