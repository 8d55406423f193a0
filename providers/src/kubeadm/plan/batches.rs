//! Decides which workers may be down at the same time.
//!
//! The planner, `reboot` and the verifier all take the limits from here.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::provider::host_checks::StoredObjects;
use quorate_engine::value::Text;
use quorate_engine::world::Host;

use super::existing_nodes::{KINDS, MEMBER_KINDS, Transition};
use crate::kubeadm::resource::node_config::NodeAttrs;
use crate::kubeadm::spec::pool::PoolSettings;
use crate::kubeadm::status::Kubernetes;

/// The pool of each worker that is a node before a run and after it.
#[derive(Debug, Default)]
pub struct Pools(BTreeMap<Text, Pool>);

/// A pool of one cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Pool {
    cluster: String,
    name: Option<String>,
    /// How many of its workers a run may take down at once.
    pub limit: usize,
}

impl Pools {
    /// Returns the pools in the state.
    pub fn stored(objects: &StoredObjects<'_>) -> Pools {
        let objects = objects(&KINDS);
        let unchanged = objects.iter().map(|(addr, object)| Transition::unchanged(addr, object));
        Pools::of(&Vec::from_iter(unchanged))
    }

    /// Returns the pools as a plan declares them. New workers take no pods yet, so they do not
    /// raise a percentage.
    pub(crate) fn of(objects: &[Transition<'_>]) -> Pools {
        let mut member_hosts = BTreeSet::new();
        let mut workers: BTreeMap<_, Vec<(Host, PoolSettings)>> = BTreeMap::new();
        for Transition { addr, before, after } in objects {
            if MEMBER_KINDS.contains(&&*addr.block.kind) {
                let hosts = before.iter().chain(after).filter_map(|it| Host::of_object(it));
                member_hosts.extend(hosts.map(|host| host.address()));
            }
            let Some(node) = after else { continue };
            if &*addr.block.kind != "kubeadm_node" || before.is_none() {
                continue;
            }
            if let Some(host) = Host::of_object(node)
                && NodeAttrs::of(node).address().is_none()
            {
                let settings = PoolSettings::of(node);
                let key = (Kubernetes::name_of(&addr.module), settings.name.clone());
                workers.entry(key).or_default().push((host, settings));
            }
        }
        let mut pools = Pools::default();
        for ((cluster, name), workers) in workers {
            let limits = workers.iter().map(|(_, own)| own.max_unavailable.of(workers.len()));
            let pool = Pool { cluster, name, limit: limits.min().unwrap_or(1) };
            pools.0.extend(workers.iter().map(|(host, _)| (host.address(), pool.clone())));
        }
        // Two members that are down at once could cost etcd its quorum.
        pools.0.retain(|address, _| !member_hosts.contains(address));
        pools
    }

    /// Returns `None` for a machine that must be the only one that is down.
    pub(crate) fn of_host(&self, host: &Host) -> Option<&Pool> {
        self.0.get(&host.address())
    }

    /// Divides machines that get the same change into batches, one pool after another.
    ///
    /// The first worker of a pool goes alone, so that a bad change takes down only that one.
    pub fn batches<T>(&self, machines: Vec<T>, host_of: impl Fn(&T) -> &Host) -> Vec<Vec<T>> {
        let mut by_pool: BTreeMap<Option<&Pool>, Vec<T>> = BTreeMap::new();
        for machine in machines {
            by_pool.entry(self.of_host(host_of(&machine))).or_default().push(machine);
        }
        let mut batches = Vec::new();
        for (pool, machines) in by_pool {
            let mut rest = machines.into_iter().peekable();
            let mut width = 1;
            while rest.peek().is_some() {
                batches.push(rest.by_ref().take(width).collect());
                width = pool.map_or(1, |pool| pool.limit);
            }
        }
        batches
    }
}
