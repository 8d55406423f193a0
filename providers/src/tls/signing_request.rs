//! A certificate signing request (CSR) for a CA whose key is elsewhere, and the checks of the
//! certificate that comes back.
//!
//! The certificate must have exactly the requested identity. With less, etcd would reject its
//! holder. With more, a client could pass for a member, or a member for another one.

use std::collections::BTreeSet;

use rcgen::{CertificateParams, KeyUsagePurpose, PublicKeyData as _};
use thiserror::Error;
use time::{Duration, OffsetDateTime};
use x509_parser::prelude::{AttributeTypeAndValue, X509Certificate};

use super::authority::{AuthorityError, IssueError, describe};
use super::certificate::{Certificate, CertificateInfo, ReadError};
use super::certificate_profile::{BACKDATE, Template};
use super::constraints;
use super::key::PrivateKey;

/// How far in the future a certificate may begin. A signer that does not backdate its certificates
/// would otherwise need a perfect clock.
const LATEST_START: Duration = Duration::seconds(10);

/// The shortest lifetime that a signer may substitute. The certificate must outlast the rollout.
const SHORTEST_LIFETIME: Duration = Duration::minutes(30);

/// The limit of RFC 5280, section 4.1.2.2, and one byte for the sign.
const MAX_SERIAL_BYTES: usize = 21;

/// What a signer is asked for, and the CA that it must sign with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SigningRequest {
    /// The subject, names and usages.
    pub template: Template,
    /// The longest acceptable lifetime, counted from the signature.
    pub lifetime: Duration,
    /// The certificates that verifiers trust.
    pub roots: Vec<Certificate>,
    /// The intermediate certificates below a root, starting with the one that signs.
    pub chain: Vec<Certificate>,
}

/// The reason why a signer's response is not used. Each message completes "The certificate".
#[derive(Debug, Error)]
pub enum ResponseError {
    /// The response contains no readable certificate.
    #[error("cannot be read")]
    Unreadable(#[from] ReadError),
    /// The first certificate does not verify against the configured CA.
    #[error("does not verify against the configured CA certificate and chain")]
    Issuer(#[source] webpki::Error),
    /// etcd would reject the configured CA as the issuer of this certificate.
    #[error("has an unusable issuer")]
    Authority(#[from] AuthorityError),
    /// The certificate is for another key.
    #[error("is not for the key of the request")]
    Key,
    /// The certificate could sign others.
    #[error("is a CA certificate")]
    IsCa,
    /// The key usage does not allow a TLS handshake.
    #[error("has a key usage without digitalSignature")]
    KeyUsage,
    /// The serial number could not be revoked, or Go would not parse it.
    #[error("has a serial number that is not positive, or longer than 20 bytes")]
    Serial,
    /// The subject, the names or the usages differ from the request.
    #[error("has the {what} [{found}] instead of [{requested}]")]
    Identity {
        /// The part that differs.
        what: &'static str,
        /// Its values in the certificate.
        found: String,
        /// Its values in the request.
        requested: String,
    },
    /// The validity period has not begun.
    #[error("is not valid before {0}")]
    NotYetValid(OffsetDateTime),
    /// The certificate has expired, or is about to.
    #[error("expires too soon, at {0}")]
    TooShort(OffsetDateTime),
    /// The certificate is valid for longer than requested.
    #[error("expires later than requested, at {0}")]
    TooLong(OffsetDateTime),
}

impl SigningRequest {
    /// Returns the PKCS#10 request for a key, in PEM. It cannot express the lifetime.
    ///
    /// # Errors
    /// Fails if the template has no name, or cannot be encoded.
    pub fn to_pem(&self, key: &PrivateKey) -> Result<String, IssueError> {
        let mut params = CertificateParams::default();
        params.key_usages =
            vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
        describe(&mut params, &self.template)?;
        Ok(params.serialize_request(key.pair())?.pem()?)
    }

    /// Returns the first certificate of a signer's PEM `response`, if it is the requested one.
    ///
    /// The certificates after it are dropped, and the configured chain takes their place. So the
    /// signer cannot switch to an intermediate CA that no plan has shown.
    ///
    /// # Errors
    /// Returns the first check that fails.
    pub fn accept(
        &self,
        response: &[u8],
        key: &PrivateKey,
        now: OffsetDateTime,
    ) -> Result<Certificate, ResponseError> {
        let certificate = Certificate::from_pem(&String::from_utf8_lossy(response))?;
        let parsed = certificate.parse()?;
        if parsed.public_key().raw != key.pair().subject_public_key_info() {
            return Err(ResponseError::Key);
        }
        check_is_leaf(&parsed)?;
        // This precedes the checks whose errors quote the certificate.
        self.check_issuer(&certificate, now)?;
        check_serial(parsed.raw_serial())?;
        let info = certificate.info()?;
        self.check_identity(&parsed, &info)?;
        self.check_validity(&info, now)?;
        Ok(certificate)
    }

    fn check_issuer(
        &self,
        certificate: &Certificate,
        now: OffsetDateTime,
    ) -> Result<(), ResponseError> {
        let mut error = webpki::Error::UnknownIssuer;
        for root in &self.roots {
            let Some(path) = constraints::path(&self.chain, root) else { continue };
            if let Err(failure) = certificate.verify_chain(&self.chain, root) {
                error = failure;
                continue;
            }
            // webpki checks neither the dates nor all constraints that etcd does.
            constraints::check_path(&path, now)?;
            constraints::check_leaf(&path, &self.template)?;
            return Ok(());
        }
        Err(ResponseError::Issuer(error))
    }

    fn check_identity(
        &self,
        parsed: &X509Certificate<'_>,
        info: &CertificateInfo,
    ) -> Result<(), ResponseError> {
        let Template { subject, alt_names, uses } = &self.template;
        require_same("subject", authorized_subject(parsed), subject.attributes())?;
        let names = alt_names.iter().map(ToString::to_string).collect();
        require_same("alternative names", info.alt_names.clone(), names)?;
        let usages = uses.iter().map(|usage| usage.name().to_owned()).collect();
        require_same("extended key usages", info.extended_key_usage.clone(), usages)
    }

    /// Checks the validity period of a certificate at `now`.
    ///
    /// # Errors
    /// Fails if it has not begun, ends too soon to be installed, or is longer than requested.
    pub fn check_validity(
        &self,
        info: &CertificateInfo,
        now: OffsetDateTime,
    ) -> Result<(), ResponseError> {
        if info.not_before - now > LATEST_START {
            return Err(ResponseError::NotYetValid(info.not_before));
        }
        let left = info.not_after - now;
        if left < SHORTEST_LIFETIME.min(self.lifetime / 2) {
            return Err(ResponseError::TooShort(info.not_after));
        }
        // The margin is the clock skew that is tolerated everywhere else.
        if left > self.lifetime.saturating_add(BACKDATE) {
            return Err(ResponseError::TooLong(info.not_after));
        }
        Ok(())
    }
}

fn check_is_leaf(parsed: &X509Certificate<'_>) -> Result<(), ResponseError> {
    let basic = parsed.basic_constraints().map_err(|_| ReadError::Fields)?;
    if basic.is_some_and(|basic| basic.value.ca) {
        return Err(ResponseError::IsCa);
    }
    // RFC 5280, section 4.2.1.3: without the extension, every use is allowed.
    let Some(usage) = parsed.key_usage().map_err(|_| ReadError::Fields)? else { return Ok(()) };
    if usage.value.key_cert_sign() {
        return Err(ResponseError::IsCa);
    }
    if !usage.value.digital_signature() {
        return Err(ResponseError::KeyUsage);
    }
    Ok(())
}

/// `bytes` are a DER integer. Go rejects a negative one since 1.23 (`x509negativeserial`).
fn check_serial(bytes: &[u8]) -> Result<(), ResponseError> {
    let is_negative = bytes.first().is_some_and(|byte| *byte >= 0x80);
    let is_zero = bytes.iter().all(|byte| *byte == 0);
    if is_negative || is_zero || bytes.len() > MAX_SERIAL_BYTES {
        return Err(ResponseError::Serial);
    }
    Ok(())
}

/// Returns every organization and common name. etcd and Kubernetes authorize by no other part of a
/// subject, so a signer may add those. Of several common names, Go uses the last.
fn authorized_subject(parsed: &X509Certificate<'_>) -> Vec<String> {
    let attribute = |kind: &str, part: &AttributeTypeAndValue<'_>| match part.as_str() {
        Ok(text) => format!("{kind}={text}"),
        Err(_) => format!("{kind} in an unsupported encoding"),
    };
    let organizations = parsed.subject().iter_organization().map(|part| attribute("O", part));
    let common_names = parsed.subject().iter_common_name().map(|part| attribute("CN", part));
    organizations.chain(common_names).collect()
}

/// Compares two lists without regard to order and repetition.
fn require_same(
    what: &'static str,
    found: Vec<String>,
    requested: Vec<String>,
) -> Result<(), ResponseError> {
    let found: BTreeSet<String> = found.into_iter().collect();
    let requested: BTreeSet<String> = requested.into_iter().collect();
    if found == requested {
        return Ok(());
    }
    let list = |values: BTreeSet<String>| {
        let escaped: Vec<_> = values.iter().map(|value| value.escape_debug().to_string()).collect();
        escaped.join(", ")
    };
    Err(ResponseError::Identity { what, found: list(found), requested: list(requested) })
}
