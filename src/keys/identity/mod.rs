//! Encrypts (seals) and decrypts (unseals) the secrets in the state for the current user.
//!
//! The identity is loaded on first use, so `plan` works without it.

mod keyring;
mod location;

use std::fmt::Display;
use std::fs;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::{SystemTime, UNIX_EPOCH};

use quorate_engine::config::{Settings, UnsealMethods};
use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::Secrets;
use quorate_engine::provider::Env;
use quorate_engine::state::Recipients;
use quorate_engine::text;
use quorate_providers::seal::{SealError, Sealer, UnsealError, Unsealer, generate_identity};
use zeroize::Zeroizing;

use crate::files::atomic_file;
use crate::process::context::{Context, Stop};
use crate::process::environment::Environment;

pub use keyring::Keyring;
pub use location::Location;

/// The environment variable that holds an identity or the path of an identity file.
pub const VARIABLE: &str = "QUORATE_IDENTITY";

/// Generates an identity file with mode 0600 and returns its recipient.
///
/// # Errors
/// Fails if the file exists. An identity is never overwritten.
pub fn generate(path: &Path) -> std::io::Result<String> {
    if let Some(dir) = path.parent() {
        fs::create_dir_all(dir)?;
    }
    let identity = generate_identity(SystemTime::now().into());
    atomic_file::create_new(path, identity.text.as_bytes())?;
    Ok(identity.recipient)
}

/// Returns the current Unix time in seconds.
pub fn now() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
}

/// Returns the decryption settings of the `seal` block.
pub fn opening(settings: &Settings) -> UnsealMethods {
    settings.seal.as_ref().map(|seal| seal.unseal.clone()).unwrap_or_default()
}

/// Returns true if no `seal` setting overrides the user's default identity.
pub fn uses_default(settings: &Settings) -> bool {
    let has_recipients = settings.seal.as_ref().is_some_and(|seal| !seal.recipients.is_empty());
    !has_recipients && opening(settings) == UnsealMethods::default()
}

/// Reads an identity file. Returns `None` if it does not exist.
fn read_secret(path: &Path) -> Result<Option<Zeroizing<String>>, Box<Diagnostic>> {
    let failed = |reason: &dyn Display| {
        format!("Reading {} failed: {reason}.", Location::File(path.to_owned()).describe())
    };
    let bytes = match fs::read(path) {
        Ok(bytes) => Zeroizing::new(bytes),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => {
            return Err(Box::new(Diagnostic::external("Cannot read the identity", failed(&error))));
        }
    };
    // Without `--armor`, what age writes is not text.
    if bytes.starts_with(b"age-encryption.org/") {
        let error = Diagnostic::error("Invalid identity", failed(&"age has encrypted the file"));
        let help = format!("Decrypt it for this shell: export {VARIABLE}=\"$(age -d FILE)\"");
        return Err(Box::new(error.help(help)));
    }
    match text::decode(&bytes) {
        Ok(text) => Ok(Some(Zeroizing::new(text.into_owned()))),
        Err(malformed) => {
            let error = Diagnostic::error("Invalid identity", failed(&malformed));
            Err(Box::new(error.help("Save the file as UTF-8.")))
        }
    }
}

/// Returns the recipients in the `seal` block, or fails if one is invalid.
fn recipients(settings: &Settings) -> Result<Vec<String>, Box<Diagnostic>> {
    let checked = settings.seal.iter().flat_map(|seal| &seal.recipients).map(|(text, span)| {
        let checked = Sealer::for_recipients([text]).map(|_| text.clone());
        checked.map_err(|error| Box::new(invalid_recipient(error).at(*span)))
    });
    checked.collect()
}

fn invalid_recipient(error: SealError) -> Diagnostic {
    Diagnostic::error("Invalid recipient", format!("In the \"seal\" block: {error}."))
}

fn encrypt_failed(error: SealError) -> Box<Diagnostic> {
    Box::new(Diagnostic::bug("Cannot encrypt secret", format!("Encryption failed: {error}.")))
}

/// The current user's identity, and the system clock.
pub struct LocalIdentity {
    environment: Environment,
    /// Where the decryption key is.
    pub location: Location,
    recipients: Vec<String>,
    sealer: OnceLock<Result<Sealer, Box<Diagnostic>>>,
    identity: OnceLock<Result<Unsealer, Box<Diagnostic>>>,
}

impl LocalIdentity {
    /// Uses only the environment, without a configuration.
    pub fn from_environment(environment: &Environment) -> LocalIdentity {
        LocalIdentity::opening(environment, &UnsealMethods::default())
    }

    /// Uses the environment and the configuration's `seal` block.
    ///
    /// # Errors
    /// Fails if a recipient is not valid.
    pub fn of(
        environment: &Environment,
        settings: &Settings,
    ) -> Result<LocalIdentity, Box<Diagnostic>> {
        crate::trust::check_seal(environment, &opening(settings))?;
        let recipients = recipients(settings)?;
        Ok(LocalIdentity { recipients, ..LocalIdentity::opening(environment, &opening(settings)) })
    }

    /// Like [`LocalIdentity::of`], for a command that shares the identity with its tasks.
    pub fn shared(context: &Context, settings: &Settings) -> Result<Arc<LocalIdentity>, Stop> {
        Ok(Arc::new(LocalIdentity::of(&context.environment, settings)?))
    }

    /// Uses the environment and these decryption settings. Encrypts only for the user's identity.
    pub fn opening(environment: &Environment, opening: &UnsealMethods) -> LocalIdentity {
        LocalIdentity {
            environment: environment.clone(),
            location: Location::of(environment, opening),
            recipients: Vec::new(),
            sealer: OnceLock::new(),
            identity: OnceLock::new(),
        }
    }

    /// Returns the same identity with other recipients.
    pub fn sealing_for(&self, recipients: &Recipients) -> LocalIdentity {
        LocalIdentity {
            environment: self.environment.clone(),
            location: self.location.clone(),
            recipients: recipients.iter().cloned().collect(),
            sealer: OnceLock::new(),
            identity: OnceLock::new(),
        }
    }

    /// Checks a run's secrets up front, so that a missing identity cannot stop it partway through.
    ///
    /// # Errors
    /// Fails if decryption or encryption is not possible.
    pub fn try_secrets(&self, secrets: &Secrets) -> Result<(), Box<Diagnostic>> {
        for sealed in &secrets.opened {
            self.unseal(sealed)?;
        }
        if secrets.seals {
            self.sealer()?;
        }
        if secrets.opens_own {
            self.identity()?;
        }
        Ok(())
    }

    /// Returns the sealer for the state's recipients and the user's identity.
    ///
    /// # Errors
    /// Fails if there is neither, or if one is invalid.
    pub fn sealer(&self) -> Result<&Sealer, Box<Diagnostic>> {
        let made = || self.sealer_for(&self.recipients);
        self.sealer.get_or_init(made).as_ref().map_err(Clone::clone)
    }

    /// Returns a sealer for `recipients` plus the user's identity, so that the user keeps access.
    /// The identity is optional if there are recipients, because planning decrypts nothing.
    fn sealer_for(&self, recipients: &[String]) -> Result<Sealer, Box<Diagnostic>> {
        let user_recipients = match self.location.find()? {
            None if !recipients.is_empty() => Vec::new(),
            _ => self.identity()?.recipients(),
        };
        Sealer::for_recipients(user_recipients.iter().chain(recipients))
            .map_err(|error| invalid_recipient(error).into())
    }

    /// Returns the identity that decrypts the `.db.gz.age` files.
    ///
    /// # Errors
    /// Fails if the identity is missing or invalid.
    pub fn for_snapshots(&self) -> Result<&Unsealer, Box<Diagnostic>> {
        if self.location.find()?.is_some() {
            return self.identity();
        }
        let place = self.location.describe();
        let detail = format!("The snapshot is encrypted, and there is no age identity in {place}.");
        let help = format!("Set {VARIABLE} to the identity of one of its recipients.");
        Err(Box::new(Diagnostic::error("Identity not found", detail).help(help)))
    }

    /// Returns true if the `seal` block lists the user, or nobody.
    ///
    /// # Errors
    /// Fails if the identity is missing or invalid.
    pub fn is_recipient(&self) -> Result<bool, Box<Diagnostic>> {
        let own = self.identity()?.recipients();
        Ok(self.recipients.is_empty() || own.iter().any(|key| self.recipients.contains(key)))
    }

    /// Returns the public keys of the identity. There are none if it is missing or invalid.
    pub fn own_public_keys(&self) -> Recipients {
        self.identity().map(Unsealer::recipients).unwrap_or_default().into_iter().collect()
    }

    fn identity(&self) -> Result<&Unsealer, Box<Diagnostic>> {
        let found = || self.location.unsealer();
        self.identity.get_or_init(found).as_ref().map_err(Clone::clone)
    }

    fn decrypt_failed(&self, error: UnsealError) -> Box<Diagnostic> {
        let detail = match error {
            UnsealError::WrongIdentity => format!(
                "A secret was not encrypted for your identity (loaded from {}).",
                self.location.describe()
            ),
            error => format!("Decryption failed: {error}."),
        };
        let help = format!("Set {VARIABLE} to an identity that the secret was encrypted for.");
        Box::new(Diagnostic::error("Cannot decrypt secret", detail).help(help))
    }
}

impl Env for LocalIdentity {
    fn now(&self) -> i64 {
        now()
    }

    fn seal(&self, secret: &[u8]) -> Result<String, Box<Diagnostic>> {
        self.sealer()?.seal(secret).map_err(encrypt_failed)
    }

    fn check_upload(&self, path: &str) -> Result<(), Diagnostic> {
        crate::trust::check_path(&self.environment, path, Path::new(path))
    }

    fn unseal(&self, sealed: &str) -> Result<Zeroizing<Vec<u8>>, Box<Diagnostic>> {
        self.identity()?.unseal(sealed).map_err(|error| self.decrypt_failed(error))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    impl LocalIdentity {
        /// Uses the identity at `location`, and also encrypts for `recipients`.
        pub fn new(location: Location, recipients: Vec<String>) -> LocalIdentity {
            LocalIdentity {
                location,
                recipients,
                ..LocalIdentity::from_environment(&Environment::default())
            }
        }
    }

    #[test]
    fn generated_identity_is_private_and_round_trips() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("quorate/identity.txt");
        let recipient = generate(&path).unwrap();
        assert!(recipient.starts_with("age1"));
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        let again = generate(&path).unwrap_err();
        assert_eq!(again.kind(), std::io::ErrorKind::AlreadyExists);
        let identity = LocalIdentity::new(Location::File(path), vec![]);
        let sealed = identity.seal(b"secret").unwrap();
        assert_eq!(&**identity.unseal(&sealed).unwrap(), b"secret");
    }

    #[test]
    fn missing_identity_suggests_init() {
        let identity =
            LocalIdentity::new(Location::File("/nonexistent/identity.txt".into()), vec![]);
        let refused = identity.seal(b"x").unwrap_err();
        assert_eq!(refused.summary, "Identity not found");
        assert!(refused.help.unwrap().plain().contains("quorate init"));
    }

    #[test]
    fn encryption_needs_only_recipients_and_only_they_can_decrypt() {
        let dir = tempfile::tempdir().unwrap();
        let one = dir.path().join("one");
        let two = dir.path().join("two");
        let recipient = generate(&one).unwrap();
        generate(&two).unwrap();
        let absent = Location::File(dir.path().join("absent"));
        let sealed = LocalIdentity::new(absent, vec![recipient]).seal(b"secret").unwrap();
        let opened = LocalIdentity::new(Location::File(one), vec![]).unseal(&sealed).unwrap();
        assert_eq!(&**opened, b"secret");
        let refused = LocalIdentity::new(Location::File(two), vec![]).unseal(&sealed).unwrap_err();
        assert_eq!(refused.summary, "Cannot decrypt secret");
        assert!(refused.help.unwrap().plain().contains(VARIABLE));
    }

    #[test]
    fn environment_overrides_the_identity_in_the_seal_block() {
        let identity = Some("ops.txt".to_owned());
        let opening = UnsealMethods { identity };
        let location = |pairs: &[(&str, &str)]| {
            let pairs = pairs.iter().map(|(name, value)| ((*name).into(), (*value).into()));
            Location::of(&pairs.collect(), &opening)
        };
        let home = ("HOME", "/h");
        assert!(matches!(location(&[home]), Location::File(path) if path == Path::new("ops.txt")));
        let given = location(&[home, (VARIABLE, "/x/id.txt")]);
        assert!(matches!(given, Location::File(path) if path == Path::new("/x/id.txt")));
    }

    #[test]
    fn identity_variable_accepts_a_path_or_a_key() {
        let of = |value: &str| {
            let pairs = [(VARIABLE.into(), value.into()), ("HOME".into(), "/h".into())];
            Location::of(&pairs.into_iter().collect(), &UnsealMethods::default())
        };
        assert!(matches!(of("/x/id.txt"), Location::File(path) if path == Path::new("/x/id.txt")));
        let made = generate_identity(SystemTime::now().into()).text;
        for text in ["AGE-SECRET-KEY-1X", &made, &made.replace('\n', " ")] {
            assert!(matches!(of(text), Location::Text(_)), "{text}");
            assert_eq!(of(text).describe(), VARIABLE);
        }
        assert!(matches!(of(""), Location::File(path) if path.starts_with("/h/.config/quorate")));
    }
}
