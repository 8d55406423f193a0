//! Refuses to move a member to a host that another member has yet to leave.
//!
//! A member that moves needs its files on both hosts until it has left the old one. That is not
//! possible while the other member's files have the same paths, and two members that swap their
//! hosts would each wait for the other. Two applies reach the same result.

use super::check::{managed_files, removes_file};
use super::{Change, Drift, Plan, PlannedObject};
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
        let Some(member) = member_with_same_key(object, plan, registry) else { continue };
        let occupant = occupant(object, plan, registry).and_then(|other| other.addr.key.as_ref());
        let Some(Key::Name(occupant)) = occupant else { continue };
        let detail = format!(
            "This change moves {name} from {from} to {to}, which still has the files of \
             {occupant}. Nothing was changed."
        );
        let error =
            Diagnostic::error("Cannot move a member to a host that another is leaving", detail)
                .about(object.addr.to_string());
        let current_host = member.change.before().and_then(Host::of_object);
        if current_host.is_some_and(|host| host.address() == from) {
            let help = format!(
                "First apply with {name} still on {from}, and with {occupant} on a free host or \
                 removed. Then move {name}."
            );
            let next = NextStep::KeepHost { member: name.to_string(), host: from.to_string() };
            return Some(error.help(help).next(next));
        }
        // The member has left its old host, and going back could be refused in the same way.
        let help = format!(
            "First apply without {name}, and with {occupant} on a free host or removed. Then add \
             {name} on {to}."
        );
        return Some(error.help(help).next(NextStep::OmitMember { name: name.to_string() }));
    }
    None
}

/// Returns the addresses of the old and the new host of an object that moves.
fn change_of_host(object: &PlannedObject) -> Option<(Text, Text)> {
    let old = match (&object.change, &object.drift) {
        (Change::Replace { before, .. }, _) => before,
        (Change::Create { .. }, Some(Drift::Gone { stored })) => stored,
        _ => return None,
    };
    let from = Host::of_object(old)?.address();
    let to = Host::of_object(object.change.after()?)?.address();
    (from != to).then_some((from, to))
}

/// Returns the member that an object is, or whose certificate or other file it is. An interrupted
/// apply may have moved only some of them.
fn member_with_same_key<'p>(
    object: &PlannedObject,
    plan: &'p Plan,
    registry: &Registry,
) -> Option<&'p PlannedObject> {
    let mut members = plan.objects.iter().filter(|other| registry.has_member_type(&other.addr));
    members.find(|member| {
        member.addr.module == object.addr.module && member.addr.key == object.addr.key
    })
}

/// Returns another instance of an object's block that gives up a file which the object needs.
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
    let mut others = plan.objects.iter().filter(is_other_instance);
    others.find(|other| needed.iter().any(|file| gives_up(other, file, registry)))
}

fn gives_up(object: &PlannedObject, file: &(Host, String), registry: &Registry) -> bool {
    let (host, path) = file;
    if object.change.steps().iter().any(|step| removes_file(step, host, path)) {
        return true;
    }
    // An imported object leaves its files behind, so it has no such step.
    let manages = |attrs| managed_files(object, attrs, registry).contains(file);
    manages(object.change.before()) && !manages(object.change.after())
}
