//! One run on a configuration. Connects the engine's stages to the hosts, state and identity.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_engine::apply::{Run, Stop as StopSignal};
use quorate_engine::config::{
    Builtins, Config, DiskFiles, MemoryFiles, Missing, VarInputs, load, root_values,
};
use quorate_engine::config_graph::{ConfigGraph, build};
use quorate_engine::context::Files;
use quorate_engine::diag::{Diagnostic, Diagnostics, ErrorKind};
use quorate_engine::evaluation::Inputs;
use quorate_engine::event::{Events, IgnoreEvents};
use quorate_engine::observe::ObserveContext;
use quorate_engine::observed::Observed;
use quorate_engine::plan::saved::SavedInputs;
use quorate_engine::plan::{Plan, Planning, Schedule, schedule};
use quorate_engine::preflight::certificate_start::{LaggingHost, last_to_accept};
use quorate_engine::prepare::prepare;
use quorate_engine::provider::Env;
use quorate_engine::scope::{Goal, PlanOptions};
use quorate_engine::source::Sources;
use quorate_engine::state::{Backend, Holder, LockedState, Overwrite, State, Status};
use quorate_engine::value::{Text, Value};
use quorate_operations::restore;
use quorate_providers::downloads::{Product, ReleaseData, ReleaseStore};
use quorate_providers::modules::builtin_modules;
use quorate_providers::pki::{
    PkiCertificate, Signers, dropped_removals, dropped_serials, unknown_serials,
};
use quorate_transport::Hosts;
use tokio::sync::watch;

use super::{bucket_region, releases};
use crate::args::{VariableArgs, WorkArgs};
use crate::backend::{self, Access, audit, missing_state, versions};
use crate::hosts::hosts;
use crate::keys::identity::LocalIdentity;
use crate::keys::signing::{self, KeyFile};
use crate::keys::{recipients, state_access, state_recipients};
use crate::process::context::{Context, Stop};
use crate::process::environment::Environment;
use crate::process::exit::Exit;
use crate::process::log::Logged;
use crate::registry::registry;
use crate::state_copies;
use crate::trust::signers;

/// The inputs and connections of one run.
pub struct Session {
    /// The configuration with its variables.
    pub inputs: Inputs,
    /// The dependency graph of the configuration.
    pub config_graph: ConfigGraph,
    /// The user's identity and the clock.
    pub identity: Arc<LocalIdentity>,
    /// The file system, which records the files that functions read.
    pub disk: Arc<DiskFiles>,
    /// The connections to the hosts.
    pub hosts: Arc<Hosts>,
    /// The releases on this machine.
    pub releases: Arc<ReleaseStore>,
    /// The sign commands of the working directory.
    signers: Arc<Signers>,
    /// The environment, which grants a confined configuration its buckets.
    environment: Environment,
}

/// A plan and the observations that it is based on.
pub struct PlanResult {
    /// The plan, with everything needed to apply it.
    pub planning: Planning,
    /// The observed state of the hosts.
    pub observed: Observed,
}

/// Reads the state of the working directory without locking it, for display.
pub fn peek(context: &mut Context) -> Result<State, Stop> {
    let backend = backend::of_dir(context)?;
    peek_at(context, &*backend)
}

/// Reads and verifies the state of a backend without locking it.
pub fn peek_at(context: &mut Context, backend: &dyn Backend) -> Result<State, Stop> {
    let state = quorate_engine::state::peek(backend, &signing::verifier(backend)?)?;
    state.check_schema_versions(&registry())?;
    let unfinished = unfinished(&state).map(|warning| match backend.holder() {
        Some(holder) => run_in_progress(&holder),
        None => warning,
    });
    context.diagnostics.extend_with(unfinished);
    versions::warn(context, &state);
    Ok(state)
}

/// Returns the inputs of a command that evaluates the configuration, but reads no host.
pub fn offline_inputs(
    context: &mut Context,
    config: Config,
    variables: BTreeMap<Text, Value>,
) -> Result<Inputs, Stop> {
    let now = LocalIdentity::shared(context, &config.settings)?.now();
    let files = Arc::new(context.environment.files());
    Ok(Inputs { config: Arc::new(config), variables, registry: registry(), files, now })
}

/// Loads the configuration of the working directory without reporting errors. Variables that have
/// no value are unknown.
pub fn checkout(environment: &Environment) -> Option<Inputs> {
    let sources = &mut Sources::default();
    let diagnostics = &mut Diagnostics::default();
    let files = Arc::new(environment.files());
    let config = Arc::new(load(".", &*files, &builtin_modules(), sources, diagnostics).ok()?);
    let given = VarInputs { environment: &environment.variables().0, command_line: &[] };
    let variables = root_values(&config, given, Missing::Unknown, &*files, sources, diagnostics);
    let variables = variables.unwrap_or_default();
    Some(Inputs { config, variables, registry: registry(), files, now: 0 })
}

/// Adds the warnings about a finished plan.
pub fn warn_about_plan(plan: &Plan, state: &State, diagnostics: &mut Diagnostics) {
    diagnostics.extend_with(unknown_serials(plan, state));
    diagnostics.extend_with(dropped_serials(plan));
    diagnostics.extend_with(dropped_removals(plan));
}

/// The maximum number of unfinished objects to list. The rest are counted.
const MAX_LISTED: usize = 10;

/// Returns a warning that names the run that is currently changing the state.
fn run_in_progress(Holder { who, operation, since, .. }: &Holder) -> Diagnostic {
    let detail = format!("{who} has been running \"quorate {operation}\" since {since}.");
    let help = "The state may be incomplete. Try again after that run has finished.";
    Diagnostic::warning("Changes are being applied", detail).help(help)
}

/// Returns a diagnostic for each unfinished restore.
pub fn unfinished_restores(state: &State) -> impl Iterator<Item = Diagnostic> {
    state.clusters.iter().filter_map(|record| record.unfinished_error())
}

/// Describes the changes that an interrupted run left unfinished, with step, host and time.
fn unfinished(state: &State) -> Option<Diagnostic> {
    let in_flight = state.objects.iter().filter(|(_, stored)| stored.status.is_in_flight());
    let in_flight: Vec<_> = in_flight.collect();
    let mut lines: Vec<String> = in_flight
        .iter()
        .take(MAX_LISTED)
        .map(|(addr, stored)| {
            let doing = match stored.status {
                Status::Creating => "being created",
                Status::Deleting => "being destroyed",
                _ => "being changed",
            };
            let how_far = state.under_way.get(*addr).map(|work| format!(" {work}"));
            format!("  {addr}: {doing}{}", how_far.unwrap_or_default())
        })
        .collect();
    let unnamed = in_flight.len().saturating_sub(MAX_LISTED);
    if unnamed > 0 {
        lines.push(format!("  and {unnamed} more"));
    }
    for (operation, work) in &state.maintenance {
        // Restores are reported separately: rerunning a finished restore loses writes.
        if **operation == *restore::OPERATION {
            continue;
        }
        let hosts: Vec<_> = state.hosts(&registry()).collect();
        if work.still_applies(&hosts, crate::keys::identity::now()) {
            // The record lacks the names of the machines. As a command, it would mean all of them.
            lines.push(format!("  {}: {work}", operation.replace(" -target=", " in ")));
        }
    }
    if lines.is_empty() {
        return None;
    }
    let detail = format!("An earlier run did not finish these changes:\n{}", lines.join("\n"));
    let help = if in_flight.is_empty() {
        "Run that command again with the same arguments, to finish or clean up."
    } else {
        "The next apply checks these objects on their hosts and resumes the changes."
    };
    Some(Diagnostic::warning("Unfinished changes", detail).help(help))
}

/// Records how a command ends, copies the state if it has changed, and passes the outcome on.
pub fn finish_run(
    context: &mut Context,
    locked: &mut LockedState,
    outcome: Result<Exit, Stop>,
) -> Result<Exit, Stop> {
    let exit = audit::record_exit(context, locked, outcome);
    if exit != Exit::Interrupted {
        state_copies::keep(context, locked);
    }
    Ok(exit)
}

impl Session {
    /// Loads the parts of the configuration that a plan with this goal needs.
    pub fn open_for(
        context: &mut Context,
        args: &VariableArgs,
        goal: Goal,
    ) -> Result<Session, Stop> {
        Session::open(context, args)?.for_goal(goal, &mut context.diagnostics)
    }

    /// Reads the configuration and its variables.
    pub fn open(context: &mut Context, args: &VariableArgs) -> Result<Session, Stop> {
        let config = context.config()?;
        let variables = context.variables(Missing::Reject, &config, args)?;
        let disk = Arc::new(context.environment.files());
        let session = Session::of(context, config, variables, disk.clone())?;
        Ok(Session { disk, ..session })
    }

    /// Reads a generated configuration from memory.
    pub fn of_files(context: &mut Context, files: MemoryFiles) -> Result<Session, Stop> {
        let Context { sources, diagnostics, .. } = context;
        let config = load(".", &files, &builtin_modules(), sources, diagnostics)?;
        let variables = context.variables(Missing::Reject, &config, &VariableArgs::default())?;
        Session::of(context, config, variables, Arc::new(files))
    }

    /// Recreates the session of a saved plan: its configuration, variables, files and time.
    pub fn reopen(context: &mut Context, materials: &SavedInputs) -> Result<Session, Stop> {
        let Context { sources, diagnostics, .. } = context;
        // The plan also contains the sources of the built-in modules.
        let mut config = load(".", &materials.config, &Builtins::new(), sources, diagnostics)?;
        // A plan file must not be able to run a command on this machine.
        config.settings.sign_commands = context.settings_of_dir().sign_commands;
        let files = Arc::new(materials.files.clone());
        let mut session = Session::of(context, config, materials.variables.clone(), files)?;
        session.inputs.now = materials.now;
        session.for_goal(materials.options.goal, &mut context.diagnostics)
    }

    /// For `-renew-only`, drops everything but the settings from the configuration.
    fn for_goal(mut self, goal: Goal, diagnostics: &mut Diagnostics) -> Result<Session, Stop> {
        if goal == Goal::RenewOnly {
            self.inputs.config = Arc::new(self.inputs.config.settings_only());
            self.config_graph = build(&self.inputs.config, diagnostics)?;
        }
        Ok(self)
    }

    fn of(
        context: &mut Context,
        config: Config,
        variables: BTreeMap<Text, Value>,
        files: Arc<dyn Files>,
    ) -> Result<Session, Stop> {
        let config_graph = build(&config, &mut context.diagnostics)?;
        let identity = LocalIdentity::shared(context, &config.settings)?;
        let config = Arc::new(config);
        let now = identity.now();
        let store = releases::store(&context.environment).frozen(context.environment.is_unattended);
        let releases = Arc::new(store);
        let mut registry = registry();
        for product in Product::ALL {
            registry.data_source(Arc::new(ReleaseData::new(product, releases.clone())));
        }
        let signers = signers::declared_in(&config.settings, &context.environment);
        registry.resource(Arc::new(PkiCertificate { signers: signers.clone() }));
        let inputs = Inputs { config, variables, registry, files, now };
        let hosts = Arc::new(hosts());
        let disk = Arc::default();
        let environment = context.environment.clone();
        Ok(Session { inputs, config_graph, identity, disk, hosts, releases, signers, environment })
    }

    /// Checks before the first step that the run can encrypt and decrypt its secrets, and that it
    /// may use its sign commands.
    pub fn check_secrets(&self, plan: &Plan) -> Result<(), Stop> {
        self.try_secrets(plan).map_err(|error| {
            let detail = format!("{} Nothing was changed.", error.detail);
            Diagnostic { detail, ..*error }.into()
        })
    }

    /// Runs the sign commands for the certificates of an approved plan. Returns the host that will
    /// be the last to accept them, unless all hosts do now.
    pub async fn sign_ahead(&self, plan: &Plan) -> Result<Option<LaggingHost>, Diagnostic> {
        let mut planned = plan.objects.iter().filter_map(|object| object.change.planned());
        if !planned.any(|planned| planned.signed_by.is_some()) {
            return Ok(None);
        }
        // On a thread of its own, a command that hangs does not keep the caller from stopping.
        let sign = {
            let signers = self.signers.clone();
            let identity = self.identity.clone();
            let plan = plan.clone();
            move || signers.sign_ahead(&plan, &*identity)
        };
        let signed = tokio::task::spawn_blocking(sign).await;
        let signed = signed.map_err(|error| Diagnostic::bug("Task panicked", error.to_string()))?;
        let Some(start) = signed? else { return Ok(None) };
        let now = self.identity.now();
        Ok(last_to_accept(plan, &self.inputs.registry, &*self.hosts, start, now).await)
    }

    /// Checks that the user has the keys and the sign commands to apply a plan. Runs no command.
    pub fn try_secrets(&self, plan: &Plan) -> Result<(), Box<Diagnostic>> {
        self.signers.check(plan)?;
        self.identity.try_secrets(&plan.secrets(&self.inputs.registry))
    }

    /// Reads the state in order to change it, locking it unless `-lock=false` is given.
    pub fn lock_for(
        &self,
        context: &mut Context,
        operation: &str,
        args: &WorkArgs,
    ) -> Result<LockedState, Stop> {
        let mut locked = self.open_state(context, operation, Access::Write, args.lock_timeout())?;
        audit::begin(&mut locked, Some(&self.inputs.config.settings));
        state_recipients::record(&mut locked, &self.inputs.config.settings, &self.identity);
        Ok(locked)
    }

    /// Makes a renewal encrypt for the recipients that the state has. It runs without review, so it
    /// must neither grant nor revoke access.
    pub fn keep_recipients(&mut self, locked: &mut LockedState) {
        let Some(recorded) = locked.state().used_recipients().last().cloned() else { return };
        self.identity = Arc::new(self.identity.sealing_for(&recorded));
        if let Some(run) = &mut locked.run {
            run.recipients = Some(recorded);
        }
    }

    /// Sets [`Plan::state_access`], and runs [`recipients::check`].
    pub fn review_state_access(
        &self,
        plan: &mut Plan,
        locked: &LockedState,
        diagnostics: &mut Diagnostics,
    ) -> Result<(), Stop> {
        let settings = &self.inputs.config.settings;
        let key_file = KeyFile::of_locked(locked)?;
        plan.state_access = state_access::of(plan, locked.state(), settings, key_file.as_ref());
        Ok(recipients::check(
            plan,
            locked.state(),
            settings,
            Some(&self.identity),
            key_file,
            diagnostics,
        )?)
    }

    /// Reads the state. Locks it if there is a `lock_timeout`.
    pub fn open_state(
        &self,
        context: &mut Context,
        operation: &str,
        access: Access,
        lock_timeout: Option<Duration>,
    ) -> Result<LockedState, Stop> {
        let backend = backend::of_config(context, self.inputs.config.settings.backend.as_ref())?;
        let earlier = context.diagnostics.len();
        let signing = match access {
            Access::Write => signing::signer(context, &*backend, Some(self.identity.clone()))?,
            Access::Read | Access::Rekey => signing::verifier(&*backend)?,
        };
        let Some(timeout) = lock_timeout else {
            return backend::unlocked(context, backend, signing, operation, access);
        };
        let locked = backend::lock_with(
            context,
            backend,
            signing,
            operation,
            access,
            timeout,
            Overwrite::IfNewer,
        )?;
        context.diagnostics.extend_with(unfinished(locked.state()));
        if self.inputs.config.settings.backend.is_none() {
            context.diagnostics.extend_with(missing_state::warning(&locked));
        }
        // Print warnings about earlier runs now. They no longer hold once this run has finished.
        context.ui.report(&context.diagnostics.split_off(earlier), &context.sources);
        Ok(locked)
    }

    /// Refreshes the hosts and creates a plan.
    pub async fn plan(
        &self,
        state: &State,
        options: &PlanOptions,
        events: &dyn Events,
        diagnostics: &mut Diagnostics,
    ) -> Result<PlanResult, Stop> {
        let context =
            ObserveContext { look: &*self.hosts, env: &*self.identity, events: &Logged(events) };
        let inputs = &state_recipients::for_plan(&self.inputs, state, Some(&self.identity));
        let config_graph = &self.config_graph;
        let (planning, observed) =
            prepare(inputs, config_graph, state, options, context, diagnostics).await?;
        // Fail on an untrusted host setting, or the plan would treat the host as permanently lost.
        let mut errors = observed.failed.values();
        if let Some(error) = errors.find(|error| error.kind == Some(ErrorKind::UntrustedSetting)) {
            return Err(error.clone().into());
        }
        warn_about_plan(&planning.plan, state, diagnostics);
        for warning in bucket_region::check(&self.environment, &planning.plan).await? {
            diagnostics.push(warning);
        }
        self.releases.fetch_planned(&planning.plan, &observed)?;
        Ok(PlanResult { planning, observed })
    }

    /// Plans without showing progress, closes the connections, and reports the unreachable hosts.
    pub async fn plan_quietly(
        &self,
        state: &State,
        diagnostics: &mut Diagnostics,
    ) -> Result<Planning, Stop> {
        let made = self.plan(state, &PlanOptions::default(), &IgnoreEvents, diagnostics).await;
        self.hosts.close().await;
        let planning = made?.planning;
        for host in &planning.plan.unreached {
            diagnostics.push(host.diagnostic(&planning.plan.options));
        }
        Ok(planning)
    }

    /// Returns the order in which the plan is applied.
    pub fn schedule(&self, planning: &Planning, state: &State) -> Result<Schedule, Stop> {
        Ok(schedule(planning, &self.config_graph, &self.inputs.config, state)?)
    }

    /// Returns the services with which the engine revalidates and applies a plan.
    pub fn run(
        &self,
        events: Arc<dyn Events>,
        parallelism: u16,
        stop: watch::Receiver<StopSignal>,
    ) -> Run<'_> {
        Run {
            inputs: &self.inputs,
            config_graph: &self.config_graph,
            world: self.hosts.clone(),
            env: self.identity.clone(),
            events: Arc::new(Logged(events)),
            parallelism: usize::from(parallelism),
            stop,
        }
    }
}
