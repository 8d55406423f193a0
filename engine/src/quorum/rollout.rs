//! Orders the member changes of a running cluster, and computes the cluster after each one.
//!
//! The rollout is ordered before the members generate their steps, so each knows who will be in the
//! cluster at its turn. When members predicted this themselves, one removed a member that had just
//! rejoined.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Cluster, Member, MemberChange, MemberChangeKind, UnsafeChange};
use crate::value::Text;

/// The ordered member changes of a plan for one cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    /// The cluster at plan time.
    pub before: Cluster,
    /// The member changes. Each starts after the previous one has succeeded.
    pub stages: Vec<Stage>,
}

/// One member change and the resulting cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stage {
    /// The object change that performs the member change.
    pub owner: ChangeRef,
    /// The member change.
    pub change: MemberChange,
    /// The cluster after the change.
    pub after: Cluster,
}

/// Identifies one phase of an object's change. Each phase performs its own member changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ChangeRef {
    /// The index of the object in the plan.
    pub object: usize,
    /// The phase of the change.
    pub phase: ChangePhase,
}

/// A phase of an object's change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ChangePhase {
    /// An object is removed, with or without a replacement.
    Removal,
    /// An object is created or changed.
    CreateOrUpdate,
    /// An object that is not a member is changed, and that restarts the member.
    Input,
}

/// An object's place in a rollout: the cluster at that point and the member changes to perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Turn {
    /// The cluster before the first of these changes.
    pub before: Cluster,
    /// The member changes in order, including the removal of members that never started.
    pub changes: Vec<MemberChange>,
}

/// The priority of a member change. Earlier variants run first.
///
/// The variants up to `ChangePeerUrl` order a cluster without quorum. In name order, the last
/// restart would break the quorum that had just been regained.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// Each member may depend on the inputs of all members, so these change first. A member that
    /// is down may come back with its new input.
    InputOfDown,
    InputOfRunning,
    /// Until the cluster regains quorum, restarting a waiting member costs nothing.
    RestartWaiting,
    /// Starting a member is always allowed, and may be needed to regain quorum.
    StartDown,
    /// Changing a peer URL requires quorum.
    ChangePeerUrl,
    /// A dead member blocks other changes, because etcd adds no member while one is down.
    RemoveDead,
    /// A member that lost its data is removed immediately before it rejoins.
    RemoveLost,
    /// etcd allows one learner at a time, so a learner is promoted before another member joins.
    Promote,
    Join,
    /// A permanent learner joins after the voters, because it keeps that place.
    JoinAsLearner,
    Follower,
    /// The leader changes last, so that leadership is transferred only once.
    Leader,
    /// A member that is up leaves only after its successor has been promoted.
    Leave,
    LeaderLeaves,
}

/// A member change with its rank. The removal of a member that never started has no `owner`.
struct Ranked {
    rank: Rank,
    /// The current name of the member, or of the member that it replaces.
    current_name: Text,
    owner: Option<ChangeRef>,
    change: MemberChange,
}

impl Rollout {
    /// Orders member changes and checks that each is safe.
    ///
    /// # Errors
    /// Returns the first unsafe change's object index and the reason.
    pub fn of(
        before: Cluster,
        changes: Vec<(ChangeRef, MemberChange)>,
    ) -> Result<Rollout, (usize, UnsafeChange)> {
        let mut stages: Vec<Stage> = Vec::with_capacity(changes.len());
        for (owner, change) in assign_owners(in_order(&before, changes)) {
            let cluster = stages.last().map_or(&before, |previous| &previous.after);
            let after = cluster.after(&change).map_err(|reason| (owner.object, reason))?;
            stages.push(Stage { owner, change, after });
        }
        Ok(Rollout { before, stages })
    }

    /// Returns an object change's turn. Without member changes, the turn has the initial cluster.
    pub fn turn(&self, owner: ChangeRef) -> Turn {
        let before = match self.stages.iter().position(|stage| stage.owner == owner) {
            None | Some(0) => &self.before,
            Some(first) => &self.stages[first - 1].after,
        };
        let stages = self.stages.iter().filter(|stage| stage.owner == owner);
        Turn { before: before.clone(), changes: stages.map(|stage| stage.change.clone()).collect() }
    }
}

impl Turn {
    /// Returns the members that leave in this turn.
    pub fn leaving(&self) -> impl Iterator<Item = &Member> {
        let leaves = self.changes.iter().filter(|change| change.kind == MemberChangeKind::Leave);
        leaves.filter_map(|change| self.before.find(&change.member))
    }
}

/// Sorts the changes by rank, drops duplicates, and adds the removal of abandoned members.
///
/// The order keeps each change safe at its turn: members that are down start first, because that
/// may regain quorum, and a member that is up leaves last, after its successor has been promoted.
fn in_order(before: &Cluster, changes: Vec<(ChangeRef, MemberChange)>) -> Vec<Ranked> {
    let mut ranked = Vec::new();
    for (owner, change) in &changes {
        ranked.push(Ranked::new(before, *owner, change, &changes));
    }
    ranked.sort_by(|left, right| left.key().cmp(&right.key()));

    // Two objects can request the same change: one removes a member and the other replaces it.
    let mut requested = BTreeSet::new();
    ranked.retain(|Ranked { rank, change, .. }| {
        // A restart by an input does not stand in for the member's own.
        let is_by_input = matches!(rank, Rank::InputOfDown | Rank::InputOfRunning);
        is_by_input || requested.insert((change.kind, change.member.clone()))
    });

    // Members that never started are removed before any other member changes, because they count
    // toward the quorum size or block a join. A removal needs quorum, so it still follows the
    // changes that may regain it, and is left out if there are only such changes.
    let Some(after_recovery) = ranked.iter().position(|change| change.rank > Rank::StartDown)
    else {
        return ranked;
    };
    let mut removals = Vec::new();
    for member in &before.members {
        let leaves_already = requested.contains(&(MemberChangeKind::Leave, member.name.clone()));
        if member.is_abandoned && !leaves_already {
            removals.push(Ranked::remove_abandoned(member));
        }
    }
    ranked.splice(after_recovery..after_recovery, removals);
    ranked
}

impl Ranked {
    /// Ranks one of the `requested` changes. An object that both leaves and joins is replaced.
    ///
    /// Both changes of a replacement are ranked by the old member. If that is a voter that is up,
    /// they get the same rank, so that no other change runs while the cluster is one member short.
    fn new(
        before: &Cluster,
        owner: ChangeRef,
        change: &MemberChange,
        requested: &[(ChangeRef, MemberChange)],
    ) -> Ranked {
        if owner.phase == ChangePhase::Input {
            return Ranked::by_input(before, owner, change);
        }
        let same_object = requested.iter().filter(|(other, _)| other.object == owner.object);
        let object_changes: Vec<&MemberChange> = same_object.map(|(_, change)| change).collect();
        let leave = object_changes.iter().find(|change| change.kind == MemberChangeKind::Leave);
        let joins = object_changes.iter().any(|change| change.kind == MemberChangeKind::Join);
        let is_replaced = leave.is_some() && joins;
        // A successor may have a different name.
        let current_name = match leave {
            Some(leave) => leave.member.clone(),
            None => change.member.clone(),
        };
        let member = before.find(&current_name);
        let rank = match change.kind {
            MemberChangeKind::Leave => rank_leave(member, owner.phase, is_replaced),
            MemberChangeKind::Restart => rank_restart(member, change, is_replaced),
            MemberChangeKind::Join => rank_join(member, change, is_replaced),
        };
        Ranked { rank, current_name, owner: Some(owner), change: change.clone() }
    }

    /// Ranks a restart by an input. One input can restart members of several clusters, whose
    /// rollouts must agree on the order. So it follows the objects, and neither names nor leaders.
    fn by_input(before: &Cluster, owner: ChangeRef, change: &MemberChange) -> Ranked {
        let member = before.find(&change.member);
        let is_running = member.is_some_and(|member| member.has_leader || member.is_responding);
        let rank = if is_running { Rank::InputOfRunning } else { Rank::InputOfDown };
        Ranked { rank, current_name: "".into(), owner: Some(owner), change: change.clone() }
    }

    /// Returns the sort key. The successor of a member joins right after that member has left. It
    /// cannot join first, because two members cannot share a name, or the files of one host.
    fn key(&self) -> (Rank, &str, bool, Option<ChangeRef>) {
        let is_join = self.change.kind == MemberChangeKind::Join;
        (self.rank, &self.current_name, is_join, self.owner)
    }

    fn remove_abandoned(member: &Member) -> Ranked {
        Ranked {
            rank: Rank::RemoveDead,
            current_name: member.name.clone(),
            owner: None,
            change: MemberChange::new(MemberChangeKind::Leave, &member.name, &member.peer_url),
        }
    }
}

/// Assigns each member change to an object. An object performs all its member changes together, at
/// the position of its last change, and also takes over earlier changes that have no owner.
fn assign_owners(ranked: Vec<Ranked>) -> Vec<(ChangeRef, MemberChange)> {
    let mut assigned = Vec::new();
    let mut seen_owners = BTreeSet::new();
    let mut performer = None;
    // Going backward, an owner is first seen at its last change.
    for Ranked { owner, change, .. } in ranked.into_iter().rev() {
        if let Some(owner) = owner {
            let is_last_change = seen_owners.insert(owner);
            if is_last_change {
                performer = Some(owner);
            }
        }
        if let Some(performer) = performer {
            assigned.push((performer, change));
        }
    }
    assigned.reverse();
    assigned
}

/// Ranks the removal of `member`, which is `None` if the cluster does not list it.
fn rank_leave(member: Option<&Member>, phase: ChangePhase, is_replaced: bool) -> Rank {
    let Some(member) = member.filter(|member| is_voter_up(member)) else {
        return match phase {
            // The object stays, so its member leaves only to rejoin.
            ChangePhase::CreateOrUpdate | ChangePhase::Input => Rank::RemoveLost,
            ChangePhase::Removal => Rank::RemoveDead,
        };
    };
    if is_replaced {
        rank_by_role(member)
    } else if member.is_leader {
        Rank::LeaderLeaves
    } else {
        Rank::Leave
    }
}

/// Ranks the restart of `member`, which is `None` if the cluster does not list it.
fn rank_restart(member: Option<&Member>, change: &MemberChange, is_replaced: bool) -> Rank {
    let Some(member) = member else { return Rank::StartDown };
    let is_up = if is_replaced { is_voter_up(member) } else { member.has_leader };
    if is_up {
        return rank_by_role(member);
    }
    if member.peer_url != change.peer_url {
        return Rank::ChangePeerUrl;
    }
    if !member.is_responding {
        return Rank::StartDown;
    }
    // The member runs without a leader. Unless the change may help it, it waits for quorum.
    if change.is_recovery { Rank::RestartWaiting } else { Rank::Follower }
}

/// Ranks a join. `member` is the listed member that it completes or replaces, if there is one.
fn rank_join(member: Option<&Member>, change: &MemberChange, is_replaced: bool) -> Rank {
    let is_listed_as_learner = member.is_some_and(|member| !member.is_voter);
    if is_listed_as_learner && !is_replaced {
        return Rank::Promote;
    }
    if change.is_learner {
        return Rank::JoinAsLearner;
    }
    match member {
        // The same rank as the removal, so that no other change comes between the two.
        Some(member) if is_replaced && is_voter_up(member) => rank_by_role(member),
        _ => Rank::Join,
    }
}

fn rank_by_role(member: &Member) -> Rank {
    if member.is_leader { Rank::Leader } else { Rank::Follower }
}

/// Returns true if a member that leaves or is replaced is useful until then. A learner is not, and
/// blocks all other joins, so it ranks as a member that is down.
fn is_voter_up(member: &Member) -> bool {
    member.is_voter && member.has_leader
}
