//! The finished plan and its schedule, as a provider's safety verifier sees them.

use std::sync::Arc;

use super::machines::Disruption;
use super::revocations::Revocations;
use crate::addr::{ConfigAddr, InstanceAddr};
use crate::diag::Diagnostic;
use crate::quorum::{MemberChange, ObservedCluster};
use crate::value::Value;
use crate::world::{Host, Step};

/// Returns the errors and warnings about a plan as a whole.
pub type Verifier = fn(&ScheduledPlan<'_>) -> Vec<Diagnostic>;

/// Returns the safeguards of a plan.
pub type Safeguarder = fn(&ScheduledPlan<'_>) -> Safeguards;

/// Steps that protect the data of whole clusters, such as a backup. They leave nothing to resume,
/// so they are not journaled. A step that replies with a text has succeeded with that warning.
#[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct Safeguards {
    /// The steps before the first change. If one fails, nothing changes.
    pub before: Vec<Step>,
    /// The steps after the final health check.
    pub after: Vec<Step>,
    /// Sentences about safeguards that are left out.
    pub notes: Vec<String>,
    /// The backups that the caller of `apply` saves on the operator's computer, before it calls.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub local_backups: Vec<LocalBackup>,
}

/// A backup of a cluster that must be on the operator's computer before the first change.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct LocalBackup {
    /// The ID of the cluster.
    pub cluster_id: String,
    /// True if the plan begins an upgrade of the cluster, or of its client.
    pub precedes_upgrade: bool,
}

/// A job of a schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Job {
    /// Reevaluate a variable, local or output that was unknown, by node and module instance.
    Value(usize, usize),
    /// Apply the change of an object, by plan index. In a two-phase replacement, this job creates
    /// the new object.
    Object(usize),
    /// Destroy the old object of a replacement, by plan index.
    Remove(usize),
    /// Run an [`EarlyJob`](super::machines::EarlyJob) of an object, by plan index and by its
    /// position among those of the object.
    Early(usize, usize),
    /// A no-op barrier that joins many jobs to many others with few edges.
    Gate,
}

/// Everything that a verifier may know. It shows which clusters are being restored, but includes no
/// command-line options, so that none of them can bypass an invariant.
pub struct ScheduledPlan<'a> {
    /// All objects. Those outside the plan's scope are included as unchanged.
    pub objects: Vec<ScheduledObject<'a>>,
    /// The clusters that the member objects form.
    pub clusters: Vec<Arc<ObservedCluster>>,
    /// Returns true if the first job has succeeded whenever the second one starts.
    pub precedes: &'a dyn Fn(Job, Job) -> bool,
    /// Returns true for a host that is unreachable and no longer in the configuration.
    pub is_lost: &'a dyn Fn(&Host) -> bool,
    /// What the summary says about the machines.
    pub disruptions: &'a [Disruption],
    /// See [`super::machines::PlannedChanges::survey`].
    pub survey: Option<&'a serde_json::Value>,
    /// What the plan revokes after its last job.
    pub revocations: Revocations,
    /// See [`super::PlanRequest::is_part_of_restore`].
    pub is_part_of_restore: bool,
    /// The time of the plan, in Unix seconds.
    pub now: i64,
}

/// One object of a [`ScheduledPlan`].
#[derive(Clone, Debug)]
pub struct ScheduledObject<'a> {
    /// The address of the object.
    pub addr: &'a InstanceAddr,
    /// The current object, or `None` if it will be created.
    pub before: Option<&'a Value>,
    /// The planned object, or `None` if it will be removed.
    pub after: Option<&'a Value>,
    /// The job that destroys the current object, if it has steps.
    pub destroy: Option<(Job, &'a [Step])>,
    /// The job that creates or updates the object, if it has steps.
    pub apply: Option<(Job, &'a [Step])>,
    /// The jobs that run the first steps of `apply`, each with the number of its steps.
    pub early_jobs: Vec<(Job, usize)>,
    /// The joins, restarts and removals that `apply` causes.
    pub member_changes: &'a [MemberChange],
    /// The object's dependencies, as recorded in the state.
    pub depends_on: Vec<&'a ConfigAddr>,
    /// False if the object is outside the plan's scope, so that `before` was not refreshed.
    pub is_planned: bool,
    /// True if the plan imports the object, so that the state does not have it yet.
    pub is_imported: bool,
    /// True if the change continues one that an earlier run has left unfinished.
    pub is_resumed: bool,
}

impl<'a> ScheduledObject<'a> {
    /// Returns an object that the plan does not change.
    pub fn unchanged(addr: &'a InstanceAddr, object: impl Into<Option<&'a Value>>) -> Self {
        let object = object.into();
        ScheduledObject {
            addr,
            before: object,
            after: object,
            destroy: None,
            apply: None,
            early_jobs: Vec::new(),
            member_changes: &[],
            depends_on: Vec::new(),
            is_planned: false,
            is_imported: false,
            is_resumed: false,
        }
    }

    /// Returns the resource type.
    pub fn kind(&self) -> &'a str {
        &self.addr.block.kind
    }

    /// Returns the jobs that have steps, each with its own.
    pub fn jobs(&self) -> Vec<(Job, &'a [Step])> {
        let mut jobs = Vec::from_iter(self.destroy);
        let Some((last_job, mut steps)) = self.apply else { return jobs };
        for &(job, count) in &self.early_jobs {
            let (own, rest) = steps.split_at(count);
            jobs.push((job, own));
            steps = rest;
        }
        jobs.push((last_job, steps));
        jobs
    }

    /// Returns all steps, each with its job.
    pub fn steps(&self) -> impl Iterator<Item = (Job, &'a Step)> + use<'a> {
        let jobs = self.jobs().into_iter();
        jobs.flat_map(|(job, steps)| steps.iter().map(move |step| (job, step)))
    }
}
