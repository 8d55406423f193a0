//! X.509 certificates, parsed by x509-parser and verified by webpki.

use std::net::IpAddr;
use std::time::Duration;

use pem::Pem;
use quorate_engine::digest::{hex, sha256_hex};
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use thiserror::Error;
use time::OffsetDateTime;
use webpki::{EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{AttributeTypeAndValue, FromDer as _, X509Certificate};
use x509_parser::public_key::PublicKey;

use super::key::PEM_FORMAT;

const LABEL: &str = "CERTIFICATE";

/// A certificate in DER.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Certificate {
    der: CertificateDer<'static>,
}

/// An error in parsing a certificate.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
pub enum ReadError {
    /// The text is not well-formed PEM.
    #[error("the certificate is not valid PEM")]
    Pem,
    /// The text contains no certificate.
    #[error("no certificate found: expected a {LABEL} block")]
    Missing,
    /// A block is labeled as a certificate but cannot be parsed.
    #[error("certificate {position} in the PEM data is malformed")]
    Damaged {
        /// The position of the certificate in the text, starting at 1.
        position: usize,
    },
    /// An extension or a time cannot be read.
    #[error("the certificate's extensions or dates are malformed")]
    Fields,
}

/// The fields of a certificate, in a form suited for display, storage and comparison.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct CertificateInfo {
    /// The subject, such as `O=system:masters, CN=kube-etcd-healthcheck-client`.
    pub subject: String,
    /// The alternative names in order, such as `DNS:infra0`, `IP:10.0.0.6`, `URI:…`, `email:…`.
    pub alt_names: Vec<String>,
    /// The extended key usages: `serverAuth`, `clientAuth`, …, or an object identifier.
    pub extended_key_usage: Vec<String>,
    /// The serial number, in lower-case hexadecimal digits, two for each byte.
    pub serial: String,
    /// The first second of validity, UTC.
    pub not_before: OffsetDateTime,
    /// The last second of validity, UTC.
    pub not_after: OffsetDateTime,
    /// The key algorithm, such as `RSA-2048`, `ECDSA-P256`, `Ed25519`, or an object identifier.
    pub key_algorithm: String,
    /// The SHA-256 of the public key (`SubjectPublicKeyInfo`), 64 lower-case hexadecimal digits.
    pub key_fingerprint: String,
    /// The SHA-256 of the whole certificate, 64 lower-case hexadecimal digits.
    pub fingerprint: String,
}

/// The identity in a certificate, limited to the subject attributes and SAN types that a
/// configuration can express.
pub(crate) struct Holder {
    pub common_name: Option<String>,
    pub organizations: Vec<String>,
    /// The DNS names and IP addresses.
    pub alt_names: Vec<String>,
    /// `server`, `client` or both.
    pub uses: Vec<String>,
}

impl From<rcgen::Certificate> for Certificate {
    fn from(made: rcgen::Certificate) -> Self {
        Self { der: made.into() }
    }
}

impl Certificate {
    /// Reads the first certificate of a PEM text.
    ///
    /// # Errors
    /// Fails if there is no certificate or one is malformed.
    pub fn from_pem(text: &str) -> Result<Self, ReadError> {
        Self::bundle(text)?.into_iter().next().ok_or(ReadError::Missing)
    }

    /// Reads every certificate of a PEM text, in order; there is at least one.
    ///
    /// # Errors
    /// Fails if there is no certificate or one is malformed.
    pub fn bundle(text: &str) -> Result<Vec<Self>, ReadError> {
        let blocks = pem::parse_many(text).map_err(|_| ReadError::Pem)?;
        let certificates = blocks.into_iter().filter(|block| block.tag() == LABEL).zip(1..).map(
            |(block, position)| {
                let certificate = Self { der: block.into_contents().into() };
                certificate.parse().map_err(|_| ReadError::Damaged { position })?;
                Ok(certificate)
            },
        );
        let certificates = certificates.collect::<Result<Vec<_>, _>>()?;
        if certificates.is_empty() { Err(ReadError::Missing) } else { Ok(certificates) }
    }

    /// Returns the DER.
    pub fn der(&self) -> &CertificateDer<'static> {
        &self.der
    }

    /// Writes the certificate as one PEM block.
    pub fn to_pem(&self) -> String {
        pem::encode_config(&Pem::new(LABEL, self.der.to_vec()), PEM_FORMAT)
    }

    /// Returns the SHA-256 of the certificate, 64 lower-case hexadecimal digits.
    pub fn fingerprint(&self) -> String {
        sha256_hex(&self.der)
    }

    /// Returns the certificate's fields.
    ///
    /// # Errors
    /// Fails if its extensions or dates are malformed.
    pub fn info(&self) -> Result<CertificateInfo, ReadError> {
        let parsed = self.parse()?;
        let time =
            |seconds| OffsetDateTime::from_unix_timestamp(seconds).map_err(|_| ReadError::Fields);
        Ok(CertificateInfo {
            subject: printable(&parsed.subject().to_string()),
            alt_names: alt_names(&parsed)?,
            extended_key_usage: extended_key_usage(&parsed)?,
            serial: hex(parsed.raw_serial()),
            not_before: time(parsed.validity().not_before.timestamp())?,
            not_after: time(parsed.validity().not_after.timestamp())?,
            key_algorithm: key_algorithm(&parsed),
            key_fingerprint: sha256_hex(parsed.public_key().raw),
            fingerprint: self.fingerprint(),
        })
    }

    /// Returns true if an [`Authority`](super::Authority) can issue a certificate for its key.
    pub fn has_supported_key(&self) -> bool {
        self.public_key().is_ok()
    }

    pub(super) fn public_key(&self) -> Result<rcgen::SubjectPublicKeyInfo, rcgen::Error> {
        let parsed = self.parse().map_err(|_| rcgen::Error::CouldNotParseCertificate)?;
        rcgen::SubjectPublicKeyInfo::from_der(parsed.public_key().raw)
    }

    /// Returns the common name of the subject.
    pub fn common_name(&self) -> Option<String> {
        self.holder().ok()?.common_name
    }

    /// Returns the identity that the certificate was issued to.
    pub(crate) fn holder(&self) -> Result<Holder, ReadError> {
        let parsed = self.parse()?;
        let text = |part: &AttributeTypeAndValue<'_>| part.as_str().ok().map(str::to_owned);
        let plain = |name: &GeneralName<'_>| match name {
            GeneralName::DNSName(name) => Some(name.to_lowercase()),
            GeneralName::IPAddress(bytes) => Some(address(bytes)?.to_string()),
            _ => None,
        };
        let names = parsed.subject_alternative_name().map_err(|_| ReadError::Fields)?;
        // Without extended key usages, every usage is allowed (RFC 5280, 4.2.1.12).
        let usage = parsed.extended_key_usage().map_err(|_| ReadError::Fields)?;
        let usage = usage.map(|found| found.value).filter(|usage| !usage.any);
        let uses = usage.map_or([true; 2], |usage| [usage.server_auth, usage.client_auth]);
        let uses = ["server", "client"].into_iter().zip(uses).filter(|(_, is_set)| *is_set);
        Ok(Holder {
            common_name: parsed.subject().iter_common_name().find_map(text),
            organizations: parsed.subject().iter_organization().filter_map(text).collect(),
            alt_names: names
                .iter()
                .flat_map(|extension| &extension.value.general_names)
                .filter_map(plain)
                .collect(),
            uses: uses.map(|(name, _)| name.to_owned()).collect(),
        })
    }

    /// Verifies that `root` issued this certificate, directly or through the intermediate
    /// certificates in `chain`, by issuer name, name constraints and signature.
    ///
    /// Dates are ignored, so an expired issuer still matches.
    ///
    /// # Errors
    /// Returns webpki's error if verification fails or the signature algorithm is unsupported.
    pub fn verify_chain(&self, chain: &[Self], root: &Self) -> Result<(), webpki::Error> {
        self.verify(chain, webpki::anchor_from_trusted_cert(&root.der)?)
    }

    /// Verifies at the first moment at which this certificate and its chain are all valid.
    pub(super) fn verify(
        &self,
        chain: &[Self],
        root: TrustAnchor<'_>,
    ) -> Result<(), webpki::Error> {
        let begins = chain.iter().chain([self]).filter_map(|certificate| certificate.parse().ok());
        let begin = begins
            .map(|certificate| certificate.validity().not_before.timestamp())
            .fold(0, i64::max);
        let time = UnixTime::since_unix_epoch(Duration::from_secs(begin.unsigned_abs()));
        let chain: Vec<_> = chain.iter().map(|intermediate| intermediate.der.clone()).collect();
        let algorithms = webpki::ALL_VERIFICATION_ALGS;
        EndEntityCert::try_from(&self.der)?
            .verify_for_usage(algorithms, &[root], &chain, time, AnyUsage, None, None)
            .map(drop)
    }

    /// True if this certificate's issuer is the subject of `ca`. The signature is not checked.
    pub fn names_as_issuer(&self, ca: &Self) -> bool {
        let Ok(certificate) = self.parse() else { return false };
        let Ok(ca) = ca.parse() else { return false };
        certificate.issuer().as_raw() == ca.subject().as_raw()
    }

    pub(super) fn parse(&self) -> Result<X509Certificate<'_>, ReadError> {
        match X509Certificate::from_der(&self.der) {
            Ok(([], parsed)) => Ok(parsed),
            _ => Err(ReadError::Damaged { position: 1 }),
        }
    }
}

/// Accepts any extended key usage.
struct AnyUsage;

impl ExtendedKeyUsageValidator for AnyUsage {
    fn validate(&self, _: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        Ok(())
    }
}

/// Escapes control characters, so that names in a certificate cannot inject terminal sequences.
fn printable(text: &str) -> String {
    let mut printable = String::new();
    for character in text.chars() {
        if character.is_control() {
            printable.extend(character.escape_default());
        } else {
            printable.push(character);
        }
    }
    printable
}

fn extended_key_usage(parsed: &X509Certificate<'_>) -> Result<Vec<String>, ReadError> {
    let found = parsed.extended_key_usage().map_err(|_| ReadError::Fields)?;
    let Some(usage) = found.map(|found| found.value) else { return Ok(Vec::new()) };
    let known = [
        (usage.any, "any"),
        (usage.server_auth, "serverAuth"),
        (usage.client_auth, "clientAuth"),
        (usage.code_signing, "codeSigning"),
        (usage.email_protection, "emailProtection"),
        (usage.time_stamping, "timeStamping"),
        (usage.ocsp_signing, "OCSPSigning"),
    ];
    let known = known.into_iter().filter(|(set, _)| *set).map(|(_, name)| name.to_owned());
    Ok(known.chain(usage.other.iter().map(ToString::to_string)).collect())
}

fn alt_names(parsed: &X509Certificate<'_>) -> Result<Vec<String>, ReadError> {
    let names = parsed.subject_alternative_name().map_err(|_| ReadError::Fields)?;
    let shown = |name: &GeneralName<'_>| printable(&alt_name(name));
    let names = names.map(|found| found.value.general_names.iter().map(shown).collect());
    Ok(names.unwrap_or_default())
}

fn alt_name(name: &GeneralName<'_>) -> String {
    match name {
        GeneralName::DNSName(name) => format!("DNS:{name}"),
        GeneralName::IPAddress(bytes) => match address(bytes) {
            Some(address) => format!("IP:{address}"),
            None => format!("IP:{}", hex(bytes)),
        },
        GeneralName::URI(uri) => format!("URI:{uri}"),
        GeneralName::RFC822Name(mail) => format!("email:{mail}"),
        other => other.to_string(),
    }
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

fn key_algorithm(parsed: &X509Certificate<'_>) -> String {
    let key = parsed.public_key();
    let oid = key.algorithm.algorithm.to_id_string();
    match (key.parsed(), oid.as_str()) {
        (Ok(PublicKey::RSA(rsa)), _) => format!("RSA-{}", rsa.key_size()),
        (Ok(PublicKey::EC(point)), _) => format!("ECDSA-P{}", point.key_size()),
        (_, "1.3.101.112") => "Ed25519".to_owned(),
        _ => oid,
    }
}
