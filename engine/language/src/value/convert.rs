//! Type conversion, following Terraform's rules.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use super::unify::unify;
use super::{Attrs, NumberError, ObjectAttr, Text, Type, Unknown, Value};

/// A conversion error, displayed as a fragment such as `.a["b"][0]: a number is required`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{place}{problem}")]
pub struct ConvertError {
    /// The path within the value, followed by a colon. Empty for the value itself.
    place: String,
    problem: String,
}

impl ConvertError {
    fn new(problem: impl Into<String>) -> Self {
        ConvertError { place: String::new(), problem: problem.into() }
    }

    fn required(ty: &Type) -> Self {
        ConvertError::new(format!("{} required", ty.constraint_name()))
    }

    /// Returns the message without the path, which may contain keys of a sensitive map.
    pub fn problem(&self) -> &str {
        &self.problem
    }

    /// Prepends `step` to the error's path.
    fn with_parent(self, step: impl Display) -> Self {
        let place = if self.place.is_empty() { ": " } else { &self.place };
        ConvertError { place: format!("{step}{place}"), ..self }
    }
}

type Converted = Result<Value, ConvertError>;

impl Value {
    /// Converts the value to a type.
    ///
    /// Sensitive values stay sensitive. Unknown and null values take on the type. Attributes that
    /// an object type does not declare are dropped.
    pub fn convert(&self, ty: &Type) -> Result<Value, ConvertError> {
        match (self, ty) {
            (Value::Sensitive(inner), _) => Ok(inner.convert(ty)?.sensitive()),
            (value, Type::Any) => Ok(value.clone()),
            (Value::Null(from), _) => {
                check_convertible(from, ty)?;
                Ok(Value::Null(result_type(from, ty)))
            }
            (Value::Unknown(unknown), _) => {
                check_convertible(&unknown.ty, ty)?;
                Ok(Unknown { ty: result_type(&unknown.ty, ty), ..Unknown::clone(unknown) }.value())
            }
            (value, Type::String | Type::Number | Type::Bool) => primitive(value, ty),
            (value, Type::List(elem) | Type::Set(elem)) => sequence(value, elem, ty),
            (value, Type::Tuple(types)) => tuple(value, types, ty),
            (value, Type::Map(elem)) => map(value, elem, ty),
            (value, Type::Object(attrs)) => object(value, attrs, ty),
        }
    }
}

/// Returns the result type of converting `from` to `to`, filling in each `any` from `from`.
fn result_type(from: &Type, to: &Type) -> Type {
    match (from, to) {
        (_, Type::Any) => from.clone(),
        (_, to) if !to.has_any() || *from == Type::Any => to.plain(),
        (_, Type::List(elem)) => Type::list(result_element_type(from, elem)),
        (_, Type::Set(elem)) => Type::set(result_element_type(from, elem)),
        (_, Type::Map(elem)) => Type::map(result_element_type(from, elem)),
        (Type::Tuple(a), Type::Tuple(b)) => {
            Type::Tuple(Arc::new(a.iter().zip(b.iter()).map(|(a, b)| result_type(a, b)).collect()))
        }
        (Type::Object(a), Type::Object(b)) => Type::object(b.iter().map(|(name, attr)| {
            let from = a.get(name).map_or(&Type::Any, |attr| &attr.ty);
            (name.clone(), result_type(from, &attr.ty))
        })),
        (Type::Map(elem), Type::Object(attrs)) => Type::object(
            attrs.iter().map(|(name, attr)| (name.clone(), result_type(elem, &attr.ty))),
        ),
        (_, to) => to.plain(),
    }
}

fn result_element_type(from: &Type, elem: &Type) -> Type {
    let types: Vec<Type> = from.parts().iter().map(|part| result_type(part, elem)).collect();
    unify(&types).unwrap_or_else(|| elem.plain())
}

/// Checks that at least some values of type `from` convert to type `to`.
fn check_convertible(from: &Type, to: &Type) -> Result<(), ConvertError> {
    let fits = match (from, to) {
        (Type::Any, _) | (_, Type::Any) => true,
        (Type::String, Type::Number | Type::Bool | Type::String) => true,
        (Type::Number, Type::Number | Type::String) => true,
        (Type::Bool, Type::Bool | Type::String) => true,
        (Type::List(a) | Type::Set(a), Type::List(b) | Type::Set(b))
        | (Type::Map(a), Type::Map(b)) => return check_convertible(a, b),
        (Type::Tuple(_), Type::List(elem) | Type::Set(elem))
        | (Type::Object(_), Type::Map(elem)) => {
            let parts = from.parts();
            parts.iter().try_for_each(|part| check_convertible(part, elem))?;
            !elem.has_any() || parts.is_empty() || unify(&parts).is_some()
        }
        (Type::Map(elem), Type::Object(attrs)) => {
            return attrs.values().try_for_each(|attr| check_convertible(elem, &attr.ty));
        }
        (Type::Tuple(a), Type::Tuple(b)) if a.len() == b.len() => {
            return a.iter().zip(b.iter()).try_for_each(|(a, b)| check_convertible(a, b));
        }
        (Type::Object(from), Type::Object(to)) => {
            refuse_missing(to, from)?;
            let mut both = to.iter().filter_map(|(name, attr)| Some((name, from.get(name)?, attr)));
            return both.try_for_each(|(name, have, want)| {
                check_convertible(&have.ty, &want.ty)
                    .map_err(|error| error.with_parent(format!(".{name}")))
            });
        }
        _ => false,
    };
    if fits { Ok(()) } else { Err(ConvertError::required(to)) }
}

fn primitive(value: &Value, ty: &Type) -> Converted {
    match (value, ty) {
        _ if value.type_of() == *ty => Ok(value.clone()),
        (Value::Number(number), Type::String) => Ok(Value::String(number.to_string().into())),
        (Value::Bool(truth), Type::String) => Ok(Value::String(truth.to_string().into())),
        (Value::String(text), Type::Number) => {
            let number = text.parse().map(Value::Number);
            number.map_err(|error: NumberError| ConvertError::new(error.to_string()))
        }
        (Value::String(text), Type::Bool) => parse_bool(text).map(Value::Bool),
        _ => Err(ConvertError::required(ty)),
    }
}

fn parse_bool(text: &str) -> Result<bool, ConvertError> {
    let lowercase = |word: &str| {
        let hint = format!("a bool is required; to convert from string, use lowercase \"{word}\"");
        Err(ConvertError::new(hint))
    };
    match text {
        "true" | "1" => Ok(true),
        "false" | "0" => Ok(false),
        "True" | "TRUE" => lowercase("true"),
        "False" | "FALSE" => lowercase("false"),
        _ => Err(ConvertError::new("a bool is required")),
    }
}

/// Converts the elements of a list, set or tuple, and returns them with their common type.
fn elements(value: &Value, elem: &Type, ty: &Type) -> Result<(Type, Vec<Value>), ConvertError> {
    let (items, given) = match value {
        Value::List(sequence) | Value::Set(sequence) => (&sequence.items, Some(&sequence.elem)),
        Value::Tuple(items) => (&**items, None),
        _ => return Err(ConvertError::required(ty)),
    };
    if items.is_empty() {
        given.map_or(Ok(()), |given| check_convertible(given, elem))?;
        let common = if elem.has_any() { given.cloned() } else { None };
        return Ok((common.unwrap_or_else(|| elem.plain()), Vec::new()));
    }
    let convert = |(index, item): (usize, &Value)| {
        item.convert(elem).map_err(|error| error.with_parent(format!("[{index}]")))
    };
    let items = items.iter().enumerate().map(convert).collect::<Result<Vec<Value>, _>>()?;
    common(items, elem, if matches!(ty, Type::Set(_)) { "set" } else { "list" })
}

/// Resolves `any` in the element type by unifying the types of all elements.
fn common(items: Vec<Value>, elem: &Type, kind: &str) -> Result<(Type, Vec<Value>), ConvertError> {
    if !elem.has_any() {
        return Ok((elem.plain(), items));
    }
    let types: Vec<Type> = items.iter().map(Value::type_of).collect();
    let disagree = || ConvertError::new(format!("all {kind} elements must have the same type"));
    let common = shared(&types, kind).ok_or_else(disagree)?;
    let is_open = |element: &Value| element.is_unknown() && element.type_of() == Type::Any;
    if matches!(common, Type::Number | Type::Bool) && items.iter().any(is_open) {
        // An untyped unknown may turn out to be a string, which would make all elements strings.
        let unknown = Unknown::of(Type::Any).because(&items).value();
        let open = |element: &Value| {
            if element.is_null() {
                Value::NULL
            } else {
                unknown.clone().sensitive_if(element.is_sensitive())
            }
        };
        return Ok((Type::Any, items.iter().map(open).collect()));
    }
    let items = converted(&items, &common).ok_or_else(disagree)?;
    let types: Vec<Type> = items.iter().map(Value::type_of).collect();
    if types.iter().all(|ty| *ty == types[0]) || items.iter().any(has_untyped_unknown) {
        return Ok((common, items));
    }
    // Nulls and empty lists have no concrete type, so they take it from the other elements.
    let settled = unify(&types).filter(|ty| !ty.has_any());
    let settled = settled.and_then(|ty| Some((ty.clone(), converted(&items, &ty)?)));
    settled.ok_or_else(|| {
        ConvertError::new(format!(
            "all {kind} elements must have the same type, and an untyped null cannot be mixed \
             with objects or lists"
        ))
    })
}

fn converted(items: &[Value], ty: &Type) -> Option<Vec<Value>> {
    items.iter().map(|element| element.convert(ty).ok()).collect()
}

/// Returns the common type of the elements. In a map, nulls take the type of the other elements if
/// those all have the same type.
fn shared(types: &[Type], kind: &str) -> Option<Type> {
    let mut others = types.iter().filter(|ty| **ty != Type::Any);
    let first = others.next();
    match first {
        Some(first) if kind == "map" && others.all(|ty| ty == first) => Some(first.clone()),
        _ => unify(types),
    }
}

/// Returns true if the type of any part will only be known after apply.
fn has_untyped_unknown(value: &Value) -> bool {
    match value.bare() {
        Value::Unknown(unknown) => unknown.ty.has_any(),
        bare => bare.parts().any(has_untyped_unknown),
    }
}

/// Converts a value to a list or set.
fn sequence(value: &Value, elem: &Type, ty: &Type) -> Converted {
    match (value, ty) {
        (Value::List(given), Type::List(_)) | (Value::Set(given), Type::Set(_))
            if given.elem == *elem =>
        {
            return Ok(value.clone());
        }
        _ => {}
    }
    let (elem, items) = elements(value, elem, ty)?;
    Ok(match ty {
        Type::Set(_) => Value::set(elem, items),
        _ if value.has_unknown_length() => {
            Unknown::of(Type::list(elem)).never_null().because([value]).value()
        }
        _ => Value::list(elem, items),
    })
}

fn tuple(value: &Value, types: &[Type], ty: &Type) -> Converted {
    let Value::Tuple(items) = value else { return Err(ConvertError::required(ty)) };
    if items.len() != types.len() {
        let message =
            format!("tuple of {} elements required, but this has {}", types.len(), items.len());
        return Err(ConvertError::new(message));
    }
    let convert = |(index, (item, ty)): (usize, (&Value, &Type))| {
        item.convert(ty).map_err(|error| error.with_parent(format!("[{index}]")))
    };
    let items: Result<Vec<Value>, _> = items.iter().zip(types).enumerate().map(convert).collect();
    Ok(Value::Tuple(Arc::new(items?)))
}

fn map(value: &Value, elem: &Type, ty: &Type) -> Converted {
    let entries = match value {
        Value::Map(mapping) if mapping.elem == *elem => return Ok(value.clone()),
        Value::Map(mapping) => &mapping.items,
        Value::Object(attrs) => &**attrs,
        _ => return Err(ConvertError::required(ty)),
    };
    let convert = |(key, item): (&Text, &Value)| {
        item.convert(elem).map_err(|error| error.with_parent(format!("[{key:?}]")))
    };
    let items: Result<Vec<Value>, _> = entries.iter().map(convert).collect();
    let (elem, items) = match (value, entries.is_empty()) {
        (Value::Map(mapping), true) if elem.has_any() => (mapping.elem.clone(), Vec::new()),
        (_, true) => (elem.plain(), Vec::new()),
        _ => common(items?, elem, "map")?,
    };
    Ok(Value::map(elem, entries.keys().cloned().zip(items)))
}

fn object(value: &Value, attrs: &Attrs, ty: &Type) -> Converted {
    let Some(entries) = value.entries() else { return Err(ConvertError::required(ty)) };
    refuse_missing(attrs, entries)?;
    let mut converted = BTreeMap::new();
    for (name, attr) in attrs {
        let value = attribute(entries.get(name), attr)
            .map_err(|error| error.with_parent(format!(".{name}")))?;
        converted.insert(name.clone(), value);
    }
    Ok(Value::Object(Arc::new(converted)))
}

/// Converts an attribute. A null or omitted one gets its default, and stays sensitive if it was.
fn attribute(given: Option<&Value>, attr: &ObjectAttr) -> Converted {
    match (given, &attr.default) {
        (Some(value), Some(default)) if value.is_null() => {
            Ok(default.convert(&attr.ty)?.sensitive_if(value.is_sensitive()))
        }
        (Some(value), _) => value.convert(&attr.ty),
        (None, Some(default)) => default.convert(&attr.ty),
        (None, None) => Ok(Value::Null(attr.ty.plain())),
    }
}

fn refuse_missing<T>(wanted: &Attrs, given: &BTreeMap<Text, T>) -> Result<(), ConvertError> {
    let missing = wanted.iter().filter(|(name, attr)| !attr.optional && !given.contains_key(*name));
    let names: Vec<String> = missing.map(|(name, _)| format!("{name:?}")).collect();
    let message = match &names[..] {
        [] => return Ok(()),
        [one] => format!("attribute {one} is required"),
        [first, second] => format!("attributes {first} and {second} are required"),
        [most @ .., last] => format!("attributes {}, and {last} are required", most.join(", ")),
    };
    Err(ConvertError::new(message))
}

#[cfg(test)]
mod tests {
    use crate::eval::testing::{eval, ty};

    /// Every line was compared with Terraform 1.11.4 (`variable` with a type and a default).
    #[test]
    fn conversions_agree_with_terraform() {
        for (to, value, expected) in [
            ("number", "\"x\"", "! a number is required"),
            ("number", "true", "! number required"),
            (
                "bool",
                "\"True\"",
                "! a bool is required; to convert from string, use lowercase \"true\"",
            ),
            ("bool", "\"yes\"", "! a bool is required"),
            ("bool", "1", "! bool required"),
            ("bool", "\"1\"", "true"),
            ("string", "[]", "! string required"),
            ("string", "{}", "! string required"),
            ("string", "1.50", "\"1.5\""),
            ("list(string)", "\"a\"", "! list of string required"),
            ("list(string)", "{a=1}", "! list of string required"),
            ("list(number)", "[\"1\",\"x\"]", "! [1]: a number is required"),
            ("map(number)", "{a=\"1\",b=\"x\"}", "! [\"b\"]: a number is required"),
            ("map(string)", "[\"a\"]", "! map of string required"),
            ("object({a=string,b=number})", "{a=\"x\"}", "! attribute \"b\" is required"),
            (
                "object({a=string,b=number,c=bool})",
                "{}",
                "! attributes \"a\", \"b\", and \"c\" are required",
            ),
            ("object({a=string,b=number})", "{a=\"x\",b=\"y\"}", "! .b: a number is required"),
            (
                "object({a=object({b=list(number)})})",
                "{a={b=[\"x\"]}}",
                "! .a.b[0]: a number is required",
            ),
            ("object({a=string})", "[\"a\"]", "! object required"),
            ("tuple([string,number])", "[\"a\",\"b\"]", "! [1]: a number is required"),
            ("tuple([string,number])", "{}", "! tuple required"),
            ("set(string)", "\"a\"", "! set of string required"),
            ("set(number)", "[\"a\"]", "! [0]: a number is required"),
            ("list(any)", "[\"a\",{}]", "! all list elements must have the same type"),
            ("map(any)", "{a=[],b=\"x\"}", "! all map elements must have the same type"),
            ("list(any)", "[\"a\",1]", "tolist([\n  \"a\",\n  \"1\",\n])"),
            (
                "map(object({a=any}))",
                "{x={a=1},y={a=\"s\"}}",
                "tomap({\n  \"x\" = {\n    \"a\" = \"1\"\n  }\n  \"y\" = {\n    \"a\" = \"s\"\n  }\n})",
            ),
            ("list(string)", "null", "tolist(null) /* of string */"),
            ("any", "{a=1}", "{\n  \"a\" = 1\n}"),
            ("set(number)", "[3, \"1\", 3]", "toset([\n  1,\n  3,\n])"),
        ] {
            let shown = match eval(value).convert(&ty(to)) {
                Ok(value) => value.to_console(),
                Err(error) => format!("! {error}"),
            };
            assert_eq!(shown, expected, "{to} <- {value}");
        }
    }

    #[test]
    fn defaults_replace_null_and_omitted_attributes() {
        let to = ty("list(object({a=optional(string,\"d\"),b=optional(number)}))");
        let value = eval("[{}, {a=null,b=\"3\",z=1}]").convert(&to).unwrap();
        let expected = "tolist([\n  {\n    \"a\" = \"d\"\n    \"b\" = tonumber(null)\n  },\n  \
                        {\n    \"a\" = \"d\"\n    \"b\" = 3\n  },\n])";
        assert_eq!(value.to_console(), expected);
        let to = ty("object({a=optional(object({b=optional(string,\"q\")}),{})})");
        let value = eval("{}").convert(&to).unwrap();
        assert_eq!(value.to_console(), "{\n  \"a\" = {\n    \"b\" = \"q\"\n  }\n}");
    }
}
