//! Finds the subexpressions responsible for a change in an expression's value.

use hcl::edit::expr::{Expression, Object, ObjectKey};

use crate::syntax::Expr;
use crate::value::Value;

/// Returns the smallest subexpressions that account for the difference between two values. For `{ a
/// = x, b = y }` with `a` unchanged, that is `y`. Falls back to the whole expression if the change
/// cannot be attributed, for example when an element was removed.
pub fn changed_subexpressions(expr: &Expr, before: &Value, after: &Value) -> Vec<Expr> {
    let mut found = Vec::new();
    collect(&expr.node, before, after, &mut found);
    if found.is_empty() {
        return vec![expr.clone()];
    }
    found.into_iter().map(|node| Expr::new(expr.source, node.clone())).collect()
}

fn collect<'e>(
    node: &'e Expression,
    before: &Value,
    after: &Value,
    found: &mut Vec<&'e Expression>,
) {
    let parts = match node {
        Expression::Parenthesis(inner) => return collect(inner.inner(), before, after, found),
        Expression::Object(object) => attributes(object, before, after),
        Expression::Array(array) => elements(array.iter().collect(), before, after),
        _ => None,
    };
    let Some(parts) = parts else { return found.push(node) };
    for (part, before, after) in parts {
        if before != after {
            collect(part, before, after, found);
        }
    }
}

type Part<'e, 'v> = (&'e Expression, &'v Value, &'v Value);

/// Pairs each attribute expression with its two values, if both have exactly those attributes.
fn attributes<'e, 'v>(
    object: &'e Object,
    before: &'v Value,
    after: &'v Value,
) -> Option<Vec<Part<'e, 'v>>> {
    if before.entries()?.len() != object.len() || after.entries()?.len() != object.len() {
        return None;
    }
    let part = |(key, value): (&ObjectKey, &'e hcl::edit::expr::ObjectValue)| {
        let name = match key {
            ObjectKey::Ident(name) => name.as_str().to_owned(),
            ObjectKey::Expression(Expression::String(text)) => text.value().clone(),
            ObjectKey::Expression(_) => return None,
        };
        Some((value.expr(), before.attr(&name)?, after.attr(&name)?))
    };
    object.iter().map(part).collect()
}

/// Pairs each element expression with its two values, if the lengths match. Sets are excluded
/// because they reorder their elements.
fn elements<'e, 'v>(
    items: Vec<&'e Expression>,
    before: &'v Value,
    after: &'v Value,
) -> Option<Vec<Part<'e, 'v>>> {
    let ordered_elements = |value: &'v Value| match value.bare() {
        Value::Set(_) => None,
        _ => value.elements().filter(|elements| elements.len() == items.len()),
    };
    let before = ordered_elements(before)?;
    let after = ordered_elements(after)?;
    let parts = items.iter().zip(before).zip(after);
    Some(parts.map(|((node, before), after)| (*node, before, after)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::SourceId;
    use crate::syntax::parse_expression;

    fn parts(text: &str, before: &Value, after: &Value) -> Vec<String> {
        let expr = parse_expression(text, SourceId(0)).unwrap();
        let shown = |part: Expr| {
            let span = part.span();
            text[span.start as usize..span.end as usize].to_owned()
        };
        changed_subexpressions(&expr, before, after).into_iter().map(shown).collect()
    }

    #[test]
    fn returns_only_changed_subexpressions() {
        let value = |a: &str, b: &str| {
            let inner = Value::tuple([a.into(), b.into()]);
            Value::object([("x", inner), ("y", "same".into())])
        };
        let text = r#"{ x = [var.a, (var.b)], "y" = var.y }"#;
        assert_eq!(parts(text, &value("1", "2"), &value("1", "3")), ["var.b"]);
        assert_eq!(parts(text, &value("1", "2"), &value("2", "3")), ["var.a", "var.b"]);
    }

    #[test]
    fn falls_back_to_the_whole_expression() {
        let one = Value::object([("x", "1".into())]);
        let two = Value::object([("x", "1".into()), ("y", "2".into())]);
        let text = "{ x = var.x, (var.k) = var.y }";
        assert_eq!(parts(text, &one, &two), [text]);
        assert_eq!(parts(text, &two, &two), [text]);
        assert_eq!(parts("merge(var.a, {})", &one, &two), ["merge(var.a, {})"]);
    }
}
