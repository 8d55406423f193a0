//! Polls a condition until it is met or times out, and reports why it is still pending. The timeout
//! counts the time without progress.

#![expect(clippy::disallowed_methods, reason = "waits have a timeout")]

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::task::ask;
use super::{Stop, stopped};
use crate::activity::{Activity, HighWaterMarks};
use crate::observe::join_all;
use crate::resource::WaitStatus;
use crate::sensitive::Secrets;
use crate::timeout::{HELP, scaled};
use crate::world::{Ask, FailureEffect, Look, Op, Query, Reply, Step, WorldError};

/// The interval between polls.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The interval between log queries, which are more expensive for a host than other queries.
const LOG_INTERVAL: Duration = Duration::from_secs(2);
/// The interval between progress reports.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// How long a host may be unreachable before the wait fails, unless it is rebooting. Also the
/// interval between further attempts to connect.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(3);
/// The time before each measurement of progress. Most waits end before the first.
const MEASURE_INTERVAL: Duration = Duration::from_secs(2);
/// How long polling continues after an interrupt.
const GRACE_PERIOD: Duration = Duration::from_secs(3);

/// The time of the last progress, or else of the start of the wait, and the work that advanced.
type Advance = (Instant, Option<String>);

/// The state of a wait.
struct WaitState {
    begun: Instant,
    /// True if the step succeeds at the timeout.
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
    /// A transfer, or the work that a condition depends on, has advanced.
    Working(Activity),
    /// This error may prevent a condition from being met.
    Failing(String),
}

/// Why a wait ended before its condition was met.
pub(super) enum WaitError {
    Interrupted,
    /// `is_refused` is false if the host was unreachable.
    Failed {
        error: WorldError,
        is_refused: bool,
    },
}

/// One [`Op::Await`] step.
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
    /// Interprets the replies to one group of progress queries.
    pub activity: &'a (dyn Fn(&[Reply]) -> Option<Activity> + Sync),
    pub report: R,
}

impl<S: Fn(&[Reply]) -> WaitStatus, R: Fn(Progress<'_>)> Wait<'_, S, R> {
    /// Polls the hosts until the condition is met. Progress is measured concurrently, because the
    /// queries to a busy process time out.
    pub async fn run(self) -> Result<Vec<Reply>, WaitError> {
        let Op::Await { asks, progress, limit, .. } = &self.step.op else { return Ok(Vec::new()) };
        let (mut stop, advanced) = (self.stop.clone(), watch::Sender::new((Instant::now(), None)));
        let interrupted = async {
            stopped(&mut stop, Stop::Finish).await;
            tokio::time::sleep(GRACE_PERIOD).await;
        };
        let followed = join_all(progress.iter().map(|asks| self.follow(asks, &advanced)));
        tokio::select! {
            biased;
            result = self.until_met(asks, scaled(*limit), &advanced) => result,
            () = interrupted => Err(WaitError::Interrupted),
            // `follow` never returns.
            _ = followed, if !progress.is_empty() => Err(WaitError::Interrupted),
        }
    }

    /// Measures one process for ever, and reports its progress.
    async fn follow(&self, asks: &[Ask], advanced: &watch::Sender<Advance>) {
        let mut marks = HighWaterMarks::default();
        loop {
            tokio::time::sleep(MEASURE_INTERVAL).await;
            let replies = join_all(asks.iter().map(|one| ask(self.look, one.clone()))).await;
            let replies: Result<Vec<Reply>, _> = replies.into_iter().collect();
            let activity = replies.ok().and_then(|replies| (self.activity)(&replies));
            if let Some(activity) = activity.filter(|activity| marks.advance(activity)) {
                advanced.send_replace((Instant::now(), Some(activity.what.clone())));
                (self.report)(Progress::Working(activity));
            }
        }
    }

    async fn until_met(
        &self,
        asks: &[Ask],
        limit: Duration,
        advanced: &watch::Sender<Advance>,
    ) -> Result<Vec<Reply>, WaitError> {
        let (begun, replies) = (Instant::now(), vec![Reply::Absent; asks.len()]);
        let (is_busy, logs, last_error) = Default::default();
        let mut state = WaitState { begun, is_busy, replies, logs, last_error };
        let (mut reported, mut unreachable_since) = (begun, None);
        loop {
            let asked = poll(self.look, asks, &mut state).await;
            let ((since, work), mut pause) = (advanced.borrow().clone(), POLL_INTERVAL);
            let why = match asked {
                Ok(()) => {
                    unreachable_since = None;
                    let why =
                        self.update(&mut state).map_err(|why| self.not_met(begun, &why, None))?;
                    let Some(why) = why else { return Ok(state.replies) };
                    why
                }
                Err(error) => {
                    let lost = unreachable_since.get_or_insert_with(Instant::now);
                    let is_gone = lost.elapsed() >= scaled(UNREACHABLE_TIMEOUT);
                    if is_gone && !self.allows_reboot || since.elapsed() >= limit {
                        return Err(WaitError::Failed { error, is_refused: false });
                    }
                    pause = if is_gone { UNREACHABLE_TIMEOUT } else { pause };
                    error.detail
                }
            };
            if since.elapsed() >= limit {
                let stalled = work.map(|work| format!("progress stopped while {work}; "));
                let error = self.not_met(begun, &(stalled.unwrap_or_default() + &why), Some(HELP));
                return if state.is_busy { Ok(state.replies) } else { Err(error) };
            }
            if reported.max(since).elapsed() >= REPORT_INTERVAL {
                reported = Instant::now();
                (self.report)(Progress::Waiting(why, begun.elapsed()));
            }
            tokio::time::sleep(pause).await;
        }
    }

    fn not_met(&self, begun: Instant, why: &str, help: Option<&str>) -> WaitError {
        let (title, elapsed) = (title(self.step), begun.elapsed().as_secs_f64());
        let (summary, effect) = ("Condition not met", FailureEffect::NotDone);
        let detail = format!("{title} failed after {elapsed:.1} s: {why}");
        let error = WorldError { summary, detail, help: help.map(str::to_owned), effect };
        WaitError::Failed { error, is_refused: true }
    }

    /// Returns why the condition is still pending, or `None` if it is met.
    ///
    /// # Errors
    /// Returns the reason if the condition can never be met.
    fn update(&self, state: &mut WaitState) -> Result<Option<String>, String> {
        let (awaited, secrets) = ((self.status)(&state.replies), &self.secrets);
        state.is_busy = matches!(awaited, WaitStatus::Busy(_));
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
