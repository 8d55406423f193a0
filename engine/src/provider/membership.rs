//! What a resource type provides if its objects are the members of a cluster.

use serde::{Deserialize, Serialize};

use super::host_checks::ClusterObject;
use super::{DestroyRequest, Planned, Seen};
use crate::addr::InstanceAddr;
use crate::advice::{AdvisedCommand, Help, Quorate};
use crate::diag::Diagnostic;
use crate::quorum::{MemberKey, ObservedCluster, ObservedMember, ProbeResult};
use crate::value::Value;
use crate::world::{Ask, Op, Query, Reply, Step};

/// Maps the objects of a resource type to cluster members.
pub trait Membership: Send + Sync {
    /// Returns the name of the server executable, such as `etcd`.
    fn executable(&self) -> &'static str;

    /// Returns an object's member key, or `None` if it is not known yet.
    fn member_key(&self, attrs: &Value) -> Option<MemberKey>;

    /// Returns the queries that probe a member. They include files and processes, because an
    /// unresponsive member may still have data.
    fn look(&self, attrs: &Value) -> Vec<Ask>;

    /// Interprets the replies to [`Membership::look`]. Also returns findings, such as the last log
    /// lines of a stopped member.
    fn probe_result(
        &self,
        addr: &InstanceAddr,
        attrs: &Value,
        replies: &[Reply],
    ) -> (ProbeResult, Vec<Diagnostic>);

    /// Returns the probe result of a member whose cluster is healthy and as the state records it.
    /// `cluster` has all its member objects. An [offline plan](crate::prepare::offline) uses it in
    /// place of a probe. By default, no member is assumed to respond.
    fn expected_probe(&self, member: &ObservedMember, _cluster: &ObservedCluster) -> ProbeResult {
        if member.existing.is_some() { ProbeResult::Down(None) } else { ProbeResult::NoData }
    }

    /// Returns true if the object is a real process. One that only stands for files belongs to no
    /// cluster.
    fn has_api(&self, _attrs: &Value) -> bool {
        true
    }

    /// Returns true if an operation on the member's host changes something that the member needs,
    /// such as its key or its binary.
    fn reads(&self, _member: &ObservedMember, _op: &Op) -> bool {
        false
    }

    /// Returns true if the object at `addr` is part of the members' firewall, and a member with the
    /// planned attributes `attrs` is to run without it.
    fn drops_firewall(&self, _attrs: &Value, _addr: &InstanceAddr) -> bool {
        false
    }

    /// Adds checks and a rollback to another object's change that the member
    /// [`reads`](Membership::reads). `seen` is the refreshed member. `in_flight` is true if an
    /// earlier run left the change unfinished. `now` is the time of the plan, in Unix seconds. Must
    /// be a pure function.
    fn protect(
        &self,
        _member: &ObservedMember,
        _seen: Option<&Seen>,
        _cluster: &ObservedCluster,
        _in_flight: bool,
        _now: i64,
        planned: Planned,
    ) -> Planned {
        planned
    }

    /// Returns the queries that show what is left of a former member on its lost host.
    fn look_for_remains(&self, _member: &ClusterObject) -> Vec<Query> {
        Vec::new()
    }

    /// Interprets the replies to [`Membership::look_for_remains`].
    fn remains(&self, _member: &ClusterObject, _replies: &[Reply]) -> Remains {
        Remains::Unknown
    }

    /// Returns the steps that stop a former member for good, and set its data aside. They must fail
    /// if it has gained quorum. Returns no steps if its location is unknown.
    fn retire(&self, _attrs: &Value) -> Vec<Step> {
        Vec::new()
    }

    /// Checks that the steps which destroy a member also remove it from its cluster.
    ///
    /// # Errors
    /// The member would stop, but still count toward the size of the quorum.
    fn check_leave(&self, _request: &DestroyRequest<'_>) -> Result<(), Diagnostic> {
        Ok(())
    }

    /// Returns the command that removes the member with this ID manually, for use in messages.
    fn remove_command(&self, id: &str) -> AdvisedCommand {
        Quorate::Etcdctl.with_all(["member", "remove", id])
    }

    /// Returns advice for a member that runs but rejects requests, as complete sentences.
    fn rejection_advice(&self) -> Option<Help> {
        None
    }
}

/// What is left of a former member on a host that has returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Remains {
    /// The host has neither data nor the member's CA file.
    Nothing,
    /// The host has the data or the CA of another cluster.
    Foreign,
    /// The member cannot be identified, or its condition is unknown.
    Unknown,
    /// The member's files, with its data or none. It has no leader.
    Idle,
    /// The member has a leader, so clients can write to it.
    Serving,
}
