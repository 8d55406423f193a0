//! Sets: deduplication and iteration order.

use std::cmp::Ordering;
use std::fmt::Write;
use std::sync::Arc;

use super::{Sequence, Type, Value};

impl Value {
    /// A set of elements that all have type `elem`.
    ///
    /// The set is sensitive if any element is, because membership reveals the elements' values.
    pub fn set(elem: Type, items: impl IntoIterator<Item = Value>) -> Value {
        let mut items: Vec<Value> = items.into_iter().collect();
        let sensitive = items.iter().any(Value::has_sensitive);
        if sensitive {
            items = items.iter().map(Value::revealed).collect();
        }
        sort(&mut items);
        items.dedup_by(|a, b| a == b && a.is_wholly_known());
        Value::Set(Arc::new(Sequence { elem, items })).sensitive_if(sensitive)
    }
}

/// Sorts as Terraform does: known values, then null, then unknown. Strings sort by bytes, numbers
/// by value, `false` before `true`, and compound values by their serialized form.
fn sort(items: &mut [Value]) {
    let compound = |element: &Value| element.elements().is_some() || element.entries().is_some();
    if items.iter().any(compound) {
        items.sort_by_cached_key(|element| (rank(element), key(element)));
    } else {
        items.sort_by(order);
    }
}

fn order(a: &Value, b: &Value) -> Ordering {
    match (a, b) {
        (Value::String(a), Value::String(b)) => a.cmp(b),
        (Value::Number(a), Value::Number(b)) => a.cmp(b),
        (Value::Bool(a), Value::Bool(b)) => a.cmp(b),
        _ => rank(a).cmp(&rank(b)),
    }
}

fn rank(value: &Value) -> u8 {
    match value {
        Value::Unknown(_) => 2,
        Value::Null(_) => 1,
        _ => 0,
    }
}

/// Returns the sort key of a compound value.
fn key(value: &Value) -> String {
    let mut out = String::new();
    write_key(value, &mut out);
    out
}

fn write_key(value: &Value, out: &mut String) {
    let mut parts = |open: char, items: &mut dyn Iterator<Item = &Value>, close: char| {
        out.push(open);
        for item in items {
            write_key(item, out);
            out.push(';');
        }
        out.push(close);
    };
    match value {
        Value::Unknown(_) => out.push('?'),
        Value::Null(_) => out.push('~'),
        Value::Bool(truth) => out.push(if *truth { 'T' } else { 'F' }),
        Value::Number(number) => out.push_str(&number.to_string()),
        Value::String(text) => out.push_str(&super::console::quote(text)),
        Value::List(sequence) | Value::Set(sequence) => parts('[', &mut sequence.items.iter(), ']'),
        Value::Tuple(items) => parts('<', &mut items.iter(), '>'),
        Value::Object(attrs) => parts('<', &mut attrs.values(), '>'),
        Value::Map(map) => {
            out.push('{');
            for (name, item) in &map.items {
                let _ = write!(out, "{}:", super::console::quote(name));
                write_key(item, out);
                out.push(';');
            }
            out.push('}');
        }
        Value::Sensitive(inner) => write_key(inner, out),
    }
}

#[cfg(test)]
mod tests {
    use crate::eval::testing::{eval, ty};

    /// Every line was compared with Terraform 1.11.4.
    #[test]
    fn elements_come_in_terraforms_order() {
        for (to, items, expected) in [
            ("set(string)", r#"["b", "a", "b"]"#, r#"["a","b"]"#),
            ("set(number)", "[3, 1, 2, 10]", "[1,2,3,10]"),
            ("set(bool)", "[true, false]", "[false,true]"),
            ("set(string)", r#"[null, "a"]"#, r#"["a",null]"#),
            ("set(tuple([number]))", "[[2], [10], [1]]", "[[10],[1],[2]]"),
            ("set(list(string))", r#"[["b"], ["a", "c"]]"#, r#"[["a","c"],["b"]]"#),
        ] {
            let set = eval(items).convert(&ty(to)).unwrap();
            assert_eq!(set.to_json().unwrap().to_string(), expected, "{items}");
        }
    }

    #[test]
    fn a_set_is_as_sensitive_as_its_elements() {
        let secret = crate::value::Value::from("x").sensitive();
        let set = crate::value::Value::set(crate::value::Type::String, [secret, "y".into()]);
        assert!(set.is_sensitive());
        assert_eq!(set.elements().map(<[_]>::len), Some(2));
    }
}
