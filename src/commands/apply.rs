//! `quorate apply` and `quorate destroy`

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::Args as ClapArgs;
use quorate_engine::addr::InstanceAddr;
use quorate_engine::advice::{Help, Quorate, Scope, help};
use quorate_engine::apply::{
    Outcome, Rejection, Revalidated, Run, Stop as StopSignal, apply, revalidate,
};
use quorate_engine::diag::{Diagnostic, Diagnostics, ErrorKind, Fault};
use quorate_engine::observe::{refresh_remarks, settled_remarks};
use quorate_engine::observed::Observed;
use quorate_engine::plan::{Plan, Planning, Schedule};
use quorate_engine::preflight::certificate_start::LaggingHost;
use quorate_engine::scope::{Goal, PlanOptions};
use quorate_engine::state::{LockedState, Status, Stored};

use super::state::recover;
use crate::args::{PARALLELISM, WorkArgs};
use crate::backend::audit;
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::process::interrupt::{Interrupts, runtime};
use crate::process::runtime::Runtime;
use crate::run::local_backup::LocalBackups;
use crate::run::recipient_change::PendingChange;
use crate::run::reporter::Reporter;
use crate::run::session::{PlanResult, Session};
use crate::run::{condition, new_keys, plan_file};
use crate::state_copies::reseal::Resealing;
use crate::state_copies::{self, Copying, skipped_hosts};
use crate::ui::{APPLY, DESTROY, Question};
use crate::view::progress::{Command, is_finished, write_next_command};
use crate::wording::store_errors::state_failed;

/// How many times `-auto-approve` plans again if the cluster changes before the first step.
///
/// A member may simply have been starting, and no review is invalidated. A saved or confirmed plan
/// is refused instead, because a new plan could contain steps that were not approved.
const STALE_PLAN_RETRIES: usize = 2;

/// The condition of the hosts before the first step.
const NOTHING_CHANGED: &str = "Nothing was changed.";

/// Arguments of `apply` and `destroy`.
#[derive(Clone, Debug, ClapArgs)]
pub struct ApplyArgs {
    /// Skip interactive approval of the plan.
    #[arg(long)]
    pub auto_approve: bool,
    /// A plan saved with "plan -out=FILE", which is applied without approval ("apply" only).
    #[arg(value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Print events as JSON lines; requires -auto-approve or a saved plan.
    #[arg(long)]
    pub json: bool,
    /// Planning options.
    #[command(flatten)]
    pub work: WorkArgs,
}

/// Creates a plan, asks for approval and applies it, or applies a saved plan.
pub fn run(context: &mut Context, args: &ApplyArgs, command: Command) -> Result<Exit, Stop> {
    let reporter = Reporter::begin(context, args.json)?;
    if let Some(path) = &args.file {
        return apply_saved(context, args, path, command, &reporter);
    }
    if args.json && !args.auto_approve {
        return Err(needs_approval().into());
    }
    if command == Command::Destroy && args.work.options.renew_only {
        return Err(incompatible_with_destroy().into());
    }
    let goal = if command == Command::Destroy { Goal::Destroy } else { Goal::Converge };
    let options = args.work.plan_options(goal)?;
    let mut session = Session::open_for(context, &args.work.variables, options.goal)?;
    recover::refuse_lost(context, &session, options.goal)?;
    let (runtime, interrupts) =
        runtime(context.held_lock(Some(context.locks.clone())), session.hosts.clone())?;
    let mut locked = session.lock_for(context, command.name(), &args.work)?;
    if options.goal == Goal::RenewOnly {
        session.keep_recipients(&mut locked);
    }
    let work = Work { session: &session, command, reporter: &reporter, interrupts: &interrupts };
    // With -auto-approve, replan if the plan is stale, such as after a member finished starting.
    let mut retries = if args.auto_approve { STALE_PLAN_RETRIES } else { 0 };
    let before = context.diagnostics.clone();
    loop {
        let Some(PlanResult { planning, observed }) =
            work.plan_and_approve(context, &runtime, &options, &locked, args)?
        else {
            return Ok(Exit::User);
        };
        let recipients = work.recipient_change(context, &planning.plan, &locked)?;
        let schedule = session.schedule(&planning, locked.state())?;
        let revalidation = work.revalidate((planning, schedule), &observed, &locked);
        match runtime.block_on(async { Ok(revalidation.await) })? {
            Err(Rejection::Stale(_)) if retries > 0 => retries -= 1,
            result => {
                let plan = runtime.block_on(work.begin(context, result))?;
                let approved = Approved { plan, observed: &observed, recipients };
                return work.run(context, runtime, approved, &mut locked, args);
            }
        }
        context.diagnostics = before.clone();
        if !args.json {
            context.ui.line("The cluster changed while this plan was made. Planning again.\n")?;
        }
    }
}

fn incompatible_with_destroy() -> Diagnostic {
    Diagnostic::error(
        "Incompatible options",
        "The option -renew-only cannot be used with \"quorate destroy\".",
    )
    .help("Remove the option, or use it with \"quorate apply\".")
}

/// Applies a saved plan.
fn apply_saved(
    context: &mut Context,
    args: &ApplyArgs,
    path: &Path,
    command: Command,
    reporter: &Reporter,
) -> Result<Exit, Stop> {
    plan_file::refuse_flags(&args.work, command)?;
    let mut replay = plan_file::reopen(context, path, &args.work.variables)?;
    replay.refuse_other_checkout(&context.environment)?;
    let (runtime, interrupts) =
        runtime(context.held_lock(Some(context.locks.clone())), replay.session.hosts.clone())?;
    let mut locked = replay.session.lock_for(context, command.name(), &args.work)?;
    if replay.goal() == Goal::RenewOnly {
        replay.session.keep_recipients(&mut locked);
    }
    let session = &replay.session;
    locked.run.iter_mut().for_each(|run| run.plan = Some(replay.sha256.clone()));
    let planning = replay.make(context, &locked)?;
    session.releases.fetch_planned(&planning.plan, replay.observed())?;
    reporter.report_reviewed(context, &planning.plan);
    // The plan's warnings were already shown when it was created.
    context.diagnostics.retain(|diagnostic| !planning.plan.warnings.contains(diagnostic));
    session.check_secrets(&planning.plan)?;
    let work = Work { session, command, reporter, interrupts: &interrupts };
    runtime.block_on(work.sign(context, &planning.plan, NOTHING_CHANGED))?;
    let recipients = work.recipient_change(context, &planning.plan, &locked)?;
    let schedule = session.schedule(&planning, locked.state())?;
    let revalidation = work.revalidate((planning, schedule), replay.observed(), &locked);
    let result = runtime.block_on(async { Ok(revalidation.await) })?;
    let plan = runtime.block_on(work.begin(context, result))?;
    let approved = Approved { plan, observed: replay.observed(), recipients };
    work.run(context, runtime, approved, &mut locked, args)
}

fn needs_approval() -> Diagnostic {
    let detail = "Quorate cannot ask for interactive approval when -json is set. You can either \
                  apply a saved plan file, or enable the -auto-approve option.";
    Diagnostic::error("Plan file or auto-approve required", detail)
}

fn not_valid_yet(LaggingHost { host, wait }: &LaggingHost) -> Diagnostic {
    let detail = format!(
        "By the clock of {host}, the signed certificates are not valid yet. Quorate waits {} s \
         before it installs them.",
        wait.as_secs()
    );
    let help = "To avoid this wait, synchronize the clocks, or have the signer backdate its \
                certificates by five minutes.";
    Diagnostic::warning("Waiting for a host's clock", detail).help(help)
}

fn approved(context: &mut Context, args: &ApplyArgs, command: Command) -> Result<bool, Stop> {
    if args.auto_approve {
        return Ok(true);
    }
    let question: &Question = match command {
        Command::Apply | Command::Restore => &APPLY,
        Command::Destroy => &DESTROY,
    };
    let approved = context.ui.approve(question, args.work.input)?;
    if !approved {
        context.ui.line(format_args!("\n{} cancelled.", command.title()))?;
    }
    Ok(approved)
}

/// A plan that has passed all checks.
struct Approved<'a> {
    plan: Revalidated,
    observed: &'a Observed,
    recipients: Option<PendingChange>,
}

/// Everything needed to apply a plan.
pub(super) struct Work<'a> {
    pub session: &'a Session,
    pub command: Command,
    pub reporter: &'a Reporter,
    pub interrupts: &'a Interrupts,
}

impl Work<'_> {
    /// Creates and shows a plan. Returns `None` if the user does not approve it.
    fn plan_and_approve(
        &self,
        context: &mut Context,
        runtime: &Runtime,
        options: &PlanOptions,
        locked: &LockedState,
        args: &ApplyArgs,
    ) -> Result<Option<PlanResult>, Stop> {
        let Work { session, command, reporter, .. } = *self;
        let events = reporter.events();
        let planning = session.plan(locked.state(), options, &*events, &mut context.diagnostics);
        let mut result = runtime.block_on(reporter.during(0, planning))?;
        session.review_state_access(&mut result.planning.plan, locked, &mut context.diagnostics)?;
        let plan = &result.planning.plan;
        let summary = reporter.report_plan(context, plan)?;
        reporter.end_plan(context, &summary)?;
        if let Err(error) = session.try_secrets(plan) {
            context.ui.flush_last_page()?;
            let detail = format!("{} Nothing was changed.", error.detail);
            return Err(Diagnostic { detail, ..*error }.into());
        }
        match args.auto_approve {
            true => context.ui.flush_last_page()?,
            false => context.report_warnings()?,
        }
        if !plan.is_no_op() && !args.json {
            if !approved(context, args, command)? {
                return Ok(None);
            }
            context.ui.line("")?;
        }
        if !plan.is_no_op() && command == Command::Apply {
            runtime.block_on(self.sign(context, plan, NOTHING_CHANGED))?;
        }
        context.ui.out.flush()?;
        Ok(Some(result))
    }

    /// Has the certificates of an approved plan signed, and waits until the hosts accept them. An
    /// error ends with `condition`, a sentence about what the run has changed so far.
    pub async fn sign(
        &self,
        context: &mut Context,
        plan: &Plan,
        condition: &str,
    ) -> Result<(), Stop> {
        let sign_and_wait = async {
            let Some(lagging) = self.session.sign_ahead(plan).await? else { return Ok(()) };
            // A signer that does not backdate is no reason to refuse: its settings may not be the
            // operator's to change, and the certificates may be needed to end an outage.
            if lagging.wait.as_secs() > 0 {
                let mut warnings = Diagnostics::default();
                warnings.push(not_valid_yet(&lagging));
                context.ui.report(&warnings, &context.sources);
            }
            tokio::time::sleep(lagging.wait).await;
            Ok(())
        };
        let result: Result<(), Diagnostic> = tokio::select! {
            biased;
            result = sign_and_wait => result,
            () = self.interrupts.stopped() => return Err(Stop::Interrupted),
        };
        result.map_err(|error| {
            // The detail can end with the output of the command.
            let detail = format!("{}\n{condition}", error.detail);
            Diagnostic { detail, ..error }.into()
        })
    }

    fn recipient_change(
        &self,
        context: &Context,
        plan: &Plan,
        locked: &LockedState,
    ) -> Result<Option<PendingChange>, Stop> {
        PendingChange::of(&context.environment, &self.session.inputs.config.settings, plan, locked)
    }

    fn run(
        &self,
        context: &mut Context,
        runtime: Runtime,
        Approved { plan, observed, recipients }: Approved<'_>,
        locked: &mut LockedState,
        args: &ApplyArgs,
    ) -> Result<Exit, Stop> {
        let mut remaining = plan.plan().options.clone();
        let keys = new_keys::Keys::of(locked.state());
        let key_rotations = condition::key_rotations(locked.state());
        let former_hosts = state_copies::hosts_of(locked.state());
        let before =
            state_copies::before_changes(context, &self.session.hosts, plan.plan(), locked);
        let last_state =
            runtime.block_on(before).inspect_err(|_| runtime.clean_up(self.close()))?;
        let is_destroy = plan.plan().options.goal == Goal::Destroy;
        context.diagnostics.extend_with(plan.plan().options.post_apply_warning());
        let changed: BTreeSet<_> = plan.plan().changed_hosts().into_iter().cloned().collect();
        let restarts_nodes = plan.plan().disruptions.iter().any(|turn| turn.cluster.is_some());
        let (mut outcome, mut condition) = runtime.block_on(async {
            let (outcome, backups) = self.apply_with_backups(context, plan, locked, args).await;
            self.refresh_findings(context, observed, locked, &outcome, restarts_nodes).await;
            let hosts = &self.session.hosts;
            let is_ok = outcome.is_complete();
            let state = locked.state();
            let unreached = &outcome.unreached;
            let is_in_scope = |addr: &_| observed.objects.contains_key(addr);
            let queried = condition::with_voters(state, changed.clone(), is_in_scope);
            let condition =
                condition::query(hosts, state, &queried, unreached, is_ok, self.interrupts).await;
            if self.is_aborted() {
                hosts.abandon();
            }
            Ok((outcome, [backups, condition.lines].concat()))
        })?;
        let resealed =
            recipients.and_then(|change| change_recipients(context, change, locked, &mut outcome));
        remaining.replace.retain(|addr| is_left_to_replace(addr, &outcome, locked));
        context.ui.invocation.resume_with(remaining);
        let resume_command = context.ui.invocation.text(Quorate::Apply.scope(Scope::SameRun));
        self.reporter.report_outcome(context, self.command, &outcome)?;
        if !args.json {
            if resealed.is_some() {
                context
                    .ui
                    .last_page()
                    .line_after_gap("Re-encrypted the state for its new recipients.")?;
            }
            if let Some(path) = last_state {
                context.ui.last_page().gap()?;
                context.ui.last_page().prose(&format!(
                    "The keys to the cluster's snapshots stay in {}.",
                    path.display()
                ))?;
            }
            new_keys::print_next_steps(context, locked, &keys)?;
            if outcome.is_complete() && !changed.is_empty() {
                condition.extend(condition::rotations(locked.state()));
            }
            condition.extend(condition::ended_key_rotations(&key_rotations, locked.state()));
            if is_finished(&outcome) {
                condition.extend(remaining_problems(&context.diagnostics));
            }
            condition::write(&mut context.ui.last_page(), &condition)?;
            write_next_command(&mut context.ui.last_page(), &outcome, &resume_command)?;
        }
        let skipped = skipped_hosts(&outcome.unreached);
        let exit = finish(context, outcome);
        let is_complete = exit == Exit::Success;
        let exit = audit::record_exit(context, locked, Ok(exit));
        // The hosts of a destroyed cluster learn of that, so that its state is not recovered.
        let hosts = if is_destroy { former_hosts } else { state_copies::hosts_of(locked.state()) };
        let copying =
            Copying { world: &self.session.hosts, locked, hosts: &hosts, skipped: &skipped };
        runtime.clean_up(async {
            let keep = async {
                if let Some(Resealed { copies: Some(resealing) }) = &resealed {
                    resealing.reseal_all(context, &copying).await;
                }
                copying.after_changes(context, is_complete).await;
            };
            // After one interrupt, the state may have new keys, so it is still copied.
            tokio::select! {
                biased;
                () = self.interrupts.aborted() => {}
                () = keep => {}
            }
            self.close().await;
        });
        // Tasks that are still running after an abort stop when the process exits.
        runtime.shutdown_background();
        Ok(exit)
    }

    /// Applies a plan between the backups on this computer, and returns the lines about them.
    async fn apply_with_backups(
        &self,
        context: &mut Context,
        plan: Revalidated,
        locked: &mut LockedState,
        args: &ApplyArgs,
    ) -> (Outcome, Vec<Help>) {
        let backups = LocalBackups::of(self.session, self.interrupts, plan.plan());
        let has_changes = !plan.plan().is_no_op();
        let mut lines = match backups.save_before(context, plan.plan(), locked.state()).await {
            Ok(lines) => lines,
            Err(blocked) => return (*blocked, Vec::new()),
        };
        let outcome = self.apply(plan, locked, args.work.parallelism).await;
        lines.extend(backups.save_after(context, locked, &outcome, has_changes).await);
        (outcome, lines)
    }

    /// Checks the cluster again, because the apply may have resolved earlier findings, and new ones
    /// may explain a failure.
    async fn refresh_findings(
        &self,
        context: &mut Context,
        observed: &Observed,
        locked: &LockedState,
        outcome: &Outcome,
        restarts_nodes: bool,
    ) {
        if outcome.interrupted {
            return;
        }
        if outcome.is_complete() && observed.remarks.is_empty() {
            return;
        }
        let Session { inputs, hosts, .. } = self.session;
        let current = if restarts_nodes && outcome.is_complete() {
            tokio::select! {
                () = self.interrupts.stopped() => return,
                current = settled_remarks(inputs, locked.state(), observed, &**hosts) => current,
            }
        } else {
            refresh_remarks(inputs, locked.state(), observed, &**hosts).await
        };
        // A finding that persists is reported only once.
        context.diagnostics.retain(|diagnostic| !current.contains(diagnostic));
        if outcome.is_complete() {
            let is_from_plan = |diagnostic: &Diagnostic| {
                observed.remarks.iter().any(|(_, remark)| remark == diagnostic)
            };
            context.diagnostics.retain(|diagnostic| !is_from_plan(diagnostic));
        }
        for finding in current {
            // Kubernetes takes a while to follow a repair of etcd or a renewal, which has succeeded
            // all the same. A change that Kubernetes has to survive has waited at a gate.
            let is_excused = finding.kind == Some(ErrorKind::KubernetesDown);
            context.diagnostics.push(if is_excused { finding.as_warning() } else { finding });
        }
    }

    /// Locks the plan's hosts against other runs, and checks that the plan is still safe.
    pub(super) async fn revalidate(
        &self,
        plan: (Planning, Schedule),
        observed: &Observed,
        locked: &LockedState,
    ) -> Result<Revalidated, Rejection> {
        revalidate(&self.services(1), plan, observed, locked).await
    }

    /// Marks the start of changes if the plan passed revalidation, or else reports the rejection.
    pub(super) async fn begin(
        &self,
        context: &mut Context,
        result: Result<Revalidated, Rejection>,
    ) -> Result<Revalidated, Stop> {
        match result {
            Ok(plan) => {
                self.interrupts.begin_changes();
                Ok(plan)
            }
            Err(rejection) => {
                self.session.hosts.close().await;
                Err(rejection.report(&mut context.diagnostics).into())
            }
        }
    }

    fn services(&self, parallelism: u16) -> Run<'_> {
        self.session.run(self.reporter.events(), parallelism, self.interrupts.stop.clone())
    }

    /// Applies a plan.
    pub(super) async fn apply(
        &self,
        plan: Revalidated,
        locked: &mut LockedState,
        parallelism: Option<u16>,
    ) -> Outcome {
        let widest_batch = u16::try_from(plan.widest_batch()).unwrap_or(u16::MAX);
        let parallelism = parallelism.unwrap_or(PARALLELISM.max(widest_batch));
        let jobs = plan.plan().job_count();
        self.reporter.during(jobs, apply(self.services(parallelism), plan, locked)).await
    }

    /// Closes all connections.
    pub(super) async fn close(&self) {
        match self.is_aborted() {
            true => self.session.hosts.abandon(),
            false => self.session.hosts.close().await,
        }
    }

    fn is_aborted(&self) -> bool {
        *self.interrupts.stop.borrow() == StopSignal::Abort
    }
}

/// Returns true if the next run still needs `-replace` for an object. None is replaced twice.
fn is_left_to_replace(addr: &InstanceAddr, outcome: &Outcome, locked: &LockedState) -> bool {
    // Once the old object is gone, a plain apply resumes the creation of its replacement.
    let is_old = |stored: &Stored| stored.status != Status::Creating;
    if !locked.state().objects.get(addr).is_some_and(is_old) {
        return false;
    }
    if outcome.is_blocked {
        return true;
    }
    let failed = outcome.failed.iter().map(|(addr, _)| addr);
    let skipped = outcome.skipped.iter().map(|(addr, _)| addr);
    failed.chain(skipped).chain(&outcome.in_flight).any(|left| left == addr)
}

/// Names the findings that fail a command although it has made all of its changes.
fn remaining_problems(diagnostics: &Diagnostics) -> Option<Help> {
    let problems = diagnostics.iter().filter(|diagnostic| diagnostic.fault == Fault::External);
    let titles: BTreeSet<&str> = problems.map(|diagnostic| diagnostic.summary).collect();
    if titles.is_empty() {
        return None;
    }
    let titles: Vec<&str> = titles.into_iter().collect();
    Some(help!("Not solved by this apply (see above): {}.", titles.join("; ")))
}

/// A change of recipients that the state has received.
struct Resealed {
    /// What its copies need for the same change.
    copies: Option<Resealing>,
}

/// Makes the plan's change of recipients. A failed step does not prevent it, because a broken host
/// must not keep a person in the state.
fn change_recipients(
    context: &mut Context,
    change: PendingChange,
    locked: &mut LockedState,
    outcome: &mut Outcome,
) -> Option<Resealed> {
    // The next plan has the change again.
    if outcome.interrupted || outcome.store_error.is_some() {
        return None;
    }
    match change.perform(context, locked) {
        Ok(copies) => Some(Resealed { copies }),
        Err(error) => {
            outcome.output_errors.push(error);
            None
        }
    }
}

/// Reports the errors of an apply, and returns its exit status.
pub(super) fn finish(context: &mut Context, outcome: Outcome) -> Exit {
    let exit = if outcome.interrupted {
        Exit::Interrupted
    } else if outcome.is_complete() {
        Exit::Success
    } else {
        Exit::World
    };
    outcome.warnings.into_iter().for_each(|warning| context.diagnostics.push(warning));
    let failed = outcome.failed.into_iter().map(|(_, diagnostic)| diagnostic);
    let store_error = outcome.store_error.as_ref().map(state_failed);
    for diagnostic in
        failed.chain(outcome.unhealthy).chain(outcome.output_errors).chain(store_error)
    {
        context.diagnostics.error(diagnostic);
    }
    exit
}
