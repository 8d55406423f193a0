//! Plans the configuration that `adopt` has written, as it is and without `keep_existing_config`.

use std::collections::BTreeMap;

use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::diag::{Diagnostic, Severity};
use quorate_engine::plan::{Action, Plan, PlannedObject};
use quorate_engine::state::State;

use super::configuration::Files;
use crate::process::context::{Context, Stop};
use crate::process::interrupt::runtime;
use crate::review::{kubernetes_access, plan_counts};
use crate::run::session::Session;
use crate::wording::text::clean;

fn details_help() -> Help {
    help!(
        "Nothing was changed. To see the details, remove the names from keep_existing_config and \
         run \"{}\".",
        Quorate::Plan
    )
}

/// Says why a configuration with a control plane must not be written: its plan is refused, or would
/// restart something.
pub fn objections(context: &mut Context, files: Files) -> Result<Vec<String>, Stop> {
    let earlier = context.diagnostics.len();
    let planned = plan(context, files);
    let found = context.diagnostics.split_off(earlier);
    let mut objections = Vec::new();
    match planned {
        Ok(plan) => {
            let restarting: Vec<_> =
                plan.disruptions.iter().flat_map(|disruption| &disruption.objects).collect();
            for object in plan.objects.iter().filter(|object| restarting.contains(&&object.addr)) {
                let notes = object.change.planned().map(|planned| planned.notes.join("; "));
                let notes = notes.unwrap_or_default();
                objections.push(format!("{} would cause a restart: {notes}", object.addr));
            }
        }
        Err(Stop::Reported(_)) => {
            let errors = found.iter().filter(|found| found.severity == Severity::Error);
            objections.extend(errors.map(|error| format!("{}: {}", error.summary, error.detail)));
            objections.dedup();
        }
        Err(other) => return Err(other),
    }
    Ok(objections)
}

/// Reports what both configurations would change. Fails only if `written` cannot be planned.
pub fn run(context: &mut Context, written: Files, managed: Option<Files>) -> Result<(), Stop> {
    let first = plan(context, written).inspect_err(|_| {
        let detail = "The files were written, but planning them failed. No host was changed.";
        let help = help!(
            "Fix the other errors, then run \"{}\" and \"{}\".",
            Quorate::Init,
            Quorate::Plan
        );
        context.diagnostics.push(Diagnostic::error("Adoption is incomplete", detail).help(help));
    })?;
    let has_control_plane =
        first.objects.iter().any(|object| &*object.addr.block.kind == "kubeadm_node");
    if has_control_plane {
        show_taken_settings(context, &first)?;
    }
    context.ui.line(format_args!("Plan: {}.", plan_counts(&first)))?;
    if first.changed_hosts().is_empty() {
        context.ui.line("No host was changed, and the first apply will not change any either.")?;
    } else if has_control_plane {
        // `objections` has ruled out a restart.
        context.ui.line(
            "No host was changed. The first apply restarts nothing: it seals the keys of \
             Kubernetes in the state, and may update kubeadm's ConfigMaps.",
        )?;
    } else {
        let detail = format!("Besides the imports, it would:{}", changes(first.objects.iter()));
        let warning = Diagnostic::warning("The first apply changes hosts", detail);
        context.diagnostics.push(warning.help(help!("Review them with \"{}\".", Quorate::Plan)));
    }
    if let Some(managed) = managed {
        preview_management(context, &first, managed)?;
    }
    Ok(context.ui.line("")?)
}

/// Lists the settings that affect security. They come from the cluster, where an attacker may have
/// put them, and the first apply would give them to every later node.
fn show_taken_settings(context: &mut Context, plan: &Plan) -> Result<(), Stop> {
    let lines = kubernetes_access(plan);
    if lines.is_empty() {
        return Ok(());
    }
    context.ui.line("\nThese settings were taken from the cluster, and affect its security:")?;
    for line in lines {
        context.ui.line(format_args!("  {}", clean(&line)))?;
    }
    Ok(context.ui.line("Check that you know each of them before you commit the files.\n")?)
}

fn preview_management(context: &mut Context, first: &Plan, managed: Files) -> Result<(), Stop> {
    let earlier = context.diagnostics.len();
    let second = plan(context, managed);
    let found = context.diagnostics.split_off(earlier);
    let (summary, rows) = match second {
        Ok(second) => {
            let new = second.warnings.iter().filter(|warning| {
                first.warnings.iter().all(|known| known.detail != warning.detail)
            });
            let is_done_first = |object: &&PlannedObject| {
                let mut changed = first.objects.iter().filter(|it| !it.change.steps().is_empty());
                changed.any(|earlier| earlier.addr == object.addr)
            };
            let later = second.objects.iter().filter(|object| !is_done_first(object));
            ("Full management changes the hosts", changes(later) + &details(new))
        }
        Err(Stop::Reported(_)) => {
            let errors = found.iter().filter(|found| found.severity == Severity::Error);
            ("The cluster cannot be fully managed yet", details(errors))
        }
        Err(other) => return Err(other),
    };
    if !rows.is_empty() {
        let warning = Diagnostic::warning(summary, format!("Without keep_existing_config:{rows}"));
        context.diagnostics.push(warning.help(details_help()));
    }
    Ok(())
}

/// Plans the files against an empty state.
fn plan(context: &mut Context, files: Files) -> Result<Plan, Stop> {
    let session = Session::of_files(context, files.into_iter().collect())?;
    let (runtime, _interrupts) = runtime(None, session.hosts.clone())?;
    let made =
        runtime.block_on(session.plan_quietly(&State::default(), &mut context.diagnostics))?;
    context.diagnostics.reported()?;
    Ok(made.plan)
}

/// Lists each kind of change with its hosts, one per line.
fn changes<'p>(objects: impl Iterator<Item = &'p PlannedObject>) -> String {
    let mut rows: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for object in objects {
        let steps = object.change.steps();
        let Some(host) = steps.iter().find_map(|step| step.host.as_ref()) else { continue };
        let verb = match object.change.action() {
            _ if !object.change.member_changes().is_empty() => "reconfigure and restart",
            Action::Create => "create",
            _ => "change",
        };
        let reason = object.change.planned().and_then(|planned| planned.notes.first());
        let reason = reason.map_or_else(String::new, |reason| format!(" ({reason})"));
        rows.entry(format!("{verb} {}{reason}", object.addr.block)).or_default().push(&host.name);
    }
    rows.iter().map(|(change, hosts)| format!("\n  {change} on {}", hosts.join(", "))).collect()
}

fn details<'d>(diagnostics: impl Iterator<Item = &'d Diagnostic>) -> String {
    let mut rows = Vec::new();
    for found in diagnostics {
        let row = format!("\n  {}: {}", found.summary, found.detail);
        // Each member reports a problem of the whole cluster.
        if !rows.contains(&row) {
            rows.push(row);
        }
    }
    rows.concat()
}
