//! Describes this run for the state's history.

use std::process::Command;

use quorate_engine::config::Settings;
use quorate_engine::state::{Holder, LockedState, Overwrite, RunRecord, State};

use crate::context::{Context, Stop};
use crate::exit::Exit;
use crate::store_errors::state_failed;
use crate::text::shell_word;

/// Makes the first change of a state record this run. A command that may encrypt passes `settings`.
pub fn begin(locked: &mut LockedState, settings: Option<&Settings>) {
    let Holder { id, who, operation, since: time, .. } = locked.holder().clone();
    locked.run = Some(RunRecord {
        id,
        time,
        who,
        operation,
        command: command_line(),
        commit: commit(),
        recipients: settings.map(Settings::recipients),
        ..RunRecord::default()
    });
}

/// Replaces a state, and records this run with the recipients that the new secrets have.
pub fn push(locked: &mut LockedState, next: State, overwrite: Overwrite) -> Result<(), Stop> {
    begin(locked, None);
    if let Some(run) = &mut locked.run {
        run.recipients = next.used_recipients().cloned().reduce(|common, used| &common | &used);
        run.exit_status = Some(0);
    }
    Ok(locked.push(next, overwrite)?)
}

/// Records how a command ends, and passes its outcome on.
pub fn finish(
    context: &mut Context,
    locked: &mut LockedState,
    outcome: Result<Exit, Stop>,
) -> Result<Exit, Stop> {
    let exit = context.exit_status(outcome);
    if let Err(error) = locked.set_exit_status(exit.code())
        && exit == Exit::Success
    {
        let help = "The history lacks the result of this command. Nothing else is affected.";
        context.diagnostics.push(state_failed(&error).as_warning().help(help));
    }
    Ok(exit)
}

/// Returns the arguments of this process without the values of `-var`, which may be secret.
fn command_line() -> String {
    let words: Vec<String> =
        std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
    let shown = words.iter().zip(words.iter().skip(1)).map(|(previous, word)| {
        match (previous.trim_start_matches('-'), word.trim_start_matches('-').split_once('=')) {
            ("var", _) => "...".to_owned(),
            (_, Some(("var", _))) => "-var=...".to_owned(),
            _ => shell_word(word),
        }
    });
    shown.collect::<Vec<_>>().join(" ")
}

/// Returns a `git` command that ignores an embedded bare repository, which could run commands.
pub fn git() -> Command {
    let mut git = Command::new("git");
    git.args(["-c", "safe.bareRepository=explicit", "-c", "core.fsmonitor=false"]);
    git
}

fn commit() -> Option<String> {
    let describe = ["describe", "--always", "--dirty", "--abbrev=64", "--exclude=*"];
    let output = git().args(describe).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
