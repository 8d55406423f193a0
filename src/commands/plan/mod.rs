//! The command `quorate plan`.

pub mod offline_plan;

use std::path::{Path, PathBuf};

use clap::Args as ClapArgs;
use quorate_engine::advice::{Argument, Quorate, Scope, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::Plan;
use quorate_engine::scope::Goal;

use super::state::recover;
use crate::args::WorkArgs;
use crate::backend::{Access, PLAN};
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::process::interrupt::runtime;
use crate::run::plan_file;
use crate::run::reporter::Reporter;
use crate::run::session::Session;
use crate::view::notice::notices;

/// Arguments of `plan`.
#[derive(Clone, Debug, ClapArgs)]
pub struct PlanArgs {
    /// Save the plan to FILE, for use with "apply FILE" and "show FILE".
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// Plan to destroy all resources.
    #[arg(long, conflicts_with = "renew_only")]
    pub destroy: bool,
    /// Compare with the state only, without any host, lock or key. The plan cannot be applied.
    #[arg(long, conflicts_with = "renew_only")]
    pub offline: bool,
    /// Exit with status 2 if there are changes.
    #[arg(long)]
    pub detailed_exitcode: bool,
    /// Print events as JSON lines.
    #[arg(long)]
    pub json: bool,
    /// Planning options.
    #[command(flatten)]
    pub work: WorkArgs,
}

/// Creates and shows a plan.
pub fn run(context: &mut Context, args: &PlanArgs) -> Result<Exit, Stop> {
    let goal = if args.destroy { Goal::Destroy } else { Goal::Converge };
    let options = args.work.plan_options(goal)?;
    let reporter = Reporter::begin(context, args.json)?;
    if let Some(path) = &args.out {
        plan_file::refuse_overwrite(path)?;
    }
    if args.offline {
        return offline_plan::run(context, args, &options, &reporter);
    }
    let session = Session::open_for(context, &args.work.variables, options.goal)?;
    recover::refuse_lost(context, &session, options.goal)?;
    let (runtime, _interrupts) =
        runtime(context.held_lock(Some(context.locks.clone())), session.hosts.clone())?;
    let locked = session.open_state(context, PLAN, Access::Read, args.work.lock_timeout())?;
    let mut made = runtime.block_on(async {
        let events = reporter.events();
        let planning = session.plan(locked.state(), &options, &*events, &mut context.diagnostics);
        let planning = reporter.during(0, planning).await;
        session.hosts.close().await;
        planning
    })?;
    session.review_state_access(&mut made.planning.plan, &locked, &mut context.diagnostics)?;
    let plan = &made.planning.plan;
    let summary = reporter.report_plan(context, plan)?;
    let notices = notices(context.diagnostics.iter());
    if let Err(error) = session.try_secrets(plan) {
        // Planning works without the identity.
        let detail = format!("{} This plan cannot be applied without it.", error.detail);
        context.diagnostics.push(Diagnostic { detail, ..*error }.as_warning());
    }
    if let Some(path) = &args.out {
        plan_file::save(&session, path, &made, locked.state(), &notices)?;
        if !args.json {
            print_saved_note(context, path, plan.is_no_op())?;
        }
    } else if !args.json && !plan.is_no_op() {
        let next = context.ui.invocation.text(Quorate::Apply.scope(Scope::SameRun));
        context.ui.last_page().line_after_gap(format!("To plan again and apply, run: {next}"))?;
    }
    reporter.end_plan(context, &summary)?;
    Ok(exit_status(args, plan))
}

/// Returns the exit status of a plan that was not refused.
pub(super) fn exit_status(args: &PlanArgs, plan: &Plan) -> Exit {
    if args.detailed_exitcode && !plan.is_no_op() { Exit::Changes } else { Exit::Success }
}

/// Prints the path of the saved plan and the command that applies it.
fn print_saved_note(context: &mut Context, path: &Path, quiet: bool) -> Result<(), Stop> {
    let mut page = context.ui.last_page();
    page.line_after_gap(format!("Saved the plan to: {}", path.display()))?;
    if !quiet {
        page.line_after_gap(
            "To perform exactly these actions, run the following command to apply:",
        )?;
        let apply = Quorate::Apply.with(Argument::SavedPlan(path.display().to_string()));
        page.advise(help!("    {}", apply))?;
    }
    Ok(())
}
