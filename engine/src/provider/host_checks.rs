//! The interface to those rules of a provider that have to query hosts: the findings about running
//! clusters, and what a host needs before a plan can run on it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::addr::InstanceAddr;
use crate::diag::Diagnostic;
use crate::quorum::lineage::ClusterRecord;
use crate::quorum::{MemberChange, MemberIds};
use crate::value::Value;
use crate::world::{Host, Look, Step, WorldError};

/// A member in the state, or an object that describes its cluster.
#[derive(Clone, Debug)]
pub struct ClusterObject {
    /// The address of the object.
    pub addr: InstanceAddr,
    /// The attributes, without secrets.
    pub attrs: Value,
    /// The IDs of a member that has served.
    pub id: Option<MemberIds>,
    /// The record of a member's cluster.
    pub cluster_record: Option<ClusterRecord>,
    /// True if a change is unfinished, so that the host may not match `attrs`.
    pub is_changing: bool,
    /// The attributes after that change, if they are recorded.
    pub target: Option<Value>,
}

/// An object that a plan keeps, changes or creates.
#[expect(missing_docs, reason = "the fields are those of a planned change")]
pub struct Proposed<'a> {
    pub addr: &'a InstanceAddr,
    pub before: Option<&'a Value>,
    pub after: &'a Value,
    pub steps: &'a [Step],
    pub changes: &'a [MemberChange],
    pub restarts_members: bool,
}

/// What the host of a new cluster's member still has of an earlier cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlierData {
    /// The new member.
    pub member: InstanceAddr,
    /// The name of its host.
    pub host: String,
    /// The paths of the data that was set aside, oldest first.
    pub set_aside: Vec<String>,
    /// The paths of the snapshots, oldest first.
    pub snapshots: Vec<String>,
}

/// The condition of a control plane that keeps its data in a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlPlaneCondition {
    /// The address of the module that lists its nodes.
    pub name: String,
    /// The versions of its API servers. There are several during an upgrade.
    pub versions: BTreeSet<String>,
    /// The releases that they run during a soak period, and that emulate the `versions`.
    pub emulating: BTreeSet<String>,
    /// The number of control plane nodes.
    pub api_servers: usize,
    /// How many of them have an API server that is ready.
    pub ready: usize,
    /// How many of them could not be checked.
    pub unknown: usize,
    /// When the first certificate on any of its nodes expires, as Unix time.
    pub next_expiry: Option<i64>,
    /// Its Node objects, if they could be listed.
    pub nodes: Option<NodeCounts>,
    /// What is down and why, if Kubernetes does not work.
    pub outage: Option<String>,
}

/// The Node objects of a Kubernetes cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCounts {
    /// How many there are.
    pub total: usize,
    /// How many of them are ready.
    pub ready: usize,
    /// True if they wait for a CNI to be installed.
    pub lacks_cni: bool,
}

/// What the checks have found before a plan or after an apply.
#[derive(Debug, Default)]
pub struct Inspection {
    /// The findings, each with the object that it concerns.
    pub findings: Vec<(InstanceAddr, Diagnostic)>,
    /// The control planes of which a node was queried.
    pub control_planes: Vec<ControlPlaneCondition>,
}

/// Returns the objects in the state that have one of the given resource types, without secrets.
pub type StoredObjects<'a> = dyn Fn(&[&str]) -> Vec<(InstanceAddr, Value)> + Sync + 'a;

/// Finds problems of running clusters.
#[async_trait::async_trait]
pub trait Checks: Send + Sync {
    /// Returns an error for each requirement of a plan that a host does not meet, and warnings
    /// about objects that do not fit together. `removals` has the steps of the objects that the
    /// plan destroys.
    async fn preflight(
        &self,
        look: &dyn Look,
        objects: &[Proposed<'_>],
        removals: &[&Step],
    ) -> Vec<Diagnostic>;

    /// Returns only those errors of [`Checks::preflight`] that would keep a plan from setting up a
    /// Kubernetes node.
    async fn check_new_nodes(&self, look: &dyn Look, objects: &[Proposed<'_>]) -> Vec<Diagnostic>;

    /// Returns an error for each running member or Kubernetes component that a plan stops and
    /// expects back, although its host could not start it. For a component, it may be a warning.
    async fn check_restarts(&self, look: &dyn Look, objects: &[Proposed<'_>]) -> Vec<Diagnostic>;

    /// Searches the hosts of clusters whose members are all new. Returns a result for each host
    /// that has earlier data, and for each one that could not be searched.
    async fn earlier_data(
        &self,
        look: &dyn Look,
        objects: &[Proposed<'_>],
    ) -> Vec<Result<EarlierData, (InstanceAddr, WorldError)>>;

    /// Queries the objects' hosts, except those that have `failed`, at the Unix time `now`. Returns
    /// each finding with a member of the cluster that it concerns.
    ///
    /// `skipped` has the members outside the plan's scope. They are queried only if a peer is among
    /// the `objects`, and none of those peers proves that the cluster has quorum.
    async fn run(
        &self,
        look: &dyn Look,
        objects: &[ClusterObject],
        skipped: &[ClusterObject],
        former_members: &[ClusterObject],
        failed: &BTreeMap<Host, WorldError>,
        now: i64,
    ) -> Vec<(InstanceAddr, Diagnostic)>;

    /// Queries the nodes of the control planes in the state, at the Unix time `now`. Contacts only
    /// the hosts for which `is_reached` returns true.
    async fn control_planes(
        &self,
        look: &dyn Look,
        stored: &StoredObjects<'_>,
        is_reached: &(dyn for<'h> Fn(&'h Host) -> bool + Sync),
        now: i64,
    ) -> Inspection;
}
