//! Detects clock skew between the hosts and the local machine. Certificates are issued and checked
//! against the local clock, but validated on the hosts against theirs.
//!
//! The check runs once for the whole plan and not in each resource type, because a CA has no host
//! and `-renew-only` reads no data sources.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use crate::diag::Diagnostic;
use crate::world::{Host, Reply};

/// The tolerated offset of a host's clock in minutes (positive is ahead). Certificates are
/// backdated by five minutes and are rarely valid for less than a day.
pub(crate) const TOLERATED: RangeInclusive<i64> = -5..=24 * 60;

/// The hosts with excessive clock skew, each with its offset in minutes.
#[derive(Clone, Debug, Default)]
pub struct ClockSkew(BTreeMap<Host, i64>);

impl ClockSkew {
    /// Checks the clock in a host's facts. `asked` is the local time span of the query, in Unix ms.
    pub(crate) fn compare(&mut self, host: &Host, facts: &Reply, asked: &RangeInclusive<i64>) {
        let Some(clock) = clock_in(facts) else { return };
        let offset = minutes_ahead(clock, asked);
        if !TOLERATED.contains(&offset) {
            self.0.insert(host.clone(), offset);
        }
    }

    /// Returns an error if any of the relevant hosts has excessive clock skew.
    pub(crate) fn refusal(&self, is_relevant: impl Fn(&Host) -> bool) -> Option<Diagnostic> {
        let row =
            |(host, offset): (&Host, &i64)| format!("\n  - {host}: {}", describe_offset(*offset));
        let rows: String = self.0.iter().filter(|(host, _)| is_relevant(host)).map(row).collect();
        if rows.is_empty() {
            return None;
        }
        let detail = format!(
            "This plan issues or checks certificates using the local clock, but the clocks of \
             these hosts differ from it:{rows}\nNothing was changed."
        );
        let help = "Correct the clock that is wrong, preferably with NTP, and plan again.";
        Some(Diagnostic::error("Clock skew detected", detail).help(help))
    }
}

/// Returns the time in a host's facts, in Unix ms.
pub(crate) fn clock_in(facts: &Reply) -> Option<i64> {
    let Reply::Value(facts) = facts else { return None };
    facts.attr("clock_ms")?.as_number()?.as_i64()
}

/// Returns a host's clock offset in whole minutes. `clock` was read during the local time span
/// `asked`; both are in Unix ms. The span is reversed if the local clock was set back.
pub fn minutes_ahead(clock: i64, asked: &RangeInclusive<i64>) -> i64 {
    clock.saturating_sub(clock.max(*asked.start()).min(*asked.end())) / 60_000
}

/// Formats a clock offset: `2 hours behind the local clock`.
pub fn describe_offset(minutes: i64) -> String {
    let side = if minutes < 0 { "behind" } else { "ahead of" };
    let by = match minutes.abs() {
        minutes @ ..120 => format!("{minutes} minutes"),
        minutes @ 120..2880 => format!("{} hours", (minutes + 30) / 60),
        minutes => format!("{} days", (minutes + 720) / 1440),
    };
    format!("{by} {side} the local clock")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_clock_may_jump_back_during_a_query() {
        assert_eq!(minutes_ahead(600_000, &RangeInclusive::new(600_000, 0)), 10);
    }

    #[test]
    fn offset_is_shown_in_a_suitable_unit() {
        for (minutes, words) in
            [(-6, "6 minutes behind"), (179, "3 hours ahead"), (575_999, "400 days ahead")]
        {
            assert!(describe_offset(minutes).starts_with(words), "{}", describe_offset(minutes));
        }
    }
}
