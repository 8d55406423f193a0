//! Expression evaluation. Unknown and sensitive values propagate from operands to results.

mod access;
mod budget;
mod call;
mod changed_parts;
mod check_calls;
mod conditional;
mod construct;
mod evaluator;
mod for_expr;
#[cfg(test)]
mod function_tests;
mod operand_values;
mod operators;
mod template;
#[cfg(test)]
mod terraform_tests;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
mod traversal;
mod type_expr;

use hcl::edit::expr::Expression;

use crate::context::Ambient;
use crate::diag::{Diagnostic, Diagnostics, Reported};
use crate::source::Span;
use crate::syntax::{Expr, function_name};
use crate::value::{Text, Value};

pub use budget::Work;
pub use changed_parts::changed_subexpressions;
pub use check_calls::{InvalidCall, function_names, invalid_calls};

/// One step of a traversal whose index, if any, has been evaluated.
#[derive(Clone, Debug, PartialEq)]
pub enum TraversalStep {
    /// `.name`
    Attr(Text, Span),
    /// `[value]`
    Index(Value, Span),
}

/// The value that a scope resolved for a prefix of a traversal.
#[derive(Clone, Debug)]
pub struct Resolved {
    /// The value of the consumed prefix.
    pub value: Value,
    /// The number of steps consumed after the root name.
    pub consumed: usize,
}

/// Resolves the names that an expression refers to.
///
/// For `var.x.y`, the scope receives the root `var` and all steps up to the first splat. It
/// consumes as many steps as it needs to find a value (`.x`), and the evaluator applies the rest.
/// This lets a scope resolve `pki_ca.etcd["a"].crt` to one instance without building the map of all
/// instances.
pub trait Scope {
    /// Resolves a prefix of a traversal.
    fn resolve(
        &self,
        root: &str,
        steps: &[TraversalStep],
        at: Span,
    ) -> Result<Resolved, Box<Diagnostic>>;

    /// Returns the environment for function calls, or `None` if function calls are not allowed.
    fn ambient(&self) -> Option<&Ambient>;

    /// Returns true if unknown values will be known after apply, false if the evaluation only
    /// checks types.
    fn awaits_apply(&self) -> bool {
        true
    }

    /// Receives the work that an expression took, for a limit on all expressions together.
    fn count_work(&self, _work: Work) {}
}

/// Evaluates an expression. Errors are recorded in `diagnostics`.
pub fn evaluate(
    expr: &Expr,
    scope: &dyn Scope,
    diagnostics: &mut Diagnostics,
) -> Result<Value, Reported> {
    evaluator::Evaluator::new(scope, expr.source, diagnostics).whole(&expr.node)
}

/// Returns the references in an expression with their values, for use in a diagnostic. Omits
/// sensitive values.
pub fn referenced_values(expr: &Expr, scope: &dyn Scope) -> Vec<(String, String)> {
    let mut dropped = Diagnostics::default();
    operand_values::values(
        &mut evaluator::Evaluator::new(scope, expr.source, &mut dropped),
        &expr.node,
    )
}

/// Evaluates a console expression and formats the result as HCL. For `type(...)`, returns the type
/// of the argument.
pub fn evaluate_for_console(
    expr: &Expr,
    scope: &dyn Scope,
    diagnostics: &mut Diagnostics,
) -> Result<String, Reported> {
    match type_argument(expr) {
        Some(argument) => Ok(evaluate(&argument, scope, diagnostics)?.type_of().to_string()),
        None => Ok(evaluate(expr, scope, diagnostics)?.to_console()),
    }
}

/// Returns the argument if the whole expression is a call to the console-only `type` function.
pub fn type_argument(expr: &Expr) -> Option<Expr> {
    match &*expr.node {
        Expression::FuncCall(call) if function_name(call) == "type" && call.args.len() == 1 => {
            call.args.get(0).map(|argument| Expr::new(expr.source, argument.clone()))
        }
        _ => None,
    }
}

/// A scope without variables. The default allows function calls.
#[derive(Debug)]
pub struct Constants(Option<Ambient>);

impl Default for Constants {
    fn default() -> Self {
        Constants(Some(Ambient::default()))
    }
}

impl Scope for Constants {
    fn resolve(
        &self,
        root: &str,
        _steps: &[TraversalStep],
        at: Span,
    ) -> Result<Resolved, Box<Diagnostic>> {
        let detail =
            format!("Only constant values are allowed here, so \"{root}\" cannot be used.");
        Err(Box::new(Diagnostic::error("Variables not allowed", detail).at(at)))
    }

    fn ambient(&self) -> Option<&Ambient> {
        self.0.as_ref()
    }
}

/// Evaluates a constant expression: one without references or function calls.
pub fn constant(expr: &Expr, diagnostics: &mut Diagnostics) -> Result<Value, Reported> {
    evaluate(expr, &Constants(None), diagnostics)
}
