//! YAML encoding and normalization. Keys and strings are quoted, as in Terraform.

use serde_json::Value as Json;

use crate::value::{Text, Value};

/// Re-encodes YAML documents as `yamlencode` would, so that equivalent inputs compare equal.
/// Returns `None` if a document is invalid or is neither a mapping nor a sequence.
pub fn normalize_yaml(text: &str) -> Option<String> {
    let documents = crate::yaml::read_values(text).ok()?;
    let is_collection = |json: &Json| json.is_object() || json.is_array();
    if documents.is_empty() || !documents.iter().all(is_collection) {
        return None;
    }
    let normal: Vec<String> = documents.iter().map(|json| write(&json.into())).collect();
    Some(normal.join("---\n"))
}

/// Encodes a known value as a YAML document.
pub fn write(value: &Value) -> String {
    let mut out = String::new();
    node(value, Place::Document, &mut out);
    if !out.ends_with('\n') {
        out.push('\n');
    }
    out
}

/// The parent of a node, and the column at which the parent starts.
#[derive(Clone, Copy)]
enum Place {
    Document,
    Item(usize),
    Key(usize),
}

fn node(value: &Value, place: Place, out: &mut String) {
    if let Some(items) = value.elements().filter(|items| !items.is_empty()) {
        let column = match place {
            Place::Document => 0,
            Place::Item(column) => column + 2,
            // A list begins at the column of its key.
            Place::Key(column) => column,
        };
        for (index, item) in items.iter().enumerate() {
            start(index, place, column, out);
            out.push_str("- ");
            node(item, Place::Item(column), out);
        }
    } else if let Some(entries) = value.entries().filter(|entries| !entries.is_empty()) {
        let column = match place {
            Place::Document => 0,
            Place::Item(column) | Place::Key(column) => column + 2,
        };
        for (index, (key, item)) in entries.iter().enumerate() {
            start(index, place, column, out);
            out.push_str(&quoted(key));
            out.push(':');
            node(item, Place::Key(column), out);
        }
    } else {
        if matches!(place, Place::Key(_)) {
            out.push(' ');
        }
        scalar(value, place, out);
    }
}

/// Starts the line of an entry. The first entry of a list item stays on the hyphen's line.
fn start(index: usize, place: Place, column: usize, out: &mut String) {
    if index > 0 || matches!(place, Place::Key(_)) {
        if !out.ends_with('\n') {
            out.push('\n');
        }
        out.push_str(&" ".repeat(column));
    }
}

fn scalar(value: &Value, place: Place, out: &mut String) {
    match value.bare() {
        Value::String(text) if is_block(text) => {
            let column = match place {
                Place::Document => 2,
                Place::Item(column) | Place::Key(column) => column + 2,
            };
            block(text, column, out);
        }
        Value::String(text) => out.push_str(&quoted(text)),
        Value::Bool(truth) => out.push_str(if *truth { "true" } else { "false" }),
        Value::Number(number) => out.push_str(&number.to_string()),
        empty if empty.elements().is_some() => out.push_str("[]"),
        empty if empty.entries().is_some() => out.push_str("{}"),
        _ => out.push_str("null"),
    }
}

/// Quotes a string. JSON string syntax is also valid YAML.
fn quoted(text: &Text) -> String {
    let mut out = String::new();
    for c in Json::from(text.as_ref()).to_string().chars() {
        if is_plain(c) {
            out.push(c);
        } else {
            out.push_str(&format!("\\u{:04x}", u32::from(c)));
        }
    }
    out
}

/// Returns false for characters that YAML parsers reject or treat as line breaks.
fn is_plain(c: char) -> bool {
    !c.is_control() && !matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}')
}

/// Returns true if a string has several lines and can be written as a literal block scalar.
fn is_block(text: &str) -> bool {
    let plain = text.chars().all(|c| c == '\n' || is_plain(c));
    plain && text.contains('\n') && !text.contains(" \n") && !text.ends_with(' ')
}

/// Writes a literal block scalar (`|`).
fn block(text: &str, column: usize, out: &mut String) {
    out.push('|');
    if text.starts_with([' ', '\n']) {
        out.push('2');
    }
    if !text.ends_with('\n') {
        out.push('-');
    } else if text == "\n" || text.ends_with("\n\n") {
        out.push('+');
    }
    for line in text.strip_suffix('\n').unwrap_or(text).split('\n') {
        out.push('\n');
        if !line.is_empty() {
            out.push_str(&" ".repeat(column));
            out.push_str(line);
        }
    }
    out.push('\n');
}
