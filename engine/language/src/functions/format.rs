//! Implements `format` and `formatlist`.

use std::sync::LazyLock;

use regex::{Captures, Regex};

use super::encoding::json;
use super::limit;
use super::signature::{Call, Function, FunctionError, Outcome, Param, Shape};
use crate::value::{Type, Value};

const FORMAT: &[Param] = &[Param::new("format", Shape::String)];
const ARGS: Param = Param::new("args", Shape::Any).nullable();

pub const TABLE: &[Function] = &[
    Function::new("format", FORMAT, Shape::String, |call| {
        Ok(format(call.text(0)?, &call.args[1..].iter().collect::<Vec<_>>())?.into())
    })
    .variadic(ARGS),
    Function::new("formatlist", FORMAT, Shape::Strings, list).variadic(ARGS),
];

/// Matches `%`, flags, width, precision, argument index and verb.
static VERB: LazyLock<Result<Regex, regex::Error>> = LazyLock::new(|| {
    Regex::new(concat!(
        r"(?s)%(?<flags>[-0]*)(?<width>\d{0,4})(?:\.(?<precision>\d{1,2}))?",
        r"(?:\[(?<arg>[1-9]\d?)\])?(?<verb>.|$)"
    ))
});

fn format(pattern: &str, args: &[&Value]) -> Result<String, FunctionError> {
    let verbs = VERB.as_ref()?;
    let mut out = String::new();
    // The offset after the previous verb.
    let mut end = 0;
    // The number of the argument for the current verb, from 1, and the highest such number.
    let mut next = 0;
    let mut used = 0;
    for found in verbs.captures_iter(pattern) {
        let whole = found.get_match();
        out.push_str(&pattern[end..whole.start()]);
        end = whole.end();
        if whole.as_str() == "%%" {
            out.push('%');
            continue;
        }
        let number = found.name("arg").and_then(|arg| arg.as_str().parse().ok());
        next = number.unwrap_or(next + 1);
        used = used.max(next);
        let text = whole.as_str();
        let arg = args.get(next - 1).ok_or_else(|| {
            FunctionError::new(format!("not enough arguments: {text:?} needs argument {next}"))
        })?;
        out.push_str(&verb(&found, arg).ok_or_else(|| {
            let given =
                if arg.is_null() { "null".to_owned() } else { arg.type_of().friendly_name() };
            FunctionError::at(next, format!("cannot format {given} with {text:?}"))
        })?);
        limit::text(out.len())?;
    }
    if used < args.len() {
        return Err(FunctionError::at(used + 1, "the format has no verb for this argument"));
    }
    Ok(out + &pattern[end..])
}

/// Formats a value for one verb and pads it to the requested width.
fn verb(found: &Captures, value: &Value) -> Option<String> {
    let precision = found.name("precision").and_then(|digits| digits.as_str().parse().ok());
    let converted = |ty: Type| value.convert(&ty).ok().filter(|value| !value.is_null());
    let text = || converted(Type::String)?.as_str().map(str::to_owned);
    let whole = || converted(Type::Number)?.as_number()?.as_i64();
    let written = match &found["verb"] {
        "s" if let Some(most) = precision => text()?.chars().take(most).collect(),
        "s" => text()?,
        "v" => text().or_else(|| json(value).ok())?,
        "q" => json(&text()?.into()).ok()?,
        "t" => converted(Type::Bool)?.as_bool()?.to_string(),
        "d" => whole()?.to_string(),
        "o" => format!("{:o}", whole()?),
        "x" => format!("{:x}", whole()?),
        "X" => format!("{:X}", whole()?),
        "f" => {
            let number = converted(Type::Number)?.as_number()?.as_f64();
            format!("{number:.*}", precision.unwrap_or(6))
        }
        _ => return None,
    };
    let width = found["width"].parse().unwrap_or(0);
    let (sign, digits) = written.split_at(usize::from(written.starts_with('-')));
    Some(match &found["flags"] {
        flags if flags.contains('-') => format!("{written:<width$}"),
        "" => format!("{written:>width$}"),
        _ => format!("{sign}{digits:0>0$}", width.saturating_sub(sign.len())),
    })
}

/// Implements `formatlist`: one string per list element. Non-list arguments are repeated.
fn list(call: &Call) -> Outcome {
    let args = &call.args[1..];
    let mut lengths = args.iter().filter_map(|arg| arg.elements().map(<[Value]>::len));
    let count = lengths.next().unwrap_or(1);
    if lengths.any(|length| length != count) {
        return Err(FunctionError::new("the lists must have the same length"));
    }
    let mut texts = Vec::with_capacity(count);
    for round in 0..count {
        let pick = |arg| Value::elements(arg).and_then(|items| items.get(round)).unwrap_or(arg);
        texts.push(Value::from(format(call.text(0)?, &args.iter().map(pick).collect::<Vec<_>>())?));
    }
    Ok(Value::list(Type::String, texts))
}
