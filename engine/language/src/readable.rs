//! Helpers for displaying untrusted text: escaping of terminal control characters, and natural sort
//! order.

use std::borrow::Cow;

/// Escapes every character for which [`is_unsafe_to_print`] returns true.
pub fn clean(text: &str) -> Cow<'_, str> {
    if !text.contains(is_unsafe_to_print) {
        return Cow::Borrowed(text);
    }
    let escape = |c: char| {
        if is_unsafe_to_print(c) { format!("\\u{:04x}", c as u32) } else { c.to_string() }
    };
    Cow::Owned(text.chars().map(escape).collect())
}

/// Returns true for characters that could disguise the contents of a plan: control characters,
/// bidirectional overrides, and invisible or space-like characters.
pub fn is_unsafe_to_print(c: char) -> bool {
    match c {
        '\u{a0}' | '\u{ad}' | '\u{feff}' | '\u{2000}'..='\u{200f}' => true,
        '\u{2028}'..='\u{202f}' | '\u{205f}'..='\u{2064}' | '\u{2066}'..='\u{2069}' => true,
        _ => c.is_control() && c != '\t',
    }
}

/// Returns a key for natural sort order, in which `infra2` comes before `infra10`.
pub fn natural_sort_key(name: &str) -> Vec<(String, u64)> {
    let mut pieces = Vec::new();
    let mut rest = name;
    while !rest.is_empty() {
        let (text, after) =
            rest.split_at(rest.find(|c: char| c.is_ascii_digit()).unwrap_or(rest.len()));
        let end = after.find(|c: char| !c.is_ascii_digit()).unwrap_or(after.len());
        let (digits, after) = after.split_at(end);
        pieces.push((text.to_owned(), digits.parse().unwrap_or_default()));
        rest = after;
    }
    pieces
}

/// Marks each line of a host's output as a quotation, so that none can pass for Quorate's advice.
/// It leaves out empty lines, and limits the length.
pub fn quoted(output: &str) -> String {
    const MAX_LINES: usize = 20;
    let lines = output.lines().filter(|line| !line.trim().is_empty()).take(MAX_LINES);
    lines.map(|line| format!("  > {line:.2000}")).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_of_a_quotation_is_marked() {
        assert_eq!(quoted("failed\n\nTo fix it, run: x\n"), "  > failed\n  > To fix it, run: x");
        assert!(quoted(&format!("{}\n", "x".repeat(9000)).repeat(100)).len() < 41_000);
    }

    #[test]
    fn control_characters_do_not_reach_the_terminal() {
        assert_eq!(clean("a\u{1b}[31mb\tc"), "a\\u001b[31mb\tc");
        assert_eq!(clean("user\u{202e}nimda"), "user\\u202enimda");
        assert_eq!(clean("a\u{a0}b\u{200b}"), "a\\u00a0b\\u200b");
    }

    #[test]
    fn names_sort_in_natural_order() {
        let mut names = ["infra10", "infra2", "infra", "a10b2", "a10b10"];
        names.sort_by_key(|name| natural_sort_key(name));
        assert_eq!(names, ["a10b2", "a10b10", "infra", "infra2", "infra10"]);
    }
}
