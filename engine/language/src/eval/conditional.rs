//! Evaluates conditional expressions, `condition ? a : b`.

use hcl::edit::expr::{Conditional, Expression};

use super::evaluator::{Evaluator, Outcome};
use crate::value::{Attrs, Text, Type, Unknown, Value, unify};

impl Evaluator<'_> {
    /// Evaluates a conditional expression. Both branches determine the result type, but only errors
    /// in the selected branch are reported.
    pub(super) fn conditional(&mut self, node: &Expression, conditional: &Conditional) -> Outcome {
        let condition = self.value(&conditional.cond_expr)?;
        let decided = self.condition(&conditional.cond_expr, &condition)?;
        let yes = self.result(&conditional.true_expr, decided == Some(true))?;
        let no = self.result(&conditional.false_expr, decided == Some(false))?;
        let inconsistent = "Inconsistent conditional result types";
        let Some(ty) = common(&yes, &no) else {
            let detail = format!(
                "The true and false result expressions must have consistent types. {}",
                mismatch(&yes.type_of(), &no.type_of())
            );
            return self.fail(node, inconsistent, detail);
        };
        let result = match decided {
            Some(truth) => {
                let taken = if truth { &yes } else { &no };
                taken.convert(&ty).or_else(|error| {
                    let detail = format!("The {truth} result value has the wrong type: {error}.");
                    self.fail(node, inconsistent, detail)
                })?
            }
            None => {
                let not_null = yes.is_never_null() && no.is_never_null();
                let unknown = Unknown { not_null, ..Unknown::of(ty) };
                unknown.because([&condition, &yes, &no]).value()
            }
        };
        // The unselected branch can leak information too, so its sensitivity also counts.
        Ok(result.sensitive_if([condition, yes, no].iter().any(Value::is_sensitive)))
    }

    /// Evaluates a branch. An error in an unselected branch yields an unknown value.
    fn result(&mut self, node: &Expression, taken: bool) -> Outcome {
        if taken {
            return self.value(node);
        }
        let value = self.attempt(|quiet| quiet.value(node));
        Ok(value.unwrap_or_else(|_| Value::unknown(Type::Any)))
    }
}

fn common(yes: &Value, no: &Value) -> Option<Type> {
    match (yes.bare(), no.bare()) {
        (Value::Null(Type::Any), no) => Some(no.type_of()),
        (yes, Value::Null(Type::Any)) => Some(yes.type_of()),
        (yes, no) => {
            let types = [yes.type_of(), no.type_of()];
            if types.contains(&Type::Any) { Some(Type::Any) } else { unify(&types) }
        }
    }
}

/// Describes the difference between two types.
fn mismatch(yes: &Type, no: &Type) -> String {
    match (yes, no) {
        (Type::Object(a), Type::Object(b)) => object_mismatch(a, b),
        (Type::Tuple(a), Type::Tuple(b)) if a.len() != b.len() => format!(
            "The 'true' tuple has length {}, but the 'false' tuple has length {}.",
            a.len(),
            b.len()
        ),
        (Type::Tuple(a), Type::Tuple(b)) => {
            let place = a.iter().zip(b.iter()).position(|(a, b)| a != b).unwrap_or(0);
            format!("Type mismatch for tuple element {place}: {}", mismatch(&a[place], &b[place]))
        }
        (Type::List(a), Type::List(b))
        | (Type::Set(a), Type::Set(b))
        | (Type::Map(a), Type::Map(b))
            if both_structural(a, b) =>
        {
            let kind = match yes {
                Type::List(_) => "list",
                Type::Set(_) => "set",
                _ => "map",
            };
            format!("Mismatched {kind} element types: {}", mismatch(a, b))
        }
        _ => format!(
            "The 'true' value is {}, but the 'false' value is {}.",
            yes.friendly_name(),
            no.friendly_name()
        ),
    }
}

/// Returns true if both types have the same friendly name, so a message must go into detail.
fn both_structural(a: &Type, b: &Type) -> bool {
    matches!((a, b), (Type::Object(_), Type::Object(_)) | (Type::Tuple(_), Type::Tuple(_)))
}

fn object_mismatch(yes: &Attrs, no: &Attrs) -> String {
    let absent = |has: &str, name: &Text, lacks: &str| {
        format!(
            "The '{has}' value includes object attribute {name:?}, which is absent in the \
             '{lacks}' value."
        )
    };
    if let Some(name) = yes.keys().find(|name| !no.contains_key(*name)) {
        return absent("true", name, "false");
    }
    if let Some(name) = no.keys().find(|name| !yes.contains_key(*name)) {
        return absent("false", name, "true");
    }
    let pairs = yes.iter().zip(no.values()).find(|((_, a), b)| a.ty != b.ty);
    pairs.map_or_else(String::new, |((name, a), b)| {
        format!("Type mismatch for object attribute {name:?}: {}", mismatch(&a.ty, &b.ty))
    })
}
