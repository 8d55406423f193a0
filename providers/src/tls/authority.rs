//! A generated or adopted certificate authority. Signing is done by rcgen.

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use aws_lc_rs::rand;
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, IsCa, Issuer, KeyIdMethod, KeyPair,
    KeyUsagePurpose, PublicKeyData, SerialNumber,
};
use thiserror::Error;
use time::{Duration, OffsetDateTime};
use x509_parser::extensions::ParsedExtension;
use x509_parser::objects::{oid_registry, oid2abbrev};
use x509_parser::prelude::X509Certificate;
use zeroize::Zeroizing;

use super::alt_name::{self, AltName};
use super::certificate::{Certificate, ReadError};
use super::certificate_profile::{BACKDATE, Profile, Subject, SubjectError, Template};
use super::constraints;
use super::key::{KeyError, PrivateKey};

/// The OID and DER encoding of the basic constraints `CA:FALSE`.
///
/// rcgen writes them only together with a subject key identifier, which kubeadm's leaves lack.
const NOT_A_CA: (&[u64], [u8; 2]) = (&[2, 5, 29, 19], [0x30, 0]);

/// A CA certificate with its private key.
#[derive(Debug)]
pub struct Authority {
    /// The certificate that verifiers trust.
    certificate: Certificate,
    /// The certificates below it, starting with the one that the key belongs to.
    intermediates: Vec<Certificate>,
    key: PrivateKey,
}

/// The parameters of a self-signed CA certificate.
#[derive(Clone, Debug)]
pub struct CaRequest {
    /// The CA's common name; kubeadm's is `etcd-ca`.
    pub common_name: String,
    /// A serial from `random_serial`.
    pub serial: u64,
    /// The current time.
    pub now: OffsetDateTime,
    /// The lifetime, counted from `now`.
    pub lifetime: Duration,
}

/// The parameters of a leaf certificate.
#[derive(Clone, Debug)]
pub struct LeafRequest {
    /// The purpose of the certificate.
    pub profile: Profile,
    /// A serial that this CA has not used before, from `random_serial`.
    pub serial: u64,
    /// The current time.
    pub now: OffsetDateTime,
    /// The lifetime, counted from `now`.
    pub lifetime: Duration,
}

/// The reason why a CA cannot sign.
#[derive(Debug, Error)]
pub enum AuthorityError {
    /// The certificate cannot be read.
    #[error("the CA certificate cannot be read")]
    Certificate(#[from] ReadError),
    /// The key cannot be read.
    #[error("the CA key cannot be read")]
    Key(#[from] KeyError),
    /// The certificate lacks `CA:TRUE`.
    #[error("{0:?} is not a CA: its basic constraints lack CA:TRUE")]
    NotACa(String),
    /// The certificate's key usage excludes signing certificates.
    #[error("{0:?} may not sign certificates: its key usage lacks keyCertSign")]
    MayNotSign(String),
    /// The certificate allows fewer intermediate CAs below it than the chain has.
    #[error("{0:?} allows {1} intermediate CAs below it (pathlen), but the chain has more")]
    PathLength(String, usize),
    /// The certificate's extended key usage excludes a usage of the leaf.
    #[error("{0:?} may not sign this certificate: its extended key usage lacks {1}")]
    ExtendedUsage(String, &'static str),
    /// The certificate's name constraints exclude names of the leaf.
    #[error("the name constraints of {0:?} do not permit {1}")]
    NameConstraints(String, String),
    /// The intermediate certificates do not verify against a trusted one.
    #[error("the chain of intermediate certificates does not lead to the CA certificate")]
    Chain(#[source] webpki::Error),
    /// The key does not match the certificate.
    #[error("the key does not belong to the certificate of {0:?}")]
    KeyMismatch(String),
    /// The CA's subject repeats an attribute type, but rcgen keeps only one value per type.
    #[error("the CA's name {name:?} has {part} twice; Quorate cannot sign with such a CA")]
    RepeatedPart {
        /// The CA's name.
        name: String,
        /// The short name of the attribute, such as `OU`.
        part: String,
    },
    /// rcgen cannot parse the CA's subject, for example because of a multi-valued RDN.
    #[error("the CA's name {0:?} uses an encoding that Quorate cannot reproduce as the issuer")]
    Name(String),
    /// The certificate is not yet valid.
    #[error("the CA certificate {0:?} is not valid before {1}")]
    NotYetValid(String, OffsetDateTime),
    /// The certificate has expired.
    #[error("the CA certificate {0:?} expired at {1}")]
    Expired(String, OffsetDateTime),
}

/// An error in issuing a certificate.
#[derive(Debug, Error)]
pub enum IssueError {
    /// The CA cannot sign.
    #[error("the CA cannot sign")]
    Authority(#[from] AuthorityError),
    /// The lifetime is zero, negative, or too large.
    #[error("the certificate lifetime is out of range")]
    Lifetime,
    /// The CA's name is not valid.
    #[error("the name of the CA is not valid")]
    Subject(#[from] SubjectError),
    /// A certificate needs a subject or an alternative name.
    #[error("the certificate has neither a subject nor an alternative name")]
    Nameless,
    /// A leaf with its CA's subject would be mistaken for a self-signed certificate.
    #[error("the subject is the same as the CA's")]
    SameSubject,
    /// rcgen failed to create the certificate.
    #[error("the certificate could not be created")]
    Sign(#[from] rcgen::Error),
    /// The new certificate does not verify against its CA, and is discarded.
    #[error("the new certificate does not verify against its CA")]
    Verify(#[from] webpki::Error),
}

/// Generates a random serial number as kubeadm does: positive and below 2^63.
///
/// Source: `NewSignedCert` in kubeadm's `pkiutil`, and client-go's `NewSelfSignedCACert`.
///
/// # Errors
/// Fails if the system's random number generator fails.
pub(crate) fn random_serial() -> Result<u64, KeyError> {
    let mut bytes = [0; 8];
    rand::fill(&mut bytes).map_err(|_| KeyError::Library)?;
    Ok((u64::from_be_bytes(bytes) >> 1).max(1))
}

/// Returns `count` random bytes in hex, for use as a secret.
pub(crate) fn random_hex(count: usize) -> Result<Zeroizing<String>, KeyError> {
    let mut bytes = Zeroizing::new(vec![0_u8; count]);
    rand::fill(&mut bytes).map_err(|_| KeyError::Library)?;
    let halves = bytes.iter().flat_map(|&byte| [byte >> 4, byte & 15]);
    // Preallocate, so that no reallocation leaves a copy that is not zeroized.
    let mut text = Zeroizing::new(String::with_capacity(2 * count));
    text.extend(halves.filter_map(|half| char::from_digit(half.into(), 16)));
    Ok(text)
}

impl Authority {
    /// Creates a self-signed CA certificate for a key.
    ///
    /// # Errors
    /// Fails if the request is not valid.
    pub fn create(request: &CaRequest, key: PrivateKey) -> Result<Self, IssueError> {
        let subject = Subject::common_name(&request.common_name)?;
        let mut params = params(request.now.checked_sub(BACKDATE), request.now, request.lifetime)?;
        params.serial_number = Some(request.serial.into());
        params.distinguished_name = subject.to_rcgen();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages.push(KeyUsagePurpose::KeyCertSign);
        // Method 1 of RFC 5280, section 4.2.1.2. SHA-1 serves only as an identifier here.
        let identifier = digest(&SHA1_FOR_LEGACY_USE_ONLY, key.pair().public_key_raw());
        params.key_identifier_method = KeyIdMethod::PreSpecified(identifier.as_ref().to_vec());
        // client-go adds the CA's common name as a SAN if it is a valid DNS name.
        if let Ok(name @ AltName::Dns(_)) = request.common_name.parse() {
            params.subject_alt_names.push(alt_name::to_rcgen(&name)?);
        }
        let certificate = params.self_signed(key.pair())?.into();
        Ok(Self { certificate, intermediates: Vec::new(), key })
    }

    /// Loads an existing CA from PEM: the first key, and the certificate that matches it.
    ///
    /// The key may be PKCS#1, SEC1 or PKCS#8. `certificate` may be a bundle, as during CA rotation.
    ///
    /// # Errors
    /// Fails if either cannot be parsed, the certificate cannot sign or is not valid at `now`, or
    /// the key does not match.
    pub fn adopt(
        certificate: &str,
        key: &str,
        now: OffsetDateTime,
    ) -> Result<Self, AuthorityError> {
        let key = PrivateKey::from_pem(key)?;
        let certificate = certificate_of(&key, Certificate::bundle(certificate)?)?;
        let authority = Self { certificate, intermediates: Vec::new(), key };
        authority.issuer(now)?;
        Ok(authority)
    }

    /// Loads an intermediate CA. `key` belongs to the first certificate of `chain`, which leads to
    /// one of the certificates in `roots`. Without a chain, this is [`Self::adopt`].
    ///
    /// # Errors
    /// Fails like [`Self::adopt`], or if a certificate that the key signs would not verify.
    pub fn adopt_with_chain(
        roots: &str,
        chain: Option<&str>,
        key: &str,
        now: OffsetDateTime,
    ) -> Result<Self, AuthorityError> {
        let Some(chain) = chain else { return Self::adopt(roots, key, now) };
        let chain = Certificate::bundle(chain)?;
        let signer = Self::adopt(&chain[0].to_pem(), key, now)?;
        let trial = CertificateParams::default().signed_by(signer.key.pair(), &signer.issuer(now)?);
        let trial = Certificate::from(trial.map_err(|_| AuthorityError::Name(signer.name()))?);
        let mut error = webpki::Error::UnknownIssuer;
        for certificate in Certificate::bundle(roots)? {
            let Some(mut path) = constraints::path(&chain, &certificate) else { continue };
            check_issuer(&path, now)?;
            path.pop();
            match trial.verify_chain(&path, &certificate) {
                Ok(()) => return Ok(Self { certificate, intermediates: path, ..signer }),
                Err(failure) => error = failure,
            }
        }
        Err(AuthorityError::Chain(error))
    }

    /// Issues a certificate for a key.
    ///
    /// As with kubeadm, the certificate may outlive its CA.
    ///
    /// # Errors
    /// Fails if the request is not valid, the CA is not valid at its time, or the result does not
    /// verify against the CA.
    pub fn issue(
        &self,
        request: &LeafRequest,
        key: &PrivateKey,
    ) -> Result<Certificate, IssueError> {
        self.sign(request, key.pair())
    }

    /// Issues a certificate for the key of a `previous` one, so that the private key can stay where
    /// it is.
    ///
    /// # Errors
    /// Fails like [`Self::issue`], or unless [`Certificate::has_supported_key`].
    pub fn reissue(
        &self,
        request: &LeafRequest,
        previous: &Certificate,
    ) -> Result<Certificate, IssueError> {
        self.sign(request, &previous.public_key()?)
    }

    fn sign(
        &self,
        request: &LeafRequest,
        key: &impl PublicKeyData,
    ) -> Result<Certificate, IssueError> {
        let issuer = self.issuer(request.now)?;
        let ca = self.signer().info().map_err(AuthorityError::from)?;
        let template = request.profile.template();
        if template.subject.to_string() == ca.subject {
            return Err(IssueError::SameSubject);
        }
        let mut params = params(request.now.checked_sub(BACKDATE), request.now, request.lifetime)?;
        params.serial_number = Some(SerialNumber::from(request.serial));
        // As in Go, omit the authority key identifier if the CA has no subject key identifier.
        params.use_authority_key_identifier_extension =
            has_key_identifier(&self.signer().parse().map_err(AuthorityError::from)?);
        describe(&mut params, &template)?;
        let certificate = Certificate::from(params.signed_by(key, &issuer)?);
        certificate.verify_chain(&self.intermediates, &self.certificate)?;
        Ok(certificate)
    }

    /// Returns the certificate that verifiers trust. For an intermediate CA, that is the root.
    pub fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// Returns the CA's key.
    pub fn key(&self) -> &PrivateKey {
        &self.key
    }

    fn signer(&self) -> &Certificate {
        self.intermediates.first().unwrap_or(&self.certificate)
    }

    fn name(&self) -> String {
        self.signer().info().map(|info| info.subject).unwrap_or_default()
    }

    /// Returns the issuer after validating it, because rcgen accepts any certificate as an issuer.
    fn issuer(&self, now: OffsetDateTime) -> Result<Issuer<'static, &KeyPair>, AuthorityError> {
        check_issuer(std::slice::from_ref(self.signer()), now)?;
        Issuer::from_ca_cert_der(self.signer().der(), self.key.pair())
            .map_err(|_| AuthorityError::Name(self.name()))
    }
}

/// Finds the certificate that a key belongs to.
fn certificate_of(
    key: &PrivateKey,
    certificates: Vec<Certificate>,
) -> Result<Certificate, AuthorityError> {
    let mut names = Vec::new();
    for certificate in certificates {
        let parsed = certificate.parse()?;
        if parsed.public_key().subject_public_key.data == key.pair().public_key_raw() {
            return Ok(certificate);
        }
        names.push(parsed.subject().to_string());
    }
    Err(AuthorityError::KeyMismatch(names.join("; ")))
}

/// Checks that the first CA of a [`constraints::path`] can sign, under a name rcgen supports.
///
/// # Errors
/// Returns the first check that fails.
pub(crate) fn check_issuer(
    path: &[Certificate],
    now: OffsetDateTime,
) -> Result<(), AuthorityError> {
    constraints::check_path(path, now)?;
    if let Some(signer) = path.first()
        && let Some(part) = repeated_part(&signer.parse()?)
    {
        return Err(AuthorityError::RepeatedPart { name: signer.info()?.subject, part });
    }
    Ok(())
}

/// Finds a repeated subject attribute. rcgen would keep only the last, which breaks the chain.
fn repeated_part(ca: &X509Certificate<'_>) -> Option<String> {
    let kinds: Vec<_> = ca.subject().iter_attributes().map(|part| part.attr_type()).collect();
    let repeated = kinds.iter().enumerate().find(|(index, kind)| kinds[..*index].contains(kind));
    let (_, kind) = repeated?;
    Some(oid2abbrev(kind, oid_registry()).map_or_else(|_| kind.to_id_string(), str::to_owned))
}

fn has_key_identifier(ca: &X509Certificate<'_>) -> bool {
    let is_one =
        |found: &ParsedExtension<'_>| matches!(found, ParsedExtension::SubjectKeyIdentifier(_));
    ca.iter_extensions().any(|extension| is_one(extension.parsed_extension()))
}

/// Returns the parameters of a certificate that expires `lifetime` after `now`. Backdating `begin`
/// does not move the expiry.
fn params(
    begin: Option<OffsetDateTime>,
    now: OffsetDateTime,
    lifetime: Duration,
) -> Result<CertificateParams, IssueError> {
    let end = now.checked_add(lifetime).filter(|end| *end > now);
    let mut params = CertificateParams::default();
    params.not_before = begin.ok_or(IssueError::Lifetime)?;
    params.not_after = end.ok_or(IssueError::Lifetime)?;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
    Ok(params)
}

/// Sets the subject, names and usages of a certificate or a signing request.
pub(super) fn describe(
    params: &mut CertificateParams,
    template: &Template,
) -> Result<(), IssueError> {
    if template.subject.is_empty() && template.alt_names.is_empty() {
        return Err(IssueError::Nameless);
    }
    params.distinguished_name = template.subject.to_rcgen();
    for usage in &template.uses {
        params.insert_extended_key_usage(usage.to_rcgen());
    }
    params.subject_alt_names =
        template.alt_names.iter().map(alt_name::to_rcgen).collect::<Result<_, _>>()?;
    let (kind, content) = NOT_A_CA;
    let mut extension = CustomExtension::from_oid_content(kind, content.to_vec());
    extension.set_criticality(true);
    params.custom_extensions.push(extension);
    Ok(())
}
