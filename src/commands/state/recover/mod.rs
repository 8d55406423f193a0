//! The command `quorate state recover`, which gets a lost state back from its copies.

mod import;
mod listing;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use clap::Args as ClapArgs;
use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::apply::Outcome;
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Env as _;
use quorate_engine::scope::{Goal, configured_values};
use quorate_engine::state::{Backend, LockedState, Overwrite, Signing};
use quorate_engine::world::Host;
use quorate_operations::backup::bucket::Bucket;
use quorate_operations::state_copies::choice::{Choice, Chosen, choose, rank};
use quorate_operations::state_copies::search::Search;
use quorate_operations::state_copies::{Storage, member_hosts};

use crate::args::{LockArgs, VariableArgs, switch};
use crate::backend::{self, Access, audit};
use crate::commands::snapshot::access_key::access_key;
use crate::hosts::with_hosts;
use crate::keys::signing::{self, KeyFile, SealedKey};
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::process::interrupt::runtime;
use crate::run::local_backup::LocalBackups;
use crate::run::session::{Session, finish_run};
use crate::ui::Question;
use crate::{state_copies, trust};

const OPERATION: &str = "state recover";

const USE_COPY: Question = Question {
    title: "Do you want to use this copy as the state?",
    explanation: "The state decides which CAs the hosts trust, and what an apply deletes.\n\
                  Compare the fingerprints with those of the CA certificates on your hosts.",
    unattended: "Review the copy, and run the command again with -confirm=NAME, or in a terminal.",
};

/// Arguments of `state recover`.
#[derive(Clone, Debug, ClapArgs)]
#[command(mut_arg("input", switch))]
pub struct RecoverArgs {
    /// Skip the prompt. Give the ID of the copy to use or, if none can be decrypted, the name of
    /// the etcd cluster to import, such as module.etcd.
    #[arg(long, value_name = "ID|NAME")]
    pub confirm: Option<String>,
    /// Values of input variables.
    #[command(flatten)]
    pub variables: VariableArgs,
    /// State locking options.
    #[command(flatten)]
    pub lock: LockArgs,
    /// Prompt for missing values; with "false", a missing value is an error.
    #[arg(long, default_value_t = true)]
    pub input: bool,
}

/// Writes the best copy as the state, or else imports the running cluster.
pub fn run(context: &mut Context, args: &RecoverArgs) -> Result<Exit, Stop> {
    let session = Session::open(context, &args.variables)?;
    let backend = backend::of_config(context, session.inputs.config.settings.backend.as_ref())?;
    refuse_existing(&*backend)?;
    let search = search(context, &session)?;
    listing::print(context, &search)?;
    // A missing or invalid identity is no reason to give the copies up.
    let is_recipient = session.identity.is_recipient()?;
    let id = args.confirm.as_deref();
    let id = id.filter(|id| search.found.iter().any(|found| found.copy.id() == *id));
    match choose(&search.found, id, |copy| copy.open(|sealed| session.identity.unseal(sealed))) {
        Choice::Recover(chosen) => {
            if let (Some(given), None) = (&args.confirm, id) {
                return Err(listing::unknown_id(given).into());
            }
            listing::print_chosen(context, &chosen)?;
            if id.is_none() {
                confirm(context, &chosen, args.input)?;
            }
            // A new copy makes the next recovery repeat a choice that needed a person. Otherwise,
            // it would only make an old state look recent.
            let was_doubtful = !chosen.doubts.is_empty();
            let locked = write(context, backend, *chosen, args.lock.lock_timeout)?;
            if was_doubtful {
                state_copies::keep(context, &locked);
            }
            if let Some(line) = back_up(context, &session, &search, &locked)? {
                context.ui.last_page().advise(line)?;
            }
            let advice = help!("To compare it with the hosts, run: {}", Quorate::Plan);
            context.ui.last_page().advise(advice)?;
            Ok(Exit::Success)
        }
        Choice::Emptied(found) => Err(listing::emptied(found).into()),
        Choice::Newer(error) => Err(error.into()),
        Choice::Sealed | Choice::Nothing if id.is_some() => Err(listing::unusable().into()),
        Choice::Sealed | Choice::Nothing => {
            listing::print_recipients(context, &search, &session.identity)?;
            if !is_recipient {
                return Err(signing::created_by_outsider().into());
            }
            import_cluster(context, session, backend, args)
        }
    }
}

/// Saves a backup if this computer should keep one, and has none from the last day. The backups
/// may have been lost with the state, which would leave all data on the machines.
fn back_up(
    context: &mut Context,
    session: &Session,
    search: &Search,
    locked: &LockedState,
) -> Result<Option<Help>, Stop> {
    // A host without a copy is off or was reinstalled. After the loss of all, `restore` is next.
    let has_copy = |host: &Host| {
        let mut sources = search.found.iter().flat_map(|found| &found.sources);
        sources.any(|source| *source == host.to_string())
    };
    let configured = configured_values(&session.inputs, &session.config_graph);
    let hosts = member_hosts(configured, &session.inputs.registry);
    let hosts: BTreeSet<Host> = hosts.into_iter().filter(has_copy).collect();
    let (runtime, interrupts) = runtime(None, session.hosts.clone())?;
    runtime.block_on(async {
        let backups = LocalBackups::on_hosts(session, &interrupts, &hosts);
        let line = backups.save_after(context, locked, &Outcome::default(), false).await;
        session.hosts.close().await;
        Ok(line)
    })
}

/// Recovers the state for `restore`, if there is none.
///
/// A restore without a state is a documented way to rebuild etcd. So it goes on if there is no
/// verified copy to use: whoever can write to the bucket must not be able to block it.
pub fn before_restore(
    context: &mut Context,
    session: &Session,
    lock_timeout: Duration,
    may_ask: bool,
) -> Result<(), Stop> {
    let backend = backend::of_config(context, session.inputs.config.settings.backend.as_ref())?;
    if backend.read()?.is_some() {
        return Ok(());
    }
    let search = search(context, session)?;
    if search.found.is_empty() && search.unread.is_empty() {
        return Ok(());
    }
    context.ui.line("There is no state, so Quorate has looked for copies of it.\n")?;
    listing::print(context, &search)?;
    match choose(&search.found, None, |copy| copy.open(|sealed| session.identity.unseal(sealed))) {
        Choice::Recover(chosen) if chosen.found.is_verified => {
            listing::print_chosen(context, &chosen)?;
            confirm(context, &chosen, may_ask)
                .map_err(|stop| listing::recover_first(stop, &chosen.found.copy.id()))?;
            drop(write(context, backend, *chosen, lock_timeout)?);
            Ok(context.ui.line("")?)
        }
        Choice::Newer(error) => Err(error.into()),
        Choice::Nothing => Ok(()),
        Choice::Recover(_) | Choice::Emptied(_) | Choice::Sealed => {
            context.diagnostics.push(listing::not_used());
            Ok(())
        }
    }
}

/// Refuses to plan without a local state while this computer has a copy of it.
///
/// Reinstalled hosts look like those of a new cluster. An apply would create an empty one, whose
/// copies and snapshots would then be taken for the latest.
pub fn refuse_lost(context: &mut Context, session: &Session, goal: Goal) -> Result<(), Stop> {
    let config = &session.inputs.config;
    // An import creates no cluster, and is the other way to replace a lost state.
    let has_imports = config.modules.values().any(|module| !module.imports.is_empty());
    if goal != Goal::Converge || config.settings.backend.is_some() || has_imports {
        return Ok(());
    }
    let Some(directory) = state_copies::local_storage(&context.environment) else { return Ok(()) };
    if backend::of_config(context, None)?.read()?.is_some() {
        return Ok(());
    }
    let configured = configured_values(&session.inputs, &session.config_graph);
    let hosts = member_hosts(configured, &session.inputs.registry);
    let addresses: BTreeSet<_> = hosts.iter().map(Host::address).collect();
    if addresses.is_empty() {
        return Ok(());
    }
    let verifier = signing::verifier_of_copies()?;
    let search = async |_: &_, _: &mut _| Ok(Search::of(&[directory], &verifier, &addresses).await);
    let mut found = with_hosts(None, search)?.found;
    found.retain(|found| found.is_verified && !found.is_of_other_hosts);
    rank(&mut found);
    match choose(&found, None, |copy| copy.open(|sealed| session.identity.unseal(sealed))) {
        Choice::Recover(_) => Err(state_is_lost().into()),
        _ => Ok(()),
    }
}

fn state_is_lost() -> Diagnostic {
    let detail = "This directory has no state, but this computer has a copy of the state of a cluster \
                  on these hosts. Nothing was changed.";
    let help = help!(
        "If that state is in another directory, run Quorate there. To get it back, run `{}`. If the \
         hosts are lost too, run `{}`.\nTo create a new, empty cluster instead, delete \
         quorate.signing-key, which ties this configuration to the copy.",
        Quorate::StateRecover,
        Quorate::Restore.with("latest")
    );
    Diagnostic::error("State is missing", detail).help(help)
}

/// Fails if there is a state, even a damaged one. It may be newer than any copy.
fn refuse_existing(backend: &dyn Backend) -> Result<(), Stop> {
    if backend.read()?.is_none() {
        return Ok(());
    }
    let detail = format!(
        "{} exists, and this command never overwrites a state. Nothing was changed.",
        backend.location()
    );
    let help = "If it is damaged or outdated, move it aside, and run the command again.";
    Err(Diagnostic::error("State already exists", detail).help(help).into())
}

/// Reads the copies on the configured hosts, in their buckets and on this computer, best first.
fn search(context: &mut Context, session: &Session) -> Result<Search, Stop> {
    let configured = configured_values(&session.inputs, &session.config_graph);
    let mut buckets = Vec::new();
    let mut unread = Vec::new();
    let clusters = configured.iter().filter(|(addr, _)| &*addr.block.kind == "etcd_cluster");
    for bucket in clusters.filter_map(|(_, cluster)| Bucket::of(cluster)) {
        trust::check(&context.environment, "bucket", [&*bucket.address()])?;
        match access_key(&context.environment, &bucket) {
            Ok(key) => buckets.push((bucket, key)),
            Err(error) => unread.push((bucket.url(), error)),
        }
    }
    let hosts = member_hosts(configured, &session.inputs.registry);
    let addresses: BTreeSet<_> = hosts.iter().map(Host::address).collect();
    let verifier = signing::verifier_of_copies()?;
    let directory = state_copies::local_storage(&context.environment);
    let mut search = with_hosts(None, async |world, _| {
        let mut places: Vec<_> = hosts.into_iter().map(|host| Storage::Host(world, host)).collect();
        places.extend(buckets.iter().map(|(bucket, key)| Storage::Bucket(bucket, key)));
        places.extend(directory);
        Ok(Search::of(&places, &verifier, &addresses).await)
    })?;
    search.unread.extend(unread);
    rank(&mut search.found);
    Ok(search)
}

/// Asks before a doubtful copy is used.
fn confirm(context: &mut Context, chosen: &Chosen<'_>, may_ask: bool) -> Result<(), Stop> {
    if chosen.doubts.is_empty()
        || context.ui.confirm(&USE_COPY, &chosen.found.copy.id(), may_ask)?
    {
        return Ok(());
    }
    context.ui.line("\nCancelled. Nothing was changed.")?;
    Err(Stop::Cancelled)
}

fn write(
    context: &mut Context,
    backend: Arc<dyn Backend>,
    chosen: Chosen<'_>,
    lock_timeout: Duration,
) -> Result<LockedState, Stop> {
    let signing = signing::signer(context, &*backend, None)?;
    let mut locked = lock_missing(context, backend, signing, lock_timeout)?;
    audit::push(&mut locked, chosen.state, Overwrite::IfNewer)?;
    context.ui.line(format_args!("Recovered the state to {}.", locked.location()))?;
    Ok(locked)
}

/// Locks the place of the lost state, and checks that no other run has written one meanwhile.
fn lock_missing(
    context: &mut Context,
    backend: Arc<dyn Backend>,
    signing: Signing,
    timeout: Duration,
) -> Result<LockedState, Stop> {
    // `Forced` accepts a journal whose state is gone, and keeps it: it continues the newest copy.
    let locked = backend::lock_with(
        context,
        backend.clone(),
        signing,
        OPERATION,
        Access::Write,
        timeout,
        Overwrite::Forced,
    )?;
    refuse_existing(&*backend)?;
    Ok(locked)
}

/// Imports the running cluster into a new state, with a signing key that the user can decrypt.
fn import_cluster(
    context: &mut Context,
    session: Session,
    backend: Arc<dyn Backend>,
    args: &RecoverArgs,
) -> Result<Exit, Stop> {
    let identity = session.identity.clone();
    let open = |file: KeyFile| file.current.open(None, |sealed| identity.unseal(sealed)).ok();
    let (new_key, key) = match KeyFile::read()?.and_then(open) {
        Some((key, _)) => (None, key),
        None => {
            let (sealed, key) = SealedKey::generate(&*identity, |seed| identity.seal(seed))?;
            (Some(sealed), key)
        }
    };
    let is_remote = backend.is_remote();
    let file = new_key.map(if is_remote { KeyFile::from } else { KeyFile::for_local_state });
    let signing = if is_remote { key } else { Signing::Off };
    let settings = session.inputs.config.settings.clone();
    let mut locked = lock_missing(context, backend, signing, args.lock.lock_timeout)?;
    audit::begin(&mut locked, Some(&settings));
    // The old key stays until there is a state for the new one: it verifies the copies, which the
    // user may still find the identity for.
    if is_remote && let Some(file) = &file {
        file.save_pending()?;
    }
    let outcome = import::run(context, session, &mut locked, args.input, args.confirm.as_deref());
    if locked.is_changed()
        && let Some(file) = file
    {
        file.save(context)?;
    }
    finish_run(context, &mut locked, outcome)
}
