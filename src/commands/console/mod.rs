//! `quorate console`: evaluates expressions interactively.

mod entry;
mod lines;

use std::path::PathBuf;

use clap::Args as ClapArgs;
use quorate_engine::config::{Config, DiskFiles, Missing, has_configuration};
use quorate_engine::config_graph::build;
use quorate_engine::diag::Diagnostic;
use quorate_engine::evaluation::console::Console;
use quorate_engine::state::{FileStore, State};
use quorate_engine::syntax::parse_expression;

use self::entry::{Entry, HELP, Pending};
use self::lines::{Input, Lines};
use crate::args::VariableArgs;
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::process::interrupt::runtime;
use crate::run::session::{Session, offline_inputs, peek};
use crate::view::state::clean_lines;

/// Arguments of `console`.
#[derive(Clone, Debug, ClapArgs)]
pub struct ConsoleArgs {
    /// Values of input variables.
    #[command(flatten)]
    pub variables: VariableArgs,
    /// Create a plan first, and evaluate expressions against the planned values.
    #[arg(long)]
    pub plan: bool,
    /// Read the state from FILE.
    #[arg(long, value_name = "FILE")]
    pub state: Option<PathBuf>,
}

/// Evaluates expressions until the end of the input.
pub fn run(context: &mut Context, args: &ConsoleArgs) -> Result<Exit, Stop> {
    if args.plan {
        return with_plan(context, args);
    }
    let config = if has_configuration(".", &DiskFiles::default()) {
        context.config()?
    } else {
        // Functions can be evaluated without a configuration.
        Config::empty(".", context.sources.clone())
    };
    let variables = context.variables(Missing::Unknown, &config, &args.variables)?;
    let config_graph = build(&config, &mut context.diagnostics)?;
    let state = state(context, args)?;
    let inputs = offline_inputs(context, config, variables)?;
    let console = Console::open(&inputs, &config_graph, &state, &mut context.diagnostics);
    repl(context, &console)
}

/// Runs the console on planned values. Planning connects to the hosts.
fn with_plan(context: &mut Context, args: &ConsoleArgs) -> Result<Exit, Stop> {
    let session = Session::open(context, &args.variables)?;
    let state = state(context, args)?;
    let (runtime, _interrupts) = runtime(None, session.hosts.clone())?;
    let tables = runtime.block_on(session.plan_quietly(&state, &mut context.diagnostics))?.tables;
    let console = Console::planned(&session.inputs, &session.config_graph, tables);
    repl(context, &console)
}

/// Runs the read-eval-print loop. Piped input stops at the first error.
fn repl(context: &mut Context, console: &Console<'_>) -> Result<Exit, Stop> {
    // Report configuration errors before the first prompt.
    if context.diagnostics.has_errors() {
        report(context);
        let detail = "Due to the problems above, some expressions may produce unexpected results.";
        context.diagnostics.push(Diagnostic::warning("Incomplete values", detail));
    }
    report(context);
    let mut lines = Lines::open()?;
    let mut pending = Pending::default();
    let mut is_over = false;
    while !is_over {
        let entry = match lines.next(context, pending.is_open())? {
            Input::Line(line) => pending.take(&line).unwrap_or(Entry::Blank),
            Input::Interrupted => {
                pending = Pending::default();
                continue;
            }
            // On a terminal, EOF discards pending input. Piped input may lack a final newline.
            Input::End if matches!(lines, Lines::Terminal(_)) => break,
            Input::End => {
                is_over = true;
                pending.end()
            }
        };
        match entry {
            Entry::Blank => {}
            Entry::Exit => is_over = true,
            Entry::Help => context.ui.line(HELP)?,
            Entry::Expression(text) => {
                lines.remember(&text);
                match (evaluate(context, console, &text), &lines) {
                    (Ok(answer), _) => context.ui.line(answer)?,
                    (Err(exit), Lines::Pipe(_)) => return Ok(exit),
                    (Err(_), Lines::Terminal(_)) => {}
                }
            }
        }
    }
    Ok(Exit::Success)
}

fn state(context: &mut Context, args: &ConsoleArgs) -> Result<State, Stop> {
    match &args.state {
        Some(path) => FileStore::new(path).peek().map_err(Stop::from),
        None => peek(context),
    }
}

/// Evaluates an expression. On error, reports it and returns the exit status for piped input.
///
/// The source text is dropped afterwards, because piped input is unbounded.
fn evaluate(context: &mut Context, console: &Console<'_>, text: &str) -> Result<String, Exit> {
    let kept = context.sources.clone();
    let source = context.sources.add("<console-input>", text);
    let diagnostics = &mut context.diagnostics;
    let answer = parse_expression(text, source)
        .map_err(|problem| diagnostics.error(*problem))
        .and_then(|expr| console.evaluate(&expr, diagnostics));
    let exit = Exit::of(diagnostics);
    report(context);
    context.sources = kept;
    answer.map(|answer| clean_lines(&answer)).map_err(|_| exit)
}

/// Prints and clears the pending diagnostics.
fn report(context: &mut Context) {
    let found = std::mem::take(&mut context.diagnostics);
    if !found.is_empty() {
        context.ui.report(&found, &context.sources);
    }
}
