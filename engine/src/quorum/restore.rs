//! Describes the restore of a cluster from a snapshot.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{ObservedCluster, ProbeResult};
use crate::addr::{InstanceAddr, shell_quoted};
use crate::diag::{Diagnostic, NextStep};
use crate::plan::Target;
use crate::resource::Registry;
use crate::state::State;
use crate::value::{Text, Value};
use crate::world::LocalFile;

/// A restore that replaces the data of all members of a cluster with a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    /// The snapshot.
    pub snapshot: LocalFile,
    /// The name of the host that has the snapshot, if it is not a local file. Only the member on
    /// that host is restored, and the others join it as learners.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_host: Option<Text>,
    /// The hosts that build their data before the plan is applied, by name.
    #[serde(skip)]
    pub prepared: BTreeSet<Text>,
    /// The server version that wrote the snapshot, if the snapshot records it.
    pub version: Option<Text>,
    /// The cluster token. It differs from the previous cluster's, so that old and new members never
    /// communicate.
    pub token: Text,
    /// The binary that restores the snapshot, if it is not the one installed on the members.
    pub program: Option<LocalFile>,
    /// The value of `--bump-revision`, which is added to the snapshot's revision.
    pub revision_bump: u64,
    /// The first revision of the restored cluster.
    pub revision: u64,
    /// True if the snapshot has no checksum, because it is a copy of a member's database file.
    pub lacks_checksum: bool,
    /// Notes on the hosts that an interrupted run already restored, by host name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub done: BTreeMap<Text, Text>,
}

impl Restore {
    /// The amount added to the highest known revision on restore, to cover writes that clients saw
    /// but no reachable member reports. See `op-guide/recovery` in the etcd docs.
    pub const REVISION_MARGIN: u64 = 1_000_000_000;

    /// Returns true if the snapshot is a copy of a surviving member's database on its own host.
    pub fn is_from_survivor(&self) -> bool {
        self.source_host.is_some() && self.lacks_checksum
    }
}

/// The state's record of a cluster's last restore. It is written before the first member stops, and
/// marked complete once the reachable members are serving again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreRecord {
    /// The snapshot and the restore options.
    #[serde(flatten)]
    pub restore: Restore,
    /// The ID of the restored cluster.
    pub service: Text,
    /// The start time, in RFC 3339 format.
    pub since: String,
    /// True once the members are serving.
    pub is_over: bool,
    /// True if this restore superseded an unfinished one that had already replaced some members'
    /// data. The old cluster then cannot resume, even before this restore has changed a member.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows_unfinished: bool,
    /// True if the restored cluster was seen with quorum before the restore finished.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_served: bool,
    /// The addresses of the hosts that the restore left out and that have not rejoined. They still
    /// have the files and data of the previous cluster.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub excluded: BTreeSet<Text>,
    /// The last finished restore. Its record applies again if this restore is abandoned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<Box<RestoreRecord>>,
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
    let (_, record) = state.restores.iter().find(|(of, record)| {
        host_address(attrs).is_some_and(|address| record.excluded.contains(&address))
            && of.parse::<Target>().is_ok_and(|cluster| cluster.contains(addr))
    })?;
    let members = state.objects.iter().filter(|(addr, _)| registry.membership(addr).is_some());
    let mut members = members.filter_map(|(addr, stored)| stored.value(addr, registry));
    members.all(|member| host_address(&member) != host_address(attrs)).then_some(record)
}

/// Returns the restore that replaced a running cluster: the cluster has another ID, and all members
/// that respond are on hosts that the restore left out.
pub(crate) fn replaced_by<'s>(
    state: &'s State,
    cluster: &ObservedCluster,
) -> Option<&'s RestoreRecord> {
    let found = state.restores.iter().find(|(of, record)| {
        let is_own = |of: Target| cluster.members.keys().any(|addr| of.contains(addr));
        let mut members = cluster.members.values();
        of.parse().is_ok_and(is_own)
            && cluster.running().is_some_and(|running| running.id != record.service)
            && !record.excluded.is_empty()
            && members.all(|member| {
                let address = member.attrs().and_then(host_address);
                !matches!(member.probe, Some(ProbeResult::Responding(_)))
                    || address.is_some_and(|address| record.excluded.contains(&address))
            })
    });
    found.map(|(_, record)| record)
}

impl RestoreRecord {
    /// Returns this record if its restore has finished, or else that of the last one that has.
    pub fn last_finished(&self) -> Option<RestoreRecord> {
        if self.is_over { Some(self) } else { self.previous.as_deref() }.cloned()
    }

    /// Warns that a running cluster is the one that this restore replaced.
    pub fn superseded(&self, cluster_id: &str) -> Diagnostic {
        let detail = format!(
            "The members of cluster {cluster_id} were left out of the restore that started at {}, \
             and serve the data from before it. The restored cluster is {}.",
            self.since, self.service
        );
        let help = "Keep clients away from these members. Start the restored members, then run \
                    `quorate restore` to join these members to the restored cluster.";
        Diagnostic::warning("Members predate the last restore", detail).help(help)
    }

    /// Returns the error for an unfinished restore of the cluster in a module or block.
    pub fn unfinished(&self, of: &str) -> Diagnostic {
        let detail = format!(
            "The restore of {of} from {}, started at {}, did not finish. Its members may have \
             inconsistent data, so none of them will be started or changed.",
            self.restore.snapshot.path.display(),
            self.since
        );
        let of = shell_quoted(of);
        let help = format!("To review and resume the restore, run: quorate restore -target={of}");
        Diagnostic::external("Unfinished restore", detail).help(help).next(NextStep::Restore)
    }
}
