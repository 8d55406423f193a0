//! The `==` operator.

use super::{Type, Unknown, Value};

impl Value {
    /// Evaluates `==`. The result is unknown if it depends on unknown values, and sensitive if
    /// either operand is.
    ///
    /// Values of different types are different, but nulls of all types are equal.
    pub fn equals(&self, other: &Value) -> Value {
        let a = self.revealed();
        let b = other.revealed();
        let answer = match compare(&a, &b) {
            Some(equal) => Value::Bool(equal),
            None => Unknown::of(Type::Bool).never_null().because([&a, &b]).value(),
        };
        answer.sensitive_if(self.has_sensitive() || other.has_sensitive())
    }
}

/// Compares two unmarked values. Returns `None` if the result depends on unknown values.
fn compare(a: &Value, b: &Value) -> Option<bool> {
    match (a, b) {
        (Value::Unknown(_), _) | (_, Value::Unknown(_)) => compare_unknown(a, b),
        (Value::Null(_), Value::Null(_)) => Some(true),
        (Value::Null(_), _) | (_, Value::Null(_)) => Some(false),
        (Value::Bool(a), Value::Bool(b)) => Some(a == b),
        (Value::Number(a), Value::Number(b)) => Some(a == b),
        (Value::String(a), Value::String(b)) => Some(a == b),
        _ if a.type_of() != b.type_of() => different_types(a, b),
        (Value::Map(_) | Value::Object(_), _) => {
            let a = a.entries()?;
            let b = b.entries()?;
            if a.keys().eq(b.keys()) { all(a.values().zip(b.values())) } else { Some(false) }
        }
        (Value::Set(a_set), Value::Set(b_set)) if !(a.is_wholly_known() && b.is_wholly_known()) => {
            compare_sets(&a_set.items, &b_set.items)
        }
        _ => {
            let a = a.elements()?;
            let b = b.elements()?;
            if a.len() != b.len() { Some(false) } else { all(a.iter().zip(b)) }
        }
    }
}

fn compare_unknown(a: &Value, b: &Value) -> Option<bool> {
    let a_certain = a.is_never_null();
    let b_certain = b.is_never_null();
    if (a.is_null() && b_certain) || (b.is_null() && a_certain) {
        return Some(false);
    }
    // Nulls of all types are equal.
    let both_null = !a_certain && !b_certain;
    let open = both_null || a.type_of().may_be(&b.type_of());
    if open { None } else { Some(false) }
}

/// Compares sets that are not wholly known. They differ if one has an element that cannot equal any
/// element of the other. Otherwise the result is unknown.
fn compare_sets(a: &[Value], b: &[Value]) -> Option<bool> {
    let has_unmatched = |set: &[Value], others: &[Value]| {
        set.iter().any(|element| others.iter().all(|other| compare(element, other) == Some(false)))
    };
    if has_unmatched(a, b) || has_unmatched(b, a) { Some(false) } else { None }
}

/// Compares values of different types. The result is unknown if the types may still turn out equal.
fn different_types(a: &Value, b: &Value) -> Option<bool> {
    let open = |value: &Value| !value.is_wholly_known() && value.type_of().has_any();
    let undecided = (open(a) || open(b)) && a.type_of().may_be(&b.type_of());
    if undecided { None } else { Some(false) }
}

impl Type {
    /// Returns true if two types are equal, or may be once their unknown parts are known.
    fn may_be(&self, other: &Type) -> bool {
        match (self, other) {
            (Type::Any, _) | (_, Type::Any) => true,
            (Type::List(a), Type::List(b))
            | (Type::Set(a), Type::Set(b))
            | (Type::Map(a), Type::Map(b)) => a.may_be(b),
            (Type::Tuple(a), Type::Tuple(b)) => {
                a.len() == b.len() && a.iter().zip(b.iter()).all(|(a, b)| a.may_be(b))
            }
            (Type::Object(a), Type::Object(b)) => {
                a.keys().eq(b.keys()) && a.values().zip(b.values()).all(|(a, b)| a.ty.may_be(&b.ty))
            }
            (a, b) => a == b,
        }
    }
}

/// Compares pairs of values. One differing pair decides the result, even if others are unknown.
fn all<'a>(pairs: impl Iterator<Item = (&'a Value, &'a Value)>) -> Option<bool> {
    let mut answer = Some(true);
    for (a, b) in pairs {
        match compare(a, b) {
            Some(true) => {}
            Some(false) => return Some(false),
            None => answer = None,
        }
    }
    answer
}
