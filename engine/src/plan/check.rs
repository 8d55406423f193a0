//! Checks the invariants of a finished plan, independently of the planner.

use std::collections::{BTreeMap, BTreeSet};

use super::{Action, Change, Plan, PlannedObject, ReplaceOrder};
use crate::diag::{Diagnostic, Diagnostics};
use crate::resource::Registry;
use crate::state::Machine;
use crate::value::Value;
use crate::world::{Host, Op, Query, Step};

/// Refuses a plan that breaks an invariant.
pub(super) fn check(plan: &Plan, registry: &Registry, diagnostics: &mut Diagnostics) {
    check_path_conflicts(plan, registry, diagnostics);
    check_create_before_destroy(plan, registry, diagnostics);
    check_no_hidden_steps(plan, diagnostics);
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
            .find(|(host, path)| destroy.iter().any(|s| removes_file(s, host, path)));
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
    let mut claims = Vec::new();
    let mut owners: BTreeMap<(Host, String), &PlannedObject> = BTreeMap::new();
    for object in &plan.objects {
        for place in managed_files(object, object.change.after(), registry) {
            let other = *owners.entry(place.clone()).or_insert(object);
            if other.addr != object.addr {
                claims.push((other, object, place));
            }
        }
    }
    // Deposed objects are already ordered before their successors.
    let current = plan.objects.iter().filter(|object| object.addr.deposed.is_none());
    for object in current.filter(|object| object.change.action() == Action::Delete) {
        // So are former members.
        if object.addr.is_on_lost_host() && registry.has_member_type(&object.addr) {
            continue;
        }
        for step in object.change.steps() {
            let taken = owners.iter().find(|((host, path), _)| removes_file(step, host, path));
            claims.extend(taken.map(|(place, owner)| (*owner, object, place.clone())));
        }
    }
    let reassigned = reassigned_names_error(&plan.machines, &claims);
    diagnostics.extend_with(reassigned.or_else(|| conflict_error(&claims)));
}

/// Two objects, and the file that both claim.
type Claim<'a> = (&'a PlannedObject, &'a PlannedObject, (Host, String));

/// Reports host names that now refer to different machines, for example after an entry was removed
/// from a list whose indices determine the names: `infra1 is now the machine that was infra2`.
fn reassigned_names_error(machines: &[Machine], claims: &[Claim<'_>]) -> Option<Diagnostic> {
    let hosts: BTreeSet<&Host> = claims.iter().map(|(_, _, (host, _))| host).collect();
    let describe = |host: &Host| {
        let connection = Machine::new(host, "".into()).connection;
        let now = machines.iter().find(|machine| machine.connection == connection)?;
        let was = |other: &&Machine| other.id == now.id && other.name() != now.name();
        let previous = machines.iter().find(was)?.name()?;
        let is_taken = |other: &Machine| other.id != now.id && other.name() == now.name();
        let is_taken = machines.iter().any(is_taken);
        is_taken.then(|| format!("{} is now the machine that was {previous}", host.name))
    };
    let reassignments: Vec<String> = hosts.into_iter().filter_map(describe).collect();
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
fn conflict_error(claims: &[Claim<'_>]) -> Option<Diagnostic> {
    let (one, other, (host, path)) = claims.first()?;
    let more = match claims.len() - 1 {
        0 => String::new(),
        1 => " One more file has the same conflict.".to_owned(),
        more => format!(" {more} more files have the same conflict."),
    };
    let detail = format!("{} and {} both manage {path} on {host}.{more}", one.addr, other.addr);
    let error = Diagnostic::error("Two objects manage the same file", detail);
    Some(error.about(other.addr.to_string()).help("Remove one of them, or change its path."))
}

/// Returns the files managed by an object with these attributes.
pub(super) fn managed_files(
    object: &PlannedObject,
    attrs: Option<&Value>,
    registry: &Registry,
) -> Vec<(Host, String)> {
    let asks = attrs.into_iter().flat_map(|attrs| registry.look(&object.addr, attrs));
    asks.filter_map(|ask| match ask.query {
        Query::File { path, .. } => Some((ask.host, path)),
        _ => None,
    })
    .collect()
}

/// True if a step removes a file.
pub(super) fn removes_file(step: &Step, on: &Host, file: &str) -> bool {
    let below = |dir: &str| file.strip_prefix(dir).is_some_and(|rest| rest.starts_with('/'));
    step.host.as_ref() == Some(on)
        && match &step.op {
            Op::RemoveFile { path, .. } | Op::HideFile { path } => path == file,
            Op::RemoveTree { path, .. } | Op::SetAside { path, .. } => below(path),
            _ => false,
        }
}

/// Reports objects that have steps but no change.
fn check_no_hidden_steps(plan: &Plan, diagnostics: &mut Diagnostics) {
    for object in &plan.objects {
        let is_stepless =
            matches!(object.change.action(), Action::NoOp | Action::Forget | Action::Read);
        if is_stepless && !object.change.steps().is_empty() {
            let detail = format!("{} has steps but no planned change.", object.addr);
            diagnostics.push(Diagnostic::bug("Inconsistent plan", detail));
        }
    }
}
