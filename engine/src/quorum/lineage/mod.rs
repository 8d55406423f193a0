//! Decides whose data counts. No other code draws a conclusion from a cluster ID.
//!
//! The state has one [`ClusterRecord`] for each cluster. The record gives each cluster ID a
//! [`Standing`], and [`permit`] decides from the standings what may happen to a member's data.
//! Planning, revalidation, `restore` and the checks all ask it.

mod former_member;
mod record;
mod table;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

pub use former_member::{DataOwner, owner_of_returned_data};
pub use record::{ClusterRecord, FinishedRestore, RestoredMember, UnfinishedRestore};
pub use table::{Consent, DataAction, Denial, Standing, permit};

use super::{ClusterCondition, ClusterId, ObservedCluster, ObservedMember, ProbeResult};

/// Returns true if the IDs belong to more than one cluster. Members of different clusters share no
/// history, so their revisions and member lists cannot be compared.
pub fn is_split<'i>(ids: impl IntoIterator<Item = &'i ClusterId>) -> bool {
    let mut ids = ids.into_iter();
    let Some(first) = ids.next() else { return false };
    ids.any(|id| id != first)
}

impl ObservedMember {
    /// Returns the ID of the cluster whose data the member has, if the probe has shown it.
    pub fn cluster_of_data(&self) -> Option<&ClusterId> {
        match self.probe.as_ref()? {
            ProbeResult::Responding(view) => Some(&view.cluster_id),
            ProbeResult::Down(ids) => Some(&ids.as_ref()?.cluster_id),
            _ => None,
        }
    }

    /// Returns true if the member is known to have no write that a client has made.
    fn is_empty(&self) -> bool {
        matches!(self.probe, Some(ProbeResult::NoData | ProbeResult::WaitingForPeers))
    }
}

impl ObservedCluster {
    /// Returns the state's record of the cluster. There is none until its bootstrap has finished.
    pub fn record(&self) -> Option<&ClusterRecord> {
        self.members.values().find_map(|member| member.cluster_record.as_deref())
    }

    /// Returns the record to judge data by.
    ///
    /// An unfinished bootstrap has none, but must be able to continue. Its cluster is the one that
    /// responds, or else the only one that has data on the hosts.
    fn presumed_record(&self) -> Option<Cow<'_, ClusterRecord>> {
        if let Some(record) = self.record() {
            return Some(Cow::Borrowed(record));
        }
        let id = match self.running() {
            Some(running) => &running.id,
            None => self.only_cluster_on_hosts()?,
        };
        Some(Cow::Owned(ClusterRecord::new(id.clone())))
    }

    /// Returns the cluster ID in the members' data, if no other cluster can exist on their hosts.
    fn only_cluster_on_hosts(&self) -> Option<&ClusterId> {
        let mut ids = Vec::new();
        for member in self.members.values().filter(|member| !member.is_empty()) {
            // A member that was not identified may have any data.
            ids.push(member.cluster_of_data()?);
        }
        if is_split(ids.iter().copied()) {
            return None;
        }
        ids.pop()
    }

    /// Returns the standing of a member's data.
    pub fn standing_of(&self, member: &ObservedMember) -> Standing {
        if member.is_empty() {
            return Standing::Empty;
        }
        match (self.presumed_record(), member.cluster_of_data()) {
            (Some(record), Some(id)) => record.standing(id),
            _ => Standing::Unknown,
        }
    }

    /// Returns the standing of the cluster that responds, with or without quorum.
    pub fn standing_of_serving(&self) -> Standing {
        match &self.condition {
            ClusterCondition::Running(running) => match self.presumed_record() {
                Some(record) => record.standing(&running.id),
                None => Standing::Unknown,
            },
            ClusterCondition::NotBootstrapped
            | ClusterCondition::Bootstrapping(_)
            | ClusterCondition::Down(_) => Standing::Empty,
            ClusterCondition::Unknown(_)
            | ClusterCondition::QueryFailed { .. }
            | ClusterCondition::SplitBrain(_)
            | ClusterCondition::MemberListMismatch(_)
            | ClusterCondition::Restoring => Standing::Unknown,
        }
    }

    /// Asks the table whether a plan may take an action on a member.
    ///
    /// # Errors
    /// Returns why the action is refused.
    pub fn permit(&self, member: &ObservedMember, action: DataAction) -> Result<(), Denial> {
        let consent = if member.is_replaced { Consent::Given } else { Consent::Missing };
        permit(self.standing_of(member), self.standing_of_serving(), action, consent)
    }
}
