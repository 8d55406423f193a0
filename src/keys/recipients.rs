//! Performs the change of recipients in a plan.
//!
//! The state is re-encrypted after the plan's jobs, because these hold ciphertexts from the state
//! and would write them back. Secrets that the jobs create are already for the new recipients.

use quorate_engine::advice::{Quorate, Scope, help};
use quorate_engine::config::Settings;
use quorate_engine::diag::{Diagnostic, Diagnostics};
use quorate_engine::plan::Plan;
use quorate_engine::state::{LockedState, RecipientChange, Resealed, Signing, State, reseal};

use super::identity::{Keyring, LocalIdentity};
use super::signing::{self, KeyFile, SealedKey};
use super::{former_recipients, state_recipients};
use crate::backend::store_errors::state_failed;
use crate::process::context::{Context, Stop};
use crate::process::environment::Environment;
use crate::run::session::registry;
use crate::state_copies::reseal::Resealing;
use crate::wording::text::count;

/// A change of recipients for which this user has all keys.
pub struct PendingChange {
    ring: Keyring,
    /// The key that signs the state afterward, if the state is remote.
    key: Option<WritableKey>,
}

struct WritableKey {
    signing: Signing,
    /// The private key, encrypted for the new recipients.
    sealed: String,
}

impl PendingChange {
    /// Checks before the first step that the plan's change of recipients, if any, can be made.
    pub fn of(
        environment: &Environment,
        settings: &Settings,
        plan: &Plan,
        locked: &LockedState,
    ) -> Result<Option<PendingChange>, Stop> {
        let Some(change) = &plan.recipients else { return Ok(None) };
        let ring = Keyring::gather(environment, settings, None)?;
        if !ring.can_decrypt() {
            return Err(not_a_recipient().into());
        }
        resealed(&ring, locked.state())?;
        let Some(key) = key_after(change, settings, KeyFile::of_locked(locked)?)? else {
            return Ok(Some(PendingChange { ring, key: None }));
        };
        let copy = locked.state().sealed_signing_key.as_deref();
        let (signing, seed) = key.open(copy, |sealed| ring.unseal(sealed))?;
        let key = Some(WritableKey { signing, sealed: ring.seal(&seed)? });
        Ok(Some(PendingChange { ring, key }))
    }

    /// Re-encrypts the state and switches its key in one write. Returns what the copies of the
    /// state need for the same change, unless they cannot be signed.
    pub fn perform(
        self,
        context: &mut Context,
        locked: &mut LockedState,
    ) -> Result<Option<Resealing>, Diagnostic> {
        let Resealed { mut state, unreadable, .. } = resealed(&self.ring, locked.state())?;
        let mut warnings: Vec<Diagnostic> = unreadable_warning(unreadable).into_iter().collect();
        let mut signing = Signing::Off;
        if let Some(key) = self.key {
            state.sealed_signing_key = Some(key.sealed);
            signing = key.signing;
        }
        if signing.public_key() != locked.public_key() {
            warnings.push(signing::old_key_is_accepted(true));
        }
        locked.save_resealed(state, signing).map_err(|error| state_failed(&error))?;
        warnings.into_iter().for_each(|warning| context.diagnostics.push(warning));
        let old = signing::verifier_of_copies();
        Ok(Resealing::after_reseal(context, locked, self.ring, old))
    }
}

/// Refuses a plan that removes a recipient who would keep the signing key or the backups. Warns if
/// the plan leaves a change of recipients out, or a second key trusted. `key_file` starts at the
/// state's key, if that is signed.
pub fn check(
    plan: &Plan,
    state: &State,
    settings: &Settings,
    identity: Option<&LocalIdentity>,
    key_file: Option<KeyFile>,
    diagnostics: &mut Diagnostics,
) -> Result<(), Diagnostic> {
    if let Some(file) = &key_file {
        file.check_not_replayed(state, &settings.recipients())?;
        file.check_first_recipients(state, &settings.recipients())?;
        // A removal needs both keys, and warns once it is applied.
        if !plan.removes_recipient() {
            diagnostics.extend_with(file.second_key_warning());
        }
    }
    if plan.options.changes_recipients() {
        former_recipients::check(plan, state, &state_recipients::of(settings, state, identity))?;
    } else {
        diagnostics.extend_with(drift_warning(state, settings));
    }
    let Some(change) = &plan.recipients else { return Ok(()) };
    key_after(change, settings, key_file).map(drop)
}

/// Returns the key that signs the state after a change, or `None` for a local state.
fn key_after(
    change: &RecipientChange,
    settings: &Settings,
    key_file: Option<KeyFile>,
) -> Result<Option<SealedKey>, Diagnostic> {
    let Some(file) = key_file else { return Ok(None) };
    if change.removed.is_empty() {
        return Ok(Some(file.current));
    }
    if let Some(next) = file.next_for(&settings.recipients()) {
        return Ok(Some(next.clone()));
    }
    let removed: Vec<&str> = change.removed.iter().map(String::as_str).collect();
    let detail = format!(
        "The configuration removes the recipient {}, who could still sign the state with the key \
         in {}. Nothing was changed.",
        removed.join(", "),
        signing::FILE
    );
    let help = help!(
        "Run \"{}\", and commit the file with this change.",
        Quorate::StateReseal.with("-prepare")
    );
    Err(Diagnostic::error("New signing key required", detail).help(help))
}

fn not_a_recipient() -> Diagnostic {
    let detail = "The plan re-encrypts the state for the recipients in the \"seal\" block, and \
                  your identity is not one of them. Nothing was changed.";
    let help = "Add your recipient to the block, or have one of its recipients apply the change. \
                To replace an identity, add the new one and apply, and then remove the old one.";
    Diagnostic::error("You would lose access to the state", detail).help(help)
}

/// Returns the state with all secrets encrypted for the new recipients.
pub fn resealed(ring: &Keyring, state: &State) -> Result<Resealed, Diagnostic> {
    let mut reencrypt = |sealed: &str| ring.seal(&ring.unseal(sealed)?);
    // The caller knows which key signs the result, and thus which one belongs in it.
    let state = State { sealed_signing_key: None, ..state.clone() };
    reseal(&state, &registry(), &mut reencrypt).map_err(|error| {
        let detail = format!("{} The state was not re-encrypted.", error.detail);
        Diagnostic { detail, ..*error }
    })
}

/// Warns of ciphertexts that a reseal cannot decrypt, if there are any.
pub fn unreadable_warning(ciphertexts: usize) -> Option<Diagnostic> {
    if ciphertexts == 0 {
        return None;
    }
    let detail = format!(
        "The state also contains {} that none of your identities can decrypt, such as an \
         encrypted file in the configuration or an outdated copy of a key. The recipients of such \
         a ciphertext do not change.",
        count(ciphertexts, "age ciphertext")
    );
    let help =
        help!("To update outdated copies, run \"{}\".", Quorate::Apply.scope(Scope::AsWritten));
    Some(Diagnostic::warning("Some ciphertexts are not re-encrypted", detail).help(help))
}

/// Warns a command that leaves the recipients as they are if the configuration has others.
pub fn drift_warning(state: &State, settings: &Settings) -> Option<Diagnostic> {
    let RecipientChange { added, removed } = state.recipient_change(&settings.recipients())?;
    let mut detail = "The state is encrypted for other recipients than configured:".to_owned();
    for recipient in added {
        detail.push_str(&format!("\n  + {recipient} cannot decrypt yet"));
    }
    for recipient in removed {
        detail.push_str(&format!("\n  - {recipient} can still decrypt"));
    }
    let help = help!(
        "This command does not change them. Run \"{}\" without options.",
        Quorate::Apply.scope(Scope::AsWritten)
    );
    Some(Diagnostic::warning("Recipients have changed", detail).help(help))
}
