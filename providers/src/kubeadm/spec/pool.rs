//! The pool of a worker, and how fast a rollout may go through it.
//!
//! Nothing on a host depends on these settings, so a change of them has no steps.

use std::num::NonZeroUsize;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use quorate_engine::value::Value;

use crate::attrs::typed::attributes;
use crate::kube_formats::duration::parse_duration;
use crate::rules;

/// A shorter drain would end before a pod has started, and a longer one is a typo.
const DRAIN_TIMEOUTS: RangeInclusive<Duration> = Duration::from_secs(10)..=Duration::from_hours(24);

attributes! {
    /// What a worker has from its pool.
    pub(crate) struct PoolAttrs {
        /// The name of the worker's pool.
        optional pool: Option<String> [validated_by(rules::no_subdomain)] = None,
        /// How many workers of the pool a run may take down at once: a number, or a percentage such
        /// as `25%`. The default is 1.
        optional max_unavailable: Option<String> [validated_by(no_max_unavailable)] = None,
        /// How long a drain of the worker may wait, such as `10m`. The default is five minutes.
        optional drain_timeout: Option<String> [validated_by(no_drain_timeout)] = None,
    }
}

/// The values of the attributes `pool`, `max_unavailable` and `drain_timeout`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PoolSettings {
    /// `None` for a control plane node, and for the pool without a name.
    pub name: Option<String>,
    /// How many of its workers a run may take down at once.
    pub max_unavailable: MaxUnavailable,
    /// `None` for the default.
    pub drain_timeout: Option<Duration>,
}

impl PoolSettings {
    /// Reads a `kubeadm_node`. An unknown attribute counts as unset.
    pub fn of(node: &Value) -> PoolSettings {
        let given = PoolAttrs::of(node);
        let max_unavailable = given.max_unavailable().and_then(|text| text.parse().ok());
        PoolSettings {
            name: given.pool(),
            max_unavailable: max_unavailable.unwrap_or(MaxUnavailable::ONE),
            drain_timeout: given.drain_timeout().and_then(|text| parse_drain_timeout(&text)),
        }
    }
}

/// How many workers of a pool may be down at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MaxUnavailable {
    /// A number of workers.
    Workers(NonZeroUsize),
    /// A share of the pool, from 1 to 100.
    Percent(usize),
}

impl MaxUnavailable {
    /// The default.
    pub const ONE: MaxUnavailable = MaxUnavailable::Workers(NonZeroUsize::MIN);

    /// Returns the limit for a pool of this size. A percentage rounds down, to at least 1.
    pub fn of(self, pool_size: usize) -> usize {
        match self {
            MaxUnavailable::Workers(workers) => workers.get(),
            MaxUnavailable::Percent(percent) => (pool_size * percent / 100).max(1),
        }
    }
}

impl FromStr for MaxUnavailable {
    type Err = String;

    fn from_str(text: &str) -> Result<MaxUnavailable, String> {
        let parsed = match text.strip_suffix('%') {
            Some(number) => {
                let percent = number.parse().ok().filter(|percent| (1..=100).contains(percent));
                percent.map(MaxUnavailable::Percent)
            }
            None => text.parse().ok().map(MaxUnavailable::Workers),
        };
        parsed.ok_or_else(|| {
            format!("{text:?} is neither a whole number from 1, nor a percentage from 1% to 100%")
        })
    }
}

fn parse_drain_timeout(text: &str) -> Option<Duration> {
    let timeout = Duration::try_from(parse_duration(text)?).ok()?;
    DRAIN_TIMEOUTS.contains(&timeout).then_some(timeout)
}

/// Validates `max_unavailable`.
fn no_max_unavailable(value: &Value) -> Option<String> {
    value.as_str()?.parse::<MaxUnavailable>().err()
}

/// Validates `drain_timeout`.
fn no_drain_timeout(value: &Value) -> Option<String> {
    let text = value.as_str().filter(|text| parse_drain_timeout(text).is_none())?;
    Some(format!("{text:?} is not a duration from \"10s\" to \"24h\", such as \"10m\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentage_rounds_down_to_at_least_one() {
        for (text, pool_size, limit) in
            [("3", 300, 3), ("50%", 6, 3), ("50%", 7, 3), ("25%", 3, 1), ("100%", 4, 4)]
        {
            assert_eq!(text.parse::<MaxUnavailable>().unwrap().of(pool_size), limit, "{text}");
        }
        for text in ["0", "-1", "1.5", "0%", "101%", "%", "25 %", "all", ""] {
            assert!(text.parse::<MaxUnavailable>().is_err(), "{text}");
        }
    }

    #[test]
    fn drain_timeout_needs_a_unit_and_has_bounds() {
        assert_eq!(parse_drain_timeout("1h30m"), Some(Duration::from_mins(90)));
        for text in ["600", "0", "-5m", "9s", "25h"] {
            assert_eq!(parse_drain_timeout(text), None, "{text}");
        }
    }
}
