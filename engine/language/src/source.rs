//! Source texts of a configuration, and positions in them.

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use unicode_segmentation::UnicodeSegmentation;

use crate::syntax::{Kind, Lexer};

/// The block types allowed at the top level of a file.
pub(crate) const TOP: &[&str] =
    &["data", "import", "locals", "module", "output", "quorate", "removed", "resource", "variable"];

/// Identifies one source text within [`Sources`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SourceId(pub u32);

/// A byte range in one source text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Span {
    /// The text the range is in.
    pub source: SourceId,
    /// The position of the first byte.
    pub start: u32,
    /// The position after the last byte.
    pub end: u32,
}

impl Span {
    /// Creates a span from a parser byte range.
    pub fn new(source: SourceId, range: Range<usize>) -> Self {
        Span { source, start: clamped(range.start), end: clamped(range.end) }
    }

    /// The span from the start of `self` to the end of `other`.
    pub fn to(self, other: Span) -> Span {
        Span { end: other.end.max(self.end), ..self }
    }
}

fn clamped(byte: usize) -> u32 {
    u32::try_from(byte).unwrap_or(u32::MAX)
}

/// A 1-based line and column. Columns count grapheme clusters, as editors and Terraform do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The line, from 1.
    pub line: u32,
    /// Column in grapheme clusters, from 1.
    pub column: u32,
    /// Byte offset, from 0.
    pub byte: u32,
}

/// A source file with an index for fast position lookups.
#[derive(Debug, Default)]
pub struct SourceText {
    /// The display name: a path relative to the working directory.
    pub name: String,
    /// The whole text.
    pub text: Arc<str>,
    /// The byte offset of each line. Like `outline`, it is computed on first use.
    line_starts: OnceLock<Vec<u32>>,
    /// The unindented lines, each with the header of the block that it opens, if any.
    outline: OnceLock<Vec<(u32, Option<String>)>>,
}

impl SourceText {
    fn line_starts(&self) -> &[u32] {
        self.line_starts.get_or_init(|| {
            let breaks = self.text.bytes().enumerate().filter(|(_, byte)| *byte == b'\n');
            std::iter::once(0).chain(breaks.map(|(offset, _)| offset as u32 + 1)).collect()
        })
    }

    /// Returns the line and column of a byte offset.
    pub fn position(&self, byte: u32) -> Position {
        let byte = byte.min(self.text.len() as u32);
        let line = self.line_starts().partition_point(|start| *start <= byte).max(1);
        let start = self.line_starts()[line - 1];
        let before = self.text.get(start as usize..byte as usize).unwrap_or("");
        Position { line: line as u32, column: before.graphemes(true).count() as u32 + 1, byte }
    }

    /// Returns the nearest character boundary at or before `byte`.
    pub fn floor(&self, byte: u32) -> u32 {
        self.text.floor_char_boundary(byte as usize) as u32
    }

    /// Returns the byte offset of a 1-based line.
    pub fn line_start(&self, line: u32) -> u32 {
        let index = (line.max(1) - 1) as usize;
        self.line_starts().get(index).copied().unwrap_or(self.text.len() as u32)
    }

    /// Returns the header of the top-level block that contains a line. Relies on indentation:
    /// top-level blocks start in the first column, and their contents do not.
    pub fn header(&self, line: u32) -> Option<&str> {
        let outline = self.outline.get_or_init(|| self.outline());
        let (_, header) =
            outline[..outline.partition_point(|(begins, _)| *begins <= line)].last()?;
        header.as_deref()
    }

    fn outline(&self) -> Vec<(u32, Option<String>)> {
        let inside = |text: &str| text.is_empty() || text.starts_with([' ', '\t', '}', '#', '/']);
        let lines = (1..=self.line_starts().len() as u32).map(|line| (line, self.line(line)));
        lines.filter(|(_, text)| !inside(text)).map(|(line, text)| (line, block(text))).collect()
    }

    /// Returns the text of a 1-based line, without its line break.
    pub fn line(&self, line: u32) -> &str {
        let start = self.line_start(line);
        let end = self.line_start(line.max(1) + 1);
        self.text[start as usize..end as usize].trim_end_matches(['\n', '\r'])
    }
}

/// Returns the header of the block that a line opens, such as `resource "host_file" "motd"`.
fn block(line: &str) -> Option<String> {
    let is_block = |name: &str| TOP.contains(&name) || matches!(name, "check" | "terraform");
    let mut header = String::new();
    for token in Lexer::new(line) {
        let token = token.ok()?;
        match token.kind {
            Kind::Ident if header.is_empty() && is_block(token.text) => {
                header.push_str(token.text);
            }
            _ if header.is_empty() => return None,
            Kind::Ident => header.push_str(&format!(" \"{}\"", token.text)),
            Kind::OpenQuote => header.push_str(" \""),
            Kind::Quoted | Kind::CloseQuote => header.push_str(token.text),
            Kind::Comment => {}
            Kind::OpenBrace => return Some(header),
            _ => return None,
        }
    }
    None
}

/// All source files of one run. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    texts: Vec<Arc<SourceText>>,
}

impl Sources {
    /// Adds a source file and returns its ID.
    pub fn add(&mut self, name: impl Into<String>, text: impl Into<Arc<str>>) -> SourceId {
        let text = SourceText { name: name.into(), text: text.into(), ..SourceText::default() };
        self.texts.push(Arc::new(text));
        SourceId(self.texts.len() as u32 - 1)
    }

    /// Returns the source file with the given ID.
    pub fn get(&self, id: SourceId) -> Option<&SourceText> {
        self.texts.get(id.0 as usize).map(|text| &**text)
    }

    /// Returns the text of a span, or an empty string if the span is out of range.
    pub fn snippet(&self, span: Span) -> &str {
        let text = self.get(span.source).map_or("", |source| &*source.text);
        text.get(span.start as usize..span.end as usize).unwrap_or("")
    }

    /// Formats the file and line of a span: `main.hcl:3`.
    pub fn location(&self, span: Span) -> String {
        let Some(source) = self.get(span.source) else { return String::new() };
        format!("{}:{}", source.name, source.position(span.start).line)
    }

    /// Formats the file and line range of a span: `main.hcl:3` or `main.hcl:3-7`.
    pub fn lines(&self, span: Span) -> String {
        let place = self.location(span);
        let Some(source) = self.get(span.source) else { return place };
        let first = source.position(span.start).line;
        let last = source.position(span.end.saturating_sub(1)).line;
        if last > first { format!("{place}-{last}") } else { place }
    }

    /// Returns all source files in the order they were added.
    pub fn iter(&self) -> impl Iterator<Item = &SourceText> {
        self.texts.iter().map(|text| &**text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_count_characters_from_one() {
        let mut sources = Sources::default();
        let id = sources.add("a.hcl", "é = 1\r\nb = \"x\"\n");
        let text = sources.get(id).unwrap();
        assert_eq!(text.position(0), Position { line: 1, column: 1, byte: 0 });
        assert_eq!(text.position(3), Position { line: 1, column: 3, byte: 3 });
        assert_eq!(text.position(8), Position { line: 2, column: 1, byte: 8 });
        assert_eq!(text.line(1), "é = 1");
        assert_eq!(text.line(2), "b = \"x\"");
        assert_eq!(text.line(9), "");
    }
}
