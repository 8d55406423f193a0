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
    let (mut by_url, mut by_module) = (BTreeMap::new(), BTreeMap::<_, BTreeSet<usize>>::new());
    for (number, cluster) in clusters.iter().enumerate() {
        for (addr, member) in &cluster.members {
            let urls =
                member.existing.iter().chain(&member.configured).filter_map(probe::client_url);
            by_url.extend(urls.map(|url| (url, number)));
            by_module.entry(&addr.module).or_default().insert(number);
        }
    }
    let (mut all, none) = (vec![Vec::new(); clusters.len() + 1], BTreeSet::from([clusters.len()]));
    for client in clients {
        let urls =
            client.before.iter().chain(&client.after).flat_map(|of| attrs::texts(of, "endpoints"));
        let serving: BTreeSet<usize> = urls.filter_map(|url| by_url.get(&url).copied()).collect();
        let fallback = by_module.get(&client.addr.module).filter(|_| !has_literal_members(client));
        let fallback = fallback.unwrap_or(&none);
        let numbers = if serving.is_empty() { fallback } else { &serving };
        numbers.iter().for_each(|number| all[*number].push(client));
    }
    all
}

/// Returns true for the resource type of a member.
pub(crate) fn is_member(kind: &str) -> bool {
    matches!(kind, "etcd_static_pod" | "etcd_service")
}

/// Returns true for a recorded `etcd_cluster` whose members are written as literal objects, and so
/// were never in the state.
pub(crate) fn has_literal_members(client: &ScheduledObject<'_>) -> bool {
    client.kind() == "etcd_cluster"
        && client.before.is_some()
        && !client.depends_on.iter().any(|block| is_member(&block.block.kind))
}
