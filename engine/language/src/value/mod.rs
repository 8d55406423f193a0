//! Configuration values, which may be unknown or sensitive.

mod console;
mod convert;
mod equal;
mod json;
mod number;
mod set;
mod size;
mod stored;
mod types;
mod unify;
mod unknown;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use console::quote;
pub use convert::ConvertError;
pub use number::{Number, NumberError};
pub use size::Allocation;
pub(crate) use stored::stored_as_text;
pub use stored::{with_plaintext_secrets, with_secrets};
pub(crate) use types::is_name;
pub use types::{Attrs, ObjectAttr, Type};
pub(crate) use unify::unify;
pub use unknown::{Unknown, UnknownCause};

/// A string in Unicode Normalization Form C (NFC). Cheap to clone.
pub type Text = Arc<str>;

/// A configuration value.
///
/// Cloning is cheap, because strings and collections are reference-counted.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Value {
    /// A typed null. The `null` literal has [`Type::Any`].
    Null(Type),
    /// `true` or `false`.
    Bool(bool),
    /// A number.
    Number(Number),
    /// A string.
    String(Text),
    /// Elements of one type in order.
    List(Arc<Sequence>),
    /// Distinct elements of one type, sorted as Terraform iterates them.
    Set(Arc<Sequence>),
    /// A sequence whose elements may have different types.
    Tuple(Arc<Vec<Value>>),
    /// Elements of one type by key.
    Map(Arc<Mapping>),
    /// Named attributes that may have different types.
    Object(Arc<BTreeMap<Text, Value>>),
    /// A value that is known only after apply.
    Unknown(Arc<Unknown>),
    /// A value that must not be shown. Never directly wraps another `Sensitive`.
    Sensitive(#[serde(with = "stored")] Arc<Value>),
}

/// Elements of a list or set with their common type.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Sequence {
    /// The common type, known even when there is no element.
    pub elem: Type,
    /// The elements.
    pub items: Vec<Value>,
}

/// Elements of a map with their common type.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Mapping {
    /// The common type, known even when there is no element.
    pub elem: Type,
    /// The elements by key.
    pub items: BTreeMap<Text, Value>,
}

impl Value {
    /// The `null` literal.
    pub const NULL: Value = Value::Null(Type::Any);

    /// Creates a string, normalized to NFC.
    pub fn string(text: impl AsRef<str>) -> Value {
        Value::String(normalized(text.as_ref()))
    }

    /// Creates an object.
    pub fn object<K: Into<Text>>(attrs: impl IntoIterator<Item = (K, Value)>) -> Value {
        let attrs = attrs.into_iter().map(|(key, value)| (key.into(), value)).collect();
        Value::Object(Arc::new(by_key(attrs)))
    }

    /// Creates a tuple.
    pub fn tuple(items: impl IntoIterator<Item = Value>) -> Value {
        Value::Tuple(Arc::new(items.into_iter().collect()))
    }

    /// A list of elements that all have type `elem`.
    pub fn list(elem: Type, items: impl IntoIterator<Item = Value>) -> Value {
        Value::List(Arc::new(Sequence { elem, items: items.into_iter().collect() }))
    }

    /// A map of elements that all have type `elem`.
    pub fn map<K: Into<Text>>(elem: Type, items: impl IntoIterator<Item = (K, Value)>) -> Value {
        let items = items.into_iter().map(|(key, value)| (key.into(), value)).collect();
        Value::Map(Arc::new(Mapping { elem, items: by_key(items) }))
    }

    /// Marks the value as sensitive.
    pub fn sensitive(self) -> Value {
        match self {
            Value::Sensitive(_) => self,
            value => Value::Sensitive(Arc::new(value)),
        }
    }

    /// Marks the value as sensitive if `secret` is true.
    pub fn sensitive_if(self, secret: bool) -> Value {
        if secret { self.sensitive() } else { self }
    }

    /// Returns true if the value itself (not a part of it) is sensitive.
    pub fn is_sensitive(&self) -> bool {
        matches!(self, Value::Sensitive(_))
    }

    /// Returns true if the value or any part of it is sensitive.
    pub fn has_sensitive(&self) -> bool {
        self.is_sensitive() || self.parts().any(Value::has_sensitive)
    }

    /// Returns the value without its top-level sensitive mark. Nested marks remain.
    pub fn bare(&self) -> &Value {
        match self {
            Value::Sensitive(inner) => inner,
            value => value,
        }
    }

    /// Returns the value with all sensitive marks removed, at any depth.
    pub fn revealed(&self) -> Value {
        match self.bare() {
            bare if bare.has_sensitive() => bare.with_parts(|_, part| part.revealed()),
            bare => bare.clone(),
        }
    }

    /// Returns true if this is null, sensitive or not.
    pub fn is_null(&self) -> bool {
        matches!(self.bare(), Value::Null(_))
    }

    /// Returns true if the value itself (not its parts) is unknown.
    pub fn is_unknown(&self) -> bool {
        matches!(self.bare(), Value::Unknown(_))
    }

    /// Returns true if neither the value nor any part of it is unknown.
    pub fn is_wholly_known(&self) -> bool {
        !self.is_unknown() && self.parts().all(Value::is_wholly_known)
    }

    /// Returns the elements, attributes or map values, even if the value is sensitive.
    pub fn parts(&self) -> impl Iterator<Item = &Value> {
        let elements = self.elements().unwrap_or_default().iter();
        elements.chain(self.entries().into_iter().flat_map(BTreeMap::values))
    }

    /// Returns the string if this is a known string, even a sensitive one.
    pub fn as_str(&self) -> Option<&str> {
        match self.bare() {
            Value::String(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the bool if this is a known bool, even a sensitive one.
    pub fn as_bool(&self) -> Option<bool> {
        match self.bare() {
            Value::Bool(value) => Some(*value),
            _ => None,
        }
    }

    /// Returns the number if this is a known number, even a sensitive one.
    pub fn as_number(&self) -> Option<&Number> {
        match self.bare() {
            Value::Number(number) => Some(number),
            _ => None,
        }
    }

    /// Returns an object attribute or map element by name, even if the value is sensitive.
    pub fn attr(&self, name: &str) -> Option<&Value> {
        self.entries()?.get(name)
    }

    /// Returns the elements of a known list, set or tuple, even a sensitive one.
    pub fn elements(&self) -> Option<&[Value]> {
        match self.bare() {
            Value::List(sequence) | Value::Set(sequence) => Some(&sequence.items),
            Value::Tuple(items) => Some(items),
            _ => None,
        }
    }

    /// Returns the entries of a known map or object, even a sensitive one.
    pub fn entries(&self) -> Option<&BTreeMap<Text, Value>> {
        match self.bare() {
            Value::Map(map) => Some(&map.items),
            Value::Object(attrs) => Some(attrs),
            _ => None,
        }
    }

    /// Returns the nested value at a path of names and indices, even if it is sensitive.
    pub fn part(&self, path: &[Text]) -> Option<&Value> {
        path.iter().try_fold(self, |value, name| match value.elements() {
            Some(items) => items.get(name.parse::<usize>().ok()?),
            None => value.attr(name),
        })
    }

    /// Maps each element or attribute with `new`, which receives its name or index and its value.
    /// Primitive and sensitive values are returned unchanged.
    pub fn with_parts(&self, mut new: impl FnMut(&str, &Value) -> Value) -> Value {
        let Ok(value) = self.try_with_parts(|name, part| Ok::<_, Infallible>(new(name, part)));
        value
    }

    /// A fallible version of [`Value::with_parts`].
    ///
    /// # Errors
    /// Returns the first error from `new`.
    pub fn try_with_parts<E>(
        &self,
        mut new: impl FnMut(&str, &Value) -> Result<Value, E>,
    ) -> Result<Value, E> {
        match self {
            Value::List(_) | Value::Set(_) | Value::Tuple(_) => {
                let items = self.elements().into_iter().flatten().enumerate();
                let items = items.map(|(index, item)| new(&index.to_string(), item));
                let items = items.collect::<Result<Vec<_>, E>>()?;
                Ok(match self {
                    Value::List(list) => Value::list(list.elem.clone(), items),
                    Value::Set(set) => Value::set(set.elem.clone(), items),
                    _ => Value::tuple(items),
                })
            }
            Value::Map(_) | Value::Object(_) => {
                let entries = self.entries().into_iter().flatten();
                let entries = entries.map(|(name, part)| Ok((name.clone(), new(name, part)?)));
                let entries = entries.collect::<Result<Vec<_>, E>>()?;
                Ok(match self {
                    Value::Map(map) => Value::map(map.elem.clone(), entries),
                    _ => Value::object(entries),
                })
            }
            other => Ok(other.clone()),
        }
    }
}

/// Collects entries into a map. This is not generic, because the standard library compiles its own
/// copy of a sort for each type of iterator that is collected into a `BTreeMap`.
fn by_key(entries: Vec<(Text, Value)>) -> BTreeMap<Text, Value> {
    entries.into_iter().collect()
}

/// Normalizes a string to NFC, with a fast path for strings that already are.
pub fn normalized(text: &str) -> Text {
    use unicode_normalization::{IsNormalized, UnicodeNormalization, is_nfc_quick};
    if text.is_ascii() || is_nfc_quick(text.chars()) == IsNormalized::Yes {
        return Arc::from(text);
    }
    Arc::from(text.nfc().collect::<String>())
}

impl From<bool> for Value {
    fn from(value: bool) -> Self {
        Value::Bool(value)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Value::string(text)
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Value::string(text)
    }
}

impl From<i64> for Value {
    fn from(number: i64) -> Self {
        Value::Number(Number::from(number))
    }
}

impl From<i32> for Value {
    fn from(number: i32) -> Self {
        Value::Number(Number::from(i64::from(number)))
    }
}

/// Converts a count or an index.
impl From<usize> for Value {
    fn from(number: usize) -> Self {
        Value::Number(Number::from(i64::try_from(number).unwrap_or(i64::MAX)))
    }
}

/// Shows the structure for tests and bug reports. Sensitive values are redacted.
impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Null(_) => f.write_str("null"),
            Value::Bool(value) => write!(f, "{value}"),
            Value::Number(number) => write!(f, "{number}"),
            Value::String(text) => write!(f, "{text:?}"),
            Value::List(_) | Value::Tuple(_) => f.debug_list().entries(self.parts()).finish(),
            Value::Set(_) => f.debug_set().entries(self.parts()).finish(),
            Value::Map(_) | Value::Object(_) => {
                f.debug_map().entries(self.entries().into_iter().flatten()).finish()
            }
            Value::Unknown(_) => f.write_str("(unknown)"),
            Value::Sensitive(_) => f.write_str("(sensitive)"),
        }
    }
}
