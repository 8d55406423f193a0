//! Manages the key that signs a remote state, and the copies of any state. Its file is committed
//! with the configuration.
//!
//! The private half is sealed for the recipients, so there is no second secret, and `plan` needs no
//! identity.
//!
//! A pipeline cannot commit, so the removal of a recipient takes the file through three versions:
//! the old key, both keys, and the new key. While it has both, each run keeps the key that the
//! state has, and only the apply that removes the recipient switches.
//!
//! A local state is not signed. Its writer can usually edit the configuration and the key file, and
//! could modify the journal. [`super::local_key`] manages the key for its copies.

use std::sync::Arc;
use std::{fs, io};

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Env;
use quorate_engine::state::{
    Backend, LockedState, Overwrite, Recipients, Signing, State, StoreError, parse, peek,
    stored_text,
};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::identity::LocalIdentity;
use crate::files::atomic_file;
use crate::files::names::{KEY_FILE, PENDING_KEY_FILE};
use crate::process::context::{Context, Stop};

/// The private half of a key.
type Seed = Zeroizing<Vec<u8>>;

/// A key whose private half is encrypted.
#[derive(Clone, PartialEq, Eq, Deserialize, Serialize)]
pub struct SealedKey {
    public_key: String,
    sealed_key: String,
}

/// The key that the removal of a recipient switches to.
#[derive(Clone, PartialEq, Eq, Deserialize, Serialize)]
pub struct NextKey {
    /// The key.
    #[serde(flatten)]
    pub key: SealedKey,
    /// The configured recipients when it was created, who can all decrypt it.
    pub recipients: Recipients,
    /// The recipients whose removal it is for. The state's history has them too, but they can sign
    /// that with the old key.
    pub removed: Recipients,
}

/// The content of the key file.
#[derive(Clone, PartialEq, Eq, Deserialize, Serialize)]
pub struct KeyFile {
    /// The key, or the older of two.
    #[serde(flatten)]
    pub current: SealedKey,
    /// The key from `state reseal -prepare`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<NextKey>,
    /// The recipients that `init` encrypted the key for. Until the first apply, no state has them.
    #[serde(default, skip_serializing_if = "Recipients::is_empty")]
    pub first_recipients: Recipients,
    /// True if the key was created for a local state, whose recipients no reviewer has seen.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    for_local_state: bool,
    /// The public key that [`KeyFile::starting_at`] has dropped. The file on disk still trusts it.
    #[serde(skip)]
    superseded: Option<String>,
}

impl SealedKey {
    /// Generates a key, and encrypts its private half with `seal`.
    pub fn generate(
        random: &dyn Env,
        seal: impl FnOnce(&[u8]) -> Result<String, Box<Diagnostic>>,
    ) -> Result<(SealedKey, Signing), Stop> {
        let seed = Zeroizing::new([random.salt(), random.salt()].concat());
        let signing = Signing::from_seed(&seed).ok_or_else(|| unusable("the seed is too short"))?;
        let public_key = signing.public_key().unwrap_or_default();
        Ok((SealedKey { public_key, sealed_key: seal(&seed)? }, signing))
    }

    /// Decrypts the key. `copy` is the state's [`sealed_signing_key`], for a recipient who was
    /// added after the file was written. It need not be trusted, as it must match the public key.
    ///
    /// [`sealed_signing_key`]: quorate_engine::state::State::sealed_signing_key
    pub fn open(
        &self,
        copy: Option<&str>,
        unseal: impl Fn(&str) -> Result<Seed, Box<Diagnostic>>,
    ) -> Result<(Signing, Seed), Diagnostic> {
        let error = match unseal(&self.sealed_key) {
            Ok(seed) => {
                let mismatch = || unusable("its public and private keys do not match");
                return Ok((self.signing(&seed).ok_or_else(mismatch)?, seed));
            }
            Err(error) => error,
        };
        if let Some(copy) = copy
            && let Ok(seed) = unseal(copy)
            && let Some(signing) = self.signing(&seed)
        {
            return Ok((signing, seed));
        }
        let detail = format!("Cannot decrypt {KEY_FILE}. {} Nothing was changed.", error.detail);
        Err(Diagnostic { detail, ..*error })
    }

    /// Returns the public half, in Base64.
    pub fn public_key(&self) -> &str {
        &self.public_key
    }

    /// Returns the key that has this seed, if that is this key.
    fn signing(&self, seed: &[u8]) -> Option<Signing> {
        Signing::from_seed(seed).filter(|key| key.public_key().as_ref() == Some(&self.public_key))
    }

    fn verifier(&self) -> Signing {
        Signing::Verify(self.public_key.clone())
    }
}

impl From<SealedKey> for KeyFile {
    fn from(current: SealedKey) -> KeyFile {
        KeyFile {
            current,
            next: None,
            first_recipients: Recipients::new(),
            for_local_state: false,
            superseded: None,
        }
    }
}

impl KeyFile {
    /// Returns the file for a new key of a local state.
    pub fn for_local_state(key: SealedKey) -> KeyFile {
        KeyFile { for_local_state: true, ..KeyFile::from(key) }
    }

    /// Reads the file of the working directory, if there is one.
    pub fn read() -> Result<Option<KeyFile>, Diagnostic> {
        KeyFile::read_from(KEY_FILE)
    }

    /// Returns the public keys in the file.
    pub fn verifier(&self) -> Signing {
        match &self.next {
            Some(next) => Signing::either(self.current.verifier(), next.key.verifier()),
            None => self.current.verifier(),
        }
    }

    /// Reads the file of the remote state at `place`.
    pub fn required(place: &str) -> Result<KeyFile, Diagnostic> {
        if let Some(file) = KeyFile::read()? {
            return Ok(file);
        }
        let detail =
            format!("The state {place} must be signed, but this directory has no {KEY_FILE}.");
        Err(Diagnostic::error("No signing key", detail).help(help!(
            "For a new state, run \"{}\" without -input=false, and commit the file. Otherwise, get \
             it from version control. If it is lost, sign a copy of the state that you have \
             reviewed with \"{}\".",
            Quorate::Init,
            Quorate::StatePush.with_all(["-force", "FILE"])
        )))
    }

    /// Returns the file without the keys before the one of a locked state, unless that is local.
    pub fn of_locked(locked: &LockedState) -> Result<Option<KeyFile>, Diagnostic> {
        let Some(in_use) = locked.public_key() else { return Ok(None) };
        Ok(Some(KeyFile::required(&locked.location())?.starting_at(&in_use)))
    }

    /// Like [`KeyFile::of_locked`], for a verified state that is not locked.
    pub fn of_backend(backend: &dyn Backend) -> Result<Option<KeyFile>, Stop> {
        let Some(file) = pinned(backend)? else { return Ok(None) };
        let Some(next) = &file.next else { return Ok(Some(file)) };
        if has_switched(backend, next)? {
            let in_use = next.key.public_key.clone();
            return Ok(Some(file.starting_at(&in_use)));
        }
        Ok(Some(file))
    }

    /// Drops the older key if the state has switched from it. `in_use` is the state's public key.
    pub fn starting_at(self, in_use: &str) -> KeyFile {
        match self.next {
            Some(next) if next.key.public_key == in_use => {
                KeyFile { superseded: Some(self.current.public_key), ..KeyFile::from(next.key) }
            }
            _ => self,
        }
    }

    /// Returns the public key that is trusted beside the state's, at which the file must start.
    pub fn second_key(&self) -> Option<&str> {
        self.superseded.as_deref().or(self.next.as_ref().map(|next| next.key.public_key()))
    }

    /// Warns of a [second key](KeyFile::second_key), with which a removed recipient may sign.
    pub fn second_key_warning(&self) -> Option<Diagnostic> {
        self.second_key()?;
        Some(old_key_is_accepted(self.superseded.is_some()))
    }

    /// Returns the next key, unless someone who is no longer `configured` can decrypt it too.
    pub fn next_for(&self, configured: &Recipients) -> Option<&SealedKey> {
        let next = self.next.as_ref()?;
        if next.recipients.is_subset(configured) { Some(&next.key) } else { None }
    }

    /// Fails if a removal was prepared and is still `configured`, and the state claims that it was
    /// applied, although it has the old key. Only someone who signs with that key can cause this.
    /// The file must start at the state's key.
    pub fn check_not_replayed(
        &self,
        state: &State,
        configured: &Recipients,
    ) -> Result<(), Diagnostic> {
        let Some(next) = &self.next else { return Ok(()) };
        let change = state.recipient_change(configured).unwrap_or_default();
        let mut removed = next.removed.difference(configured);
        if removed.all(|recipient| change.removed.contains(recipient)) {
            return Ok(());
        }
        let detail = "The state records the removal of a recipient, but is signed with the key that \
                      this recipient knows. Someone has replaced it. Nothing was changed.";
        let help = help!(
            "Take away their access to the backend, and review the state as SECURITY.md describes. \
             Then sign it with a new key: {}",
            Quorate::StateReseal
        );
        Err(Diagnostic::error("State has the old signing key", detail).help(help))
    }

    /// Fails if the recipients have changed between `init` and the first apply. A removed one could
    /// sign the state, and an added one could not.
    pub fn check_first_recipients(
        &self,
        state: &State,
        configured: &Recipients,
    ) -> Result<(), Diagnostic> {
        if !state.is_unused() {
            return Ok(());
        }
        if self.first_recipients.is_empty() || self.first_recipients == *configured {
            return Ok(());
        }
        let detail = format!(
            "{KEY_FILE} was created for other recipients than are configured now. Nothing was \
             changed."
        );
        let help = help!("Delete {KEY_FILE}, run \"{}\", and commit the new file.", Quorate::Init);
        Err(Diagnostic::error("New signing key required", detail).help(help))
    }

    /// Keeps the key for [`resume`], in case the run is interrupted before [`KeyFile::save`].
    pub fn save_pending(&self) -> Result<(), Diagnostic> {
        self.write(PENDING_KEY_FILE)
    }

    /// Writes the file with a new key, and asks the user to commit it.
    pub fn save(&self, context: &mut Context) -> Result<(), Stop> {
        self.write(KEY_FILE)?;
        // There may be no pending key, and one that is left behind is harmless.
        let _ = fs::remove_file(PENDING_KEY_FILE);
        let line = format!("Wrote a new signing key to {KEY_FILE}. Commit it.");
        // A line of text would break the JSON.
        if context.ui.stream.is_some() {
            context.diagnostics.push(Diagnostic::warning("New signing key", line));
            return Ok(());
        }
        Ok(context.ui.line(format_args!("{line}\n"))?)
    }

    /// Replaces the file at `path`.
    pub fn write(&self, path: &str) -> Result<(), Diagnostic> {
        let text = serde_json::to_string_pretty(self).map_err(unusable)? + "\n";
        atomic_file::write(path.as_ref(), text.as_bytes(), 0o644).map_err(unusable)
    }

    /// Returns `None` if the file does not exist.
    fn read_from(path: &str) -> Result<Option<KeyFile>, Diagnostic> {
        match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            bytes => {
                let bytes = bytes.map_err(unusable)?;
                let text = quorate_engine::text::decode(&bytes).map_err(unusable)?;
                serde_json::from_str(&text).map(Some).map_err(unusable)
            }
        }
    }
}

fn unusable(reason: impl std::fmt::Display) -> Diagnostic {
    Diagnostic::error("Cannot use the signing key", format!("{KEY_FILE} cannot be used: {reason}."))
        .help("Check the file's permissions, or restore it from version control.")
}

/// Returns the key file of a remote state, or `None` for a local state.
fn pinned(backend: &dyn Backend) -> Result<Option<KeyFile>, Diagnostic> {
    if !backend.is_remote() {
        return Ok(None);
    }
    KeyFile::required(&backend.location()).map(Some)
}

/// Returns the key for reading a state.
pub fn verifier(backend: &dyn Backend) -> Result<Signing, Diagnostic> {
    Ok(pinned(backend)?.map_or(Signing::Off, |file| file.verifier()))
}

/// Returns the key for reading the copies of a state. Without a key file, no copy is verified.
pub fn verifier_of_copies() -> Result<Signing, Diagnostic> {
    Ok(KeyFile::read()?.map_or(Signing::Off, |file| file.verifier()))
}

/// Creates the key of a remote state, unless this directory has one for it. An existing state gets
/// a key only if it is overwritten by force.
///
/// # Errors
/// Fails if the backend cannot be read, because it is then unknown whether the state needs a key.
/// Also fails if the user is not a recipient.
pub fn create(
    context: &mut Context,
    backend: &dyn Backend,
    overwrite: Overwrite,
) -> Result<(), Stop> {
    if !backend.is_remote() {
        return Ok(());
    }
    let is_needed = match KeyFile::read()? {
        // It may not be encrypted for the recipients that were added along with the backend.
        Some(file) => file.for_local_state && backend.read()?.is_none(),
        None => overwrite == Overwrite::Forced || backend.read()?.is_none(),
    };
    if !is_needed {
        return Ok(());
    }
    let settings = context.settings_of_dir();
    let identity = LocalIdentity::shared(context, &settings)?;
    if !identity.is_recipient()? {
        return Err(created_by_outsider().into());
    }
    let (key, _) = SealedKey::generate(&*identity, |seed| identity.seal(seed))?;
    KeyFile { first_recipients: settings.recipients(), ..KeyFile::from(key) }.save(context)
}

/// Refuses to create a key for others. Its creator could keep it, and no plan could remove them.
pub fn created_by_outsider() -> Diagnostic {
    let detail = "Your identity is not one of the recipients in the \"seal\" block, so the new \
                  signing key must not be created on your machine. The state was not changed.";
    let help =
        "Ask one of those recipients to run this command, or add your recipient to the block.";
    Diagnostic::error("Not a recipient", detail).help(help)
}

/// Returns the key for reading a state that is about to get a new key. First pins the key of an
/// interrupted `state reseal`, if that run has signed the state with it.
pub fn resume(context: &mut Context, backend: &dyn Backend) -> Result<Signing, Stop> {
    if backend.is_remote()
        && let Ok(Some(file)) = KeyFile::read_from(PENDING_KEY_FILE)
        && let Ok(state) = peek(backend, &file.current.verifier())
        // A missing state reads as an empty one, with any key.
        && !state.lineage.is_empty()
    {
        file.save(context)?;
    }
    Ok(verifier(backend)?)
}

/// Returns the key for writing a state. `identity` defaults to that of the working directory.
///
/// Of two keys, one is enough here: which one the state has is only certain under its lock. See
/// [`check_can_sign`].
pub fn signer(
    context: &mut Context,
    backend: &dyn Backend,
    identity: Option<Arc<LocalIdentity>>,
) -> Result<Signing, Stop> {
    let Some(KeyFile { current, next, .. }) = pinned(backend)? else { return Ok(Signing::Off) };
    let settings = context.settings_of_dir();
    let identity = identity.map_or_else(|| LocalIdentity::shared(context, &settings), Ok)?;
    let open = |key: &SealedKey| {
        let unseal = |sealed: &str| identity.unseal(sealed);
        // Most users can decrypt the file, and need no additional request to the backend.
        let opened =
            key.open(None, unseal).or_else(|_| key.open(copy_in(backend).as_deref(), unseal));
        opened.map(|(signing, _)| signing)
    };
    let Some(next) = next else { return Ok(open(&current)?) };
    match (open(&current), open(&next.key)) {
        (Err(error), Err(_)) => Err(error.into()),
        (old, new) => Ok(Signing::either(
            old.unwrap_or_else(|_| current.verifier()),
            new.unwrap_or_else(|_| next.key.verifier()),
        )),
    }
}

/// Returns the state's copy of its key. The command reports any problem with the state later.
fn copy_in(backend: &dyn Backend) -> Option<String> {
    let snapshot = backend.read().ok()??;
    parse(&snapshot.text, "").ok()?.sealed_signing_key
}

/// Fails if the user has decrypted only the key that the state does not have.
pub fn check_can_sign(locked: &LockedState) -> Result<(), Diagnostic> {
    if locked.can_sign() {
        return Ok(());
    }
    let detail = format!(
        "{KEY_FILE} has two keys, and the one that signs the state was not encrypted for your \
         identity. Nothing was changed."
    );
    let help = "If you are a new recipient, wait until that change has been applied.";
    Err(Diagnostic::error("Cannot decrypt secret", detail).help(help))
}

/// Returns true unless a verified state is signed with the older of two keys.
fn has_switched(backend: &dyn Backend, next: &NextKey) -> Result<bool, StoreError> {
    match stored_text(backend, &next.key.verifier()) {
        Ok(_) => Ok(true),
        Err(StoreError::Unverified { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Warns while the key file has two keys, because a removed recipient can sign with the older one.
pub fn old_key_warning(backend: &dyn Backend) -> Result<Option<Diagnostic>, Stop> {
    Ok(KeyFile::of_backend(backend)?.and_then(|file| file.second_key_warning()))
}

/// Returns the warning about a key file that has two keys.
pub fn old_key_is_accepted(has_switched: bool) -> Diagnostic {
    let (progress, help) = if has_switched {
        (
            "The state has switched to the new key.",
            help!(
                "To drop the old key, run \"{}\", and commit the file.",
                Quorate::StateReseal.with("-prepare")
            ),
        )
    } else {
        (
            "The state is signed with the old key.",
            help!(
                "Apply the removal of the recipient. If it was applied before, someone has \
                 replaced the state since: see SECURITY.md. If it was reverted, run \"{}\", and \
                 commit the file.",
                Quorate::StateReseal.with("-prepare")
            ),
        )
    };
    let detail = format!(
        "{KEY_FILE} has two keys, so a removed recipient who can write to the backend can still \
         forge the state. {progress}"
    );
    Diagnostic::warning("Old signing key is still accepted", detail).help(help)
}
