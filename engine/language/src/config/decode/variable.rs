//! Decodes `variable` and `output` blocks.

use super::Decoder;
use super::contents::BlockBody;
use crate::config::{Output, Validation, Variable};
use crate::syntax::Expr;
use crate::value::{Type, Value};

/// Names that have a special meaning in a `module` block.
const RESERVED: &[&str] =
    &["count", "depends_on", "for_each", "lifecycle", "locals", "providers", "source", "version"];

impl Decoder<'_> {
    pub(super) fn variable(&mut self, block: BlockBody) {
        let attrs = ["type", "default", "description", "sensitive", "nullable"];
        let (labels, mut contents) = self.contents(block, ["name"], &attrs, &["validation"]);
        let span = contents.span;
        let (ty, literal) = self.variable_type(contents.take("type"));
        let description = self.string(contents.take("description"));
        let sensitive = self.bool_or(contents.take("sensitive"), false);
        let nullable = self.bool_or(contents.take("nullable"), true);
        let default = contents.take("default").map(|expr| self.default(&expr, &ty, nullable));
        let validations = contents.take_blocks("validation").into_iter();
        let validations = validations.filter_map(|block| self.validation(block)).collect();
        let Some([name]) = labels else { return };
        if RESERVED.contains(&&*name) {
            let detail = format!(
                "The variable name {name:?} is reserved because it has a special meaning in module \
                 blocks."
            );
            self.error("Invalid variable name", detail, span);
        }
        let variable =
            Variable { ty, literal, default, description, sensitive, nullable, validations, span };
        let first = self.module.variables.get(&name).map(|first| first.span);
        if self.check_unique("variable", &name, first, span) {
            self.module.variables.insert(name, variable);
        }
    }

    /// Returns the type, and whether command-line and environment values are literal strings.
    fn variable_type(&mut self, expr: Option<Expr>) -> (Type, bool) {
        let Some(expr) = expr else { return (Type::Any, true) };
        // Legacy syntax: bare `list` and `map`, without an element type.
        match expr.node.as_variable().map(|name| name.as_str()) {
            Some("list") => return (Type::list(Type::Any), false),
            Some("map") => return (Type::map(Type::Any), false),
            _ => {}
        }
        match Type::from_expr(&expr) {
            Ok(ty) => {
                let literal = matches!(ty, Type::String | Type::Number | Type::Bool);
                (ty, literal)
            }
            Err(diagnostic) => {
                self.diags.error(*diagnostic);
                (Type::Any, true)
            }
        }
    }

    /// Converts a default to the variable's type. An invalid default becomes unknown, so that the
    /// variable is not also reported as unset.
    fn default(&mut self, expr: &Expr, ty: &Type, nullable: bool) -> Value {
        let unknown = Value::unknown(ty.clone());
        let Some(value) = self.constant(expr) else { return unknown };
        let problem = if value.is_null() && !nullable {
            "A null default value is not valid when \"nullable\" is false.".to_owned()
        } else {
            match value.convert(ty) {
                Ok(value) => return value,
                Err(reason) => {
                    format!("This default value does not match the variable's type: {reason}.")
                }
            }
        };
        self.error("Invalid default value for variable", problem, expr.span());
        unknown
    }

    fn validation(&mut self, block: BlockBody) -> Option<Validation> {
        let (_, mut contents) = self.contents(block, [], &["condition", "error_message"], &[]);
        let condition = contents.required("condition", self);
        let message = contents.required("error_message", self);
        Some(Validation { condition: condition?, message: message?, span: contents.span })
    }

    pub(super) fn output(&mut self, block: BlockBody) {
        let attrs = ["value", "description", "sensitive", "depends_on"];
        let (labels, mut contents) = self.contents(block, ["name"], &attrs, &[]);
        let span = contents.span;
        let value = contents.required("value", self);
        let description = self.string(contents.take("description"));
        let sensitive = self.bool_or(contents.take("sensitive"), false);
        let depends_on = self.depends_on(contents.take("depends_on"), true);
        let Some([name]) = labels else { return };
        let Some(value) = value else { return };
        let first = self.module.outputs.get(&name).map(|first| first.span);
        if self.check_unique("output", &name, first, span) {
            let output = Output { value, description, sensitive, depends_on, span };
            self.module.outputs.insert(name, output);
        }
    }
}
