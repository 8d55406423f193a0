//! Checks that an offline plan equals the real one, whenever its assumptions hold.

use quorate_engine::diag::Fault;
use quorate_engine::scope::PlanOptions;
use quorate_simulator::API_SERVER;

use super::Rng;
use super::coverage::Situation;
use super::run::Run;
use crate::offline::{MOVE_REFUSED, MOVE_WARNED, Review, compare};

/// The number of configurations that are compared at one point of a run.
const EDITS: usize = 2;

/// Drops the details that depend on what earlier changes have left on a host, such as a user.
fn changes_and_refusals(mut review: Review) -> Review {
    review
        .retain(|line| !["step ", "note ", "warning: "].iter().any(|kind| line.starts_with(kind)));
    review
}

impl Run {
    /// If the cluster is converged and healthy, plans random edits both ways, and discards them.
    pub async fn compare_offline_plans(&mut self, rng: &mut Rng) -> Result<(), String> {
        if !self.is_as_recorded().await {
            return Ok(());
        }
        // A reinstalled node has lost the API server that the state records. No plan reports that,
        // because the operator joins such a node.
        let has_manifest = |host: usize| self.hosts[host].world().files.contains_key(API_SERVER);
        if !self.desired.control_planes.clone().all(has_manifest) {
            return Ok(());
        }
        let converged = self.desired.clone();
        let has_unmanaged_binaries = self.has_unmanaged_binaries.get();
        for _ in 0..EDITS {
            let edit = self.any_edit(rng);
            let hcl = self.hcl();
            let old_hosts: Vec<usize> = converged.members.values().map(|(host, _)| *host).collect();
            let mut hosts = self.desired.members.values().map(|(host, _)| *host);
            let new_hosts_are_empty =
                hosts.all(|host| old_hosts.contains(&host) || self.is_empty(host));
            self.desired = converged.clone();
            self.has_unmanaged_binaries.set(has_unmanaged_binaries);
            if !new_hosts_are_empty {
                continue;
            }
            self.log(format!("plan -offline, if: {edit}"));
            let (real, offline) = self.bench.both_reviews(&hcl).await;
            // The state of an adopted cluster lacks some files of its hosts, which an offline plan
            // says that it does not check.
            if self.was_adopted && real.iter().any(|line| line.starts_with("refused: File")) {
                continue;
            }
            // Only the hosts can tell whether a name goes to another machine.
            if real.contains(MOVE_REFUSED) {
                let is_announced = offline.contains(MOVE_WARNED)
                    || offline.iter().any(|line| line.starts_with("refused: "));
                if !is_announced {
                    return Err(format!("the offline plan does not warn | {offline:?}"));
                }
                continue;
            }
            compare(changes_and_refusals(real), &changes_and_refusals(offline))?;
            self.reach(Situation::PlannedOffline);
        }
        Ok(())
    }

    /// Returns true if a real plan has neither changes nor findings.
    pub async fn is_as_recorded(&self) -> bool {
        // Another state may have left files on the hosts that this one does not have.
        if self.has_diverged_states || self.applied.as_ref() != Some(&self.desired) {
            return false;
        }
        let Ok(pending) = self.bench.make_plan(&self.hcl(), &PlanOptions::default()).await else {
            return false;
        };
        let planned = &pending.planned;
        // With quorum, this is only a warning. An offline plan assumes that all members are up.
        if planned.diagnostics.iter().any(|found| found.summary == "Unhealthy members") {
            return false;
        }
        let has_findings = planned.diagnostics.iter().any(|found| found.fault == Fault::External);
        planned.changes.is_empty() && planned.unreached.is_empty() && !has_findings
    }

    fn any_edit(&mut self, rng: &mut Rng) -> String {
        match rng.below(10) {
            0 => self.desired.optional.edit_snapshots(rng),
            1 => self.desired.optional.edit_clients(rng),
            2 => self.desired.optional.edit_restriction(rng),
            3 => format!("move {:?}", self.desired.move_member(rng)),
            _ => self.desired.edit(rng),
        }
    }

    fn is_empty(&self, host: usize) -> bool {
        if self.is_unreachable(host) {
            return false;
        }
        let world = self.hosts[host].world();
        world.files.is_empty() && world.directories.is_empty() && world.packages.is_empty()
    }
}
