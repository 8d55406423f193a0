//! Checks the text of single tokens.

use std::ops::Range;

use hcl::edit::Ident;

use super::{Checked, refuse};
use crate::syntax::escape::escape;

/// Checks the characters of an identifier that begins at the offset `start`.
pub(super) fn name(name: &str, start: usize) -> Checked {
    if name.is_ascii() || Ident::try_new(name).is_ok() {
        return Ok(());
    }
    let at = name.find(|c| Ident::try_new(format!("a{c}")).is_err()).unwrap_or(0);
    invalid_character(&name[at..], start + at)
}

/// Checks a number, or the indexes in `list.0.1`.
pub(super) fn number(text: &str, is_index: bool, at: &Range<usize>) -> Checked {
    let is_valid = if is_index {
        text.split('.').all(|index| index.parse::<u64>().is_ok())
    } else {
        text.parse().is_ok_and(f64::is_finite) && !text.to_lowercase().contains(".e")
    };
    let detail = "Failed to recognize the value of this number literal.";
    if is_valid { Ok(()) } else { refuse("Invalid number literal", detail, at) }
}

/// Checks the escape sequences of quoted text that begins at the offset `start`.
pub(super) fn escapes(text: &str, start: usize) -> Checked {
    let mut at = 0;
    while let Some(found) = text[at..].find('\\') {
        at += found;
        let Some((_, length)) = escape(&text[at..]) else {
            let detail = r#"Valid escape sequences are \n, \r, \t, \", \\, \uNNNN and \UNNNNNNNN."#;
            return refuse("Invalid escape sequence", detail, &(start + at..start + at + 1));
        };
        at += length;
    }
    Ok(())
}

/// Rejects a line that starts with the marker of `open`, which hcl-edit would take as the end.
pub(super) fn heredoc(text: &str, open: &str, at: &Range<usize>) -> Checked {
    let marker = open.trim_start_matches(['<', '-']).trim_end();
    let ends = |after: &str| !after.starts_with(|c: char| c.is_alphanumeric() || "_-".contains(c));
    let mut start = at.start;
    for line in text[at.clone()].split_inclusive('\n') {
        let begins = text[..start].ends_with('\n');
        if begins && line.trim_start().strip_prefix(marker).is_some_and(ends) {
            let detail = format!(
                "This line starts with {marker}, which is the closing marker of the heredoc. Use \
                 a different marker."
            );
            return refuse("Ambiguous heredoc", detail, &(start..start + line.trim_end().len()));
        }
        start += line.len();
    }
    Ok(())
}

/// Rejects the first character of `rest`, which is at the offset `start`.
pub(super) fn invalid_character(rest: &str, start: usize) -> Checked {
    let at = start..start + rest.chars().next().map_or(0, char::len_utf8);
    let detail = match rest.chars().next() {
        Some('/') => return refuse("Unterminated comment", "This comment has no \"*/\".", &at),
        Some('\'' | '`' | '“' | '”') => "Use straight double quotes (\") to enclose strings.",
        Some(';') => "Use line breaks to separate arguments, and commas to separate items.",
        _ => "This character is not used within the language.",
    };
    refuse("Invalid character", detail, &at)
}
