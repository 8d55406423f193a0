//! Checks that a host that is off delays only itself: everything on the other hosts converges,
//! unless the plan names a safety rule that holds it back.

use quorate_engine::plan::UnreachableHost;
use quorate_engine::scope::PlanOptions;

use super::Rng;
use super::run::{ApplyStatus, FOREVER, MACHINES, Run};
use crate::{Planned, text};

impl Run {
    /// Checks that a plan skips no object that spans hosts without naming a rule. Nearly everything
    /// else depends on those.
    pub fn check_skipped_objects_have_a_rule(&self, planned: &Planned) -> Result<(), String> {
        if planned.unreached.iter().any(|host| !host.held_back.is_empty()) {
            return Ok(());
        }
        for UnreachableHost { host, objects, .. } in &planned.unreached {
            let kinds = ["etcd_cluster", "kubeadm_cluster", "kubeadm_external_etcd"];
            let mut spanning = objects.iter().filter(|addr| kinds.contains(&&*addr.block.kind));
            // One that is no longer configured is removed from all of its hosts at once.
            let is_configured =
                |kind: &str| kind == "etcd_cluster" || !self.desired.control_planes.is_empty();
            if let Some(addr) = spanning.find(|addr| is_configured(&addr.block.kind)) {
                return Err(format!("an object is skipped without a rule | {addr} for {host}"));
            }
        }
        Ok(())
    }

    /// Turns one host of a converged cluster off, and changes the inputs that restart no member.
    /// One apply must change all other hosts, and the host must catch up when it returns.
    pub async fn converge_without_one_host(&mut self, rng: &mut Rng) -> Result<(), String> {
        // Neither state is complete then, so the hosts need not match the configuration.
        if self.has_diverged_states {
            return Ok(());
        }
        let members = self.desired.members.values().map(|(host, _)| *host);
        let hosts: Vec<usize> = members.chain(self.desired.control_planes.clone()).collect();
        let off = rng.pick(&hosts);
        self.kill_host(off);
        self.wait();
        let has_quorum = self.simulation.fault_tolerance().is_some();
        if has_quorum {
            let snapshots = self.desired.optional.edit_snapshots(rng);
            let clients = self.desired.optional.edit_clients(rng);
            self.log(format!("h{off} is off; {snapshots}, {clients}"));
            self.check_others_converge(off).await?;
        }
        self.converge().await
    }

    async fn check_others_converge(&mut self, off: usize) -> Result<(), String> {
        let result = self.apply(PlanOptions::default(), FOREVER).await?;
        if result.status != ApplyStatus::Complete {
            return Err(format!("one host blocks the others | {}", text(&result.diagnostics)));
        }
        let (planned, _) = self.bench.attempt(&self.hcl(), PlanOptions::default(), false).await?;
        let rules: Vec<_> = planned.unreached.iter().flat_map(|host| &host.held_back).collect();
        if !planned.changes.is_empty() || !rules.is_empty() {
            return Err(format!("one host delays the others | {:?} {rules:?}", planned.changes));
        }
        let mut others = (0..MACHINES).filter(|host| *host != off);
        others.try_for_each(|host| self.check_optional_inputs_on(host))
    }
}
