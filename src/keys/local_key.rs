//! The signing key of a local state, which signs only the copies of that state.
//!
//! Nobody needs it to read or write the state. So it can be replaced at once, without the three
//! versions that the key of a remote state goes through.

use quorate_engine::advice::{Quorate, help};
use quorate_engine::config::Settings;
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Env as _;
use quorate_engine::state::{Signing, State};

use super::identity::{Keyring, LocalIdentity};
use super::signing::{KeyFile, SealedKey};
use crate::files::names::KEY_FILE;
use crate::process::context::{Context, Stop};

/// Creates the key unless this directory has one. It takes an identity that is a recipient.
pub fn create(context: &mut Context, settings: &Settings) -> Result<(), Stop> {
    if KeyFile::read()?.is_some() {
        return Ok(());
    }
    let identity = LocalIdentity::shared(context, settings)?;
    if !identity.is_recipient().unwrap_or(false) {
        return Ok(());
    }
    let (key, _) = SealedKey::generate(&*identity, |seed| identity.seal(seed))?;
    KeyFile::for_local_state(key).save(context)
}

/// Replaces the key, because a former recipient knows it or a new one does not. Returns the new
/// one, or `None` if the user is no recipient and so must not create it.
pub fn replace(context: &mut Context, ring: &Keyring) -> Result<Option<Signing>, Stop> {
    if !ring.can_decrypt() {
        return Ok(None);
    }
    let random = LocalIdentity::from_environment(&context.environment);
    let (key, signing) = SealedKey::generate(&random, |seed| ring.seal(seed))?;
    KeyFile::for_local_state(key).save(context)?;
    Ok(Some(signing))
}

/// Returns the key for a copy. Without one, the copy is not signed: `state recover` then asks
/// before it uses it, which is better than having no copy.
pub fn signer(context: &mut Context, identity: Option<&LocalIdentity>, state: &State) -> Signing {
    let Some(identity) = identity.filter(|identity| !identity.own_public_keys().is_empty()) else {
        return Signing::Off;
    };
    let open = |file: KeyFile| {
        file.current.open(state.sealed_signing_key.as_deref(), |sealed| identity.unseal(sealed))
    };
    match KeyFile::read().and_then(|file| file.map(open).transpose()) {
        Ok(Some((signing, _))) => signing,
        Ok(None) => Signing::Off,
        Err(_) => {
            context.diagnostics.push(unsigned());
            Signing::Off
        }
    }
}

fn unsigned() -> Diagnostic {
    let detail = format!("{KEY_FILE} is damaged, or was not encrypted for your identity.");
    let help =
        help!("Restore the file from version control, or delete it and run \"{}\".", Quorate::Init);
    Diagnostic::warning("Copy of the state is not signed", detail).help(help)
}
