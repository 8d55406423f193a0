//! How a provider protects the changes that disrupt a whole machine.
//!
//! The service of a container runtime does not know that its host is a node, and a node that leaves
//! does not know which others stay. So, as for the inputs of a member, the provider adds steps to
//! such changes once all objects are planned, and the scheduler runs them in rounds.

mod apps;
mod disruption;
mod early_job;
mod node_report;

use std::collections::BTreeSet;

use serde_json::Value as Json;

use super::host_checks::StoredObjects;
use super::scheduled_plan::Job;
use super::{Planned, Rollback, SecretDigest};
use crate::addr::{ConfigAddr, InstanceAddr};
use crate::advice::Help;
use crate::diag::Diagnostic;
use crate::value::{Text, Value};
use crate::world::{Host, Look, Query, Step};

pub use apps::{AppForecast, AppMargin, AppOutage, Loss, OutageCause};
pub use disruption::{
    ApiServerEffect, Disruption, Drain, MachineAction, NoDrain, PartUpgrade, UpgradeState,
    UpgradedPart,
};
pub use early_job::EarlyJob;
pub use node_report::{
    ChangeStatus, NodeAction, NodeReport, NodeRole, ReportedChange, UpgradeObstacle, WaitReason,
};

/// The rolling procedure for machines.
#[async_trait::async_trait]
pub trait Machines: Send + Sync {
    /// Finds the changes that disrupt a machine, and protects them. Must be a pure function.
    fn rollout(&self, plan: &PlannedChanges<'_>) -> MachineRollout;

    /// Says what a finished plan does to each node. `turns` and `known` are from its
    /// [`Machines::rollout`]. Must be a pure function.
    fn report(
        &self,
        plan: &PlannedChanges<'_>,
        turns: &[Disruption],
        known: Vec<NodeReport>,
    ) -> Vec<NodeReport>;

    /// Returns the workers among some objects. They run other people's code, so what one of them
    /// reports must affect no other machine.
    fn workers(&self, objects: &StoredObjects<'_>) -> Vec<Worker>;

    /// Returns those of the `unreachable` hosts whose workers the operator has cordoned.
    async fn in_repair(
        &self,
        look: &dyn Look,
        objects: &StoredObjects<'_>,
        unreachable: &BTreeSet<&Host>,
    ) -> BTreeSet<Host>;

    /// Returns the query that observes a machine, if its reply answers `query` too. A plan sends it
    /// to each host once.
    fn observation(&self, query: &Query) -> Option<Query>;

    /// Answers [`MachineRollout::survey_request`].
    async fn survey(&self, look: &dyn Look, request: &Json) -> Json;

    /// Reads the machines again, and describes each failure that the `survey` does not have, such
    /// as `cp1 has become unreachable`.
    async fn failures_since(&self, look: &dyn Look, request: &Json, survey: &Json) -> Vec<String>;
}

/// A machine that is a Kubernetes worker, and neither a member nor a control plane node.
#[derive(Clone, Debug)]
pub struct Worker {
    /// The object that joins it to its cluster.
    pub addr: InstanceAddr,
    /// The name of its node.
    pub name: String,
    /// Its host.
    pub host: Host,
}

/// A plan whose objects are all planned.
pub struct PlannedChanges<'a> {
    /// The objects that the plan covers, changed or not.
    pub objects: Vec<ObjectChange<'a>>,
    /// The objects in the state.
    pub stored: &'a StoredObjects<'a>,
    /// The hosts that are unreachable or excluded.
    pub unusable: BTreeSet<&'a Host>,
    /// See [`super::PlanRequest::is_part_of_restore`].
    pub is_part_of_restore: bool,
    /// True if the plan ignores the configuration, so that no reference orders its jobs.
    pub is_renewal_only: bool,
    /// The result of [`Machines::survey`]. Without it, the machines are assumed to be healthy.
    pub survey: Option<&'a Json>,
    /// The time of the plan, in Unix seconds.
    pub now: i64,
}

/// One object of a plan.
pub struct ObjectChange<'a> {
    /// The address of the object.
    pub addr: &'a InstanceAddr,
    /// The job that changes or deletes the object, even if that has no steps.
    pub job: Job,
    /// The refreshed object, if it exists.
    pub before: Option<&'a Value>,
    /// What the host has in the place of an object that is not in the state yet.
    pub found: Option<&'a Value>,
    /// The object in the state, if it no longer exists on its host.
    pub lost: Option<&'a Value>,
    /// The planned object, unless it is removed.
    pub after: Option<&'a Value>,
    /// The job that creates or updates the object.
    pub apply: Option<(Job, &'a Planned)>,
    /// The job that destroys the current object, if it has steps.
    pub destroy: Option<(Job, &'a [Step])>,
    /// True if the object leaves the state, and stays on its host.
    pub is_forgotten: bool,
    /// The digest of each secret that the state has of it, with the names that lead to that secret.
    pub secrets: Vec<(&'a [Text], &'a SecretDigest)>,
    /// True if a new object takes the place of the current one.
    pub is_replaced: bool,
    /// True for a replacement in which `apply` precedes `destroy`.
    pub is_created_first: bool,
    /// True if an earlier run left a change of the object unfinished.
    pub is_unfinished: bool,
    /// The blocks that it refers to.
    pub depends_on: &'a BTreeSet<ConfigAddr>,
}

/// What the rolling procedure adds to a plan.
#[derive(Default)]
pub struct MachineRollout {
    /// The rounds, which run one at a time, in this order as far as their dependencies allow.
    pub rounds: Vec<Round>,
    /// The largest number of machines that one round disrupts.
    pub widest_batch: usize,
    /// The further jobs of objects, by the job that records the object. See
    /// [`MachineRollout::add_early_job`].
    pub early_jobs: Vec<(Job, EarlyJob)>,
    /// What the jobs that set up a machine wait for, as far as their dependencies allow.
    pub prerequisites: Vec<Prerequisite>,
    /// The steps around those of a job.
    pub protections: Vec<(Job, Protection)>,
    /// What each job does to machines.
    pub disruptions: Vec<(Job, Disruption)>,
    /// The jobs whose failure says something about their worker, and nothing about the change. It
    /// stops only the jobs on the same host, as if the plan had excluded that.
    pub contained: Vec<Job>,
    /// What the state records about the names of nodes.
    pub node_names: NodeNames,
    /// What the protections depend on, if anything. It is opaque to the engine.
    pub survey_request: Option<Json>,
    /// What the finished plan would not show about nodes, such as an upgrade that waits.
    pub reports: Vec<NodeReport>,
    /// Warnings.
    pub warnings: Vec<Diagnostic>,
    /// The changes that no order and no protection can make safe. They refuse the plan.
    pub errors: Vec<Diagnostic>,
}

impl MachineRollout {
    /// Gives another job to an object that is updated in place, and returns that job. It runs after
    /// those that were added before it, and before `last_job`, which records the object.
    pub fn add_early_job(&mut self, last_job: Job, early: EarlyJob) -> Job {
        let Job::Object(index) = last_job else { return last_job };
        let position = self.early_jobs.iter().filter(|(owner, _)| *owner == last_job).count();
        self.early_jobs.push((last_job, early));
        Job::Early(index, position)
    }
}

/// The turns that may run at the same time. Once one has failed, no further machine starts.
#[derive(Clone, Debug)]
pub struct Round {
    /// The turns of each machine, in their order.
    pub machines: Vec<Vec<MachineTurn>>,
}

/// The names that a plan gives to nodes or takes from them, each as the address of its record among
/// the removed nodes of the state.
#[derive(Clone, Debug, Default)]
pub struct NodeNames {
    /// The names that the configuration declares, which count as removed no longer.
    pub declared: Vec<InstanceAddr>,
    /// The names that count as removed once a job has succeeded.
    pub removed: Vec<(Job, InstanceAddr)>,
}

/// A dependency that the configuration does not state, such as that of a node on its runtime.
#[derive(Clone, Copy, Debug)]
pub struct Prerequisite {
    /// The job that waits.
    pub job: Job,
    /// The job that finishes first.
    pub needs: Job,
}

/// A job that disrupts a machine.
#[derive(Clone, Debug)]
pub struct MachineTurn {
    /// The job.
    pub job: Job,
    /// The jobs that change the files which it loads. They wait for the previous turn too.
    pub inputs: Vec<Job>,
    /// The jobs that should finish first, such as the join of a node that takes over its pods.
    pub follows: Vec<Job>,
    /// The jobs that should wait for it, such as the removal of the runtime of a node that leaves.
    pub precedes: Vec<Job>,
}

impl MachineTurn {
    /// Returns a turn that is ordered only among the other turns.
    pub fn of(job: Job) -> MachineTurn {
        MachineTurn { job, inputs: Vec::new(), follows: Vec::new(), precedes: Vec::new() }
    }
}

/// The steps around a change.
#[derive(Clone, Debug, Default)]
pub struct Protection {
    /// The number of the job's own steps that precede `before`.
    pub position: usize,
    /// A step that the job no longer needs, because `cleanup` has it.
    pub postponed: Option<Step>,
    /// The gates, the drain and the backups.
    pub before: Vec<Step>,
    /// The steps that verify the change.
    pub checks: Vec<Step>,
    /// The last steps, which the rollback does not cover.
    pub cleanup: Vec<Step>,
    /// The steps that undo the change, if it or a check fails.
    pub rollback: Option<Vec<Step>>,
    /// How to go on if the job fails. It follows the advice about the failed step.
    pub advice: Option<Help>,
}

impl Protection {
    /// Adds the steps to those of a job, and returns the rollback.
    pub fn surround(&self, steps: &mut Vec<Step>) -> Option<Rollback> {
        steps.retain(|step| Some(step) != self.postponed.as_ref());
        let position = self.position.min(steps.len());
        steps.splice(position..position, self.before.iter().cloned());
        steps.extend(self.checks.iter().cloned());
        let covers = position + self.before.len()..steps.len();
        steps.extend(self.cleanup.iter().cloned());
        Some(Rollback { covers, steps: self.rollback.clone()? })
    }

    /// Adds the steps and the rollback to a creation or an update.
    pub(crate) fn protect(&self, planned: &mut Planned) {
        // A rollback that the change has already must keep covering the same steps.
        if let Some(Rollback { covers, .. }) = &mut planned.rollback {
            *covers = covers.start + self.before.len()..covers.end + self.before.len();
        }
        if let Some(rollback) = self.surround(&mut planned.steps) {
            planned.rollback = Some(rollback);
        }
    }
}
