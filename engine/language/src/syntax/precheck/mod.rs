//! Prepares a text for hcl-edit, in one pass over its tokens.
//!
//! hcl-edit checks the grammar. This pass hides the comments and line breaks that it treats
//! differently from `hclsyntax/spec.md`. It also rejects the invalid input that hcl-edit would
//! accept, or on which it would backtrack, which takes exponential time in nested expressions.
//!
//! A second parser could word errors as Terraform does, and was rejected in favor of this pass.

mod literals;
mod sequence;
#[cfg(test)]
mod tests;

use std::ops::Range;

use super::unclosed::{Open, closing, unclosed};
use super::{Kind, Lexer};
use sequence::Position;

/// The maximum number of tokens. Each takes a few hundred bytes in the syntax tree.
const MAX_TOKENS: usize = 8 << 20;

/// The first syntax error in a text.
#[derive(Debug, PartialEq)]
pub(super) struct SyntaxError {
    pub(super) summary: &'static str,
    pub(super) detail: String,
    /// The part of the text to underline.
    pub(super) at: Range<usize>,
}

type Checked<T = ()> = Result<T, SyntaxError>;

fn refuse<T>(summary: &'static str, detail: impl Into<String>, at: &Range<usize>) -> Checked<T> {
    Err(SyntaxError { summary, detail: detail.into(), at: at.clone() })
}

/// The grammar rule that a text must match.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum EntryPoint {
    /// Arguments and blocks.
    Body,
    /// One expression.
    Expression,
}

/// What the tokens between a pair of delimiters belong to.
#[derive(Debug, PartialEq)]
enum Scope {
    /// A body, before the `=` or `{` of the current line.
    Header,
    /// A body, after the `=` of an argument.
    Argument,
    /// An object, before the `=` or `:` of the current item. Line breaks may separate the items.
    Key,
    /// An object, after the `=` or `:` of an item.
    Item,
    /// Any other expression, in which line breaks are ignored.
    Expression,
    /// A template, with the keywords of its open directives.
    Template(Vec<Range<usize>>),
}

struct Pass<'a> {
    text: &'a str,
    /// The input for hcl-edit.
    masked: Vec<u8>,
    scope: Scope,
    /// The open delimiters, each with the scope around it.
    open: Vec<(Open, Scope)>,
    position: Position,
}

/// Returns the input for hcl-edit, with all byte offsets preserved.
///
/// # Errors
/// Returns the first error that the tokens show.
pub(super) fn check(text: &str, entry: EntryPoint) -> Checked<String> {
    let mut lexer = Lexer::new(text);
    let scope = if entry == EntryPoint::Body { Scope::Header } else { Scope::Expression };
    let position = Position::Start;
    let mut pass = Pass { text, masked: text.into(), scope, open: Vec::new(), position };
    for (count, (kind, at)) in std::iter::from_fn(|| lexer.advance()?.ok()).enumerate() {
        if count == MAX_TOKENS {
            let detail = format!("The file has more than {MAX_TOKENS} tokens. Split it.");
            return refuse("File too large", detail, &at);
        }
        pass.token(kind, &at)?;
    }
    pass.end(lexer.at())?;
    // Only whole tokens were replaced, so nothing is lost.
    Ok(String::from_utf8_lossy(&pass.masked).into_owned())
}

impl Pass<'_> {
    fn token(&mut self, kind: Kind, at: &Range<usize>) -> Checked {
        let word = &self.text[at.clone()];
        match kind {
            Kind::Newline | Kind::Comment => return self.trivia(at),
            Kind::Quoted => return literals::escapes(word, at.start),
            Kind::HeredocText => {
                let heredoc = self.open.last().map(|((_, open), _)| &self.text[open.clone()]);
                return heredoc.map_or(Ok(()), |open| literals::heredoc(self.text, open, at));
            }
            Kind::Ident => literals::name(word, at.start)?,
            Kind::Number => literals::number(word, self.position == Position::Dot, at)?,
            _ => {}
        }
        if self.position == Position::Directive {
            self.directive(word, at)?;
        }
        self.position = self.position.after(kind, word, &self.scope, at)?;
        match kind.depth() {
            1 => self.enter(kind, at),
            -1 => self.leave(kind, at)?,
            _ if self.position == Position::For => self.scope = Scope::Expression,
            _ if kind == Kind::Equal && self.scope == Scope::Header => self.scope = Scope::Argument,
            _ if kind == Kind::Comma && self.scope == Scope::Item => self.scope = Scope::Key,
            _ if matches!(kind, Kind::Equal | Kind::Colon) && self.scope == Scope::Key => {
                self.scope = Scope::Item;
            }
            _ => {}
        }
        Ok(())
    }

    /// Hides a comment or line break, except for a line break that ends an item.
    fn trivia(&mut self, at: &Range<usize>) -> Checked {
        self.masked[at.clone()].fill(b' ');
        if self.scope == Scope::Expression || !self.text[at.clone()].ends_with('\n') {
            return Ok(());
        }
        self.position.end_line(at)?;
        if !matches!(self.scope, Scope::Key | Scope::Item) {
            self.masked[at.end - 1] = b'\n';
            self.scope = Scope::Header;
            self.position = Position::Start;
        } else if self.position == Position::Value {
            // After some values, hcl-edit would parse a bracketed key as a continuation.
            self.masked[at.end - 1] = b',';
            self.scope = Scope::Key;
            self.position = Position::Start;
        }
        Ok(())
    }

    fn enter(&mut self, kind: Kind, at: &Range<usize>) {
        let inner = match kind {
            Kind::OpenBrace if self.scope == Scope::Header => Scope::Header,
            Kind::OpenBrace => Scope::Key,
            Kind::OpenQuote | Kind::OpenHeredoc => Scope::Template(Vec::new()),
            _ => Scope::Expression,
        };
        self.open.push(((kind, at.clone()), std::mem::replace(&mut self.scope, inner)));
    }

    fn leave(&mut self, kind: Kind, at: &Range<usize>) -> Checked {
        self.check_directives_closed()?;
        let Some(((_, open), outer)) = self.open.pop_if(|((open, _), _)| closing(*open) == kind)
        else {
            self.check_delimiters_closed()?;
            return refuse("Unexpected bracket", "There is no matching opening bracket.", at);
        };
        // Given an empty heredoc, hcl-edit would run on to the end of the next one.
        if kind == Kind::CloseHeredoc && open.end == at.start {
            self.masked[open.start..at.end].fill(b' ');
            self.masked[open.start..open.start + 2].fill(b'"');
        }
        self.scope = outer;
        Ok(())
    }

    /// Checks the keyword after a `%{` against the open directives of its template.
    fn directive(&mut self, word: &str, at: &Range<usize>) -> Checked {
        let Some((_, Scope::Template(open))) = self.open.last_mut() else { return Ok(()) };
        match (open.last().map(|keyword| &self.text[keyword.clone()]), word) {
            (_, "if" | "for") => open.push(at.clone()),
            (Some("if"), "else") => {}
            (Some("if"), "endif") | (Some("for"), "endfor") => drop(open.pop()),
            (innermost, _) => {
                let end = innermost.map(|name| format!(" or \"end{name}\"")).unwrap_or_default();
                let detail = format!("Expected \"if\" or \"for\"{end}.");
                return refuse("Invalid template directive", detail, at);
            }
        }
        Ok(())
    }

    /// Checks the place at which the lexer stopped.
    fn end(&self, at: usize) -> Checked {
        if at < self.text.len() && !matches!(self.scope, Scope::Template(_)) {
            return literals::invalid_character(&self.text[at..], at);
        }
        self.check_delimiters_closed()?;
        self.position.end_line(&(at..at))
    }

    fn check_delimiters_closed(&self) -> Checked {
        let found = self.open.last().map(|(open, _)| unclosed(self.text, open));
        found.map_or(Ok(()), |open| refuse("Unclosed delimiter", open.detail, &open.at))
    }

    fn check_directives_closed(&self) -> Checked {
        let Scope::Template(open) = &self.scope else { return Ok(()) };
        let Some(at) = open.last() else { return Ok(()) };
        let detail = format!("This directive has no matching end{}.", &self.text[at.clone()]);
        refuse("Unexpected end of template", detail, at)
    }
}
