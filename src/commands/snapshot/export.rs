//! The command `quorate snapshot export`.

use std::ffi::OsString;
use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args as ClapArgs, ValueHint};
use quorate_engine::advice::{Quorate, help};
use quorate_engine::apply::Halt;
use quorate_engine::apply::Stop::{Abort, Finish};
use quorate_engine::diag::Diagnostic;
use quorate_engine::state::LockedState;
use quorate_operations::backup::snapshot_file::OpenSnapshot;
use quorate_operations::backup::source::SnapshotSource;
use quorate_operations::contents::namespace::{
    NamespaceExport, Sandbox, Selector, StoredNamespace,
};
use quorate_operations::contents::prefix;
use quorate_transport::Hosts;

use super::input::Inputs;
use super::is_visible_to_git;
use crate::backend::lock_state;
use crate::hosts::with_hosts;
use crate::keys::identity::LocalIdentity;
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::process::interrupt::Interrupts;
use crate::registry::registry;
use crate::review::Field;
use crate::run::maintenance::{begin, printer};
use crate::run::session::{finish_run, peek};
use crate::view::export::{namespace_summary, prefix_summary};
use crate::view::usage::describe;

const OPERATION: &str = "snapshot export";

/// Arguments of `snapshot export`.
#[derive(Clone, Debug, ClapArgs)]
pub struct ExportArgs {
    /// A local file, HOST:PATH, s3://BUCKET/KEY, or "latest".
    #[arg(value_hint = ValueHint::FilePath)]
    snapshot: SnapshotSource,
    /// Export this Kubernetes namespace to NAME.export.yaml, with its Secrets decrypted.
    #[arg(long, value_name = "NAME", required_unless_present = "prefix")]
    namespace: Option<String>,
    /// Export only one kind or object of the namespace, such as secrets or deploy/web.
    #[arg(long, value_name = "KIND[/NAME]")]
    only: Option<Selector>,
    /// Export the keys that start with this prefix, and their values, to keys.export.txt.
    #[arg(long, conflicts_with_all = ["namespace", "only"])]
    prefix: Option<OsString>,
    /// Export the data as it was at this earlier revision, which must not be compacted yet.
    #[arg(long, value_name = "NUMBER")]
    revision: Option<u64>,
}

/// Writes part of a snapshot to a file.
pub fn run(context: &mut Context, args: &ExportArgs) -> Result<Exit, Stop> {
    match &args.namespace {
        Some(name) => export_namespace(context, args, name),
        None => export_prefix(context, args, args.prefix.clone().unwrap_or_default().as_bytes()),
    }
}

fn export_prefix(context: &mut Context, args: &ExportArgs, prefix: &[u8]) -> Result<Exit, Stop> {
    let path = &new_path("keys.export.txt")?;
    let Selected { origin, part: export, damage } =
        read(context, args, |snapshot| prefix::export(snapshot, prefix))?;
    let summary = prefix_summary(&origin, path, &export);
    // Outside of a cluster's directory there is no history, and a lock would create a state.
    if peek(context)?.objects.is_empty() {
        return write(context, path, &export.text, &summary, Vec::from_iter(damage));
    }
    let mut locked = lock_state(context, OPERATION, Duration::ZERO)?;
    // The record comes first, so that no plaintext exists without it.
    locked.save(&[])?;
    let outcome = write(context, path, &export.text, &summary, Vec::from_iter(damage));
    finish_run(context, &mut locked, outcome)
}

fn export_namespace(context: &mut Context, args: &ExportArgs, name: &str) -> Result<Exit, Stop> {
    let path = &new_path(&format!("{name}.export.yaml"))?;
    let Selected { origin, part: stored, damage } =
        read(context, args, |snapshot| StoredNamespace::read(snapshot, name, args.only.clone()))?;
    let mut locked = lock_state(context, OPERATION, Duration::ZERO)?;
    let settings = context.settings_of_dir();
    let identity = LocalIdentity::shared(context, &settings)?;
    let decoded = with_hosts(context.held_lock(locked.lease()), async |hosts, interrupts| {
        let sandbox = Sandbox::plan(hosts, locked.state(), &registry(), &*identity, stored).await?;
        decode(context, hosts, interrupts, &mut locked, sandbox).await
    });
    let outcome = decoded.and_then(|export| {
        let summary = namespace_summary(&origin, path, &export);
        let gaps = damage.into_iter().chain(undecoded(path, &export)).collect();
        write(context, path, &export.text, &summary, gaps)
    });
    finish_run(context, &mut locked, outcome)
}

/// Returns the error for the resources that the API server has not decoded, if there are any.
fn undecoded(path: &Path, export: &NamespaceExport) -> Option<Diagnostic> {
    if export.failures.is_empty() {
        return None;
    }
    let failures = export.failures.join("\n");
    let detail = format!("{} lacks these resources:\n{failures}", path.display());
    let help = "The other objects in the file can be applied.";
    Some(Diagnostic::external("Export is incomplete", detail).help(help))
}

/// What an export has read from a snapshot.
struct Selected<T> {
    /// The description of the snapshot.
    origin: String,
    part: T,
    /// See [`OpenSnapshot::damage`].
    damage: Option<Diagnostic>,
}

/// Opens the snapshot, and returns the part that `select` reads from it.
fn read<T>(
    context: &mut Context,
    args: &ExportArgs,
    select: impl FnOnce(&OpenSnapshot) -> Result<T, Diagnostic>,
) -> Result<Selected<T>, Stop> {
    with_hosts(None, async |hosts, _| {
        let mut inputs = Inputs::new(context, hosts, OPERATION).salvaging();
        let opened = inputs.open(Some(&args.snapshot)).await;
        if opened.is_err() && args.snapshot == SnapshotSource::Latest {
            context.diagnostics.push(history_of_running_cluster());
        }
        let mut snapshot = opened?;
        if let Some(revision) = args.revision {
            snapshot = snapshot.at_revision(revision)?;
        }
        let origin = describe(&snapshot);
        match select(&snapshot) {
            Ok(part) => Ok(Selected { origin, part, damage: snapshot.damage }),
            Err(error) => {
                // The damage may be why the keys are missing.
                context.diagnostics.extend_with(snapshot.damage);
                if args.snapshot == SnapshotSource::Latest {
                    context.diagnostics.push(history_of_running_cluster());
                }
                Err(error.into())
            }
        }
    })
}

/// Whoever has no backup of deleted data has little time to make one.
fn history_of_running_cluster() -> Diagnostic {
    let detail = "etcd keeps deleted values until its next compaction. Kubernetes discards them 5 \
                  to 10 minutes after the deletion.";
    let help =
        help!("Run `{}` now, and export from that file.", Quorate::SnapshotSave.with("FILE"));
    Diagnostic::warning("The running cluster may still have the data", detail).help(help)
}

/// Starts the temporary API server, reads the namespace from it, and removes it. The first step
/// enters this run in the history.
async fn decode(
    context: &mut Context,
    hosts: &Hosts,
    interrupts: &Interrupts,
    locked: &mut LockedState,
    sandbox: Sandbox,
) -> Result<NamespaceExport, Stop> {
    let host = sandbox.host.clone();
    let cleanup = sandbox.stop();
    context.ui.line(format_args!("Starting a temporary API server on {host}:"))?;
    let mut runner = begin(hosts, interrupts, locked, &[host]).await?;
    let decoded = match runner.in_order(&sandbox.start(), Finish, printer(context)).await {
        Ok(()) => tokio::select! {
            biased;
            () = interrupts.stopped() => Err(Stop::Interrupted),
            decoded = export_from(hosts, sandbox) => decoded,
        },
        Err(Halt::World(error)) => Err(sandbox.explain(hosts, error).await.into()),
        Err(halt) => Err(halt.into()),
    };
    runner.in_order(&cleanup, Abort, printer(context)).await?;
    decoded
}

async fn export_from(hosts: &Hosts, sandbox: Sandbox) -> Result<NamespaceExport, Stop> {
    let connected = sandbox.connect(hosts).await?;
    let finished = tokio::task::spawn_blocking(|| connected.export()).await;
    Ok(finished.map_err(|error| Diagnostic::bug("The export failed", error.to_string()))??)
}

/// Returns the file to create. Fails before the slow work if it exists.
fn new_path(name: &str) -> Result<PathBuf, Diagnostic> {
    let path = PathBuf::from(name);
    if path.symlink_metadata().is_ok() {
        return Err(not_written(&path, &io::Error::other("it exists")));
    }
    Ok(path)
}

/// Creates the file with mode 0600, and prints the summary. Then fails if the file has `gaps`, so
/// that a script does not take it for complete.
fn write(
    context: &mut Context,
    path: &Path,
    text: &str,
    summary: &[Field],
    gaps: Vec<Diagnostic>,
) -> Result<Exit, Stop> {
    create_private(path, text).map_err(|error| not_written(path, &error))?;
    if is_visible_to_git(path) {
        let detail = format!("{} is not encrypted, and may contain secrets.", path.display());
        let help = "Move the file out of the repository, or add it to .gitignore.";
        let warning = Diagnostic::warning("Export is not ignored by Git", detail).help(help);
        context.diagnostics.push(warning);
    }
    let mut summary = summary.to_vec();
    if !gaps.is_empty() {
        summary.push(("Incomplete", vec!["The error above says what is missing.".to_owned()]));
    }
    context.ui.summarize(&summary)?;
    for gap in gaps {
        context.diagnostics.push(gap);
    }
    context.diagnostics.reported()?;
    Ok(Exit::Success)
}

/// Writes under the final name. After a kill, a temporary file would be plaintext that nobody knows
/// of, and that `.gitignore` does not match.
fn create_private(path: &Path, text: &str) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_all());
    if written.is_err() {
        // The error of the write is the one to report.
        let _ = fs::remove_file(path);
    }
    written
}

fn not_written(path: &Path, error: &io::Error) -> Diagnostic {
    let detail = format!("Creating {} failed: {error}. No file was written.", path.display());
    let help = "Existing files are never overwritten. Delete or move an earlier export first.";
    Diagnostic::error("Cannot write the export", detail).help(help)
}
