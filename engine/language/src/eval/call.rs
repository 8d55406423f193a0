//! Evaluates function calls.

use hcl::edit::expr::{Expression, FuncCall};

use super::check_calls::{function_names, resolve_call};
use super::evaluator::{Evaluator, Outcome};
use crate::diag::{Diagnostic, Diagnostics, Reported};
use crate::functions::{Function, FunctionError};
use crate::suggest::did_you_mean;
use crate::syntax::function_name;
use crate::value::{Type, Unknown, Value};

const FAILED: &str = "Error in function call";

impl Evaluator<'_> {
    pub(super) fn call(&mut self, node: &Expression, call: &FuncCall) -> Outcome {
        let scope = self.scope;
        let Some(ambient) = scope.ambient() else {
            let detail = "Functions may not be called here. Use a literal value.";
            return self.fail(node, "Function calls not allowed", detail);
        };
        match function_name(call).as_str() {
            "try" | "can" if call.args.expand_final() => {
                return self.fail(node, FAILED, "The arguments of try and can cannot be expanded.");
            }
            "try" => return self.try_each(node, call),
            "can" => return self.can(node, call),
            _ => {}
        }
        let function = resolve_call(node, call, self.source).map_err(|wrong| {
            let suggest = |name: &String| did_you_mean(name, function_names());
            let help = if self.quiet { None } else { wrong.unknown.as_ref().and_then(suggest) };
            self.diagnostics.error(wrong.problem.maybe_help(help))
        })?;
        let args = self.all(&call.args, Self::value)?;
        let Some(args) = self.expanded(call, args)? else {
            return Ok(Value::unknown(Type::Any));
        };
        args.iter().try_for_each(|arg| self.spend_elements(node, arg))?;
        let outcome = function.call(&args, ambient);
        let result = outcome.map_err(|error| self.function_error(node, call, function, error))?;
        self.spend_elements(node, &result)?;
        Ok(result)
    }

    /// Expands a final `...` argument into its elements.
    fn expanded(
        &mut self,
        call: &FuncCall,
        mut args: Vec<Value>,
    ) -> Result<Option<Vec<Value>>, Reported> {
        if !call.args.expand_final() {
            return Ok(Some(args));
        }
        let Some(node) = call.args.iter().last() else { return Ok(Some(args)) };
        let Some(value) = args.pop() else { return Ok(Some(args)) };
        if let Some(elements) = value.elements() {
            args.extend(
                elements.iter().map(|element| element.clone().sensitive_if(value.is_sensitive())),
            );
            return Ok(Some(args));
        }
        if value.is_unknown() && !value.type_of().is_primitive() {
            return Ok(None);
        }
        let detail = "The argument before ... must be a list, set or tuple, and not null.";
        self.fail(node, "Invalid expanding argument value", detail)
    }

    fn function_error(
        &mut self,
        node: &Expression,
        call: &FuncCall,
        function: &Function,
        error: FunctionError,
    ) -> Reported {
        let FunctionError { arg, message } =
            if self.redact_values { error.redacted() } else { error };
        let blamed =
            arg.and_then(|index| Some((argument(call, index)?, function.param(index)?.name)));
        let (at, problem) = match blamed {
            Some((argument, param)) => {
                let detail = format!("Invalid value for {param:?} parameter: {message}.");
                (argument, Diagnostic::error("Invalid function argument", detail))
            }
            None => {
                let detail = format!("Call to function {:?} failed: {message}.", function.name);
                (node, Diagnostic::error(FAILED, detail))
            }
        };
        self.report(problem.at(self.span(at)).within(self.span(node)), node)
    }

    /// Implements `try`: returns the first argument that evaluates without an error.
    fn try_each(&mut self, node: &Expression, call: &FuncCall) -> Outcome {
        let mut reasons = String::new();
        for argument in call.args.iter() {
            match self.tentative(argument) {
                None => return Ok(Value::unknown(Type::Any)),
                Some(Ok(value)) => return Ok(value),
                Some(Err(reported)) => reasons.push_str(&reason(&reported)),
            }
        }
        let detail = format!(
            "Call to function \"try\" failed: no expression succeeded:\n{reasons}\nAt least one \
             expression must produce a successful result."
        );
        self.fail(node, FAILED, detail)
    }

    /// Implements `can`: returns whether the argument evaluates without an error.
    fn can(&mut self, node: &Expression, call: &FuncCall) -> Outcome {
        let arguments: Vec<&Expression> = call.args.iter().collect();
        let [argument] = arguments[..] else {
            return self.fail(node, FAILED, "The function \"can\" takes one argument.");
        };
        Ok(match self.tentative(argument) {
            None => Unknown::of(Type::Bool).never_null().value(),
            Some(outcome) => Value::Bool(outcome.is_ok()),
        })
    }

    /// Evaluates an expression and captures its errors. Returns `None` if it depends on unknowns.
    fn tentative(&mut self, node: &Expression) -> Option<Result<Value, Diagnostics>> {
        let before = self.saw_unknown.replace(false);
        let outcome = self.attempt(|quiet| quiet.value(node));
        let has_unknown = self.saw_unknown == Some(true);
        self.saw_unknown = before.map(|before| before || has_unknown);
        // An expression that fails with unknown values would also fail with any known ones.
        if has_unknown && outcome.is_ok() { None } else { Some(outcome) }
    }
}

/// Returns the expression of an argument. Expanded arguments all map to the last expression.
fn argument(call: &FuncCall, index: usize) -> Option<&Expression> {
    let last = call.args.len().checked_sub(1)?;
    call.args.get(if call.args.expand_final() { index.min(last) } else { index })
}

fn reason(reported: &Diagnostics) -> String {
    let line = |problem: &Diagnostic| format!("- {}: {}\n", problem.summary, problem.detail);
    reported.iter().take(1).map(line).collect()
}
