//! What resource types tell the state about certificates and CAs.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::addr::InstanceAddr;

/// A certificate that was issued or imported. The record outlives its object, as the key may.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IssuedCertificate {
    /// The client's name, or the address of the object.
    pub name: String,
    /// The expiry time, in RFC 3339.
    pub not_after: String,
    /// The serial number, in lower-case hex.
    pub serial: String,
    /// The start of the validity period, in RFC 3339.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub not_before: String,
    /// `None` for an imported certificate that no configured CA has signed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer: Option<Issuer>,
    /// True if `cert issue` handed it out, so that no apply renews it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_client: bool,
}

/// The CA that a verifier must trust to accept a certificate. For an intermediate CA, it is the
/// root.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Issuer {
    /// The subject, such as `CN=etcd-ca`. Several CAs can have the same one.
    pub subject: String,
    /// The SHA-256 of the CA's certificate, in lower-case hex.
    pub fingerprint: String,
}

impl IssuedCertificate {
    /// Returns the validity period in Unix seconds, or `None` if the record lacks a part of it.
    pub fn validity(&self) -> Option<RangeInclusive<i64>> {
        let parse = |text: &str| Some(OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp());
        Some(parse(&self.not_before)?..=parse(&self.not_after)?)
    }
}

/// A CA that is no longer in the configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedCa {
    /// The address that it had. Only an object that is created there can bring it back.
    pub address: InstanceAddr,
    /// Its name in the configuration.
    pub name: String,
    /// The SHA-256 of its certificate, in lower-case hex.
    pub fingerprint: String,
    /// Its certificate, or `None` once it is forgotten. The record then stays, so that a revert
    /// cannot trust a compromised CA again even if the configuration supplies the certificate.
    pub certificate_pem: Option<String>,
}

impl RemovedCa {
    /// Returns true if the operator has ruled out trusting this CA again.
    pub fn is_forgotten(&self) -> bool {
        self.certificate_pem.is_none()
    }

    /// Returns true if `addr` is another CA of the same cluster.
    pub(crate) fn is_sibling_of(&self, addr: &InstanceAddr) -> bool {
        self.address.module == addr.module && self.address.block.kind == addr.block.kind
    }
}
