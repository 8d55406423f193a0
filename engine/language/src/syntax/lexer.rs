//! The lexer. It is lossless, except that it does not distinguish tabs from spaces between tokens.
//!
//! It follows `hclsyntax/spec.md`, section "Lexical Elements": the longest token wins, quoted
//! strings and heredocs have their own modes, and a `}` closes its matching template sequence.

use std::ops::Range;

use super::token::{Kind, Token};

/// An invalid character, or an unterminated string, heredoc or comment.
#[derive(Debug)]
pub(crate) struct LexError;

/// A lexer mode. An empty mode stack means plain code.
enum Mode<'a> {
    Quote,
    Heredoc {
        marker: &'a str,
        line_start: bool,
    },
    /// Code inside a template sequence, which ends with the closing brace at this depth.
    Code {
        braces: usize,
    },
}

/// Splits a text into tokens.
pub(crate) struct Lexer<'a> {
    text: &'a str,
    at: usize,
    modes: Vec<Mode<'a>>,
    /// The number of open braces, including those of template sequences.
    braces: usize,
    /// The length of the whitespace before the last token or the end of input.
    spaces: usize,
}

impl<'a> Iterator for Lexer<'a> {
    type Item = Result<Token<'a>, LexError>;

    fn next(&mut self) -> Option<Self::Item> {
        let found = self.advance()?;
        Some(found.map(|(kind, at)| Token { kind, text: &self.text[at], spaces: self.spaces }))
    }
}

impl<'a> Lexer<'a> {
    pub(crate) fn new(text: &'a str) -> Self {
        Lexer { text, at: 0, modes: Vec::new(), braces: 0, spaces: 0 }
    }

    /// Consumes one token and returns its kind and range, or `None` at the end of input.
    pub(crate) fn advance(&mut self) -> Option<Result<(Kind, Range<usize>), LexError>> {
        self.spaces = self.skip_spaces();
        let start = self.at;
        if start == self.text.len() {
            return if self.modes.is_empty() { None } else { Some(Err(LexError)) };
        }
        let kind = self.token();
        Some(kind.map(|kind| (kind, start..self.at)).ok_or(LexError))
    }

    /// Returns the offset of the next token, or of the whitespace before it.
    pub(crate) fn at(&self) -> usize {
        self.at
    }

    /// Returns the length of the whitespace before the last token or the end of input.
    pub(crate) fn spaces(&self) -> usize {
        self.spaces
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn byte(&self, ahead: usize) -> u8 {
        self.text.as_bytes().get(self.at + ahead).copied().unwrap_or(0)
    }

    fn take(&mut self, length: usize, kind: Kind) -> Option<Kind> {
        self.at += length;
        Some(kind)
    }

    /// Skips whitespace between code tokens and returns its length.
    fn skip_spaces(&mut self) -> usize {
        if matches!(self.modes.last(), Some(Mode::Quote | Mode::Heredoc { .. })) {
            return 0;
        }
        let length = length_while(self.rest().as_bytes(), |byte| matches!(byte, b' ' | b'\t'));
        self.at += length;
        length
    }

    fn token(&mut self) -> Option<Kind> {
        match self.modes.last() {
            Some(Mode::Quote) => self.in_quote(),
            Some(&Mode::Heredoc { marker, line_start }) => self.in_heredoc(marker, line_start),
            Some(Mode::Code { .. }) | None => self.in_code(),
        }
    }

    fn in_code(&mut self) -> Option<Kind> {
        match self.byte(0) {
            b'\n' => self.take(1, Kind::Newline),
            b'\r' if self.byte(1) == b'\n' => self.take(2, Kind::Newline),
            b'#' => self.line_comment(),
            b'/' if self.byte(1) == b'/' => self.line_comment(),
            b'/' if self.byte(1) == b'*' => {
                let length = self.rest()[2..].find("*/")? + 4;
                self.take(length, Kind::Comment)
            }
            b'"' => {
                self.modes.push(Mode::Quote);
                self.take(1, Kind::OpenQuote)
            }
            b'<' if self.byte(1) == b'<' => self.open_heredoc(),
            b'{' => {
                self.braces += 1;
                self.take(1, Kind::OpenBrace)
            }
            b'}' => Some(self.close_brace(1)),
            b'~' if self.byte(1) == b'}' => Some(self.close_brace(2)),
            b'0'..=b'9' => self.number(),
            byte if byte == b'_' || byte.is_ascii_alphabetic() || !byte.is_ascii() => self.ident(),
            _ => self.symbol(),
        }
    }

    fn line_comment(&mut self) -> Option<Kind> {
        let length = self.rest().find('\n').map_or(self.rest().len(), |end| end + 1);
        self.take(length, Kind::Comment)
    }

    fn close_brace(&mut self, length: usize) -> Kind {
        self.at += length;
        let ends =
            matches!(self.modes.last(), Some(Mode::Code { braces }) if *braces == self.braces);
        self.braces = self.braces.saturating_sub(1);
        if ends {
            self.modes.pop();
        }
        if ends || length == 2 { Kind::CloseTemplate } else { Kind::CloseBrace }
    }

    /// Consumes digits, dots and exponents, excluding any trailing dots.
    fn number(&mut self) -> Option<Kind> {
        let mut length = 1;
        let mut seen = 1;
        loop {
            match (self.byte(seen), self.byte(seen + 1), self.byte(seen + 2)) {
                (b'0'..=b'9', ..) => seen += 1,
                (b'.', ..) => {
                    seen += 1;
                    continue;
                }
                (b'e' | b'E', b'0'..=b'9', _) => seen += 2,
                (b'e' | b'E', b'+' | b'-', b'0'..=b'9') => seen += 3,
                _ => return self.take(length, Kind::Number),
            }
            length = seen;
        }
    }

    /// Accepts any non-ASCII character. The parser rejects those that are not letters.
    fn ident(&mut self) -> Option<Kind> {
        self.take(length_while(self.rest().as_bytes(), is_ident_byte), Kind::Ident)
    }

    fn symbol(&mut self) -> Option<Kind> {
        let (length, kind) = match (self.byte(0), self.byte(1)) {
            (b'=' | b'!' | b'>' | b'<', b'=') => (2, Kind::Operator),
            (b'&', b'&') | (b'|', b'|') => (2, Kind::Operator),
            (b'=', b'>') => (2, Kind::Other),
            (b':', b':') => (2, Kind::DoubleColon),
            (b'.', b'.') if self.byte(2) == b'.' => (3, Kind::Ellipsis),
            (b'[', _) => (1, Kind::OpenBracket),
            (b']', _) => (1, Kind::CloseBracket),
            (b'(', _) => (1, Kind::OpenParen),
            (b')', _) => (1, Kind::CloseParen),
            (b'.', _) => (1, Kind::Dot),
            (b',', _) => (1, Kind::Comma),
            (b'=', _) => (1, Kind::Equal),
            (b':', _) => (1, Kind::Colon),
            (b'?', _) => (1, Kind::Question),
            (b'!', _) => (1, Kind::Bang),
            (b'-', _) => (1, Kind::Minus),
            (b'*' | b'/' | b'%' | b'+' | b'<' | b'>', _) => (1, Kind::Operator),
            _ => return None,
        };
        self.take(length, kind)
    }

    fn open_heredoc(&mut self) -> Option<Kind> {
        let Some(line) = self.rest().find('\n').map(|end| &self.rest()[..end]) else {
            return self.symbol();
        };
        let marker = line[2..].strip_prefix('-').unwrap_or(&line[2..]);
        let marker = marker.strip_suffix('\r').unwrap_or(marker);
        let first = marker.bytes().next().unwrap_or(b' ');
        let is_name = !marker.is_empty() && marker.bytes().all(is_ident_byte);
        if first.is_ascii_digit() || first == b'-' || !is_name {
            return self.symbol();
        }
        self.modes.push(Mode::Heredoc { marker, line_start: true });
        self.take(line.len() + 1, Kind::OpenHeredoc)
    }

    fn in_quote(&mut self) -> Option<Kind> {
        match self.byte(0) {
            b'"' => {
                self.modes.pop();
                self.take(1, Kind::CloseQuote)
            }
            b'$' | b'%' if self.byte(1) == b'{' => Some(self.open_template()),
            _ => self.quoted_text(),
        }
    }

    fn open_template(&mut self) -> Kind {
        let kind = if self.byte(0) == b'$' { Kind::OpenInterpolation } else { Kind::OpenDirective };
        self.at += if self.byte(2) == b'~' { 3 } else { 2 };
        self.braces += 1;
        if let Some(Mode::Heredoc { line_start, .. }) = self.modes.last_mut() {
            *line_start = false;
        }
        self.modes.push(Mode::Code { braces: self.braces });
        kind
    }

    fn quoted_text(&mut self) -> Option<Kind> {
        let mut length = 0;
        loop {
            length += length_while(&self.rest().as_bytes()[length..], is_plain);
            match (self.byte(length), self.byte(length + 1)) {
                _ if self.at + length >= self.text.len() => return None,
                (b'"', _) | (b'$' | b'%', b'{') => return self.take(length, Kind::Quoted),
                (b'\n' | b'\r', _) => return None,
                (b'\\', _) => length += 1 + self.rest()[length + 1..].chars().next()?.len_utf8(),
                (b'$', b'$') | (b'%', b'%') if self.byte(length + 2) == b'{' => length += 3,
                _ => length += 1,
            }
        }
    }

    /// Consumes text up to the next template sequence or the end marker, or the marker itself.
    fn in_heredoc(&mut self, marker: &str, mut line_start: bool) -> Option<Kind> {
        let mut length = 0;
        loop {
            let rest = &self.rest()[length..];
            if rest.is_empty() {
                return None;
            }
            let line = rest.find('\n').map_or(rest, |end| &rest[..=end]);
            if line_start && line.trim() == marker {
                if length > 0 {
                    return self.heredoc_text(length, true);
                }
                self.modes.pop();
                let line = line.strip_suffix('\n').unwrap_or(line);
                let line = line.strip_suffix('\r').unwrap_or(line);
                return self.take(line.len(), Kind::CloseHeredoc);
            }
            match template_in(line) {
                Some(0) if length == 0 => return Some(self.open_template()),
                Some(before) => return self.heredoc_text(length + before, false),
                None => length += line.len(),
            }
            line_start = true;
        }
    }

    fn heredoc_text(&mut self, length: usize, at_line_start: bool) -> Option<Kind> {
        if let Some(Mode::Heredoc { line_start, .. }) = self.modes.last_mut() {
            *line_start = at_line_start;
        }
        self.take(length, Kind::HeredocText)
    }
}

/// Counts the leading bytes that satisfy the predicate.
fn length_while(bytes: &[u8], is_of_kind: impl Fn(u8) -> bool) -> usize {
    bytes.iter().position(|byte| !is_of_kind(*byte)).unwrap_or(bytes.len())
}

/// Returns true if a byte can be part of an identifier. The parser validates non-ASCII ones.
fn is_ident_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-') || !byte.is_ascii()
}

/// Returns true if a byte has no special meaning in a quoted string.
fn is_plain(byte: u8) -> bool {
    !matches!(byte, b'"' | b'$' | b'%' | b'\\' | b'\n' | b'\r')
}

/// Finds the start of the first template sequence in a heredoc line.
fn template_in(line: &str) -> Option<usize> {
    let bytes = line.as_bytes();
    let mut at = 0;
    while at + 1 < bytes.len() {
        match (bytes[at], bytes[at + 1]) {
            (b'$', b'$') | (b'%', b'%') if bytes.get(at + 2) == Some(&b'{') => at += 3,
            (b'$' | b'%', b'{') => return Some(at),
            _ => at += 1,
        }
    }
    None
}
