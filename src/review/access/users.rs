//! The users of Kubernetes: who gets a role, and whose kubeconfigs stop working.

use quorate_engine::plan::PlannedObject;
use quorate_providers::kubeadm::api::bindings::SetBinding;
use quorate_providers::kubeadm::resource::user::{self, User};

use super::{Access, AccessKind};
use crate::review::objects::is_user;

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
