//! Object constructor expressions: `{ a = b }`.

use hcl::edit::Decorated;
use hcl::edit::expr::{Expression, Object, ObjectKey, TraversalOperator};

use super::evaluator::{Evaluator, Outcome};
use crate::value::{Text, Type, Unknown, Value};

impl Evaluator<'_> {
    pub(super) fn object(&mut self, entries: &Object) -> Outcome {
        let entries = self.all(entries, |inside, (key, value)| {
            // Evaluate both before failing, so that the errors of both are reported.
            let key = inside.key(key);
            let value = inside.value(value.expr());
            Ok((key?, value?))
        })?;
        let sensitive = entries.iter().any(|(key, _)| key.is_sensitive());
        let object = match entries.iter().find(|(key, _)| key.is_unknown()) {
            Some((key, _)) => Unknown::of(Type::Any).never_null().because([key]).value(),
            None => {
                let known = |(key, value): (Value, Value)| Some((Text::from(key.as_str()?), value));
                Value::object(entries.into_iter().filter_map(known))
            }
        };
        Ok(object.sensitive_if(sensitive))
    }

    fn key(&mut self, key: &ObjectKey) -> Outcome {
        match key {
            ObjectKey::Ident(name) => Ok(name.as_str().into()),
            // An unquoted key is a literal name, even if it is a keyword.
            ObjectKey::Expression(Expression::Null(_)) => Ok("null".into()),
            ObjectKey::Expression(node) if is_reference(node) => {
                let detail = "If this expression is intended to be a reference, wrap it in \
                              parentheses. If it's instead intended as a literal name containing \
                              periods, wrap it in quotes to create a string literal.";
                self.fail(node, "Ambiguous attribute key", detail)
            }
            ObjectKey::Expression(node) => {
                let null = ("Null value as key", "Can't use a null value as a key.");
                self.key_text(node, null, ("Incorrect key type", "Can't use this value as a key"))
            }
        }
    }

    /// Evaluates a key to a string, which may be unknown. The pairs describe the errors for a null
    /// key and for a key of another type.
    pub(super) fn key_text(
        &mut self,
        node: &Expression,
        (null_summary, null_detail): (&'static str, &str),
        (type_summary, type_detail): (&'static str, &str),
    ) -> Outcome {
        let value = self.value(node)?;
        if value.is_null() {
            return self.fail(node, null_summary, null_detail);
        }
        match value.revealed().convert(&Type::String) {
            Ok(text) => Ok(text.sensitive_if(value.has_sensitive())),
            Err(error) => self.fail(node, type_summary, format!("{type_detail}: {error}.")),
        }
    }
}

/// Returns true for a variable followed only by attribute steps and literal indexes.
fn is_reference(node: &Expression) -> bool {
    use TraversalOperator::{AttrSplat, FullSplat, GetAttr, Index, LegacyIndex};
    let fixed = |operator: &Decorated<TraversalOperator>| match operator.value() {
        GetAttr(_) | LegacyIndex(_) => true,
        Index(key) => matches!(key, Expression::Number(_) | Expression::String(_)),
        AttrSplat(_) | FullSplat(_) => false,
    };
    node.as_traversal()
        .is_some_and(|node| node.expr.is_variable() && node.operators.iter().all(fixed))
}
