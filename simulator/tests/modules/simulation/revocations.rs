//! The operator who revokes certificates.

use std::collections::BTreeSet;

use quorate_engine::diag::NextStep;
use quorate_engine::scope::PlanOptions;
use quorate_engine::state::{State, rfc3339};
use quorate_operations::clients::trusted_cas;
use quorate_providers::tls::crl::Serial;

use super::Rng;
use super::coverage::Situation;
use super::optional_inputs::OptionalInputs;
use super::run::{FOREVER, Run};
use crate::registry_with_builtins;

/// The serial number of a client certificate that another tool issued.
const FOREIGN_SERIAL: &str = "3f9c1a7be0d24c55";

impl Run {
    /// Revokes every certificate that the state no longer has an object for, or ends all
    /// revocations. The next apply makes the change.
    pub fn edit_revocations(&mut self, rng: &mut Rng) -> String {
        if !self.desired.optional.revoked_serials.is_empty() && rng.below(2) == 0 {
            self.desired.optional.revoked_serials.clear();
            return "revoke nothing".to_owned();
        }
        self.revoke_former_certificates();
        "revoke all former certificates".to_owned()
    }

    pub fn switch_revoke_on_removal(&mut self) -> String {
        self.revoke(BTreeSet::new());
        let is_on = &mut self.desired.optional.revoke_on_removal;
        *is_on = !*is_on;
        format!("revoke_on_removal = {is_on}")
    }

    /// Checks the lists of a cluster whose plan is empty.
    pub fn check_revocations(&self) -> Result<(), String> {
        let OptionalInputs { revoked_serials, revoke_on_removal, .. } = &self.desired.optional;
        let differ = || Err("the plan is empty, but the revocations differ".to_owned());
        if !revoke_on_removal {
            return if self.simulation.revokes_exactly(revoked_serials) {
                Ok(())
            } else {
                differ()
            };
        }
        let Some(revoked) = self.simulation.revoked_everywhere() else { return differ() };
        let is_revoked =
            |serial: &String| revoked.contains(&Serial::parse(serial).unwrap().to_string());
        if !revoked_serials.iter().all(is_revoked) {
            return differ();
        }
        match self.serials_of_removed_members().into_iter().find(|serial| !is_revoked(serial)) {
            Some(serial) => Err(format!("a removed member's certificate is accepted | {serial}")),
            None => Ok(()),
        }
    }

    /// Returns the unexpired certificates from the current CAs that are recorded under the name of
    /// no configured member.
    fn serials_of_removed_members(&self) -> BTreeSet<String> {
        let locked = self.bench.lock();
        let state = locked.state();
        let trusted = trusted_cas(state, &registry_with_builtins());
        let mut serials = BTreeSet::new();
        for issued in &state.certificates {
            let is_removed = !state.objects.contains_key(&issued.name.parse().unwrap());
            let is_accepted = issued.not_after >= rfc3339(self.bench.env.now)
                && issued.issuer.as_ref().is_some_and(|ca| trusted.contains(&ca.fingerprint));
            if is_removed && is_accepted && !issued.name.contains("apiserver_etcd_client") {
                serials.insert(issued.serial.clone());
            }
        }
        // An operator can take objects out of the state, or use another one.
        if self.has_diverged_states {
            BTreeSet::new()
        } else {
            &serials & &Self::former_serials_in(state)
        }
    }

    pub fn revoke_former_certificates(&mut self) {
        let mut serials = self.former_serials();
        serials.insert(FOREIGN_SERIAL.to_owned());
        self.revoke(serials);
    }

    /// Revokes a member's certificate. If that is refused, replaces it first, as advised.
    pub async fn revoke_certificate_in_use(&mut self, rng: &mut Rng) -> Result<(), String> {
        let block = match self.desired.is_systemd {
            true => "member",
            false => rng.pick(&["server", "peer", "healthcheck_client"]),
        };
        let addr = format!("module.etcd.pki_certificate.{block}[{:?}]", self.desired.pick(rng));
        let Some(serial) = self.serial_of(&addr) else { return Ok(()) };
        self.log(format!("revoke {addr}; apply"));
        self.revoke([serial.clone()].into());
        let result = self.apply(PlanOptions::default(), FOREVER).await?;
        let advice = NextStep::RemoveValue { argument: "revoked_serials", value: serial.clone() };
        if result.next() != Some(&advice) {
            return Ok(());
        }
        self.reach(Situation::RevocationInUseRefused);
        self.log(format!("  as advised: apply -replace {addr}, and revoke it again"));
        self.desired.optional.revoked_serials.remove(&serial);
        let replace = [addr.parse().unwrap()].into();
        self.apply_with_faults(PlanOptions { replace, ..PlanOptions::default() }, rng).await?;
        self.revoke([serial].into());
        Ok(())
    }

    fn revoke(&mut self, serials: BTreeSet<String>) {
        // The module rejects revocations while a member keeps its existing configuration.
        self.desired.keep_existing_config.clear();
        self.desired.optional.revoked_serials.extend(serials);
    }

    pub fn serial_of(&self, addr: &str) -> Option<String> {
        let locked = self.bench.lock();
        let object = locked.state().objects.get(&addr.parse().unwrap())?;
        Some(object.record.attributes().get("serial")?.as_str()?.to_owned())
    }

    /// Returns the serial numbers of the certificates that were renewed or removed.
    fn former_serials(&self) -> BTreeSet<String> {
        Self::former_serials_in(self.bench.lock().state())
    }

    fn former_serials_in(state: &State) -> BTreeSet<String> {
        let issued = state.certificates.iter();
        let mut serials: BTreeSet<String> = issued.map(|issued| issued.serial.clone()).collect();
        for object in state.objects.values() {
            let attributes = object.record.attributes();
            if let Some(serial) = attributes.get("serial").and_then(|serial| serial.as_str()) {
                serials.remove(serial);
            }
        }
        serials
    }
}
