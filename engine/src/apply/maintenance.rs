//! Runs steps that are not tied to an object, such as defragmentation. As during apply, the journal
//! records which steps have started.

use std::cell::RefCell;

use tokio::sync::watch;

use super::wait::{Progress, Wait, WaitError};
use super::{Stop, batch, stopped};
use crate::activity::Activity;
use crate::resource::WaitStatus;
use crate::sensitive::Secrets;
use crate::state::{Entry, LockedState, StepProgress, StoreError};
use crate::value::Text;
use crate::world::{Act, Op, Reply, Step, WorldError};

/// Interprets the replies to the queries of [`Op::Await`] steps.
#[derive(Clone, Copy)]
pub struct Conditions {
    /// See [`crate::resource::Resource::wait_status`].
    pub status: fn(&Step, &[Reply]) -> WaitStatus,
    /// See [`crate::resource::Resource::activity`].
    pub activity: fn(&[Reply]) -> Option<Activity>,
}

const NO_WAITS: Conditions = Conditions {
    status: |_, _| WaitStatus::Failed("this operation cannot evaluate conditions".to_owned()),
    activity: |_| None,
};

/// The inputs and dependencies of a maintenance operation.
pub struct Maintenance<'a> {
    /// The command, such as `defrag`.
    pub operation: Text,
    /// Read and write access to the hosts.
    pub world: &'a dyn Act,
    /// The locked state.
    pub state: &'a mut LockedState,
    /// The current time, in Unix seconds.
    pub now: i64,
    /// The user's request to stop.
    pub stop: watch::Receiver<Stop>,
}

/// The reason an operation stopped early.
#[derive(Debug)]
pub enum Halt {
    /// The user interrupted the operation.
    Interrupted,
    /// A step failed.
    World(WorldError),
    /// The journal or the state could not be written.
    Store(StoreError),
}

impl From<StoreError> for Halt {
    fn from(error: StoreError) -> Halt {
        Halt::Store(error)
    }
}

impl Maintenance<'_> {
    /// Runs steps in order, and reports their progress. Stops at the first failure, and starts no
    /// step after an interrupt.
    ///
    /// # Errors
    /// Fails unless all steps completed. The state keeps the progress until the operation succeeds.
    pub async fn run(
        &mut self,
        steps: &[Step],
        report: impl FnMut(Progress<'_>),
    ) -> Result<(), Halt> {
        self.run_until(steps, Stop::Finish, NO_WAITS, report).await
    }

    /// Like [`Maintenance::run`], for steps that include waits, which `conditions` decides. During
    /// a wait, a host may be unreachable until the timeout.
    ///
    /// # Errors
    /// See [`Maintenance::run`].
    pub async fn run_with_waits(
        &mut self,
        steps: &[Step],
        conditions: Conditions,
        report: impl FnMut(Progress<'_>),
    ) -> Result<(), Halt> {
        self.run_until(steps, Stop::Finish, conditions, report).await
    }

    /// Runs cleanup steps. They run even after an interrupt, unless the operation was aborted.
    ///
    /// # Errors
    /// See [`Maintenance::run`].
    pub async fn clean_up(
        &mut self,
        steps: &[Step],
        report: impl FnMut(Progress<'_>),
    ) -> Result<(), Halt> {
        self.run_until(steps, Stop::Abort, NO_WAITS, report).await
    }

    async fn run_until(
        &mut self,
        steps: &[Step],
        until: Stop,
        conditions: Conditions,
        mut report: impl FnMut(Progress<'_>),
    ) -> Result<(), Halt> {
        let mut work = StepProgress::begin(steps, 0, self.now);
        for (index, step) in steps.iter().enumerate() {
            if *self.stop.borrow() >= until {
                return Err(Halt::Interrupted);
            }
            work.begun = index + 1;
            self.journal(Some(&work))?;
            let stop = (self.stop.clone(), Stop::Abort);
            run_step(self.world, step, stop, conditions, &mut report).await?;
            work.done = index + 1;
        }
        self.journal(None)?;
        Ok(self.state.fold()?)
    }

    fn journal(&mut self, work: Option<&StepProgress>) -> Result<(), StoreError> {
        let (operation, work) = (self.operation.clone(), work.cloned());
        self.state.record(&[Entry::Maintenance { operation, work }])
    }
}

/// Runs one step. From the given stop level, it is no longer awaited, but it may still complete.
pub(super) async fn run_step(
    world: &dyn Act,
    step: &Step,
    (mut stop, cancel_at): (watch::Receiver<Stop>, Stop),
    conditions: Conditions,
    mut report: impl FnMut(Progress<'_>),
) -> Result<(), Halt> {
    if let Op::Await { .. } = &step.op {
        report(Progress::Started(step));
        let (look, secrets, shared) = (world, Secrets::default(), RefCell::new(report));
        let status = |replies: &[Reply]| (conditions.status)(step, replies);
        let report = |progress: Progress<'_>| shared.borrow_mut()(progress);
        let activity = &conditions.activity;
        let wait =
            Wait { step, look, stop, secrets, allows_reboot: true, status, activity, report };
        return wait.run().await.map(drop).map_err(|error| match error {
            WaitError::Interrupted => Halt::Interrupted,
            WaitError::Failed { error, .. } => Halt::World(error),
        });
    }
    let Some(host) = &step.host else {
        report(Progress::Started(step));
        return Ok(());
    };
    tokio::select! {
        done = batch::run(world, host, std::slice::from_ref(step), report) => {
            done.failed.map_or(Ok(()), |error| Err(Halt::World(error)))
        }
        () = stopped(&mut stop, cancel_at) => Err(Halt::Interrupted),
    }
}
