//! Whitespace within lines: indentation, spacing between tokens, and the alignment of `=` and
//! comments in adjacent lines.

use std::ops::Range;

use unicode_segmentation::UnicodeSegmentation as _;

use crate::syntax::token::{Kind, Token};

/// A line as three token ranges: the leading tokens, an assignment that is complete on this line,
/// and a trailing comment. The last two may be empty.
pub(super) struct Line {
    pub(super) lead: Range<usize>,
    pub(super) assign: Range<usize>,
    pub(super) comment: Range<usize>,
}

/// Splits tokens into lines. A multi-line template or heredoc counts as part of one line.
pub(super) fn lines(tokens: &[Token<'_>]) -> Vec<Line> {
    let mut end = 0;
    let next = |part: &[Token<'_>]| {
        end += part.len();
        line(tokens, end - part.len()..end)
    };
    tokens.split_inclusive(|token| token.ends_line()).map(next).collect()
}

fn line(tokens: &[Token<'_>], range: Range<usize>) -> Line {
    let mut lead = range.clone();
    let mut comment = range.end..range.end;
    if range.len() > 1 && tokens[range.end - 1].kind == Kind::Comment {
        lead.end -= 1;
        comment.start -= 1;
    }
    let equal = lead.clone().skip(1).find(|index| tokens[*index].kind == Kind::Equal);
    let assign = match equal {
        // An expression that continues on the next line is not aligned.
        Some(equal) if brackets(&tokens[equal..lead.end]) == 0 => equal..lead.end,
        _ => lead.end..lead.end,
    };
    lead.end = assign.start;
    Line { lead, assign, comment }
}

/// Returns the number of opening brackets minus the number of closing ones.
fn brackets(tokens: &[Token<'_>]) -> i32 {
    tokens.iter().map(|token| token.kind.brackets()).sum()
}

/// Indents each line by two spaces per earlier line that still has unclosed brackets.
pub(super) fn indent(tokens: &mut [Token<'_>], lines: &[Line]) {
    // The number of unclosed brackets of each such line.
    let mut open = Vec::new();
    for line in lines {
        let first = line.lead.start;
        if tokens[first].kind == Kind::Newline {
            tokens[first].spaces = 0;
            continue;
        }
        let lead = &tokens[line.lead.clone()];
        let heredoc = lead.iter().position(|token| token.kind == Kind::OpenHeredoc);
        let lead = heredoc.map_or(lead, |opening| &lead[..=opening]);
        let net = brackets(lead) + brackets(&tokens[line.assign.clone()]);
        if net < 0 {
            close(&mut open, net.unsigned_abs());
        }
        tokens[first].spaces = 2 * open.len();
        if net > 0 {
            open.push(net.unsigned_abs());
        }
    }
}

fn close(open: &mut Vec<u32>, mut closed: u32) {
    while closed > 0 {
        match open.last_mut() {
            Some(last) if closed < *last => {
                *last -= closed;
                return;
            }
            Some(last) => closed -= *last,
            None => return,
        }
        open.pop();
    }
}

/// Aligns the assignments and comments of consecutive lines.
pub(super) fn align(tokens: &mut [Token<'_>], lines: &[Line]) {
    column(tokens, lines, |line| &line.assign, |line| line.lead.clone());
    // Comments come second, because their column depends on the aligned assignments.
    column(tokens, lines, |line| &line.comment, |line| line.lead.start..line.assign.end);
}

/// Aligns one cell in each run of lines that have it.
fn column(
    tokens: &mut [Token<'_>],
    lines: &[Line],
    cell: impl Fn(&Line) -> &Range<usize>,
    before: impl Fn(&Line) -> Range<usize>,
) {
    for run in lines.chunk_by(|a, b| cell(a).is_empty() == cell(b).is_empty()) {
        if run.first().is_none_or(|line| cell(line).is_empty()) {
            continue;
        }
        let widths: Vec<usize> = run.iter().map(|line| width(&tokens[before(line)])).collect();
        let widest = widths.iter().copied().max().unwrap_or(0);
        for (line, width) in run.iter().zip(widths) {
            tokens[cell(line).start].spaces = widest - width + 1;
        }
    }
}

/// Returns the width of the tokens, counting one column per grapheme cluster.
fn width(tokens: &[Token<'_>]) -> usize {
    tokens.iter().map(|token| token.spaces + columns(token.text)).sum()
}

fn columns(text: &str) -> usize {
    if text.is_ascii() && !text.contains('\r') { text.len() } else { text.graphemes(true).count() }
}

/// Sets one space or none between the tokens of each cell.
pub(super) fn space(tokens: &mut [Token<'_>], lines: &[Line]) {
    for line in lines {
        for cell in [&line.lead, &line.assign] {
            let mut before = None;
            for index in cell.start..cell.end.saturating_sub(1) {
                let wanted = between(before, &tokens[index], tokens[index + 1].kind)
                    || separates_numbers(&tokens[index..cell.end]);
                before = Some(tokens[index].kind);
                tokens[index + 1].spaces = usize::from(wanted);
            }
        }
    }
}

/// Returns true if a space belongs between `token` and the next one. The first matching rule wins.
fn between(before: Option<Kind>, token: &Token<'_>, after: Kind) -> bool {
    use Kind::*;
    match (token.kind, after) {
        (_, Newline)
        | (Ident, OpenParen | DoubleColon)
        | (DoubleColon, Ident)
        | (Dot, _)
        | (_, Dot | Comma | Ellipsis) => false,
        (Comma, _) => true,
        (Quoted | HeredocText | OpenQuote | OpenHeredoc, _)
        | (_, Quoted | HeredocText | CloseQuote | CloseHeredoc) => false,
        // In `for x in [y]`, the bracket is not an index.
        (Ident, _) if token.text == "in" && before == Some(Ident) => true,
        (Ident | Number, OpenBracket) => false,
        (kind, OpenBracket) if kind.brackets() < 0 => false,
        (Bang, _) => false,
        (Minus, _) => !is_sign_after(before),
        (OpenBrace, CloseBrace) => false,
        (OpenBrace, _) | (_, CloseBrace) => true,
        // An object alone in a template: `${ {} }`.
        (OpenInterpolation | OpenDirective, OpenBrace) | (CloseBrace, CloseTemplate) => true,
        (CloseTemplate, OpenInterpolation | OpenDirective) => false,
        (kind, after) => kind.brackets() <= 0 && after.brackets() >= 0,
    }
}

/// Returns true if removing a space would merge two numbers, as in `1 .5`.
fn separates_numbers(tokens: &[Token<'_>]) -> bool {
    let [number, dot, after, ..] = tokens else { return false };
    let exponent = after.text.strip_prefix(['e', 'E']).unwrap_or("");
    let exponent = exponent.trim_start_matches('-').starts_with(|c: char| c.is_ascii_digit());
    let digits = after.kind == Kind::Number || after.kind == Kind::Ident && exponent;
    number.kind == Kind::Number && dot.kind == Kind::Dot && dot.spaces > 0 && digits
}

/// Returns true if a minus after the token `before` is a unary sign rather than a subtraction.
fn is_sign_after(before: Option<Kind>) -> bool {
    use Kind::*;
    match before {
        None | Some(OpenParen | OpenBrace | OpenBracket | Equal | Colon | Comma) => true,
        Some(kind) => matches!(kind, Question | Operator | Minus | Bang),
    }
}
