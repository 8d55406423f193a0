//! Renders values as HCL, on one line or several.

use quorate_engine::addr::quoted;
use quorate_engine::value::{Text, Value};
use unicode_width::UnicodeWidthStr as _;

use super::pem::summary;
use super::row::{Mark, Row};

/// The position of a value: its nesting level, symbol, prefix (`name = `) and suffix (`,`).
#[derive(Clone, Copy, Debug)]
pub struct Position<'t> {
    /// The level of its first row.
    pub level: usize,
    /// The symbol of its rows.
    pub mark: Mark,
    /// The text before the value, in its first row.
    pub lead: &'t str,
    /// The text after the value, in its last row.
    pub tail: &'t str,
}

impl Position<'_> {
    /// Returns the same position with another symbol.
    pub fn marked(self, mark: Mark) -> Self {
        Position { mark, ..self }
    }

    /// Returns the row for a single-line value.
    pub fn row(&self, text: impl AsRef<str>) -> Row {
        Row::new(self.level, self.mark, format!("{}{}{}", self.lead, text.as_ref(), self.tail))
    }

    /// Returns the first row of a multi-line value.
    pub fn open(&self, bracket: &str) -> Row {
        Row::new(self.level, self.mark, format!("{}{bracket}", self.lead))
    }

    /// Returns the last row of a multi-line value.
    pub fn close(&self, bracket: &str) -> Row {
        Row::new(self.level, Mark::Same, format!("{bracket}{}", self.tail))
    }
}

/// Appends the rows of a complete value.
pub fn push_value(rows: &mut Vec<Row>, at: Position<'_>, value: &Value) {
    if let Some(short) = one_line(value) {
        return rows.push(at.row(short));
    }
    if let Some(text) = value.as_str() {
        rows.push(at.open("<<-EOT"));
        rows.extend(text.lines().map(|line| Row::new(at.level + 1, Mark::Same, line)));
        return rows.push(at.close("EOT"));
    }
    let inner = Position { level: at.level + 1, lead: "", tail: "", ..at };
    if let Some(entries) = value.entries() {
        rows.push(at.open("{"));
        for (value, lead) in entries.values().zip(&leads(entries.keys())) {
            push_value(rows, Position { lead, ..inner }, value);
        }
        return rows.push(at.close("}"));
    }
    rows.push(at.open("["));
    for item in value.elements().unwrap_or_default() {
        push_value(rows, Position { tail: ",", ..inner }, item);
    }
    rows.push(at.close("]"));
}

/// Returns the rows for the non-null attributes of an object in the state.
pub fn attribute_rows(object: &Value) -> Vec<Row> {
    let there = || object.entries().into_iter().flatten().filter(|(_, value)| !value.is_null());
    let mut rows = Vec::new();
    for ((_, value), lead) in there().zip(&leads(there().map(|(name, _)| name))) {
        push_value(&mut rows, Position { level: 0, mark: Mark::Same, lead, tail: "" }, value);
    }
    rows
}

/// The maximum width of a collection that is shown on one line.
const MAX_INLINE_WIDTH: usize = 56;

/// Returns the single-line form of a value, if it has one. Sensitive values are masked.
pub fn one_line(value: &Value) -> Option<String> {
    match value {
        Value::Sensitive(_) => Some("(sensitive value)".to_owned()),
        Value::Null(_) => Some("null".to_owned()),
        Value::Bool(value) => Some(value.to_string()),
        Value::Number(number) => Some(number.to_string()),
        Value::Unknown(_) => Some("(known after apply)".to_owned()),
        Value::String(text) if is_multi_line(text) => summary(text),
        Value::String(text) => Some(summary(text).unwrap_or_else(|| quoted(text))),
        _ => host(value).or_else(|| inline(value)),
    }
}

/// Returns true if the text has more than one line.
pub fn is_multi_line(text: &str) -> bool {
    text.trim_end_matches('\n').contains('\n')
}

/// Renders a small collection on one line: `{ a = 1, b = 2 }`, `["x", "y"]`.
fn inline(value: &Value) -> Option<String> {
    let (parts, open, close) = match (value.entries(), value.elements()) {
        (Some(entries), _) if entries.is_empty() => return Some("{}".to_owned()),
        // Skip collections with too many elements to fit, without rendering them.
        (Some(entries), _) if entries.len() <= MAX_INLINE_WIDTH / 5 => {
            let part = |(name, value): (&Text, &Value)| {
                Some(format!("{} = {}", self::name(name), one_line(value)?))
            };
            (entries.iter().map(part).collect::<Option<Vec<_>>>()?, "{ ", " }")
        }
        (_, Some(items)) if items.len() <= MAX_INLINE_WIDTH / 3 => {
            (items.iter().map(one_line).collect::<Option<Vec<_>>>()?, "[", "]")
        }
        _ => return None,
    };
    let text = format!("{open}{}{close}", parts.join(", "));
    if text.width() <= MAX_INLINE_WIDTH { Some(text) } else { None }
}

/// Renders a host as its name and connection: `"infra0" (ssh root@10.0.0.6)`.
fn host(value: &Value) -> Option<String> {
    let name = value.attr("name")?.as_str()?;
    Some(format!("{} ({})", quoted(name), connection(value)?))
}

/// Describes a host's connection: `ssh root@10.0.0.6`. Returns `None` for other values.
pub fn connection(host: &Value) -> Option<String> {
    let text = |name: &str| host.attr(name).filter(|part| !part.is_null())?.as_str();
    let transport = text("transport")?;
    let port = host.attr("port").and_then(Value::as_number);
    let port = port.map(|port| format!(":{port}")).unwrap_or_default();
    Some(match (text("root"), text("user"), text("address")) {
        (Some(root), ..) => format!("{transport} {root}"),
        (None, Some(user), Some(address)) => format!("{transport} {user}@{address}{port}"),
        (None, None, Some(address)) => format!("{transport} {address}{port}"),
        (None, _, None) => transport.to_owned(),
    })
}

/// Renders any value on one line, abbreviating a large one to its kind or size.
pub fn brief(value: &Value) -> String {
    one_line(value).unwrap_or_else(|| match value.bare() {
        Value::String(text) => format!("({} lines)", text.lines().count()),
        bare if bare.entries().is_some() => "{...}".to_owned(),
        _ => "[...]".to_owned(),
    })
}

/// Returns the `name = ` prefix of each name, padded to the same width.
pub fn leads<'n>(names: impl Iterator<Item = &'n Text>) -> Vec<String> {
    let names: Vec<String> = names.map(|text| name(text)).collect();
    let width = names.iter().map(|name| name.width()).max().unwrap_or(0);
    let lead = |name: &String| format!("{name}{:1$} = ", "", width - name.width());
    names.iter().map(lead).collect()
}

/// Quotes a name unless it is an identifier.
fn name(name: &str) -> String {
    let plain = name.starts_with(|c: char| c.is_alphabetic() || c == '_')
        && name.chars().all(|c| c.is_alphanumeric() || c == '_' || c == '-');
    if plain { name.to_owned() } else { quoted(name) }
}
