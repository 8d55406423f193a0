//! Encoding and hash functions: Base64, JSON, YAML and SHA-2.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::signature::{Function, FunctionError, Param, Shape};
use super::yaml;
use crate::digest::sha256_hex;
use crate::value::Value;

const TEXT: &[Param] = &[Param::new("str", Shape::String)];
const VALUE: &[Param] = &[Param::new("value", Shape::Any).nullable()];

pub const TABLE: &[Function] = &[
    Function::new("base64decode", TEXT, Shape::String, |call| {
        let bytes = BASE64.decode(call.text(0)?.replace(['\r', '\n'], ""));
        let bytes = bytes.map_err(|_| FunctionError::at(0, "not valid Base64"))?;
        let text = String::from_utf8(bytes);
        Ok(text.map_err(|_| FunctionError::at(0, "the decoded text is not valid UTF-8"))?.into())
    }),
    Function::new("base64encode", TEXT, Shape::String, |call| {
        Ok(BASE64.encode(call.text(0)?).into())
    }),
    Function::new("jsondecode", TEXT, Shape::Any, |call| {
        let json: serde_json::Value = crate::json::read(call.text(0)?)
            .map_err(|error| FunctionError::at(0, format!("not valid JSON: {error}")))?;
        Ok(Value::from(&json))
    }),
    Function::new("jsonencode", VALUE, Shape::String, |call| Ok(json(&call.args[0])?.into())),
    Function::new("sha256", TEXT, Shape::String, |call| {
        Ok(sha256_hex(call.text(0)?.as_bytes()).into())
    }),
    Function::new("yamldecode", TEXT, Shape::Any, |call| {
        let json = crate::yaml::read_value(call.text(0)?)
            .map_err(|error| FunctionError::at(0, format!("not valid YAML: {error}")))?;
        Ok(Value::from(&json))
    }),
    Function::new("yamlencode", VALUE, Shape::String, |call| Ok(yaml::write(&call.args[0]).into())),
];

/// The characters that Terraform escapes in JSON. They can only occur inside strings.
const ESCAPED: [(char, &str); 5] = [
    ('<', "\\u003c"),
    ('>', "\\u003e"),
    ('&', "\\u0026"),
    ('\u{2028}', "\\u2028"),
    ('\u{2029}', "\\u2029"),
];

/// Encodes a known value as compact JSON.
pub(super) fn json(value: &Value) -> Result<String, FunctionError> {
    let json = value.to_json().ok_or(FunctionError::new("the value is not wholly known"))?;
    Ok(ESCAPED.iter().fold(json.to_string(), |json, (char, escape)| json.replace(*char, escape)))
}
