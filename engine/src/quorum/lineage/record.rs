//! The state's record of a cluster: which of its IDs is current, and which ones restores replaced.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Standing;
use crate::advice::{Quorate, help};
use crate::diag::{Diagnostic, NextStep};
use crate::quorum::{ClusterId, MemberKey};
use crate::value::Text;

/// The identity of a cluster over its whole life.
///
/// Only a bootstrap, an import and a restore create or change a record. What a running cluster
/// reports never replaces it, because the cluster that responds may be the wrong one.
///
/// Each member in the state has one of the record's IDs, so the record follows its members when a
/// module is renamed. It is removed with the last of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterRecord {
    /// The ID of the cluster whose data counts. `None` until a restore without a state finishes.
    current: Option<ClusterId>,
    /// The IDs that the cluster had before. Hosts that a restore left out still have such data.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    superseded: BTreeSet<ClusterId>,
    /// The last restore that finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    last_restore: Option<FinishedRestore>,
    /// The restores that have not finished, oldest first. There are several if the operator has
    /// started over with a snapshot. Abandoning the last one then returns to the one before.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    unfinished: Vec<UnfinishedRestore>,
}

/// A restore whose member has served.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinishedRestore {
    /// The start time, in RFC 3339 format.
    pub since: String,
    /// The first revision of the restored cluster.
    pub revision: u64,
}

/// A restore that may have stopped members, and whose member is not known to serve yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnfinishedRestore {
    /// The ID of the restored cluster.
    pub cluster_id: ClusterId,
    /// The start time, in RFC 3339 format.
    pub since: String,
    /// The first revision of the restored cluster. It is higher than that of any earlier restore.
    pub revision: u64,
    /// The peer URLs of the previous and the configured members. They identify the members that
    /// are not in the state yet.
    pub peer_urls: BTreeSet<Text>,
    /// The member that has the restored data.
    pub member: RestoredMember,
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

impl ClusterRecord {
    /// Returns the record of a cluster that was just bootstrapped or imported.
    pub fn new(id: ClusterId) -> ClusterRecord {
        ClusterRecord { current: Some(id), ..ClusterRecord::default() }
    }

    /// Returns the record after the operator has imported the cluster under this ID, as after a
    /// restore by hand.
    pub fn imported_as(&self, id: ClusterId) -> ClusterRecord {
        let mut superseded: BTreeSet<ClusterId> = self.ids().cloned().collect();
        superseded.remove(&id);
        let last_restore = self.last_restore.clone();
        ClusterRecord { current: Some(id), superseded, last_restore, unfinished: Vec::new() }
    }

    /// Returns the record after a restore has begun. A resumed restore is not added again.
    pub fn with_restore(&self, restore: &UnfinishedRestore) -> ClusterRecord {
        let mut record = self.clone();
        if !record.unfinished.contains(restore) {
            record.unfinished.push(restore.clone());
        }
        record
    }

    /// Returns the record after the last unfinished restore was abandoned, or `None` if that
    /// restore was all that the record had.
    pub fn without_restore(&self) -> Option<ClusterRecord> {
        let mut record = self.clone();
        record.unfinished.pop();
        record.ids().next()?;
        Some(record)
    }

    /// Returns the record as it is once its last unfinished restore, if any, has finished.
    pub fn restored(&self) -> ClusterRecord {
        let Some(restore) = self.unfinished_restore() else { return self.clone() };
        let finished = FinishedRestore { since: restore.since.clone(), revision: restore.revision };
        let record = self.imported_as(restore.cluster_id.clone());
        ClusterRecord { last_restore: Some(finished), ..record }
    }

    /// Returns the ID of the cluster whose data counts.
    pub fn current(&self) -> Option<&ClusterId> {
        self.current.as_ref()
    }

    /// Returns the last restore that finished.
    pub fn last_restore(&self) -> Option<&FinishedRestore> {
        self.last_restore.as_ref()
    }

    /// Returns the restore that `quorate restore` resumes.
    pub fn unfinished_restore(&self) -> Option<&UnfinishedRestore> {
        self.unfinished.last()
    }

    /// Returns the highest first revision of any restore, or 0 if there was none.
    pub fn restored_revision(&self) -> u64 {
        let unfinished = self.unfinished.iter().map(|restore| restore.revision);
        let finished = self.last_restore.iter().map(|restore| restore.revision);
        unfinished.chain(finished).max().unwrap_or(0)
    }

    /// Returns every ID that the cluster has, had or is about to get, starting with the current.
    pub fn ids(&self) -> impl Iterator<Item = &ClusterId> {
        let restoring = self.unfinished.iter().map(|restore| &restore.cluster_id);
        self.current.iter().chain(&self.superseded).chain(restoring)
    }

    /// Returns true if this is the record of the cluster with this ID.
    pub fn knows(&self, id: &ClusterId) -> bool {
        self.ids().any(|known| known == id)
    }

    /// Returns the standing of data that has this cluster ID.
    pub fn standing(&self, id: &ClusterId) -> Standing {
        if self.current() == Some(id) {
            return Standing::Current;
        }
        if self.superseded.contains(id) {
            return Standing::Superseded;
        }
        // The data of an unfinished restore counts only if the operator finishes that restore.
        if self.knows(id) {
            return Standing::Unknown;
        }
        Standing::Foreign
    }

    /// Returns true if an unfinished restore includes the member at this peer URL.
    pub fn is_restoring_at(&self, peer_url: &str) -> bool {
        self.unfinished.iter().any(|restore| restore.peer_urls.contains(peer_url))
    }

    /// Returns true if an unfinished restore includes this member, or one of its peers.
    pub fn is_restoring(&self, member: &MemberKey) -> bool {
        let mut urls = member.peers.values().chain([&member.peer_url]);
        urls.any(|url| self.is_restoring_at(url))
    }

    /// Returns the error that keeps other commands from changing the cluster, if a restore is
    /// unfinished.
    pub fn unfinished_error(&self) -> Option<Diagnostic> {
        let UnfinishedRestore { since, member, .. } = self.unfinished_restore()?;
        let RestoredMember { name, peer_url, .. } = member;
        let detail = format!(
            "The restore that started at {since} ended before {name} ({peer_url}) was known to \
             serve. The other members may still have the previous data, so no member will be \
             started or changed."
        );
        let help = help!("To review and resume the restore, run: {}", Quorate::Restore);
        Some(Diagnostic::external("Unfinished restore", detail).help(help).next(NextStep::Restore))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn restore(id: &str, revision: u64) -> UnfinishedRestore {
        let peer_url = Text::from(format!("https://{id}:2380"));
        UnfinishedRestore {
            cluster_id: id.into(),
            since: format!("start of {id}"),
            revision,
            peer_urls: [peer_url.clone()].into(),
            member: RestoredMember {
                name: "m0".into(),
                peer_url,
                data_dir: "/var/lib/etcd".to_owned(),
                version: None,
                is_from_survivor: false,
            },
        }
    }

    /// Returns the standings of the IDs `a`, `b`, `c` and `d`.
    fn standings(record: &ClusterRecord) -> [Standing; 4] {
        ["a", "b", "c", "d"].map(|id| record.standing(&id.into()))
    }

    #[test]
    fn restore_changes_the_current_id_only_when_it_finishes() {
        use Standing::{Current, Foreign, Superseded, Unknown};
        let created = ClusterRecord::new("a".into());
        assert_eq!(standings(&created), [Current, Foreign, Foreign, Foreign]);
        assert_eq!(created.restored(), created);
        assert_eq!(created.restored_revision(), 0);
        assert_eq!(created.unfinished_error(), None);

        let begun = created.with_restore(&restore("b", 10));
        assert_eq!(standings(&begun), [Current, Unknown, Foreign, Foreign]);
        assert_eq!(begun.with_restore(&restore("b", 10)), begun);
        assert!(begun.unfinished_error().unwrap().detail.contains("start of b"));

        let started_over = begun.with_restore(&restore("c", 20));
        assert_eq!(started_over.restored_revision(), 20);
        let finished = started_over.restored();
        assert_eq!(standings(&finished), [Superseded, Superseded, Current, Foreign]);
        assert_eq!(finished.last_restore().unwrap().since, "start of c");
        assert_eq!(finished.restored_revision(), 20);
        assert_eq!(finished.unfinished_restore(), None);
    }

    #[test]
    fn abandoned_restore_leaves_the_record_as_it_was() {
        let begun = ClusterRecord::new("a".into()).with_restore(&restore("b", 10));
        assert_eq!(begun.with_restore(&restore("c", 20)).without_restore(), Some(begun.clone()));
        assert_eq!(begun.without_restore(), Some(ClusterRecord::new("a".into())));
        let without_state = ClusterRecord::default().with_restore(&restore("b", 10));
        assert_eq!(without_state.without_restore(), None);
    }

    #[test]
    fn import_of_a_superseded_id_makes_it_current_again() {
        use Standing::{Current, Foreign, Superseded};
        let restored = ClusterRecord::new("a".into()).with_restore(&restore("b", 10)).restored();
        let imported = restored.imported_as("a".into());
        assert_eq!(standings(&imported), [Current, Superseded, Foreign, Foreign]);
        assert_eq!(imported.ids().count(), 2);
        assert_eq!(imported.restored_revision(), 10);
    }

    #[test]
    fn unfinished_restore_includes_the_peers_of_its_members() {
        let record = ClusterRecord::default().with_restore(&restore("b", 10));
        let member = |host: &str, peer: &str| MemberKey {
            name: "m1".into(),
            peer_url: format!("https://{host}:2380").into(),
            peers: [("m0".into(), format!("https://{peer}:2380").into())].into(),
        };
        assert!(record.is_restoring(&member("b", "c")));
        assert!(record.is_restoring(&member("c", "b")));
        assert!(!record.is_restoring(&member("c", "d")));
    }
}
