//! Watches what the steps of one command do to the nodes that worked when it began.
//!
//! It compares the simulated machines before and after each step, and never reads a plan. So it
//! also catches a step that declares the wrong effect.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::world::Query;
use quorate_transport::fake::World;

use super::kubeadm::{COMPONENTS, manifest_path};
use super::{Inner, Simulation, upgrade};

const UNITS: [&str; 2] = ["kubelet.service", "containerd.service"];

/// What a command has done to the nodes.
#[derive(Clone, Debug, Default)]
pub struct NodeReport {
    /// The hosts whose API server has stopped while no other one served.
    pub api_outages: Vec<String>,
    /// What no command may do, even if its plan says so.
    pub violations: Vec<String>,
    /// The largest number of nodes that were disrupted at once.
    pub most_disrupted: usize,
}

#[derive(Clone, Default)]
pub(super) struct NodeWatch {
    /// The watched nodes, by host.
    programs: BTreeMap<String, Programs>,
    /// The hosts that have been disrupted, and not been asked about their health since.
    unchecked: BTreeSet<String>,
    /// The nodes that were cordoned before the command.
    cordoned_before: Vec<String>,
    /// True if a snapshot was saved after the last finished upgrade.
    pub has_snapshot: bool,
    /// The workers that may be disrupted together, and how many of them.
    pool: (BTreeSet<String>, usize),
    report: NodeReport,
}

/// Everything on a machine whose change interrupts its node.
#[derive(Clone, PartialEq)]
struct Programs {
    reboots: u32,
    /// The number of starts, and whether it is active, of each of the [`UNITS`].
    units: [(u32, bool); 2],
    packages: Vec<String>,
    manifests: [Option<String>; 3],
    api_server_version: Option<String>,
}

impl Programs {
    fn of(world: &World) -> Programs {
        let unit = |name: &str| {
            let unit = world.units.get(name).and_then(Option::as_ref);
            let starts = world.starts.get(name).copied().unwrap_or_default();
            (starts, unit.is_some_and(|unit| unit.active == "active"))
        };
        let packages = ["containerd", "containerd.io", "kubelet"].into_iter();
        Programs {
            reboots: world.reboots,
            units: UNITS.map(unit),
            packages: packages.filter_map(|name| world.packages.get(name).cloned()).collect(),
            manifests: COMPONENTS
                .map(|[name, ..]| world.text(&manifest_path(name)).map(str::to_owned)),
            api_server_version: upgrade::api_server_version(world),
        }
    }

    fn has_kubelet(&self) -> bool {
        let [(_, is_active), _] = self.units;
        is_active
    }

    fn stops_api_server_since(&self, earlier: &Programs) -> bool {
        self.reboots != earlier.reboots || self.manifests[0] != earlier.manifests[0]
    }
}

impl Simulation {
    /// Begins to watch a host, if it is a node that works.
    pub fn watch_node(&self, host: &str, world: &World) {
        let mut inner = self.inner();
        let programs = Programs::of(world);
        let is_node = world.text("/etc/kubernetes/kubelet.conf").is_some();
        let is_control_plane = programs.manifests[0].is_some();
        let works = !inner.dead.contains(host)
            && programs.has_kubelet()
            && (!is_control_plane || inner.is_served(host));
        if is_node && works {
            inner.node_watch.programs.insert(host.to_owned(), programs);
        }
        inner.node_watch.cordoned_before = inner.workload.cordoned();
    }

    /// Lets up to `limit` of these workers be disrupted at once, until the watch ends.
    pub fn watch_pool(&self, workers: BTreeSet<String>, limit: usize) {
        self.inner().node_watch.pool = (workers, limit);
    }

    /// Stops watching all nodes, and returns what has happened to them.
    pub fn end_node_watch(&self) -> NodeReport {
        let watch = &mut self.inner().node_watch;
        let has_snapshot = watch.has_snapshot;
        std::mem::replace(watch, NodeWatch { has_snapshot, ..NodeWatch::default() }).report
    }

    /// Makes the next upgrade need a new snapshot.
    pub fn forget_snapshots(&self) {
        self.inner().node_watch.has_snapshot = false;
    }
}

impl Inner {
    /// Judges a step. The simulated processes must not have reacted to it yet.
    pub(super) fn watch_step(&mut self, host: &str, world: &World) {
        let Some(before) = self.node_watch.programs.get(host).cloned() else { return };
        let after = Programs::of(world);
        if after == before {
            return;
        }
        if after.stops_api_server_since(&before) && self.is_only_served(host) {
            self.node_watch.report.api_outages.push(host.to_owned());
        }
        let is_upgraded = after.api_server_version > before.api_server_version;
        if is_upgraded && !self.node_watch.has_snapshot {
            self.node_watch
                .report
                .violations
                .push(format!("{host} was upgraded without a snapshot"));
        }
        let mut disrupted = self.disrupted_nodes();
        disrupted.insert(host.to_owned());
        let watch = &mut self.node_watch;
        let (pool, limit) = &watch.pool;
        let is_batch = disrupted.is_subset(pool) && disrupted.len() <= *limit;
        if disrupted.len() > 1 && !is_batch {
            watch.report.violations.push(format!("{disrupted:?} were disrupted at once"));
        }
        watch.report.most_disrupted = watch.report.most_disrupted.max(disrupted.len());
        if after.has_kubelet() {
            watch.unchecked.insert(host.to_owned());
            watch.programs.insert(host.to_owned(), after);
        } else {
            // The node has left, and nothing is there to check.
            watch.unchecked.remove(host);
            watch.programs.remove(host);
        }
    }

    /// A program starts at once in the simulation, so any query about it stands for the wait.
    pub(super) fn watch_query(&mut self, host: &str, query: &Query) {
        if matches!(query, Query::Api { .. } | Query::Http { .. } | Query::Unit { .. }) {
            self.node_watch.unchecked.remove(host);
        }
    }

    fn is_only_served(&self, host: &str) -> bool {
        let mut others = self.api_servers.keys().filter(|other| *other != host);
        self.is_served(host) && !others.any(|other| self.is_served(other))
    }

    /// A test that watches its nodes names their hosts after them.
    fn disrupted_nodes(&self) -> BTreeSet<String> {
        let watch = &self.node_watch;
        let mut drained = self.workload.cordoned();
        drained.retain(|node| {
            watch.programs.contains_key(node) && !watch.cordoned_before.contains(node)
        });
        watch.unchecked.iter().chain(&drained).cloned().collect()
    }
}
