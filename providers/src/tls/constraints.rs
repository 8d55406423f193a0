//! Checks what a CA may sign, without its key.
//!
//! etcd verifies certificates with Go's `crypto/x509`, which applies the constraints of every CA up
//! to and including the trusted one (`isValid` and `checkChainForKeyUsage` in `verify.go`). webpki
//! applies only the name constraints of a trusted CA, so the others are checked here.
//!
//! A plan does not unseal the key, so webpki evaluates the name constraints on a throwaway
//! certificate.

use rcgen::CertificateParams;
use time::OffsetDateTime;

use super::alt_name::{self, AltName};
use super::authority::AuthorityError;
use super::certificate::{Certificate, ReadError};
use super::certificate_profile::Template;
use super::key::{KeyAlgorithm, PrivateKey};

/// Returns the CAs from the signing one up to `root`, or `None` if `chain` names another issuer.
pub(crate) fn path(chain: &[Certificate], root: &Certificate) -> Option<Vec<Certificate>> {
    let below: Vec<_> = chain.iter().take_while(|ca| *ca != root).collect();
    let is_linked = below.last().is_none_or(|top| top.names_as_issuer(root));
    is_linked.then(|| below.into_iter().chain([root]).cloned().collect())
}

/// Checks that each CA in a [`path`] may sign at `now`.
///
/// # Errors
/// Returns the first check that fails.
pub(crate) fn check_path(path: &[Certificate], now: OffsetDateTime) -> Result<(), AuthorityError> {
    path.iter().enumerate().try_for_each(|(below, ca)| check_ca(ca, below, now))
}

/// Checks the CA flag, key usage, path length and dates of a CA with `below` intermediates.
fn check_ca(ca: &Certificate, below: usize, now: OffsetDateTime) -> Result<(), AuthorityError> {
    let parsed = ca.parse()?;
    let info = ca.info()?;
    // RFC 5280, section 4.2.1.3: without the extension, every use is allowed.
    let usage = parsed.key_usage().map_err(|_| ReadError::Fields)?;
    let basic = parsed.basic_constraints().map_err(|_| ReadError::Fields)?;
    let limit = basic.and_then(|basic| usize::try_from(basic.value.path_len_constraint?).ok());
    Err(if !parsed.is_ca() {
        AuthorityError::NotACa(info.subject)
    } else if usage.is_some_and(|usage| !usage.value.key_cert_sign()) {
        AuthorityError::MayNotSign(info.subject)
    } else if let Some(limit) = limit.filter(|limit| *limit < below) {
        AuthorityError::PathLength(info.subject, limit)
    } else if now < info.not_before {
        AuthorityError::NotYetValid(info.subject, info.not_before)
    } else if now > info.not_after {
        AuthorityError::Expired(info.subject, info.not_after)
    } else {
        return Ok(());
    })
}

/// Checks a certificate's usages and names against the constraints of each CA in a [`path`].
///
/// # Errors
/// Returns the first CA that excludes a usage or a name.
pub(crate) fn check_leaf(path: &[Certificate], leaf: &Template) -> Result<(), AuthorityError> {
    for (ca, position) in path.iter().zip(1..) {
        let info = ca.info()?;
        let has = |name: &str| info.extended_key_usage.iter().any(|usage| usage == name);
        // Quorate's own client, rustls, does not accept `any` in an intermediate.
        let allows_all = info.extended_key_usage.is_empty() || has("any") && position == path.len();
        if let Some(usage) = leaf.uses.iter().find(|usage| !allows_all && !has(usage.name())) {
            return Err(AuthorityError::ExtendedUsage(info.subject, usage.name()));
        }
        let names = leaf.alt_names.iter().filter(|name| !permits(ca, name));
        let names: Vec<String> = names.map(AltName::to_string).collect();
        if !names.is_empty() {
            return Err(AuthorityError::NameConstraints(info.subject, names.join(", ")));
        }
    }
    Ok(())
}

/// True unless the CA's name constraints exclude a name. webpki decides, by verifying a throwaway
/// self-signed certificate under those constraints.
pub fn permits(ca: &Certificate, name: &AltName) -> bool {
    let verify = || {
        let name_constraints = webpki::anchor_from_trusted_cert(ca.der()).ok()?.name_constraints?;
        let mut params = CertificateParams::default();
        params.subject_alt_names.push(alt_name::to_rcgen(name).ok()?);
        let key = PrivateKey::generate(KeyAlgorithm::Ed25519).ok()?;
        let trial = Certificate::from(params.self_signed(key.pair()).ok()?);
        let mut anchor = webpki::anchor_from_trusted_cert(trial.der()).ok()?;
        anchor.name_constraints = Some(name_constraints);
        Some(trial.verify(&[], anchor).is_ok())
    };
    verify().unwrap_or(true)
}
