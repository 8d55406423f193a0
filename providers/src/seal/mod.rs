//! Seals secrets for the state by encrypting them with age (<https://age-encryption.org/v1>).
//!
//! The format is interoperable with the `age` CLI. This module reads no files and no environment
//! variables; the caller does.
//!
//! Teams can thus decrypt their secrets with a standard tool. A custom format would remove about a
//! hundred crates, but lose that.

#![expect(deprecated, reason = "stored states and backups are encrypted to X25519 keys")]

use std::fmt;
use std::io::{self, Read as _, Write as _};

use age::armor::{ArmoredReader, ArmoredWriter, Format};
use age::secrecy::ExposeSecret as _;
use age::stream::{StreamReader, StreamWriter};
use age::{DecryptError, Decryptor, Encryptor, x25519};
use thiserror::Error;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use zeroize::Zeroizing;

/// Encrypts secrets to recipients.
pub struct Sealer(Vec<x25519::Recipient>);

/// Decrypts sealed secrets with identities.
pub struct Unsealer(Vec<x25519::Identity>);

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
    /// The library could not encrypt.
    #[error("sealing failed")]
    Encrypt(#[from] io::Error),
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
    /// None of the identities is a recipient of the secret.
    #[error("none of the available identities can decrypt the secret")]
    WrongIdentity,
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

    /// Seals a secret. The result is ASCII-armored and differs on every call.
    ///
    /// # Errors
    /// Fails if the age library fails.
    pub fn seal(&self, secret: &[u8]) -> Result<String, SealError> {
        let armored = ArmoredWriter::wrap_output(Vec::new(), Format::AsciiArmor)?;
        let mut writer = self.encrypt(armored)?;
        writer.write_all(secret)?;
        let text = writer.finish()?.finish()?;
        Ok(String::from_utf8(text).map_err(io::Error::other)?)
    }

    /// Encrypts a stream in age's binary format. It is complete only after the writer's `finish`.
    ///
    /// # Errors
    /// Fails if the header cannot be written.
    pub fn encrypt<W: io::Write>(&self, output: W) -> io::Result<StreamWriter<W>> {
        let recipients = self.0.iter().map(|recipient| recipient as &dyn age::Recipient);
        Encryptor::with_recipients(recipients).map_err(io::Error::other)?.wrap_output(output)
    }
}

fn parse_recipient(text: &str) -> Result<x25519::Recipient, SealError> {
    if text.to_ascii_uppercase().starts_with("AGE-SECRET-KEY-") {
        return Err(SealError::IdentityAsRecipient);
    }
    text.parse().map_err(|_| SealError::BadRecipient(text.to_owned()))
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
        Ok(Self(identities))
    }

    /// Returns the public keys (`age1…`) of the identities.
    pub fn recipients(&self) -> Vec<String> {
        self.0.iter().map(|identity| identity.to_public().to_string()).collect()
    }

    /// Decrypts a sealed text. The secret is zeroized on drop.
    ///
    /// # Errors
    /// Distinguishes a wrong identity from corrupt input.
    pub fn unseal(&self, sealed: &str) -> Result<Zeroizing<Vec<u8>>, UnsealError> {
        let mut reader = self.open(decryptor(sealed)?)?;
        // The armored text is longer than the secret, so no reallocation leaves a copy behind.
        let mut secret = Zeroizing::new(Vec::with_capacity(sealed.len()));
        reader.read_to_end(&mut secret).map_err(|_| UnsealError::Corrupt)?;
        Ok(secret)
    }

    /// Decrypts a stream in age's binary format. Reading fails where it is truncated or modified.
    pub fn decrypt<R: io::BufRead>(&self, input: R) -> Result<impl io::Read, UnsealError> {
        self.open(Decryptor::new_buffered(input).map_err(|_| UnsealError::Corrupt)?)
    }

    fn open<R: io::Read>(&self, sealed: Decryptor<R>) -> Result<StreamReader<R>, UnsealError> {
        let identities = self.0.iter().map(|identity| identity as &dyn age::Identity);
        sealed.decrypt(identities).map_err(|error| match error {
            DecryptError::NoMatchingKeys | DecryptError::DecryptionFailed => {
                UnsealError::WrongIdentity
            }
            _ => UnsealError::Corrupt,
        })
    }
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
    if !sealed.starts_with(ARMOR) {
        return Err(UnsealError::Corrupt);
    }
    Decryptor::new_buffered(ArmoredReader::new(sealed.as_bytes())).map_err(|_| UnsealError::Corrupt)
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
