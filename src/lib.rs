//! The Quorate CLI: parses arguments, runs the engine's stages and renders the results.
//!
//! This is the only crate in the project that prints or exits.

#![warn(missing_docs)]
#![cfg_attr(not(test), warn(unused_crate_dependencies))]

mod args;
mod backend;
mod commands;
mod files;
mod hosts;
mod keys;
mod process;
mod reference;
mod registry;
pub mod review;
mod run;
mod state_copies;
mod trust;
mod ui;
pub mod view;
pub mod wording;

// The binary sets the global allocator.
#[cfg(feature = "mimalloc")]
use mimalloc as _;
use std::io::Write as _;
use std::process::ExitCode;
use std::sync::Arc;

use clap::CommandFactory as _;
use quorate_engine::diag::{Diagnostic, Diagnostics};
use quorate_engine::source::Sources;

use commands::Args;
use process::context::Context;
use process::environment::Environment;
use process::exit::Exit;
use process::log;
use ui::Ui;

/// Runs the CLI with the arguments and environment of this process.
pub fn run() -> ExitCode {
    let mut typed = std::env::args_os().skip(1);
    if typed.next().is_some_and(|first| first == args::completion::COMPLETE_COMMAND) {
        return print_candidates(&commands::completion::complete(Args::command(), typed));
    }
    quorate_transport::open_files::raise_limit();
    let environment: Environment = std::env::vars_os().collect();
    let variable = |name: &str| environment.get(name);
    let (args, matches) = match args::parse::<Args>(std::env::args_os(), &variable) {
        Ok(parsed) => parsed,
        Err(error) => return print_clap_output(&error),
    };
    let mut context = Context {
        environment,
        ui: Ui::of_process(args.no_color, args.invocation(&matches)),
        sources: Sources::default(),
        diagnostics: Diagnostics::default(),
        locks: Arc::default(),
    };
    let exit = match prepare(&context, &args) {
        Ok(()) => commands::run(&mut context, &args),
        Err(diagnostic) => {
            context.diagnostics.push(diagnostic);
            context.ui.report(&context.diagnostics, &context.sources);
            Exit::of(&context.diagnostics)
        }
    };
    ExitCode::from(exit.code())
}

/// Starts logging and changes to the `-C` directory. All relative paths, including those in the
/// configuration, are then resolved against that directory.
fn prepare(context: &Context, args: &Args) -> Result<(), Diagnostic> {
    let no_log = |reason| Diagnostic::error("Cannot start logging", format!("{reason}."));
    log::start(&context.environment).map_err(no_log)?;
    if let Some(text) = context.environment.get("QUORATE_TIMEOUT_SCALE") {
        let scale = text.to_string_lossy().parse().ok().filter(|scale| (1..=100).contains(scale));
        let detail = "QUORATE_TIMEOUT_SCALE must be a whole number from 1 to 100.";
        let scale = scale.ok_or_else(|| Diagnostic::error("Invalid value", detail))?;
        quorate_engine::world::timeout::SCALE.get_or_init(|| scale);
    }
    if let Some(dir) = &args.chdir {
        std::env::set_current_dir(dir).map_err(|error| {
            let detail = format!("Changing to {} (given with -C) failed: {error}.", dir.display());
            Diagnostic::error("Invalid working directory", detail)
        })?;
    }
    trust::check_working_directory(&context.environment)
}

/// Prints shell completion candidates, one per line.
fn print_candidates(candidates: &[String]) -> ExitCode {
    let mut out = std::io::stdout().lock();
    // A write error means that the reader is gone.
    let _ = candidates.iter().try_for_each(|candidate| writeln!(out, "{candidate}"));
    ExitCode::SUCCESS
}

/// Prints clap's output: the help, the version or a usage error.
fn print_clap_output(error: &clap::Error) -> ExitCode {
    let text = error.to_string();
    let redacted = quorate_engine::redact::misplaced_secrets(&text);
    // A write error means that the reader is gone.
    let _ = if redacted == text {
        error.print()
    } else {
        std::io::Write::write_all(&mut std::io::stderr(), redacted.as_bytes())
    };
    ExitCode::from(if error.use_stderr() { Exit::User.code() } else { Exit::Success.code() })
}
