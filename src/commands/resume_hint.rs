//! Builds the command that resumes an incomplete run. It repeats the options that still apply and
//! omits sensitive values. A refusal gets the variables in the same form.

use std::fmt::Display;
use std::path::Path;

use quorate_engine::addr::{InstanceAddr, ModulePath};
use quorate_engine::apply::Outcome;
use quorate_engine::config::{Config, VarSource};
use quorate_engine::diag::{Diagnostic, Diagnostics, Fault, Severity};

use crate::args::{PlanOptionArgs, WorkArgs};
use crate::text::shell_word;
use crate::view::progress::Command;

/// Returns the command, quoted for a shell. `outcome` is that of the apply, if there was one.
pub fn command(
    command: Command,
    is_saved: bool,
    work: &WorkArgs,
    chdir: Option<&Path>,
    config: &Config,
    outcome: Option<&Outcome>,
) -> String {
    let chdir_flag = chdir.map(|dir| format!("-C {}", shell_word(&dir.display().to_string())));
    // The state has changed, so the saved plan is stale.
    let name = if is_saved { "plan -out=FILE" } else { command.name() };
    let parts = ["quorate".to_owned()].into_iter().chain(chdir_flag).chain([name.to_owned()]);
    parts.chain(options(work, config, outcome)).collect::<Vec<_>>().join(" ")
}

/// Adds the options of this run to the refusals that advise another. The planner writes their
/// commands, and does not know how a variable got its value.
pub fn add_options(diagnostics: &mut Diagnostics, work: &WorkArgs, config: &Config) {
    let mut reminder = String::new();
    let is_partial = !work.options.target.is_empty() || !work.options.exclude.is_empty();
    if is_partial {
        reminder += "\nA command without your -target or -exclude can change more. Read its plan.";
    }
    let variables: Vec<String> =
        work.variables.given.iter().map(|given| assignment(given, config)).collect();
    if !variables.is_empty() {
        reminder += &format!("\nPass your variables again:\n  {}", variables.join(" "));
    }
    for diagnostic in diagnostics.iter_mut().filter(|diagnostic| is_refusal(diagnostic)) {
        if let Some(help) = &mut diagnostic.help {
            *help += &reminder;
        }
    }
}

/// Returns true for an error about the plan. A mistake in a file or a failed host needs no other
/// command than the one that has failed.
fn is_refusal(diagnostic: &Diagnostic) -> bool {
    if diagnostic.severity != Severity::Error {
        return false;
    }
    if diagnostic.next.is_some() {
        return true;
    }
    diagnostic.fault == Fault::User && diagnostic.span.is_none()
}

fn options(work: &WorkArgs, config: &Config, outcome: Option<&Outcome>) -> Vec<String> {
    let PlanOptionArgs { target, exclude, replace, renew_only } = &work.options;
    // Do not replace an object twice.
    let is_left = |addr: &InstanceAddr, outcome: &Outcome| {
        let failed = outcome.failed.iter().map(|(addr, _)| addr);
        let skipped = outcome.skipped.iter().map(|(addr, _)| addr);
        failed.chain(skipped).chain(&outcome.in_flight).any(|left| left == addr)
    };
    let replace =
        replace.iter().filter(|addr| outcome.is_none_or(|outcome| is_left(addr, outcome)));
    let variables = work.variables.given.iter().map(|given| assignment(given, config));
    variables
        .chain(target.iter().map(|target| option("target", target)))
        .chain(exclude.iter().map(|target| option("exclude", target)))
        .chain(replace.map(|addr| option("replace", addr)))
        .chain(renew_only.then(|| "-renew-only".to_owned()))
        .collect()
}

fn assignment(given: &VarSource, config: &Config) -> String {
    let text = match given {
        VarSource::File(path) => return option("var-file", path),
        VarSource::Assignment(text) => text,
    };
    let name = text.split('=').next().unwrap_or_default();
    let root = config.modules.get(&ModulePath::default());
    let declared = root.and_then(|root| root.variables.get(name));
    if declared.is_some_and(|variable| !variable.sensitive) {
        return option("var", text);
    }
    // The value may be a secret, so it is not repeated.
    option("var", format_args!("{name}=..."))
}

fn option(name: &str, value: impl Display) -> String {
    format!("-{name}={}", shell_word(&value.to_string()))
}
