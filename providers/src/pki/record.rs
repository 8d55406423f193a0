//! Describes a certificate for the state's record of all certificates.

use quorate_engine::addr::InstanceAddr;
use quorate_engine::provider::{IssuedCertificate, Issuer};
use quorate_engine::value::Value;

use super::profile::{Made, Signed};
use super::{Description, validity};
use crate::tls::{Certificate, CertificateInfo, bundle};

/// Returns the record of a certificate. `pem` has the certificate and its chain, and `cas` the
/// certificates among which its issuer is.
pub fn record(name: String, info: &CertificateInfo, pem: &str, cas: &str) -> IssuedCertificate {
    let ca = bundle::issuer(cas, pem).and_then(|ca| ca.info().ok());
    IssuedCertificate {
        name,
        not_after: validity::rfc3339(info.not_after),
        serial: info.serial.clone(),
        not_before: validity::rfc3339(info.not_before),
        issuer: ca.map(|ca| Issuer { subject: ca.subject, fingerprint: ca.fingerprint }),
        is_client: false,
    }
}

/// Returns the record of a `pki_certificate`, or `None` if it holds no certificate of its own.
pub(super) fn of_object(addr: &InstanceAddr, object: &Value) -> Option<IssuedCertificate> {
    let pem = Made::of(object).certificate_pem()?;
    let info = Certificate::from_pem(&pem).ok()?.info().ok()?;
    // A refresh shows whichever certificate the host has. If that were recorded, a host could get
    // another member's certificate listed as its own, and revoked with it.
    if Description::of(object).fingerprint()? != info.fingerprint {
        return None;
    }
    let cas = Signed::of(object).ca().and_then(|ca| ca.certificate_pem).unwrap_or_default();
    Some(record(addr.instance().to_string(), &info, &pem, &cas))
}
