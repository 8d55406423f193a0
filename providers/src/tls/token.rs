//! JSON Web Tokens, as Kubernetes signs them for service accounts. (RFC 7515 and RFC 7518)

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED_SIGNING, EcdsaKeyPair,
    EcdsaSigningAlgorithm,
};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use rcgen::{PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_RSA_SHA256, SigningKey as _};
use serde_json::{Value as Json, json};

use super::key::PrivateKey;

/// Returns a token with these claims, or `None` for a kind of key that Kubernetes does not use.
///
/// The token names no key, so an API server tries every one that it trusts.
pub fn sign(claims: &Json, key: &PrivateKey) -> Option<String> {
    let (name, curve) = match key.pair().algorithm() {
        algorithm if algorithm == &PKCS_RSA_SHA256 => ("RS256", None),
        algorithm if algorithm == &PKCS_ECDSA_P256_SHA256 => {
            ("ES256", Some(&ECDSA_P256_SHA256_FIXED_SIGNING))
        }
        algorithm if algorithm == &PKCS_ECDSA_P384_SHA384 => {
            ("ES384", Some(&ECDSA_P384_SHA384_FIXED_SIGNING))
        }
        _ => return None,
    };
    let header = BASE64.encode(json!({ "alg": name }).to_string());
    let message = format!("{header}.{}", BASE64.encode(claims.to_string()));
    let signature = match curve {
        Some(curve) => sign_with_curve(curve, key, &message)?,
        None => key.pair().sign(message.as_bytes()).ok()?,
    };
    Some(format!("{message}.{}", BASE64.encode(signature)))
}

/// A token has the two numbers of the signature side by side, and rcgen encodes them in ASN.1.
fn sign_with_curve(
    curve: &'static EcdsaSigningAlgorithm,
    key: &PrivateKey,
    message: &str,
) -> Option<Vec<u8>> {
    let pair = EcdsaKeyPair::from_private_key_der(curve, key.pair().serialized_der()).ok()?;
    Some(pair.sign(&SystemRandom::new(), message.as_bytes()).ok()?.as_ref().to_vec())
}

/// Returns the ID of the key that has signed a token, if it names one.
pub fn signer_of(token: &str) -> Option<String> {
    let (header, _) = token.split_once('.')?;
    let header: Json = serde_json::from_slice(&BASE64.decode(header).ok()?).ok()?;
    header["kid"].as_str().map(str::to_owned)
}

/// Returns the ID that Kubernetes gives to the first public key of a PEM text.
/// (Kubernetes, `keyIDFromPublicKey` in pkg/serviceaccount/jwt.go)
pub fn key_id(public_keys: &str) -> Option<String> {
    let key = pem::parse(public_keys).ok()?;
    Some(BASE64.encode(aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, key.contents())))
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::signature::{
        ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, RSA_PKCS1_2048_8192_SHA256,
        UnparsedPublicKey, VerificationAlgorithm,
    };

    use super::*;
    use crate::tls::KeyAlgorithm;

    #[test]
    fn signature_verifies_for_each_kind_of_key_that_kubeadm_generates() {
        let kinds: [(KeyAlgorithm, &'static dyn VerificationAlgorithm); 3] = [
            (KeyAlgorithm::Rsa2048, &RSA_PKCS1_2048_8192_SHA256),
            (KeyAlgorithm::EcdsaP256, &ECDSA_P256_SHA256_FIXED),
            (KeyAlgorithm::EcdsaP384, &ECDSA_P384_SHA384_FIXED),
        ];
        for (algorithm, verifier) in kinds {
            let key = PrivateKey::generate(algorithm).unwrap();
            let token = sign(&json!({ "sub": "ada" }), &key).unwrap();
            let (message, signature) = token.rsplit_once('.').unwrap();
            let public = UnparsedPublicKey::new(verifier, key.pair().public_key_raw());
            public.verify(message.as_bytes(), &BASE64.decode(signature).unwrap()).unwrap();
        }
        let unused = PrivateKey::generate(KeyAlgorithm::Ed25519).unwrap();
        assert_eq!(sign(&Json::Null, &unused), None);
    }
}
