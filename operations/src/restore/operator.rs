//! What a restore needs from the machine that runs it: plans, approval and snapshot files.

use quorate_engine::apply::Halt;
use quorate_engine::diag::{Diagnostic, Diagnostics, Reported};
use quorate_engine::observed::Observed;
use quorate_engine::plan::{Plan, Planning};
use quorate_engine::quorum::ClusterId;
use quorate_engine::quorum::lineage::{ClusterRecord, Standing, UnfinishedRestore};
use quorate_engine::scope::PlanOptions;
use quorate_engine::state::State;
use quorate_engine::world::{Host, Step};

use super::{KnownMember, Survey};
use crate::backup::snapshot_file::Snapshot;

/// The cluster as it will be after a restore.
pub struct Preview {
    /// A plan of the whole cluster, in which every member is the restored one. It is never applied.
    pub planning: Planning,
    /// The configured members whose hosts are reachable.
    pub members: Vec<KnownMember>,
}

impl Preview {
    /// Returns the plan.
    pub fn plan(&self) -> &Plan {
        &self.planning.plan
    }
}

/// Where the restored data comes from.
#[derive(Clone, Copy)]
pub enum Origin<'a> {
    /// The snapshot given on the command line.
    Snapshot(&'a Snapshot),
    /// A copy of the database of the survivor with this name, and the standing of its data.
    Survivor(&'a str, Standing, &'a Snapshot),
    /// An interrupted restore, which has already built the data.
    Interrupted(&'a UnfinishedRestore),
}

/// A change that awaits approval.
#[expect(missing_docs, reason = "the types document the fields")]
pub enum Proposal<'a> {
    /// Starts a temporary etcd on a copy of each survivor's data. `space` has the needed and the
    /// free bytes of each host.
    ReadSurvivors { survivors: &'a [&'a KnownMember], space: &'a [(Host, u64, u64)] },
    /// Restores `member` with `steps`, and joins the other members to it.
    Replace { origin: Origin<'a>, member: &'a KnownMember, steps: &'a [Step], preview: &'a Preview },
    /// Joins the members of another cluster to the one in the state, without their data.
    Rejoin { record: &'a ClusterRecord, preview: &'a Preview },
    /// Keeps the cluster as it is, and starts the API servers that an earlier run stopped.
    Abandon,
}

impl Proposal<'_> {
    /// Returns the plan whose certificates must all be signed before the first change.
    pub(super) fn plan_to_sign(&self) -> Option<&Plan> {
        match self {
            // The downtime has begun, and the restored member has its certificates. Waiting for
            // those of the members that join later would keep the cluster down with the signer.
            Proposal::Replace { origin: Origin::Interrupted(_), .. } => None,
            Proposal::Replace { preview, .. } | Proposal::Rejoin { preview, .. } => {
                Some(preview.plan())
            }
            Proposal::ReadSurvivors { .. } | Proposal::Abandon => None,
        }
    }
}

/// The user interface of a restore. An error from any method ends the run.
#[expect(async_fn_in_trait, reason = "a restore runs on one task, so nothing needs to be Send")]
#[allow(clippy::missing_errors_doc, reason = "each implementation defines its errors")]
pub trait Operator {
    /// The reason that a run stops early.
    type Error: From<Diagnostic> + From<Halt> + From<Reported>;

    /// Creates a plan exactly as `quorate apply` does.
    async fn plan(
        &mut self,
        state: &State,
        options: &PlanOptions,
        diagnostics: &mut Diagnostics,
    ) -> Result<(Planning, Observed), Self::Error>;

    /// Shows a proposal, and fails unless the user approves it. Hosts may be changed afterward.
    fn approve(&mut self, proposal: &Proposal<'_>, found: &Survey) -> Result<(), Self::Error>;

    /// Has the certificates of a plan signed whose CA has a sign command, and keeps them for the
    /// plans that install them. None is signed twice.
    async fn sign(&mut self, plan: &Plan) -> Result<(), Self::Error>;

    /// Adds a warning to the next proposal.
    fn warn(&mut self, _warning: Diagnostic) {}

    /// Announces that the restored cluster serves. What remains is an ordinary apply.
    fn restored(&mut self, cluster_id: &ClusterId) -> Result<(), Self::Error>;

    /// Awaits `work`, which consists of `jobs` changes, and reports its progress.
    async fn during<T>(&mut self, jobs: usize, work: impl Future<Output = T>) -> T;

    /// Describes a database that stays on its host. Returns `None` if it is unreadable.
    async fn inspect(&mut self, host: &Host, path: &str) -> Option<Snapshot>;

    /// Copies a snapshot from a host whose member is not the restored one.
    async fn download(&mut self, host: &Host, snapshot: &Snapshot)
    -> Result<Snapshot, Self::Error>;

    /// Saves a snapshot of a running member whose data is about to be set aside.
    async fn back_up(&mut self, member: &KnownMember) -> Result<(), Self::Error>;
}
