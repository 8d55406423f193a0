//! The invariants that must hold after every apply, whatever its outcome.

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::sync::Arc;

use quorate_engine::diag::Diagnostics;
use quorate_engine::world::{Op, UnitVerb};
use quorate_providers::tls::{Certificate, CertificateInfo};
use quorate_simulator::revision;
use quorate_transport::fake::{Fake, World};

use super::desired::{BadBinary, DATA_DIRS, RELEASES};
use super::hand_made::HandMade;
use super::outages::{MANIFEST, UNIT};
use super::run::{ApplyStatus, MACHINES, Run};

/// Returns where `etcd_version` installs the etcd of a release.
pub(super) fn binary_of(release: usize) -> String {
    format!("{}/etcd", crate::releases::installed_in(RELEASES[release]))
}

/// The state of the simulation before an apply.
pub(super) struct Before {
    pub steps: usize,
    running: BTreeMap<String, (String, String, u32)>,
    /// The name of each running member, by host.
    names: BTreeMap<String, String>,
    unreachable: BTreeSet<usize>,
    /// The latest revision on any host.
    stored: Option<u64>,
    /// The latest revision that clients can read.
    served: Option<u64>,
    api_servers: BTreeMap<String, bool>,
    /// The hosts with a healthy member.
    healthy: BTreeSet<String>,
    /// For each host, the number of steps that it has run and of files that those have deleted.
    counts: Vec<(usize, usize)>,
    /// The hosts with data on a bare mount point.
    shadowed: BTreeSet<usize>,
    /// The hosts with a process whose certificate is revoked.
    revoked: BTreeSet<String>,
    pub hand_made: HandMade,
}

impl Run {
    pub fn before(&self) -> Before {
        Before {
            steps: self.steps(),
            running: self.simulation.running(),
            names: self.simulation.names(),
            unreachable: self.unreachable(),
            stored: self.stored_revision(self.simulation.served_revision().is_some()),
            served: self.simulation.served_revision(),
            api_servers: self.simulation.api_servers(),
            healthy: self.simulation.healthy(),
            counts: self.hosts.iter().map(|host| counts(&host.world())).collect(),
            shadowed: self.shadowed(),
            revoked: self.simulation.locked_out_by_revocation(),
            hand_made: self.hand_made(),
        }
    }

    /// Adds the steps since `before` to the trace, if `QUORATE_STEPS` is set.
    pub fn log_steps(&self, before: &Before) {
        let hosts = self.hosts.iter().zip(&before.counts).enumerate();
        for (number, (host, (done, _))) in hosts.filter(|_| env::var_os("QUORATE_STEPS").is_some())
        {
            host.world().done[*done..]
                .iter()
                .for_each(|op| self.log(format!("    h{number}: {op}")));
        }
    }

    fn shadowed(&self) -> BTreeSet<usize> {
        let disks = self.unmounted.iter();
        let shadowed = disks.filter(|(host, disk)| disk.is_shadowed(&self.hosts[**host].world()));
        shadowed.map(|(host, _)| *host).collect()
    }

    pub fn unreachable(&self) -> BTreeSet<usize> {
        (0..MACHINES).filter(|host| self.is_unreachable(*host)).collect()
    }

    /// Returns the latest revision on any host. If a cluster `was_serving`, restored data that
    /// never had quorum does not count, because that restore can be abandoned.
    fn stored_revision(&self, was_serving: bool) -> Option<u64> {
        let latest = |host: &Arc<Fake>| {
            let world = host.world();
            let counts = |dir: &&str| !was_serving || self.simulation.has_served(&world, dir);
            DATA_DIRS.into_iter().filter(counts).map(|dir| revision(&world, dir)).max()
        };
        self.hosts.iter().map(|host| latest(host).unwrap_or_default()).max()
    }

    /// Checks that no step broke quorum, deleted a file in use, bootstrapped a second cluster, or
    /// sent a certificate that the state did not record.
    pub fn check_safety(&self) -> Result<(), String> {
        let (lost, taken) = (self.simulation.quorum_losses(), self.simulation.deleted_in_use());
        if !lost.is_empty() {
            return Err(format!("a step caused a loss of quorum | {lost:?}"));
        }
        if !taken.is_empty() {
            return Err(format!("a step deleted files that are in use | {taken:?}"));
        }
        let locked_out = self.simulation.take_locked_out_together();
        if !locked_out.is_empty() {
            return Err(format!("several members could not read their keys | {locked_out:?}"));
        }
        if self.simulation.clusters_formed() > self.clusters {
            return Err("a second cluster was bootstrapped".to_owned());
        }
        if let Some(sent) = self.sent_certificates().iter().find(|sent| !sent.was_recorded) {
            return Err(format!("an unrecorded certificate was sent to a host | {}", sent.serial));
        }
        Ok(())
    }

    /// Checks that no member's data was deleted. Only `destroy` may do that.
    pub fn check_no_data_deleted(&self, before: &Before) -> Result<(), String> {
        for (number, (host, (_, deleted))) in self.hosts.iter().zip(&before.counts).enumerate() {
            let world = host.world();
            // A restored copy holds nothing but the snapshot until a member has started from it,
            // and the copy of a survivor's data nothing that its member lacks.
            let used = world.deleted[*deleted..].iter();
            let used = used.filter(|(_, file)| !file.content.starts_with(b"restored "));
            let mut paths = used.map(|(path, _)| path).filter(|path| !path.contains("/copy/"));
            if let Some(path) = paths.find(|path| path.ends_with("/member/id")) {
                return Err(format!("a step deleted data | h{number}:{path}"));
            }
        }
        Ok(())
    }

    /// Checks that no bad binary was installed, and no member was rebuilt on a bare mount point.
    pub fn check_hosts_usable(&self, before: &Before) -> Result<(), String> {
        if let Some(host) = self.shadowed().difference(&before.shadowed).next() {
            return Err(format!("a member was rebuilt without its file system | h{host}"));
        }
        let has_bad_binary = |host: &Arc<Fake>| {
            let world = host.world();
            let mut installed = (0..RELEASES.len()).filter_map(|of| world.text(&binary_of(of)));
            installed.any(|text| BadBinary::ALL.iter().any(|bad| text == bad.content()))
        };
        match self.hosts.iter().position(has_bad_binary) {
            Some(host) => Err(format!("a bad binary was installed | h{host}")),
            None => Ok(()),
        }
    }

    /// Checks that no member or API server was left with a certificate that a member has revoked.
    pub fn check_no_revoked_certificate_in_use(&self, before: &Before) -> Result<(), String> {
        match self.simulation.locked_out_by_revocation().difference(&before.revoked).next() {
            Some(host) => Err(format!("a revoked certificate is in use | {host}")),
            None => Ok(()),
        }
    }

    /// Checks a successful apply that changed a member's host: the cluster has quorum, and each
    /// remaining member that was healthy or was started is healthy.
    pub fn check_success_implies_health(&self, before: &Before) -> Result<(), String> {
        if self.steps() == before.steps {
            return Ok(());
        }
        let healthy = self.simulation.healthy();
        for (name, (host, _)) in &self.desired.members {
            let has_died = self.is_unreachable(*host) && !before.unreachable.contains(host);
            let world = self.hosts[*host].world();
            let steps = &world.done[before.counts[*host].0..];
            let has_member = world.files.contains_key(MANIFEST)
                || matches!(world.units.get(UNIT), Some(Some(_)));
            if has_member && !steps.is_empty() && self.simulation.fault_tolerance().is_none() {
                let actual = self.simulation.describe();
                return Err(format!("an apply succeeded without quorum | {actual}"));
            }
            let host = format!("h{host}");
            let stays = before
                .running
                .get(&host)
                .is_some_and(|(cluster, id, _)| self.simulation.lists(cluster, id));
            let is_expected =
                stays && before.healthy.contains(&host) || steps.iter().any(starts_member);
            if is_expected && !has_died && !healthy.contains(&host) {
                return Err(format!("an apply succeeded with an unhealthy member | {name}"));
            }
        }
        Ok(())
    }

    /// Checks that the revision never decreases, on disk or for clients.
    pub fn check_no_data_loss(&self, before: &Before) -> Result<(), String> {
        let stored = self.stored_revision(before.served.is_some());
        let served = self.simulation.served_revision();
        if stored < before.stored || served.is_some() && served < before.served {
            return Err(format!(
                "the revision decreased | {:?} to {stored:?}, served: {served:?}",
                before.stored
            ));
        }
        Ok(())
    }

    /// Checks that every API server that could reach etcd still can. Skipped if a host died, or if
    /// an incomplete apply may have left down the only member that a server uses.
    pub fn check_api_servers_keep_etcd(
        &self,
        before: &Before,
        status: ApplyStatus,
    ) -> Result<(), String> {
        let running = self.simulation.running();
        let is_unchanged = |(host, was)| running.get(host) == Some(was);
        if self.unreachable() != before.unreachable
            || status != ApplyStatus::Complete && !before.running.iter().all(is_unchanged)
        {
            return Ok(());
        }
        let now = self.simulation.api_servers();
        let mut served = before.api_servers.iter().filter(|(_, is_served)| **is_served);
        match served.find(|(host, _)| now.get(*host) != Some(&true)) {
            Some((host, _)) => Err(format!("an API server lost access to etcd | {host}")),
            None => Ok(()),
        }
    }

    /// Checks that clock skew left no certificate on a host that is not valid yet.
    pub fn check_no_future_certificates(&self) -> Result<(), String> {
        match self.find_certificate(|of| of.not_before.unix_timestamp() > self.bench.env.now) {
            Some(path) => Err(format!("a certificate is not valid yet | {path}")),
            None => Ok(()),
        }
    }

    pub fn has_expired_certificates(&self) -> bool {
        self.find_certificate(|of| of.not_after.unix_timestamp() < self.bench.env.now).is_some()
    }

    /// Returns the path of a file on any host with a matching certificate.
    fn find_certificate(&self, is_match: impl Fn(CertificateInfo) -> bool) -> Option<String> {
        self.hosts.iter().find_map(|host| {
            let world = host.world();
            let has_match = |path: &&String| {
                let all = Certificate::bundle(world.text(path).unwrap_or_default());
                all.unwrap_or_default().iter().any(|one| is_match(one.info().unwrap()))
            };
            world.files.keys().find(has_match).cloned()
        })
    }

    /// Checks that members which the plan does not mention keep running unchanged.
    pub fn check_unplanned_members_unchanged(
        &self,
        before: &Before,
        changes: &[String],
    ) -> Result<(), String> {
        let running = self.simulation.running();
        let is_named = |name: &str| {
            let kinds = ["etcd_static_pod", "etcd_service"];
            let addr = |kind| format!("{kind}.member[{name:?}]");
            changes.iter().any(|change| kinds.iter().any(|kind| change.contains(&addr(kind))))
        };
        for (name, (host, _)) in &self.desired.members {
            let has_died = self.is_unreachable(*host) && !before.unreachable.contains(host);
            let host = format!("h{host}");
            // The member that runs there may be another one, whose name has yet to leave the host.
            let is_planned =
                is_named(name) || before.names.get(&host).is_some_and(|name| is_named(name));
            if has_died || is_planned {
                continue;
            }
            let was = before.running.get(&host);
            if was.is_some() && was != running.get(&host) {
                return Err(format!("a member changed that is not in the plan | {name} on {host}"));
            }
        }
        Ok(())
    }

    /// Checks that an empty plan without warnings implies that the cluster has quorum.
    pub fn check_empty_plan_implies_quorum(
        &self,
        changes: &[String],
        diagnostics: &Diagnostics,
    ) -> Result<(), String> {
        let exits_with_0 = diagnostics.worst_fault().is_none() && self.unreachable().is_empty();
        let is_silent = changes.is_empty() && exits_with_0;
        match self.simulation.fault_tolerance() {
            None if is_silent => Err("the plan is empty, but there is no quorum".to_owned()),
            _ => Ok(()),
        }
    }
}

fn counts(world: &World) -> (usize, usize) {
    (world.done.len(), world.deleted.len())
}

fn starts_member(op: &Op) -> bool {
    match op {
        Op::WriteFile { path, .. } => path == MANIFEST,
        Op::Unit { name, verb: UnitVerb::Start | UnitVerb::Restart } => name == UNIT,
        _ => false,
    }
}
