//! Checks a change of recipients, and re-encrypts a state for the new ones.

use quorate_engine::advice::{Quorate, Scope, help};
use quorate_engine::config::Settings;
use quorate_engine::diag::{Diagnostic, Diagnostics};
use quorate_engine::plan::Plan;
use quorate_engine::state::{RecipientChange, Resealed, State, reseal};

use super::identity::{Keyring, LocalIdentity};
use super::signing::{KeyFile, SealedKey};
use super::{former_recipients, state_recipients};
use crate::files::names::KEY_FILE;
use crate::registry::registry;
use crate::wording::text::count;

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
pub fn key_after(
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
        KEY_FILE
    );
    let help = help!(
        "Run \"{}\", and commit the file with this change.",
        Quorate::StateReseal.with("-prepare")
    );
    Err(Diagnostic::error("New signing key required", detail).help(help))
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
