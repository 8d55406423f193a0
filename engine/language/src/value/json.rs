//! JSON conversion of values and types.

use std::sync::Arc;

use serde_json::{Value as Json, json};

use super::{Text, Type, Value};

impl Value {
    /// Converts the value to JSON, or returns `None` if it is not wholly known. Sensitive parts are
    /// written in plain text, so the caller must protect the result.
    pub fn to_json(&self) -> Option<Json> {
        Some(match self {
            Value::Sensitive(inner) => inner.to_json()?,
            Value::Unknown(_) => return None,
            Value::Null(_) => Json::Null,
            Value::Bool(truth) => Json::Bool(*truth),
            Value::Number(number) => {
                number.as_i64().map_or_else(|| Json::from(number.as_f64()), Json::from)
            }
            Value::String(text) => Json::String(text.to_string()),
            Value::List(_) | Value::Set(_) | Value::Tuple(_) => {
                Json::Array(self.parts().map(Value::to_json).collect::<Option<_>>()?)
            }
            Value::Map(_) | Value::Object(_) => {
                let entry =
                    |(key, value): (&Text, &Value)| Some((key.to_string(), value.to_json()?));
                Json::Object(self.entries()?.iter().map(entry).collect::<Option<_>>()?)
            }
        })
    }
}

/// Infers the type: JSON objects become objects, and arrays become tuples.
impl From<&Json> for Value {
    fn from(json: &Json) -> Self {
        match json {
            Json::Null => Value::NULL,
            Json::Bool(truth) => Value::Bool(*truth),
            Json::Number(number) => number_from_json(number),
            Json::String(text) => Value::string(text),
            Json::Array(items) => Value::tuple(items.iter().map(Value::from)),
            Json::Object(entries) => {
                let entry = |(key, item): (&String, &Json)| (super::normalized(key), item.into());
                Value::object(entries.iter().map(entry))
            }
        }
    }
}

/// Converts a JSON number. One that exceeds 64 bits becomes a string, so that nothing is lost.
fn number_from_json(number: &serde_json::Number) -> Value {
    let text = number.to_string();
    text.parse().map(Value::Number).unwrap_or_else(|_| Value::String(Arc::from(text)))
}

impl Type {
    /// Returns the type in Terraform's JSON type notation, without `optional` modifiers:
    /// `"string"`, `["list", T]`, `["object", {name: T}]`.
    pub fn to_json(&self) -> Json {
        match self {
            Type::Any => json!("dynamic"),
            Type::Bool | Type::Number | Type::String => json!(self.to_string()),
            Type::List(elem) => json!(["list", elem.to_json()]),
            Type::Set(elem) => json!(["set", elem.to_json()]),
            Type::Map(elem) => json!(["map", elem.to_json()]),
            Type::Tuple(types) => {
                json!(["tuple", types.iter().map(Type::to_json).collect::<Json>()])
            }
            Type::Object(attrs) => {
                let attrs = attrs.iter().map(|(name, attr)| (name.to_string(), attr.ty.to_json()));
                json!(["object", attrs.collect::<Json>()])
            }
        }
    }

    /// Parses the JSON type notation. Returns `None` if it is invalid or unsupported.
    pub fn from_json(json: &Json) -> Option<Type> {
        match json.as_str() {
            Some("dynamic") => return Some(Type::Any),
            Some("bool") => return Some(Type::Bool),
            Some("number") => return Some(Type::Number),
            Some("string") => return Some(Type::String),
            _ => {}
        }
        let argument = json.get(1)?;
        match json.get(0)?.as_str()? {
            "list" => Some(Type::list(Type::from_json(argument)?)),
            "set" => Some(Type::set(Type::from_json(argument)?)),
            "map" => Some(Type::map(Type::from_json(argument)?)),
            "tuple" => {
                let types = argument.as_array()?.iter().map(Type::from_json);
                Some(Type::Tuple(Arc::new(types.collect::<Option<_>>()?)))
            }
            "object" => {
                let attrs = argument.as_object()?.iter();
                let attrs =
                    attrs.map(|(name, ty)| Some((Text::from(&**name), Type::from_json(ty)?)));
                Some(Type::object(attrs.collect::<Option<Vec<_>>>()?))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::eval::testing::{eval, ty};

    #[test]
    fn values_round_trip_through_json() {
        for (to, text) in [
            ("number", "1.5"),
            ("number", "1/3"),
            ("set(object({a=number,b=list(string)}))", "[{a=1,b=[\"x\"]}]"),
            ("map(any)", "{x=true}"),
            ("string", "\"é\""),
            ("bool", "null"),
        ] {
            let value = eval(text).convert(&ty(to)).unwrap();
            let json = value.to_json().unwrap();
            assert_eq!(Value::from(&json).convert(&ty(to)), Ok(value), "{text}: {json}");
        }
        assert_eq!(Value::unknown(Type::Any).to_json(), None);
    }

    #[test]
    fn types_round_trip_through_json() {
        let ty = Type::object([("a", Type::list(Type::Any)), ("b", Type::map(Type::Bool))]);
        let ty = Type::Tuple(Arc::new(vec![ty, Type::set(Type::Number), Type::String]));
        assert_eq!(Type::from_json(&ty.to_json()), Some(ty));
        assert_eq!(Type::from_json(&json!(["object", { "a": ["string", true] }])), None);
    }
}
