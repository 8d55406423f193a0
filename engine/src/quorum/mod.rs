//! Decides whether a member of a running cluster, such as etcd, can safely join, restart or leave,
//! based on the latest probe results.
//!
//! Planning passes every member change through [`Cluster::after`], so the displayed plan is known
//! to preserve quorum. Apply probes the cluster again before each change and repeats the check.

mod assumptions;
mod ids;
pub mod lineage;
mod observed_cluster;
mod rollout;
#[cfg(test)]
mod tests;
mod topology;

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::diag::NextStep;
use crate::value::Text;

pub(crate) use assumptions::change_since;
pub use ids::{ClusterId, MemberId, MemberIds};
pub use observed_cluster::{
    ClusterCondition, MemberKey, MemberReport, MemberView, Membership, ObservedCluster,
    ObservedMember, ProbeResult, ViewedMember,
};
pub use rollout::{ChangePhase, ChangeRef, Rollout, Stage, Turn};
pub(crate) use topology::block_of;
pub use topology::{
    ListEntry, MemberIdentity, MembershipOf, group_into_clusters, host_address, match_members,
};

/// Returns how many of this many voting members must be up for quorum.
pub fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

/// A running cluster, as reported by its members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// The cluster ID. Empty for simulated hosts, whose members have no API.
    pub id: ClusterId,
    /// All members, including learners.
    pub members: Vec<Member>,
}

/// A member of a running cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The member ID. Empty if the members have no API.
    pub id: MemberId,
    /// The member's name, or its ID if it has neither a name nor a matching object.
    pub name: Text,
    /// The advertised peer URL.
    pub peer_url: Text,
    /// The advertised client URL. Empty until the member first starts.
    pub client_url: Text,
    /// True for a voting member, false for a learner.
    pub is_voter: bool,
    /// True if the member responds to queries, even without a leader.
    pub is_responding: bool,
    /// True if the member has a leader, and so is up as far as quorum is concerned. False if
    /// its host is unreachable.
    pub has_leader: bool,
    /// True if the member has served a linearizable read. One that rejects clients, as with an
    /// expired certificate, is not healthy but may still vote.
    pub is_healthy: bool,
    /// True if the member is the leader.
    pub is_leader: bool,
    /// True if the member was added by an interrupted run, never started, and has no object.
    pub is_abandoned: bool,
}

impl Member {
    /// Returns true if clients can use the member. With an expired certificate, a member can be
    /// healthy and still reject all clients.
    pub fn is_serving(&self) -> bool {
        self.has_leader && self.is_responding
    }
}

/// What a change does to a member of a running cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MemberChangeKind {
    /// The member is added as a learner, and then promoted unless it is a permanent learner.
    Join,
    /// The member is restarted, or started if it is down.
    Restart,
    /// The member is removed from the cluster.
    Leave,
}

/// A join, restart or removal of one member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberChange {
    /// The kind of change.
    pub kind: MemberChangeKind,
    /// The name of the member.
    pub member: Text,
    /// The member's peer URL after the change.
    pub peer_url: Text,
    /// True if the change may help the members to connect to each other, or stops no process. Only
    /// such a restart of a running member is allowed without quorum.
    pub is_recovery: bool,
    /// True if a joining member stays a learner.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_learner: bool,
}

impl MemberChange {
    /// Returns a change that requires quorum.
    pub fn new(kind: MemberChangeKind, member: &str, peer_url: &str) -> MemberChange {
        let (member, peer_url) = (member.into(), peer_url.into());
        MemberChange { kind, member, peer_url, is_recovery: false, is_learner: false }
    }
}

/// Why a member change would endanger the cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnsafeChange {
    /// Too few voting members would remain healthy for quorum.
    #[error(
        "without {member}, {left} of {voters} voting members would be up, but quorum requires \
         {quorum}{}",
        down_suffix(.down)
    )]
    NoQuorum {
        /// The member that would go down.
        member: Text,
        /// The number of voters that would be up.
        left: usize,
        /// The total number of voters after the change.
        voters: usize,
        /// The number of healthy voters required for quorum.
        quorum: usize,
        /// The members that are down already.
        down: Vec<Text>,
    },
    /// The cluster has no quorum, so restarting a surviving member can only do harm.
    #[error(
        "the cluster has no quorum: {up} of {voters} members are up, {} are needed{}",
        majority(*.voters),
        down_suffix(.down)
    )]
    QuorumLost {
        /// The number of voters that are still running.
        up: usize,
        /// The total number of voters.
        voters: usize,
        /// The members that are down.
        down: Vec<Text>,
    },
    /// A member can join only if all other members are healthy.
    #[error("{member} can join only when all other members are up{}", down_suffix(.down))]
    UnhealthyMembers {
        /// The member that would join.
        member: Text,
        /// The members that are down.
        down: Vec<Text>,
    },
    /// The hosts are simulated, so there is no API for membership changes.
    #[error("the other members are on simulated hosts, which do not support membership changes")]
    NoApi,
    /// The cluster would have no members left.
    #[error("{member} is the last member")]
    LastMember {
        /// The member.
        member: Text,
    },
    /// The member is not in the cluster's member list.
    #[error("{member} is not in the member list, which contains {}", .listed.join(", "))]
    NotListed {
        /// The member.
        member: Text,
        /// The members that are listed.
        listed: Vec<Text>,
    },
    /// etcd allows a member to restart under the name of another. Changes refer to members by name.
    #[error("several members are named {member}: {}", .entries.join(", "))]
    AmbiguousName {
        /// The name.
        member: Text,
        /// The ID and the peer URL of each member with that name.
        entries: Vec<String>,
    },
}

impl UnsafeChange {
    /// Returns the members that block the change because they are down.
    pub fn down(&self) -> &[Text] {
        match self {
            UnsafeChange::NoQuorum { down, .. }
            | UnsafeChange::QuorumLost { down, .. }
            | UnsafeChange::UnhealthyMembers { down, .. } => down,
            UnsafeChange::NoApi
            | UnsafeChange::LastMember { .. }
            | UnsafeChange::NotListed { .. }
            | UnsafeChange::AmbiguousName { .. } => &[],
        }
    }

    /// Returns the machine-readable next step that unblocks the change, if there is one.
    pub fn next_step(&self, cluster: &Cluster) -> Option<NextStep> {
        match self {
            UnsafeChange::NoQuorum { .. } | UnsafeChange::UnhealthyMembers { .. }
                if cluster.voters_up() < cluster.quorum() =>
            {
                Some(NextStep::Restore)
            }
            UnsafeChange::QuorumLost { .. } => Some(NextStep::Restore),
            UnsafeChange::LastMember { .. } => Some(NextStep::AddMember),
            _ => None,
        }
    }

    /// Returns advice on how to unblock the change.
    pub fn remediation(&self, cluster: &Cluster) -> &'static str {
        match self {
            // Without quorum, no configuration change can add or remove a member.
            UnsafeChange::NoQuorum { .. } | UnsafeChange::UnhealthyMembers { .. }
                if cluster.voters_up() < cluster.quorum() =>
            {
                REGAIN_QUORUM
            }
            UnsafeChange::QuorumLost { .. } => REGAIN_QUORUM,
            UnsafeChange::NoQuorum { .. } | UnsafeChange::UnhealthyMembers { .. } => {
                "First bring the members that are down back online; starting a member is always \
                 allowed. If a member's host is permanently lost, remove it from the configuration."
            }
            UnsafeChange::NoApi => {
                "Keep the member in the configuration while its data directory contains `member`, \
                 or configure the real hosts that the members run on."
            }
            UnsafeChange::LastMember { .. } => {
                "Add the replacement member first, and remove this one in a later plan."
            }
            UnsafeChange::NotListed { .. } => {
                "The membership was changed outside Quorate. Run `quorate plan` again once all \
                 members report the same member list."
            }
            UnsafeChange::AmbiguousName { .. } => {
                "Find the member that has the wrong name by its peer URL. Once `quorate status` \
                 shows that the cluster has quorum without it, correct its `name` flag and restart \
                 it. If the change was not yours, treat the host as compromised, and remove its \
                 member by ID with `etcdctl member remove` instead."
            }
        }
    }
}

const REGAIN_QUORUM: &str = "The cluster has lost quorum. Bring the members that are down back \
    online with their data, and check that they can reach each other. If they are permanently \
    lost, run `quorate restore` to rebuild the cluster from the surviving members.";

fn down_suffix(down: &[Text]) -> String {
    match down {
        [] => String::new(),
        [one] => format!("; {one} is down"),
        many => format!("; {} are down", many.join(", ")),
    }
}

impl Cluster {
    /// Returns the number of voting members.
    pub fn voters(&self) -> usize {
        self.members.iter().filter(|member| member.is_voter).count()
    }

    /// Returns the number of healthy voting members required for quorum.
    pub fn quorum(&self) -> usize {
        majority(self.voters())
    }

    /// Returns the number of voting members that serve linearizable reads.
    pub fn healthy(&self) -> usize {
        self.members.iter().filter(|member| member.is_voter && member.is_healthy).count()
    }

    /// Returns the number of voting members that have a leader, and so count toward quorum.
    pub fn voters_up(&self) -> usize {
        self.members.iter().filter(|member| member.is_voter && member.has_leader).count()
    }

    /// Returns how many more voting members can fail before the cluster loses quorum.
    pub fn failure_tolerance(&self) -> usize {
        self.voters_up().saturating_sub(self.quorum())
    }

    /// Finds a member by name.
    pub fn find(&self, name: &str) -> Option<&Member> {
        self.members.iter().find(|member| &*member.name == name)
    }

    /// Returns true if the cluster loses quorum while a member is down. This is unavoidable with
    /// one or two voters.
    pub fn loses_quorum_without(&self, name: &str) -> bool {
        let counts = self.find(name).is_some_and(|member| member.is_voter && member.has_leader);
        counts && self.voters_up() - 1 < self.quorum()
    }

    /// Returns the cluster as it will be after a member change.
    ///
    /// # Errors
    /// Fails if the cluster would lose quorum or the change could not complete.
    pub fn after(&self, change: &MemberChange) -> Result<Cluster, UnsafeChange> {
        let named = self.members.iter().filter(|member| member.name == change.member);
        if named.clone().count() > 1 {
            let entries = named.map(|one| format!("{} at {}", one.id, one.peer_url)).collect();
            return Err(UnsafeChange::AmbiguousName { member: change.member.clone(), entries });
        }
        match change.kind {
            MemberChangeKind::Join | MemberChangeKind::Leave if self.id.is_empty() => {
                Err(UnsafeChange::NoApi)
            }
            MemberChangeKind::Join
                if self.unhealthy_voters_except(&change.member).next().is_some() =>
            {
                let (member, down) = (change.member.clone(), self.down_except(&change.member));
                Err(UnsafeChange::UnhealthyMembers { member, down })
            }
            MemberChangeKind::Join => Ok(self.with_healthy(change)),
            MemberChangeKind::Restart => self.after_restart(change),
            MemberChangeKind::Leave => self.after_leave(change),
        }
    }

    fn after_restart(&self, change: &MemberChange) -> Result<Cluster, UnsafeChange> {
        let Some(member) = self.find(&change.member) else {
            let listed = self.members.iter().map(|member| member.name.clone()).collect();
            return Err(UnsafeChange::NotListed { member: change.member.clone(), listed });
        };
        if member.is_responding && self.voters_up() < self.quorum() && !change.is_recovery {
            let up =
                if self.has_responding_quorum() { self.voters_up() } else { self.responding() };
            let (voters, down) = (self.voters(), self.down_except(&change.member));
            return Err(UnsafeChange::QuorumLost { up, voters, down });
        }
        let unavoidable =
            self.voters() <= 2 && self.unhealthy_voters_except(&change.member).next().is_none();
        if member.has_leader && self.loses_quorum_without(&change.member) && !unavoidable {
            return Err(self.no_quorum(&change.member, self.voters_up() - 1, self.voters()));
        }
        Ok(self.with_healthy(change))
    }

    fn after_leave(&self, change: &MemberChange) -> Result<Cluster, UnsafeChange> {
        let mut rest = self.clone();
        rest.members.retain(|member| member.name != change.member);
        let is_voter = self.find(&change.member).is_some_and(|member| member.is_voter);
        if !is_voter {
            return Ok(rest);
        }
        if rest.voters() == 0 {
            return Err(UnsafeChange::LastMember { member: change.member.clone() });
        }
        // The removal needs quorum to commit, and the remaining members need quorum afterwards.
        if self.voters_up() < self.quorum() || rest.voters_up() < rest.quorum() {
            return Err(self.no_quorum(&change.member, rest.voters_up(), rest.voters()));
        }
        Ok(rest)
    }

    fn no_quorum(&self, member: &Text, left: usize, voters: usize) -> UnsafeChange {
        let (quorum, down) = (majority(voters), self.down_except(member));
        UnsafeChange::NoQuorum { member: member.clone(), left, voters, quorum, down }
    }

    fn unhealthy_voters_except(&self, name: &str) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(move |m| m.is_voter && !m.has_leader && &*m.name != name)
    }

    /// Returns the voters, other than `name`, that must be started. Omits voters that respond but
    /// have no leader, because they are only waiting for quorum.
    fn down_except(&self, name: &str) -> Vec<Text> {
        let down = self.unhealthy_voters_except(name).filter(|member| !member.is_responding);
        down.map(|member| member.name.clone()).collect()
    }

    /// Returns true if a quorum of voting members responds, even if they have no leader yet.
    fn has_responding_quorum(&self) -> bool {
        self.responding() >= self.quorum()
    }

    fn responding(&self) -> usize {
        self.members.iter().filter(|member| member.is_voter && member.is_responding).count()
    }

    fn with_healthy(&self, change: &MemberChange) -> Cluster {
        let mut after = self.clone();
        after.members.retain(|member| member.name != change.member);
        let known = self.find(&change.member).cloned().unwrap_or_default();
        after.members.push(Member {
            name: change.member.clone(),
            peer_url: change.peer_url.clone(),
            is_voter: known.is_voter || change.kind == MemberChangeKind::Join && !change.is_learner,
            is_responding: true,
            is_healthy: true,
            has_leader: true,
            // Leadership is transferred to another voter, if any, before a member stops.
            is_leader: known.is_leader && after.voters() == 0,
            is_abandoned: false,
            ..known
        });
        after.members.sort_by(|a, b| a.name.cmp(&b.name));
        if !self.has_responding_quorum() && after.has_responding_quorum() {
            // Members that were waiting for quorum now have a leader.
            after.members.iter_mut().for_each(|member| member.has_leader |= member.is_responding);
        }
        after
    }
}

impl fmt::Display for MemberChangeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            MemberChangeKind::Join => "joins",
            MemberChangeKind::Restart => "restarts",
            MemberChangeKind::Leave => "leaves",
        })
    }
}
