//! Manages the key that signs a remote state. Its file is committed with the configuration.
//!
//! The private half is sealed for the recipients, so there is no second secret, and `plan` needs no
//! identity.
//!
//! A local state is not signed. Its writer can usually edit the configuration and the key file, and
//! could modify the journal.

use std::sync::Arc;
use std::{fs, io};

use quorate_engine::diag::Diagnostic;
use quorate_engine::resource::Env;
use quorate_engine::state::{Backend, Overwrite, Signing, peek};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::context::{Context, Stop};
use crate::identity::LocalIdentity;
use crate::{atomic_file, backend};

/// The name of the key file.
pub const FILE: &str = "quorate.signing-key";

/// Holds a new key from before the state is signed with it until it is in [`FILE`].
pub const PENDING: &str = "quorate.signing-key.new";

/// The content of the key file.
#[derive(Deserialize, Serialize)]
pub struct KeyFile {
    public_key: String,
    sealed_key: String,
}

impl KeyFile {
    /// Generates a key, and encrypts its private half with `seal`.
    pub fn generate(
        random: &dyn Env,
        seal: impl FnOnce(&[u8]) -> Result<String, Box<Diagnostic>>,
    ) -> Result<(KeyFile, Signing), Stop> {
        let seed = Zeroizing::new([random.salt(), random.salt()].concat());
        let signing = Signing::from_seed(&seed).ok_or_else(|| unusable("the seed is too short"))?;
        let public_key = signing.public_key().unwrap_or_default();
        Ok((KeyFile { public_key, sealed_key: seal(&seed)? }, signing))
    }

    /// Keeps the key for [`resume`], in case the run is interrupted before [`KeyFile::save`].
    pub fn save_pending(&self) -> Result<(), Diagnostic> {
        self.write(PENDING)
    }

    /// Writes the file, and asks the user to commit it.
    pub fn save(&self, context: &mut Context) -> Result<(), Stop> {
        self.write(FILE)?;
        // There may be no pending key, and one that is left behind is harmless.
        let _ = fs::remove_file(PENDING);
        Ok(context.ui.line(format_args!("Wrote a new signing key to {FILE}. Commit it.\n"))?)
    }

    fn write(&self, path: &str) -> Result<(), Diagnostic> {
        let text = serde_json::to_string_pretty(self).map_err(unusable)? + "\n";
        atomic_file::write(path.as_ref(), text.as_bytes(), 0o644).map_err(unusable)
    }

    /// Reads the file. Returns `None` if it does not exist.
    fn read() -> Result<Option<KeyFile>, Diagnostic> {
        KeyFile::read_from(FILE)
    }

    fn read_from(path: &str) -> Result<Option<KeyFile>, Diagnostic> {
        match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            text => serde_json::from_slice(&text.map_err(unusable)?).map(Some).map_err(unusable),
        }
    }
}

fn unusable(reason: impl std::fmt::Display) -> Diagnostic {
    Diagnostic::error("Cannot use the signing key", format!("{FILE} cannot be used: {reason}."))
        .help("Check the file's permissions, or restore it from version control.")
}

/// Returns the key file of a remote state, or `None` for a local state.
fn pinned(backend: &dyn Backend) -> Result<Option<KeyFile>, Diagnostic> {
    if !backend.is_remote() {
        return Ok(None);
    }
    let missing = || {
        let place = backend.location();
        let detail = format!("The state {place} must be signed, but this directory has no {FILE}.");
        Diagnostic::error("No signing key", detail).help(
            "For a new state, run \"quorate init\" without -input=false, and commit the file. \
             Otherwise, get it from version control. If it is lost, sign a copy of the state that \
             you have reviewed with \"quorate state push -force FILE\".",
        )
    };
    KeyFile::read()?.ok_or_else(missing).map(Some)
}

/// Returns the key for reading a state.
pub fn verifier(backend: &dyn Backend) -> Result<Signing, Diagnostic> {
    Ok(pinned(backend)?.map_or(Signing::Off, |file| Signing::Verify(file.public_key)))
}

/// Creates the key of a remote state, unless this directory has one. An existing state gets a key
/// only if it is overwritten by force.
pub fn create(
    context: &mut Context,
    backend: &dyn Backend,
    overwrite: Overwrite,
) -> Result<(), Stop> {
    let is_free = || overwrite == Overwrite::Forced || matches!(backend.read(), Ok(None));
    if !backend.is_remote() || KeyFile::read()?.is_some() || !is_free() {
        return Ok(());
    }
    let settings = backend::settings_of_dir(context);
    let identity = context.identity(&settings)?;
    let (file, _) = KeyFile::generate(&*identity, |seed| identity.seal(seed))?;
    file.save(context)
}

/// Returns the key for reading a state that is about to get a new key. First pins the key of an
/// interrupted `state reseal`, if that run has signed the state with it.
pub fn resume(context: &mut Context, backend: &dyn Backend) -> Result<Signing, Stop> {
    if backend.is_remote()
        && let Ok(Some(file)) = KeyFile::read_from(PENDING)
        && let Ok(state) = peek(backend, &Signing::Verify(file.public_key.clone()))
        // A missing state reads as an empty one, with any key.
        && !state.lineage.is_empty()
    {
        file.save(context)?;
    }
    Ok(verifier(backend)?)
}

/// Returns the key for writing a state. `identity` defaults to that of the working directory.
pub fn signer(
    context: &mut Context,
    backend: &dyn Backend,
    identity: Option<Arc<LocalIdentity>>,
) -> Result<Signing, Stop> {
    let Some(file) = pinned(backend)? else { return Ok(Signing::Off) };
    let settings = backend::settings_of_dir(context);
    let identity = identity.map_or_else(|| context.identity(&settings), Ok)?;
    let seed = identity.unseal(&file.sealed_key).map_err(|error| {
        let detail = format!("Cannot decrypt {FILE}. {} Nothing was changed.", error.detail);
        Diagnostic { detail, ..*error }
    })?;
    let signing = Signing::from_seed(&seed).filter(|key| key.public_key() == Some(file.public_key));
    Ok(signing.ok_or_else(|| unusable("its public and private keys do not match"))?)
}
