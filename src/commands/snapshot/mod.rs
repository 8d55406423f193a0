//! `quorate snapshot`: saves, lists, verifies and reads etcd snapshots.

pub mod access_key;
pub mod catalog;
mod diff;
mod encrypted;
mod export;
mod input;
pub mod places;
mod show;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::{Subcommand, ValueHint};
use quorate_engine::advice::{Argument, Quorate, help};
use quorate_engine::apply::Stop::{Abort, Finish};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Env;
use quorate_engine::state::{Entry, LockedState, RestoreProof, State, sealed_attributes};
use quorate_operations::backup::dating::Dating;
use quorate_operations::backup::list::SnapshotLocation;
use quorate_operations::backup::save;
use quorate_operations::backup::snapshot_file::Snapshot;
use quorate_operations::backup::source::{CatalogEntry, SnapshotSource};
use quorate_operations::backup::verify::{Restored, Verification, record};
use quorate_operations::health::diagnosis::age;
use quorate_operations::health::hashkv::pick_snapshot_source;
use quorate_operations::health::status::{MemberHost, clusters, detect_members};
use quorate_providers::etcd_api::DataHash;
use quorate_providers::kubeadm::CLUSTER;
use quorate_providers::kubeadm::recovery::check_kept;
use quorate_providers::units::size;
use quorate_transport::Hosts;

use self::catalog::{Catalog, Fetched};
use super::members::{member_hosts, members, ssh_host};
use crate::backend::{audit, lock_state};
use crate::files::downloads;
use crate::hosts::with_hosts;
use crate::keys::identity::{LocalIdentity, now};
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::process::interrupt::Interrupts;
use crate::registry::registry;
use crate::run::maintenance::{begin, printer};
use crate::run::session::{finish_run, peek};
use crate::view::meter::ticker;
use crate::wording::text::{clean, rfc3339, stamp};

/// The subcommands of `snapshot`.
#[derive(Clone, Debug, Subcommand)]
pub enum SnapshotCommand {
    /// Download a snapshot from a healthy member. It contains all Kubernetes Secrets, so protect it
    /// like a private key.
    #[command(after_help = "Example:\n  quorate snapshot save /backups/etcd.db")]
    Save {
        /// The file to create, which must not exist (default: etcd-TIME.db).
        file: Option<PathBuf>,
        /// Use this host instead of those in the state: USER@ADDRESS or an SSH alias.
        #[arg(long)]
        host: Option<String>,
    },
    /// List the snapshots on the hosts, in the bucket and on this computer.
    #[command(after_help = "Example:\n  quorate snapshot list")]
    List,
    /// Prove that a snapshot restores, with a temporary, sandboxed etcd on a member's host.
    #[command(after_help = "Example:\n  quorate snapshot verify latest")]
    Verify {
        /// A local file, HOST:PATH, s3://BUCKET/KEY, or "latest" for the newest snapshot in the
        /// bucket, or anywhere if there is no bucket.
        #[arg(value_hint = ValueHint::FilePath)]
        snapshot: SnapshotSource,
        /// The host to use, by its name in the state (default: any member's host).
        #[arg(long)]
        host: Option<String>,
    },
    /// Show what fills a snapshot or the running etcd. Prints no values.
    #[command(after_help = "Example:\n  quorate snapshot show /backups/etcd.db")]
    Show(show::ShowArgs),
    /// List the keys that were added, changed and deleted since a snapshot. Prints no values.
    #[command(after_help = "Example:\n  quorate snapshot diff latest")]
    Diff(diff::DiffArgs),
    /// Write a Kubernetes namespace or a range of keys from a snapshot to a file. Changes nothing
    /// in the cluster.
    #[command(
        after_help = "Example:\n  quorate snapshot export latest -namespace=shop\n  quorate snapshot export latest -prefix=/app/"
    )]
    Export(export::ExportArgs),
}

/// Runs a subcommand.
pub fn run(context: &mut Context, command: &SnapshotCommand) -> Result<Exit, Stop> {
    match command {
        SnapshotCommand::Save { file, host } => save(context, file.as_deref(), host.as_deref()),
        SnapshotCommand::List => list(context),
        SnapshotCommand::Verify { snapshot, host } => verify(context, snapshot, host.as_deref()),
        SnapshotCommand::Show(args) => show::run(context, args),
        SnapshotCommand::Diff(args) => diff::run(context, args),
        SnapshotCommand::Export(args) => export::run(context, args),
    }
}

/// Saves a snapshot of a healthy member.
pub fn save(context: &mut Context, file: Option<&Path>, host: Option<&str>) -> Result<Exit, Stop> {
    const OPERATION: &str = "snapshot save";
    let vantages = match host {
        Some(name) => vec![MemberHost::unknown(ssh_host(name))],
        None => member_hosts(&peek(context)?)?,
    };
    let now = stamp(now());
    let file = file.map_or_else(|| PathBuf::from(format!("etcd-{now}.db")), Path::to_owned);

    let saved = with_hosts(None, async |hosts, interrupts| {
        let source = healthy_source(context, hosts, vantages).await?;
        audit::log_on_host(hosts, &source.host, &context.environment.who(), OPERATION).await;
        // Dropping the future removes the partial file.
        interrupts.begin_changes();
        tokio::select! {
            saved = save::save(hosts, &source, &file, ticker()) => Ok(saved?),
            () = interrupts.stopped() => Err(Stop::Interrupted),
        }
    })?;
    audit::record_read_or_warn(context, OPERATION);
    print_snapshot(context, &format!("Saved {}", saved.path.display()), &saved)?;
    context.diagnostics.extend_with(not_ignored_by_git(&saved.path));
    Ok(Exit::Success)
}

/// Picks the member of the only cluster on these hosts that a snapshot is taken from.
async fn healthy_source(
    context: &mut Context,
    hosts: &Hosts,
    vantages: Vec<MemberHost>,
) -> Result<save::Source, Stop> {
    let vantages = detect_members(hosts, vantages).await;
    let (found, failed) = clusters(hosts, vantages.clone()).await;
    failed.iter().for_each(|error| context.diagnostics.push(error.diagnostic().as_warning()));
    let responding: Vec<_> = found.iter().filter(|cluster| cluster.id.is_some()).collect();
    let [cluster] = responding[..] else {
        return Err(no_single_cluster(responding.len()).into());
    };
    let picked = pick_snapshot_source(hosts, &vantages, cluster).await;
    let (source, warnings) = picked.ok_or_else(no_healthy)?;
    warnings.into_iter().for_each(|warning| context.diagnostics.push(warning.as_warning()));
    Ok(source)
}

/// Returns true if `git add` would pick up a file.
pub(super) fn is_visible_to_git(path: &Path) -> bool {
    let Ok(path) = path.canonicalize() else { return false };
    let Some(directory) = path.parent() else { return false };
    let mut git = audit::git();
    let checked = git.current_dir(directory).args(["check-ignore", "--"]).arg(&path).output();
    // Outside of a work tree, the status is 128.
    checked.is_ok_and(|output| output.status.code() == Some(1))
}

/// Warns if `git add` would pick up a snapshot.
fn not_ignored_by_git(path: &Path) -> Option<Diagnostic> {
    if !is_visible_to_git(path) {
        return None;
    }
    let detail = format!("{} contains all keys, including any Kubernetes Secrets.", path.display());
    let help = "Move the file out of the repository, or add it to .gitignore.";
    Some(Diagnostic::warning("Snapshot is not ignored by Git", detail).help(help))
}

fn print_snapshot(context: &mut Context, lead: &str, snapshot: &Snapshot) -> Result<(), Stop> {
    let Snapshot { revision, sha256, .. } = snapshot;
    context.ui.line(format_args!("{lead}: {}, revision {revision}.", size(snapshot.size)))?;
    context.ui.line(format_args!("SHA-256: {sha256}"))?;
    Ok(())
}

fn no_single_cluster(found: usize) -> Diagnostic {
    let detail = match found {
        0 => "No etcd member is reachable.".to_owned(),
        found => format!("The state contains {found} clusters, but a snapshot covers only one."),
    };
    let help = help!(
        "Check the members with `{}`, then select a host: {}",
        Quorate::Status,
        Quorate::SnapshotSave.with(Argument::Host("root@10.0.0.6".into()))
    );
    Diagnostic::external("Cannot save a snapshot", detail).help(help)
}

fn no_healthy() -> Diagnostic {
    let detail = "No etcd member is healthy.";
    Diagnostic::external("Cannot save a snapshot", detail)
        .help(help!("Run `{}` for details.", Quorate::Status))
}

fn list(context: &mut Context) -> Result<Exit, Stop> {
    let state = &peek(context)?;
    with_hosts(None, async |hosts, _| {
        let mut catalog = Catalog::of_dir(context, hosts, state);
        catalog.warn_without_state();
        let mut has_listed = false;
        for cluster in &catalog.clusters.clone() {
            let mut entries = catalog.on_this_computer(cluster);
            let has_directory = SnapshotLocation::of(&cluster.object).is_some();
            if entries.is_empty() && !has_directory && cluster.bucket().is_none() {
                continue;
            }
            entries.extend(catalog.on_hosts(cluster).await);
            match catalog.in_buckets(cluster).await {
                Ok(uploaded) => entries.extend(uploaded),
                Err(error) => drop(catalog.context.diagnostics.error(error)),
            }
            entries.sort_by_key(|entry| entry.saved);
            print_entries(&mut catalog, &entries).await?;
            has_listed = true;
        }
        if !has_listed {
            return Err(no_scheduled_snapshots().into());
        }
        Ok(catalog.context.diagnostics.reported().map(|()| Exit::Success)?)
    })
}

fn no_scheduled_snapshots() -> Diagnostic {
    let detail = "No cluster in the state has scheduled snapshots.";
    let help =
        help!("Set `snapshots` in the etcd module, or save one now: {}", Quorate::SnapshotSave);
    Diagnostic::error("No scheduled snapshots", detail).help(help)
}

async fn print_entries(catalog: &mut Catalog<'_>, entries: &[CatalogEntry]) -> std::io::Result<()> {
    if entries.is_empty() {
        // A host or a bucket that could not be read may have snapshots.
        let has_problems = catalog.context.diagnostics.iter().next().is_some();
        let caveat = if has_problems { ", but the list may be incomplete" } else { "" };
        return catalog.context.ui.line(format!("No snapshots found{caveat}."));
    }
    let row = |[time, age, revision, size, source]: [&str; 5]| {
        format!("{time:20}  {age:>11}  {revision:>11}  {size:>8}  {source}")
    };
    catalog.context.ui.line(row(["TIME", "AGE", "REVISION", "SIZE", "SNAPSHOT"]))?;
    for entry in entries {
        let dating = catalog.date(entry).await.unwrap_or_else(|error| {
            catalog.context.diagnostics.push(error.as_warning());
            Dating::Unknown
        });
        let revision = entry.revision.map_or_else(|| "unknown".into(), |known| known.to_string());
        let source = format!("{}{}", clean(&entry.source.to_string()), mark(entry, dating));
        let age = age(now().saturating_sub(entry.saved));
        let line = row([&rfc3339(entry.saved), &age, &revision, &size(entry.size), &source]);
        catalog.context.ui.line(line)?;
    }
    Ok(())
}

/// Returns the text that follows a snapshot in the list.
fn mark(entry: &CatalogEntry, dating: Dating) -> String {
    match dating {
        Dating::KnownSince(time) => format!("  known since {}", rfc3339(time)),
        Dating::ReplacedAfter(time) => format!("  suspicious: replaced after {}", rfc3339(time)),
        Dating::Unknown if entry.is_truncated => "  damaged: truncated".to_owned(),
        Dating::Unknown if entry.is_unconfirmed => "  unconfirmed".to_owned(),
        Dating::Unknown if entry.is_postdated(now()) => "  suspicious: in the future".to_owned(),
        Dating::Unknown => String::new(),
    }
}

fn verify(
    context: &mut Context,
    requested: &SnapshotSource,
    host: Option<&str>,
) -> Result<Exit, Stop> {
    let mut locked = lock_state(context, "snapshot verify", Duration::ZERO)?;
    let settings = context.settings_of_dir();
    let identity = LocalIdentity::shared(context, &settings)?;
    let begun = now();
    let mut precedes_kubernetes = false;
    let result = with_hosts(context.held_lock(locked.lease()), async |hosts, interrupts| {
        let state = locked.state();
        let mut catalog = Catalog::of_dir(context, hosts, state);
        let source = catalog.resolve(requested, &identity, true).await?;
        let Fetched { snapshot, hash, dating, record: backup } =
            catalog.fetch(&source, &identity, false).await?;
        print_snapshot(context, &format!("Read {source}"), &snapshot)?;
        check_keys_decrypt(state, &*identity)?;
        let control_planes = state.values_of(CLUSTER, &registry());
        match check_kept(&control_planes, &snapshot.encryption_keys()?) {
            Err(error) if control_planes.is_empty() => {
                let help = "Back up that key yourself, or set `capture_kubernetes_keys = true`.";
                context.diagnostics.push(error.as_warning().help(help));
            }
            kept => kept?,
        }
        if !control_planes.is_empty()
            && let Some(mut warning) = snapshot.precedes_kubernetes()
        {
            warning.detail += " So it does not count as a proven restore.";
            context.diagnostics.push(warning);
            precedes_kubernetes = true;
        }
        let trial = verification(hosts, &locked, host, &snapshot).await?;
        let restored =
            load(context, hosts, interrupts, &mut locked, &trial, &snapshot, hash).await?;
        // An object that does not restore is not recorded, so that a good copy can take its place.
        if let Some(backup) = backup {
            print_dating(context, dating)?;
            locked.save(&[Entry::BackupKnown(backup)])?;
        }
        Ok(restored)
    });
    downloads::remove_all();
    if *requested == SnapshotSource::Latest && is_conclusive(&result, precedes_kubernetes) {
        let proof = result.is_ok().then(|| RestoreProof { time: now(), seconds: now() - begun });
        record(&mut locked, &registry(), proof)?;
    }
    let outcome = result.and_then(|restored| print_verdict(context, restored));
    finish_run(context, &mut locked, outcome)
}

/// Returns true if a test of the latest snapshot shows that the backups work, or that they fail.
fn is_conclusive(result: &Result<Restored, Stop>, precedes_kubernetes: bool) -> bool {
    match result {
        Err(Stop::Interrupted) | Ok(Restored { unconfirmed: Some(_), .. }) => false,
        Err(_) => true,
        // An empty snapshot restores, but would not bring Kubernetes back.
        Ok(_) => !precedes_kubernetes,
    }
}

/// Fails unless the identity decrypts the keys in the state. Nothing else notices that it cannot
/// until a rebuild needs them, when the hosts that had the only other copies may be lost.
fn check_keys_decrypt(state: &State, identity: &dyn Env) -> Result<(), Diagnostic> {
    for (addr, key) in sealed_attributes(state, &registry()) {
        let Err(error) = identity.unseal(key) else { continue };
        let detail = format!(
            "A rebuild needs the key material of {addr}, which you cannot decrypt. {}",
            error.detail
        );
        let help = help!(
            "Set QUORATE_IDENTITY to an identity that the state is encrypted for. To use yours, \
             add it to the \"seal\" block, and have a current recipient run `{}`.",
            Quorate::Apply
        );
        return Err(Diagnostic::error("Cannot decrypt the keys in the state", detail).help(help));
    }
    Ok(())
}

fn print_dating(context: &mut Context, dating: Dating) -> std::io::Result<()> {
    match dating {
        Dating::KnownSince(time) => {
            context.ui.line(format_args!("This object is known since {}.", rfc3339(time)))
        }
        Dating::ReplacedAfter(_) | Dating::Unknown => context.ui.line(
            "This object is known only from now on. The time in its name is the uploader's claim.",
        ),
    }
}

fn print_verdict(context: &mut Context, restored: Restored) -> Result<Exit, Stop> {
    let Restored { revision, keys, unconfirmed } = restored;
    let keys = keys.map(|keys| format!(", {keys} keys")).unwrap_or_default();
    context.ui.line(format_args!("The snapshot restores: revision {revision}{keys}."))?;
    match unconfirmed {
        None => {
            context.ui.line("Proven undamaged: its keys match the hash that was saved with it.")?;
            context
                .ui
                .line("That does not show who wrote it: a forger would choose the hash too.")?;
        }
        Some(why) => {
            let detail = format!("{why} A changed value would go unnoticed, so this is no proof.");
            let help = "That is normal for a local .db file, which never has such a hash. For a \
                        proof, verify a scheduled snapshot or a .db.gz.age file.";
            let warning = Diagnostic::warning("Snapshot is unconfirmed", detail);
            context.diagnostics.push(warning.help(help));
        }
    }
    Ok(Exit::Success)
}

/// Picks the first member whose host is reachable and has room for the snapshot.
async fn verification(
    hosts: &Hosts,
    locked: &LockedState,
    host: Option<&str>,
    snapshot: &Snapshot,
) -> Result<Verification, Stop> {
    let mut first_error = None;
    for member in &members(locked.state()) {
        let Ok(trial) = Verification::on_host_of(member) else { continue };
        if host.is_some_and(|wanted| *trial.host.name != *wanted) {
            continue;
        }
        let Err(error) = trial.check_space(hosts, snapshot).await else { return Ok(trial) };
        first_error.get_or_insert(error);
    }
    Err(first_error.unwrap_or_else(|| no_host(host)).into())
}

/// Restores the snapshot into a temporary etcd, and compares its keys with `hash`.
async fn load(
    context: &mut Context,
    hosts: &Hosts,
    interrupts: &Interrupts,
    locked: &mut LockedState,
    trial: &Verification,
    snapshot: &Snapshot,
    hash: Option<DataHash>,
) -> Result<Restored, Stop> {
    let host = &trial.host;
    let started = Instant::now();
    context.ui.line(format_args!("Starting a temporary etcd from the snapshot on {host}:"))?;
    let mut runner = begin(hosts, interrupts, locked, std::slice::from_ref(host)).await?;
    let counted = match runner.in_order(&trial.start(snapshot), Finish, printer(context)).await {
        Ok(()) => tokio::select! {
            counted = trial.check(hosts, hash, started) => counted.map_err(Stop::from),
            () = interrupts.stopped() => Err(Stop::Interrupted),
        },
        Err(halt) => Err(halt.into()),
    };
    runner.in_order(&trial.stop(), Abort, printer(context)).await?;
    counted
}

fn no_host(wanted: Option<&str>) -> Diagnostic {
    let detail = match wanted {
        Some(host) => format!("The state contains no etcd member on a host named {host}."),
        None => "The state contains no etcd member whose host could load the snapshot.".to_owned(),
    };
    let help =
        help!("The snapshot file itself is intact. Run `{}` to list the members.", Quorate::Status);
    Diagnostic::error("No host to start etcd on", detail).help(help)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::commands::init::configuration::IGNORED;

    #[test]
    fn snapshots_plans_and_secrets_are_ignored_by_git_or_reported() {
        let dir = tempfile::tempdir().unwrap();
        let is_reported = |name: &str| {
            std::fs::write(dir.path().join(name), "").unwrap();
            not_ignored_by_git(&dir.path().join(name)).is_some()
        };
        assert!(!is_reported("etcd.snap"), "there is no repository yet");
        assert!(Command::new("git").arg("init").arg(dir.path()).output().unwrap().status.success());
        std::fs::write(dir.path().join(".gitignore"), IGNORED).unwrap();
        for name in ["etcd-20261220T020000Z.db", "etcd.db.x1.part", "plan.bin", "prod.plan"] {
            assert!(!is_reported(name), "{name}");
        }
        assert!(!is_reported("secrets.auto.vars.hcl"));
        assert!(is_reported("etcd.snap"));
    }

    #[test]
    fn only_a_failure_or_a_confirmed_snapshot_with_data_is_recorded() {
        let restored = |unconfirmed| Ok(Restored { revision: 1, keys: None, unconfirmed });
        let failed = || Err(Stop::from(Diagnostic::error("Snapshot does not restore", "")));
        for (case, result, precedes_kubernetes, expected) in [
            ("confirmed", restored(None), false, true),
            ("empty", restored(None), true, false),
            ("unconfirmed", restored(Some("It has no hash.".into())), false, false),
            ("interrupted", Err(Stop::Interrupted), false, false),
            ("failed", failed(), false, true),
            ("failed and empty", failed(), true, true),
        ] {
            assert_eq!(is_conclusive(&result, precedes_kubernetes), expected, "{case}");
        }
    }

    #[test]
    fn embedded_repository_runs_no_command() {
        let dir = tempfile::tempdir().unwrap();
        let script = "git init -q --bare . && git config core.bare false && \
                      git config core.worktree \"$PWD\" && touch etcd.db && git add etcd.db && \
                      git config core.fsmonitor 'touch marker #'";
        let status = Command::new("sh").args(["-c", script]).current_dir(&dir).status();
        assert!(status.unwrap().success());
        not_ignored_by_git(&dir.path().join("etcd.db"));
        assert!(!dir.path().join("marker").exists());
    }
}
