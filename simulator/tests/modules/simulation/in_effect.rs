//! Checks that the optional inputs are in effect once the plan is empty: on every member's host as
//! configured, and on no other host.

use std::collections::BTreeSet;

use quorate_simulator::FirewallRules;

use super::desired::placement;
use super::optional_inputs::{Restriction, SnapshotJob};
use super::run::{MACHINES, Run};

pub(super) const SNAPSHOT_TIMER: &str = "etcd-snapshot.timer";
pub(super) const SNAPSHOT_SERVICE: &str = "etcd-snapshot.service";
const SNAPSHOT_SCRIPT: &str = "/etc/etcd-snapshot.sh";
/// The flag that `restrict_peers` sets.
pub(super) const RESTRICTION_FLAG: &str = "peer-cert-allowed-hostname";

impl Run {
    pub fn check_optional_inputs_in_effect(&self) -> Result<(), String> {
        (0..MACHINES).try_for_each(|host| self.check_optional_inputs_on(host))?;
        // A member that keeps its existing configuration also keeps its flags.
        if !self.desired.keep_existing_config.is_empty() {
            return Ok(());
        }
        self.check_revocations()?;
        self.check_restriction()
    }

    /// Checks the firewall and the snapshot job of one host.
    pub fn check_optional_inputs_on(&self, host: usize) -> Result<(), String> {
        let mut placements = self.desired.members.values();
        let member = placements.find(|(member_host, _)| *member_host == host);
        let address = member.map(|(_, address)| address.as_str());
        self.check_firewall(host, address.is_some())?;
        match (self.desired.optional.snapshots, address) {
            (Some(job), Some(address)) => self.check_snapshot_job(host, job, address),
            _ => self.check_no_snapshot_job(host),
        }
    }

    fn check_firewall(&self, host: usize, has_member: bool) -> Result<(), String> {
        let expected = if has_member { self.configured_rules() } else { None };
        let loaded = self.simulation.firewall_rules(&format!("h{host}"));
        if loaded != expected {
            return Err(format!(
                "the plan is empty, but a firewall differs | h{host} has {loaded:?}, not {expected:?}"
            ));
        }
        Ok(())
    }

    fn configured_rules(&self) -> Option<FirewallRules> {
        let clients = self.desired.optional.clients?;
        let mut peers: BTreeSet<String> =
            self.desired.members.values().map(|(_, address)| address.clone()).collect();
        peers.insert("127.0.0.1".to_owned());
        let mut clients: BTreeSet<String> = clients.iter().map(ToString::to_string).collect();
        clients.extend(peers.clone());
        for host in self.desired.control_planes.clone() {
            let (_, address) = placement(host);
            clients.insert(address);
        }
        Some(FirewallRules { clients, peers })
    }

    fn check_snapshot_job(
        &self,
        host: usize,
        job: SnapshotJob,
        address: &str,
    ) -> Result<(), String> {
        let stale = |what: &str| {
            Err(format!("the plan is empty, but a snapshot job is stale | h{host}: {what}"))
        };
        let world = self.hosts[host].world();
        let Some(Some(timer)) = world.units.get(SNAPSHOT_TIMER) else { return stale("no timer") };
        if timer.active != "active" || timer.enabled != "enabled" || timer.needs_reload {
            return stale(&format!("{timer:?}"));
        }
        let timer_file = format!("/etc/systemd/system/{SNAPSHOT_TIMER}");
        let expected_lines = [
            (&*timer_file, format!("OnCalendar={}\n", job.schedule)),
            (SNAPSHOT_SCRIPT, format!("head -z -n -{} ", job.keep)),
            (SNAPSHOT_SCRIPT, format!("endpoint='https://{address}:2379'\n")),
        ];
        for (path, line) in expected_lines {
            if !world.text(path).is_some_and(|text| text.contains(&line)) {
                return stale(&format!("{path} lacks {line}"));
            }
        }
        let script = world.text(SNAPSHOT_SCRIPT).unwrap_or_default();
        for variable in ["ETCDCTL_CACERT='", "ETCDCTL_CERT='", "ETCDCTL_KEY='"] {
            let value = script.split_once(variable).and_then(|(_, rest)| rest.split('\'').next());
            if !value.is_some_and(|path| world.files.contains_key(path)) {
                return stale(&format!("there is no file for {variable}{value:?}"));
            }
        }
        Ok(())
    }

    fn check_no_snapshot_job(&self, host: usize) -> Result<(), String> {
        let world = self.hosts[host].world();
        let timer = world.units.get(SNAPSHOT_TIMER).and_then(Option::as_ref);
        let fires =
            timer.is_some_and(|timer| timer.active == "active" || timer.enabled == "enabled");
        if fires || world.files.contains_key(SNAPSHOT_SCRIPT) {
            return Err(format!(
                "the plan is empty, but a snapshot job remains | h{host} {timer:?}"
            ));
        }
        Ok(())
    }

    fn check_restriction(&self) -> Result<(), String> {
        let restricted = self.simulation.count_with_flag(RESTRICTION_FLAG);
        let is_on = restricted == self.desired.members.len();
        let is_off = restricted == 0;
        let is_as_configured = match self.desired.optional.restrict_peers {
            Restriction::On => is_on,
            // A scenario may set the flag itself.
            Restriction::Off => is_off || self.desired.extra_args.contains(RESTRICTION_FLAG),
            Restriction::ModuleDefault => is_on || is_off,
        };
        if !is_as_configured {
            return Err(format!(
                "the plan is empty, but restrict_peers differs | {restricted} members"
            ));
        }
        Ok(())
    }
}
