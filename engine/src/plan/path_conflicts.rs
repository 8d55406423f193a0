//! Refuses a finished plan in which two objects own the same path on a host.

use std::collections::{BTreeMap, BTreeSet};

use super::{Action, Change, Plan, PlannedObject, ReplaceOrder};
use crate::diag::{Diagnostic, Diagnostics};
use crate::provider::Registry;
use crate::provider::footprint::files_of;
use crate::value::Value;
use crate::world::{Host, Machine, Op, Step};

/// Refuses a plan that breaks an invariant.
pub(super) fn check(plan: &Plan, registry: &Registry, diagnostics: &mut Diagnostics) {
    check_path_conflicts(plan, registry, diagnostics);
    check_create_before_destroy(plan, registry, diagnostics);
}

/// Refuses `create_before_destroy` if the old and new objects share a path, because destroying the
/// old object would delete the new one too.
fn check_create_before_destroy(plan: &Plan, registry: &Registry, diagnostics: &mut Diagnostics) {
    for object in &plan.objects {
        let Change::Replace { destroy, order: ReplaceOrder::CreateThenDestroy, .. } =
            &object.change
        else {
            continue;
        };
        let managed_files = managed_files(object, object.change.after(), registry);
        let lost = managed_files
            .iter()
            .find(|(host, path)| destroy.iter().any(|step| removes_file(step, host, path)));
        if let Some((host, path)) = lost {
            let detail = format!(
                "{} is replaced with create_before_destroy, but the old and new objects both use \
                 {path} on {host}. Destroying the old object would delete the new one.",
                object.addr
            );
            let error = Diagnostic::error("Cannot create before destroying", detail);
            diagnostics.push(error.about(object.addr.to_string()).help(
                "Remove create_before_destroy from this resource and its dependents, or give the \
                 new object a different path.",
            ));
        }
    }
}

/// Refuses two objects that manage the same file, and a removal that deletes another object's file.
/// An imported object has no steps, so an object's files are derived from its queries.
fn check_path_conflicts(plan: &Plan, registry: &Registry, diagnostics: &mut Diagnostics) {
    let mut conflicts = Vec::new();
    let mut owners: BTreeMap<(Host, String), &PlannedObject> = BTreeMap::new();
    for object in &plan.objects {
        for (host, path) in managed_files(object, object.change.after(), registry) {
            let owner = *owners.entry((host.clone(), path.clone())).or_insert(object);
            if owner.addr != object.addr {
                conflicts.push(Conflict { owner, other: object, host, path });
            }
        }
    }
    for object in plan.objects.iter().filter(|object| object.change.action() == Action::Delete) {
        // Deposed objects and former members are already ordered before their successors.
        let is_former_member =
            object.addr.is_on_lost_host() && registry.has_member_type(&object.addr);
        if object.addr.deposed.is_some() || is_former_member {
            continue;
        }
        for step in object.change.steps() {
            let Some(step_host) = &step.host else { continue };
            let from_host = owners.range((step_host.clone(), String::new())..);
            let mut on_host = from_host.take_while(|((host, _), _)| host == step_host);
            let removed = on_host.find(|((host, path), _)| removes_file(step, host, path));
            if let Some(((host, path), owner)) = removed {
                conflicts.push(Conflict {
                    owner,
                    other: object,
                    host: host.clone(),
                    path: path.clone(),
                });
            }
        }
    }
    // Reassigned host names are the cause of such conflicts, so they are reported instead.
    let reassigned = reassigned_names_error(&plan.machines, &conflicts);
    diagnostics.extend_with(reassigned.or_else(|| conflict_error(&conflicts)));
}

/// A file that one object manages, and that another one manages too or deletes.
struct Conflict<'a> {
    owner: &'a PlannedObject,
    other: &'a PlannedObject,
    host: Host,
    path: String,
}

/// Returns the previous name of a host's machine, if the host's name was another machine's.
fn describe_reassignment(host: &Host, machines: &[Machine]) -> Option<String> {
    let connection = Machine::new(host, "".into()).connection;
    let current = machines.iter().find(|machine| machine.connection == connection)?;
    let under_other_name =
        machines.iter().find(|other| other.id == current.id && other.name() != current.name())?;
    let previous_name = under_other_name.name()?;
    let was_name_of_other_machine =
        machines.iter().any(|other| other.id != current.id && other.name() == current.name());
    if !was_name_of_other_machine {
        return None;
    }
    Some(format!("{} is now the machine that was {previous_name}", host.name))
}

/// Reports host names that now refer to different machines, for example after an entry was removed
/// from a list whose indices determine the names: `infra1 is now the machine that was infra2`.
fn reassigned_names_error(machines: &[Machine], conflicts: &[Conflict<'_>]) -> Option<Diagnostic> {
    let hosts: BTreeSet<&Host> = conflicts.iter().map(|conflict| &conflict.host).collect();
    let reassignments: Vec<String> =
        hosts.into_iter().filter_map(|host| describe_reassignment(host, machines)).collect();
    if reassignments.is_empty() {
        return None;
    }
    let detail = format!(
        "{}. Objects would move to machines that other objects already use. Nothing was changed.",
        reassignments.join(", and ")
    );
    let help = "Keep each name assigned to its machine, and remove only the name of the host that \
                is leaving. If names come from list indices, use a map from names to addresses.";
    Some(Diagnostic::error("Host names refer to different machines", detail).help(help))
}

/// Returns a single error for all conflicting files, because two copies of a module conflict on
/// dozens of them.
fn conflict_error(conflicts: &[Conflict<'_>]) -> Option<Diagnostic> {
    let Conflict { owner, other, host, path } = conflicts.first()?;
    let more = match conflicts.len() - 1 {
        0 => String::new(),
        1 => " One more file has the same conflict.".to_owned(),
        more => format!(" {more} more files have the same conflict."),
    };
    let detail = format!("{} and {} both manage {path} on {host}.{more}", owner.addr, other.addr);
    let error = Diagnostic::error("Two objects manage the same file", detail);
    Some(error.about(other.addr.to_string()).help("Remove one of them, or change its path."))
}

/// Returns the files managed by an object with these attributes.
pub(super) fn managed_files(
    object: &PlannedObject,
    attrs: Option<&Value>,
    registry: &Registry,
) -> Vec<(Host, String)> {
    let Some(attrs) = attrs else { return Vec::new() };
    files_of(&object.addr, attrs, registry)
}

/// True if a step removes a file.
pub(super) fn removes_file(step: &Step, host: &Host, file: &str) -> bool {
    if step.host.as_ref() != Some(host) {
        return false;
    }
    let is_below = |dir: &str| file.strip_prefix(dir).is_some_and(|rest| rest.starts_with('/'));
    match &step.op {
        Op::RemoveFile { path, .. } | Op::HideFile { path } => path == file,
        Op::RemoveTree { path, .. } | Op::SetAside { path, .. } => is_below(path),
        _ => false,
    }
}
