//! Attribute access and indexing.

use std::collections::BTreeMap;

use super::TraversalStep;
use crate::diag::Diagnostic;
use crate::suggest::did_you_mean;
use crate::value::{Text, Type, Unknown, Value};

type Step = Result<Value, Diagnostic>;

/// Applies one traversal step. The result is sensitive if the value or the index is.
pub(super) fn step(value: &Value, step: &TraversalStep) -> Step {
    let (part, by_secret) = match step {
        TraversalStep::Attr(name, _) => (attr(value.bare(), name)?, false),
        TraversalStep::Index(key, _) => {
            (index(value.bare(), &key.revealed())?, key.has_sensitive())
        }
    };
    Ok(part.sensitive_if(value.is_sensitive() || by_secret))
}

fn attr(value: &Value, name: &str) -> Step {
    match value {
        Value::Null(_) => Err(Diagnostic::error(
            "Attempt to get attribute from null value",
            "This value is null, so it does not have any attributes.",
        )),
        Value::Object(attrs) => {
            attrs.get(name).cloned().ok_or_else(|| no_attribute(name, attrs.keys()))
        }
        Value::Map(map) => map.items.get(name).cloned().ok_or_else(|| {
            let detail = format!("This map does not have an element with the key {name:?}.");
            Diagnostic::error("Missing map element", detail)
                .maybe_help(did_you_mean(name, map.items.keys()))
        }),
        Value::Unknown(unknown) => {
            let ty: &Type = match &unknown.ty {
                Type::Any => &Type::Any,
                Type::Map(elem) => elem,
                Type::Object(attrs) => match attrs.get(name) {
                    Some(attr) => &attr.ty,
                    None => return Err(no_attribute(name, attrs.keys())),
                },
                other => return Err(no_attributes(other, name)),
            };
            Ok(Unknown::of(ty.clone()).because([value]).value())
        }
        other => Err(no_attributes(&other.type_of(), name)),
    }
}

fn no_attribute<'a>(name: &str, known: impl Iterator<Item = &'a Text>) -> Diagnostic {
    let detail = format!("This object does not have an attribute named {name:?}.");
    Diagnostic::error("Unsupported attribute", detail).maybe_help(did_you_mean(name, known))
}

fn no_attributes(ty: &Type, name: &str) -> Diagnostic {
    let object = |elem: &Type| matches!(elem, Type::Object(_));
    let detail = match ty {
        Type::List(elem) if object(elem) => format!(
            "Can't access attributes on a list of objects. Did you mean to access attribute \
             {name:?} for a specific element of the list, or across all elements of the list?"
        ),
        Type::Set(elem) if object(elem) => {
            "Can't access attributes on a set of objects. Did you mean to access an attribute \
             across all elements of the set?"
                .to_owned()
        }
        ty if ty.is_primitive() => {
            format!("Can't access attributes on a primitive-typed value ({}).", ty.friendly_name())
        }
        _ => "This value does not have any attributes.".to_owned(),
    };
    Diagnostic::error("Unsupported attribute", detail)
}

fn index(value: &Value, key: &Value) -> Step {
    if value.is_null() {
        let detail = "This value is null, so it does not have any indices.";
        return Err(Diagnostic::error("Attempt to index null value", detail));
    }
    if key.is_null() {
        let detail = "Can't use a null value as an indexing key.";
        return Err(Diagnostic::error("Invalid index", detail));
    }
    match value {
        _ if value.is_unknown() || key.is_unknown() => unknown_index(value, key),
        Value::List(list) => sequence(&list.items, key),
        Value::Tuple(items) => sequence(items, key),
        Value::Map(map) => keyed(&map.items, key),
        // Attribute names can be numeric, although that is rare.
        Value::Object(attrs) if matches!(key, Value::Number(_)) => {
            keyed(attrs, key).map_err(|_| {
                no_element(
                    ". An object only supports looking up attributes by name, not by numeric index",
                )
            })
        }
        Value::Object(attrs) => keyed(attrs, key),
        other => Err(no_indices(&other.type_of())),
    }
}

/// Returns an unknown of the element type, for an unknown collection or key.
fn unknown_index(value: &Value, key: &Value) -> Step {
    let ty = value.type_of();
    let (wanted, elem) = match &ty {
        Type::Any => (Type::Any, &Type::Any),
        Type::List(elem) => (Type::Number, &**elem),
        Type::Map(elem) => (Type::String, &**elem),
        Type::Tuple(items) => {
            let position = key.as_number().and_then(|number| number.as_i64());
            let found = position.and_then(|position| items.get(usize::try_from(position).ok()?));
            if position.is_some() && found.is_none() {
                return Err(no_element(""));
            }
            (Type::Number, found.unwrap_or(&Type::Any))
        }
        Type::Object(_) => match key.as_str() {
            Some(name) => return attr(value, name),
            None => (Type::String, &Type::Any),
        },
        other => return Err(no_indices(other)),
    };
    converted(key, &wanted)?;
    let cause = if value.is_unknown() { value } else { key };
    Ok(Unknown::of(elem.clone()).because([cause]).value())
}

fn no_indices(ty: &Type) -> Diagnostic {
    let detail = match ty {
        Type::Set(_) => {
            "Elements of a set are identified only by their value and don't have any separate \
             index or key to select with, so it's only possible to perform operations across all \
             elements of the set."
        }
        _ => "This value does not have any indices.",
    };
    Diagnostic::error("Invalid index", detail)
}

fn no_element(why: &str) -> Diagnostic {
    let detail =
        format!("The given key does not identify an element in this collection value{why}.");
    Diagnostic::error("Invalid index", detail)
}

fn converted(key: &Value, ty: &Type) -> Step {
    key.convert(ty).map_err(|error| no_element(&format!(": {error}")))
}

fn sequence(items: &[Value], key: &Value) -> Step {
    let key = converted(key, &Type::Number)?;
    let number = key.as_number();
    let position = number.and_then(|number| usize::try_from(number.as_i64()?).ok());
    if let Some(found) = position.and_then(|position| items.get(position)) {
        return Ok(found.clone());
    }
    Err(match number {
        Some(number) if number.is_negative() => {
            no_element(": a negative number is not a valid index for a sequence")
        }
        Some(number) if !number.is_integer() => no_element(
            ": indexing a sequence requires a whole number, but the given index has a fractional \
             part",
        ),
        _ if items.is_empty() => no_element(": the collection has no elements"),
        _ => no_element("").help(format!("The last valid index is {}.", items.len() - 1)),
    })
}

fn keyed(entries: &BTreeMap<Text, Value>, key: &Value) -> Step {
    let key = converted(key, &Type::String)?;
    let name = key.as_str().unwrap_or_default();
    let missing = || no_element("").maybe_help(did_you_mean(name, entries.keys()));
    entries.get(name).cloned().ok_or_else(missing)
}
