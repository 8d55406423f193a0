//! The public certificates of CAs that an apply has removed.
//!
//! The last step of a CA rotation locks out every client that was overlooked. With the certificate,
//! reverting that step lets them back in. The key is not kept: the CA can never sign again.

use super::State;
use crate::addr::InstanceAddr;
use crate::provider::RemovedCa;

impl State {
    /// Returns the CAs that were removed from an address.
    pub(crate) fn cas_removed_from(&self, addr: &InstanceAddr) -> Vec<RemovedCa> {
        self.removed_cas.iter().filter(|ca| ca.address == *addr).cloned().collect()
    }

    pub(super) fn add_removed_ca(&mut self, removed: &RemovedCa) {
        // A state that was pushed back has the CA again, which does not undo `cert forget`.
        let is_forgotten = self
            .removed_cas
            .iter()
            .any(|ca| ca.is_forgotten() && ca.fingerprint == removed.fingerprint);
        if is_forgotten {
            return;
        }
        // No client depends on a CA that has issued nothing, as in a rotation that was abandoned
        // after its first step. Its name is free for a CA that can sign.
        let may_have_issued = self.certificates.iter().any(|certificate| {
            let issuer = certificate.issuer.as_ref();
            issuer.is_none_or(|issuer| issuer.fingerprint == removed.fingerprint)
        });
        if may_have_issued {
            // After an interrupted revert, the earlier record is still there.
            self.drop_ca_removed_from(&removed.address);
            self.removed_cas.push(removed.clone());
        }
    }

    pub(super) fn forget_ca(&mut self, fingerprint: &str) {
        for ca in self.removed_cas.iter_mut().filter(|ca| ca.fingerprint == fingerprint) {
            ca.certificate_pem = None;
        }
    }

    /// Keeps the CAs forgotten that the state which this one replaces has forgotten.
    pub(super) fn inherit_forgotten_cas(&mut self, previous: &State) {
        for forgotten in previous.removed_cas.iter().filter(|ca| ca.is_forgotten()) {
            self.forget_ca(&forgotten.fingerprint);
            if !self.removed_cas.contains(forgotten) {
                self.removed_cas.push(forgotten.clone());
            }
        }
    }

    /// Drops the certificate of a CA whose address has an object again.
    pub(super) fn drop_ca_removed_from(&mut self, addr: &InstanceAddr) {
        self.removed_cas.retain(|ca| ca.is_forgotten() || ca.address != *addr);
    }

    /// Drops the certificates of a cluster's removed CAs if `gone` was its last CA. A new cluster
    /// at the same address needs a CA that can sign.
    pub(super) fn drop_cas_without_successor(&mut self, gone: &InstanceAddr) {
        let objects = &self.objects;
        self.removed_cas.retain(|ca| {
            let is_affected = !ca.is_forgotten() && ca.is_sibling_of(gone);
            !is_affected || objects.keys().any(|addr| ca.is_sibling_of(addr))
        });
    }

    /// Moves removed CAs into the module to which their successor moves.
    pub(crate) fn move_removed_cas(&mut self, from: &InstanceAddr, to: &InstanceAddr) {
        for ca in self.removed_cas.iter_mut().filter(|ca| ca.is_sibling_of(from)) {
            ca.address.module = to.module.clone();
        }
    }
}
