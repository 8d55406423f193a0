//! Turns the bytes of a user's file into text. Whatever reads such a file as text calls [`decode`].

use std::borrow::Cow;

/// A file has bytes that its encoding does not allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not valid {encoding}")]
pub struct Malformed {
    encoding: &'static str,
    line: usize,
}

/// Decodes UTF-8, or the UTF-16 that a byte order mark announces, as Windows PowerShell writes it.
/// The mark is dropped, and line endings are kept.
///
/// # Errors
/// Fails on malformed bytes. To guess another encoding could send a wrong value to the hosts.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, Malformed> {
    let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if is_malformed {
        let valid = text.split(char::REPLACEMENT_CHARACTER).next().unwrap_or_default();
        return Err(Malformed { encoding: encoding.name(), line: valid.matches('\n').count() + 1 });
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_mark_selects_the_encoding_and_is_dropped() {
        let forms: [&[u8]; 4] = [
            b"\xc3\xa9\r\n",
            b"\xef\xbb\xbf\xc3\xa9\r\n",
            b"\xff\xfe\xe9\0\r\0\n\0",
            b"\xfe\xff\0\xe9\0\r\0\n",
        ];
        for bytes in forms {
            assert_eq!(decode(bytes).unwrap(), "é\r\n", "{bytes:?}");
        }
    }

    #[test]
    fn malformed_bytes_are_refused_with_their_line() {
        let error = |bytes: &[u8]| decode(bytes).unwrap_err().to_string();
        assert_eq!(error(b"a\n# f\xfcr\n"), "line 2 is not valid UTF-8");
        assert_eq!(error(b"\xff\xfea\0b"), "line 1 is not valid UTF-16LE");
    }
}
