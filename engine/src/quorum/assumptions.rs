//! What a plan assumes about a cluster, and whether that still holds.
//!
//! A plan depends on the condition of each member, on its identity and version, and on the member
//! list. It does not depend on the leader or on the revision.

use std::collections::BTreeSet;

use super::{MemberView, ProbeResult, ViewedMember};

/// Describes how a member differs from the probe result that a plan was made from. Returns `None`
/// if the plan's assumptions about the member still hold.
pub fn change_since(planned: &ProbeResult, now: Option<&ProbeResult>) -> Option<String> {
    let (before, after) = (planned.condition(), now.map_or("unreachable", ProbeResult::condition));
    if before != after {
        return Some(format!("was {before} and is now {after}"));
    }
    match (planned, now?) {
        (ProbeResult::Responding(before), ProbeResult::Responding(after)) => {
            identity_change(before, after)
        }
        (ProbeResult::Down(before), ProbeResult::Down(after @ Some(_))) if before != after => {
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
            ProbeResult::Simulated => "simulated",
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

fn identity_change(before: &MemberView, after: &MemberView) -> Option<String> {
    let facts = |view: &MemberView| {
        [
            ("cluster ID", view.cluster_id.to_string()),
            ("member ID", view.member_id.to_string()),
            ("version", view.version.to_string()),
            ("member list", member_list(view)),
        ]
    };
    let mut pairs = facts(before).into_iter().zip(facts(after));
    let ((fact, before), (_, after)) = pairs.find(|(before, after)| before != after)?;
    Some(format!("had the {fact} {before} and now has {after}"))
}

fn member_list(view: &MemberView) -> String {
    let entries: BTreeSet<String> = view.members.iter().map(ViewedMember::describe).collect();
    format!("[{}]", Vec::from_iter(entries).join(", "))
}
