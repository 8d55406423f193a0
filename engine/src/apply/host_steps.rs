//! Runs maintenance steps on several hosts at the same time.

use std::collections::BTreeMap;

use super::maintenance::{Conditions, run_step};
use super::{Halt, Progress, Run, Stop};
use crate::event::Event;
use crate::observe::join_all;
use crate::state::{Entry, LockedState, StepProgress, StoreError};
use crate::world::{Host, Step};

/// Steps that the journal records as started. They can run while an apply holds the state.
pub struct HostSteps {
    steps: BTreeMap<Host, Vec<Step>>,
    conditions: Conditions,
    cancel_at: Stop,
}

impl HostSteps {
    /// Journals the steps of an operation, which clears the entry when it ends. `conditions`
    /// decides the waits. From the stop level `cancel_at`, no step is started or awaited.
    ///
    /// # Errors
    /// The journal cannot be written.
    pub fn journal(
        state: &mut LockedState,
        (operation, now): (&str, i64),
        steps: Vec<Step>,
        conditions: Conditions,
        cancel_at: Stop,
    ) -> Result<HostSteps, StoreError> {
        if !steps.is_empty() {
            let work = Some(StepProgress::begin(&steps, steps.len(), now));
            state.record(&[Entry::Maintenance { operation: operation.into(), work }])?;
        }
        let mut by_host: BTreeMap<Host, Vec<Step>> = BTreeMap::new();
        for (host, step) in steps.into_iter().filter_map(|step| Some((step.host.clone()?, step))) {
            by_host.entry(host).or_default().push(step);
        }
        Ok(HostSteps { steps: by_host, conditions, cancel_at })
    }

    /// Runs the steps of all hosts. Returns the hosts that did not finish.
    pub async fn run(&self, run: &Run<'_>) -> Vec<(Host, Halt)> {
        let on = async |host: &Host| Some((host.clone(), self.run_on(run, host).await.err()?));
        join_all(self.steps.keys().map(on)).await.into_iter().flatten().collect()
    }

    /// Runs the steps of one host in order.
    ///
    /// # Errors
    /// Stops at the first step that fails or is canceled.
    pub async fn run_on(&self, run: &Run<'_>, host: &Host) -> Result<(), Halt> {
        let report = |progress: Progress<'_>| match progress {
            Progress::Started(step) => run.events.emit(Event::HostStep { step: step.clone() }),
            Progress::Working(activity) => {
                run.events.emit(Event::HostWorking { host: host.clone(), activity })
            }
            Progress::Waiting(..) | Progress::Failing(_) => {}
        };
        for step in self.steps.get(host).into_iter().flatten() {
            if *run.stop.borrow() >= self.cancel_at {
                return Err(Halt::Interrupted);
            }
            let stop = (run.stop.clone(), self.cancel_at);
            run_step(&*run.world, step, stop, self.conditions, report).await?;
        }
        Ok(())
    }
}
