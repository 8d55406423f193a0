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
    const WIDTH: usize = 76;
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

/// In lists longer than this, consecutively numbered names are collapsed into ranges.
const MAX_LISTED: usize = 12;

/// Collapses consecutively numbered names into ranges such as `h01 ... h99`.
pub fn ranges(names: Vec<String>) -> Vec<String> {
    if names.len() <= MAX_LISTED {
        return names;
    }
    let runs = names.chunk_by(|a, b| follows(a, b));
    let run = |run: &[String]| match run {
        [first, _, .., last] => vec![format!("{first} ... {last}")],
        few => few.to_vec(),
    };
    runs.flat_map(run).collect()
}

/// Returns true if `next` is `name` with its number incremented, keeping any zero padding.
fn follows(name: &str, next: &str) -> bool {
    let (a, b) = (natural_sort_key(name), natural_sort_key(next));
    let differing: Vec<_> = a.iter().zip(&b).filter(|(a, b)| a != b).collect();
    let [((text, number), (other, next_number))] = differing.as_slice() else { return false };
    let same_width = name.len() == next.len() || !name.contains('0');
    a.len() == b.len() && text == other && same_width && number.checked_add(1) == Some(*next_number)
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
    fn consecutive_names_collapse_into_ranges() {
        let names = |range: std::ops::Range<u32>| range.map(|n| format!("h{n:02}"));
        assert_eq!(ranges(names(1..100).collect()), ["h01 ... h99"]);
        let gap = names(1..10).chain(names(20..30)).collect();
        assert_eq!(ranges(gap), ["h01 ... h09", "h20 ... h29"]);
        assert_eq!(ranges(names(1..3).collect()), ["h01", "h02"]);
        let plain = (8..30).map(|n| format!("a[{n}]")).collect();
        assert_eq!(ranges(plain), ["a[8] ... a[29]"]);
    }

    #[test]
    fn durations_use_terraforms_format() {
        for (secs, text) in [(0, "0s"), (59, "59s"), (65, "1m5s"), (3600, "1h0m0s")] {
            assert_eq!(seconds(Duration::from_secs(secs)), text);
        }
    }
}
