//! Evaluates input variables, their validation rules, and outputs.

use super::locations::caller;
use super::scope::ModuleScope;
use super::{EvalMode, Evaluator, NodeRef};
use crate::addr::ModulePath;
use crate::config::{Output, Validation, Variable};
use crate::diag::{Diagnostic, Diagnostics, ErrorKind, Reported};
use crate::eval::{evaluate, referenced_values};
use crate::source::Span;
use crate::suggest::did_you_mean;
use crate::value::{Text, Type, Value};

/// The value assigned to a variable, and the location of the assignment.
type Given = Option<(Value, Span)>;

impl Evaluator<'_> {
    /// Evaluates a variable of a module instance and checks its validations.
    pub(super) fn variable(
        &self,
        path: &ModulePath,
        name: &Text,
        module: usize,
        diagnostics: &mut Diagnostics,
    ) -> (Result<Value, Reported>, Vec<NodeRef>) {
        let config = &self.inputs.config;
        let Some(variable) =
            config.modules.get(path).and_then(|declared| declared.variables.get(name))
        else {
            return (Ok(Value::NULL), Vec::new());
        };
        let (given, mut deps) = self.given(path, name, variable, module, diagnostics);
        // Only built-in modules reject unknown object attributes. Others drop them, as in
        // Terraform.
        let is_builtin = caller(config, path).is_some();
        let value = given.and_then(|given| {
            if is_builtin
                && let Some((value, span)) = &given
                && let Some(error) = unknown_attribute(name, &variable.ty, value)
            {
                return Err(diagnostics.error(error.at(*span)));
            }
            converted_value(variable, name, given, diagnostics)
        });
        let Ok(value) = value else { return (value, deps) };
        let mut scope = self.scope(path, module);
        scope.own_variable = Some((name.clone(), value.clone()));
        let mut problems = Diagnostics::default();
        let checked = self.validate(&variable.validations, &scope, &mut problems);
        let argument = config.argument(name, path).map(|(expr, _)| expr.span());
        for error in problems.iter().cloned() {
            diagnostics.push(match argument {
                Some(argument) => self.relocate_to_argument(error, argument),
                None => error,
            });
        }
        deps.extend(scope.into_deps());
        (checked.map(|()| value), deps)
    }

    /// Returns the value that the calling module or the user assigns to a variable.
    fn given(
        &self,
        path: &ModulePath,
        name: &Text,
        variable: &Variable,
        module: usize,
        diagnostics: &mut Diagnostics,
    ) -> (Result<Given, Reported>, Vec<NodeRef>) {
        let Some((expr, caller)) = self.inputs.config.argument(name, path) else {
            let is_root = path.0.is_empty();
            let given = if is_root { self.inputs.variables.get(name) } else { None };
            return (Ok(given.map(|value| (value.clone(), variable.span))), Vec::new());
        };
        let instance = &self.tables.instances_of(path)[module];
        let mut scope = self.scope(&caller, instance.parent);
        scope.each = instance.each.clone();
        let value = evaluate(expr, &scope, diagnostics);
        (value.map(|value| Some((value, expr.span()))), scope.into_deps())
    }

    /// Moves a validation error to the caller's argument, and names the rule in the help text.
    fn relocate_to_argument(&self, error: Diagnostic, argument: Span) -> Diagnostic {
        if error.kind != Some(ErrorKind::ValidationFailed) {
            return error;
        }
        let Some(rule) = error.span else { return error };
        let rule = self.inputs.config.sources.location(rule);
        let help = format!("The value is checked by the validation rule at {rule}.");
        Diagnostic { span: Some(argument), context: None, ..error }.help(help)
    }

    /// Reports the validation rules that fail. Unknown values pass.
    fn validate(
        &self,
        validations: &[Validation],
        scope: &ModuleScope<'_>,
        diagnostics: &mut Diagnostics,
    ) -> Result<(), Reported> {
        let unsure = self.mode == EvalMode::Types && !scope.is_certain();
        let mut result = Ok(());
        for rule in validations {
            if condition_result(rule, scope, diagnostics)?.unwrap_or(true) || unsure {
                continue;
            }
            let detail = message(rule, scope, diagnostics)?;
            let mut error = Diagnostic::error("Invalid value for variable", detail)
                .of_kind(ErrorKind::ValidationFailed)
                .at(rule.condition.span());
            error.values = referenced_values(&rule.condition, scope);
            result = Err(diagnostics.error(error));
        }
        result
    }
}

/// Finds an attribute that conversion to `ty` would drop. Terraform drops such attributes silently,
/// and so do user modules, but a built-in module must not ignore a setting.
fn unknown_attribute(input: &str, ty: &Type, value: &Value) -> Option<Diagnostic> {
    let attrs = match ty {
        Type::Object(attrs) => attrs,
        Type::List(elem) | Type::Set(elem) | Type::Map(elem) => {
            return value.bare().parts().find_map(|part| unknown_attribute(input, elem, part));
        }
        _ => return None,
    };
    value.bare().entries()?.iter().find_map(|(key, part)| {
        if let Some(attr) = attrs.get(key) {
            return unknown_attribute(input, &attr.ty, part);
        }
        let known: Vec<&str> = attrs.keys().map(|name| &**name).collect();
        let detail =
            format!("{input:?} has no attribute {key:?}. It accepts: {}.", known.join(", "));
        let contained = known.iter().find(|name| key.contains(**name));
        let help =
            did_you_mean(key, &known).or(contained.map(|name| format!("Did you mean {name:?}?")));
        Some(Diagnostic {
            help: help.map(Into::into),
            ..Diagnostic::error("Unsupported attribute", detail)
        })
    })
}

/// Returns the value of a variable, converted to its type.
fn converted_value(
    variable: &Variable,
    name: &Text,
    given: Given,
    diagnostics: &mut Diagnostics,
) -> Result<Value, Reported> {
    let (value, span) = match given {
        Some((value, span)) if !value.is_null() || variable.nullable => (value, span),
        _ => (variable.default.clone().unwrap_or(Value::NULL), variable.span),
    };
    let (summary, problem) = match value.convert(&variable.ty) {
        Ok(value) if value.is_null() && !variable.nullable => {
            ("Required variable not set", "it is required and must not be null".to_owned())
        }
        Ok(value) => return Ok(value.sensitive_if(variable.sensitive)),
        Err(error) => ("Invalid value for input variable", error.to_string()),
    };
    let detail = format!("The value for variable {name:?} is not suitable: {problem}.");
    Err(diagnostics.error(Diagnostic::error(summary, detail).at(span)))
}

/// Returns the result of a condition, or `None` if it is not known yet.
fn condition_result(
    rule: &Validation,
    scope: &ModuleScope<'_>,
    diagnostics: &mut Diagnostics,
) -> Result<Option<bool>, Reported> {
    let value = evaluate(&rule.condition, scope, diagnostics)?;
    let problem = match value.convert(&Type::Bool) {
        Ok(truth) if truth.is_unknown() => return Ok(None),
        Ok(truth) => match truth.as_bool() {
            Some(truth) => return Ok(Some(truth)),
            None => "The condition must be either true or false, not null.".to_owned(),
        },
        Err(reason) => format!("The condition must be either true or false: {reason}."),
    };
    let mut diagnostic = Diagnostic::error("Invalid condition result", problem);
    diagnostic.values = referenced_values(&rule.condition, scope);
    Err(diagnostics.error(diagnostic.at(rule.condition.span())))
}

/// Returns the `error_message` of a failed rule.
fn message(
    rule: &Validation,
    scope: &ModuleScope<'_>,
    diagnostics: &mut Diagnostics,
) -> Result<String, Reported> {
    let value = evaluate(&rule.message, scope, diagnostics)?;
    let message = match value.revealed().convert(&Type::String) {
        _ if value.has_sensitive() => {
            "The condition failed. Its error message contains sensitive values, so it is not \
             shown."
        }
        Ok(Value::String(text)) if text.trim().is_empty() => {
            "The condition failed, and its error_message is empty."
        }
        Ok(Value::String(text)) => return Ok(text.trim().to_owned()),
        Ok(Value::Unknown(_)) => "The condition failed. Its error message is not known yet.",
        _ => {
            let detail = "The error message must be a non-null string.";
            let error = Diagnostic::error("Invalid error message", detail);
            return Err(diagnostics.error(error.at(rule.message.span())));
        }
    };
    Ok(message.to_owned())
}

/// Evaluates an output. A root module output may contain a secret only if it is marked sensitive.
pub(super) fn output(
    path: &ModulePath,
    output: &Output,
    scope: &ModuleScope<'_>,
    diagnostics: &mut Diagnostics,
) -> Result<Value, Reported> {
    let value = evaluate(&output.value, scope, diagnostics)?;
    if path.0.is_empty() && !output.sensitive && value.has_sensitive() {
        let detail = "This root module output contains a sensitive value, which would be shown \
                      after every apply. The output must be marked as sensitive.";
        let mut problem = Diagnostic::error("Output refers to sensitive values", detail);
        problem.values = referenced_values(&output.value, scope);
        let help = "Add \"sensitive = true\" to this output.";
        return Err(diagnostics.error(problem.at(output.span).help(help)));
    }
    Ok(value.sensitive_if(output.sensitive))
}
