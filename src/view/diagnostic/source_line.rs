//! The source line of a diagnostic, truncated around the highlighted span to fit the width.

use quorate_engine::diag::Diagnostic;
use quorate_engine::redact;
use quorate_engine::source::{SourceText, Sources, Span};
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

use crate::wording::text::clean;

/// The tab width.
const TAB: usize = 4;

/// A source line with a highlighted span.
pub struct Snippet<'s> {
    /// The file name.
    pub name: &'s str,
    /// The line number, starting at 1.
    pub line: u32,
    /// The header of the enclosing block: `resource "host_file" "motd"`.
    pub header: Option<String>,
    before: String,
    marked: String,
    after: String,
}

impl<'s> Snippet<'s> {
    /// Returns the first line of a diagnostic's span.
    pub fn of(diagnostic: &Diagnostic, sources: &'s Sources) -> Option<Snippet<'s>> {
        let span = diagnostic.span?;
        let source = sources.get(span.source)?;
        let line = source.position(span.start).line;
        let text = source.line(line);
        let (start, end) = within_line(source, text, span)?;
        let text = redact::misplaced_secrets(text);
        let mut column = 0;
        let mut part = |text: &str| expand(text, &mut column);
        Some(Snippet {
            name: &source.name,
            line,
            header: source.header(line).map(|header| clean(header).into_owned()),
            before: part(&text[..start]),
            marked: part(&text[start..end]),
            after: part(&text[end..]),
        })
    }

    /// Returns the text before, in and after the span, truncated to `max_width` columns in total.
    pub fn cut(&self, max_width: usize) -> [String; 3] {
        let marked = head(&self.marked, max_width);
        let free = max_width.saturating_sub(marked.width());
        // Prefer the text before the span, but show some of both sides.
        let reserved = self.after.width().min(free / 3);
        let before = tail(&self.before, free - reserved);
        let after = head(&self.after, free.saturating_sub(before.width()));
        [before, marked, after]
    }
}

/// Returns the span's byte range within the line, or `None` if it is invalid.
fn within_line(source: &SourceText, text: &str, span: Span) -> Option<(usize, usize)> {
    let line_start = (text.as_ptr() as usize).checked_sub(source.text.as_ptr() as usize)?;
    let start = (span.start as usize).checked_sub(line_start)?.min(text.len());
    let end = (span.end as usize).saturating_sub(line_start).clamp(start, text.len());
    if text.is_char_boundary(start) && text.is_char_boundary(end) {
        Some((start, end))
    } else {
        None
    }
}

/// Expands tabs and escapes control characters. `column` tracks the current column.
fn expand(text: &str, column: &mut usize) -> String {
    let mut out = String::new();
    for part in text.split_inclusive('\t') {
        let plain = clean(part.trim_end_matches('\t'));
        out.push_str(&plain);
        *column += plain.width();
        if part.ends_with('\t') {
            let fill = TAB - *column % TAB;
            out.push_str(&" ".repeat(fill));
            *column += fill;
        }
    }
    out
}

/// Truncates the end of the text, with an ellipsis.
fn head(text: &str, max_width: usize) -> String {
    if text.width() <= max_width {
        return text.to_owned();
    }
    let kept = text.chars().take(kept(text.chars(), max_width));
    if max_width == 0 { String::new() } else { kept.chain(['…']).collect() }
}

/// Truncates the start of the text, with an ellipsis.
fn tail(text: &str, max_width: usize) -> String {
    if text.width() <= max_width {
        return text.to_owned();
    }
    let skip = text.chars().count() - kept(text.chars().rev(), max_width);
    let kept = text.chars().skip(skip);
    if max_width == 0 { String::new() } else { ['…'].into_iter().chain(kept).collect() }
}

/// Counts the characters that fit next to an ellipsis.
fn kept(chars: impl Iterator<Item = char>, max_width: usize) -> usize {
    let mut used = 1;
    let fits = |c: &char| {
        used += c.width().unwrap_or(0);
        used <= max_width
    };
    chars.take_while(fits).count()
}
