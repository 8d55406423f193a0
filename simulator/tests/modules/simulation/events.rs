//! Generates the random events of a simulation run.

use std::time::Duration;

use quorate_engine::scope::{Extent, Goal, PlanOptions};
use quorate_transport::fake::HostFault;

use super::Rng;
use super::desired::BadBinary;
use super::outages::Outage;
use super::run::{FOREVER, HOSTS, Run};
use super::script::Act;

/// Clock skews in seconds: an hour, 400 days and 11 years.
const JUMPS: [i64; 5] = [3_600, -3_600, 34_560_000, -34_560_000, 346_896_000];

const OUTAGES: [Outage; 4] =
    [Outage::Stopped, Outage::Crashing, Outage::PeerPortBlocked, Outage::Unmounted];

impl Run {
    pub async fn event(&mut self, rng: &mut Rng) -> Result<(), String> {
        match rng.below(30) {
            0..10 => self.external_event(rng).await,
            10 => self.restore_with_faults(rng).await?,
            11 => self.converge().await?,
            12 => self.apply_with_stale_state().await?,
            13 => self.apply_with_clock_skew(rng).await?,
            14 if rng.below(3) == 0 => self.adopt_with_ca_key().await?,
            14 if rng.below(2) == 0 => self.restore_minority().await?,
            15 => self.edit_and_apply_later(rng).await?,
            16..19 => {
                self.outage_of_members(rng);
                self.edit_and_apply_later(rng).await?;
                if rng.below(2) == 0 {
                    self.recover_all();
                }
            }
            19 if self.desired.is_systemd => self.apply_bad_binary(rng).await?,
            _ if self.enables_auth => self.enable_auth(rng).await?,
            _ => self.edit_and_apply(rng).await?,
        }
        self.wait();
        self.check_safety()
    }

    /// Sometimes precedes an event with another. Most are edits that stay pending, so that they
    /// meet whatever the next event does, and cost no apply of their own.
    pub async fn preceding_event(&mut self, rng: &mut Rng) -> Result<(), String> {
        let can_revoke = self.desired.supports_revocation();
        let edit = match rng.below(32) {
            0..4 => self.desired.optional.edit_snapshots(rng),
            4..8 => self.desired.optional.edit_clients(rng),
            8..11 => self.desired.optional.edit_restriction(rng),
            11 if can_revoke => self.edit_revocations(rng),
            12 => return self.replace_host_under_its_name(rng).await,
            13 if can_revoke => return self.revoke_certificate_in_use(rng).await,
            14 => return self.reuse_name_and_host(rng).await,
            15..18 => return self.bootstrap_member_by_hand(rng).await,
            18 if can_revoke => self.switch_revoke_on_removal(),
            _ => return Ok(()),
        };
        self.log(edit);
        Ok(())
    }

    /// Gives a member's name to another host. If the cluster can spare the member, its host is
    /// reinstalled first. Otherwise the edit stays pending, and a plan refuses it.
    async fn replace_host_under_its_name(&mut self, rng: &mut Rng) -> Result<(), String> {
        let is_converged = self.is_as_recorded().await;
        let Some((name, (host, _))) = self.desired.move_member(rng) else { return Ok(()) };
        self.log(format!("{name} moves to {:?}", self.desired.members[&name]));
        if is_converged && self.simulation.fault_tolerance() > Some(0) {
            self.log(format!("h{host} is reinstalled"));
            self.wipe(host);
            self.recover_host(host);
            self.wait();
        }
        Ok(())
    }

    /// Gives a member's name to another host, and its previous host a new name.
    async fn reuse_name_and_host(&mut self, rng: &mut Rng) -> Result<(), String> {
        let Some((name, previous)) = self.desired.move_member(rng) else { return Ok(()) };
        self.log(format!("{name} moves to {:?}", self.desired.members[&name]));
        // This is refused, unless the previous host is off or empty.
        if rng.below(3) == 0 {
            self.apply_with_faults(PlanOptions::default(), rng).await?;
        }
        let new_name = self.desired.unused_name_like(&name);
        self.log(format!("add {new_name} at {previous:?}"));
        self.desired.members.insert(new_name, previous);
        if rng.below(3) > 0 {
            self.converge().await?;
        }
        Ok(())
    }

    /// Applies the configuration, possibly with a fault or a kill.
    pub async fn apply_with_faults(
        &mut self,
        options: PlanOptions,
        rng: &mut Rng,
    ) -> Result<(), String> {
        let faults = self.maybe_inject_fault(rng);
        let (bound, killed) = time_limit(rng);
        self.log(format!("apply{faults}{killed}"));
        self.apply(options, bound).await.map(drop)
    }

    /// Triggers an event that Quorate does not cause.
    pub async fn external_event(&mut self, rng: &mut Rng) {
        let host = self.any_host(rng);
        let name = format!("h{host}");
        let votes = self.simulation.running().contains_key(&name);
        let tolerates_failure = self.simulation.fault_tolerance() > Some(0);
        // Occasionally, inject more failures than the cluster tolerates.
        let may_fail = !votes || tolerates_failure || rng.below(8) == 0;
        match rng.below(13) {
            0 if may_fail => {
                self.log(format!("{name} dies"));
                self.kill_host(host);
            }
            1 => {
                self.log(format!("{name} becomes unreachable"));
                self.act(Act::Unreachable(host));
                self.hosts[host].world().fault = Some((0, HostFault::Unreachable));
            }
            2 if may_fail => {
                self.log(format!("{name} is reinstalled"));
                self.wipe(host);
                self.recover_host(host);
            }
            3 if may_fail => {
                self.log(format!("{name} loses its data directory"));
                self.lose_data(host);
            }
            4 => {
                self.log(format!("{name} is back"));
                self.recover_host(host);
            }
            5 => {
                let days = [20, 200, 300, 400][rng.below(4)];
                self.log(format!("{days} days pass"));
                self.advance_days(days).await;
            }
            6 if tolerates_failure => {
                let voters = self.simulation.voters();
                let name = &voters[rng.below(voters.len())];
                self.log(format!("etcdctl member remove {name}"));
                self.act(Act::RemoveMember(name.clone()));
                self.simulation.remove_by_hand(name);
            }
            7 if tolerates_failure && host < HOSTS => {
                let url = format!("https://10.0.0.{}:2380", 10 + host);
                let is_learner = rng.below(2) == 0;
                self.log(format!("etcdctl member add {url}, learner: {is_learner}"));
                self.simulation.add_by_hand(&url, is_learner);
                self.act(Act::AddMember { peer_url: url, is_learner });
            }
            8 => {
                self.log("the network is interrupted");
                self.simulation.drop_connections();
            }
            9 | 10 if may_fail => self.begin_outage(host, OUTAGES[rng.below(OUTAGES.len())]),
            11 => {
                self.log("a client injects log lines");
                self.inject_log_lines();
            }
            _ => self.recover_all(),
        }
        self.wait();
    }

    /// Enables authentication and applies an edit. The operator grants access only afterward.
    async fn enable_auth(&mut self, rng: &mut Rng) -> Result<(), String> {
        self.log("etcdctl auth enable");
        self.enables_auth = false;
        self.simulation.enable_auth();
        self.edit_and_apply(rng).await?;
        self.log("etcdctl user grant-role");
        self.simulation.grant_root("kube-etcd-healthcheck-client");
        // As docs/connect-clients.md asks, a member's user exists before the member does. All names
        // have this prefix, including those that a refusal advises.
        self.simulation.grant_root_by_prefix("m");
        Ok(())
    }

    /// Takes one member, a random subset or all members out of the cluster.
    fn outage_of_members(&mut self, rng: &mut Rng) {
        let (outage, one) = (OUTAGES[rng.below(OUTAGES.len())], self.desired.pick(rng));
        let extent = rng.below(3);
        for (name, (host, _)) in self.desired.members.clone() {
            if name == one || extent == 0 || extent == 1 && rng.below(2) == 0 {
                self.begin_outage(host, outage);
            }
        }
    }

    /// Edits the configuration and applies it, possibly in part and with injected faults.
    pub async fn edit_and_apply(&mut self, rng: &mut Rng) -> Result<(), String> {
        let edit = self.desired.edit(rng);
        let (options, words) = self.any_options(rng);
        let faults = self.maybe_inject_fault(rng);
        let faults = faults + &self.delay(rng);
        let (bound, killed) = time_limit(rng);
        self.log(format!("{edit}; apply{words}{faults}{killed}"));
        self.apply(options, bound).await.map(drop)
    }

    /// Edits the configuration and makes a plan, which is saved or waits at its prompt. External
    /// events happen before it is applied.
    pub async fn edit_and_apply_later(&mut self, rng: &mut Rng) -> Result<(), String> {
        let edit =
            if rng.below(2) == 0 { self.desired.change_flag() } else { self.desired.edit(rng) };
        let (options, words) = self.any_options(rng);
        let is_saved = rng.below(2) == 0;
        self.log(format!("{edit}; plan{words}{}", if is_saved { " -out" } else { "" }));
        let mut plan = self.plan(options).await?;
        if is_saved {
            plan = self.save(plan);
        }
        // Most outages end, and some move to another member.
        let course = rng.below(4);
        if course > 0 {
            self.recover_all();
        }
        if course == 1 {
            let (host, _) = self.desired.members[&self.desired.pick(rng)];
            self.begin_outage(host, OUTAGES[rng.below(OUTAGES.len())]);
        }
        for _ in 0..rng.below(3) {
            match rng.below(4) {
                0 => self.outage_of_members(rng),
                _ => self.external_event(rng).await,
            }
        }
        let (faults, (bound, killed)) = (self.maybe_inject_fault(rng), time_limit(rng));
        self.log(format!("apply that plan{faults}{killed}"));
        self.apply_plan(plan, bound).await.map(drop)
    }

    /// Returns random plan options, and their description for the trace.
    fn any_options(&self, rng: &mut Rng) -> (PlanOptions, String) {
        let addr = self.desired.addr_of(&self.desired.pick(rng));
        let only = Extent::Only(vec![addr.parse().unwrap()]);
        let plain = PlanOptions::default();
        let (how, options) = match rng.below(13) {
            0 => ("-replace", PlanOptions { replace: [addr.parse().unwrap()].into(), ..plain }),
            1 => ("-target", PlanOptions { extent: only, ..plain }),
            2 => ("-exclude", exclude(&addr)),
            3 if self.simulation.fault_tolerance() > Some(0) => {
                ("-destroy -target", PlanOptions { extent: only, goal: Goal::Destroy, ..plain })
            }
            _ => return (plain, String::new()),
        };
        (options, format!(" {how} {addr}"))
    }

    /// Applies an edit together with a bad binary, which the operator then takes back.
    async fn apply_bad_binary(&mut self, rng: &mut Rng) -> Result<(), String> {
        self.desired.bad_binary = Some(BadBinary::ALL[rng.below(BadBinary::ALL.len())]);
        self.log(format!("mirror: {:?}", self.desired.bad_binary));
        self.edit_and_apply(rng).await?;
        self.desired.bad_binary = None;
        self.applied.iter_mut().for_each(|applied| applied.bad_binary = None);
        Ok(())
    }

    /// Applies the current configuration with a stale copy of the state.
    async fn apply_with_stale_state(&mut self) -> Result<(), String> {
        // With two states and two clusters, nothing tells which data is the right one.
        if (0..HOSTS).any(|host| self.has_hand_made_data(host)) {
            return Ok(());
        }
        let now = self.state_files();
        let Some(old) = self.old_state.replace(now.clone()) else { return Ok(()) };
        self.log("apply with a stale copy of the state");
        self.put_state_files(&old);
        let steps = self.steps();
        let end = self.apply(PlanOptions::default(), FOREVER).await;
        if self.steps() != steps {
            self.other_state = Some(self.state_files());
            self.has_diverged_states = true;
        }
        self.put_state_files(&now);
        end.map(drop)
    }

    /// May schedule a fault on a random host. Returns its description for the trace.
    pub fn maybe_inject_fault(&self, rng: &mut Rng) -> String {
        let (host, after) = (self.any_host(rng), rng.below(25));
        let kinds = [HostFault::Fail, HostFault::Drop, HostFault::DiskFull];
        let mut world = self.hosts[host].world();
        match kinds.get(rng.below(6)) {
            Some(fault) if world.fault.is_none() => {
                world.fault = Some((after, *fault));
                format!("; {fault:?} on h{host} after {after} steps")
            }
            _ => String::new(),
        }
    }

    fn any_host(&self, rng: &mut Rng) -> usize {
        rng.below(HOSTS.max(self.desired.control_planes.end))
    }

    /// May make members time out, or invalidate the next plan's observations before it is approved.
    fn delay(&self, rng: &mut Rng) -> String {
        let (host, simulation) = (rng.below(HOSTS), self.simulation.clone());
        let late: Vec<String> =
            (0..HOSTS).filter(|_| rng.below(2) == 0).map(|host| format!("h{host}")).collect();
        match rng.below(16) {
            0 => {
                simulation.overload(late.clone());
                format!("; members on {late:?} time out")
            }
            1 => {
                simulation.overload(late.clone());
                self.before_apply(move || simulation.overload([]));
                format!("; members on {late:?} time out during the plan")
            }
            2 if simulation.fault_tolerance() > Some(0) && !self.is_unreachable(host) => {
                self.kill_before_apply(host);
                format!("; h{host} dies before the plan is approved")
            }
            _ => String::new(),
        }
    }

    pub fn kill_before_apply(&self, host: usize) {
        let (simulation, machine) = (self.simulation.clone(), self.hosts[host].clone());
        self.before_apply(move || {
            simulation.kill(&format!("h{host}"));
            machine.fault(0, HostFault::Unreachable);
        });
    }

    /// Schedules an event between the next plan and its first step.
    pub fn before_apply(&self, event: impl FnOnce() + Send + 'static) {
        *self.bench.before_apply.lock().unwrap() = Some(Box::new(event));
    }

    /// Skews the operator's or a host's clock for the duration of one apply.
    async fn apply_with_clock_skew(&mut self, rng: &mut Rng) -> Result<(), String> {
        let (seconds, host) = (JUMPS[rng.below(JUMPS.len())], format!("h{}", self.any_host(rng)));
        if rng.below(2) == 0 {
            self.log(format!("the operator's clock is {seconds} s ahead"));
            self.set_operator_clock(seconds).await;
        } else {
            self.log(format!("the clock of {host} is {seconds} s ahead"));
            self.simulation.set_clock(&host, seconds);
        }
        if rng.below(4) == 0 {
            self.log("apply -renew-only");
            self.apply(Goal::RenewOnly.into(), FOREVER).await?;
        } else {
            self.edit_and_apply(rng).await?;
        }
        self.set_operator_clock(0).await;
        self.simulation.set_clock(&host, 0);
        self.check_no_future_certificates()
    }

    async fn restore_with_faults(&mut self, rng: &mut Rng) -> Result<(), String> {
        self.snapshots += 1;
        let (faults, (bound, killed)) = (self.maybe_inject_fault(rng), time_limit(rng));
        let hosts = self.desired.members.values().map(|(host, _)| *host);
        let mut hosts = hosts.filter(|host| !self.is_unreachable(*host));
        self.snapshot_host = hosts.nth(self.steps() % 6);
        let place = self.snapshot_host.map(|host| format!(" on h{host}")).unwrap_or_default();
        self.log(format!("restore a snapshot{place}{faults}{killed}"));
        self.abandon_unreachable_hosts();
        let result = self.restore_from(Some(self.snapshot()), bound).await;
        self.snapshot_host = None;
        result.map(drop)
    }

    /// A majority appears permanently lost, then returns after the minority has been restored.
    pub async fn restore_minority(&mut self) -> Result<(), String> {
        self.converge().await?;
        let hosts = self.desired.members.values().map(|(host, _)| *host);
        let majority: Vec<usize> = hosts.skip((self.desired.members.len() - 1) / 2).collect();
        self.log(format!("the hosts {majority:?} die, and are back after a restore"));
        majority.iter().for_each(|host| self.kill_host(*host));
        self.snapshots += 1;
        let snapshot = self.steps().is_multiple_of(2).then(|| self.snapshot());
        self.restore_from(snapshot, FOREVER).await?;
        majority.iter().for_each(|host| self.recover_host(*host));
        Ok(())
    }
}

/// Returns a random time limit after which the apply is killed, and its description.
pub(super) fn time_limit(rng: &mut Rng) -> (Duration, String) {
    let Some(max_ms) = [10_000, 40_000, 40_000, 200_000].get(rng.below(8)) else {
        return (FOREVER, String::new());
    };
    let bound = Duration::from_millis(100 + rng.below(*max_ms) as u64);
    (bound, format!("; killed after {bound:?}"))
}

/// Returns plan options that exclude an address.
pub(super) fn exclude(addr: &str) -> PlanOptions {
    PlanOptions { extent: Extent::Except(vec![addr.parse().unwrap()]), ..PlanOptions::default() }
}
