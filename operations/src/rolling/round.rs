//! Runs the turns of one round at the same time.
//!
//! Each turn advances by itself. In lockstep, one drain could wait for a pod that only the reboot
//! of another node brings back.

use std::cell::RefCell;
use std::slice;

use quorate_engine::apply::{Halt, Progress, SharedRunner, StepRunner, Stop};
use quorate_engine::state::Checkpoint;
use quorate_engine::value::Text;
use quorate_engine::world::{FailureEffect, Step, WorldError, join_all};
use quorate_transport::error;

use super::turn::{self, Method, RestartTurn};
use super::{Request, startup};

/// Returns the result of each turn. `record` gets their progress, and is saved as they go.
pub(super) async fn run(
    turns: &[RestartTurn],
    request: &Request,
    record: &mut Checkpoint,
    runner: &mut StepRunner<'_>,
    report: impl FnMut(Progress<'_>),
) -> Vec<Result<(), Halt>> {
    let round = Round {
        request,
        runner: runner.shared(),
        record: RefCell::new(record),
        report: RefCell::new(report),
        is_batch: turns.len() > 1,
    };
    join_all(turns.iter().map(|turn| round.take_turn(turn))).await
}

/// What the turns of a round share.
struct Round<'r, 'a, Report> {
    request: &'r Request,
    runner: SharedRunner<'r, 'a>,
    record: RefCell<&'r mut Checkpoint>,
    report: RefCell<Report>,
    is_batch: bool,
}

impl<Report: FnMut(Progress<'_>)> Round<'_, '_, Report> {
    async fn take_turn(&self, turn: &RestartTurn) -> Result<(), Halt> {
        self.run(turn, &turn.prepare).await?;
        // A drain that fails uncordons the node itself.
        if let Some(drain) = &turn.drain {
            self.run(turn, slice::from_ref(drain)).await?;
        }
        if let Err(halt) = self.last_checks(turn).await {
            // The machine has not stopped, so its node takes pods again if it still works.
            if turn.is_cordoned && self.run_until(turn, &turn.release, Stop::Abort).await.is_err() {
                return Err(still_cordoned(turn, halt));
            }
            return Err(halt);
        }
        if let Some(method) = &turn.method {
            self.restart(turn, method).await.map_err(|halt| still_cordoned(turn, halt))?;
        }
        self.run(turn, &turn.after_restart()).await.map_err(|halt| still_cordoned(turn, halt))?;
        self.record.borrow_mut().finished.insert(turn.name.clone());
        self.save()?;
        if let Some(wait) = &turn.await_pinned {
            self.run(turn, slice::from_ref(wait)).await?;
        }
        Ok(())
    }

    async fn last_checks(&self, turn: &RestartTurn) -> Result<(), Halt> {
        if !turn.last_steps.is_empty() {
            self.run(turn, &turn.last_steps).await?;
        }
        startup::check_again(self.runner.world(), turn, self.request).await.map_err(Halt::World)
    }

    /// Ends the incarnation of a machine or its member, and waits for the next one.
    async fn restart(&self, turn: &RestartTurn, method: &Method) -> Result<(), Halt> {
        // An incarnation from the plan could have ended since, which would pass for the restart.
        let previous = method.incarnation(self.runner.world(), &turn.host).await;
        let previous = previous.and_then(|found| found.ok_or_else(|| exited(turn)));
        let previous = previous.map_err(Halt::World)?;
        self.record.borrow_mut().previous.insert(turn.name.clone(), previous.clone());
        self.save()?;
        let steps = method.steps(&turn.host, &previous);
        match method {
            Method::Reboot(_) => self.reboot(turn, steps, &previous).await,
            Method::Process { .. } => self.run(turn, &steps).await,
        }
    }

    /// Sends the reboot command, and waits until the host no longer has the `previous` boot ID.
    async fn reboot(
        &self,
        turn: &RestartTurn,
        [command, mut proof]: [Step; 2],
        previous: &Text,
    ) -> Result<(), Halt> {
        match self.run(turn, &[command]).await {
            // A reboot may close the connection before the result arrives. So does a failure of
            // SSH, after which the host may never reboot. The command is not sent again, because
            // the quorum check is old by then. The run stops, and the next one repeats that check.
            Err(Halt::World(error)) if error.effect == FailureEffect::Unknown => {
                turn::require_shutdown(&turn.host, &mut proof);
            }
            result => result?,
        }
        let error = match self.run(turn, &[proof]).await {
            Err(Halt::World(error)) => error,
            result => return result,
        };
        let summary = match turn::boot_id(self.runner.world(), &turn.host).await {
            Some(boot_id) if boot_id == *previous => "Host did not reboot",
            _ => "Host did not come back",
        };
        Err(Halt::World(WorldError { summary, ..error }))
    }

    async fn run(&self, turn: &RestartTurn, steps: &[Step]) -> Result<(), Halt> {
        self.run_until(turn, steps, Stop::Finish).await
    }

    async fn run_until(&self, turn: &RestartTurn, steps: &[Step], until: Stop) -> Result<(), Halt> {
        let report = |progress: Progress<'_>| {
            self.report.borrow_mut()(match progress {
                // The line above it may be about another machine.
                Progress::Waiting(why, took) if self.is_batch => {
                    Progress::Waiting(format!("{}: {why}", turn.name), took)
                }
                other => other,
            })
        };
        self.runner.in_order(steps, until, report).await
    }

    fn save(&self) -> Result<(), Halt> {
        self.runner.save(Some(self.record.borrow().clone()))
    }
}

/// Adds to an error that the node of a turn was not uncordoned.
fn still_cordoned(turn: &RestartTurn, mut halt: Halt) -> Halt {
    if turn.is_cordoned
        && let Halt::World(error) = &mut halt
    {
        error.detail += "\nThe node stays cordoned until a run finds that it works.";
    }
    halt
}

fn exited(turn: &RestartTurn) -> WorldError {
    error::world("Member is down", format!("{} has exited.", turn.name), "")
}
