//! Functions with regular expressions, in the syntax of the `regex` crate.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use regex::{Captures, Regex, RegexBuilder};

use super::limit;
use super::signature::{Function, FunctionError, Param, Shape};
use crate::value::{Type, Value};

const PARAMS: &[Param] =
    &[Param::new("pattern", Shape::String), Param::new("string", Shape::String)];

pub const TABLE: &[Function] = &[
    Function::new("regex", PARAMS, Shape::Any, |call| {
        let pattern = compile(0, call.text(0)?)?;
        let found = pattern.captures(call.text(1)?).map(|found| matched(&pattern, &found));
        found.ok_or(FunctionError::new("pattern did not match any part of the given string"))
    }),
    Function::new("regexall", PARAMS, Shape::List, |call| {
        let pattern = compile(0, call.text(0)?)?;
        limit::elements(pattern.find_iter(call.text(1)?).count())?;
        let found = pattern.captures_iter(call.text(1)?).map(|found| matched(&pattern, &found));
        Ok(Value::tuple(found).convert(&Type::list(Type::Any))?)
    }),
];

/// The most patterns to keep. Each may take 4 MiB, and a configuration can generate any number.
const MAX_COMPILED: usize = 64;

/// The patterns that have been compiled. A validation rule matches one pattern against the value of
/// every host, and compiling takes far longer than matching.
static COMPILED: Mutex<BTreeMap<String, Arc<Regex>>> = Mutex::new(BTreeMap::new());

/// Returns a compiled pattern. Errors are attributed to argument `arg`.
pub(crate) fn compile(arg: usize, pattern: &str) -> Result<Arc<Regex>, FunctionError> {
    let mut compiled = COMPILED.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(regex) = compiled.get(pattern) {
        return Ok(regex.clone());
    }
    let regex = Arc::new(build(arg, pattern)?);
    if compiled.len() == MAX_COMPILED {
        compiled.clear();
    }
    compiled.insert(pattern.to_owned(), regex.clone());
    Ok(regex)
}

fn build(arg: usize, pattern: &str) -> Result<Regex, FunctionError> {
    RegexBuilder::new(pattern).size_limit(4 << 20).build().map_err(|error| {
        // The last line describes the error. The earlier ones are a source snippet.
        let text = error.to_string();
        let last = text.lines().last().unwrap_or_default();
        FunctionError::at(arg, format!("invalid regular expression: {last}"))
    })
}

/// Returns the whole match, or its capture groups: an object if they are named, else a tuple.
fn matched(pattern: &Regex, found: &Captures) -> Value {
    let text = |group: Option<regex::Match>| match group {
        Some(group) => Value::string(group.as_str()),
        None => Value::Null(Type::String),
    };
    let names: Vec<&str> = pattern.capture_names().flatten().collect();
    if !names.is_empty() {
        return Value::object(names.into_iter().map(|name| (name, text(found.name(name)))));
    }
    match found.len() {
        1 => text(found.get(0)),
        _ => Value::tuple(found.iter().skip(1).map(text)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_number_of_patterns_takes_bounded_memory() {
        for number in 0..3 * MAX_COMPILED {
            let pattern = compile(0, &format!("^{number}$")).unwrap();
            assert!(pattern.is_match(&number.to_string()));
            assert!(COMPILED.lock().unwrap().len() <= MAX_COMPILED);
        }
    }
}
