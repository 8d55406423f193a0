//! Parses an object of the API, however deeply its owner has nested it.
//!
//! Whoever can write an object can nest its `managedFields` thousands of levels deep. serde_json
//! stops at 128 levels, so one such pod would make the whole list of pods unreadable.

use std::fmt;

use serde::Deserialize as _;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value as Json};

/// No field that Quorate reads, or writes back, is nested half as deeply.
const MAX_DEPTH: usize = 64;

/// Returns the JSON in `bytes`, with null for each value that is below [`MAX_DEPTH`].
pub(super) fn parse(bytes: &[u8]) -> Option<Json> {
    let mut parser = serde_json::Deserializer::from_slice(bytes);
    let json = LevelsLeft(MAX_DEPTH).deserialize(&mut parser).ok()?;
    parser.end().ok()?;
    Some(json)
}

/// Reads a value, and this many levels of the values in it.
#[derive(Clone, Copy)]
struct LevelsLeft(usize);

impl<'de> DeserializeSeed<'de> for LevelsLeft {
    type Value = Json;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<Json, D::Error> {
        match self.0.checked_sub(1) {
            Some(left) => parser.deserialize_any(LevelsLeft(left)),
            // serde_json skips a value without recursion.
            None => IgnoredAny::deserialize(parser).map(|_| Json::Null),
        }
    }
}

impl<'de> Visitor<'de> for LevelsLeft {
    type Value = Json;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("any JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Json, A::Error> {
        let mut object = Map::new();
        while let Some(key) = entries.next_key()? {
            object.insert(key, entries.next_value_seed(self)?);
        }
        Ok(object.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Json, A::Error> {
        let mut array = Vec::new();
        while let Some(element) = elements.next_element_seed(self)? {
            array.push(element);
        }
        Ok(array.into())
    }

    fn visit_str<E>(self, text: &str) -> Result<Json, E> {
        Ok(text.into())
    }

    fn visit_bool<E>(self, value: bool) -> Result<Json, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, number: i64) -> Result<Json, E> {
        Ok(number.into())
    }

    fn visit_u64<E>(self, number: u64) -> Result<Json, E> {
        Ok(number.into())
    }

    fn visit_f64<E>(self, number: f64) -> Result<Json, E> {
        Ok(number.into())
    }

    fn visit_unit<E>(self) -> Result<Json, E> {
        Ok(Json::Null)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn ordinary_object_is_unchanged_and_a_truncated_one_is_rejected() {
        let object = json!({ "a": [1, -1, 0.5, null, true, "<"], "b": {} });
        let text = object.to_string();
        assert_eq!(parse(text.as_bytes()), Some(object));
        assert_eq!(parse(&text.as_bytes()[..text.len() - 1]), None);
    }

    #[test]
    fn deep_field_does_not_hide_the_rest_of_its_object() {
        let fields = r#"{"f:a":"#.repeat(10_000) + "{}" + &"}".repeat(10_000);
        let text = format!(r#"{{"fieldsV1":{fields},"name":"web"}}"#);
        assert!(serde_json::from_str::<Json>(&text).is_err());
        assert_eq!(parse(text.as_bytes()).unwrap()["name"], "web");
    }
}
