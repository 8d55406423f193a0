//! The file format of a copy: a signed JSON object around the encrypted state.

use std::collections::BTreeSet;
use std::io::{self, Read as _, Write as _};
use std::sync::Arc;

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use quorate_engine::diag::Diagnostic;
use quorate_engine::digest::sha256_hex;
use quorate_engine::state::{Recipients, Signing, State, StoreError, parse, render};
use quorate_engine::value::Text;
use quorate_providers::seal::Sealer;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::name::CopyName;

const VERSION: u64 = 1;

/// What the signature covers in place of a state's location. No backend has this location, so a
/// copy cannot pass for a state, nor a state for a copy.
const PLACE: &str = "copy";

/// The limit on a decompressed state, which is about ten times that of 1,000 workers.
const MAX_STATE: u64 = 256 << 20;

const ID_DIGITS: usize = 16;

/// The members of the file, apart from the signature.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Fields {
    version: u64,
    name: CopyName,
    saved: i64,
    recipients: Recipients,
    hosts: BTreeSet<Text>,
    /// The state file, compressed with gzip and encrypted with age.
    state: String,
}

/// A copy of a state. Nothing that it says can be trusted unless [`StateCopy::is_signed_by`] holds.
#[derive(Clone, Debug)]
pub struct StateCopy {
    fields: Fields,
    text: Arc<[u8]>,
}

/// The reason why a copy does not yield a state.
#[derive(Debug)]
pub enum OpenError {
    /// The user's identity cannot decrypt it.
    Sealed,
    /// It holds no state, or another one than its name says.
    Damaged,
    /// A newer Quorate wrote the state.
    Newer(StoreError),
}

impl StateCopy {
    /// Encrypts and signs a state at the Unix time `saved`. `hosts` are the addresses of its
    /// members.
    ///
    /// # Errors
    /// Fails if a recipient is invalid, or if `signing` lacks the private key.
    pub fn seal(
        state: &State,
        name: CopyName,
        recipients: Recipients,
        hosts: BTreeSet<Text>,
        signing: &Signing,
        saved: i64,
    ) -> Result<StateCopy, Diagnostic> {
        let failed = |error: &dyn std::fmt::Display| {
            Diagnostic::error(
                "Cannot copy the state",
                format!("Creating the copy failed: {error}."),
            )
        };
        let compressed = compress(state).map_err(|error| failed(&error))?;
        let sealer = Sealer::for_recipients(&recipients).map_err(|error| failed(&error))?;
        let sealed = sealer.seal(&compressed).map_err(|error| failed(&error))?;
        let fields = Fields { version: VERSION, name, saved, recipients, hosts, state: sealed };
        let mut text = serde_json::to_vec_pretty(&fields).map_err(|error| failed(&error))?;
        text.push(b'\n');
        let text = signing.sign(text, PLACE).map_err(|error| failed(&error))?;
        Ok(StateCopy { fields, text: text.into() })
    }

    /// Returns the same copy with a re-encrypted `state`, for other recipients and another key.
    ///
    /// # Errors
    /// See [`StateCopy::seal`].
    pub fn resealed(
        &self,
        state: &State,
        recipients: Recipients,
        signing: &Signing,
    ) -> Result<StateCopy, Diagnostic> {
        let Fields { name, saved, hosts, .. } = self.fields.clone();
        let state = State { serial: name.serial, ..state.clone() };
        StateCopy::seal(&state, name, recipients, hosts, signing, saved)
    }

    /// Reads the file that has this name.
    ///
    /// # Errors
    /// Returns why the file is not that copy, as the predicate of a sentence.
    pub fn parse(name: &CopyName, text: Arc<[u8]>) -> Result<StateCopy, &'static str> {
        #[derive(Deserialize)]
        struct Head {
            version: u64,
        }
        let damaged = |_| "is damaged";
        if serde_json::from_slice::<Head>(&text).map_err(damaged)?.version != VERSION {
            return Err("has a format that only a newer Quorate reads");
        }
        let fields: Fields = serde_json::from_slice(&text).map_err(damaged)?;
        // Otherwise, an old copy under a new name would end the search for the newest one.
        if fields.name != *name {
            return Err("was renamed");
        }
        // They are printed.
        if Sealer::for_recipients(&fields.recipients).is_err() {
            return Err("has invalid recipients");
        }
        Ok(StateCopy { fields, text })
    }

    /// Returns true if the signature is valid for a key of `verifier`.
    pub fn is_signed_by(&self, verifier: &Signing) -> bool {
        verifier.public_key().is_some() && verifier.verify(&self.text, PLACE).is_ok()
    }

    /// Decrypts the state with `unseal`.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open(
        &self,
        unseal: impl Fn(&str) -> Result<Zeroizing<Vec<u8>>, Box<Diagnostic>>,
    ) -> Result<State, OpenError> {
        let compressed = unseal(&self.fields.state).map_err(|_| OpenError::Sealed)?;
        let mut text = Vec::new();
        let read = GzDecoder::new(&compressed[..]).take(MAX_STATE).read_to_end(&mut text);
        read.map_err(|_| OpenError::Damaged)?;
        let state = parse(&text, &self.name().to_string()).map_err(|error| match error {
            StoreError::Corrupt { .. } => OpenError::Damaged,
            newer => OpenError::Newer(newer),
        })?;
        if state.serial != self.name().serial {
            return Err(OpenError::Damaged);
        }
        Ok(state)
    }

    /// Returns the name of the file.
    pub fn name(&self) -> &CopyName {
        &self.fields.name
    }

    /// Returns the content of the file.
    pub fn text(&self) -> &Arc<[u8]> {
        &self.text
    }

    /// Returns a digest by which a user selects this copy. Two hosts may use one name for different
    /// content, so the name would not do.
    pub fn id(&self) -> String {
        let mut digest = sha256_hex(&self.text);
        digest.truncate(ID_DIGITS);
        digest
    }

    /// Returns the Unix time at which the copy was made.
    pub fn saved(&self) -> i64 {
        self.fields.saved
    }

    /// Returns those who can decrypt the copy.
    pub fn recipients(&self) -> &Recipients {
        &self.fields.recipients
    }

    /// Returns the addresses of the hosts for which the copy was made.
    pub fn hosts(&self) -> &BTreeSet<Text> {
        &self.fields.hosts
    }
}

fn compress(state: &State) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(&render(state)?)?;
    encoder.finish()
}
