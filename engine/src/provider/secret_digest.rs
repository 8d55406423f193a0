//! The digest with which a secret is recognized without decrypting it.

use std::num::NonZeroU32;

use aws_lc_rs::pbkdf2;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

/// The PBKDF2-HMAC-SHA-256 iteration count. It slows down brute-forcing of short passwords. A plan
/// computes one digest per secret.
const ROUNDS: NonZeroU32 = NonZeroU32::new(50_000).expect("the count is not zero");

/// A slow, salted digest of the JSON of a secret. A plain hash of a short password could be
/// brute-forced.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SecretDigest {
    salt: String,
    digest: String,
}

impl SecretDigest {
    pub(crate) fn of(json: &[u8], salt: &[u8]) -> SecretDigest {
        let mut digest = [0; 32];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ROUNDS, salt, json, &mut digest);
        SecretDigest { salt: STANDARD.encode(salt), digest: STANDARD.encode(digest) }
    }

    pub(crate) fn matches(&self, json: &[u8]) -> bool {
        let salt = STANDARD.decode(&self.salt).unwrap_or_default();
        SecretDigest::of(json, &salt).digest == self.digest
    }
}
