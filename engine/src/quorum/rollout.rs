//! Orders the member changes of a running cluster, and computes the cluster after each one.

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
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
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
    /// A healthy member leaves only after its successor has been promoted.
    Leave,
    LeaderLeaves,
}

/// A member change with its rank. The removal of a member that never started has no `owner`.
struct Ranked {
    rank: Rank,
    /// The current name of the member, or of the member that it replaces.
    known: Text,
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
            let now = stages.last().map_or(&before, |stage| &stage.after);
            let after = now.after(&change).map_err(|reason| (owner.object, reason))?;
            stages.push(Stage { owner, change, after });
        }
        Ok(Rollout { before, stages })
    }

    /// Returns an object change's turn. Without member changes, the turn has the initial cluster.
    pub fn turn(&self, of: ChangeRef) -> Turn {
        let first = self.stages.iter().position(|stage| stage.owner == of);
        let earlier = first.and_then(|first| self.stages[..first].last());
        let own = self.stages.iter().filter(|stage| stage.owner == of);
        Turn {
            before: earlier.map_or(&self.before, |stage| &stage.after).clone(),
            changes: own.map(|stage| stage.change.clone()).collect(),
        }
    }
}

impl Turn {
    /// Returns the members that leave in this turn.
    pub fn leaving(&self) -> impl Iterator<Item = &Member> {
        let leaves = self.changes.iter().filter(|change| change.kind == MemberChangeKind::Leave);
        leaves.filter_map(|change| self.before.find(&change.member))
    }
}

fn in_order(before: &Cluster, changes: Vec<(ChangeRef, MemberChange)>) -> Vec<Ranked> {
    let rank = |(owner, change): &(ChangeRef, MemberChange)| {
        let own = |kind: MemberChangeKind| {
            let is_own = |(of, change): &&(ChangeRef, MemberChange)| {
                of.object == owner.object && change.kind == kind
            };
            changes.iter().find(is_own).map(|(_, change)| change)
        };
        // A successor may have a different name.
        let (leave, join) = (own(MemberChangeKind::Leave), own(MemberChangeKind::Join));
        let known = leave.unwrap_or(change).member.clone();
        let is_replaced = leave.is_some() && join.is_some();
        let rank = rank(before.find(&known), *owner, change, is_replaced);
        Ranked { rank, known, owner: Some(*owner), change: change.clone() }
    };
    let mut ranked: Vec<Ranked> = changes.iter().map(rank).collect();
    // Two objects can request the same change: one removes a member and the other replaces it.
    let mut requested = BTreeSet::new();
    ranked.sort_by(|a, b| a.key().cmp(&b.key()));
    ranked.retain(|of| requested.insert((of.change.kind, of.change.member.clone())));
    // Members that never started are removed before any other member changes.
    if let Some(first) = ranked.iter().position(|of| of.rank > Rank::StartDown) {
        let abandoned = before.members.iter().filter(|member| {
            member.is_abandoned
                && !requested.contains(&(MemberChangeKind::Leave, member.name.clone()))
        });
        ranked.splice(first..first, abandoned.map(Ranked::remove_abandoned));
    }
    ranked
}

impl Ranked {
    /// Returns the sort key. The successor of a member joins right after that member has left.
    fn key(&self) -> (Rank, &str, bool, Option<ChangeRef>) {
        (self.rank, &self.known, self.change.kind == MemberChangeKind::Join, self.owner)
    }

    fn remove_abandoned(member: &Member) -> Ranked {
        let (name, peer_url) = (member.name.clone(), member.peer_url.clone());
        let change = MemberChange::new(MemberChangeKind::Leave, &name, &peer_url);
        Ranked { rank: Rank::RemoveDead, known: name, owner: None, change }
    }
}

/// Assigns each member change to an object. An object performs all its member changes together, at
/// the position of its last change, and also takes over earlier changes that have no owner.
fn assign_owners(ranked: Vec<Ranked>) -> Vec<(ChangeRef, MemberChange)> {
    let is_last = |at: usize| {
        let owner = ranked[at].owner;
        owner.is_some() && ranked[at + 1..].iter().all(|later| later.owner != owner)
    };
    let owner: Vec<Option<ChangeRef>> = (0..ranked.len())
        .map(|at| (at..ranked.len()).find(|later| is_last(*later)).and_then(|at| ranked[at].owner))
        .collect();
    let both = owner.into_iter().zip(ranked);
    both.filter_map(|(owner, ranked)| Some((owner?, ranked.change))).collect()
}

/// Ranks a member change. `known` is the current member that it changes or replaces.
fn rank(
    known: Option<&Member>,
    owner: ChangeRef,
    change: &MemberChange,
    is_replaced: bool,
) -> Rank {
    // A learner that leaves or is being replaced serves no purpose and blocks all other joins.
    let leaves = is_replaced || change.kind == MemberChangeKind::Leave;
    let healthy = known.is_some_and(|member| member.has_leader && (member.is_voter || !leaves));
    let is_responding = known.is_some_and(|member| member.is_responding);
    let changes_url = known.is_some_and(|member| member.peer_url != change.peer_url);
    let is_leader = known.is_some_and(|member| member.is_leader);
    let is_learner = known.is_some_and(|member| !member.is_voter);
    match change.kind {
        MemberChangeKind::Leave if !healthy && owner.phase == ChangePhase::CreateOrUpdate => {
            Rank::RemoveLost
        }
        MemberChangeKind::Leave if !healthy => Rank::RemoveDead,
        MemberChangeKind::Restart if !healthy && changes_url => Rank::ChangePeerUrl,
        MemberChangeKind::Restart if !healthy && is_responding && change.is_recovery => {
            Rank::RestartWaiting
        }
        MemberChangeKind::Restart if !healthy && is_responding => Rank::Follower,
        MemberChangeKind::Restart if !healthy => Rank::StartDown,
        MemberChangeKind::Join if is_learner && !is_replaced => Rank::Promote,
        MemberChangeKind::Join if change.is_learner => Rank::JoinAsLearner,
        MemberChangeKind::Join if !healthy || !is_replaced => Rank::Join,
        MemberChangeKind::Leave if !is_replaced && is_leader => Rank::LeaderLeaves,
        MemberChangeKind::Leave if !is_replaced => Rank::Leave,
        MemberChangeKind::Restart | MemberChangeKind::Join | MemberChangeKind::Leave
            if is_leader =>
        {
            Rank::Leader
        }
        MemberChangeKind::Restart | MemberChangeKind::Join | MemberChangeKind::Leave => {
            Rank::Follower
        }
    }
}
