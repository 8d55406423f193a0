//! Seals secrets for the state by encrypting them with age (<https://age-encryption.org/v1>).
//!
//! The format is interoperable with the `age` CLI. This module reads no files and no environment
//! variables; the caller does.

use std::fmt;
use std::io::{self, Read as _, Write as _};
use std::iter;

use age::armor::{ArmoredReader, ArmoredWriter, Format};
use age::secrecy::{ExposeSecret as _, SecretString};
use age::stream::StreamReader;
use age::{Decryptor, EncryptError, Encryptor, scrypt, x25519};
use thiserror::Error;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use zeroize::Zeroizing;

/// The scrypt work factor for sealing: 2^18, about a second and 256 MiB, as in Go's `age`.
const WORK_FACTOR: u8 = 18;
/// The maximum scrypt work factor for unsealing: 2^22, as in Go's `age`.
const MAX_WORK_FACTOR: u8 = 22;

/// Encrypts secrets to recipients or with a passphrase.
pub struct Sealer(Vec<Recipient>);

type Recipient = Box<dyn age::Recipient + Send + Sync>;

/// Decrypts sealed secrets with identities or a passphrase.
pub struct Unsealer(OpenWith);

enum OpenWith {
    Identities(Vec<x25519::Identity>),
    Passphrase(SecretString),
}

/// A new identity.
pub struct NewIdentity {
    /// The identity file, in `age-keygen`'s format. Zeroized on drop.
    pub text: Zeroizing<String>,
    /// The public key, `age1…`.
    pub recipient: String,
}

/// An error in creating a sealer or in sealing. No variant contains a secret.
#[derive(Debug, Error)]
pub enum SealError {
    /// There is no recipient to seal for.
    #[error("there is no recipient to seal for")]
    NoRecipient,
    /// The text is not a recipient.
    #[error("{0:?} is not an age recipient: expected age1…, as printed by \"age-keygen\"")]
    BadRecipient(String),
    /// An identity was given as a recipient. The error does not echo it.
    #[error("a secret key (AGE-SECRET-KEY-…) was given as a recipient; use its public key (age1…)")]
    IdentityAsRecipient,
    /// The passphrase is empty.
    #[error("the passphrase is empty")]
    EmptyPassphrase,
    /// The library could not encrypt.
    #[error("sealing failed")]
    Encrypt(#[from] EncryptError),
    /// Writing to memory failed.
    #[error("sealing failed")]
    Write(#[from] io::Error),
}

/// An error in creating an unsealer or in unsealing. No variant contains a secret.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
pub enum UnsealError {
    /// The text contains no identity.
    #[error("there is no identity to decrypt the secret with: expected a line AGE-SECRET-KEY-1…")]
    NoIdentity,
    /// A line is neither a comment nor an identity.
    #[error("line {line} of the identities is not an X25519 identity (AGE-SECRET-KEY-1…)")]
    BadIdentity {
        /// The line number, starting at 1.
        line: usize,
    },
    /// The identities are themselves protected by a passphrase.
    #[error("the identities are encrypted; decrypt them first with \"age --decrypt\"")]
    EncryptedIdentity,
    /// The passphrase is empty.
    #[error("the passphrase is empty")]
    EmptyPassphrase,
    /// None of the identities is a recipient of the secret.
    #[error("none of the available identities can decrypt the secret")]
    WrongIdentity,
    /// The passphrase does not decrypt the secret.
    #[error("the passphrase is wrong")]
    WrongPassphrase,
    /// The secret requires a passphrase, but identities were given.
    #[error("the secret was sealed with a passphrase, not for an identity")]
    PassphraseNeeded,
    /// The secret requires an identity, but a passphrase was given.
    #[error("the secret was sealed for an identity, not with a passphrase")]
    IdentityNeeded,
    /// The scrypt work factor exceeds the maximum.
    #[error("the secret's scrypt work factor (2^{0}) exceeds the maximum (2^{MAX_WORK_FACTOR})")]
    TooMuchWork(u8),
    /// The sealed text is truncated, modified, or not in age format.
    #[error("the sealed text is damaged, or is not armored age text")]
    Corrupt,
}

impl Sealer {
    /// Creates a sealer for `age1…` recipients, each of which can decrypt the secrets.
    ///
    /// # Errors
    /// Fails if there are no recipients or one is invalid.
    pub fn for_recipients<S: AsRef<str>>(
        recipients: impl IntoIterator<Item = S>,
    ) -> Result<Self, SealError> {
        let recipients = recipients.into_iter().map(|text| parse_recipient(text.as_ref().trim()));
        let recipients = recipients.collect::<Result<Vec<_>, _>>()?;
        if recipients.is_empty() {
            return Err(SealError::NoRecipient);
        }
        Ok(Self(recipients))
    }

    /// Creates a sealer for a passphrase. Sealing or unsealing a secret takes about a second.
    ///
    /// # Errors
    /// Fails if the passphrase is empty.
    pub fn with_passphrase(passphrase: &str) -> Result<Self, SealError> {
        if passphrase.is_empty() {
            return Err(SealError::EmptyPassphrase);
        }
        Ok(Self::with_work(passphrase, WORK_FACTOR))
    }

    fn with_work(passphrase: &str, factor: u8) -> Self {
        let mut recipient = scrypt::Recipient::new(SecretString::from(passphrase.to_owned()));
        recipient.set_work_factor(factor);
        Self(vec![Box::new(recipient)])
    }

    /// Seals a secret. The result is ASCII-armored and differs on every call.
    ///
    /// # Errors
    /// Fails if the age library fails.
    pub fn seal(&self, secret: &[u8]) -> Result<String, SealError> {
        let recipients = self.0.iter().map(|one| &**one as &dyn age::Recipient);
        let armored = ArmoredWriter::wrap_output(Vec::new(), Format::AsciiArmor)?;
        let mut writer = Encryptor::with_recipients(recipients)?.wrap_output(armored)?;
        writer.write_all(secret)?;
        let text = writer.finish()?.finish()?;
        Ok(String::from_utf8(text).map_err(io::Error::other)?)
    }
}

fn parse_recipient(text: &str) -> Result<Recipient, SealError> {
    if text.to_ascii_uppercase().starts_with("AGE-SECRET-KEY-") {
        return Err(SealError::IdentityAsRecipient);
    }
    match text.parse::<x25519::Recipient>() {
        Ok(recipient) => Ok(Box::new(recipient)),
        Err(_) => Err(SealError::BadRecipient(text.to_owned())),
    }
}

impl Unsealer {
    /// Creates an unsealer from the contents of an identity file or environment variable.
    ///
    /// Blank lines and lines that begin with `#` are skipped.
    ///
    /// # Errors
    /// Fails if there is no identity, or if a line is not an identity.
    pub fn with_identities(text: &str) -> Result<Self, UnsealError> {
        if is_sealed(text) {
            return Err(UnsealError::EncryptedIdentity);
        }
        let lines = text.lines().map(str::trim).zip(1..);
        let lines = lines.filter(|(line, _)| !line.is_empty() && !line.starts_with('#'));
        let identities = lines
            .map(|(text, line)| text.parse().map_err(|_| UnsealError::BadIdentity { line }))
            .collect::<Result<Vec<x25519::Identity>, _>>()?;
        if identities.is_empty() {
            return Err(UnsealError::NoIdentity);
        }
        Ok(Self(OpenWith::Identities(identities)))
    }

    /// Creates an unsealer from a passphrase.
    ///
    /// # Errors
    /// Fails if the passphrase is empty.
    pub fn with_passphrase(passphrase: &str) -> Result<Self, UnsealError> {
        if passphrase.is_empty() {
            return Err(UnsealError::EmptyPassphrase);
        }
        Ok(Self(OpenWith::Passphrase(SecretString::from(passphrase.to_owned()))))
    }

    /// Returns the public keys (`age1…`) of the identities; empty for a passphrase.
    pub fn recipients(&self) -> Vec<String> {
        match &self.0 {
            OpenWith::Identities(all) => {
                all.iter().map(|one| one.to_public().to_string()).collect()
            }
            OpenWith::Passphrase(_) => Vec::new(),
        }
    }

    /// Decrypts a sealed text. The secret is zeroized on drop.
    ///
    /// # Errors
    /// Distinguishes a missing identity or passphrase, a wrong one, and corrupt input.
    pub fn unseal(&self, sealed: &str) -> Result<Zeroizing<Vec<u8>>, UnsealError> {
        let mut reader = self.open(decryptor(sealed)?)?;
        // The armored text is longer than the secret, so no reallocation leaves a copy behind.
        let mut secret = Zeroizing::new(Vec::with_capacity(sealed.len()));
        reader.read_to_end(&mut secret).map_err(|_| UnsealError::Corrupt)?;
        Ok(secret)
    }

    /// Decrypts a stream in age's binary format. Reading fails where it is truncated or modified.
    pub(crate) fn decrypt<R: io::BufRead>(&self, input: R) -> Result<impl io::Read, UnsealError> {
        self.open(Decryptor::new_buffered(input).map_err(|_| UnsealError::Corrupt)?)
    }

    fn open<R: io::Read>(&self, sealed: Decryptor<R>) -> Result<StreamReader<R>, UnsealError> {
        match (&self.0, sealed.is_scrypt()) {
            (OpenWith::Identities(_), true) => Err(UnsealError::PassphraseNeeded),
            (OpenWith::Passphrase(_), false) => Err(UnsealError::IdentityNeeded),
            (OpenWith::Identities(identities), false) => {
                let identities = identities.iter().map(|one| one as &dyn age::Identity);
                sealed
                    .decrypt(identities)
                    .map_err(|error| unseal_error(&error, UnsealError::WrongIdentity))
            }
            (OpenWith::Passphrase(passphrase), true) => {
                let mut identity = scrypt::Identity::new(passphrase.clone());
                identity.set_max_work_factor(MAX_WORK_FACTOR);
                let identity = iter::once(&identity as &dyn age::Identity);
                sealed
                    .decrypt(identity)
                    .map_err(|error| unseal_error(&error, UnsealError::WrongPassphrase))
            }
        }
    }
}

/// The kind of credential that decrypts a sealed text.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum OpenedBy {
    /// The secret was sealed for an identity.
    Identity,
    /// The secret was sealed with a passphrase.
    Passphrase,
}

/// Returns whether a sealed text requires an identity or a passphrase.
///
/// # Errors
/// Fails if the text is not armored age.
pub fn opened_by(sealed: &str) -> Result<OpenedBy, UnsealError> {
    let has_passphrase = decryptor(sealed)?.is_scrypt();
    Ok(if has_passphrase { OpenedBy::Passphrase } else { OpenedBy::Identity })
}

/// True if a text is an encrypted age file rather than plain identities.
pub fn is_sealed(text: &str) -> bool {
    let text = text.trim_start();
    text.starts_with(ARMOR) || text.starts_with("age-encryption.org/")
}

type Armored<'a> = ArmoredReader<io::BufReader<&'a [u8]>>;

const ARMOR: &str = "-----BEGIN AGE ENCRYPTED FILE-----";

fn decryptor(sealed: &str) -> Result<Decryptor<Armored<'_>>, UnsealError> {
    let sealed = sealed.trim();
    let found = Decryptor::new_buffered(ArmoredReader::new(sealed.as_bytes()));
    found.ok().filter(|_| sealed.starts_with(ARMOR)).ok_or(UnsealError::Corrupt)
}

fn unseal_error(error: &age::DecryptError, wrong: UnsealError) -> UnsealError {
    match error {
        age::DecryptError::NoMatchingKeys | age::DecryptError::DecryptionFailed => wrong,
        age::DecryptError::ExcessiveWork { required, .. } => UnsealError::TooMuchWork(*required),
        _ => UnsealError::Corrupt,
    }
}

/// Generates an identity and its file contents, in `age-keygen`'s format.
///
/// `created` is the time in the file's first comment.
pub fn generate_identity(created: OffsetDateTime) -> NewIdentity {
    let identity = x25519::Identity::generate();
    let recipient = identity.to_public().to_string();
    let secret = identity.to_string();
    let created = created.replace_nanosecond(0).unwrap_or(created).format(&Rfc3339);
    let head = format!("# created: {}\n# public key: {recipient}\n", created.unwrap_or_default());
    // A single allocation keeps the secret in one place, which can be wiped.
    let text = Zeroizing::new([&head, secret.expose_secret(), "\n"].concat());
    NewIdentity { text, recipient }
}

/// Keeps secrets out of debug output.
macro_rules! blank_debug {
    ($($name:ident),*) => {$(
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_struct(stringify!($name)).finish_non_exhaustive()
            }
        }
    )*};
}

blank_debug!(Sealer, Unsealer, NewIdentity);

#[cfg(test)]
mod tests;
