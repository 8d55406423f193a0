//! Runs the steps of commands that have no resource plan. As in `apply`, the steps are printed,
//! journaled and interruptible.

use std::io::Write as _;

use quorate_engine::apply::{Halt, Maintenance as Journalled, Progress};
use quorate_engine::state::LockedState;
use quorate_engine::world::{Host, Step};
use quorate_providers::transport::Hosts;

use crate::context::{Context, Stop};
use crate::interrupt::Interrupts;
use crate::review::step_line;
use crate::text::clean;
use crate::view::meter::Ticker;
use quorate_engine::world::Act as _;

/// Runs the approved steps of a maintenance command.
pub struct Maintenance<'a> {
    pub hosts: &'a Hosts,
    pub interrupts: &'a Interrupts,
    pub locked: &'a mut LockedState,
    /// The current Unix time in seconds.
    pub now: i64,
}

impl Maintenance<'_> {
    /// Locks the hosts against other runs. Changes may be made from this point on.
    pub async fn begin(&self, hosts: &[Host]) -> Result<(), Stop> {
        self.hosts.lock(hosts, self.locked.holder()).await?;
        self.interrupts.begin_changes();
        Ok(())
    }

    /// Runs the steps in order until one fails or the user interrupts.
    pub async fn run(&mut self, context: &mut Context, steps: &[Step]) -> Result<(), Halt> {
        self.journaled().run(steps, printer(context)).await
    }

    /// Runs cleanup steps, even after an interrupt.
    pub async fn clean_up(&mut self, context: &mut Context, steps: &[Step]) -> Result<(), Halt> {
        self.journaled().clean_up(steps, printer(context)).await
    }

    /// Returns the engine's runner for these hosts and this state.
    pub fn journaled(&mut self) -> Journalled<'_> {
        Journalled {
            operation: self.locked.holder().operation.as_str().into(),
            world: self.hosts,
            now: self.now,
            stop: self.interrupts.stop.clone(),
            state: self.locked,
        }
    }
}

/// Returns a function that prints the progress of steps. It ignores write errors so that they
/// cannot abort the run.
pub fn printer(context: &mut Context) -> impl FnMut(Progress<'_>) {
    let mut ticker = Ticker::default();
    move |progress| {
        let line = match progress {
            Progress::Working(activity) => return ticker.show(activity),
            Progress::Started(step) => step_line(step),
            Progress::Waiting(why, took) => {
                format!("  waiting for {} s: {}", took.as_secs(), clean(&why))
            }
            Progress::Failing(why) => format!("  {}", clean(&why)),
        };
        ticker = Ticker::default();
        let _ = context.ui.line(format_args!("  {line}"));
        let _ = context.ui.out.flush();
    }
}
