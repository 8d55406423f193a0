//! Checks that operands and operators alternate.

use std::ops::Range;

use super::{Checked, Scope, refuse};
use crate::syntax::Kind;

/// The place after a token, which determines what may follow.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Position {
    /// Before an item, which is optional.
    Start,
    /// After `[` or `{`, where `for` is a keyword.
    Collection,
    /// After `%{`.
    Directive,
    /// After the keyword `for`.
    For,
    /// After the dot of a traversal.
    Dot,
    /// After any other token that needs an operand.
    Operator,
    /// After an operand.
    Value,
}

impl Position {
    /// Returns the position after the token `word`, or fails if it cannot stand here.
    pub(super) fn after(
        self,
        kind: Kind,
        word: &str,
        scope: &Scope,
        at: &Range<usize>,
    ) -> Checked<Position> {
        use Position::{Collection, Directive, Dot, For, Operator, Start, Value};
        let is_header = *scope == Scope::Header;
        Ok(match (self, kind) {
            (Start | Collection | Value, _) if kind.depth() == -1 => Value,
            (_, Kind::OpenInterpolation) => Operator,
            (_, Kind::OpenDirective) => Directive,
            (_, Kind::Ident) if is_header => Value,
            (Value, Kind::OpenQuote | Kind::OpenBrace) if is_header => Start,
            (Value, Kind::Equal) => Operator,
            _ if is_header => {
                let detail = "Expected an argument, as in name = value, or a block.";
                return refuse("Argument or block definition required", detail, at);
            }
            (Collection | Directive, _) if word == "for" => For,
            (Value | Directive, _) if matches!(word, "if" | "in") => Operator,
            (Collection | Dot, _) if word == "*" => Value,
            (For, _) if kind != Kind::Ident => return missing_operand(at),
            (_, Kind::OpenParen) => Start,
            (_, Kind::OpenBracket) => Collection,
            (_, Kind::Minus) => Operator,
            (Value, _) => return after_value(kind, scope, at),
            (_, Kind::Ident | Kind::Number) => Value,
            (_, Kind::OpenQuote | Kind::OpenHeredoc) => Start,
            (_, Kind::OpenBrace) => Collection,
            (_, Kind::Bang) => Operator,
            _ => return missing_operand(at),
        })
    }

    /// Fails if a line or the text cannot end here.
    pub(super) fn end_line(self, at: &Range<usize>) -> Checked {
        match self {
            Position::Start | Position::Collection | Position::Value => Ok(()),
            _ => refuse("Invalid expression", "The line ends before the expression does.", at),
        }
    }
}

fn after_value(kind: Kind, scope: &Scope, at: &Range<usize>) -> Checked<Position> {
    match kind {
        Kind::Comma => Ok(Position::Start),
        Kind::Dot => Ok(Position::Dot),
        Kind::Ellipsis => Ok(Position::Value),
        Kind::Operator | Kind::Question | Kind::Colon | Kind::DoubleColon | Kind::Other => {
            Ok(Position::Operator)
        }
        _ if *scope == Scope::Key => {
            let detail = "Put an equals sign between the key and its value, as in key = value.";
            refuse("Missing equals sign", detail, at)
        }
        _ => {
            let detail = "Two values follow each other. Separate items with commas, and arguments \
                          with line breaks.";
            refuse("Missing separator", detail, at)
        }
    }
}

fn missing_operand(at: &Range<usize>) -> Checked<Position> {
    refuse("Invalid expression", "Expected a name or a value here.", at)
}
