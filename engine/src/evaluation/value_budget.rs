//! Limits the size and the depth of evaluated values, so that a small configuration cannot use all
//! memory.

use rustc_hash::FxHashSet as HashSet;

use crate::diag::Diagnostic;
use crate::value::Value;

/// The maximum total size of all values in an evaluation. Shared parts count once.
const MAX_BYTES: usize = 512 << 20;

/// The maximum number of parts in one value. Shared parts count each time, as when serialized.
const MAX_PARTS: usize = 4 << 20;

/// The maximum nesting depth of a value, because functions over values are recursive.
const MAX_DEPTH: usize = 256;

/// An allocation up to this size counts each time, because remembering it would cost as much.
const SMALL_BYTES: usize = 64;

/// The memory used so far by the values of an evaluation.
#[derive(Debug, Default)]
pub(super) struct ValueBudget {
    seen: HashSet<usize>,
    bytes: usize,
}

/// Why a value was rejected.
#[derive(Debug, PartialEq)]
pub(super) enum Refusal {
    /// This value is the first to exceed the limit.
    Exceeded(Diagnostic),
    /// An earlier value exceeded the limit, and that was already reported.
    AlreadyReported,
}

impl ValueBudget {
    /// Charges a value against the budget.
    pub(super) fn take(&mut self, value: &Value) -> Result<(), Refusal> {
        self.take_within(value, MAX_BYTES)
    }

    fn take_within(&mut self, value: &Value, limit: usize) -> Result<(), Refusal> {
        if self.bytes > limit {
            return Err(Refusal::AlreadyReported);
        }
        let mut left = MAX_PARTS;
        let detail = match bounded(value, MAX_DEPTH, &mut left) {
            Err(Excess::Levels) => format!("It is nested more than {MAX_DEPTH} levels deep."),
            Err(Excess::Parts) => format!("It has more than {MAX_PARTS} parts."),
            Ok(()) => {
                self.count(value);
                if self.bytes <= limit {
                    return Ok(());
                }
                format!("It brings the total size of all values above {} MiB.", limit >> 20)
            }
        };
        Err(Refusal::Exceeded(Diagnostic::error("Value too large", detail)))
    }

    /// Adds the allocations of a value that have not been counted yet.
    fn count(&mut self, value: &Value) {
        let Some(allocation) = value.allocation() else { return };
        if allocation.bytes <= SMALL_BYTES || self.seen.insert(allocation.address) {
            self.bytes = self.bytes.saturating_add(allocation.bytes);
            value.parts().for_each(|part| self.count(part));
        }
    }
}

/// The limit that a value exceeds.
enum Excess {
    Parts,
    Levels,
}

fn bounded(value: &Value, levels: usize, left: &mut usize) -> Result<(), Excess> {
    *left = left.checked_sub(1).ok_or(Excess::Parts)?;
    let deeper = levels.checked_sub(1).ok_or(Excess::Levels)?;
    value.parts().try_for_each(|part| bounded(part, deeper, left))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn detail(outcome: Result<(), Refusal>) -> String {
        match outcome {
            Err(Refusal::Exceeded(problem)) => problem.detail,
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn shared_parts_count_once() {
        let mut budget = ValueBudget::default();
        let text = Value::string("x".repeat(1000));
        for _ in 0..10 {
            budget.take_within(&Value::tuple([text.clone(), text.clone()]), 2000).unwrap();
        }
        let other = Value::string("y".repeat(1000));
        assert!(detail(budget.take_within(&other, 2000)).contains("all values"));
        assert_eq!(budget.take_within(&other, 2000), Err(Refusal::AlreadyReported));
    }

    #[test]
    fn exponential_growth_and_deep_nesting_are_rejected() {
        let double = |value: Value, _| Value::tuple([value.clone(), value]);
        let value = (0..60).fold(Value::Bool(true), double);
        assert!(detail(ValueBudget::default().take(&value)).contains("parts"));
        let value = (0..300).fold(Value::Bool(true), |value, _| Value::tuple([value]));
        assert!(detail(ValueBudget::default().take(&value)).contains("levels"));
    }
}
