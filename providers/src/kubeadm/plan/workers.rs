//! Tells the changes that a worker asks for from those that the configuration does.
//!
//! If a new setting fails on a worker, it may be bad, and must reach no other node. A repair only
//! brings back what the node has run with. Its failure says nothing about the other nodes, and a
//! compromised worker can cause both the repair and the failure.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use quorate_engine::addr::InstanceAddr;
use quorate_engine::plan::Job;
use quorate_engine::provider::host_checks::StoredObjects;
use quorate_engine::provider::machines::{ObjectChange, Worker};
use quorate_engine::value::Value;
use quorate_engine::world::Host;

use super::phases::Phase;
use super::{NodePlanner, kind};
use crate::attrs;
use crate::attrs::typed::Names;
use crate::kubeadm::resource::join;
use crate::kubeadm::resource::node_config::NodeAttrs;
use crate::kubeadm::resource::node_config::versions::wanted_version;
use crate::kubeadm::spec::declared::Declared;

/// Returns the workers whose machines run no member and no control plane.
pub(super) fn among(objects: &StoredObjects<'_>) -> Vec<Worker> {
    let mut workers = Vec::new();
    let mut trusted = Vec::new();
    for (addr, object) in objects(&["kubeadm_join"]) {
        match join::worker(&object) {
            Some((name, host)) => workers.push(Worker { addr, name, host: host.into_host() }),
            None => trusted.extend(Host::of_object(&object)),
        }
    }
    if workers.is_empty() {
        return workers;
    }
    let members = objects(&["etcd_service", "etcd_static_pod"]);
    trusted.extend(members.iter().filter_map(|(_, member)| Host::of_object(member)));
    workers.retain(|worker| trusted.iter().all(|host| host.address() != worker.host.address()));
    workers
}

/// The workers of a plan, and what the state has of the objects that can disrupt them.
pub(super) struct Workers {
    hosts: BTreeSet<Host>,
    recorded: BTreeMap<InstanceAddr, Value>,
}

impl Workers {
    pub fn of(stored: &StoredObjects<'_>) -> Workers {
        let hosts: BTreeSet<Host> = among(stored).into_iter().map(|worker| worker.host).collect();
        let kinds = ["host_package", "kubeadm_node", "systemd_service"];
        let recorded = if hosts.is_empty() { Vec::new() } else { stored(&kinds) };
        Workers { hosts, recorded: recorded.into_iter().collect() }
    }

    /// Returns the host of an object that stays on a worker.
    fn host_of(&self, object: &ObjectChange<'_>) -> Option<Host> {
        let host = Host::of_object(object.after?)?;
        (object.destroy.is_none() && self.hosts.contains(&host)).then_some(host)
    }

    /// Returns true if an object on a worker changes only because of what that worker reports.
    pub fn is_repair(&self, object: &ObjectChange<'_>) -> bool {
        let Some(after) = object.after else { return false };
        if self.host_of(object).is_none() {
            return false;
        }
        if kind(object) == "kubeadm_join" {
            return object.before.is_none_or(|before| attrs::same(before, after, &["taints"]));
        }
        let Some(recorded) = self.recorded.get(object.addr) else { return false };
        if kind(object) == "kubeadm_node" {
            return has_same_settings(recorded, after);
        }
        // An interrupted creation has recorded settings with which no node has run.
        if object.is_unfinished && object.before.is_none() {
            return false;
        }
        attrs::same(recorded, after, &["name", "names", "reload_on", "restart_on", "versions"])
    }
}

/// Compares two `kubeadm_node` objects. Another version is no setting, because it has its own turn.
fn has_same_settings(recorded: &Value, planned: &Value) -> bool {
    if Declared::of(recorded).ok() != Declared::of(planned).ok() {
        return false;
    }
    let versions = wanted_version(recorded).zip(wanted_version(planned));
    versions.is_some_and(|(old, new)| old != new)
        || attrs::same(recorded, planned, &[Names::<NodeAttrs>::binary_checksums])
}

impl NodePlanner<'_> {
    /// Returns the jobs on workers whose failure must stop no other machine.
    pub(super) fn contained_jobs(&self) -> Vec<Job> {
        let successors = self.hosts_that_take_pods_of_leaving_workers();
        let disrupting: HashSet<Job> = self.turns.iter().map(|own| own.turn.job).collect();
        let upgrades = self.turns.iter().filter(|own| own.place.phase == Phase::Kubelets);
        let upgrades: HashSet<Job> = upgrades.map(|own| own.turn.job).collect();
        let mut jobs = Vec::new();
        for object in &self.plan.objects {
            let Some((job, _)) = object.apply else { continue };
            let Some(host) = self.workers.host_of(object) else { continue };
            if successors.contains(&host) || upgrades.contains(&job) {
                continue;
            }
            if !disrupting.contains(&job) || self.workers.is_repair(object) {
                jobs.push(job);
            }
        }
        // If one input of a turn fails, another may have installed a package that nothing verifies.
        let contained: HashSet<Job> = jobs.iter().copied().collect();
        let stopping = self.turns.iter().filter(|own| !contained.contains(&own.turn.job));
        let inputs: HashSet<&Job> = stopping.flat_map(|own| &own.turn.inputs).collect();
        jobs.retain(|job| !inputs.contains(job));
        jobs
    }

    /// Returns the hosts on whose joins the drain of a worker counts.
    fn hosts_that_take_pods_of_leaving_workers(&self) -> BTreeSet<&Host> {
        let mut hosts = BTreeSet::new();
        for rollout in self.clusters {
            let mut workers = rollout.cluster.nodes.iter().filter(|node| !node.is_control_plane);
            if workers.any(|node| rollout.leaving.contains(&node.name)) {
                hosts.extend(rollout.joining.iter().map(|node| &node.host));
            }
        }
        hosts
    }
}
