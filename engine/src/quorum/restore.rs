//! The state's record of a restore.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{ObservedCluster, ProbeResult};
use crate::addr::InstanceAddr;
use crate::diag::{Diagnostic, NextStep};
use crate::resource::Registry;
use crate::state::State;
use crate::value::{Text, Value};

/// A restore of a cluster. The record is written before the first member stops. It names no
/// address in the configuration, so it follows the cluster when a module is renamed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreRecord {
    /// The ID of the restored cluster.
    pub cluster_id: Text,
    /// The start time, in RFC 3339 format.
    pub since: String,
    /// The first revision of the restored cluster. It is higher than that of any earlier record.
    pub revision: u64,
    /// The peer URLs of the previous and the configured members.
    pub peer_urls: BTreeSet<Text>,
    /// The addresses of the hosts that the restore left out and that have not rejoined. They still
    /// have the files and data of the previous cluster.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub excluded: BTreeSet<Text>,
    /// The member that has the restored data, until it serves and so finishes the restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfinished: Option<RestoredMember>,
}

/// The member for which a restore has built the data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredMember {
    /// The member's name.
    pub name: Text,
    /// The peer URL, which is part of the data.
    pub peer_url: Text,
    /// The data directory.
    pub data_dir: String,
    /// The server version that the member starts with, if it is known.
    pub version: Option<String>,
    /// True if the data is that of a surviving member, and false for a snapshot.
    pub is_from_survivor: bool,
}

/// Returns the address of an object's host, or the host's name if it has no address.
pub fn host_address(attrs: &Value) -> Option<Text> {
    let part = |name| attrs.attr("host")?.attr(name)?.as_str();
    part("address").or_else(|| part("name")).map(Text::from)
}

/// Returns the restore that excluded a new object's host, provided that the state no longer has a
/// member on that host. Files found there are then leftovers of the pre-restore cluster.
pub(crate) fn excluded_by<'s>(
    state: &'s State,
    registry: &Registry,
    addr: &InstanceAddr,
    attrs: &Value,
) -> Option<&'s RestoreRecord> {
    let record = state.restores.values().find(|record| {
        host_address(attrs).is_some_and(|address| record.excluded.contains(&address))
            && record.members(state, registry).any(|of| addr.module.0.starts_with(&of.module.0))
    })?;
    let members = state.objects.iter().filter(|(addr, _)| registry.membership(addr).is_some());
    let mut members = members.filter_map(|(addr, stored)| stored.value(addr, registry));
    members.all(|member| host_address(&member) != host_address(attrs)).then_some(record)
}

/// Returns the restore that replaced a running cluster: the cluster has another ID, and all members
/// that respond are on hosts that the restore left out.
pub(crate) fn replaced_by<'s>(
    state: &'s State,
    registry: &Registry,
    cluster: &ObservedCluster,
) -> Option<&'s RestoreRecord> {
    state.restores.values().find(|record| {
        cluster.running().is_some_and(|running| running.id != record.cluster_id)
            && record.members(state, registry).any(|addr| cluster.members.contains_key(addr))
            && !record.excluded.is_empty()
            && cluster.members.values().all(|member| {
                let address = member.attrs().and_then(host_address);
                !matches!(member.probe, Some(ProbeResult::Responding(_)))
                    || address.is_some_and(|address| record.excluded.contains(&address))
            })
    })
}

impl RestoreRecord {
    /// Returns the members in the state that belong to the record's cluster.
    pub fn members<'s>(
        &self,
        state: &'s State,
        registry: &Registry,
    ) -> impl Iterator<Item = &'s InstanceAddr> {
        let all = state.objects.iter().filter(|(addr, _)| registry.membership(addr).is_some());
        let own = all.filter(|(addr, stored)| {
            stored.member.as_ref().is_some_and(|id| id.cluster_id == self.cluster_id)
                || stored.value(addr, registry).is_some_and(|of| self.lists(addr, &of, registry))
        });
        own.map(|(addr, _)| addr)
    }

    /// Returns true if an object is a member at one of the record's peer URLs, or has such a peer.
    pub fn lists(&self, addr: &InstanceAddr, attrs: &Value, registry: &Registry) -> bool {
        registry.membership(addr).and_then(|of| of.member_key(attrs)).is_some_and(|key| {
            key.peers.values().chain([&key.peer_url]).any(|url| self.peer_urls.contains(url))
        })
    }

    /// Warns that a running cluster is the one that this restore replaced.
    pub fn superseded(&self, cluster_id: &str) -> Diagnostic {
        let detail = format!(
            "The members of cluster {cluster_id} were left out of the restore that started at {}, \
             and serve the data from before it. The restored cluster is {}.",
            self.since, self.cluster_id
        );
        let help = "Keep clients away from these members. Start the restored members, then run \
                    `quorate restore` to join these members to the restored cluster.";
        Diagnostic::warning("Members predate the last restore", detail).help(help)
    }

    /// Returns the error that keeps other commands from changing the cluster, if the restore is
    /// unfinished.
    pub fn unfinished_error(&self) -> Option<Diagnostic> {
        let RestoredMember { name, peer_url, .. } = self.unfinished.as_ref()?;
        let detail = format!(
            "The restore that started at {} ended before {name} ({peer_url}) was known to serve. \
             The other members may still have the previous data, so no member will be started or \
             changed.",
            self.since
        );
        let help = "To review and resume the restore, run: quorate restore";
        Some(Diagnostic::external("Unfinished restore", detail).help(help).next(NextStep::Restore))
    }
}
