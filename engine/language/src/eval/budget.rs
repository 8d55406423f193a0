//! Limits the time and the memory that one expression can use.
//!
//! docs/reference/limits.md states these limits.

use hcl::edit::expr::Expression;

use super::evaluator::{Evaluator, Outcome};
use crate::diag::{Diagnostic, Reported};
use crate::value::Value;

/// What an evaluation spends its time on.
#[derive(Clone, Copy, Debug, Default)]
pub struct Work {
    /// Loop iterations, including those of nested loops.
    pub iterations: usize,
    /// The elements that functions have received and returned.
    pub elements: usize,
}

/// What one expression has used, and what it may use.
pub(super) struct Budget {
    pub work: Work,
    max_work: Work,
    /// The total size of the large intermediate strings, in bytes.
    text_bytes: usize,
    max_text_bytes: usize,
    /// The most memory that the results of one loop may take.
    max_loop_bytes: usize,
}

impl Default for Budget {
    fn default() -> Budget {
        Budget {
            work: Work::default(),
            // `contains(keys(var.hosts), name)` for each of 5,000 hosts takes 75 million elements.
            max_work: Work { iterations: 4 << 20, elements: 100_000_000 },
            text_bytes: 0,
            max_text_bytes: 512 << 20,
            max_loop_bytes: 256 << 20,
        }
    }
}

impl Budget {
    /// Says which limit the expression has passed, if any.
    fn excess(&self) -> Option<String> {
        let Work { iterations, elements } = self.max_work;
        if self.work.iterations > iterations {
            return Some(format!("This expression needs more than {iterations} loop iterations."));
        }
        if self.work.elements > elements {
            return Some(format!(
                "The functions in this expression process more than {elements} elements."
            ));
        }
        if self.text_bytes > self.max_text_bytes {
            let max = self.max_text_bytes >> 20;
            return Some(format!("This expression produces more than {max} MiB of strings."));
        }
        None
    }
}

/// Strings up to this length are not charged. The iteration limit already bounds their cost.
const SHORT_STRING_LEN: usize = 4096;

/// A function gets through this many bytes of a string in about the time of one element.
const BYTES_PER_ELEMENT: usize = 64;

const TOO_LARGE: &str = "Expression too large";

impl Evaluator<'_> {
    /// Evaluates a whole expression, and tells the scope how much work that was.
    pub(super) fn whole(mut self, node: &Expression) -> Outcome {
        let outcome = self.value(node);
        self.scope.count_work(self.budget.work);
        let value = outcome?;
        // `try` and `can` must not turn a limit into their fallback.
        self.check_budget(node)?;
        Ok(value)
    }

    /// Charges a loop over `collection` to the budget.
    pub(super) fn spend_iterations(
        &mut self,
        node: &Expression,
        collection: &Value,
    ) -> Result<(), Reported> {
        self.budget.work.iterations += collection.part_count();
        self.check_budget(node)
    }

    /// Charges an argument or the result of a function to the budget.
    pub(super) fn spend_elements(
        &mut self,
        node: &Expression,
        value: &Value,
    ) -> Result<(), Reported> {
        self.budget.work.elements += match value.as_str() {
            Some(text) => text.len() / BYTES_PER_ELEMENT,
            None => value.part_count(),
        };
        self.check_budget(node)
    }

    /// Charges a newly built string to the budget.
    pub(super) fn spend_text(&mut self, node: &Expression, value: Value) -> Outcome {
        let length = value.as_str().map_or(0, str::len);
        if length > SHORT_STRING_LEN {
            self.budget.text_bytes += length;
            self.check_budget(node)?;
        }
        Ok(value)
    }

    /// Refuses a loop whose results so far take this much memory, if that is too much.
    pub(super) fn check_loop_size(
        &mut self,
        node: &Expression,
        bytes: usize,
    ) -> Result<(), Reported> {
        if bytes <= self.budget.max_loop_bytes {
            return Ok(());
        }
        let max = self.budget.max_loop_bytes >> 20;
        self.refuse(node, format!("The results of this loop take more than {max} MiB of memory."))
    }

    fn check_budget(&mut self, node: &Expression) -> Result<(), Reported> {
        match self.budget.excess() {
            Some(detail) => self.refuse(node, detail),
            None => Ok(()),
        }
    }

    fn refuse(&mut self, node: &Expression, detail: String) -> Result<(), Reported> {
        let help = "Look for a loop inside another loop, and compute what is the same in every \
                    iteration once, in a local value.";
        // The error shows no values, because evaluating them would be charged and refused again.
        let problem = Diagnostic::error(TOO_LARGE, detail).at(self.span(node)).help(help);
        Err(self.diagnostics.error(problem))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diag::Diagnostics;
    use crate::eval::Constants;
    use crate::source::SourceId;
    use crate::syntax::parse_expression;

    /// Evaluates an expression with a small budget, and returns the details of its errors.
    fn errors(text: &str) -> Vec<String> {
        let expr = parse_expression(text, SourceId(0)).unwrap();
        let scope = Constants::default();
        let mut diagnostics = Diagnostics::default();
        let mut evaluator = Evaluator::new(&scope, SourceId(0), &mut diagnostics);
        evaluator.budget = Budget {
            max_work: Work { iterations: 100, elements: 10_000 },
            max_text_bytes: 50_000,
            max_loop_bytes: 100_000,
            ..Budget::default()
        };
        let _ = evaluator.whole(&expr.node);
        diagnostics.iter().map(|problem| problem.detail.clone()).collect()
    }

    #[test]
    fn budget_limits_time_and_memory() {
        for (text, limit) in [
            ("[for i in range(10) : [for j in range(10) : j]]", "loop iterations"),
            ("[for i in range(2) : \"%{ for j in range(100) }x%{ endfor }\"]", "loop iterations"),
            ("try([for i in range(101) : i], [])", "loop iterations"),
            ("[for i in range(10) : length(range(1000))]", "elements"),
            ("[for i in range(10) : format(\"%6000s\", i)]", "MiB of strings"),
            ("[for i in range(5) : \"${i}${format(\"%6000s\", i)}\"]", "MiB of strings"),
            ("[for i in range(5) : range(1000)]", "results of this loop"),
            ("{for i in range(5) : i => { a = range(1000) }}", "results of this loop"),
        ] {
            let errors = errors(text);
            assert!(matches!(&errors[..], [error] if error.contains(limit)), "{text}: {errors:?}");
        }
        assert_eq!(errors("range(1000000000)").len(), 1);
        assert_eq!(errors("format(\"%1000000000s\", \"\")").len(), 1);
    }

    #[test]
    fn short_strings_and_shared_values_are_not_charged() {
        for text in [
            "[for i in range(90) : format(\"%600s\", i)]",
            "[for list in [range(1000)] : [for i in range(90) : list]]",
        ] {
            assert_eq!(errors(text), [""; 0], "{text}");
        }
    }
}
