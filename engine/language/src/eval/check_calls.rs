//! Resolves function calls and finds statically invalid ones: unknown functions and wrong argument
//! counts. These are errors everywhere, even inside `try`.

use hcl::edit::Span as _;
use hcl::edit::expr::{Expression, FuncCall};
use hcl::edit::visit::{Visit, visit_expr};

use crate::diag::Diagnostic;
use crate::functions::{Function, GROUPS, replacement};
use crate::source::{SourceId, Span};
use crate::syntax::{Expr, function_name};

/// Functions that receive unevaluated arguments, because they catch evaluation errors.
const LAZY: [&str; 2] = ["can", "try"];

fn functions() -> impl Iterator<Item = &'static Function> {
    GROUPS.iter().copied().flatten()
}

/// Finds a function by its name.
pub(super) fn function(name: &str) -> Option<&'static Function> {
    functions().find(|function| function.name == name)
}

/// Returns the names of all functions, in no particular order.
pub fn function_names() -> impl Iterator<Item = &'static str> {
    functions().map(|function| function.name).chain(LAZY)
}

/// A call that is invalid regardless of its argument values.
pub struct InvalidCall {
    /// The error to report.
    pub problem: Diagnostic,
    /// The function name, if it is unknown and may be a typo.
    pub unknown: Option<String>,
}

/// Returns the invalid calls in an expression.
pub fn invalid_calls(expr: &Expr) -> Vec<InvalidCall> {
    let mut calls = Calls { source: expr.source, wrong: Vec::new() };
    calls.visit_expr(&expr.node);
    calls.wrong
}

struct Calls {
    source: SourceId,
    wrong: Vec<InvalidCall>,
}

impl Visit for Calls {
    fn visit_expr(&mut self, node: &Expression) {
        if let Expression::FuncCall(call) = node
            && !LAZY.contains(&function_name(call).as_str())
        {
            self.wrong.extend(resolve_call(node, call, self.source).err());
        }
        visit_expr(self, node);
    }
}

/// Looks up the called function and checks the number of arguments.
pub(super) fn resolve_call(
    node: &Expression,
    call: &FuncCall,
    source: SourceId,
) -> Result<&'static Function, InvalidCall> {
    let name = function_name(call);
    let Some(function) = function(&name) else {
        let detail = format!("There is no function named {name:?}.");
        let range = call.name.name.span().unwrap_or_default();
        let problem = Diagnostic::error("Call to unknown function", detail);
        let problem = problem.at(Span::new(source, range));
        return Err(match replacement(&name) {
            Some(instead) => InvalidCall { problem: problem.help(instead), unknown: None },
            None => InvalidCall { problem, unknown: Some(name) },
        });
    };
    match function.arity_error(call.args.len()) {
        Some(why) if !call.args.expand_final() => {
            let detail = format!("Call to function {name:?} failed: {why}.");
            let problem = Diagnostic::error("Wrong number of function arguments", detail);
            let problem = problem.at(Span::new(source, node.span().unwrap_or_default()));
            Err(InvalidCall { problem, unknown: None })
        }
        _ => Ok(function),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::SourceId;
    use crate::syntax::parse_expression;

    #[test]
    fn invalid_calls_are_found_in_any_subexpression() {
        for (text, expected) in [
            ("upper(\"a\")", 0),
            ("uper(\"a\")", 1),
            ("try(uper(\"a\"), can(lowr(\"a\")))", 2),
            ("false ? uper(\"a\") : 1", 1),
            ("[for x in [] : uper(x) if lowr(x)]", 2),
            ("{ (uper(\"a\")) = 1 }", 1),
            ("\"a${uper(\"a\")}%{ if lowr(\"b\") }%{ endif }\"", 2),
            ("a[uper(\"a\")].b", 1),
            ("upper()", 1),
            ("upper([\"a\", \"b\"]...)", 0),
            ("try()", 0),
        ] {
            let expr = parse_expression(text, SourceId(0)).unwrap();
            assert_eq!(invalid_calls(&expr).len(), expected, "{text}");
        }
    }

    #[test]
    fn unsupported_function_suggests_an_alternative() {
        for (text, instead) in [
            ("bcrypt(var.password)", "Hash the password beforehand"),
            ("assumenotnull(var.x)", "Use the value itself"),
            ("try(timestamp(), \"\")", "Pass the time"),
            ("core::upper(\"a\")", "Remove the core:: prefix"),
            ("provider::terraform::encode_tfvars({})", "Use jsonencode"),
        ] {
            let expr = parse_expression(text, SourceId(0)).unwrap();
            let [InvalidCall { problem, unknown: None }] = &invalid_calls(&expr)[..] else {
                panic!("{text}")
            };
            assert!(
                problem.help.as_ref().unwrap().plain().starts_with(instead),
                "{text}: {problem:?}"
            );
        }
    }
}
