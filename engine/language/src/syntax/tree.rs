//! Parses source text into syntax trees with normalized template literals.

use std::str::FromStr;
use std::sync::Arc;

use hcl::edit::Span as _;
use hcl::edit::expr::Expression;
use hcl::edit::parser::Error;
use hcl::edit::structure::Body;
use hcl::edit::visit_mut::VisitMut as _;

use super::precheck::{self, EntryPoint, SyntaxError};
use super::template_literals::Normalizer;
use super::unclosed;
use crate::diag::Diagnostic;
use crate::source::{SourceId, Span};

/// An expression and the source file that it came from.
#[derive(Clone, Debug)]
pub struct Expr {
    /// The source file that the spans refer to.
    pub source: SourceId,
    /// The syntax tree.
    pub node: Arc<Expression>,
}

impl Expr {
    /// Creates an expression from a syntax tree parsed from `source`.
    pub fn new(source: SourceId, node: impl Into<Arc<Expression>>) -> Expr {
        Expr { source, node: node.into() }
    }

    /// Returns the source span of the expression.
    pub fn span(&self) -> Span {
        Span::new(self.source, self.node.span().unwrap_or_default())
    }

    /// Returns true if the expression only passes on another value, like `local.members`.
    pub fn is_reference(&self) -> bool {
        self.node.as_traversal().is_some_and(|traversal| traversal.expr.is_variable())
    }
}

/// Parses a whole file.
///
/// Template literals in the result are normalized, as in [`parse_expression`].
pub fn parse_body(text: &str, source: SourceId) -> Result<Body, Box<Diagnostic>> {
    let mut body: Body = tree(text, source, EntryPoint::Body)?;
    Normalizer { text }.visit_body_mut(&mut body);
    Ok(body)
}

/// Parses one expression. Whitespace and comments may follow it but not precede it.
///
/// Escapes, `<<-` indentation and `~` are already applied to template literals, so the tree must
/// not be printed back as source.
pub fn parse_expression(text: &str, source: SourceId) -> Result<Expr, Box<Diagnostic>> {
    let mut node: Expression = tree(text, source, EntryPoint::Expression)?;
    Normalizer { text }.visit_expr_mut(&mut node);
    Ok(Expr::new(source, node))
}

/// Builds the syntax tree.
fn tree<T: FromStr<Err = Error>>(
    text: &str,
    source: SourceId,
    entry: EntryPoint,
) -> Result<T, Box<Diagnostic>> {
    let plain = precheck::check(text, entry).map_err(|error| explain(text, source, error))?;
    let plain = if entry == EntryPoint::Expression { plain.trim_end() } else { &plain };
    plain.parse().map_err(|error| explain(text, source, grammar_error(text, &error)))
}

/// Converts a syntax error to a diagnostic. The real cause is often an unclosed delimiter long
/// before the point of failure, so the help text points that out.
fn explain(text: &str, source: SourceId, error: SyntaxError) -> Box<Diagnostic> {
    let SyntaxError { summary, detail, at } = error;
    let open = unclosed::find(text).filter(|open| open.at.start < at.start);
    let help = open.map(|open| {
        let line = text[..open.at.start].matches('\n').count() + 1;
        format!("Line {line}: {}", open.detail)
    });
    let problem = Diagnostic::error(summary, detail).at(Span::new(source, at));
    Box::new(Diagnostic { help: help.map(Into::into), ..problem })
}

/// Converts an error of hcl-edit: invalid HCL, or valid HCL that exceeds one of its limits.
fn grammar_error(text: &str, error: &Error) -> SyntaxError {
    // hcl-edit reports this one error after the character, which may be on the next line.
    let overshoot = usize::from(error.message().contains("object value assignment"));
    let start = text.floor_char_boundary(error.location().offset().saturating_sub(overshoot));
    if error.message().contains("redefined object key") {
        return duplicate("Duplicate key", "The map or object", text, start);
    }
    if error.message().contains("redefined attribute") {
        return duplicate("Duplicate argument", "The block or file", text, start);
    }
    let detail = format!("Cannot parse this: {}.", error.message());
    SyntaxError { summary: "Invalid syntax", detail, at: start..text.ceil_char_boundary(start + 1) }
}

/// Returns the error for the second use of the key or argument name that begins at `start`.
fn duplicate(summary: &'static str, container: &str, text: &str, start: usize) -> SyntaxError {
    let rest = &text[start..];
    let end = match rest.strip_prefix('"') {
        Some(quoted) => quoted.find('"').map(|end| end + 2),
        None => rest.find(['=', ':', '\n']),
    };
    let name = rest[..end.unwrap_or(rest.len())].trim_end();
    let detail = format!("{container} already has `{name}`. Remove or rename one of the two.");
    SyntaxError { summary, detail, at: start..start + name.len() }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: SourceId = SourceId(0);

    fn parse_error(text: &str) -> (String, u32) {
        let problem = *parse_body(text, SOURCE).unwrap_err();
        (problem.detail, problem.span.unwrap().start)
    }

    #[test]
    fn unclosed_delimiters_are_pointed_out() {
        for (text, start, help) in [
            ("a = \"x\nb = 2\n", 4, "This quoted string"),
            ("b {\n  a = [1,\n  c = 2\n}\n", 10, "This \"[\" is never closed."),
            ("b {\n  a = 1\n", 2, "This \"{\""),
            ("a = <<EOT\nx\n", 4, "This heredoc is never closed."),
            ("a = \"x${1}\ny\"\n", 4, "This quoted string"),
            ("b \"l\nm\" {\n}\n", 2, "This quoted string"),
            ("a = {\"l${1}\nm\" = 1}\n", 5, "This quoted string"),
            ("a = {\"%{if true}\n%{endif}\" = 1}\n", 5, ""),
            ("a = \"${b\"\n", 8, "Line 1: This \"${\""),
            ("a = (1\nb = 2\n", 7, "Line 1: This \"(\""),
        ] {
            let problem = *parse_body(text, SOURCE).unwrap_err();
            assert_eq!(problem.span.unwrap().start, start, "{text}: {problem:?}");
            let found = problem.help.map_or(problem.detail, |help| help.plain());
            assert!(found.starts_with(help), "{text}: {found}");
        }
    }

    #[test]
    fn other_errors_point_where_the_parser_stopped() {
        assert_eq!(parse_error("a = \n").1, 4);
        assert_eq!(parse_error("a = 1\na = 2\n").1, 6);
    }
}
