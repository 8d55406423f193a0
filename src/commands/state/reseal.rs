//! The command `quorate state reseal`.

use std::path::PathBuf;

use clap::Args as ClapArgs;
use quorate_engine::diag::Diagnostic;
use quorate_engine::state::{Overwrite, Resealed, Signing};

use crate::args::LockArgs;
use crate::backend::{self, Access, audit};
use crate::files::names::KEY_FILE;
use crate::keys::identity::{Keyring, LocalIdentity};
use crate::keys::recipients::{resealed, unreadable_warning};
use crate::keys::signing::{self, KeyFile, NextKey, SealedKey};
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::state_copies::{self, reseal::Resealing};
use crate::ui::RESEAL;
use crate::wording::text::count;

const OPERATION: &str = "state reseal";

/// Arguments of `state reseal`.
#[derive(Clone, Debug, ClapArgs)]
pub struct ResealArgs {
    /// An identity file that decrypts the current state; by default, all available
    /// identities are tried.
    #[arg(long, value_name = "FILE")]
    pub from: Option<PathBuf>,
    /// Decrypt all secrets and show what would be done, without writing the state.
    #[arg(long)]
    pub dry_run: bool,
    /// Skip approval, even if none of your identities can decrypt the state afterwards.
    #[arg(long)]
    pub auto_approve: bool,
    /// Only update quorate.signing-key, so that an apply can remove a recipient. After that apply,
    /// drop the old key from the file.
    #[arg(long, conflicts_with_all = ["from", "dry_run", "auto_approve"])]
    pub prepare: bool,
    /// State locking options.
    #[command(flatten)]
    pub lock: LockArgs,
}

/// Re-encrypts all secrets in the state. On error, none is changed. The state also gets a new
/// signing key, because a removed recipient can still decrypt the previous one.
///
/// The new key is saved in a second file, which only this command reads, before the state is
/// written.
pub fn run(context: &mut Context, args: &ResealArgs) -> Result<Exit, Stop> {
    if args.prepare {
        return prepare(context, args);
    }
    let config = context.config()?;
    let backend = backend::of_dir(context)?;
    let key = match args.dry_run {
        true => signing::verifier(&*backend)?,
        false => signing::resume(context, &*backend)?,
    };
    let access = if args.dry_run { Access::Read } else { Access::Rekey };
    let timeout = args.lock.lock_timeout;
    let mut locked =
        backend::lock_with(context, backend, key, OPERATION, access, timeout, Overwrite::IfNewer)?;
    let ring = Keyring::gather(&context.environment, &config.settings, args.from.as_deref())?;
    let resealed = resealed(&ring, locked.state())?;
    context.diagnostics.extend_with(unreadable_warning(resealed.unreadable));
    let drift = locked.state().recipient_change(&config.settings.recipients());
    if resealed.values + resealed.keys == 0 && !locked.is_remote() && drift.is_none() {
        context.ui.line("The state contains no encrypted secrets.")?;
        return Ok(Exit::Success);
    }
    if args.dry_run {
        return print_result(context, "Would re-encrypt", &resealed, &ring);
    }
    let new_key = if locked.is_remote() { Some(new_key(context, &ring)?) } else { None };
    if !ring.can_decrypt() && !args.auto_approve && !context.ui.approve(&RESEAL, true)? {
        context.ui.line("Cancelled. Nothing was changed.")?;
        return Ok(Exit::User);
    }
    let old_key = signing::verifier_of_copies();
    audit::begin(&mut locked, Some(&config.settings));
    if let Some(run) = &mut locked.run
        && config.settings.recipients().is_empty()
    {
        run.default_recipients = ring.recipients().into_iter().collect();
    }
    locked.set_exit_status(0)?;
    if let Some((sealed, key)) = new_key {
        let file = KeyFile::from(sealed);
        file.save_pending()?;
        locked.save_resealed(resealed.state.clone(), key)?;
        file.save(context)?;
        context.ui.line(format_args!("Signed the state as serial {}.", locked.state().serial))?;
    } else {
        locked.save_resealed(resealed.state.clone(), Signing::Off)?;
    }
    let exit = print_result(context, "Re-encrypted", &resealed, &ring)?;
    context.ui.line("")?;
    match Resealing::after_reseal(context, &locked, ring, old_key) {
        Some(resealing) => resealing.keep(context, &locked),
        None => state_copies::keep(context, &locked),
    }
    context.ui.page().prose(&format!(
        "The backup {}, and any copy of {} in a bucket or of your own, can still be decrypted with \
         the old keys. Delete them if necessary, and rotate any secret that may have been exposed.",
        locked.backup().display(),
        locked.location(),
    ))?;
    Ok(exit)
}

/// Brings the key file in line with the state and the configuration, and changes nothing else.
///
/// The file gets a second key while a removal is pending, and otherwise has only the state's key.
fn prepare(context: &mut Context, args: &ResealArgs) -> Result<Exit, Stop> {
    let config = context.config()?;
    let backend = backend::of_dir(context)?;
    let key = signing::verifier(&*backend)?;
    // Without the lock, an apply could switch to a key that this command is about to drop.
    let timeout = args.lock.lock_timeout;
    let locked = backend::lock_with(
        context,
        backend,
        key,
        OPERATION,
        Access::Read,
        timeout,
        Overwrite::IfNewer,
    )?;
    let Some(in_use) = locked.public_key() else {
        context.ui.line("A local state is not signed, so there is nothing to prepare.")?;
        return Ok(Exit::Success);
    };
    let before = KeyFile::required(&locked.location())?;
    let mut file = before.clone().starting_at(&in_use);
    let configured = config.settings.recipients();
    file.check_not_replayed(locked.state(), &configured)?;
    file.check_first_recipients(locked.state(), &configured)?;
    let change = locked.state().recipient_change(&configured).unwrap_or_default();
    if change.removed.is_empty() {
        file.next = None;
    } else if file.next_for(&configured).is_none() {
        // An apply may still switch to the pending key, and a file without it locks everyone out.
        if file.next.is_some() {
            return Err(removal_is_pending().into());
        }
        let ring = Keyring::gather(&context.environment, &config.settings, None)?;
        let (key, _) = new_key(context, &ring)?;
        file.next = Some(NextKey { key, recipients: configured, removed: change.removed });
    }
    if file == before {
        context.ui.line(format_args!("{KEY_FILE} is up to date."))?;
        return Ok(Exit::Success);
    }
    file.write(KEY_FILE)?;
    let result = match file.next {
        Some(_) => format!(
            "Added a new key to {KEY_FILE}. Commit it together with the change of recipients. \
             After that is applied, run this command again to drop the old key."
        ),
        None => format!("Dropped the unused key from {KEY_FILE}. Commit it."),
    };
    context.ui.page().prose(&result)?;
    Ok(Exit::Success)
}

/// Generates a signing key for the new recipients, of whom the user must be one.
fn new_key(context: &Context, ring: &Keyring) -> Result<(SealedKey, Signing), Stop> {
    if !ring.can_decrypt() {
        return Err(signing::created_by_outsider().into());
    }
    let random = LocalIdentity::from_environment(&context.environment);
    SealedKey::generate(&random, |seed| ring.seal(seed))
}

fn removal_is_pending() -> Diagnostic {
    let detail = format!(
        "{KEY_FILE} has a key for an earlier removal that has not been applied. Nothing was \
         changed."
    );
    let help = "If that removal is merged, apply it first. Otherwise, restore the file from the main \
                branch. Then run this command again.";
    Diagnostic::error("Another removal is pending", detail).help(help)
}

fn print_result(
    context: &mut Context,
    verb: &str,
    resealed: &Resealed,
    ring: &Keyring,
) -> Result<Exit, Stop> {
    let counts = [(resealed.values, "sensitive value"), (resealed.keys, "key")];
    let counts = counts.into_iter().filter(|(number, _)| *number > 0);
    let parts: Vec<String> = counts.map(|(number, noun)| count(number, noun)).collect();
    let what = if parts.is_empty() { "the state".to_owned() } else { parts.join(" and ") };
    context.ui.line(format_args!("{verb} {what} for:"))?;
    for one in ring.recipients() {
        context.ui.line(format_args!("  {one}"))?;
    }
    Ok(Exit::Success)
}
