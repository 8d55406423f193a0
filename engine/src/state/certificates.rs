//! The record of every certificate that was issued or imported.
//!
//! A certificate is recorded before it reaches a host or a file. Whoever receives it can keep it
//! and report a failure, and a certificate that is not recorded is never revoked.

use std::collections::BTreeMap;

use super::{State, rfc3339};
use crate::addr::InstanceAddr;
use crate::provider::IssuedCertificate;

impl State {
    /// Returns the certificates of `cert issue` that have not expired at the Unix time `now`.
    pub fn client_certificates(&self, now: i64) -> Vec<IssuedCertificate> {
        let now = rfc3339(now);
        let clients = self.certificates.iter().filter(|certificate| certificate.is_client);
        clients.filter(|certificate| certificate.not_after >= now).cloned().collect()
    }

    /// Gives the certificates of moved objects their new addresses. The removal of a machine finds
    /// its earlier certificates by those.
    pub(crate) fn move_certificates(&mut self, moved_to: &BTreeMap<&InstanceAddr, &InstanceAddr>) {
        let mut names = BTreeMap::new();
        for (from, to) in moved_to {
            if from.deposed.is_none() && to.deposed.is_none() {
                names.insert(from.to_string(), to.to_string());
            }
        }
        let is_moved = |certificate: &IssuedCertificate| {
            !certificate.is_client && names.contains_key(&certificate.name)
        };
        let moved: Vec<_> = self.certificates.extract_if(.., is_moved).collect();
        for certificate in moved {
            let name = names[&certificate.name].clone();
            self.certificates.insert(IssuedCertificate { name, ..certificate });
        }
    }
}
