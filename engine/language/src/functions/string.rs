//! String functions.

use super::signature::{Call, Function, FunctionError, Outcome, Param, Shape};
use super::{limit, regexp};
use crate::value::{Type, Value};

const TEXT: Param = Param::new("str", Shape::String);
const PART: Param = Param::new("part", Shape::String);
const ONE: &[Param] = &[TEXT];
const TWO: &[Param] = &[TEXT, PART];

pub const TABLE: &[Function] = &[
    Function::new("chomp", ONE, Shape::String, |call| {
        Ok(call.text(0)?.trim_end_matches(['\r', '\n']).into())
    }),
    Function::new("endswith", TWO, Shape::Bool, |call| {
        Ok(call.text(0)?.ends_with(call.text(1)?).into())
    }),
    Function::new("indent", &[Param::new("spaces", Shape::Number), TEXT], Shape::String, |call| {
        let spaces = usize::try_from(call.int(0)?).ok().filter(|spaces| *spaces <= 1024);
        let spaces = spaces.ok_or_else(|| FunctionError::at(0, "must be between 0 and 1024"))?;
        limit::text(call.text(1)?.matches('\n').count() * spaces)?;
        Ok(call.text(1)?.replace('\n', &format!("\n{}", " ".repeat(spaces))).into())
    }),
    Function::new("join", &[Param::new("separator", Shape::String)], Shape::String, join)
        .variadic(Param::new("lists", Shape::Strings)),
    Function::new("lower", ONE, Shape::String, |call| Ok(call.text(0)?.to_lowercase().into())),
    Function::new(
        "replace",
        &[TEXT, PART, Param::new("replace", Shape::String)],
        Shape::String,
        replace,
    ),
    Function::new("split", &[Param::new("separator", Shape::String), TEXT], Shape::Strings, split),
    Function::new("startswith", TWO, Shape::Bool, |call| {
        Ok(call.text(0)?.starts_with(call.text(1)?).into())
    }),
    Function::new("strcontains", TWO, Shape::Bool, |call| {
        Ok(call.text(0)?.contains(call.text(1)?).into())
    }),
    Function::new(
        "substr",
        &[TEXT, Param::new("offset", Shape::Number), Param::new("length", Shape::Number)],
        Shape::String,
        substr,
    ),
    Function::new("trim", TWO, Shape::String, |call| {
        let cutset: Vec<char> = call.text(1)?.chars().collect();
        Ok(call.text(0)?.trim_matches(cutset.as_slice()).into())
    }),
    Function::new("trimprefix", TWO, Shape::String, |call| {
        let text = call.text(0)?;
        Ok(text.strip_prefix(call.text(1)?).unwrap_or(text).into())
    }),
    Function::new("trimspace", ONE, Shape::String, |call| Ok(call.text(0)?.trim().into())),
    Function::new("trimsuffix", TWO, Shape::String, |call| {
        let text = call.text(0)?;
        Ok(text.strip_suffix(call.text(1)?).unwrap_or(text).into())
    }),
    Function::new("upper", ONE, Shape::String, |call| Ok(call.text(0)?.to_uppercase().into())),
];

fn join(call: &Call) -> Outcome {
    let items = call.args[1..].iter().filter_map(Value::elements).flatten();
    let parts: Option<Vec<&str>> = items.map(Value::as_str).collect();
    let parts = parts.ok_or_else(|| FunctionError::new("cannot join null values"))?;
    let separator = call.text(0)?;
    let length = parts.iter().map(|part| part.len() + separator.len()).sum();
    limit::text(length)?;
    Ok(parts.join(separator).into())
}

/// A search string enclosed in slashes is a regular expression.
fn replace(call: &Call) -> Outcome {
    let text = call.text(0)?;
    let find = call.text(1)?;
    let with = call.text(2)?;
    let longest = |count: usize| limit::text(with.len().saturating_mul(count));
    match find.strip_prefix('/').and_then(|rest| rest.strip_suffix('/')) {
        Some(pattern) => {
            let pattern = regexp::compile(1, pattern)?;
            longest(pattern.find_iter(text).count())?;
            Ok(pattern.replace_all(text, with).into_owned().into())
        }
        None => {
            longest(text.matches(find).count())?;
            Ok(text.replace(find, with).into())
        }
    }
}

/// An empty separator splits the string into characters.
fn split(call: &Call) -> Outcome {
    let separator = call.text(0)?;
    let text = call.text(1)?;
    limit::elements(text.matches(separator).count())?;
    let parts: Vec<Value> = match separator {
        "" => text.chars().map(|c| c.to_string().into()).collect(),
        _ => text.split(separator).map(Value::from).collect(),
    };
    Ok(Value::list(Type::String, parts))
}

/// A negative offset counts from the end. A negative length selects the rest of the string.
fn substr(call: &Call) -> Outcome {
    let text = call.text(0)?;
    let offset = call.int(1)?;
    let length = call.int(2)?;
    let number = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
    let distance = number(offset.unsigned_abs());
    let skip = if offset < 0 { text.chars().count().saturating_sub(distance) } else { distance };
    let most = if length < 0 { usize::MAX } else { number(length.unsigned_abs()) };
    Ok(text.chars().skip(skip).take(most).collect::<String>().into())
}
