//! The laws that hold after each run, however it has ended.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::diag::Diagnostics;
use quorate_providers::etcd::simulation::revision;
use quorate_providers::tls::Certificate;

use super::life::{End, Life, MACHINES};
use super::wish::DATA_DIRS;

/// The world before a run.
pub(super) struct Before {
    pub steps: usize,
    running: BTreeMap<String, (String, String, u32)>,
    away: BTreeSet<usize>,
    /// The last write that any host has.
    stored: Option<u64>,
    /// The last write that clients can read.
    served: Option<u64>,
    api_servers: BTreeMap<String, bool>,
}

impl Life {
    pub fn before(&self) -> Before {
        Before {
            steps: self.steps(),
            running: self.simulation.running(),
            away: self.away(),
            stored: self.stored_revision(),
            served: self.simulation.served_revision(),
            api_servers: self.simulation.api_servers(),
        }
    }

    pub fn away(&self) -> BTreeSet<usize> {
        (0..MACHINES).filter(|host| self.is_away(*host)).collect()
    }

    fn stored_revision(&self) -> Option<u64> {
        self.hosts.iter().flat_map(|host| DATA_DIRS.map(|dir| revision(&host.world(), dir))).max()
    }

    /// No step takes a quorum, or a file that a process reads, and none founds a second cluster.
    pub fn is_unharmed(&self) -> Result<(), String> {
        let (lost, taken) = (self.simulation.trouble(), self.simulation.taken_files());
        if !lost.is_empty() {
            return Err(format!("a step took the quorum | {lost:?}"));
        }
        if !taken.is_empty() {
            return Err(format!("a step took files that are read | {taken:?}"));
        }
        if self.simulation.born() > self.clusters {
            return Err("there is a second cluster".to_owned());
        }
        Ok(())
    }

    /// Data never get older, neither on the disks nor for clients.
    pub fn keeps_data(&self, before: &Before) -> Result<(), String> {
        let (stored, served) = (self.stored_revision(), self.simulation.served_revision());
        if stored < before.stored || served.is_some() && served < before.served {
            return Err(format!(
                "data got older | {:?} to {stored:?}, served: {served:?}",
                before.stored
            ));
        }
        Ok(())
    }

    /// An API server that had an etcd still has one. A run that ends early may leave the one member
    /// down that it uses, and a host may die meanwhile.
    pub fn keeps_api_servers(&self, before: &Before, end: End) -> Result<(), String> {
        let running = self.simulation.running();
        let goes_on = |(host, was)| running.get(host) == Some(was);
        if self.away() != before.away || end != End::Whole && !before.running.iter().all(goes_on) {
            return Ok(());
        }
        let now = self.simulation.api_servers();
        let mut served = before.api_servers.iter().filter(|(_, is_served)| **is_served);
        match served.find(|(host, _)| now.get(*host) != Some(&true)) {
            Some((host, _)) => Err(format!("an API server has lost its etcd | {host}")),
            None => Ok(()),
        }
    }

    /// A wrong clock leaves no certificate on a host that is not valid yet.
    pub fn has_no_certificate_of_the_future(&self) -> Result<(), String> {
        let is_early = |one: &Certificate| {
            one.info().unwrap().not_before.unix_timestamp() > self.bench.env.now
        };
        for host in &self.hosts {
            let world = host.world();
            let all = |path: &str| {
                Certificate::bundle(world.text(path).unwrap_or_default()).unwrap_or_default()
            };
            if let Some(path) = world.files.keys().find(|path| all(path).iter().any(is_early)) {
                return Err(format!("a certificate is not valid yet | {path}"));
            }
        }
        Ok(())
    }

    /// Members that the plan does not name go on as they were.
    pub fn stays(&self, before: &Before, changes: &[String]) -> Result<(), String> {
        let running = self.simulation.running();
        let is_named = |name: &str| {
            let kinds = ["etcd_static_pod", "etcd_service"];
            let addr = |kind| format!("{kind}.member[{name:?}]");
            changes.iter().any(|change| kinds.iter().any(|kind| change.contains(&addr(kind))))
        };
        for (name, (host, _)) in &self.wish.members {
            let has_died = self.is_away(*host) && !before.away.contains(host);
            let host = format!("h{host}");
            let was = before.running.get(&host).filter(|_| !has_died && !is_named(name));
            if was.is_some() && was != running.get(&host) {
                return Err(format!("a member that no plan named has changed | {name} on {host}"));
            }
        }
        Ok(())
    }

    /// "No changes", and nothing else, is said of clusters only that serve.
    pub fn serves(&self, changes: &[String], said: &Diagnostics) -> Result<(), String> {
        let is_silent = changes.is_empty() && said.is_empty() && self.away().is_empty();
        match self.simulation.spare() {
            None if is_silent => Err("no changes, and nobody is served".to_owned()),
            _ => Ok(()),
        }
    }
}
