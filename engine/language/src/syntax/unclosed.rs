//! Finds unclosed brackets, strings and heredocs.

use std::ops::Range;

use super::{Kind, Lexer};

/// A delimiter that is never closed, or that is closed by the wrong character.
#[derive(Debug, PartialEq)]
pub(super) struct Unclosed {
    pub(super) at: Range<usize>,
    pub(super) detail: String,
}

pub(super) type Open = (Kind, Range<usize>);

/// Returns the unclosed delimiter that most likely caused an error.
pub(super) fn find(text: &str) -> Option<Unclosed> {
    let open = match left_open(text) {
        Ok(open) => open,
        Err(problem) => return Some(problem),
    };
    // A quote after `"${` was probably meant to end the outer string, so report the `${`.
    for pair in open.windows(2) {
        if let [(Kind::OpenQuote, _), inner @ (kind, _)] = pair
            && kind.brackets() == 1
        {
            return Some(unclosed(text, inner));
        }
    }
    open.last().map(|open| unclosed(text, open))
}

/// Returns true if more lines could complete the text, because it has an open bracket, heredoc or
/// interpolation.
pub fn is_unfinished(text: &str) -> bool {
    // A quoted string cannot be closed on a later line.
    let open = left_open(&format!("{text}\n")).unwrap_or_default();
    open.last().is_some_and(|(kind, _)| *kind != Kind::OpenQuote)
}

/// Trims leading and trailing comments and whitespace.
pub fn without_comments(text: &str) -> &str {
    let mut lexer = Lexer::new(text);
    let mut extent: Option<Range<usize>> = None;
    while let Some(token) = lexer.advance() {
        match token {
            Ok((Kind::Newline | Kind::Comment, _)) => {}
            Ok((_, at)) => extent = Some(extent.map_or(at.start, |extent| extent.start)..at.end),
            Err(_) => return text.trim_end(),
        }
    }
    extent.and_then(|extent| text.get(extent)).unwrap_or("")
}

/// Returns the delimiters still open at the end. Fails on a mismatched closing delimiter.
fn left_open(text: &str) -> Result<Vec<Open>, Unclosed> {
    let mut lexer = Lexer::new(text);
    let mut open: Vec<Open> = Vec::new();
    while let Some(token) = lexer.advance() {
        let Ok((kind, at)) = token else {
            // Everything after an invalid character is ignored.
            let in_text = open.last().is_some_and(|(kind, _)| kind.brackets() == 0);
            if !in_text && lexer.at() < text.len() {
                open.clear();
            }
            break;
        };
        match kind.depth() {
            1 => open.push((kind, at)),
            -1 => match open.pop() {
                Some((opened, _)) if closing(opened) == kind => {}
                Some(open) => return Err(unclosed(text, &open)),
                None => {
                    let closed = &text[at.clone()];
                    let detail = format!("This {closed:?} has no matching opening bracket.");
                    return Err(Unclosed { at, detail });
                }
            },
            _ => {}
        }
    }
    Ok(open)
}

pub(super) fn closing(opened: Kind) -> Kind {
    match opened {
        Kind::OpenBrace => Kind::CloseBrace,
        Kind::OpenBracket => Kind::CloseBracket,
        Kind::OpenParen => Kind::CloseParen,
        Kind::OpenQuote => Kind::CloseQuote,
        Kind::OpenHeredoc => Kind::CloseHeredoc,
        _ => Kind::CloseTemplate,
    }
}

pub(super) fn unclosed(text: &str, (kind, at): &Open) -> Unclosed {
    let written = text[at.clone()].trim_end();
    let close = match kind {
        Kind::OpenBracket => "]",
        Kind::OpenParen => ")",
        _ => "}",
    };
    let detail = match kind {
        Kind::OpenQuote => {
            "This quoted string is not closed on its line. Add the closing quote.".to_owned()
        }
        Kind::OpenHeredoc => {
            let name = written.trim_start_matches(['<', '-']);
            format!("This heredoc is never closed. Add a line that contains only {name}.")
        }
        Kind::OpenInterpolation | Kind::OpenDirective => format!(
            "This \"{written}\" is never closed. Add the \"}}\", or escape it as \"{}{written}\" \
             to use it literally.",
            &written[..1]
        ),
        _ => format!("This \"{written}\" is never closed. Add the \"{close}\"."),
    };
    Unclosed { at: at.start..at.start + written.len(), detail }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn balanced_input_has_no_unclosed_delimiter() {
        for text in [
            "",
            "a = \"x ${y[\"k\"]} %{if a}b%{else}c%{endif}\"\n",
            "a = <<-EOT\n  \" ( [ {\n  %{ for x in y ~}\n  ${x}\n  %{ endfor }\n  EOT\n",
            "# ( \" \n/* [ */ // {\n",
            "a = \"\\\" $${ %%{ { ( \"",
            "a = 1 < 2 ? f(b) : (c)",
        ] {
            assert_eq!(find(text), None, "{text}");
        }
    }

    #[test]
    fn surrounding_comments_are_trimmed() {
        for (text, expected) in [
            ("1 + 1 # x", "1 + 1"),
            ("/* [ */ a /* b */ c // \"", "a /* b */ c"),
            ("<<E\n# x\nE\n # y", "<<E\n# x\nE"),
            ("\"# x\"", "\"# x\""),
            ("\"${ /* } */ 1}\" ", "\"${ /* } */ 1}\""),
            (" # ", ""),
            (")# x", ")"),
        ] {
            assert_eq!(without_comments(text), expected, "{text}");
        }
    }

    #[test]
    fn unbalanced_delimiter_is_located() {
        for (text, start) in [("a = f(1, [2)", 9), ("a = )", 4), ("a = \"é${x", 7)] {
            assert_eq!(find(text).map(|found| found.at.start), Some(start), "{text}");
        }
    }
}
