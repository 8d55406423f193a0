//! Text formatting helpers: wrapping, plurals, times and shell quoting.

use std::time::Duration;

pub use quorate_engine::readable::{clean, natural_sort_key};
pub use quorate_engine::state::rfc3339;
use unicode_width::UnicodeWidthStr;

/// Wraps text at `width` columns. Indented lines are code or commands and are not wrapped. A word
/// longer than `width` gets its own line.
pub fn wrap(text: &str, width: usize) -> Vec<String> {
    text.lines().flat_map(|line| wrap_line(line, width)).collect()
}

fn wrap_line(line: &str, width: usize) -> Vec<String> {
    if line.starts_with([' ', '\t']) || line.width() <= width {
        return vec![clean(line).into_owned()];
    }
    let mut lines = vec![String::new()];
    let mut used = 0;
    for word in line.split(' ') {
        let word = clean(word);
        let fits = used == 0 || used + 1 + word.width() <= width;
        if !fits {
            lines.push(String::new());
            used = 0;
        }
        let Some(last) = lines.last_mut() else { break };
        if used > 0 {
            last.push(' ');
        }
        last.push_str(&word);
        used = last.width();
    }
    lines
}

/// Converts the first character to uppercase.
pub fn capitalized(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().map_or(String::new(), |first| first.to_uppercase().chain(chars).collect())
}

/// `1 attribute`, `2 attributes`.
pub fn count(number: usize, noun: &str) -> String {
    if number == 1 { format!("1 {noun}") } else { format!("{number} {noun}s") }
}

/// Returns `lead` followed by a comma-separated list, wrapped to fit the page.
pub fn listed(lead: &str, words: &[String]) -> Vec<String> {
    const WIDTH: usize = 92;
    let mut lines = vec![lead.to_owned()];
    for (index, word) in words.iter().enumerate() {
        let comma = if index + 1 < words.len() { "," } else { "" };
        let line = lines.last().map(String::as_str).unwrap_or_default();
        if !line.trim().is_empty() && line.width() + 1 + word.width() + comma.len() > WIDTH {
            lines.push(" ".to_owned());
        }
        if let Some(line) = lines.last_mut() {
            let space = if line.is_empty() { "" } else { " " };
            line.push_str(&format!("{space}{word}{comma}"));
        }
    }
    lines
}

/// Returns a comma-separated list of the first items, and counts the rest.
pub fn some_of(items: impl IntoIterator<Item: ToString>) -> String {
    const MAX_LISTED: usize = 7;
    let mut items = items.into_iter();
    let first: Vec<String> = items.by_ref().take(MAX_LISTED).map(|name| name.to_string()).collect();
    let first = first.join(", ");
    match items.count() {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

/// Formats a duration in whole seconds, as Terraform does: `10s`, `1m5s`.
pub fn seconds(took: Duration) -> String {
    let seconds = took.as_secs();
    match (seconds / 3600, seconds / 60 % 60, seconds % 60) {
        (0, 0, s) => format!("{s}s"),
        (0, m, s) => format!("{m}m{s}s"),
        (h, m, s) => format!("{h}h{m}m{s}s"),
    }
}

/// Formats a Unix time for a file name: `20261220T020000Z`.
pub fn stamp(seconds: i64) -> String {
    rfc3339(seconds).replace(['-', ':'], "")
}

/// Quotes a word for a shell if necessary.
pub fn shell_word(text: &str) -> String {
    shlex::try_quote(text).map_or_else(|_| text.to_owned(), std::borrow::Cow::into_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrap_breaks_at_words_and_keeps_indented_lines() {
        let text = "one two three\n  code that is much longer than the line\n\nend";
        let lines = wrap(text, 8);
        assert_eq!(
            lines,
            ["one two", "three", "  code that is much longer than the line", "", "end"]
        );
        assert_eq!(wrap("日本語 日本", 6), ["日本語", "日本"]);
    }

    #[test]
    fn durations_use_terraforms_format() {
        for (secs, text) in [(0, "0s"), (59, "59s"), (65, "1m5s"), (3600, "1h0m0s")] {
            assert_eq!(seconds(Duration::from_secs(secs)), text);
        }
    }
}
