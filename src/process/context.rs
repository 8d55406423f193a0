//! The context shared by all commands: environment, terminal I/O and collected diagnostics.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use quorate_engine::apply::Halt;
use quorate_engine::config::{
    Config, Missing, Settings, VarInputs, load, root_values, settings_of,
};
use quorate_engine::diag::{Diagnostic, Diagnostics, Fault, Reported};
use quorate_engine::source::Sources;
use quorate_engine::state::{HeldLocks, Lease, StoreError};
use quorate_engine::value::{Text, Value};
use quorate_engine::world::WorldError;
use quorate_providers::modules::builtin_modules;

use super::environment::Environment;
use super::exit::Exit;
use super::interrupt::HeldLock;
use super::terraform_names;
use crate::args::VariableArgs;
use crate::ui::Ui;
use crate::wording::store_errors::state_failed;

/// The context in which a command runs.
pub struct Context {
    /// The environment of this process.
    pub environment: Environment,
    /// Output and prompts.
    pub ui: Ui,
    /// The source files that diagnostics refer to.
    pub sources: Sources,
    /// The diagnostics collected so far.
    pub diagnostics: Diagnostics,
    /// The locks that this process holds.
    pub locks: Arc<HeldLocks>,
}

/// The reason that a command stopped early.
#[derive(Debug)]
pub enum Stop {
    /// The command failed, and the error is already in the diagnostics.
    Reported(Reported),
    /// The command failed with this error.
    Failed(Box<Diagnostic>),
    /// The output could not be written.
    Output(io::Error),
    /// The user interrupted the command.
    Interrupted,
    /// The user did not approve.
    Cancelled,
}

impl From<Reported> for Stop {
    fn from(reported: Reported) -> Self {
        Stop::Reported(reported)
    }
}

impl From<Box<Diagnostic>> for Stop {
    fn from(diagnostic: Box<Diagnostic>) -> Self {
        Stop::Failed(diagnostic)
    }
}

impl From<Diagnostic> for Stop {
    fn from(diagnostic: Diagnostic) -> Self {
        Stop::Failed(Box::new(diagnostic))
    }
}

impl From<StoreError> for Stop {
    fn from(error: StoreError) -> Self {
        state_failed(&error).into()
    }
}

impl From<Halt> for Stop {
    fn from(halt: Halt) -> Self {
        match halt {
            Halt::Interrupted => Stop::Interrupted,
            Halt::World(error) => error.into(),
            Halt::Store(error) => error.into(),
        }
    }
}

impl From<WorldError> for Stop {
    fn from(error: WorldError) -> Self {
        error.diagnostic().into()
    }
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Self {
        Stop::Output(error)
    }
}

impl Context {
    /// Returns what a signal handler needs to release a lock, if there is one.
    pub fn held_lock(&self, lease: Option<Arc<dyn Lease>>) -> Option<HeldLock> {
        Some(HeldLock { lease: lease?, invocation: self.ui.invocation.clone() })
    }

    /// Reads the configuration of the working directory.
    pub fn config(&mut self) -> Result<Config, Stop> {
        self.diagnostics.extend_with(terraform_names::files(self.ui.invocation.variables()));
        let files = self.environment.files();
        let config =
            load(".", &files, &builtin_modules(), &mut self.sources, &mut self.diagnostics)?;
        self.ui.invocation.learn_from(&config);
        Ok(config)
    }

    /// Reads the settings of the working directory, ignoring other configuration errors.
    pub fn settings_of_dir(&mut self) -> Settings {
        settings_of(".", &self.environment.files(), &mut self.sources)
    }

    /// Adds the error of a command to the diagnostics, and returns its exit status.
    pub fn exit_status(&mut self, outcome: Result<Exit, Stop>) -> Exit {
        match outcome {
            Ok(exit) => exit.max(Exit::of(&self.diagnostics)),
            Err(Stop::Reported(_)) => Exit::of(&self.diagnostics),
            Err(Stop::Failed(diagnostic)) => {
                self.diagnostics.error(*diagnostic);
                Exit::of(&self.diagnostics)
            }
            Err(Stop::Output(error)) => output_failed(self, &error),
            Err(Stop::Interrupted) => Exit::Interrupted,
            Err(Stop::Cancelled) => Exit::User,
        }
    }

    /// Prints the warnings so far and the summary, so that the user sees them before a prompt.
    pub fn report_warnings(&mut self) -> io::Result<()> {
        self.ui.report(&self.diagnostics, &self.sources);
        // External faults determine the exit status, so they are repeated at the end.
        let has_failed = self.diagnostics.has_errors();
        self.diagnostics.retain(|found| has_failed || found.fault == Fault::External);
        self.ui.flush_last_page()
    }

    /// Resolves the root module's variables. `missing` sets how variables without a value are
    /// treated.
    pub fn variables(
        &mut self,
        missing: Missing,
        config: &Config,
        args: &VariableArgs,
    ) -> Result<BTreeMap<Text, Value>, Stop> {
        let (environment, broken) = self.environment.variables();
        for name in broken {
            let detail = format!("The environment variable {name} is not valid UTF-8.");
            self.diagnostics.error(Diagnostic::error("Invalid value for variable", detail));
        }
        self.diagnostics.reported()?;
        self.diagnostics.extend_with(terraform_names::variables(&self.environment, config));
        let inputs = VarInputs { environment: &environment, command_line: &args.given };
        let files = self.environment.files();
        let Context { sources, diagnostics, .. } = self;
        Ok(root_values(config, inputs, missing, &files, sources, diagnostics)?)
    }
}

/// Reports a write error. A broken pipe (`quorate output | head -1`) counts as success.
fn output_failed(context: &mut Context, error: &io::Error) -> Exit {
    if error.kind() == io::ErrorKind::BrokenPipe {
        return Exit::Success;
    }
    let detail = format!("Writing to standard output failed: {error}.");
    context.diagnostics.error(Diagnostic::external("Cannot write output", detail));
    Exit::World
}
