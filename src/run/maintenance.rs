//! Runs the steps of commands that have no resource plan. As in `apply`, the steps are printed,
//! journaled and interruptible.

use std::io::Write as _;

use quorate_engine::apply::{Progress, StepRunner};
use quorate_engine::state::LockedState;
use quorate_engine::world::{Act as _, Host};
use quorate_providers::waits::CONDITIONS;
use quorate_transport::Hosts;

use crate::keys::identity::now;
use crate::process::context::{Context, Stop};
use crate::process::interrupt::Interrupts;
use crate::review::step_line;
use crate::view::meter::Ticker;
use crate::wording::text::clean;

/// Locks the hosts `to_lock` against other runs, and returns the runner for the approved steps.
pub async fn begin<'a>(
    world: &'a Hosts,
    interrupts: &Interrupts,
    state: &'a mut LockedState,
    to_lock: &[Host],
) -> Result<StepRunner<'a>, Stop> {
    world.lock(to_lock, state.holder()).await?;
    interrupts.begin_changes();
    let operation = state.holder().operation.as_str().into();
    let stop = interrupts.stop.clone();
    Ok(StepRunner { operation, world, state, now: now(), stop, conditions: CONDITIONS })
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
                format!("  waiting for {} s: {}", took.as_secs(), clean(&why.replace('\n', " ")))
            }
            Progress::Failing(why) => format!("  {}", clean(&why)),
        };
        ticker = Ticker::default();
        let _ = context.ui.line(format_args!("  {line}"));
        let _ = context.ui.out.flush();
    }
}
