//! Measures long work, and decides whether it makes progress.
//!
//! A timeout counts the time without progress, and each measure counts only in its phase. Timeouts
//! cannot scale with the database, because the speed of the link is unknown. The growth of the data
//! directory or of the applied index is no measure, because a broken member of a busy cluster shows
//! it too.

use std::collections::BTreeMap;

use serde::Serialize;

/// How many attempts at the same work count as progress. Later ones are a crash or retry loop.
const MAX_ATTEMPTS: usize = 3;

/// One measurement of long work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Activity {
    /// The work, such as `receiving a snapshot`.
    pub what: String,
    /// Identifies this attempt, such as by a process ID. Each attempt is measured from its start.
    #[serde(skip)]
    pub attempt: String,
    /// How far the work has got.
    #[serde(flatten)]
    pub amount: Amount,
}

/// How far long work has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "measure", rename_all = "snake_case")]
#[expect(missing_docs, reason = "the variants document the fields")]
pub enum Amount {
    /// The bytes transferred, and the expected total if it is known.
    Bytes { done: u64, total: Option<u64> },
    /// The number of log entries that remain to be applied.
    Backlog { entries: u64 },
    /// A number without a unit that grows as long as the work goes on.
    Effort { spent: u64 },
}

impl Activity {
    /// Returns a measurement of a transfer that is attempted only once.
    pub fn transfer(what: impl Into<String>, done: u64, total: Option<u64>) -> Activity {
        let amount = Amount::Bytes { done, total };
        Activity { what: what.into(), attempt: String::new(), amount }
    }
}

/// The best measurement of each attempt at each kind of work.
#[derive(Default)]
pub(crate) struct HighWaterMarks(BTreeMap<String, BTreeMap<String, u64>>);

impl HighWaterMarks {
    /// Records a measurement. Returns true if it is better than all earlier ones of its attempt.
    pub fn advance(&mut self, activity: &Activity) -> bool {
        let progress = match activity.amount {
            Amount::Bytes { done, .. } | Amount::Effort { spent: done } => done,
            Amount::Backlog { entries } => u64::MAX - entries,
        };
        let attempts = self.0.entry(activity.what.clone()).or_default();
        if attempts.len() < MAX_ATTEMPTS {
            attempts.entry(activity.attempt.clone()).or_insert(progress);
        }
        let Some(best) = attempts.get_mut(&activity.attempt) else { return false };
        if progress <= *best {
            return false;
        }
        *best = progress;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn advances(all: impl IntoIterator<Item = (u32, Amount)>) -> String {
        let mut marks = HighWaterMarks::default();
        let sign = |(attempt, amount): (u32, Amount)| {
            let activity = Activity { what: "work".into(), attempt: attempt.to_string(), amount };
            if marks.advance(&activity) { '+' } else { '-' }
        };
        all.into_iter().map(sign).collect()
    }

    #[test]
    fn only_a_new_best_is_progress() {
        assert_eq!(
            advances([5, 5, 6, 2, 6, 7].map(|spent| (1, Amount::Effort { spent }))),
            "--+--+"
        );
        let backlog = [900, 950, 920, 800].map(|entries| (1, Amount::Backlog { entries }));
        assert_eq!(advances(backlog), "---+");
    }

    #[test]
    fn work_that_keeps_starting_over_is_no_progress() {
        let attempt = |pid| [1, 2].map(|done| (pid, Amount::Bytes { done, total: None }));
        assert_eq!(advances((1..=5).flat_map(attempt)), "-+-+-+----");
    }
}
