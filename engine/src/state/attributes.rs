//! The attributes of a record, which are decoded only once.

use std::fmt;
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value as Json;

use super::encode::decode;
use crate::value::{Type, Value};

/// Attributes as JSON. Cheap to clone, because records are cloned for the journal and the state.
#[derive(Clone)]
pub(super) struct Attributes(Arc<Shared>);

struct Shared {
    json: Json,
    /// The first decoded value, and its type. Each stage of a plan decodes every object and keeps
    /// the result. With one copy, they also compare values by their addresses.
    decoded: OnceLock<(Type, Option<Value>)>,
}

impl Attributes {
    pub fn json(&self) -> &Json {
        &self.0.json
    }

    /// Returns the attributes as a value, or `None` if they do not match the type.
    pub fn decode(&self, ty: &Type) -> Option<Value> {
        let Shared { json, decoded } = &*self.0;
        let (decoded_type, value) = decoded.get_or_init(|| (ty.clone(), decode(json, ty)));
        if decoded_type == ty { value.clone() } else { decode(json, ty) }
    }
}

impl From<Json> for Attributes {
    fn from(json: Json) -> Attributes {
        Attributes(Arc::new(Shared { json, decoded: OnceLock::new() }))
    }
}

impl PartialEq for Attributes {
    fn eq(&self, other: &Attributes) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.json() == other.json()
    }
}

impl fmt::Debug for Attributes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.json(), f)
    }
}

impl Serialize for Attributes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.json().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Attributes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Attributes, D::Error> {
        Json::deserialize(deserializer).map(Attributes::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_type_gets_its_own_value() {
        let attributes = Attributes::from(Json::from("1"));
        assert_eq!(attributes.decode(&Type::String), Some(Value::from("1")));
        assert_eq!(attributes.decode(&Type::Number), Some(Value::from(1)));
        assert_eq!(attributes.decode(&Type::Bool), None);
    }
}
