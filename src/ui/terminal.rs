//! Guards against terminal escape injection from a state, a plan or a host. Only colors, tabs and
//! line breaks pass through.

use std::io::{self, Write};

/// A writer that escapes control characters.
pub struct Terminal<W>(pub W);

impl<W: Write> Write for Terminal<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        unless_closed(self.write_escaped(bytes)).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        unless_closed(self.0.flush())
    }
}

/// Discards the error from a terminal that has been closed. The hangup signal then stops the
/// command at a safe point, whereas an error would stop it wherever it happens to print.
fn unless_closed(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.raw_os_error() == Some(libc::EIO) => Ok(()),
        other => other,
    }
}

impl<W: Write> Terminal<W> {
    fn write_escaped(&mut self, bytes: &[u8]) -> io::Result<()> {
        let mut rest = bytes;
        while let Some(first) = rest.first() {
            // A C1 control character is two bytes in UTF-8, and the second is its code point.
            if let [0xc2, code @ 0x80..=0x9f, after @ ..] = rest {
                write!(self.0, "\\u{code:04x}")?;
                rest = after;
                continue;
            }
            let allowed = allowed(rest);
            let (part, after) = rest.split_at(allowed.max(1));
            match allowed {
                0 => write!(self.0, "\\u{first:04x}")?,
                _ => self.0.write_all(part)?,
            }
            rest = after;
        }
        Ok(())
    }
}

/// Returns the length of the prefix that may pass: plain text or one color sequence. Writes contain
/// whole strings, so a sequence is never split.
fn allowed(bytes: &[u8]) -> usize {
    let is_control = |byte: &u8| byte.is_ascii_control() && !b"\n\t".contains(byte);
    let may_be_c1 = |index: usize| index > 0 && bytes[index] == 0xc2;
    let text = (0..bytes.len()).find(|index| is_control(&bytes[*index]) || may_be_c1(*index));
    let text = text.unwrap_or(bytes.len());
    if text > 0 {
        return text;
    }
    if bytes.starts_with(b"\r\n") {
        return 2;
    }
    let Some(codes) = bytes.strip_prefix(b"\x1b[") else { return 0 };
    let end = codes.iter().position(|byte| !byte.is_ascii_digit() && *byte != b';');
    // Code 8 conceals the text that follows.
    let conceals = |end: usize| {
        let mut codes = codes[..end].split(|byte| *byte == b';');
        codes.any(|code| String::from_utf8_lossy(code).parse() == Ok(8))
    };
    end.filter(|end| codes[*end] == b'm' && !conceals(*end)).map_or(0, |end| end + 3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_sequences_other_than_colors_are_escaped() {
        for (text, shown) in [
            ("\x1b[1mbold\x1b[0m\r\n\tü", "\x1b[1mbold\x1b[0m\r\n\tü"),
            ("\x1b]0;title\x07", "\\u001b]0;title\\u0007"),
            ("a\x1b[2Jb\rc", "a\\u001b[2Jb\\u000dc"),
            ("\x1b[31", "\\u001b[31"),
            ("\x1b[1;08mhidden", "\\u001b[1;08mhidden"),
            ("°\u{9b}2J°", "°\\u009b2J°"),
        ] {
            let mut out = Vec::new();
            Terminal(&mut out).write_all(text.as_bytes()).unwrap();
            assert_eq!(String::from_utf8(out).unwrap(), shown);
        }
    }
}
