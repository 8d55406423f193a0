//! What many parts of a review ask about a planned object, its host and its cluster.

use quorate_engine::addr::ModuleInstance;
use quorate_engine::plan::{Change, Drift, PlannedObject};
use quorate_engine::value::Value;
use quorate_providers::kubeadm::resource::cluster::generations::LastStep;

use super::resource_type::ResourceType;
use super::schemas::{is_member, schema};
use super::value::connection;

/// Returns the name of an object's host.
pub fn host_of(object: &PlannedObject) -> Option<&str> {
    object.host()?.attr("name")?.as_str()
}

/// `infra0 (ssh root@10.0.0.6)`
pub fn host_label(object: &PlannedObject) -> Option<String> {
    Some(format!("{} ({})", host_of(object)?, connection(object.host()?)?))
}

/// Returns true if the change affects only the state.
pub fn is_state_only(object: &PlannedObject) -> bool {
    let Change::Update { planned, .. } = &object.change else { return false };
    planned.steps.is_empty() && schema(&object.addr.block.kind).is_some()
}

/// Returns a string attribute, unless it is sensitive.
pub fn text<'v>(object: &'v Value, name: &str) -> Option<&'v str> {
    object.attr(name).filter(|value| !value.is_sensitive() && !object.is_sensitive())?.as_str()
}

/// Returns an object's attributes before the plan, even if it has disappeared from its host.
pub fn previous(object: &PlannedObject) -> Option<&Value> {
    match &object.drift {
        Some(Drift::Gone { stored }) => Some(stored),
        _ => object.change.before(),
    }
}

/// Returns true for an object that makes its host a member of etcd or a node of Kubernetes.
pub fn is_member_or_node(object: &PlannedObject) -> bool {
    is_member(&object.addr) || ResourceType::of(&object.addr) == ResourceType::KubeadmJoin
}

/// Returns true for an object that configures or runs kubeadm.
pub fn is_kubeadm(object: &PlannedObject) -> bool {
    ResourceType::of(&object.addr).is_kubeadm() && !object.addr.is_on_lost_host()
}

/// Returns true if the summary lists the notes of an object as changes.
pub fn has_notes_in_summary(object: &PlannedObject) -> bool {
    use ResourceType::{KubeProxy, KubernetesKeyRotation, KubernetesManifest};
    let own = ResourceType::of(&object.addr);
    is_kubeadm(object) || matches!(own, KubeProxy | KubernetesKeyRotation | KubernetesManifest)
}

/// Returns the step of a rotation of the Kubernetes keys that the change of an object begins.
pub fn begun_rotation_step(object: &PlannedObject) -> Option<LastStep> {
    if ResourceType::of(&object.addr) != ResourceType::KubeadmCluster {
        return None;
    }
    LastStep::begun_by(object.change.before()?, object.change.after()?)
}

/// Returns the drift that a plan reports as a change outside of Quorate.
///
/// A node whose change is resumed differs from the state because of that change. Its notes still
/// name every setting that is reverted, so an edit by hand is not hidden.
pub fn outside_change(object: &PlannedObject) -> Option<&Drift> {
    match &object.drift {
        Some(Drift::Changed { .. }) if object.is_resumed && is_kubeadm(object) => None,
        drift => drift.as_ref(),
    }
}

/// Returns true for a user of Kubernetes.
pub fn is_user(object: &PlannedObject) -> bool {
    ResourceType::of(&object.addr) == ResourceType::KubernetesUser
}

/// Returns the name of the cluster whose members are in this module.
pub fn cluster_name(module: &ModuleInstance) -> String {
    if module.0.is_empty() { "etcd".to_owned() } else { module.to_string() }
}
