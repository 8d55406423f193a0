//! The users of Kubernetes: who gets a role, and whose kubeconfigs stop working.

use quorate_engine::plan::{Plan, PlannedObject};
use quorate_providers::kubeadm::api::bindings::SetBinding;
use quorate_providers::kubeadm::resource::user::{self, User};

use super::{Access, AccessKind};
use crate::review::changes::{ChangeKind, Described};
use crate::review::resource_type::ResourceType;

fn is_user(object: &PlannedObject) -> bool {
    ResourceType::of(&object.addr) == ResourceType::KubernetesUser
}

/// Describes the change of a user. Returns `None` for any other object.
pub fn access(object: &PlannedObject) -> Option<Vec<Access>> {
    if !is_user(object) {
        return None;
    }
    let old = object.change.before().and_then(User::of);
    let after = object.change.after();
    let steps: Vec<SetBinding> =
        object.change.steps().into_iter().filter_map(SetBinding::of_step).collect();
    let mut lines = Vec::new();
    match (&old, after.and_then(User::of)) {
        (Some(old), Some(User { name, role, .. })) if old.role != role => {
            let description = format!("{name} has the ClusterRole {role} instead of {}", old.role);
            lines.push(Access::change(AccessKind::User, description));
        }
        (Some(_), Some(User { name, role, .. })) => {
            if steps.iter().any(|step| step.binding.is_some()) {
                let description = format!(
                    "{name} gets the ClusterRole {role} back, because the binding differs from the \
                     state"
                );
                lines.push(Access::grant(AccessKind::User, description));
            }
        }
        (Some(old), None) => lines.push(revoked(&old.name)),
        (None, _) => {}
    }
    if let Some(after) = after.filter(|after| user::gets_new_username(after)) {
        let (name, role) = user::name_of(after).zip(user::role_of(after))?;
        let description = match &old {
            Some(old) if old.name == name => {
                format!("New kubeconfigs of {name} have the ClusterRole {role}")
            }
            _ => format!("{name} gets the ClusterRole {role} in Kubernetes"),
        };
        lines.push(Access::grant(AccessKind::User, description));
    }
    // These are the bindings that the state does not know.
    for deletion in steps.iter().filter(|step| step.binding.is_none()) {
        if old.as_ref().is_none_or(|old| old.name != deletion.user) {
            lines.push(revoked(&deletion.user));
        }
    }
    Some(lines)
}

fn revoked(name: &str) -> Access {
    Access::revoke(AccessKind::User, format!("All existing kubeconfigs of {name} stop working"))
}

/// Returns the line of the field `Changes` for the users among the `objects` of a cluster.
pub fn changed_users(objects: &[&PlannedObject]) -> Option<Described> {
    let mut users = objects.iter().filter(|object| is_user(object));
    // Those of a cluster that is destroyed have no steps, and need no mention.
    if users.all(|user| user.change.steps().is_empty()) {
        return None;
    }
    Some((ChangeKind::Reconfigure, "Change the users of Kubernetes (see Access below)".to_owned()))
}

/// Returns what a restore says about the users in its plan, if there are any.
pub fn restored_users(plan: &Plan) -> Option<String> {
    let has_users = plan.objects.iter().any(is_user);
    has_users.then(|| "Give the users the access that the state has".to_owned())
}
