//! The command `quorate plan -offline`.
//!
//! The configuration may be hostile, so this opens no [`Session`](crate::run::session::Session): it
//! has no connections, no lock and no store of releases, and never loads the age identity.

use std::path::Path;
use std::sync::Arc;

use quorate_engine::config::Missing;
use quorate_engine::config_graph::build;
use quorate_engine::diag::{Diagnostic, ErrorKind, Fault};
use quorate_engine::prepare::offline;
use quorate_engine::scope::PlanOptions;

use super::{PlanArgs, exit_status};
use crate::keys::signing::KeyFile;
use crate::keys::{recipients, state_access, state_recipients};
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::run::reporter::Reporter;
use crate::run::session::{offline_inputs, peek_at, warn_about_plan};
use crate::run::{plan_file, releases};
use crate::view::notice::notices;
use crate::{backend, trust};

/// Creates and shows an offline plan.
pub fn run(
    context: &mut Context,
    args: &PlanArgs,
    options: &PlanOptions,
    reporter: &Reporter,
) -> Result<Exit, Stop> {
    let config = context.config()?;
    let variables = context.variables(Missing::WithholdSensitive, &config, &args.work.variables)?;
    let config_graph = build(&config, &mut context.diagnostics)?;
    let mut inputs = offline_inputs(context, config, variables)?;
    let backend = backend::without_init(context, inputs.config.settings.backend.as_ref())
        .map_err(as_verdict)?;
    let state = peek_at(context, &*backend).map_err(as_verdict)?;
    for locked in releases::locked(&context.environment) {
        let locked = locked.with_uploads(&state, &inputs.registry);
        inputs.registry.data_source(Arc::new(locked));
    }
    let inputs = state_recipients::for_plan(&inputs, &state, None);

    let mut offline =
        offline::plan(&inputs, &config_graph, &state, options, &mut context.diagnostics)?;
    let settings = &inputs.config.settings;
    let key_file = KeyFile::of_backend(&*backend)?;
    offline.set_state_access(state_access::of(offline.plan(), &state, settings, key_file.as_ref()));
    let plan = offline.plan();
    warn_about_plan(plan, &state, &mut context.diagnostics);
    recipients::check(plan, &state, settings, None, key_file, &mut context.diagnostics)?;
    let summary = reporter.report_plan(context, plan)?;
    if let Some(path) = &args.out {
        plan_file::save_offline(path, &offline, &inputs, &notices(context.diagnostics.iter()))?;
        if !args.json {
            print_saved_note(context, path)?;
        }
    }
    reporter.end_plan(context, &summary)?;
    // This comes last, so that a reviewer can read a plan without granting anything.
    trust::check_for_later_runs(&context.environment, &offline, settings).map_err(as_verdict)?;
    Ok(exit_status(args, plan))
}

/// A key file that does not match the state, or a setting without a grant, would fail every job
/// after the merge. That is a verdict on the change, unlike a backend that cannot be read.
fn as_verdict(stop: impl Into<Stop>) -> Stop {
    match stop.into() {
        Stop::Failed(error)
            if matches!(
                error.kind,
                Some(ErrorKind::UnverifiedState | ErrorKind::UntrustedSetting)
            ) =>
        {
            Stop::Failed(Box::new(Diagnostic { fault: Fault::User, ..*error }))
        }
        stop => stop,
    }
}

fn print_saved_note(context: &mut Context, path: &Path) -> Result<(), Stop> {
    let note = format!("Saved the plan for \"quorate show\" to: {}", path.display());
    Ok(context.ui.last_page().line_after_gap(note)?)
}
