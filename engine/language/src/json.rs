//! The reader of users' JSON, which refuses a text that would fill the memory.

use serde::de::{DeserializeOwned, Error as _};

/// The most keys and values in a text. Decoded, two bytes of text can take hundreds.
const MAX_NODES: usize = 2_000_000;

/// Reads a JSON text. serde_json limits its depth.
pub(crate) fn read<T: DeserializeOwned>(text: &str) -> serde_json::Result<T> {
    if count_nodes(text) > MAX_NODES {
        return Err(serde_json::Error::custom(format!(
            "it has more than {MAX_NODES} keys and values; keep only the part that the \
             configuration needs"
        )));
    }
    serde_json::from_str(text)
}

/// Counts the keys and values in a valid text, without allocating any.
fn count_nodes(text: &str) -> usize {
    let mut count = 0;
    let mut is_in_literal = false;
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        let is_literal = byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.');
        let starts_literal = is_literal && !is_in_literal;
        is_in_literal = is_literal;
        if starts_literal || matches!(byte, b'[' | b'{' | b'"') {
            count += 1;
        }
        if byte == b'"' {
            skip_string(&mut bytes);
        }
    }
    count
}

/// Advances past the quote that closes a string.
fn skip_string(bytes: &mut std::str::Bytes<'_>) {
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => return,
            b'\\' => {
                bytes.next();
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_and_value_counts_once() {
        for (text, count) in [
            ("-1.5e+3", 1),
            ("[true, null,1, [], {}]", 6),
            (r#"{"a": {"b": "[1, \"2\", 3]\\"}, "c": 1}"#, 7),
        ] {
            assert_eq!(count_nodes(text), count, "{text}");
        }
    }
}
