//! What a plan assumes about a cluster, and whether that still holds.
//!
//! A plan depends on the condition of each member, on its identity and version, and on the member
//! list. It does not depend on the leader or on the revision: both change in normal operation,
//! and neither affects the plan's safety.

use std::collections::BTreeSet;

use super::{MemberView, ProbeResult, ViewedMember};

/// Describes how a member differs from the probe result that a plan was made from. Returns `None`
/// if the plan's assumptions about the member still hold.
///
/// The plan was found safe only for those results: a restart can cost quorum if another member has
/// failed since. The leader and the revision are ignored, because both change in normal operation.
pub fn change_since(planned: &ProbeResult, current: Option<&ProbeResult>) -> Option<String> {
    let planned_condition = planned.condition();
    let Some(current) = current else {
        return Some(format!("was {planned_condition} and is now unreachable"));
    };
    let current_condition = current.condition();
    if planned_condition != current_condition {
        return Some(format!("was {planned_condition} and is now {current_condition}"));
    }
    match (planned, current) {
        (ProbeResult::Responding(before), ProbeResult::Responding(after)) => {
            identity_change(before, after)
        }
        // IDs that can no longer be read are unknown, which does not show that they have changed.
        // Apply asks the lineage table again, which decides what may happen to such data.
        (ProbeResult::Down(_), ProbeResult::Down(None)) => None,
        // The plan was made and approved without knowing whose data this is.
        (ProbeResult::Down(None), ProbeResult::Down(Some(_))) => {
            Some("is still down, but the IDs in its data have become readable".to_owned())
        }
        (ProbeResult::Down(ids_before), ProbeResult::Down(ids_after))
            if ids_before != ids_after =>
        {
            Some("is still down, but now has the data of another member or cluster".to_owned())
        }
        _ => None,
    }
}

impl ProbeResult {
    /// Describes the member's condition, to follow "is" in a sentence.
    pub fn condition(&self) -> &'static str {
        match self {
            ProbeResult::NoData => "without data",
            ProbeResult::Unmounted(_) => "missing its data mount",
            ProbeResult::WaitingForPeers => "waiting for the cluster to bootstrap",
            ProbeResult::Down(_) => "down",
            ProbeResult::QueryFailed { has_leader: true, .. } => "voting but failing queries",
            ProbeResult::QueryFailed { .. } => "running but failing queries",
            ProbeResult::Responding(MemberView { leader: None, .. }) => "running without a leader",
            ProbeResult::Responding(view) if !view.is_healthy => "voting but failing reads",
            ProbeResult::Responding(_) => "healthy",
        }
    }

    /// Returns true if the member is known to have a leader, which proves that there is quorum.
    pub fn has_leader(&self) -> bool {
        self.is_serving() || matches!(self, ProbeResult::QueryFailed { has_leader: true, .. })
    }

    /// Returns true if the member has a leader and accepts clients.
    pub fn is_serving(&self) -> bool {
        matches!(self, ProbeResult::Responding(MemberView { leader: Some(_), .. }))
    }
}

/// Describes the first difference in who a member is, what it runs, or which members it lists.
fn identity_change(before: &MemberView, after: &MemberView) -> Option<String> {
    let facts = [
        ("cluster ID", before.cluster_id.to_string(), after.cluster_id.to_string()),
        ("member ID", before.member_id.to_string(), after.member_id.to_string()),
        ("version", before.version.to_string(), after.version.to_string()),
        ("member list", member_list(before), member_list(after)),
    ];
    for (fact, planned, current) in facts {
        if planned != current {
            return Some(format!("had the {fact} {planned} and now has {current}"));
        }
    }
    None
}

/// Formats a member list in sorted order, so that another order does not count as a change.
fn member_list(view: &MemberView) -> String {
    let sorted: BTreeSet<String> = view.members.iter().map(ViewedMember::describe).collect();
    let entries: Vec<String> = sorted.into_iter().collect();
    format!("[{}]", entries.join(", "))
}
