//! Performs the change of recipients in a plan.
//!
//! The state is re-encrypted after the plan's jobs, because these hold ciphertexts from the state
//! and would write them back. Secrets that the jobs create are already for the new recipients.

use quorate_engine::config::Settings;
use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::Plan;
use quorate_engine::state::{LockedState, Resealed, Signing};

use crate::keys::identity::Keyring;
use crate::keys::recipients::{key_after, resealed, unreadable_warning};
use crate::keys::signing::{self, KeyFile};
use crate::process::context::{Context, Stop};
use crate::process::environment::Environment;
use crate::state_copies::reseal::Resealing;
use crate::wording::store_errors::state_failed;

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

fn not_a_recipient() -> Diagnostic {
    let detail = "The plan re-encrypts the state for the recipients in the \"seal\" block, and \
                  your identity is not one of them. Nothing was changed.";
    let help = "Add your recipient to the block, or have one of its recipients apply the change. \
                To replace an identity, add the new one and apply, and then remove the old one.";
    Diagnostic::error("You would lose access to the state", detail).help(help)
}
