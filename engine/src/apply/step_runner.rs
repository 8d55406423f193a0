//! Runs steps that are not tied to an object, such as defragmentation. As during apply, the journal
//! records which steps have started.

use std::cell::RefCell;
use std::collections::BTreeSet;

use tokio::sync::watch;

use super::wait::{Progress, Wait, WaitError};
use super::{Stop, batch, safeguards, stopped};
use crate::provider::Conditions;
use crate::provider::sensitive::Secrets;
use crate::state::{Checkpoint, Entry, LockedState, StepProgress, StoreError};
use crate::value::{Text, Value};
use crate::world::{Act, Host, Op, Reply, Step, WorldError, join_all};

/// Runs the steps of a command outside a plan of objects.
pub struct StepRunner<'a> {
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
    /// Decides the waits. During a wait, a host may be unreachable until the timeout.
    pub conditions: Conditions,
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

impl<'a> StepRunner<'a> {
    /// Returns a runner for several sequences of steps at the same time.
    pub fn shared(&mut self) -> SharedRunner<'_, 'a> {
        SharedRunner { executor: self.executor(), runner: RefCell::new(self) }
    }

    fn executor(&self) -> Executor<'a> {
        Executor { world: self.world, stop: self.stop.clone(), conditions: self.conditions }
    }

    /// Runs steps in order until one fails. No step starts from the stop level `until`, which is
    /// [`Stop::Abort`] for a cleanup.
    ///
    /// # Errors
    /// Fails unless all steps completed. The state keeps the progress until the operation succeeds.
    pub async fn in_order(
        &mut self,
        steps: &[Step],
        until: Stop,
        report: impl FnMut(Progress<'_>),
    ) -> Result<(), Halt> {
        self.shared().in_order(steps, until, report).await
    }

    /// Runs tests on several hosts at the same time. They leave nothing to resume, so they are not
    /// journaled, and an interrupt cancels them.
    ///
    /// # Errors
    /// Fails unless all of them passed.
    pub async fn test_hosts(
        &mut self,
        steps: &[Step],
        mut report: impl FnMut(Progress<'_>),
    ) -> Result<(), Halt> {
        for step in steps {
            report(Progress::Started(step));
        }
        let results = tokio::select! {
            biased;
            results = safeguards::at_once(self.world, steps) => results,
            () = stopped(&mut self.stop, Stop::Finish) => return Err(Halt::Interrupted),
        };
        results.failed.map_or(Ok(()), |error| Err(Halt::World(error)))
    }

    /// Records that no step is in progress. Without a checkpoint, the operation is finished.
    ///
    /// # Errors
    /// The state cannot be written.
    pub fn save(&mut self, checkpoint: Option<Checkpoint>) -> Result<(), Halt> {
        let work = checkpoint.map(|checkpoint| StepProgress {
            checkpoint: Some(checkpoint),
            ..StepProgress::begin([], 0, self.now)
        });
        self.journal(work)?;
        Ok(self.state.fold()?)
    }

    /// Runs the steps of each host in order, on all hosts at once, and returns the hosts that did
    /// not finish. No step is started or awaited from the stop level `until`. The state keeps the
    /// steps until the operation clears them.
    ///
    /// A failure ends only the steps of its own host. Steps without a host belong to no host's
    /// sequence and are never run, so the caller must not pass any. A wait ends shortly after the
    /// first interrupt, whatever `until` is.
    ///
    /// # Errors
    /// The journal cannot be written.
    pub async fn by_host(
        &mut self,
        steps: &[Step],
        until: Stop,
        report: impl Fn(&Host, Progress<'_>),
    ) -> Result<Vec<(Host, Halt)>, StoreError> {
        // The hosts advance independently, so all steps count as started from now on.
        if !steps.is_empty() {
            self.journal(Some(StepProgress::begin(steps, steps.len(), self.now)))?;
        }
        let executor = self.executor();
        let run_on = async |host: &Host| -> Result<(), Halt> {
            for step in steps.iter().filter(|step| step.host.as_ref() == Some(host)) {
                executor.check_stop(until)?;
                executor.run(step, until, |progress| report(host, progress)).await?;
            }
            Ok(())
        };
        let hosts: BTreeSet<Host> = steps.iter().filter_map(|step| step.host.clone()).collect();
        let results = join_all(hosts.iter().map(&run_on)).await;
        let mut unfinished = Vec::new();
        for (host, result) in hosts.into_iter().zip(results) {
            if let Err(halt) = result {
                unfinished.push((host, halt));
            }
        }
        Ok(unfinished)
    }

    fn journal(&mut self, work: Option<StepProgress>) -> Result<(), StoreError> {
        self.state.record(&[Entry::Maintenance { operation: self.operation.clone(), work }])
    }

    fn checkpoint(&self) -> Option<Checkpoint> {
        self.state.state().checkpoint(&self.operation).cloned()
    }
}

/// A [`StepRunner`] for several sequences at the same time. The journal has their checkpoint, and
/// the progress of the sequence that has most recently advanced.
pub struct SharedRunner<'r, 'a> {
    executor: Executor<'a>,
    runner: RefCell<&'r mut StepRunner<'a>>,
}

impl<'a> SharedRunner<'_, 'a> {
    /// Returns the access to the hosts.
    pub fn world(&self) -> &'a dyn Act {
        self.executor.world
    }

    /// See [`StepRunner::in_order`].
    ///
    /// # Errors
    /// Fails unless all steps completed.
    pub async fn in_order(
        &self,
        steps: &[Step],
        until: Stop,
        mut report: impl FnMut(Progress<'_>),
    ) -> Result<(), Halt> {
        for (index, step) in steps.iter().enumerate() {
            self.executor.check_stop(until)?;
            self.journal_step(steps, index)?;
            self.executor.run(step, Stop::Abort, &mut report).await?;
        }
        let checkpoint = self.runner.borrow().checkpoint();
        self.save(checkpoint)
    }

    /// See [`StepRunner::save`].
    ///
    /// # Errors
    /// The state cannot be written.
    pub fn save(&self, checkpoint: Option<Checkpoint>) -> Result<(), Halt> {
        self.runner.borrow_mut().save(checkpoint)
    }

    fn journal_step(&self, steps: &[Step], index: usize) -> Result<(), StoreError> {
        let mut runner = self.runner.borrow_mut();
        let begun = StepProgress::begin(steps, index + 1, runner.now);
        let work = StepProgress { checkpoint: runner.checkpoint(), done: index, ..begun };
        runner.journal(Some(work))
    }
}

/// Runs steps, and knows nothing of the journal.
struct Executor<'a> {
    world: &'a dyn Act,
    stop: watch::Receiver<Stop>,
    conditions: Conditions,
}

impl Executor<'_> {
    fn check_stop(&self, until: Stop) -> Result<(), Halt> {
        if *self.stop.borrow() >= until { Err(Halt::Interrupted) } else { Ok(()) }
    }

    /// Runs one step. From the stop level `cancel_at`, a step on a host is no longer awaited, but
    /// it may still complete. A wait ignores `cancel_at`, and ends shortly after the first
    /// interrupt.
    async fn run(
        &self,
        step: &Step,
        cancel_at: Stop,
        mut report: impl FnMut(Progress<'_>),
    ) -> Result<(), Halt> {
        if let Op::Await { .. } = &step.op {
            report(Progress::Started(step));
            return self.wait(step, report).await;
        }
        // Any other step without a host has nothing to run, and is only reported.
        let Some(host) = &step.host else {
            report(Progress::Started(step));
            return Ok(());
        };
        let mut stop = self.stop.clone();
        let steps = std::slice::from_ref(step);
        let results = tokio::select! {
            results = batch::run(self.world, host, steps, &mut report) => results,
            () = stopped(&mut stop, cancel_at) => return Err(Halt::Interrupted),
        };
        for warning in safeguards::warnings(&results.replies) {
            report(Progress::Failing(warning));
        }
        match results.failed {
            Some(error) => Err(Halt::World(error)),
            None => Ok(()),
        }
    }

    /// Polls the condition of an [`Op::Await`] step.
    async fn wait(&self, step: &Step, report: impl FnMut(Progress<'_>)) -> Result<(), Halt> {
        // The poll and the measurements of progress share the callback.
        let report = RefCell::new(report);
        let wait = Wait {
            step,
            world: self.world,
            stop: self.stop.clone(),
            secrets: Secrets::default(),
            allows_reboot: true,
            status: |replies: &[Reply]| (self.conditions.status)(&Value::NULL, step, replies),
            activity: &self.conditions.activity,
            report: |progress: Progress<'_>| report.borrow_mut()(progress),
        };
        match wait.run().await {
            Ok(_) => Ok(()),
            Err(WaitError::Interrupted) => Err(Halt::Interrupted),
            Err(WaitError::Failed { error, .. }) => Err(Halt::World(error)),
        }
    }
}
