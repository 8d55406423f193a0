//! Polls a condition until it is met or times out, and reports why it is still pending.

#![expect(clippy::disallowed_methods, reason = "waits have a timeout")]

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::task::ask;
use super::{Stop, stopped};
use crate::observe::join_all;
use crate::resource::WaitStatus;
use crate::sensitive::Secrets;
use crate::world::{Ask, FailureEffect, Look, Query, Reply, Step, WorldError};

/// The interval between polls.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The interval between log queries, which are more expensive for a host than other queries.
const LOG_INTERVAL: Duration = Duration::from_secs(2);
/// The interval between progress reports.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// How long a host may be unreachable before the wait fails, unless it is rebooting. Also the
/// interval between further attempts to connect.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a busy status can suspend the timeout.
const MAX_BUSY: Duration = Duration::from_secs(600);
/// How long polling continues after an interrupt.
const GRACE_PERIOD: Duration = Duration::from_secs(3);

/// The progress of a wait.
struct WaitState {
    begun: Instant,
    /// The time of the last replies.
    last: Instant,
    /// The time that counts toward the timeout, which excludes time with a busy status. A
    /// crash-looping process is only briefly busy, so it still times out.
    idle: Duration,
    is_busy: bool,
    replies: Vec<Reply>,
    /// The time of the last log query.
    logs: Option<Instant>,
    /// The last error that was reported.
    last_error: String,
}

/// The progress of a sequence of steps.
#[derive(Debug)]
pub enum Progress<'s> {
    /// A step started.
    Started(&'s Step),
    /// A condition is still not met, for this reason and after this time.
    Waiting(String, Duration),
    /// This error may prevent a condition from being met.
    Failing(String),
}

/// Why a wait ended before its condition was met.
pub(super) enum WaitError {
    Interrupted,
    /// `is_refused` is false if the host was unreachable or still busy.
    Failed {
        error: WorldError,
        is_refused: bool,
    },
}

/// One [`crate::world::Op::Await`] step.
pub(super) struct Wait<'a, S, R> {
    pub step: &'a Step,
    pub look: &'a dyn Look,
    pub stop: watch::Receiver<Stop>,
    /// The values to remove from messages.
    pub secrets: Secrets,
    /// True if a host may be unreachable until the timeout.
    pub allows_reboot: bool,
    /// Evaluates the condition against the replies.
    pub status: S,
    pub report: R,
}

impl<S: Fn(&[Reply]) -> WaitStatus, R: FnMut(Progress<'_>)> Wait<'_, S, R> {
    /// Polls the hosts until the condition is met.
    pub async fn run(mut self, asks: &[Ask], limit: Duration) -> Result<Vec<Reply>, WaitError> {
        let (begun, replies) = (Instant::now(), vec![Reply::Absent; asks.len()]);
        let (idle, is_busy, logs, last_error) = Default::default();
        let mut state = WaitState { begun, last: begun, idle, is_busy, replies, logs, last_error };
        let (mut reported, mut unreachable_since) = (begun, None);
        let mut stop = self.stop.clone();
        let interrupted = async move {
            stopped(&mut stop, Stop::Finish).await;
            tokio::time::sleep(GRACE_PERIOD).await;
        };
        tokio::pin!(interrupted);
        loop {
            let asked = tokio::select! {
                asked = poll(self.look, asks, &mut state) => asked,
                () = &mut interrupted => return Err(WaitError::Interrupted),
            };
            let mut pause = POLL_INTERVAL;
            let why = match asked {
                Ok(()) => {
                    unreachable_since = None;
                    match self.update(&mut state) {
                        Ok(Some(why)) => why,
                        Ok(None) => return Ok(state.replies),
                        Err(why) => return Err(not_met(self.step, begun.elapsed(), &why, true)),
                    }
                }
                Err(error) => {
                    let since = unreachable_since.get_or_insert_with(Instant::now);
                    let is_gone = since.elapsed() >= UNREACHABLE_TIMEOUT;
                    if is_gone && !self.allows_reboot || state.idle + state.last.elapsed() >= limit
                    {
                        return Err(WaitError::Failed { error, is_refused: false });
                    }
                    pause = if is_gone { UNREACHABLE_TIMEOUT } else { pause };
                    error.detail
                }
            };
            if state.idle >= limit {
                return Err(not_met(self.step, begun.elapsed(), &why, !state.is_busy));
            }
            if reported.elapsed() >= REPORT_INTERVAL {
                reported = Instant::now();
                (self.report)(Progress::Waiting(why, begun.elapsed()));
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// Returns why the condition is still pending, or `None` if it is met.
    ///
    /// # Errors
    /// Returns the reason if the condition can never be met.
    fn update(&mut self, state: &mut WaitState) -> Result<Option<String>, String> {
        let (awaited, secrets) = ((self.status)(&state.replies), &self.secrets);
        let passed = state.last.elapsed();
        state.last += passed;
        state.is_busy = matches!(awaited, WaitStatus::Busy(_));
        if !state.is_busy || state.begun.elapsed() > MAX_BUSY {
            state.idle += passed;
        }
        match awaited {
            WaitStatus::Met => Ok(None),
            // The reason may quote the log of a process that rejected a secret setting.
            WaitStatus::Failed(why) => Err(secrets.redact(&why)),
            WaitStatus::Pending(why) | WaitStatus::Busy(why) => Ok(Some(secrets.redact(&why))),
            WaitStatus::Failing(why) => {
                let why = secrets.redact(&why);
                if state.last_error != why {
                    state.last_error.clone_from(&why);
                    (self.report)(Progress::Failing(why.clone()));
                }
                Ok(Some(why))
            }
        }
    }
}

/// Repeats all queries, except that log queries are rate-limited.
async fn poll(look: &dyn Look, asks: &[Ask], state: &mut WaitState) -> Result<(), WorldError> {
    let logs = state.logs.is_none_or(|last| last.elapsed() >= LOG_INTERVAL);
    let passed = state.begun.elapsed();
    let is_due = |index: &usize| logs || !matches!(asks[*index].query, Query::Log { .. });
    let due: Vec<usize> = (0..asks.len()).filter(is_due).collect();
    let asked = due.iter().map(|index| {
        let mut request = asks[*index].clone();
        if let Query::Log { within, .. } = &mut request.query {
            *within = Some(passed);
        }
        ask(look, request)
    });
    for (index, answer) in due.iter().zip(join_all(asked).await) {
        state.replies[*index] = answer?;
    }
    if logs {
        state.logs = Some(Instant::now());
    }
    Ok(())
}

pub(super) fn title(step: &Step) -> String {
    let host = step.host.as_ref().map(|host| format!(" on {host}")).unwrap_or_default();
    format!("The step \"{}\"{host}", step.op)
}

fn not_met(step: &Step, elapsed: Duration, why: &str, is_refused: bool) -> WaitError {
    let (title, elapsed) = (title(step), elapsed.as_secs_f64());
    let (summary, effect) = ("Condition not met", FailureEffect::NotDone);
    let detail = format!("{title} failed after {elapsed:.1} s: {why}");
    WaitError::Failed { error: WorldError { summary, detail, help: None, effect }, is_refused }
}
