//! Says when an upgrade of Quorate itself changes the members.

use quorate_engine::plan::{Action, Plan, PlannedObject};
use quorate_engine::provider::schema::Role;
use quorate_engine::state::QuorateVersion;

use super::changes::{Change, ChangeKind};
use super::objects::host_of;
use super::schemas::attr;
use super::value_diff::names;
use crate::wording::text::some_of;

/// Describes the part that a new version of Quorate has in the updates of these members.
pub fn change(plan: &Plan, members: &[&PlannedObject]) -> Option<Change> {
    let previous = plan.upgraded_from.as_ref()?;
    let running = QuorateVersion::running();
    let updated = members.iter().copied().filter(|member| member.change.action() == Action::Update);
    let updated: Vec<&PlannedObject> =
        updated.filter(|member| !member.change.steps().is_empty()).collect();
    if updated.is_empty() {
        return None;
    }
    let regenerated = updated.iter().filter(|member| has_only_new_files(member));
    let hosts: Vec<_> = regenerated.filter_map(|member| host_of(member)).collect();
    let description = if hosts.is_empty() {
        // An input that a built-in module computes looks like one that the user has set.
        format!(
            "First apply with Quorate {running}: its differences from {previous} may cause restarts"
        )
    } else {
        format!(
            "Restart {} only because Quorate {running} generates other files than {previous}",
            some_of(hosts)
        )
    };
    Some(Change { kind: ChangeKind::NewQuorate, description })
}

/// Returns true if a member's generated files change although its inputs and its host do not.
fn has_only_new_files(member: &PlannedObject) -> bool {
    let Some(before) = member.change.before() else { return false };
    let Some(after) = member.change.after() else { return false };
    if member.drift.is_some() {
        return false;
    }
    let mut has_new_files = false;
    for name in names([Some(before), Some(after)]) {
        let Some(attr) = attr(&member.addr.block.kind, name) else { continue };
        let Some(old) = before.attr(name) else { continue };
        let Some(new) = after.attr(name) else { continue };
        if old == new || (attr.same)(old, new) {
            continue;
        }
        if attr.role != Role::Computed {
            return false;
        }
        has_new_files |= !attr.is_internal;
    }
    has_new_files
}
