//! Normalizes the literal parts of templates to their final text.
//!
//! hcl-edit processes escapes and indentation only at the outermost level of a template, and is
//! silently wrong in three cases:
//!
//! - In a `<<-EOT`, text before a template sequence is lost if a less indented line follows.
//! - The body of a `%{ for }` in a `<<-EOT` keeps its indentation.
//! - The `\n` in `"%{ if x }a\n%{ endif }"` stays two characters.
//!
//! This module therefore rereads the literals from the source and processes them in the order that
//! HCL specifies: tokenize, unescape, apply `~`, then remove the common indentation of `<<-`.

use hcl::edit::Span as _;
use hcl::edit::expr::{Expression, Object, ObjectKey, ObjectValue, Traversal};
use hcl::edit::template::{Directive, Element, HeredocTemplate, StringTemplate, Strip, Template};
use hcl::edit::visit_mut::{
    VisitMut, visit_heredoc_template_mut, visit_object_mut, visit_string_template_mut,
    visit_traversal_mut,
};

use super::escape::{unescape, unmark};

/// The syntax of a template's literals.
#[derive(Clone, Copy, PartialEq)]
enum Form {
    /// A quoted string: escapes apply, and each literal is one token.
    Quoted,
    /// A heredoc: each line is one token.
    Lines,
    /// A `<<-` heredoc: like `Lines`, but the common indentation is removed.
    Indented,
}

/// A visitor that normalizes every template.
pub(super) struct Normalizer<'a> {
    /// The source.
    pub(super) text: &'a str,
}

impl VisitMut for Normalizer<'_> {
    fn visit_string_template_mut(&mut self, node: &mut StringTemplate) {
        if node.iter().any(|element| element.is_directive() || strips(element)) {
            rewrite(self.text, node, Form::Quoted);
        }
        visit_string_template_mut(self, node);
    }

    /// Frees the parser's spare capacity, which adds up in a large configuration.
    fn visit_traversal_mut(&mut self, node: &mut Traversal) {
        node.operators.shrink_to_fit();
        visit_traversal_mut(self, node);
    }

    fn visit_heredoc_template_mut(&mut self, node: &mut HeredocTemplate) {
        let opening = node.template.span().and_then(|span| self.text.get(..span.start));
        let line = opening.and_then(|text| text.lines().last()).unwrap_or("");
        let flush = line.rfind("<<").is_some_and(|start| line[start..].starts_with("<<-"));
        let form = if flush { Form::Indented } else { Form::Lines };
        rewrite(self.text, &mut node.template, form);
        visit_heredoc_template_mut(self, node);
    }

    /// Keys cannot be modified in place, so the object is rebuilt if a key needs normalizing.
    fn visit_object_mut(&mut self, node: &mut Object) {
        if node.iter().any(|(key, _)| matches!(key, ObjectKey::Expression(expr) if !is_plain(expr)))
        {
            let normalized =
                std::mem::take(node).into_iter().map(|(key, value)| (self.key(key), value));
            *node = normalized.collect::<Vec<(ObjectKey, ObjectValue)>>().into_iter().collect();
        }
        visit_object_mut(self, node);
    }
}

impl Normalizer<'_> {
    fn key(&mut self, mut key: ObjectKey) -> ObjectKey {
        if let ObjectKey::Expression(node) = &mut key {
            self.visit_expr_mut(node);
        }
        key
    }
}

/// Returns true if normalization would leave an object key unchanged.
fn is_plain(key: &Expression) -> bool {
    match key {
        Expression::String(_) | Expression::Variable(_) | Expression::Number(_) => true,
        Expression::Parenthesis(inner) => is_plain(inner.inner()),
        Expression::Traversal(path) => is_plain(&path.expr),
        Expression::StringTemplate(template) => template.iter().all(|element| match element {
            Element::Literal(text) => !text.contains('\n'),
            Element::Interpolation(part) => part.strip == Strip::None && is_plain(&part.expr),
            Element::Directive(_) => false,
        }),
        _ => false,
    }
}

fn strips(element: &Element) -> bool {
    matches!(element, Element::Interpolation(part) if part.strip != Strip::None)
}

/// A part of a template, in source order.
enum Part<'a> {
    Literal(&'a mut hcl::edit::Spanned<String>),
    Control(Strip),
}

/// A token of a template.
enum Token {
    /// A piece of the literal part with this index.
    Text(usize, String),
    Control(Strip),
}

/// Collects the parts of a template and of its directives.
fn collect<'t>(template: &'t mut Template, parts: &mut Vec<Part<'t>>) {
    for element in template.iter_mut() {
        match element {
            Element::Literal(literal) => parts.push(Part::Literal(literal)),
            Element::Interpolation(part) => parts.push(Part::Control(part.strip)),
            Element::Directive(directive) => match &mut **directive {
                Directive::If(node) => {
                    parts.push(Part::Control(node.if_expr.strip));
                    collect(&mut node.if_expr.template, parts);
                    if let Some(otherwise) = &mut node.else_expr {
                        parts.push(Part::Control(otherwise.strip));
                        collect(&mut otherwise.template, parts);
                    }
                    parts.push(Part::Control(node.endif_expr.strip));
                }
                Directive::For(node) => {
                    parts.push(Part::Control(node.for_expr.strip));
                    collect(&mut node.for_expr.template, parts);
                    parts.push(Part::Control(node.endfor_expr.strip));
                }
            },
        }
    }
}

fn rewrite(text: &str, template: &mut Template, form: Form) {
    let mut parts = Vec::new();
    collect(template, &mut parts);
    let mut tokens = Vec::new();
    for (index, part) in parts.iter_mut().enumerate() {
        let literal = match part {
            Part::Literal(literal) => literal,
            Part::Control(strip) => {
                tokens.push(Token::Control(*strip));
                continue;
            }
        };
        let read = std::mem::take(literal.value_mut());
        let raw = literal.span().and_then(|span| text.get(span)).unwrap_or(&read);
        if form == Form::Quoted {
            tokens.push(Token::Text(index, unescape(raw).unwrap_or_else(|| raw.to_owned())));
        } else {
            tokens.extend(raw.split_inclusive('\n').map(|line| Token::Text(index, unmark(line))));
        }
    }
    strip(&mut tokens);
    if form == Form::Indented {
        unindent(&mut tokens);
    }
    for token in tokens {
        if let Token::Text(index, piece) = token
            && let Part::Literal(literal) = &mut parts[index]
        {
            literal.value_mut().push_str(&piece);
        }
    }
}

/// Applies `~`, which trims the whitespace of the adjacent token.
fn strip(tokens: &mut [Token]) {
    for index in 0..tokens.len() {
        let Token::Control(strip) = tokens[index] else { continue };
        if strip.strip_start()
            && let Some(Token::Text(_, before)) = tokens[..index].last_mut()
        {
            before.truncate(before.trim_end().len());
        }
        if strip.strip_end()
            && let Some(Token::Text(_, after)) = tokens.get_mut(index + 1)
        {
            *after = after.trim_start().to_owned();
        }
    }
}

/// Removes the common indentation from all lines.
///
/// A line that `~` has joined to the previous one is not counted separately.
fn unindent(tokens: &mut [Token]) {
    let mut least = usize::MAX;
    let mut leading = Vec::new();
    let mut line_start = true;
    for (index, token) in tokens.iter().enumerate() {
        if std::mem::take(&mut line_start) {
            match token {
                Token::Text(_, text) if text.trim().is_empty() && text.ends_with('\n') => {}
                Token::Text(_, text) => {
                    least = least.min(text.chars().take_while(|c| c.is_whitespace()).count());
                    leading.push(index);
                }
                Token::Control(_) => least = 0,
            }
        }
        line_start = matches!(token, Token::Text(_, text) if text.ends_with('\n'));
    }
    for index in leading {
        if let Token::Text(_, text) = &mut tokens[index] {
            *text = text.chars().skip(least).collect();
        }
    }
}
