//! The operator who revokes certificates.

use std::collections::BTreeSet;

use quorate_engine::diag::NextStep;
use quorate_engine::scope::PlanOptions;

use super::Rng;
use super::coverage::Situation;
use super::run::{FOREVER, Run};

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
        let locked = self.bench.lock();
        let issued = locked.state().certificates.iter();
        let mut serials: BTreeSet<String> = issued.map(|issued| issued.serial.clone()).collect();
        for object in locked.state().objects.values() {
            let attributes = object.record.attributes();
            if let Some(serial) = attributes.get("serial").and_then(|serial| serial.as_str()) {
                serials.remove(serial);
            }
        }
        serials
    }
}
