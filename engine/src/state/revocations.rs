//! The record of the certificates that removed machines have had.

use std::collections::{BTreeMap, BTreeSet};

use super::State;
use crate::addr::{InstanceAddr, ModuleInstance};
use crate::provider::revocations::{Revocation, SERIAL};

impl State {
    /// Returns the serial numbers that the members of each module can reject from now on.
    pub(crate) fn revoked_serials(&self) -> BTreeMap<&ModuleInstance, BTreeSet<String>> {
        let mut revoked: BTreeMap<_, BTreeSet<String>> = BTreeMap::new();
        if self.revocations.is_empty() {
            return revoked;
        }
        let objects = self.objects.values();
        let held: BTreeSet<&str> =
            objects.filter_map(|stored| stored.record.attributes().get(SERIAL)?.as_str()).collect();
        for revocation in &self.revocations {
            if revocation.is_in_effect(&held) {
                let serials = revocation.serials.iter().cloned();
                revoked.entry(&revocation.module).or_default().extend(serials);
            }
        }
        revoked
    }

    /// Lets the revocations of a module follow its objects to another one. The old module keeps
    /// them for as long as it has objects, because its members may be among those.
    pub(crate) fn move_revocations(&mut self, from: &InstanceAddr, to: &InstanceAddr) {
        if from.module == to.module || self.revocations.is_empty() {
            return;
        }
        let mut moved = Vec::new();
        for revocation in self.revocations.iter().filter(|it| it.module == from.module) {
            moved.push(Revocation { module: to.module.clone(), ..revocation.clone() });
        }
        self.revocations.extend(moved);
        if !self.objects.keys().any(|addr| addr.module == from.module) {
            self.revocations.retain(|revocation| revocation.module != from.module);
        }
    }
}
