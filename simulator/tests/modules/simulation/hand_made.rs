//! A member that someone has bootstrapped by hand, and what Quorate must not do with it. See "Whose
//! data counts" in `docs/reference/members.md`.

use std::collections::BTreeSet;

use quorate_engine::scope::{Goal, PlanOptions};

use super::Rng;
use super::coverage::Situation;
use super::desired::DATA_DIRS;
use super::outages::Outage;
use super::run::{HOSTS, Run};

/// The hosts with a member that was bootstrapped by hand.
pub(super) struct HandMade {
    with_data: BTreeSet<usize>,
    running: BTreeSet<String>,
}

impl Run {
    /// Bootstraps one member of a working cluster by hand, may stop it, and applies an edit.
    pub async fn bootstrap_member_by_hand(&mut self, rng: &mut Rng) -> Result<(), String> {
        let (host, _) = self.desired.members[&self.desired.pick(rng)];
        // Only the record in the state tells which of two clusters is the real one.
        let is_recorded = self.is_guarded && !self.has_diverged_states;
        let can_spare_it = self.simulation.clusters().len() == 1
            && self.simulation.fault_tolerance() > Some(0)
            && self.simulation.healthy().contains(&format!("h{host}"));
        if !is_recorded || !can_spare_it || self.is_unreachable(host) {
            return Ok(());
        }
        self.bootstrap_by_hand(host);
        if rng.below(2) == 0 {
            self.reach(Situation::HandMadeMemberRuns);
        } else {
            self.reach(Situation::HandMadeMemberIsStopped);
            self.stop_hand_made_members();
        }
        self.edit_and_apply(rng).await?;
        if rng.below(3) > 0 {
            self.converge().await?;
        }
        Ok(())
    }

    /// Restarts the member on a host with new data, as a cluster of its own.
    pub fn bootstrap_by_hand(&mut self, host: usize) {
        let name = format!("h{host}");
        self.log(format!("the member on {name} is bootstrapped by hand"));
        let data_dir = self.simulation.data_dir_on(&name);
        let data_dir = data_dir.as_deref().unwrap_or(DATA_DIRS[self.desired.data_dir]);
        self.simulation.kill(&name);
        self.simulation.replace_data_by_hand(&mut self.hosts[host].world(), data_dir);
        self.recover_host(host);
        self.wait();
        self.clusters += 1;
    }

    /// Stops the members that were bootstrapped by hand, for good.
    pub fn stop_hand_made_members(&mut self) {
        let running = self.simulation.running_hand_made();
        for host in (0..HOSTS).filter(|host| running.contains(&format!("h{host}"))) {
            self.begin_outage(host, Outage::Stopped);
            self.stopped.remove(&host);
        }
    }

    pub fn has_hand_made_data(&self, host: usize) -> bool {
        self.simulation.has_hand_made_data(&self.hosts[host].world())
    }

    pub fn hand_made(&self) -> HandMade {
        HandMade {
            with_data: (0..HOSTS).filter(|host| self.has_hand_made_data(*host)).collect(),
            running: self.simulation.running_hand_made(),
        }
    }

    /// Checks that a command neither started nor grew a hand-made cluster, and that it set the data
    /// aside only on request.
    pub fn check_hand_made_left_alone(
        &self,
        before: &HandMade,
        options: &PlanOptions,
    ) -> Result<(), String> {
        let after = self.hand_made();
        if let Some(host) = after.running.difference(&before.running).next() {
            return Err(format!("a member was started on the data of another cluster | {host}"));
        }
        if self.simulation.has_hand_made_cluster_grown() {
            return Err("a member was added to another cluster".to_owned());
        }
        let has_consent = !options.replace.is_empty() || options.goal == Goal::Destroy;
        if !has_consent && let Some(host) = before.with_data.difference(&after.with_data).next() {
            return Err(format!("the data of another cluster was set aside unasked | h{host}"));
        }
        Ok(())
    }
}
