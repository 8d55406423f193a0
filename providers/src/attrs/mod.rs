//! Helpers to read and update the attributes of objects.

pub mod host;
pub mod typed;

use std::collections::BTreeMap;
use std::error::Error;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Refusal;
use quorate_engine::provider::schema::Schema;
use quorate_engine::value::{Type, Value};
use quorate_engine::world::Host;
use quorate_transport::error::chain;

use self::host::ManagedHost;

/// Returns a string attribute, or `None` if it is null, unknown or not a string.
pub fn text<'a>(object: &'a Value, name: &str) -> Option<&'a str> {
    object.attr(name)?.as_str()
}

/// Returns the strings of a list attribute; empty if it is null or unknown.
pub fn texts(object: &Value, name: &str) -> Vec<String> {
    let elements = object.attr(name).and_then(Value::elements).unwrap_or_default();
    elements.iter().filter_map(Value::as_str).map(str::to_owned).collect()
}

/// Returns the strings of a map attribute; empty if it is null or unknown.
pub fn text_map(object: &Value, name: &str) -> BTreeMap<String, String> {
    let entries = object.attr(name).and_then(Value::entries);
    let entries = entries.into_iter().flatten();
    entries.filter_map(|(key, value)| Some((key.to_string(), value.as_str()?.to_owned()))).collect()
}

/// True if an attribute is missing or null. An unknown attribute is not empty.
pub fn is_empty(object: &Value, name: &str) -> bool {
    object.attr(name).is_none_or(Value::is_null)
}

/// True if any of these attributes, or a part of it, is not known yet.
pub fn any_unknown(object: &Value, names: &[&str]) -> bool {
    names.iter().any(|name| object.attr(name).is_some_and(|value| !value.is_wholly_known()))
}

/// True if two objects are equal in these attributes. Null equals missing.
pub fn same(a: &Value, b: &Value, names: &[&str]) -> bool {
    names.iter().all(|name| match (a.attr(name), b.attr(name)) {
        (Some(a), Some(b)) => a == b || (a.is_null() && b.is_null()),
        (a, b) => a.is_none_or(Value::is_null) && b.is_none_or(Value::is_null),
    })
}

/// Returns a copy of the object with `changes` applied.
pub fn with(object: &Value, changes: impl IntoIterator<Item = (&'static str, Value)>) -> Value {
    let mut attrs = object.entries().cloned().unwrap_or_default();
    attrs.extend(changes.into_iter().map(|(name, value)| (name.into(), value)));
    Value::Object(attrs.into())
}

/// Returns a copy of the object with these attributes unknown, typed as in the schema.
pub(crate) fn with_unknown(object: &Value, schema: &Schema, names: &[&'static str]) -> Value {
    let to_unknown =
        |name: &&'static str| Some((*name, Value::unknown(schema.attr(name)?.ty.clone())));
    with(object, names.iter().filter_map(to_unknown))
}

/// Returns a copy of the object in which each of these attributes is null unless wholly known.
pub(crate) fn known_part(object: &Value, names: &[&'static str]) -> Value {
    let unknown = names.iter().filter(|name| any_unknown(object, &[name]));
    with(object, unknown.map(|name| (*name, Value::NULL)))
}

/// Converts to a string value, or to null.
pub(crate) fn optional(text: Option<impl AsRef<str>>) -> Value {
    text.map_or(Value::Null(Type::String), Value::string)
}

/// Returns the `host` attribute of an object.
///
/// # Errors
/// Fails if part of the connection is unknown at plan time.
pub fn host(object: &Value) -> Result<Host, Refusal> {
    typed::read(object, "host", []).map(ManagedHost::into_host)
}

/// Returns a diagnostic for an invalid attribute value.
pub(crate) fn invalid(attr: &'static str, detail: String) -> Refusal {
    Refusal::of(attr, Diagnostic::error("Invalid value", detail))
}

/// Like `invalid`, with an error chain as the detail.
pub fn unusable(attr: &'static str, error: &dyn Error) -> Refusal {
    invalid(attr, format!("{}.", chain(error)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn null_and_missing_are_the_same() {
        let a = Value::object([("x", Value::NULL), ("y", "1".into())]);
        let b = Value::object([("y", "1".into())]);
        assert!(same(&a, &b, &["x", "y"]));
        assert!(!same(&a, &with(&b, [("y", "2".into())]), &["x", "y"]));
        assert!(is_empty(&a, "x") && is_empty(&b, "x") && !is_empty(&a, "y"));
    }

    #[test]
    fn nested_unknown_values_are_detected() {
        let object =
            Value::object([("ca", Value::object([("pem", Value::unknown(Type::String))]))]);
        assert!(any_unknown(&object, &["ca"]));
        assert!(!any_unknown(&object, &["host"]));
    }
}
