//! The command `quorate state reseal`.

use std::path::PathBuf;

use clap::Args as ClapArgs;
use quorate_engine::diag::Diagnostic;
use quorate_engine::state::{LockedState, Overwrite, Resealed, reseal};

use crate::args::LockArgs;
use crate::audit;
use crate::backend;
use crate::context::{Context, Stop};
use crate::exit::Exit;
use crate::identity::{Keyring, LocalIdentity};
use crate::session::{Access, registry};
use crate::signing::{self, KeyFile};
use crate::text::count;
use crate::ui::RESEAL;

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
    /// State locking options.
    #[command(flatten)]
    pub lock: LockArgs,
}

/// Re-encrypts all secrets in the state. On error, none is changed. A remote state also gets a new
/// signing key, because a removed recipient can still decrypt the previous one.
///
/// The new key is saved in a second file, which only this command reads, before the state is
/// written.
pub fn run(context: &mut Context, args: &ResealArgs) -> Result<Exit, Stop> {
    let config = context.config()?;
    let backend = backend::of_dir(context)?;
    let key = match args.dry_run {
        true => signing::verifier(&*backend)?,
        false => signing::resume(context, &*backend)?,
    };
    let access = if args.dry_run { Access::Read } else { Access::Write };
    let timeout = args.lock.lock_timeout;
    let mut locked = backend::lock_with(
        context,
        backend,
        key,
        audit::RESEAL,
        access,
        timeout,
        Overwrite::IfNewer,
    )?;
    let ring = Keyring::gather(&context.environment, &config.settings, args.from.as_deref())?;
    let resealed = resealed(&ring, &locked)?;
    context.diagnostics.extend_with(unreadable_warning(resealed.unreadable));
    let drift = audit::recipient_drift(locked.state(), &config.settings);
    if resealed.values + resealed.keys == 0 && !locked.is_remote() && drift.is_none() {
        context.ui.line("The state contains no encrypted secrets.")?;
        return Ok(Exit::Success);
    }
    if args.dry_run {
        return print_result(context, "Would re-encrypt", &resealed, &ring);
    }
    if !ring.can_decrypt() && !args.auto_approve && !context.ui.approve(&RESEAL, true)? {
        context.ui.line("Cancelled. Nothing was changed.")?;
        return Ok(Exit::User);
    }
    audit::begin(&mut locked, Some(&config.settings));
    locked.set_exit_status(0)?;
    if locked.is_remote() {
        let random = LocalIdentity::from_environment(&context.environment);
        let (file, key) = KeyFile::generate(&random, |seed| ring.seal(seed))?;
        file.save_pending()?;
        locked.replace_key(resealed.state.clone(), key)?;
        file.save(context)?;
        context.ui.line(format_args!("Signed the state as serial {}.", locked.state().serial))?;
    } else {
        locked.push(resealed.state.clone(), Overwrite::IfNewer)?;
    }
    let exit = print_result(context, "Re-encrypted", &resealed, &ring)?;
    context.ui.line("")?;
    context.ui.page().prose(&format!(
        "The backup {} and all other copies of {} can still be decrypted with the old keys. Delete \
         them if necessary, and rotate any secret that may have been exposed.",
        locked.backup().display(),
        locked.location(),
    ))?;
    Ok(exit)
}

fn resealed(ring: &Keyring, locked: &LockedState) -> Result<Resealed, Diagnostic> {
    let mut reencrypt = |sealed: &str| ring.seal(&ring.unseal(sealed)?);
    reseal(locked.state(), &registry(), &mut reencrypt).map_err(|error| {
        let detail = format!("{} Nothing was changed.", error.detail);
        Diagnostic { detail, ..*error }
    })
}

fn unreadable_warning(ciphertexts: usize) -> Option<Diagnostic> {
    if ciphertexts == 0 {
        return None;
    }
    let detail = format!(
        "The state also contains {} that none of your identities can decrypt, such as an \
         encrypted file in the configuration or an outdated copy of a key. The recipients of such \
         a ciphertext do not change.",
        count(ciphertexts, "age ciphertext")
    );
    let help = "To update outdated copies, run \"quorate apply\".";
    Some(Diagnostic::warning("Some ciphertexts are not re-encrypted", detail).help(help))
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
