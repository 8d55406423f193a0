//! The record of every certificate that was issued or imported.
//!
//! A certificate is recorded before it reaches a host or a file. Whoever receives it can keep it
//! and report a failure, and a certificate that is not recorded is never revoked.

use super::{State, rfc3339};
use crate::provider::IssuedCertificate;

impl State {
    /// Returns the certificates of `cert issue` that have not expired at the Unix time `now`.
    pub fn client_certificates(&self, now: i64) -> Vec<IssuedCertificate> {
        let now = rfc3339(now);
        let clients = self.certificates.iter().filter(|certificate| certificate.is_client);
        clients.filter(|certificate| certificate.not_after >= now).cloned().collect()
    }
}
