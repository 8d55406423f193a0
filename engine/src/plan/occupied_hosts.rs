//! Refuses to move a member to a host that another member has yet to leave.
//!
//! A member that moves needs its files on both hosts until it has left the old one. That is not
//! possible while the other member's files have the same paths, and two members that swap their
//! hosts would each wait for the other. Two applies reach the same result.

use super::check::{managed_files, removes_file};
use super::{Change, Plan, PlannedObject};
use crate::addr::Key;
use crate::diag::{Diagnostic, NextStep};
use crate::resource::Registry;
use crate::value::Text;
use crate::world::Host;

/// Returns the error for the first such move, if any.
pub(super) fn error(plan: &Plan, registry: &Registry) -> Option<Diagnostic> {
    for object in &plan.objects {
        let Some((from, to)) = change_of_host(object) else { continue };
        let Some(Key::Name(name)) = &object.addr.key else { continue };
        if !is_keyed_like_a_member(object, plan, registry) {
            continue;
        }
        let occupant = occupant(object, plan, registry).and_then(|other| other.addr.key.as_ref());
        let Some(Key::Name(occupant)) = occupant else { continue };
        let detail = format!(
            "This change moves {name} from {from} to {to}, which still has the files of \
             {occupant}. Nothing was changed."
        );
        let help = format!(
            "First apply with {name} still on {from}, and with {occupant} on a free host or \
             removed. Then move {name}."
        );
        let next = NextStep::KeepHost { member: name.to_string(), host: from.to_string() };
        let error =
            Diagnostic::error("Cannot move a member to a host that another is leaving", detail);
        return Some(error.about(object.addr.to_string()).help(help).next(next));
    }
    None
}

/// Returns the addresses of the old and the new host of an object that moves.
fn change_of_host(object: &PlannedObject) -> Option<(Text, Text)> {
    if !matches!(object.change, Change::Replace { .. }) {
        return None;
    }
    let from = Host::of_object(object.change.before()?)?.address();
    let to = Host::of_object(object.change.after()?)?.address();
    (from != to).then_some((from, to))
}

/// Returns true for a member, and for its certificates and other files. An interrupted apply may
/// have moved only some of them.
fn is_keyed_like_a_member(object: &PlannedObject, plan: &Plan, registry: &Registry) -> bool {
    let mut members = plan.objects.iter().filter(|other| registry.has_member_type(&other.addr));
    members.any(|member| {
        member.addr.module == object.addr.module && member.addr.key == object.addr.key
    })
}

/// Returns another instance of an object's block that removes a file which the object needs.
fn occupant<'p>(
    object: &PlannedObject,
    plan: &'p Plan,
    registry: &Registry,
) -> Option<&'p PlannedObject> {
    let needed = managed_files(object, object.change.after(), registry);
    let is_other_instance = |other: &&PlannedObject| {
        other.addr.module == object.addr.module
            && other.addr.block == object.addr.block
            && other.addr.key != object.addr.key
    };
    plan.objects.iter().filter(is_other_instance).find(|other| {
        let steps = other.change.steps();
        needed.iter().any(|(host, path)| steps.iter().any(|step| removes_file(step, host, path)))
    })
}
