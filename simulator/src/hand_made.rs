//! Simulates a member that someone has bootstrapped by hand, as a cluster of its own.
//!
//! No client writes to such a cluster, and `etcdctl` is never pointed at it. Its revision stays 0,
//! so a plan that prefers its data to the real cluster's shows as a loss of data.

use std::collections::BTreeSet;

use quorate_transport::fake::{FakeFile, World};

use super::{Inner, Process, Simulation};

/// The start of the token of every cluster that was bootstrapped by hand.
pub(super) const TOKEN_PREFIX: &str = "by-hand";

impl Inner {
    pub(super) fn is_hand_made(&self, process: &Process) -> bool {
        self.hand_made.contains(&process.cluster)
    }
}

impl Simulation {
    /// Replaces the data of a stopped member, so that it next starts as a new cluster of one.
    pub fn replace_data_by_hand(&self, world: &mut World, data_dir: &str) {
        world.files.remove(&format!("{data_dir}/member/revision"));
        let token = format!("{TOKEN_PREFIX}-{}", self.inner().started);
        if let Some(marker) = world.files.get_mut(&format!("{data_dir}/member/id")) {
            marker.content = format!("restored {token}").into_bytes();
        }
    }

    /// Returns the data directory of the member that runs on a host.
    pub fn data_dir_on(&self, host: &str) -> Option<String> {
        let inner = self.inner();
        let process = inner.processes.values().find(|process| process.host == host)?;
        Some(process.data_dir.clone())
    }

    /// Returns the hosts on which a member of a hand-made cluster runs.
    pub fn running_hand_made(&self) -> BTreeSet<String> {
        let inner = self.inner();
        let processes = inner.processes.values().filter(|process| inner.is_hand_made(process));
        processes.map(|process| process.host.clone()).collect()
    }

    /// Returns true if a data directory on the host holds a hand-made cluster.
    pub fn has_hand_made_data(&self, world: &World) -> bool {
        let inner = self.inner();
        let is_hand_made = |marker: &FakeFile| {
            inner.hand_made.iter().any(|id| marker.content.starts_with(format!("{id} ").as_bytes()))
        };
        world.files.iter().any(|(path, file)| path.ends_with("/member/id") && is_hand_made(file))
    }

    /// Returns true if a member was added to a hand-made cluster.
    pub fn has_hand_made_cluster_grown(&self) -> bool {
        let inner = self.inner();
        let mut clusters = inner.hand_made.iter().filter_map(|id| inner.clusters.get(id));
        clusters.any(|etcd| etcd.members.len() > 1)
    }
}
