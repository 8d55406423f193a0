//! Finds the key of a value in etcd.
//!
//! A value names its key, but an operator who replaces a secret often keeps the name. So the first
//! block is decrypted too. It has only the object's type, and nothing of its content.
//! (k8s.io/apiserver, pkg/storage/value/encrypt: `aes` and `secretbox`)

use aws_lc_rs::cipher::{
    AES_128, AES_192, AES_256, DecryptingKey, DecryptionContext, UnboundCipherKey,
};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use salsa20::XSalsa20;
use salsa20::cipher::{KeyIvInit as _, StreamCipher as _, StreamCipherSeek as _};
use serde_json::Value as Json;
use zeroize::Zeroizing;

use super::keyring::EncryptionKeyring;
use super::layout::EncryptionKey;
use crate::kube_formats::encryption::key_name_in;

type CipherBlock = [u8; 16];

/// Returns the key that has encrypted a value. It has no fingerprint unless the `keyring` has it.
pub(crate) fn key_of(value: &[u8], keyring: &EncryptionKeyring) -> EncryptionKey {
    let Some(name) = key_name_in(value) else { return EncryptionKey::identity() };
    for (key, provider) in keyring.providers() {
        if first_block(value, provider).is_some_and(|block| starts_object(&block)) {
            return key;
        }
    }
    EncryptionKey { name, fingerprint: None }
}

/// Returns true if the API server could read this provider's secret, or if it needs none.
pub(crate) fn is_valid(provider: &Json) -> bool {
    if provider.get("identity").is_some() || provider.get("kms").is_some() {
        return true;
    }
    match secret_of(provider) {
        Some(("secretbox", secret)) => secret.len() == 32,
        Some(("aescbc" | "aesgcm", secret)) => aes(&secret).is_some(),
        _ => false,
    }
}

/// Recognizes Kubernetes' protobuf, CBOR and JSON.
fn starts_object(block: &CipherBlock) -> bool {
    let is_json = block.starts_with(b"{\"") && block.is_ascii();
    block.starts_with(b"k8s\0") || block.starts_with(b"\xd9\xd9\xf7") || is_json
}

/// Returns the kind of a provider, and its secret. Like Go, this skips line breaks.
fn secret_of(provider: &Json) -> Option<(&str, Zeroizing<Vec<u8>>)> {
    let (kind, settings) = provider.as_object()?.iter().next()?;
    let encoded = Zeroizing::new(settings["keys"][0]["secret"].as_str()?.replace(['\r', '\n'], ""));
    Some((kind, BASE64_STANDARD.decode(encoded.as_bytes()).ok()?.into()))
}

fn first_block(value: &[u8], provider: &Json) -> Option<CipherBlock> {
    let (kind, secret) = secret_of(provider)?;
    let name = provider[kind]["keys"][0]["name"].as_str()?;
    let data = value.strip_prefix(format!("k8s:enc:{kind}:v1:{name}:").as_bytes())?;
    let block_at =
        |offset: usize| -> Option<CipherBlock> { data.get(offset..)?.first_chunk().copied() };
    match kind {
        // The nonce and the tag come first. The first 32 bytes of the stream are the tag's key.
        "secretbox" => {
            let mut block = block_at(24 + 16)?;
            let mut stream = XSalsa20::new_from_slices(&secret, data.get(..24)?).ok()?;
            stream.try_seek(32_u32).ok()?;
            stream.try_apply_keystream(&mut block).ok()?;
            Some(block)
        }
        "aescbc" => decrypt(&DecryptingKey::cbc(aes(&secret)?).ok()?, block_at(0)?, block_at(16)?),
        // GCM encrypts in counter mode, from its 12-byte nonce and the number 2.
        "aesgcm" => {
            let counter = [data.get(..12)?, &[0, 0, 0, 2]].concat().try_into().ok()?;
            decrypt(&DecryptingKey::ctr(aes(&secret)?).ok()?, counter, block_at(12)?)
        }
        _ => None,
    }
}

fn aes(secret: &[u8]) -> Option<UnboundCipherKey> {
    let algorithm = match secret.len() {
        16 => &AES_128,
        24 => &AES_192,
        32 => &AES_256,
        _ => return None,
    };
    UnboundCipherKey::new(algorithm, secret).ok()
}

fn decrypt(
    key: &DecryptingKey,
    initialization: CipherBlock,
    mut block: CipherBlock,
) -> Option<CipherBlock> {
    key.decrypt(&mut block, DecryptionContext::Iv128(initialization.into())).ok()?;
    Some(block)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The first 84 bytes of objects that kube-apiserver 1.34.3 has stored.
    const VALUES: [(&str, &str); 3] = [
        (
            "secretbox",
            "azhzOmVuYzpzZWNyZXRib3g6djE6a2V5MTox705ctQKeV6ivbNboiAWw\
             4x4t9K9VsMmhffALlX99pJv7n3J2RdKcbhrHUnW5OcJ3jVGEiFDK7ZYy",
        ),
        (
            "aescbc",
            "azhzOmVuYzphZXNjYmM6djE6a2V5MTo9K/v+HYR90NioojNyhT5UHsrk\
             Je2g78KAZ8JUrk68x9ueINec77KipEm6sT27PjXYZIpO1jIfCsRR/nsA",
        ),
        (
            "aesgcm",
            "azhzOmVuYzphZXNnY206djE6a2V5MToih4PBirJJUotjA0I/gDCG8Bie\
             BboxKRq+c/EqlPLH39MhY1jSRZPoqSKN84iKCuwSFaxk26GyV1bEKKh8",
        ),
    ];

    fn keyring(kind: &str, secret: &str) -> EncryptionKeyring {
        let key = json!({ "name": "key1", "secret": BASE64_STANDARD.encode(secret.repeat(32)) });
        EncryptionKeyring::of(
            &json!({ "resources": [{ "providers": [{ kind: { "keys": [key] } }] }] }),
        )
    }

    #[test]
    fn another_secret_under_the_same_name_is_not_the_key_of_a_value() {
        for (kind, encoded) in VALUES {
            let value = BASE64_STANDARD.decode(encoded).unwrap();
            let unknown = EncryptionKey { name: format!("{kind}:key1"), fingerprint: None };
            assert!(!key_of(&value, &keyring(kind, "a")).is_unknown(), "{kind}");
            assert_eq!(key_of(&value, &keyring(kind, "b")), unknown);
            assert_eq!(key_of(&value[..40], &keyring(kind, "a")), unknown);
        }
        assert_eq!(key_of(b"k8s\0", &EncryptionKeyring::default()), EncryptionKey::identity());
    }
}
