//! Polls a condition until it is met or times out, and reports why it is still pending. The timeout
//! counts the time without progress. It does not scale with the size of the database, because the
//! speed of the link is unknown.

#![expect(clippy::disallowed_methods, reason = "waits have a timeout")]

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::task::ask;
use super::{Stop, stopped};
use crate::advice::Help;
use crate::provider::WaitStatus;
use crate::provider::sensitive::Secrets;
use crate::world::activity::{Activity, HighWaterMarks};
use crate::world::timeout::{HELP, scaled};
use crate::world::{
    Act, Ask, FailureEffect, Look, Op, Query, Reply, Retry, Step, WorldError, join_all,
};

/// The bounds of [`WaitState::poll_interval`].
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(100);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between polls that repeat a change.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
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
/// The bytes of a reason that are shown. That is enough for several lines of a log.
const MAX_REASON_LEN: usize = 4000;

/// The most recent progress of a wait.
#[derive(Clone)]
struct LastProgress {
    /// When it was measured, or when the wait began if there has been none.
    time: Instant,
    /// The work that advanced, such as a transfer.
    work: Option<String>,
}

/// The state of a wait.
struct WaitState {
    begun: Instant,
    /// True if the step succeeds at the timeout.
    is_busy: bool,
    /// The latest reply to each query.
    replies: Vec<Reply>,
    last_log_query: Option<Instant>,
    /// When the reason for waiting was last reported, or else when the wait began.
    last_report: Instant,
    /// The last error that was reported.
    last_error: String,
    /// The advice that came with the latest status.
    advice: Option<Help>,
    /// Since when every poll has failed.
    unreachable_since: Option<Instant>,
    /// The lowest number in a [`WaitStatus::Remaining`].
    least_remaining: usize,
    /// When that was first seen, or else when the wait began.
    last_decrease: Instant,
}

impl WaitState {
    fn new(query_count: usize) -> WaitState {
        let begun = Instant::now();
        WaitState {
            begun,
            is_busy: false,
            replies: vec![Reply::Absent; query_count],
            last_log_query: None,
            last_report: begun,
            last_error: String::new(),
            advice: None,
            unreachable_since: None,
            least_remaining: usize::MAX,
            last_decrease: begun,
        }
    }

    /// Each poll starts processes on a host, which compete with the program that is starting there.
    /// So a long wait polls less often, and ends at most a tenth later for it.
    fn poll_interval(&self) -> Duration {
        (self.begun.elapsed() / 10).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)
    }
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
    pub world: &'a dyn Act,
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
    /// Waits for the condition. If it is not met, undoes the change that the step has requested.
    pub async fn run(self) -> Result<Vec<Reply>, WaitError> {
        let result = self.until_ended().await;
        let calls = match (&result, self.retry()) {
            (Ok(_), _) | (_, None) => Vec::new(),
            (Err(WaitError::Failed { is_refused: true, .. }), Some(retry)) => {
                vec![&retry.at_limit, &retry.undo]
            }
            (Err(_), Some(retry)) => vec![&retry.undo],
        };
        for op in calls.into_iter().flatten() {
            if let Some(error) = self.call(op).await {
                (self.report)(Progress::Failing(error.detail));
            }
        }
        result
    }

    fn retry(&self) -> Option<&Retry> {
        let Op::Await { retry, .. } = &self.step.op else { return None };
        retry.as_deref()
    }

    /// Runs a call on the step's host, and returns its error.
    async fn call(&self, op: &Op) -> Option<WorldError> {
        self.world.act(self.step.host.as_ref()?, vec![op.clone()]).await.failed
    }

    /// Polls the hosts until the condition is met. Progress is measured concurrently, because the
    /// queries to a busy process time out.
    async fn until_ended(&self) -> Result<Vec<Reply>, WaitError> {
        let Op::Await { asks, progress, limit, .. } = &self.step.op else { return Ok(Vec::new()) };
        let last_progress = watch::Sender::new(LastProgress { time: Instant::now(), work: None });
        let mut stop = self.stop.clone();
        let interrupted = async {
            stopped(&mut stop, Stop::Finish).await;
            tokio::time::sleep(GRACE_PERIOD).await;
        };
        let followed = join_all(progress.iter().map(|asks| self.follow(asks, &last_progress)));
        tokio::select! {
            // A result wins over an interrupt that is ready at the same time.
            biased;
            result = self.until_met(asks, scaled(*limit), &last_progress) => result,
            () = interrupted => Err(WaitError::Interrupted),
            // `follow` never returns.
            _ = followed, if !progress.is_empty() => Err(WaitError::Interrupted),
        }
    }

    /// Measures one process for ever, and reports its progress.
    async fn follow(&self, asks: &[Ask], last_progress: &watch::Sender<LastProgress>) {
        let mut marks = HighWaterMarks::default();
        loop {
            tokio::time::sleep(MEASURE_INTERVAL).await;
            let replies = join_all(asks.iter().map(|query| ask(self.world, query.clone()))).await;
            let replies: Result<Vec<Reply>, _> = replies.into_iter().collect();
            let Ok(replies) = replies else { continue };
            let Some(activity) = (self.activity)(&replies) else { continue };
            // Only a new high counts, or a process that keeps starting over would never time out.
            if marks.advance(&activity) {
                let work = Some(activity.what.clone());
                last_progress.send_replace(LastProgress { time: Instant::now(), work });
                (self.report)(Progress::Working(activity));
            }
        }
    }

    /// Polls until the condition is met, can never be met, or has seen no progress for `limit`.
    ///
    /// An unreachable host fails the wait with `is_refused: false`, because that does not show that
    /// the change is bad, and so must not trigger a rollback.
    ///
    /// The limit does not count the total time, because a large database on a slow link can take
    /// arbitrarily long to transfer.
    async fn until_met(
        &self,
        asks: &[Ask],
        limit: Duration,
        last_progress: &watch::Sender<LastProgress>,
    ) -> Result<Vec<Reply>, WaitError> {
        let mut state = WaitState::new(asks.len());
        loop {
            let (call_error, mut pause) = match self.retry() {
                Some(retry) => (self.call(&retry.call).await, RETRY_INTERVAL),
                None => (None, state.poll_interval()),
            };
            let polled = poll(self.world, asks, &mut state).await;
            let progress = last_progress.borrow().clone();
            let has_timed_out =
                |state: &WaitState| progress.time.max(state.last_decrease).elapsed() >= limit;
            let why_pending = match polled {
                Ok(()) => {
                    state.unreachable_since = None;
                    match self.pending_reason(call_error, &mut state)? {
                        Some(why) => why,
                        None => return Ok(state.replies),
                    }
                }
                Err(error) => {
                    // One dropped connection does not fail the wait.
                    let unreachable_since =
                        state.unreachable_since.get_or_insert_with(Instant::now);
                    let is_host_gone = unreachable_since.elapsed() >= scaled(UNREACHABLE_TIMEOUT);
                    let is_unexpectedly_gone = is_host_gone && !self.allows_reboot;
                    if is_unexpectedly_gone || has_timed_out(&state) {
                        return Err(WaitError::Failed { error, is_refused: false });
                    }
                    if is_host_gone {
                        pause = UNREACHABLE_TIMEOUT;
                    }
                    error.detail
                }
            };
            if has_timed_out(&state) {
                // Such a wait only gives a busy process time to finish. The next step may follow.
                if state.is_busy {
                    return Ok(state.replies);
                }
                let why = match &progress.work {
                    Some(work) => format!("progress stopped while {work}; {why_pending}"),
                    None => why_pending,
                };
                let help = state.advice.take().unwrap_or_else(|| HELP.into());
                return Err(self.not_met(state.begun, &why, Some(help)));
            }
            // `follow` reports progress itself, so this only fills a silence.
            let silent_since = state.last_report.max(progress.time);
            if silent_since.elapsed() >= REPORT_INTERVAL {
                state.last_report = Instant::now();
                (self.report)(Progress::Waiting(why_pending, state.begun.elapsed()));
            }
            tokio::time::sleep(pause).await;
        }
    }

    fn not_met(&self, begun: Instant, why: &str, help: Option<Help>) -> WaitError {
        let elapsed = begun.elapsed().as_secs_f64();
        let error = WorldError {
            summary: "Condition not met",
            detail: format!("{} failed after {elapsed:.1} s: {why}", title(self.step)),
            help,
            effect: FailureEffect::NotDone,
            kind: None,
        };
        WaitError::Failed { error, is_refused: true }
    }

    /// Returns why the condition is still pending, or `None` if it is met.
    ///
    /// # Errors
    /// Fails if the condition can never be met.
    fn pending_reason(
        &self,
        call_error: Option<WorldError>,
        state: &mut WaitState,
    ) -> Result<Option<String>, WaitError> {
        state.advice = None;
        let status = match call_error {
            // The condition may hold by chance, and would not last without the change.
            Some(error) => {
                state.advice = error.help;
                WaitStatus::Failing(error.detail)
            }
            None => (self.status)(&state.replies),
        };
        self.reason_of(status, state)
    }

    fn reason_of(
        &self,
        status: WaitStatus,
        state: &mut WaitState,
    ) -> Result<Option<String>, WaitError> {
        state.is_busy = matches!(status, WaitStatus::Busy(_));
        // Any reason may quote the log of a process that rejected a secret setting. Redaction comes
        // first, because it would not recognize half of a secret.
        let shown = |why: &str| shortened(self.secrets.redact(why));
        match status {
            WaitStatus::Met => Ok(None),
            WaitStatus::Failed(why) => {
                Err(self.not_met(state.begun, &shown(&why), state.advice.take()))
            }
            WaitStatus::Advised(status, advice) => {
                state.advice = Some(advice);
                self.reason_of(*status, state)
            }
            WaitStatus::Remaining(remaining, status) => {
                if remaining < state.least_remaining {
                    state.least_remaining = remaining;
                    state.last_decrease = Instant::now();
                }
                self.reason_of(*status, state)
            }
            WaitStatus::Pending(why) | WaitStatus::Busy(why) => Ok(Some(shown(&why))),
            WaitStatus::Failing(why) => {
                let why = shown(&why);
                if state.last_error != why {
                    state.last_error.clone_from(&why);
                    (self.report)(Progress::Failing(why.clone()));
                }
                Ok(Some(why))
            }
        }
    }
}

/// Cuts a reason to [`MAX_REASON_LEN`]. It may quote a host, which could otherwise push the rest of
/// the output off the screen.
fn shortened(mut reason: String) -> String {
    if reason.len() > MAX_REASON_LEN {
        reason.truncate(reason.floor_char_boundary(MAX_REASON_LEN));
        reason.push_str("...");
    }
    reason
}

/// Repeats all queries, and stores the replies in `state`. Log queries are expensive for a host, so
/// they are rate-limited, and keep their previous reply in between.
async fn poll(look: &dyn Look, asks: &[Ask], state: &mut WaitState) -> Result<(), WorldError> {
    let are_logs_due = state.last_log_query.is_none_or(|last| last.elapsed() >= LOG_INTERVAL);
    let waited = state.begun.elapsed();
    let mut positions = Vec::new();
    let mut requests = Vec::new();
    for (position, request) in asks.iter().enumerate() {
        let mut request = request.clone();
        if let Query::Log { within, .. } = &mut request.query {
            if !are_logs_due {
                continue;
            }
            // Lines from before the wait may describe an earlier process.
            *within = Some(waited);
        }
        positions.push(position);
        requests.push(ask(look, request));
    }
    for (position, reply) in positions.into_iter().zip(join_all(requests).await) {
        state.replies[position] = reply?;
    }
    if are_logs_due {
        state.last_log_query = Some(Instant::now());
    }
    Ok(())
}

pub(super) fn title(step: &Step) -> String {
    let host = step.host.as_ref().map(|host| format!(" on {host}")).unwrap_or_default();
    format!("The step \"{}\"{host}", step.op)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_reason_is_cut_and_never_within_a_character() {
        let longest = "x".repeat(MAX_REASON_LEN);
        assert_eq!(shortened(longest.clone()), longest);

        let start = "x".repeat(MAX_REASON_LEN - 1);
        assert_eq!(shortened(format!("{start}é and more")), format!("{start}..."));
    }
}
