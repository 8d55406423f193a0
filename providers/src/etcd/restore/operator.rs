//! What a restore needs from the machine that runs it: output, approval and local snapshot files.

use quorate_engine::apply::Halt;
use quorate_engine::diag::{Diagnostic, Reported};
use quorate_engine::observed::Observed;
use quorate_engine::plan::Plan;
use quorate_engine::quorum::RestoreRecord;
use quorate_engine::state::LockedState;
use quorate_engine::world::{Host, LocalFile};

use super::{KnownMember, ObservedCluster, Preparation, Survey};
use crate::etcd::backup::snapshot_file::Snapshot;
use crate::kubeadm::api_servers::ApiServer;

/// The snapshot that the cluster is restored from.
pub struct RestoreSource {
    /// The file.
    pub snapshot: Snapshot,
    /// An unfinished restore of the same snapshot.
    pub earlier: Option<RestoreRecord>,
    /// True if the snapshot was recovered from a surviving member.
    pub is_rescued: bool,
    /// The host on which that recovery left a copy of the data.
    pub(super) copy: Option<Host>,
}

/// A change that awaits approval.
#[expect(missing_docs, reason = "the types document the fields")]
pub enum Proposal<'a> {
    /// Replaces the data of all reachable members.
    Replace {
        source: &'a RestoreSource,
        found: &'a Survey,
        preparation: &'a Preparation,
        plan: &'a Plan,
    },
    /// Finishes a restore. Members with another cluster's data rejoin without it.
    Join { record: &'a RestoreRecord, found: &'a Survey, plan: &'a Plan },
    /// Keeps the cluster as it is, and starts the API servers that an earlier run stopped.
    Abandon { stopped: &'a [ApiServer] },
}

/// The user interface of a restore. An error from any method ends the run.
#[expect(async_fn_in_trait, reason = "a restore runs on one task, so nothing needs to be Send")]
#[allow(clippy::missing_errors_doc, reason = "each implementation defines its errors")]
pub trait Operator {
    /// The reason that a run stops early.
    type Error: From<Diagnostic> + From<Halt> + From<Reported>;

    /// Fetches the etcd releases that a plan uploads, so that applying it needs no download.
    fn fetch_releases(&self, plan: &Plan, observed: &Observed) -> Result<(), Diagnostic>;

    /// Shows a proposal, and fails unless the user approves it.
    fn approve(&mut self, proposal: &Proposal<'_>, state: &LockedState) -> Result<(), Self::Error>;

    /// Announces that hosts may be changed from now on.
    fn begin_changes(&mut self);

    /// Awaits `work`, which consists of `jobs` changes, and reports its progress.
    async fn during<T>(&mut self, jobs: usize, work: impl Future<Output = T>) -> T;

    /// Reads the snapshot of an interrupted restore, which is on a member's host or else local.
    async fn reopen(
        &mut self,
        file: &LocalFile,
        member: Option<&KnownMember>,
        state: &LockedState,
    ) -> Result<Snapshot, Self::Error>;

    /// Copies a snapshot from a host whose member cannot be restored in place.
    async fn download(&mut self, host: &Host, snapshot: &Snapshot)
    -> Result<Snapshot, Self::Error>;

    /// Saves a snapshot of a running member whose data is about to be set aside.
    async fn back_up(&mut self, member: &KnownMember) -> Result<(), Self::Error>;

    /// Leaves a copy of the most recent surviving database on its host, without changing any
    /// member. Survivors of an `unfinished` restore rule out those of other clusters.
    async fn recover(
        &mut self,
        unfinished: Option<&RestoreRecord>,
        members: &ObservedCluster,
        state: &mut LockedState,
    ) -> Result<Snapshot, Self::Error>;
}
