//! Private keys, generated and parsed by rcgen.
//!
//! New keys are encoded as kubeadm does (client-go `keyutil.MarshalPrivateKeyToPEM`): PKCS#1 as
//! `RSA PRIVATE KEY`, SEC1 as `EC PRIVATE KEY`. Ed25519, which kubeadm does not support, is PKCS#8
//! as `PRIVATE KEY`. A parsed key keeps its original encoding.

use std::fmt;
use std::str::FromStr;

use aws_lc_rs::encoding::{AsDer, EcPrivateKeyRfc5915Der};
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P384_SHA384_ASN1_SIGNING, EcdsaKeyPair,
    EcdsaSigningAlgorithm, Ed25519KeyPair,
};
use pem::{EncodeConfig, LineEnding, Pem};
use rcgen::{
    KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_ED25519, PKCS_RSA_SHA256,
    RsaKeySize, SignatureAlgorithm,
};
use thiserror::Error;
use x509_parser::der_parser::parse_der;
use zeroize::Zeroizing;

const PKCS1: &str = "RSA PRIVATE KEY";
const SEC1: &str = "EC PRIVATE KEY";
const PKCS8: &str = "PRIVATE KEY";

/// PEM with LF line endings, as Go and OpenSSL write it.
pub(super) const PEM_FORMAT: EncodeConfig = EncodeConfig::new().set_line_ending(LineEnding::LF);

/// The supported key algorithms.
///
/// RSA and P-256 are kubeadm's `encryptionAlgorithm` values (v1beta4); P-384 and Ed25519 are ours.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub enum KeyAlgorithm {
    /// RSA with 2048 bits, kubeadm's default.
    #[default]
    Rsa2048,
    /// RSA with 3072 bits.
    Rsa3072,
    /// RSA with 4096 bits.
    Rsa4096,
    /// ECDSA on the curve P-256.
    EcdsaP256,
    /// ECDSA on the curve P-384.
    EcdsaP384,
    /// Ed25519.
    Ed25519,
}

/// A private key. Its encoded form is zeroized on drop, and it is never printed.
pub struct PrivateKey {
    pair: Zeroizing<KeyPair>,
    label: String,
}

/// An error in parsing or generating a private key. No variant contains key material.
#[derive(Debug, Error)]
pub enum KeyError {
    /// The text is not well-formed PEM.
    #[error("the private key is not valid PEM")]
    Pem,
    /// No block has a private key's label.
    #[error("no private key found: expected a {PKCS1}, {SEC1} or {PKCS8} block")]
    Missing,
    /// The key is protected by a passphrase.
    #[error(
        "the private key is encrypted; decrypt it first, for example with \"openssl pkey -in FILE\""
    )]
    Encrypted,
    /// The key does not match its label, is malformed, or is too weak.
    #[error(
        "the {label} block has no usable key: it is malformed, uses an unsupported algorithm, or \
         is RSA below 2048 bits"
    )]
    Rejected {
        /// The label of the block.
        label: String,
    },
    /// The algorithm's name is unknown.
    #[error(
        "unknown key algorithm {0:?}: expected RSA-2048, RSA-3072, RSA-4096, ECDSA-P256, ECDSA-P384 or Ed25519"
    )]
    UnknownAlgorithm(String),
    /// The cryptographic library failed without giving details.
    #[error("the cryptographic library failed")]
    Library,
}

impl KeyAlgorithm {
    /// Lists every algorithm, the default first.
    pub const ALL: [Self; 6] = [
        Self::Rsa2048,
        Self::Rsa3072,
        Self::Rsa4096,
        Self::EcdsaP256,
        Self::EcdsaP384,
        Self::Ed25519,
    ];
}

impl fmt::Display for KeyAlgorithm {
    /// Writes the name as kubeadm's v1beta4 `encryptionAlgorithm` spells it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Rsa2048 => "RSA-2048",
            Self::Rsa3072 => "RSA-3072",
            Self::Rsa4096 => "RSA-4096",
            Self::EcdsaP256 => "ECDSA-P256",
            Self::EcdsaP384 => "ECDSA-P384",
            Self::Ed25519 => "Ed25519",
        })
    }
}

impl FromStr for KeyAlgorithm {
    type Err = KeyError;

    fn from_str(name: &str) -> Result<Self, KeyError> {
        Self::ALL
            .into_iter()
            .find(|algorithm| algorithm.to_string() == name)
            .ok_or_else(|| KeyError::UnknownAlgorithm(name.to_owned()))
    }
}

impl PrivateKey {
    /// Generates a private key with the system's random number generator.
    ///
    /// RSA takes tens to hundreds of milliseconds of one core.
    ///
    /// # Errors
    /// Fails if the cryptographic library fails.
    pub fn generate(algorithm: KeyAlgorithm) -> Result<Self, KeyError> {
        let key = match algorithm {
            KeyAlgorithm::Rsa2048 => generate_rsa(RsaKeySize::_2048),
            KeyAlgorithm::Rsa3072 => generate_rsa(RsaKeySize::_3072),
            KeyAlgorithm::Rsa4096 => generate_rsa(RsaKeySize::_4096),
            KeyAlgorithm::EcdsaP256 => {
                generate_ec(&PKCS_ECDSA_P256_SHA256, &ECDSA_P256_SHA256_ASN1_SIGNING)
            }
            KeyAlgorithm::EcdsaP384 => {
                generate_ec(&PKCS_ECDSA_P384_SHA384, &ECDSA_P384_SHA384_ASN1_SIGNING)
            }
            KeyAlgorithm::Ed25519 => generate_ed25519(),
        };
        key.ok_or(KeyError::Library)
    }

    /// Reads the first private key of a PEM text: PKCS#1, SEC1 or PKCS#8.
    ///
    /// # Errors
    /// Fails if there is none, if it is encrypted, or if its kind is not supported.
    pub fn from_pem(text: &str) -> Result<Self, KeyError> {
        let blocks = pem::parse_many(text).map_err(|_| KeyError::Pem)?;
        let is_key = |block: &Pem| block.tag().ends_with(PKCS8);
        let block = blocks.into_iter().find(is_key).ok_or(KeyError::Missing)?;
        // PKCS#8 marks encryption in the label, the older formats in a header (RFC 1421).
        if block.tag().starts_with("ENCRYPTED") || block.headers().get("Proc-Type").is_some() {
            return Err(KeyError::Encrypted);
        }
        let label = block.tag().to_owned();
        let der = Zeroizing::new(block.into_contents());
        Self::from_der(&label, &der).ok_or(KeyError::Rejected { label })
    }

    fn from_der(label: &str, der: &[u8]) -> Option<Self> {
        let pair = KeyPair::try_from(der).ok()?;
        Some(Self { pair: Zeroizing::new(pair), label: label.to_owned() })
    }

    /// Encodes the key as one PEM block with its original label.
    pub fn to_pem(&self) -> Zeroizing<String> {
        let block = Pem::new(&self.label, self.pair.serialized_der());
        let text = Zeroizing::new(pem::encode_config(&block, PEM_FORMAT));
        drop(Zeroizing::new(block.into_contents()));
        text
    }

    /// Encodes the public key as one PEM block, as kubeadm writes `sa.pub`.
    pub fn public_pem(&self) -> String {
        let public = rcgen::PublicKeyData::subject_public_key_info(self.pair());
        pem::encode_config(&Pem::new("PUBLIC KEY", public), PEM_FORMAT)
    }

    /// Returns the SHA-256 of the public key in a PEM private key, as a certificate reports it.
    pub fn public_fingerprint(pem: &[u8]) -> Option<String> {
        let key = Self::from_pem(std::str::from_utf8(pem).ok()?).ok()?;
        let public = rcgen::PublicKeyData::subject_public_key_info(key.pair());
        Some(quorate_engine::digest::sha256_hex(&public))
    }

    /// Returns the rcgen key pair.
    pub(super) fn pair(&self) -> &KeyPair {
        &self.pair
    }
}

/// PKCS#8 holds the PKCS#1 form of a key in its third field (RFC 5208, section 5).
fn generate_rsa(size: RsaKeySize) -> Option<PrivateKey> {
    let pair = Zeroizing::new(KeyPair::generate_rsa_for(&PKCS_RSA_SHA256, size).ok()?);
    let (_, pkcs8) = parse_der(pair.serialized_der()).ok()?;
    let pkcs1 = pkcs8.as_sequence().ok()?.get(2)?.as_slice().ok()?;
    PrivateKey::from_der(PKCS1, pkcs1)
}

/// Re-encodes the key, because the SEC1 form inside PKCS#8 omits the curve that readers need.
fn generate_ec(
    algorithm: &'static SignatureAlgorithm,
    curve: &'static EcdsaSigningAlgorithm,
) -> Option<PrivateKey> {
    let pair = Zeroizing::new(KeyPair::generate_for(algorithm).ok()?);
    let pair = EcdsaKeyPair::from_private_key_der(curve, pair.serialized_der()).ok()?;
    let sec1: EcPrivateKeyRfc5915Der<'_> = pair.private_key().as_der().ok()?;
    PrivateKey::from_der(SEC1, sec1.as_ref())
}

/// OpenSSL 3.0 reads only the first version of PKCS#8, and rcgen writes the second.
fn generate_ed25519() -> Option<PrivateKey> {
    let pair = Zeroizing::new(KeyPair::generate_for(&PKCS_ED25519).ok()?);
    let pair = Ed25519KeyPair::from_pkcs8(pair.serialized_der()).ok()?;
    PrivateKey::from_der(PKCS8, pair.to_pkcs8v1().ok()?.as_ref())
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PrivateKey").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_algorithm_gives_a_key_that_reads_back_unchanged() {
        for algorithm in KeyAlgorithm::ALL {
            let key = PrivateKey::generate(algorithm).unwrap();
            let text = key.to_pem();
            let label = match algorithm {
                KeyAlgorithm::Rsa2048 | KeyAlgorithm::Rsa3072 | KeyAlgorithm::Rsa4096 => PKCS1,
                KeyAlgorithm::EcdsaP256 | KeyAlgorithm::EcdsaP384 => SEC1,
                KeyAlgorithm::Ed25519 => PKCS8,
            };
            assert!(text.starts_with(&format!("-----BEGIN {label}-----\n")), "{algorithm}");
            let read = PrivateKey::from_pem(&text).unwrap();
            assert_eq!(read.to_pem(), text, "{algorithm}");
            assert_eq!(read.pair().public_key_raw(), key.pair().public_key_raw(), "{algorithm}");
            assert_eq!(algorithm.to_string().parse::<KeyAlgorithm>().unwrap(), algorithm);
        }
    }

    #[test]
    fn debug_output_omits_key_material() {
        let key = PrivateKey::generate(KeyAlgorithm::EcdsaP256).unwrap();
        assert_eq!(format!("{key:?}"), "PrivateKey { .. }");
    }

    #[test]
    fn unusable_keys_yield_distinct_errors() {
        let block = |label: &str, body: &str| {
            format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n")
        };
        let header = "Proc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\nYQ==";
        let read = |text: &str| PrivateKey::from_pem(text).unwrap_err();
        assert!(matches!(read(""), KeyError::Missing));
        assert!(matches!(read(&block("EC PARAMETERS", "YQ==")), KeyError::Missing));
        assert!(matches!(read(&block(PKCS8, "YQ==")), KeyError::Rejected { .. }));
        assert!(matches!(read(&block(PKCS8, "Y!==")), KeyError::Pem));
        assert!(matches!(read(&block("ENCRYPTED PRIVATE KEY", "YQ==")), KeyError::Encrypted));
        assert!(matches!(read(&block(PKCS1, header)), KeyError::Encrypted));
        assert!(matches!("RSA-1024".parse::<KeyAlgorithm>(), Err(KeyError::UnknownAlgorithm(_))));
    }
}
