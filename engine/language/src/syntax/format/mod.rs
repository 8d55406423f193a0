//! Formats configuration files like `terraform fmt`.
//!
//! The formatter works on tokens and changes only whitespace. The contents of templates, heredocs
//! and comments are preserved.

mod lines;
#[cfg(test)]
mod property_tests;
#[cfg(test)]
mod tests;

use crate::diag::Diagnostic;
use crate::source::SourceId;
use crate::syntax::lexer::Lexer;
use crate::syntax::parse_body;
use crate::syntax::token::Token;

/// Formats a file. Formatting preserves meaning and is idempotent.
///
/// # Errors
/// Returns the syntax error if the text is not valid HCL.
pub fn format(text: &str, source: SourceId) -> Result<String, Box<Diagnostic>> {
    parse_body(text, source)?;
    let mut formatted = String::with_capacity(text.len());
    let mut lexer = Lexer::new(text);
    let mut tokens: Vec<_> = lexer.by_ref().collect::<Result<_, _>>().map_err(|_| failed())?;
    let lines = lines::lines(&tokens);
    lines::indent(&mut tokens, &lines);
    lines::space(&mut tokens, &lines);
    lines::align(&mut tokens, &lines);
    write(&tokens, &mut formatted);
    if !round_trips(&formatted, &tokens) {
        return Err(failed());
    }
    formatted.extend(std::iter::repeat_n(' ', lexer.spaces()));
    Ok(formatted)
}

/// Builds the internal error for a valid file that cannot be formatted.
fn failed() -> Box<Diagnostic> {
    let detail = "The file is valid, but the formatter could not process it. It was not changed.";
    Box::new(Diagnostic::bug("Formatting failed", detail))
}

fn write(tokens: &[Token<'_>], text: &mut String) {
    for token in tokens {
        text.extend(std::iter::repeat_n(' ', token.spaces));
        text.push_str(token.text);
    }
}

/// Returns true if `text` lexes to exactly these tokens. Guards against data loss.
fn round_trips(text: &str, tokens: &[Token<'_>]) -> bool {
    let mut written = Lexer::new(text);
    let is_same = |token: &Token<'_>| {
        let read = written.next();
        matches!(read, Some(Ok(read)) if read.kind == token.kind && read.text == token.text)
    };
    tokens.iter().all(is_same) && written.next().is_none()
}
