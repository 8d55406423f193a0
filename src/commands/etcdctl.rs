//! `quorate etcdctl`: runs etcdctl on a member's host, connected to the local standard streams.
//!
//! It is logged only on its host and not in the state's history, because it must work without the
//! lock and the identity.

use std::io::{self, PipeReader, Write as _};
use std::process::Stdio;

use clap::Args as ClapArgs;
use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::scope::Target;
use quorate_engine::world::{Look as _, Query};
use quorate_operations::clients::etcdctl_script;
use quorate_providers::etcd::{KnownMember, find_cluster};
use quorate_transport::Hosts;
use zeroize::Zeroizing;

use super::snapshot;
use crate::backend::audit;
use crate::hosts::with_hosts;
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::registry::registry;
use crate::run::session::peek;

/// Arguments of `etcdctl`.
#[derive(Clone, Debug, ClapArgs)]
pub struct EtcdctlArgs {
    /// The etcd cluster, if the state contains several.
    #[arg(long, value_name = "NAME")]
    pub target: Option<Target>,
    /// Use the host of this member (default: the first reachable host).
    #[arg(long, value_name = "NAME")]
    pub member: Option<String>,
    /// The command and flags for etcdctl. Run "quorate etcdctl help" to list them.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub args: Vec<String>,
}

/// Runs etcdctl and returns its exit status.
pub fn run(context: &mut Context, args: &EtcdctlArgs) -> Result<Exit, Stop> {
    if let Some(file) = snapshot_file(args)? {
        return snapshot::save(context, Some(file.as_ref()), None);
    }
    let state = peek(context)?;
    let cluster = find_cluster(&state, &registry(), args.target.as_slice())?;
    let is_wanted =
        |member: &&KnownMember| args.member.as_ref().is_none_or(|name| *member.name == **name);
    let members: Vec<_> = cluster.members.iter().filter(is_wanted).collect();
    with_hosts(None, async |hosts, interrupts| {
        let member = first_reachable(context, hosts, &members).await?;
        context.ui.report(&context.diagnostics.split_off(0), &context.sources);
        let (script, password) = etcdctl_script(&cluster, member, &args.args, hosts.login());
        let script = journal_command(&context.environment.who(), &args.args) + &script;
        let failed = |error| Diagnostic::external("Cannot run etcdctl", format!("{error}."));
        let stdin = password.map(stdin_after).transpose().map_err(failed)?;
        let streams = [stdin.map_or(Stdio::inherit(), Stdio::from), Stdio::inherit()];
        let (mut child, mut output) = hosts.spawn(&member.host, &script, streams).await?;
        interrupts.begin_changes();
        let copy = move || io::copy(&mut output, &mut io::stdout()).and(io::stdout().flush());
        tokio::select! {
            copied = tokio::task::spawn_blocking(copy) => copied.map_err(io::Error::other)??,
            () = interrupts.stopped() => child.kill()?,
        };
        let code = child.wait().map_err(failed)?.code().and_then(|code| u8::try_from(code).ok());
        code.map(Exit::Etcdctl).ok_or(Stop::Interrupted)
    })
}

/// Returns the command that logs this run on the host. Flags and later arguments may be secret.
fn journal_command(who: &str, args: &[String]) -> String {
    let command = args.first().filter(|arg| !arg.starts_with('-')).map_or("", String::as_str);
    audit::journal_command(who, &format!("etcdctl {command}"))
}

/// Returns a pipe that delivers `line` and then the standard input.
fn stdin_after(line: Zeroizing<String>) -> io::Result<PipeReader> {
    let (reader, mut writer) = io::pipe()?;
    // The thread is not joined, because etcdctl may exit without reading its input.
    std::thread::spawn(move || {
        writer.write_all(line.as_bytes()).and_then(|()| io::copy(&mut io::stdin(), &mut writer))
    });
    Ok(reader)
}

/// Returns the file of `snapshot save FILE`. Refuses other snapshot commands, which would read and
/// write files on the host.
fn snapshot_file(EtcdctlArgs { target, member, args }: &EtcdctlArgs) -> Result<Option<&str>, Stop> {
    let has_flags =
        target.is_some() || member.is_some() || args.iter().any(|arg| arg.starts_with('-'));
    let is_flag = |index: usize| args[index].starts_with('-');
    // The command is the first word that is not a flag, or a later one if that word follows a flag.
    let command =
        (0..args.len()).find(|index| !is_flag(*index) && (*index == 0 || !is_flag(index - 1)));
    let mut leading = args.iter().take(command.map_or(args.len(), |index| index + 1));
    match &args[..] {
        _ if !leading.any(|arg| arg == "snapshot") => Ok(None),
        [_, save, file] if save == "save" && !has_flags => Ok(Some(file)),
        _ => {
            let detail = "etcdctl runs on a member's host, where it cannot use your files. The \
                          only supported form is `snapshot save FILE`, without flags.";
            let help = help!(
                "Use `{}`, `{}` or `{}`.",
                Quorate::SnapshotSave,
                Quorate::SnapshotVerify,
                Quorate::Restore
            );
            Err(Diagnostic::error("Unsupported snapshot command", detail).help(help).into())
        }
    }
}

/// Returns the first member whose host is reachable, and warns about the hosts before it.
async fn first_reachable<'c>(
    context: &mut Context,
    hosts: &Hosts,
    members: &[&'c KnownMember],
) -> Result<&'c KnownMember, Stop> {
    for (index, member) in members.iter().enumerate() {
        match hosts.ask(&member.host, vec![Query::Directory { path: "/etc".to_owned() }]).await {
            Ok(_) => return Ok(member),
            Err(error) if index + 1 == members.len() => return Err(error.into()),
            Err(error) => context.diagnostics.push(error.diagnostic().as_warning()),
        }
    }
    let detail = "The etcd cluster in the state has no member with that name.";
    Err(Diagnostic::error("Unknown member", detail)
        .help(help!("Run `{}` to list them.", Quorate::Status))
        .into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_commands_are_saved_locally_or_refused() {
        let file = |line: &str| {
            let args: Vec<_> = line.split_whitespace().map(str::to_owned).collect();
            let args = EtcdctlArgs { target: None, member: None, args };
            snapshot_file(&args).map(|file| file.map(str::to_owned)).ok()
        };
        assert_eq!(file("snapshot save a.db"), Some(Some("a.db".to_owned())));
        for line in ["", "put snapshot save", "get --prefix snapshot", "-w json get snapshot"] {
            assert_eq!(file(line), Some(None), "{line}");
        }
        for line in [
            "snapshot restore a.db",
            "snapshot save --help",
            "snapshot save a.db --debug",
            "--debug snapshot save /a.db",
            "-w json snapshot status a.db",
            "--endpoints a snapshot save /a.db",
        ] {
            assert_eq!(file(line), None, "{line}");
        }
    }
}
