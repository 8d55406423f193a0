//! A YAML emitter that matches kubeadm's output byte for byte.
//!
//! As in Go, map keys are sorted, a list is not indented under its key, and a string is quoted only
//! if it would otherwise parse differently. serde-saphyr, which we use for parsing, quotes every
//! address, so it cannot be used here. The rules follow go-yaml v2 (resolve.go, encode.go,
//! `yaml_emitter_analyze_scalar`).
//!
//! There are two cosmetic differences: Go folds strings with spaces past column 80, and emits
//! multiline strings as blocks. This emitter keeps both on one line.

use std::iter::{once, repeat};

use serde_json::Value;

use crate::kube_formats::version::number;

/// Renders one document.
pub fn document(value: &Value) -> String {
    lines(value).into_iter().map(|line| line + "\n").collect()
}

/// Removes null-valued keys, which Go treats as absent and does not emit.
pub(crate) fn without_nulls(value: Value) -> Value {
    match value {
        Value::Object(map) => {
            let kept = map.into_iter().filter(|(_, value)| !value.is_null());
            Value::Object(kept.map(|(key, value)| (key, without_nulls(value))).collect())
        }
        Value::Array(items) => items.into_iter().map(without_nulls).collect(),
        flat => flat,
    }
}

fn lines(value: &Value) -> Vec<String> {
    match value {
        Value::Object(map) if !map.is_empty() => {
            let mut entries: Vec<_> = map.iter().collect();
            entries.sort_by_key(|(key, _)| *key);
            entries.into_iter().flat_map(|(key, value)| entry(&text(key), value)).collect()
        }
        Value::Array(elements) if !elements.is_empty() => {
            elements.iter().flat_map(|element| indented("- ", lines(element))).collect()
        }
        Value::String(string) => vec![text(string)],
        flat => vec![flat.to_string()],
    }
}

fn entry(key: &str, value: &Value) -> Vec<String> {
    let below = match value {
        Value::Object(map) if !map.is_empty() => indented("  ", lines(value)),
        Value::Array(items) if !items.is_empty() => lines(value),
        flat => return vec![format!("{key}: {}", lines(flat).concat())],
    };
    once(format!("{key}:")).chain(below).collect()
}

/// Indents lines by two columns, using `start` as the first line's prefix.
fn indented(start: &str, lines: Vec<String>) -> Vec<String> {
    let starts = once(start).chain(repeat("  "));
    starts.zip(lines).map(|(start, line)| format!("{start}{line}")).collect()
}

fn text(string: &str) -> String {
    if reads_as_other_type(string) || string.chars().any(is_special) {
        double_quoted(string)
    } else if can_be_plain(string) {
        string.to_owned()
    } else {
        format!("'{}'", string.replace('\'', "''"))
    }
}

fn double_quoted(string: &str) -> String {
    // JSON escapes are valid YAML, but YAML requires escaping some additional characters.
    let json = Value::from(string).to_string();
    let escaped = json.chars().map(|character| match character {
        special if is_special(special) => format!("\\u{:04x}", u32::from(special)),
        plain => plain.to_string(),
    });
    escaped.collect()
}

/// Returns true for characters that YAML forbids, or that YAML 1.1 treats as line breaks.
fn is_special(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

/// Returns true if the string can be a plain (unquoted) scalar in block context.
fn can_be_plain(string: &str) -> bool {
    const INDICATORS: &[char] =
        &['#', ',', '[', ']', '{', '}', '&', '*', '!', '|', '>', '\'', '"', '%', '@', '`'];
    let starts_as_syntax = string.starts_with(INDICATORS)
        || string.starts_with("---")
        || string.starts_with("...")
        || ["-", "?", ":"].iter().any(|mark| {
            string.strip_prefix(mark).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
        });
    !starts_as_syntax
        && !string.starts_with(' ')
        && !string.ends_with([' ', ':'])
        && !string.contains(": ")
        && !string.contains(" #")
}

/// Returns true if YAML 1.1 would parse the text as null, a boolean, number, timestamp or merge.
fn reads_as_other_type(string: &str) -> bool {
    const WORDS: &[&str] = &[
        "", "~", "null", "true", "false", "y", "n", "yes", "no", "on", "off", "<<", ".nan", ".inf",
        "+.inf", "-.inf",
    ];
    let lower = string.to_ascii_lowercase();
    WORDS.contains(&lower.as_str())
        || is_number(&lower)
        || is_sexagesimal(&lower)
        || is_date(&lower)
}

fn is_number(lower: &str) -> bool {
    let unsigned = lower.strip_prefix(['+', '-']).unwrap_or(lower).replace('_', "");
    let radix = |prefix: &str, radix: u32| {
        unsigned.strip_prefix(prefix).is_some_and(|digits| {
            !digits.is_empty() && digits.chars().all(|digit| digit.is_digit(radix))
        })
    };
    let decimal = unsigned.starts_with(|first: char| first.is_ascii_digit() || first == '.')
        && unsigned.parse::<f64>().is_ok();
    decimal || radix("0x", 16) || radix("0o", 8) || radix("0b", 2)
}

/// Detects YAML 1.1 base-60 numbers, such as `1:20` (80), with an optional fraction.
fn is_sexagesimal(lower: &str) -> bool {
    let unsigned = lower.strip_prefix(['+', '-']).unwrap_or(lower);
    let whole = unsigned.split_once('.').map_or(unsigned, |(whole, _)| whole);
    let mut parts = whole.split(':');
    let first = parts.next().unwrap_or_default();
    let below_60 = |part: &str| number(part).is_some_and(|n| n < 60 && part.len() <= 2);
    whole.contains(':')
        && first.starts_with(|c: char| c.is_ascii_digit())
        && first.chars().all(|c| c.is_ascii_digit() || c == '_')
        && parts.all(below_60)
}

fn is_date(lower: &str) -> bool {
    let day = lower.split(['t', ' ']).next().unwrap_or_default();
    let parts: Vec<&str> = day.split('-').collect();
    parts.len() == 3
        && parts[0].len() == 4
        && parts.iter().all(|part| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn nests_as_go_does() {
        let value = json!({
            "b": [{"z": 1, "x": [1, 2]}, [3, [4]], "plain"],
            "a": {"none": null, "empty": {}, "list": []},
        });
        let expected = "\
a:
  empty: {}
  list: []
  none: null
b:
- x:
  - 1
  - 2
  z: 1
- - 3
  - - 4
- plain
";
        assert_eq!(document(&value), expected);
    }

    #[test]
    fn quotes_what_go_quotes() {
        for plain in [
            "127.0.0.1",
            "::1",
            "fd00::6",
            "10.0.0.0/16",
            "--name=a",
            "-x",
            "a:b",
            "a#b",
            "100m",
            "https://10.0.0.6:2379",
            "10.0.0.9:6443",
            "1:60",
            "host:20",
            "1.20.2",
            "v1.20.2",
            "5s",
            "infra0",
            "a, b",
            "it's",
            "1-2",
        ] {
            assert_eq!(text(plain), plain);
        }
        for typed in [
            "",
            "true",
            "Yes",
            "y",
            "~",
            "null",
            "4",
            "-1",
            "0x1f",
            "1e3",
            ".5",
            "1_000",
            "1:20",
            "2024-01-02",
            "<<",
        ] {
            assert_eq!(text(typed), format!("\"{typed}\""));
        }
        for syntax in ["*", "# no", "a: b", "a:", "a #b", " a", "a ", "[a]", "- a", "-", "@a", "%a"]
        {
            assert_eq!(text(syntax), format!("'{syntax}'"));
        }
        assert_eq!(text("'a'"), "'''a'''");
        assert_eq!(text("a\nb\t\"c\\"), r#""a\nb\t\"c\\""#);
    }

    #[test]
    fn output_round_trips() {
        let value = json!({"a b": ["", "x: y", "'", "\"", "\u{7f}\u{2028}\n", "ü", "0", "no"], "#": {"-": 1}});
        let read: Value = quorate_engine::yaml::read(&document(&value)).unwrap();
        assert_eq!(read, value);
    }
}
