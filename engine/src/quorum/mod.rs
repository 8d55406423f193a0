//! Decides whether a member of a running cluster, such as etcd, can safely join, restart or leave,
//! based on the latest probe results.
//!
//! Planning passes every member change through [`Cluster::after`], so the displayed plan is known
//! to preserve quorum. Apply probes the cluster again before each change and repeats the check.
//!
//! Its input is what the cluster reports, not the state or the configuration. The check is not in
//! the resource types, because none of them sees the whole cluster. It is not in the verifier,
//! because it also orders the rollout and gates the apply.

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

use crate::advice::{Help, Quorate, Scope, help};
use crate::diag::NextStep;
use crate::value::Text;

pub(crate) use assumptions::change_since;
pub use ids::{ClusterId, MemberId, MemberIds};
pub use observed_cluster::{
    ClusterCondition, MemberKey, MemberReport, MemberView, ObservedCluster, ObservedMember,
    ProbeResult, ViewedMember,
};
pub use rollout::{ChangePhase, ChangeRef, Rollout, Stage, Turn};
pub use topology::{
    ListEntry, MemberIdentity, MemberKeys, group_into_clusters, host_address, match_members,
};
pub(crate) use topology::{block_of, with_peers};

/// Returns how many of this many voting members must be up for quorum.
pub fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

/// A running cluster, as reported by its members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// The cluster ID.
    pub id: ClusterId,
    /// All members, including learners.
    pub members: Vec<Member>,
}

/// A member of a running cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The member ID. Empty for a member that a rollout has yet to add.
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
    /// up and still reject all clients.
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
        MemberChange {
            kind,
            member: member.into(),
            peer_url: peer_url.into(),
            is_recovery: false,
            is_learner: false,
        }
    }
}

/// Why a member change would endanger the cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnsafeChange {
    /// Too few voting members would remain up for quorum.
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
        /// The number of voters that must be up for quorum.
        quorum: usize,
        /// The members that are down already.
        down: Vec<Text>,
    },
    /// The cluster has no quorum, so restarting a surviving member can only do harm.
    #[error(
        "the etcd cluster has no quorum: {up} of {voters} members are up, {} are needed{}",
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
    /// A member can join only if all other voters are up.
    #[error("{member} can join only when all other members are up{}", down_suffix(.down))]
    OthersDown {
        /// The member that would join.
        member: Text,
        /// The members that are down.
        down: Vec<Text>,
    },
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
            | UnsafeChange::OthersDown { down, .. } => down,
            UnsafeChange::LastMember { .. }
            | UnsafeChange::NotListed { .. }
            | UnsafeChange::AmbiguousName { .. } => &[],
        }
    }

    /// Returns the machine-readable next step that unblocks the change, if there is one.
    pub fn next_step(&self, cluster: &Cluster) -> Option<NextStep> {
        match self {
            UnsafeChange::NoQuorum { .. } | UnsafeChange::OthersDown { .. }
                if cluster.lacks_quorum() =>
            {
                Some(NextStep::Restore)
            }
            UnsafeChange::QuorumLost { .. } => Some(NextStep::Restore),
            UnsafeChange::LastMember { .. } => Some(NextStep::AddMember),
            _ => None,
        }
    }

    /// Returns advice on how to unblock the change.
    pub fn remediation(&self, cluster: &Cluster) -> Help {
        match self {
            // Without quorum, no configuration change can add or remove a member.
            UnsafeChange::NoQuorum { .. } | UnsafeChange::OthersDown { .. }
                if cluster.lacks_quorum() =>
            {
                regain_quorum_help()
            }
            UnsafeChange::QuorumLost { .. } => regain_quorum_help(),
            UnsafeChange::NoQuorum { .. } | UnsafeChange::OthersDown { .. } => {
                help!(
                    "First bring the members that are down back online; starting a member is \
                     always allowed. If a member's host is permanently lost, remove it from the \
                     configuration."
                )
            }
            UnsafeChange::LastMember { .. } => {
                help!("Add the replacement member first, and remove this one in a later plan.")
            }
            UnsafeChange::NotListed { .. } => {
                help!(
                    "The membership was changed outside Quorate. Run `{}` again once all members \
                     report the same member list.",
                    Quorate::Plan.scope(Scope::SameRun)
                )
            }
            UnsafeChange::AmbiguousName { .. } => {
                help!(
                    "Find the member that has the wrong name by its peer URL. Once `{}` shows that \
                     the cluster has quorum without it, correct its `name` flag and restart it. If \
                     the change was not yours, treat the host as compromised, and remove its \
                     member by ID with `etcdctl member remove` instead.",
                    Quorate::Status
                )
            }
        }
    }
}

fn regain_quorum_help() -> Help {
    help!(
        "etcd has lost quorum. Bring the members that are down back online with their data, \
         and check that they can reach each other. If they are permanently lost, run `{}` to \
         rebuild the cluster from the surviving members.",
        Quorate::Restore
    )
}

fn down_suffix(down: &[Text]) -> String {
    match down {
        [] => String::new(),
        [name] => format!("; {name} is down"),
        names => format!("; {} are down", names.join(", ")),
    }
}

impl Cluster {
    /// Returns the number of voting members.
    pub fn voters(&self) -> usize {
        self.members.iter().filter(|member| member.is_voter).count()
    }

    /// Returns the number of voting members that must be up for quorum.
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
        let Some(member) = self.find(name) else { return false };
        let counts_toward_quorum = member.is_voter && member.has_leader;
        counts_toward_quorum && self.voters_up() - 1 < self.quorum()
    }

    /// Returns the cluster as it will be after a member change.
    ///
    /// # Errors
    /// Fails if the cluster would lose quorum or the change could not complete.
    pub fn after(&self, change: &MemberChange) -> Result<Cluster, UnsafeChange> {
        self.require_unambiguous_name(&change.member)?;
        match change.kind {
            MemberChangeKind::Join => self.after_join(change),
            MemberChangeKind::Restart => self.after_restart(change),
            MemberChangeKind::Leave => self.after_leave(change),
        }
    }

    /// Refuses a name that several members have, because the change could hit the wrong one.
    ///
    /// Steps do not use IDs instead: a joining member has none when it is planned, and an operator
    /// must repair such a cluster anyway.
    fn require_unambiguous_name(&self, name: &Text) -> Result<(), UnsafeChange> {
        let namesakes = self.members.iter().filter(|member| member.name == *name);
        let entries: Vec<String> =
            namesakes.map(|member| format!("{} at {}", member.id, member.peer_url)).collect();
        if entries.len() > 1 {
            return Err(UnsafeChange::AmbiguousName { member: name.clone(), entries });
        }
        Ok(())
    }

    fn after_join(&self, change: &MemberChange) -> Result<Cluster, UnsafeChange> {
        // etcd adds no member while a voter is down.
        if !self.other_voters_are_up(&change.member) {
            return Err(UnsafeChange::OthersDown {
                member: change.member.clone(),
                down: self.down_except(&change.member),
            });
        }
        Ok(self.with_member_up(change))
    }

    fn after_restart(&self, change: &MemberChange) -> Result<Cluster, UnsafeChange> {
        let name = &change.member;
        let Some(member) = self.find(name) else {
            let listed = self.members.iter().map(|member| member.name.clone()).collect();
            return Err(UnsafeChange::NotListed { member: name.clone(), listed });
        };
        // Without quorum, the cluster needs every member that still runs. Stopping one can only do
        // harm, unless the change may help it to reconnect. A member that is down can always start.
        let stops_survivor = self.lacks_quorum() && member.is_responding;
        if stops_survivor && !change.is_recovery {
            return Err(self.quorum_lost(name));
        }
        // One or two voters lose quorum in any restart, so refusing would forbid every change.
        let is_pause_unavoidable = self.voters() <= 2 && self.other_voters_are_up(name);
        if self.loses_quorum_without(name) && !is_pause_unavoidable {
            return Err(self.no_quorum(name, self.voters_up() - 1, self.voters()));
        }
        Ok(self.with_member_up(change))
    }

    fn after_leave(&self, change: &MemberChange) -> Result<Cluster, UnsafeChange> {
        let name = &change.member;
        let mut remaining = self.clone();
        remaining.members.retain(|member| member.name != *name);
        // Quorum does not depend on a learner, or on a member that has left already.
        let is_voter = self.find(name).is_some_and(|member| member.is_voter);
        if !is_voter {
            return Ok(remaining);
        }
        if remaining.voters() == 0 {
            return Err(UnsafeChange::LastMember { member: name.clone() });
        }
        // The removal needs quorum to commit, and the remaining members need quorum afterwards.
        if self.lacks_quorum() || remaining.lacks_quorum() {
            return Err(self.no_quorum(name, remaining.voters_up(), remaining.voters()));
        }
        Ok(remaining)
    }

    fn no_quorum(&self, member: &Text, left: usize, voters: usize) -> UnsafeChange {
        UnsafeChange::NoQuorum {
            member: member.clone(),
            left,
            voters,
            quorum: majority(voters),
            down: self.down_except(member),
        }
    }

    fn quorum_lost(&self, member: &Text) -> UnsafeChange {
        // Survivors have no leader, so the message counts those that respond. If they are a quorum
        // and still have elected none, that count would suggest that nothing is missing.
        let up =
            if self.has_responding_quorum() { self.voters_up() } else { self.voters_responding() };
        UnsafeChange::QuorumLost { up, voters: self.voters(), down: self.down_except(member) }
    }

    fn lacks_quorum(&self) -> bool {
        self.voters_up() < self.quorum()
    }

    fn voters_except(&self, name: &str) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(move |member| member.is_voter && &*member.name != name)
    }

    fn other_voters_are_up(&self, name: &str) -> bool {
        self.voters_except(name).all(|voter| voter.has_leader)
    }

    /// Returns the voters, other than `name`, that must be started. Omits voters that respond but
    /// have no leader, because they are only waiting for quorum.
    fn down_except(&self, name: &str) -> Vec<Text> {
        self.voters_except(name)
            .filter(|voter| !voter.has_leader && !voter.is_responding)
            .map(|voter| voter.name.clone())
            .collect()
    }

    /// Returns true if a quorum of voting members responds, even if they have no leader yet.
    fn has_responding_quorum(&self) -> bool {
        self.voters_responding() >= self.quorum()
    }

    fn voters_responding(&self) -> usize {
        self.members.iter().filter(|member| member.is_voter && member.is_responding).count()
    }

    /// Predicts the cluster once a member has successfully joined or restarted, so that the next
    /// change can be checked against it.
    fn with_member_up(&self, change: &MemberChange) -> Cluster {
        let member_before = self.find(&change.member).cloned().unwrap_or_default();
        let mut after = self.clone();
        after.members.retain(|member| member.name != change.member);
        let is_promoted = change.kind == MemberChangeKind::Join && !change.is_learner;
        // Leadership is transferred to another voter, if any, before a member stops.
        let has_other_voters = after.voters() > 0;
        after.members.push(Member {
            name: change.member.clone(),
            peer_url: change.peer_url.clone(),
            is_voter: member_before.is_voter || is_promoted,
            is_responding: true,
            is_healthy: true,
            has_leader: true,
            is_leader: member_before.is_leader && !has_other_voters,
            is_abandoned: false,
            ..member_before
        });
        after.members.sort_by(|left, right| left.name.cmp(&right.name));
        let regains_quorum = !self.has_responding_quorum() && after.has_responding_quorum();
        if regains_quorum {
            // Members that were waiting for quorum now have a leader.
            for member in &mut after.members {
                member.has_leader |= member.is_responding;
            }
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
