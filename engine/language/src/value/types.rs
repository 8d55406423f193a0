//! Defines type constraints.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Text, Value};

/// The type of a value, or a constraint on it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Type {
    /// Any type at all.
    Any,
    /// `bool`
    Bool,
    /// `number`
    Number,
    /// `string`
    String,
    /// `list(T)`
    List(Arc<Type>),
    /// `set(T)`
    Set(Arc<Type>),
    /// `map(T)`
    Map(Arc<Type>),
    /// `tuple([T, ...])`
    Tuple(Arc<Vec<Type>>),
    /// `object({ name = T, ... })`
    Object(Arc<Attrs>),
}

/// The attributes of an object type by name.
pub type Attrs = BTreeMap<Text, ObjectAttr>;

/// An attribute of an object type.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ObjectAttr {
    /// The attribute's type.
    pub ty: Type,
    /// True if the attribute may be omitted.
    pub optional: bool,
    /// The value to use if the attribute is omitted or null.
    pub default: Option<Value>,
}

impl Type {
    /// Returns the type `list(elem)`.
    pub fn list(elem: Type) -> Type {
        Type::List(Arc::new(elem))
    }

    /// Returns the type `set(elem)`.
    pub fn set(elem: Type) -> Type {
        Type::Set(Arc::new(elem))
    }

    /// Returns the type `map(elem)`.
    pub fn map(elem: Type) -> Type {
        Type::Map(Arc::new(elem))
    }

    /// `object({...})` of required attributes.
    pub fn object<K: Into<Text>>(attrs: impl IntoIterator<Item = (K, Type)>) -> Type {
        let required = |ty| ObjectAttr { ty, optional: false, default: None };
        Type::Object(Arc::new(
            attrs.into_iter().map(|(name, ty)| (name.into(), required(ty))).collect(),
        ))
    }

    /// Returns true if the type contains `any` at any depth.
    pub(crate) fn has_any(&self) -> bool {
        match self {
            Type::Any => true,
            Type::Bool | Type::Number | Type::String => false,
            Type::List(elem) | Type::Set(elem) | Type::Map(elem) => elem.has_any(),
            Type::Tuple(items) => items.iter().any(Type::has_any),
            Type::Object(attrs) => attrs.values().any(|attr| attr.ty.has_any()),
        }
    }

    /// Returns the element or attribute types.
    pub(super) fn parts(&self) -> Vec<Type> {
        match self {
            Type::Any | Type::Bool | Type::Number | Type::String => Vec::new(),
            Type::List(elem) | Type::Set(elem) | Type::Map(elem) => vec![elem.as_ref().clone()],
            Type::Tuple(items) => items.to_vec(),
            Type::Object(attrs) => attrs.values().map(|attr| attr.ty.clone()).collect(),
        }
    }

    /// Returns the type without `optional` modifiers, as values of this constraint have it.
    pub fn plain(&self) -> Type {
        match self {
            Type::Any | Type::Bool | Type::Number | Type::String => self.clone(),
            Type::List(elem) => Type::list(elem.plain()),
            Type::Set(elem) => Type::set(elem.plain()),
            Type::Map(elem) => Type::map(elem.plain()),
            Type::Tuple(items) => Type::Tuple(Arc::new(items.iter().map(Type::plain).collect())),
            Type::Object(attrs) => {
                Type::object(attrs.iter().map(|(name, attr)| (name.clone(), attr.ty.plain())))
            }
        }
    }

    /// Returns true if this is `bool`, `number` or `string`.
    pub(crate) fn is_primitive(&self) -> bool {
        matches!(self, Type::Bool | Type::Number | Type::String)
    }

    /// Describes the type of a value in prose: `list of string`, `object`.
    pub fn friendly_name(&self) -> String {
        self.in_prose("dynamic")
    }

    /// Describes a required type in prose: `list of any single type`, where the type of a value is
    /// called `list of dynamic`.
    pub(crate) fn constraint_name(&self) -> String {
        if *self == Type::Any { "any type".to_owned() } else { self.in_prose("any single type") }
    }

    fn in_prose(&self, any: &str) -> String {
        match self {
            Type::Any => any.to_owned(),
            Type::Bool | Type::Number | Type::String => self.to_string(),
            Type::List(elem) => format!("list of {}", elem.in_prose(any)),
            Type::Set(elem) => format!("set of {}", elem.in_prose(any)),
            Type::Map(elem) => format!("map of {}", elem.in_prose(any)),
            Type::Tuple(_) => "tuple".to_owned(),
            Type::Object(_) => "object".to_owned(),
        }
    }
}

/// Writes the type as in a configuration: `object({a=string,b=optional(number)})`.
impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Type::Any => f.write_str("any"),
            Type::Bool => f.write_str("bool"),
            Type::Number => f.write_str("number"),
            Type::String => f.write_str("string"),
            Type::List(elem) => write!(f, "list({elem})"),
            Type::Set(elem) => write!(f, "set({elem})"),
            Type::Map(elem) => write!(f, "map({elem})"),
            Type::Tuple(items) => {
                let items: Vec<String> = items.iter().map(Type::to_string).collect();
                write!(f, "tuple([{}])", items.join(","))
            }
            Type::Object(attrs) => {
                let attrs: Vec<String> = attrs.iter().map(shown_attr).collect();
                write!(f, "object({{{}}})", attrs.join(","))
            }
        }
    }
}

fn shown_attr((name, attr): (&Text, &ObjectAttr)) -> String {
    let name = if is_name(name) { name.to_string() } else { format!("{name:?}") };
    match (attr.optional, &attr.default) {
        (false, _) => format!("{name}={}", attr.ty),
        (true, None) => format!("{name}=optional({})", attr.ty),
        (true, Some(default)) => format!("{name}=optional({},{})", attr.ty, default.to_console()),
    }
}

/// Returns true for a valid identifier, which can be used in references and as an unquoted key.
pub fn is_name(text: &str) -> bool {
    hcl::edit::Ident::try_new(text).is_ok()
}

impl Value {
    /// The type of this value.
    pub fn type_of(&self) -> Type {
        match self {
            Value::Null(ty) => ty.clone(),
            Value::Bool(_) => Type::Bool,
            Value::Number(_) => Type::Number,
            Value::String(_) => Type::String,
            Value::List(sequence) => Type::list(sequence.elem.clone()),
            Value::Set(sequence) => Type::set(sequence.elem.clone()),
            Value::Tuple(items) => {
                Type::Tuple(Arc::new(items.iter().map(Value::type_of).collect()))
            }
            Value::Map(mapping) => Type::map(mapping.elem.clone()),
            Value::Object(attrs) => {
                Type::object(attrs.iter().map(|(name, value)| (name.clone(), value.type_of())))
            }
            Value::Unknown(unknown) => unknown.ty.clone(),
            Value::Sensitive(inner) => inner.type_of(),
        }
    }
}
