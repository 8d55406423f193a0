//! Functions on maps and objects, and those that accept any collection.

use std::collections::BTreeMap;

use super::signature::{Call, Function, FunctionError, Outcome, Param, Shape};
use crate::value::{Text, Type, Unknown, Value, unify};

const MAP: Param = Param::new("map", Shape::Entries).elements();

pub const TABLE: &[Function] = &[
    Function::new("coalesce", &[], Shape::Any, coalesce)
        .variadic(Param::new("vals", Shape::Any).unknown().nullable()),
    Function::new("keys", &[MAP], Shape::Any, |call| {
        let names = entries(call)?.keys().cloned().map(Value::String);
        Ok(match call.args[0] {
            Value::Map(_) => Value::list(Type::String, names),
            _ => Value::tuple(names),
        })
    }),
    Function::new("length", &[Param::new("value", Shape::Any).elements()], Shape::Number, |call| {
        let value = &call.args[0];
        let count = value.as_str().map(|text| text.chars().count());
        let count = count.or(value.elements().map(<[Value]>::len));
        let count = count.or(value.entries().map(BTreeMap::len));
        let wanted = "a string, list, set, tuple, map or object is required";
        count.map(Value::from).ok_or_else(|| FunctionError::at(0, wanted))
    }),
    Function::new("lookup", &[MAP, Param::new("key", Shape::String)], Shape::Any, lookup)
        .variadic(Param::new("default", Shape::Any).raw()),
    Function::new("merge", &[], Shape::Any, merge)
        .variadic(Param::new("maps", Shape::Entries).elements().nullable()),
    Function::new("values", &[MAP], Shape::Any, |call| {
        let values = entries(call)?.values().cloned();
        Ok(match &call.args[0] {
            Value::Map(map) => Value::list(map.elem.clone(), values),
            _ => Value::tuple(values),
        })
    }),
    Function::new(
        "zipmap",
        &[Param::new("keys", Shape::Strings), Param::new("values", Shape::Ordered).elements()],
        Shape::Any,
        zipmap,
    ),
];

fn entries<'a>(call: &Call<'a>) -> Result<&'a BTreeMap<Text, Value>, FunctionError> {
    call.args[0].entries().ok_or_else(|| FunctionError::at(0, "a map or object is required"))
}

/// Returns the first argument that is neither null nor an empty string.
fn coalesce(call: &Call) -> Outcome {
    let types: Vec<Type> = call.args.iter().map(Value::type_of).collect();
    // An untyped value is compatible with any type.
    let ty = match unify(&types) {
        Some(ty) => ty,
        None if types.contains(&Type::Any) => Type::Any,
        None => return Err(FunctionError::new("all arguments must have the same type")),
    };
    let mut filled = call.args.iter().filter(|arg| !arg.is_null() && arg.as_str() != Some(""));
    let first = filled.next().ok_or(FunctionError::new("every argument is null or empty"))?;
    // An untyped unknown may turn out to be a string, which would make the result a string.
    let untyped = |arg: &Value| arg.is_unknown() && arg.type_of() == Type::Any;
    let type_unknown = matches!(ty, Type::Number | Type::Bool) && call.args.iter().any(untyped);
    if type_unknown || first.is_unknown() {
        // The first argument may turn out null or empty, so the later ones matter too.
        let not_null = !first.is_unknown() || filled.any(|arg| !arg.is_unknown());
        let ty = if type_unknown { Type::Any } else { ty };
        return Ok(Unknown { not_null, ..Unknown::of(ty) }.because(call.args).value());
    }
    Ok(first.convert(&ty)?)
}

fn lookup(call: &Call) -> Outcome {
    let entries = entries(call)?;
    let key = call.text(1)?;
    if call.args.len() > 3 {
        return Err(FunctionError::at(3, "at most one default value is allowed"));
    }
    if let Some(found) = entries.get(key) {
        return Ok(found.clone());
    }
    let missing = || FunctionError::at(1, format!("key {key:?} not found, and no default given"));
    let default = call.args.get(2).ok_or_else(missing)?;
    match &call.args[0] {
        Value::Map(map) => default.convert(&map.elem).map_err(|_| {
            FunctionError::at(2, "the default value must have the same type as the map elements")
        }),
        _ => Ok(default.clone()),
    }
}

/// Returns a map if all arguments have the same map type, otherwise an object. Skips nulls.
fn merge(call: &Call) -> Outcome {
    let entries = call.args.iter().filter_map(Value::entries).flatten();
    let merged = entries.map(|(key, value)| (key.clone(), value.clone()));
    let first = call.args.first().map(Value::type_of);
    let alike = call.args.iter().all(|arg| Some(arg.type_of()) == first);
    Ok(match first {
        Some(Type::Map(elem)) if alike => Value::map(elem.as_ref().clone(), merged),
        _ => Value::object(merged),
    })
}

fn zipmap(call: &Call) -> Outcome {
    let keys = call.elements(0)?;
    let values = call.elements(1)?;
    if keys.len() != values.len() {
        return Err(FunctionError::new("the number of keys must match the number of values"));
    }
    let keys: Option<Vec<&str>> = keys.iter().map(Value::as_str).collect();
    let keys = keys.ok_or_else(|| FunctionError::at(0, "a key must not be null"))?;
    let zipped = keys.into_iter().zip(values.iter().cloned());
    Ok(match &call.args[1] {
        Value::List(list) => Value::map(list.elem.clone(), zipped),
        _ => Value::object(zipped),
    })
}
