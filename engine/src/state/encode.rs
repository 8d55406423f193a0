//! Converts values to JSON and back, according to their type.
//!
//! The JSON of a value of the type `any` contains its actual type, as in Terraform's state.

use serde_json::{Map, Value as Json, json};

use crate::value::{Text, Type, Value};

/// Encodes a value as JSON, which [`decode`] reads back given the same type. Returns `None` if the
/// value has unknown or sensitive parts.
pub(super) fn encode(value: &Value, ty: &Type) -> Option<Json> {
    if *ty == Type::Any {
        let actual = value.type_of();
        return Some(json!({ "type": actual.to_json(), "value": encode_as(value, &actual)? }));
    }
    encode_as(value, ty)
}

fn encode_as(value: &Value, ty: &Type) -> Option<Json> {
    match value {
        Value::Null(_) => Some(Json::Null),
        Value::Bool(value) => Some(Json::Bool(*value)),
        Value::Number(number) => {
            Some(number.as_i64().map_or_else(|| number.to_string().into(), Json::from))
        }
        Value::String(text) => Some(Json::String(text.to_string())),
        Value::Unknown(_) | Value::Sensitive(_) => None,
        _ => match value.entries() {
            Some(entries) => {
                let entry = |(name, part): (&Text, &Value)| {
                    Some((name.to_string(), encode(part, &part_type(ty, name))?))
                };
                entries.iter().map(entry).collect::<Option<Map<_, _>>>().map(Json::Object)
            }
            None => {
                let items = value.elements()?.iter().enumerate();
                let items = items
                    .map(|(index, element)| encode(element, &part_type(ty, &index.to_string())));
                items.collect::<Option<Vec<_>>>().map(Json::Array)
            }
        },
    }
}

/// Returns the type of an element or attribute by its name or index.
pub(super) fn part_type(ty: &Type, name: &str) -> Type {
    let part = match ty {
        Type::List(elem) | Type::Set(elem) | Type::Map(elem) => Some(&**elem),
        Type::Tuple(types) => name.parse().ok().and_then(|index: usize| types.get(index)),
        Type::Object(attrs) => attrs.get(name).map(|attr| &attr.ty),
        _ => None,
    };
    part.cloned().unwrap_or(Type::Any)
}

/// Decodes JSON that [`encode`] produced for `ty`. Returns `None` if it does not match the type.
pub(super) fn decode(json: &Json, ty: &Type) -> Option<Value> {
    if json.is_null() {
        return Some(Value::Null(ty.clone()));
    }
    match ty {
        Type::Any => {
            let actual = Type::from_json(json.get("type")?)?;
            let value = json.get("value")?;
            // Only null has the type `any` as its actual type.
            if actual == Type::Any { Some(Value::NULL) } else { decode(value, &actual) }
        }
        Type::Bool => json.as_bool().map(Value::Bool),
        Type::Number => decode_number(json),
        Type::String => json.as_str().map(Value::from),
        Type::List(elem) => Some(Value::list((**elem).clone(), decode_all(json, elem)?)),
        Type::Set(elem) => Some(Value::set((**elem).clone(), decode_all(json, elem)?)),
        Type::Map(elem) => {
            let entries = json.as_object()?.iter();
            let entries = entries.map(|(key, value)| Some((&**key, decode(value, elem)?)));
            Some(Value::map((**elem).clone(), entries.collect::<Option<Vec<_>>>()?))
        }
        Type::Tuple(types) => {
            let items = json.as_array()?.iter().zip(types.iter());
            let items = items.map(|(element, ty)| decode(element, ty));
            Some(Value::tuple(items.collect::<Option<Vec<_>>>()?))
        }
        Type::Object(attrs) => {
            let object = json.as_object()?;
            let attrs = attrs.iter().map(|(name, attr)| {
                let value = object.get(&**name).unwrap_or(&Json::Null);
                Some((name.clone(), decode(value, &attr.ty)?))
            });
            Some(Value::object(attrs.collect::<Option<Vec<_>>>()?))
        }
    }
}

fn decode_all(json: &Json, elem: &Type) -> Option<Vec<Value>> {
    json.as_array()?.iter().map(|element| decode(element, elem)).collect()
}

fn decode_number(json: &Json) -> Option<Value> {
    match json {
        Json::String(text) => text.parse().ok().map(Value::Number),
        json => json.as_i64().map(Value::from),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dynamic_values_keep_their_type() {
        let list = Value::list(Type::String, [Value::from("a")]);
        let value = Value::object([("l", list), ("n", Value::NULL), ("i", Value::from(3))]);
        let json = encode(&value, &Type::Any).unwrap();
        assert_eq!(decode(&json, &Type::Any), Some(value));
    }

    #[test]
    fn typed_values_are_plain_json() {
        let ty = Type::object([("a", Type::String), ("m", Type::map(Type::Number))]);
        let map = Value::map(Type::Number, [("k", Value::from(1))]);
        let value = Value::object([("a", Value::from("x")), ("m", map)]);
        let json = encode(&value, &ty).unwrap();
        assert_eq!(json.to_string(), r#"{"a":"x","m":{"k":1}}"#);
        assert_eq!(decode(&json, &ty), Some(value));
    }

    #[test]
    fn unknown_and_sensitive_values_cannot_be_encoded() {
        assert_eq!(encode(&Value::unknown(Type::String), &Type::String), None);
        assert_eq!(encode(&Value::from("x").sensitive(), &Type::String), None);
    }

    #[test]
    fn json_of_wrong_type_is_rejected() {
        assert_eq!(decode(&json!(1), &Type::String), None);
        assert_eq!(decode(&json!({"type": "nope", "value": 1}), &Type::Any), None);
    }
}
