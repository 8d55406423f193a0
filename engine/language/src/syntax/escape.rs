//! Escape sequences: `\n`, `\"` and `\u00e9` in quoted strings, `$${` and `%%{` in all templates.

/// Unescapes a quoted string. Returns `None` if it contains an invalid escape sequence.
pub(crate) fn unescape(text: &str) -> Option<String> {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find('\\') {
        out.push_str(&unmark(&rest[..at]));
        let (character, length) = escape(&rest[at..])?;
        out.push(character);
        rest = &rest[at + length..];
    }
    out.push_str(&unmark(rest));
    Some(out)
}

/// Unescapes `$${` and `%%{`.
pub(super) fn unmark(text: &str) -> String {
    text.replace("$${", "${").replace("%%{", "%{")
}

/// Decodes the escape sequence at the start of `text`. Returns the character and the length.
pub(super) fn escape(text: &str) -> Option<(char, usize)> {
    Some(match text.as_bytes().get(1)? {
        b'n' => ('\n', 2),
        b'r' => ('\r', 2),
        b't' => ('\t', 2),
        byte @ (b'"' | b'\\') => (char::from(*byte), 2),
        b'u' => (code_point(text.get(2..6)?)?, 6),
        b'U' => (code_point(text.get(2..10)?)?, 10),
        _ => return None,
    })
}

fn code_point(digits: &str) -> Option<char> {
    // `from_str_radix` would also accept a sign.
    if !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    char::from_u32(u32::from_str_radix(digits, 16).ok()?)
}
