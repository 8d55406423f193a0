//! The evaluator: state, name binding, error reporting and dispatch on the expression kind.

use hcl::edit::expr::Expression;
use hcl::edit::{Decorated, Ident, Span as _};

use super::budget::Budget;
use super::{Scope, operand_values};
use crate::diag::{Diagnostic, Diagnostics, Reported};
use crate::source::{SourceId, Span};
use crate::value::{Number, Text, Type, Value};

pub(super) type Outcome = Result<Value, Reported>;

/// The state of one evaluation.
pub(super) struct Evaluator<'a> {
    pub(super) scope: &'a dyn Scope,
    pub(super) source: SourceId,
    pub(super) diagnostics: &'a mut Diagnostics,
    /// The variables bound by enclosing loops, innermost last.
    pub(super) bound: Vec<(Text, Value)>,
    /// True if errors will be discarded, so there is no need to collect values for them.
    pub(super) quiet: bool,
    /// Inside `try` and `can`: whether a reference resolved to a value that is not wholly known.
    pub(super) saw_unknown: Option<bool>,
    /// True while iterating over a sensitive value. Diagnostics must not show any values then.
    pub(super) redact_values: bool,
    /// The number of enclosing splats.
    pub(super) splats: usize,
    pub(super) budget: Budget,
}

impl<'a> Evaluator<'a> {
    pub(super) fn new(
        scope: &'a dyn Scope,
        source: SourceId,
        diagnostics: &'a mut Diagnostics,
    ) -> Self {
        Evaluator {
            scope,
            source,
            diagnostics,
            bound: Vec::new(),
            quiet: false,
            saw_unknown: None,
            redact_values: false,
            splats: 0,
            budget: Budget::default(),
        }
    }

    /// Evaluates any expression.
    pub(super) fn value(&mut self, node: &Expression) -> Outcome {
        match node {
            Expression::Null(_) => Ok(Value::NULL),
            Expression::Bool(truth) => Ok(Value::Bool(*truth.value())),
            Expression::Number(number) => self.number(node, number.value()),
            Expression::String(text) => Ok(Value::string(text.as_str())),
            Expression::Array(items) => Ok(Value::tuple(self.all(items, Self::value)?)),
            Expression::Object(entries) => self.object(entries),
            Expression::StringTemplate(template) => {
                let value = self.template(template)?;
                self.spend_text(node, value)
            }
            Expression::HeredocTemplate(heredoc) => {
                let value = self.template(&heredoc.template)?;
                self.spend_text(node, value)
            }
            Expression::Parenthesis(inner) => self.value(inner.inner()),
            Expression::Variable(name) => self.root(name.as_str(), &[], self.span(node)),
            Expression::Traversal(traversal) => self.traversal(traversal),
            Expression::Conditional(conditional) => self.conditional(node, conditional),
            Expression::FuncCall(call) => {
                let value = self.call(node, call)?;
                self.spend_text(node, value)
            }
            Expression::UnaryOp(operation) => self.unary(node, operation),
            Expression::BinaryOp(operation) => self.binary(node, operation),
            Expression::ForExpr(for_expr) => self.for_expr(node, for_expr),
        }
    }

    fn number(&mut self, node: &Expression, number: &hcl::Number) -> Outcome {
        let whole = number.as_i64().map(Number::from);
        let fraction = || Number::from_f64(number.as_f64()?);
        match whole.or_else(fraction) {
            Some(number) => Ok(Value::Number(number)),
            None => {
                let detail = "A whole number must fit in 64 bits.";
                self.fail(node, "Invalid number literal", detail)
            }
        }
    }

    pub(super) fn span(&self, node: &Expression) -> Span {
        Span::new(self.source, node.span().unwrap_or_default())
    }

    /// Reports an error at `node`, with the values that it refers to.
    pub(super) fn fail<T>(
        &mut self,
        node: &Expression,
        summary: &'static str,
        detail: impl Into<String>,
    ) -> Result<T, Reported> {
        let problem = Diagnostic::error(summary, detail).at(self.span(node));
        Err(self.report(problem, node))
    }

    /// Reports `problem`, with the values that `node` refers to.
    pub(super) fn report(&mut self, mut problem: Diagnostic, node: &Expression) -> Reported {
        if !self.quiet && !self.redact_values {
            problem.values = operand_values::values(self, node);
        }
        self.diagnostics.error(problem)
    }

    /// Runs `evaluate` speculatively, returning its errors instead of reporting them.
    pub(super) fn attempt<T>(
        &mut self,
        evaluate: impl FnOnce(&mut Self) -> Result<T, Reported>,
    ) -> Result<T, Diagnostics> {
        let before = self.diagnostics.len();
        let quiet = std::mem::replace(&mut self.quiet, true);
        let outcome = evaluate(self);
        self.quiet = quiet;
        let reported = self.diagnostics.split_off(before);
        outcome.map_err(|_| reported)
    }

    /// Evaluates every node, so that all errors are reported, and fails if any node failed.
    pub(super) fn all<N, T>(
        &mut self,
        nodes: impl IntoIterator<Item = N>,
        mut evaluate: impl FnMut(&mut Self, N) -> Result<T, Reported>,
    ) -> Result<Vec<T>, Reported> {
        let outcomes: Vec<_> = nodes.into_iter().map(|node| evaluate(self, node)).collect();
        outcomes.into_iter().collect()
    }

    /// Evaluates one loop iteration with its key and value variables bound.
    pub(super) fn with_bound<T>(
        &mut self,
        (key_name, value_name): (&Option<Decorated<Ident>>, &Decorated<Ident>),
        (key, value): (Value, Value),
        sensitive: bool,
        evaluate: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let outside = self.bound.len();
        if let Some(key_name) = key_name {
            self.bound.push((key_name.as_str().into(), key));
        }
        self.bound.push((value_name.as_str().into(), value));
        let result = self.within(sensitive, evaluate);
        self.bound.truncate(outside);
        result
    }

    /// Runs `evaluate` with values redacted from diagnostics if `sensitive` is true.
    pub(super) fn within<T>(
        &mut self,
        sensitive: bool,
        evaluate: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let outside = self.redact_values;
        self.redact_values |= sensitive;
        let result = evaluate(self);
        self.redact_values = outside;
        result
    }

    /// Converts a condition to a bool. Returns `None` if it is unknown.
    pub(super) fn condition(
        &mut self,
        node: &Expression,
        value: &Value,
    ) -> Result<Option<bool>, Reported> {
        if value.is_null() {
            let detail = "The condition value is null. Conditions must either be true or false.";
            return self.fail(node, "Null condition", detail);
        }
        match value.bare().convert(&Type::Bool) {
            Ok(value) => Ok(value.as_bool()),
            Err(_) => {
                let detail = "The condition expression must be of type bool.";
                self.fail(node, "Incorrect condition type", detail)
            }
        }
    }
}
