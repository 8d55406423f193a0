//! Decides which cluster an object with a list of `endpoints` refers to.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_engine::plan::ScheduledObject;
use quorate_engine::quorum::ObservedCluster;

use super::probe;
use crate::attrs;

/// Returns the clients of each cluster, followed by the clients of none. A client belongs to the
/// clusters that serve one of its current or planned endpoints, or else to those of its module.
pub(crate) fn by_cluster<'p>(
    clusters: &[Arc<ObservedCluster>],
    clients: impl Iterator<Item = &'p ScheduledObject<'p>>,
) -> Vec<Vec<&'p ScheduledObject<'p>>> {
    let mut cluster_by_url = BTreeMap::new();
    let mut clusters_by_module: BTreeMap<_, BTreeSet<usize>> = BTreeMap::new();
    for (index, cluster) in clusters.iter().enumerate() {
        for (addr, member) in &cluster.members {
            let objects = member.existing.iter().chain(&member.configured);
            for url in objects.filter_map(probe::client_url) {
                cluster_by_url.insert(url, index);
            }
            clusters_by_module.entry(&addr.module).or_default().insert(index);
        }
    }

    let mut groups = vec![Vec::new(); clusters.len()];
    let mut without_cluster = Vec::new();
    for client in clients {
        let objects = client.before.iter().chain(&client.after);
        let endpoints = objects.flat_map(|object| attrs::texts(object, "endpoints"));
        let mut indexes: BTreeSet<usize> =
            endpoints.filter_map(|url| cluster_by_url.get(&url).copied()).collect();
        // Literal members were never in the state, so the members in the module are not theirs.
        if indexes.is_empty() && !has_literal_members(client) {
            indexes = clusters_by_module.get(&client.addr.module).cloned().unwrap_or_default();
        }
        if indexes.is_empty() {
            without_cluster.push(client);
        }
        for index in indexes {
            groups[index].push(client);
        }
    }
    groups.push(without_cluster);
    groups
}

/// Returns true for the resource type of a member.
pub fn is_member(kind: &str) -> bool {
    matches!(kind, "etcd_static_pod" | "etcd_service")
}

/// Returns true for a recorded `etcd_cluster` whose members are written as literal objects, and so
/// were never in the state.
pub(crate) fn has_literal_members(client: &ScheduledObject<'_>) -> bool {
    client.kind() == "etcd_cluster"
        && client.before.is_some()
        && !client.depends_on.iter().any(|block| is_member(&block.block.kind))
}
