//! Decides whether the data on a lost host that has returned is that of the member that was lost.
//!
//! The operator gave up that data by removing the member. Nobody has given up any other data.

use super::{ClusterRecord, Standing};
use crate::quorum::MemberIds;

/// Whose data a returned host has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataOwner {
    /// The former member, so it may be set aside.
    FormerMember,
    /// A member that the state cannot account for, and that may belong to this cluster.
    Unaccounted,
    /// A member of another cluster.
    OtherCluster,
}

/// Compares the IDs `found` in a host's data with those `recorded` for its former member, and with
/// the `record` of its cluster. Returns `None` if the IDs do not decide the question.
pub fn owner_of_returned_data(
    recorded: Option<&MemberIds>,
    record: Option<&ClusterRecord>,
    found: &MemberIds,
) -> Option<DataOwner> {
    let standing = record.map(|record| record.standing(&found.cluster_id));
    let Some(recorded) = recorded else {
        // The data may come from a restore that this copy of the state does not know.
        return (standing == Some(Standing::Foreign)).then_some(DataOwner::Unaccounted);
    };
    if recorded == found {
        return Some(DataOwner::FormerMember);
    }
    // Someone may have added a member of this cluster there.
    let is_known = matches!(standing, Some(Standing::Current | Standing::Superseded));
    if is_known || recorded.cluster_id == found.cluster_id {
        return Some(DataOwner::Unaccounted);
    }
    Some(DataOwner::OtherCluster)
}

#[cfg(test)]
mod tests {
    use super::DataOwner::{FormerMember, OtherCluster, Unaccounted};
    use super::*;

    fn ids(cluster_id: &str, member_id: &str) -> MemberIds {
        MemberIds { cluster_id: cluster_id.into(), member_id: member_id.into() }
    }

    #[test]
    fn only_the_recorded_ids_identify_the_former_member() {
        let lost = ids("old", "a");
        let record = ClusterRecord::new("new".into());
        for (recorded, record, found, owner) in [
            (Some(&lost), Some(&record), ids("old", "a"), Some(FormerMember)),
            (Some(&lost), None, ids("old", "b"), Some(Unaccounted)),
            (Some(&lost), Some(&record), ids("new", "a"), Some(Unaccounted)),
            (Some(&lost), Some(&record), ids("other", "a"), Some(OtherCluster)),
            (None, Some(&record), ids("other", "a"), Some(Unaccounted)),
            (None, Some(&record), ids("new", "a"), None),
            (None, None, ids("other", "a"), None),
        ] {
            assert_eq!(owner_of_returned_data(recorded, record, &found), owner, "{found:?}");
        }
    }
}
