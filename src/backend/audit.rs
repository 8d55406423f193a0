//! Describes this run for the state's history, and for the journals of the hosts.

use std::process::{Command, Stdio};
use std::time::Duration;

use quorate_engine::config::Settings;
use quorate_engine::diag::Diagnostic;
use quorate_engine::state::{Holder, LockedState, Overwrite, RunRecord, State, peek};
use quorate_engine::world::Host;
use quorate_transport::Hosts;

use super::lock_state;
use crate::backend;
use crate::keys::signing;
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::registry::registry;
use crate::wording::store_errors::state_failed;
use crate::wording::text::shell_word;

/// How long a read waits for the lock, which another read holds only for a single write.
const READ_LOCK_TIMEOUT: Duration = Duration::from_secs(5);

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
    next.check_schema_versions(&registry())?;
    begin(locked, None);
    if let Some(run) = &mut locked.run {
        run.recipients = next.used_recipients().cloned().reduce(|common, used| &common | &used);
        run.exit_status = Some(0);
    }
    Ok(locked.push(next, overwrite)?)
}

/// Records how a command ends. This is the last write of the state, and the caller must copy it.
pub fn record_exit(
    context: &mut Context,
    locked: &mut LockedState,
    outcome: Result<Exit, Stop>,
) -> Exit {
    let exit = context.exit_status(outcome);
    if let Err(error) = locked.set_exit_status(exit.code())
        && exit == Exit::Success
    {
        let help = "The history lacks the result of this command. Nothing else is affected.";
        context.diagnostics.push(state_failed(&error).as_warning().help(help));
    }
    exit
}

/// Records that this run has read a secret. The lock is held only for that write.
pub fn record_read(context: &mut Context, operation: &str) -> Result<(), Stop> {
    Ok(lock_state(context, operation, READ_LOCK_TIMEOUT)?.save_read()?)
}

/// Like [`record_read`], but a failure is a warning. During an incident, a stale lock or a backend
/// that is down must not keep an operator from a backup or from the cluster. Refusing would stop
/// no attacker either, who has the SSH key or the identity without Quorate.
pub fn record_read_or_warn(context: &mut Context, operation: &str) {
    let earlier = context.diagnostics.len();
    let Err(stop) = record_read_if_idle(context, operation) else { return };
    let reported = context.diagnostics.split_off(earlier);
    let why = match &stop {
        Stop::Failed(error) => error.detail.as_str(),
        _ => reported.iter().next().map_or("", |error| error.detail.as_str()),
    };
    let detail = format!("This command has read a secret, but cannot record that. {why}");
    let help = "Nothing else is affected. If you keep an audit trail, add this run to it yourself.";
    let warning = Diagnostic::warning("Not recorded in the history", detail.trim_end());
    context.diagnostics.push(warning.help(help));
}

fn record_read_if_idle(context: &mut Context, operation: &str) -> Result<(), Stop> {
    let backend = backend::of_dir(context)?;
    let state = peek(&*backend, &signing::verifier(&*backend)?)?;
    // Outside of a cluster's directory there is no history, and a lock would create a state.
    if state.objects.is_empty() && state.outputs.is_empty() {
        return Ok(());
    }
    // If the backend has no lock, a write would break a run that is still going on.
    if let Some(Holder { who, operation, .. }) = &state.runs.open {
        let detail = format!("\"quorate {operation}\" of {who} has not finished.");
        return Err(Diagnostic::error("Changes are being applied", detail).into());
    }
    record_read(context, operation)
}

/// Returns the shell command that logs an operation in the journal of a host.
pub fn journal_command(who: &str, operation: &str) -> String {
    let message = shell_word(&format!("{who} runs \"quorate {operation}\""));
    format!("logger -t quorate -- {message} 2>/dev/null\n")
}

/// Logs an operation on the host that it reads a secret from. As for a run that changes the host, a
/// journal that does not work stops nothing.
pub async fn log_on_host(hosts: &Hosts, host: &Host, who: &str, operation: &str) {
    let script = journal_command(who, operation);
    if let Ok((mut child, _output)) =
        hosts.spawn(host, &script, [Stdio::null(), Stdio::null()]).await
    {
        let _ = child.wait();
    }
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
