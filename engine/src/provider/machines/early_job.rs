//! Lets a node take several turns in one plan.
//!
//! In an upgrade, all nodes get their images, then all get their components, and then their
//! kubelets. So the steps of one object are divided among several jobs, between which those of
//! other objects run.

use crate::advice::Help;
use crate::provider::scheduled_plan::Job;
use crate::provider::sensitive::hide_contents_of;
use crate::provider::{Planned, Rollback};
use crate::world::Step;

/// The first steps of an object's update, as a job of their own.
///
/// It runs as approved, so its steps have no unknown values. The object is marked as changing while
/// the job runs, and afterward has its previous entry in the state again. So the steps must record
/// their progress on the host.
#[derive(Clone, Debug)]
pub struct EarlyJob {
    /// What the job does, as the subject of "complete", such as `Staging`.
    pub purpose: &'static str,
    /// The job whose dependencies it takes, and which waits for it. Those of its own object may
    /// include that job, as a node depends on its cluster. The object of that job counts as
    /// changing from the first early job on.
    pub ahead_of: Job,
    /// The steps, in order.
    pub steps: Vec<Step>,
    /// The steps that undo a part of the job, if that part fails.
    pub rollback: Option<Rollback>,
    /// See [`super::Protection::advice`].
    pub advice: Option<Help>,
}

impl EarlyJob {
    /// Puts the steps of these jobs before those of a change, where a reviewer sees them.
    pub(crate) fn prepend(jobs: &[EarlyJob], planned: &mut Planned) {
        let mut steps = Vec::new();
        for job in jobs {
            let rollback = job.rollback.clone().map(|rollback| rollback.after(steps.len()));
            planned.early_rollbacks.extend(rollback);
            steps.extend(job.steps.iter().cloned());
        }
        planned.rollback = planned.rollback.take().map(|rollback| rollback.after(steps.len()));
        planned.steps.splice(..0, steps);
    }

    /// Marks the content of every file that the job writes as secret.
    pub(crate) fn hide_contents(&mut self) {
        hide_contents_of(&mut self.steps, self.rollback.as_mut());
    }
}
