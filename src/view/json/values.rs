//! Values in Terraform's JSON form, with known, unknown and sensitive parts kept separate.

use quorate_engine::value::Value;
use serde_json::Value as Json;

/// Returns the known parts of a value. Unknown attributes are omitted, and unknown or sensitive
/// elements are null.
pub fn value_json(value: &Value) -> Json {
    match value {
        Value::Sensitive(_) | Value::Unknown(_) => Json::Null,
        _ => match (value.entries(), value.elements()) {
            (Some(entries), _) => {
                let known =
                    entries.iter().filter(|(_, part)| !part.is_unknown() || is_hidden(part));
                known.map(|(name, part)| (name.to_string(), value_json(part))).collect()
            }
            (_, Some(items)) => items.iter().map(value_json).collect(),
            _ => value.to_json().unwrap_or(Json::Null),
        },
    }
}

/// Returns true for a sensitive value, including one that is unknown because it is encrypted.
fn is_hidden(value: &Value) -> bool {
    value.is_sensitive()
}

/// Returns `true` for an unknown value, or a structure that marks its unknown parts.
pub fn unknown_json(value: &Value) -> Json {
    parts(value, &|value| value.is_unknown())
}

/// Returns `true` for a sensitive value, or a structure that marks its sensitive parts.
pub fn sensitive_json(value: &Value) -> Json {
    parts(value, &is_hidden)
}

/// Marks the parts that match `predicate`. Attributes that do not match are omitted.
fn parts(value: &Value, predicate: &dyn Fn(&Value) -> bool) -> Json {
    if predicate(value) {
        return Json::Bool(true);
    }
    match (value.entries(), value.elements()) {
        (Some(entries), _) => {
            let marks =
                entries.iter().map(|(name, part)| (name.to_string(), parts(part, predicate)));
            Json::Object(marks.filter(|(_, part)| *part != Json::Bool(false)).collect())
        }
        (_, Some(items)) => items.iter().map(|element| parts(element, predicate)).collect(),
        _ => Json::Bool(false),
    }
}

#[cfg(test)]
mod tests {
    use quorate_engine::value::Type;
    use serde_json::json;

    use super::*;

    fn sample() -> Value {
        Value::object([
            ("a", Value::list(Type::String, ["x".into()])),
            ("s", Value::string("hush").sensitive()),
            ("u", Value::unknown(Type::String)),
            ("t", Value::tuple([Value::unknown(Type::String), 1.into()])),
            ("o", Value::object([("n", Value::NULL)])),
        ])
    }

    #[test]
    fn types_and_values_have_terraforms_shape() {
        assert_eq!(sample().type_of().to_json()[1]["t"], json!(["tuple", ["string", "number"]]));
        let known = json!({ "a": ["x"], "s": null, "t": [null, 1], "o": { "n": null } });
        assert_eq!(value_json(&sample()), known);
        let sensitive = json!({ "a": [false], "s": true, "t": [false, false], "o": {} });
        assert_eq!(sensitive_json(&sample()), sensitive);
        let unknown = json!({ "a": [false], "u": true, "t": [true, false], "o": {} });
        assert_eq!(unknown_json(&sample()), unknown);
    }

    #[test]
    fn no_sensitive_value_is_written() {
        let pair = Value::tuple([Value::string("hush"), 1.into()]).sensitive();
        assert_eq!(value_json(&pair), Json::Null);
        assert_eq!(value_json(&Value::unknown(Type::String).sensitive()), Json::Null);
    }
}
