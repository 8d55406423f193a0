//! Signs and verifies serialized states with Ed25519.
//!
//! The signature is the first member of the JSON object. It covers the rest of the text and the
//! state's location, so that a state is not valid in place of another one that has the same key.
//!
//! States share a key after a directory is copied, or with `-backend-config`. The cost is that
//! moving a state outside `init -migrate-state` needs a forced push.

use std::sync::Arc;

use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};
use base64::prelude::{BASE64_STANDARD as BASE64, Engine as _};

use super::StoreError;

/// The text before the signature.
const PREFIX: &str = "{\n  \"signature\": \"";
/// The length of a signature in Base64.
const LENGTH: usize = 88;

/// How a run authenticates a state.
#[derive(Clone, Debug)]
pub enum Signing {
    /// The state is trusted like the configuration, and signatures are ignored.
    Off,
    /// The state must be signed for this public key, in Base64. It cannot be written.
    Verify(String),
    /// The state is verified and signed with this key.
    Sign(Arc<Ed25519KeyPair>),
    /// The key is being replaced. A stored state may have either key, and keeps the one that it
    /// has. Any other state gets the new one.
    Either {
        /// The key that is being replaced.
        old: Box<Signing>,
        /// Its successor.
        new: Box<Signing>,
    },
}

impl Signing {
    /// Returns the key that has this seed, or `None` if the seed is shorter than 32 bytes.
    pub fn from_seed(seed: &[u8]) -> Option<Signing> {
        Some(Signing::Sign(Arc::new(Ed25519KeyPair::from_seed_unchecked(seed).ok()?)))
    }

    /// Returns [`Signing::Either`].
    pub fn either(old: Signing, new: Signing) -> Signing {
        Signing::Either { old: Box::new(old), new: Box::new(new) }
    }

    /// Returns true if a state can be written.
    pub(super) fn can_sign(&self) -> bool {
        match self {
            Signing::Off | Signing::Sign(_) => true,
            Signing::Verify(_) => false,
            Signing::Either { new, .. } => new.can_sign(),
        }
    }

    /// Returns the public key in Base64. Of two keys, that is the new one.
    pub fn public_key(&self) -> Option<String> {
        match self {
            Signing::Off => None,
            Signing::Verify(public) => Some(public.clone()),
            Signing::Sign(pair) => Some(BASE64.encode(pair.public_key())),
            Signing::Either { new, .. } => new.public_key(),
        }
    }

    /// Adds the signature to a rendered state, or to another JSON object.
    ///
    /// # Errors
    /// Fails without the private key.
    pub fn sign(&self, text: Vec<u8>, place: &str) -> Result<Vec<u8>, StoreError> {
        match (self, text.strip_prefix(b"{")) {
            (Signing::Off, _) => Ok(text),
            (Signing::Either { new, .. }, _) => new.sign(text, place),
            (Signing::Sign(pair), Some(body)) => {
                let signature = BASE64.encode(pair.sign(&message(place, body)));
                Ok([format!("{PREFIX}{signature}\",").as_bytes(), body].concat())
            }
            _ => Err(StoreError::Refused { place: place.into(), reason: "cannot sign it".into() }),
        }
    }

    /// Checks the signature of a stored state, and returns the key that made it.
    ///
    /// # Errors
    /// Fails if the text is not signed with one of the keys, for this `place`.
    pub fn verify(&self, text: &[u8], place: &str) -> Result<&Signing, StoreError> {
        if let Signing::Either { old, new } = self {
            return new.verify(text, place).or_else(|_| old.verify(text, place));
        }
        let is_valid = |public: &str, signed: &[u8]| {
            let (signature, rest) = signed.split_at_checked(LENGTH)?;
            let public = UnparsedPublicKey::new(&ED25519, BASE64.decode(public).ok()?);
            let message = message(place, rest.strip_prefix(b"\",")?);
            public.verify(&message, &BASE64.decode(signature).ok()?).ok()
        };
        let reason = match (self.public_key(), text.strip_prefix(PREFIX.as_bytes())) {
            (Some(_), None) => "is not signed",
            (Some(public), Some(signed)) if is_valid(&public, signed).is_none() => {
                "was modified, or was signed with another key or for another location"
            }
            _ => return Ok(self),
        };
        Err(StoreError::Unverified { place: place.to_owned(), reason })
    }
}

fn message(place: &str, body: &[u8]) -> Vec<u8> {
    [format!("quorate state {place:?}").as_bytes(), body].concat()
}

#[cfg(test)]
mod tests {
    use super::super::{State, parse, render};
    use super::*;

    fn key(seed: u8) -> Signing {
        Signing::from_seed(&[seed; 32]).unwrap()
    }

    fn signed() -> Vec<u8> {
        key(1).sign(render(&State::default()).unwrap(), "prod").unwrap()
    }

    #[test]
    fn signed_state_is_verified_with_the_public_key_and_still_parses() {
        let verifier = Signing::Verify(key(1).public_key().unwrap());
        verifier.verify(&signed(), "prod").unwrap();
        assert_eq!(parse(&signed(), "prod").unwrap(), State::default());
        assert!(verifier.sign(render(&State::default()).unwrap(), "prod").is_err());
    }

    #[test]
    fn every_changed_or_missing_byte_is_detected() {
        let key = key(1);
        let text = signed();
        for offset in 0..text.len() {
            let mut changed = text.clone();
            changed[offset] ^= 1;
            assert!(key.verify(&changed, "prod").is_err(), "{offset}");
            assert!(key.verify(&text[..offset], "prod").is_err(), "{offset}");
        }
        assert!(key.verify(&[&text[..], b" "].concat(), "prod").is_err());
    }

    #[test]
    fn either_key_is_accepted_and_identified() {
        for keys in [Signing::either(key(1), key(2)), Signing::either(key(2), key(1))] {
            assert_eq!(keys.verify(&signed(), "prod").unwrap().public_key(), key(1).public_key());
        }
        assert!(Signing::either(key(2), key(3)).verify(&signed(), "prod").is_err());
    }

    #[test]
    fn signature_is_valid_for_one_key_and_one_location() {
        assert!(key(1).verify(&signed(), "staging").is_err());
        assert!(key(2).verify(&signed(), "prod").is_err());
        Signing::Off.verify(&signed(), "staging").unwrap();
    }
}
