//! Compares the clocks of the hosts with the one here. Certificates are dated and judged by the
//! clock here, and used by the clocks there.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use crate::addr::InstanceAddr;
use crate::diag::Diagnostic;
use crate::plan::{Plan, PlannedObject};
use crate::resource::Registry;
use crate::world::{Host, Op, Reply};

/// The minutes by which a host's clock may be ahead. Certificates are dated back by five minutes,
/// and hardly any lasts less than a day.
const TOLERATED: RangeInclusive<i64> = -5..=24 * 60;

/// The hosts whose clocks differ too much, each with the minutes by which it is ahead.
#[derive(Clone, Debug, Default)]
pub struct WrongClocks(BTreeMap<Host, i64>);

impl WrongClocks {
    /// Reads the facts of a host that was `asked` in this time, in milliseconds since 1970.
    pub(crate) fn compare(&mut self, host: &Host, facts: &Reply, asked: &RangeInclusive<i64>) {
        let Reply::Value(facts) = facts else { return };
        let clock = facts.attr("clock_ms").and_then(|clock| clock.as_number()?.as_i64());
        let wrong =
            clock.map(|clock| minutes_ahead(clock, asked)).filter(|by| !TOLERATED.contains(by));
        self.0.extend(wrong.map(|by| (host.clone(), by)));
    }

    /// Returns the error for a plan that depends on the time, unless the clocks of its hosts agree.
    pub(crate) fn refusal(&self, is_concerned: impl Fn(&Host) -> bool) -> Option<Diagnostic> {
        let row = |(host, by): (&Host, &i64)| format!("\n  - {host}: {}", difference(*by));
        let rows: String = self.0.iter().filter(|(host, _)| is_concerned(host)).map(row).collect();
        let detail = format!(
            "This plan dates or judges certificates by the clock here, and hosts have another time:{rows}\nNothing has \
             been touched."
        );
        let help = "Set the wrong clock right, best with NTP, and plan again.";
        (!rows.is_empty()).then(|| Diagnostic::error("A clock is wrong", detail).help(help))
    }
}

/// Returns the hosts whose clocks count for a plan: those of each module in which it makes a
/// certificate, or changes an object that `depends_on_time`.
pub(crate) fn concerned(
    plan: &Plan,
    registry: &Registry,
    depends_on_time: impl Fn(&InstanceAddr) -> bool,
) -> BTreeSet<Host> {
    let is_dated = |object: &&PlannedObject| {
        let mut steps = object.change.steps().into_iter();
        steps.any(|step| matches!(step.op, Op::Compute { .. }) || depends_on_time(&object.addr))
    };
    let modules: BTreeSet<_> =
        plan.objects.iter().filter(is_dated).map(|of| &of.addr.module).collect();
    let beside = plan.objects.iter().filter(|of| modules.contains(&of.addr.module));
    let asks = beside.filter_map(|of| Some(registry.look(&of.addr, of.change.after()?)));
    asks.flatten().map(|ask| ask.host).collect()
}

/// Returns the whole minutes by which a clock is ahead that was read while its host was `asked`.
/// Both are in milliseconds since 1970. The clock here may have been set back meanwhile.
pub fn minutes_ahead(clock: i64, asked: &RangeInclusive<i64>) -> i64 {
    clock.saturating_sub(clock.max(*asked.start()).min(*asked.end())) / 60_000
}

/// Describes a clock that is ahead by some minutes: `2 hours behind the clock here`.
pub fn difference(minutes: i64) -> String {
    let side = if minutes < 0 { "behind" } else { "ahead of" };
    let by = match minutes.abs() {
        minutes @ ..120 => format!("{minutes} minutes"),
        minutes @ 120..2880 => format!("{} hours", (minutes + 30) / 60),
        minutes => format!("{} days", (minutes + 720) / 1440),
    };
    format!("{by} {side} the clock here")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_here_may_jump_back_while_a_host_is_asked() {
        assert_eq!(minutes_ahead(600_000, &RangeInclusive::new(600_000, 0)), 10);
    }

    #[test]
    fn a_difference_has_the_unit_that_fits() {
        for (minutes, words) in
            [(-6, "6 minutes behind"), (179, "3 hours ahead"), (575_999, "400 days ahead")]
        {
            assert!(difference(minutes).starts_with(words), "{}", difference(minutes));
        }
    }
}
