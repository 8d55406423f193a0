//! Templates: text with interpolations and directives.

use hcl::edit::expr::Expression;
use hcl::edit::template::{Directive, Element, ForDirective, IfDirective, Template};

use super::evaluator::{Evaluator, Outcome};
use crate::diag::Reported;
use crate::value::{Type, Unknown, UnknownCause, Value, normalized};

/// The maximum size of a rendered template, in bytes.
const MAX_BYTES: usize = 64 << 20;

/// The output rendered so far.
#[derive(Default)]
struct Rendered {
    text: String,
    sensitive: bool,
    /// The offset of the first unknown part, and what it is waiting for.
    first_unknown: Option<(usize, Option<UnknownCause>)>,
}

impl Rendered {
    /// Adds an unknown part to the text.
    fn push_unknown(&mut self, unknown: &Value) {
        if self.first_unknown.is_none() {
            self.first_unknown = Some((self.text.len(), unknown.waits_for()));
        }
    }
}

impl Evaluator<'_> {
    /// Evaluates a template. A lone interpolation yields its value without conversion to a string.
    pub(super) fn template(&mut self, template: &Template) -> Outcome {
        if let Some(Element::Interpolation(part)) = template.as_single_element() {
            return self.value(&part.expr);
        }
        let mut rendered = Rendered::default();
        self.render(template, &mut rendered)?;
        let text = match rendered.first_unknown {
            None => Value::string(rendered.text),
            Some((known, cause)) => {
                let beginning = normalized(&rendered.text[..known]);
                Unknown { cause, beginning, ..Unknown::of(Type::String).never_null() }.value()
            }
        };
        Ok(text.sensitive_if(rendered.sensitive))
    }

    fn render(&mut self, template: &Template, out: &mut Rendered) -> Result<(), Reported> {
        let mut failed = None;
        for element in template.iter() {
            let outcome = match element {
                Element::Literal(text) => {
                    out.text.push_str(text);
                    Ok(())
                }
                Element::Interpolation(part) => self.interpolation(&part.expr, out),
                Element::Directive(directive) => match &**directive {
                    Directive::If(directive) => self.if_directive(directive, out),
                    Directive::For(directive) => self.for_directive(directive, out),
                },
            };
            failed = failed.or(outcome.err());
        }
        failed.map_or(Ok(()), Err)
    }

    fn interpolation(&mut self, node: &Expression, out: &mut Rendered) -> Result<(), Reported> {
        const SUMMARY: &str = "Invalid template interpolation value";
        let value = self.value(node)?;
        out.sensitive |= value.is_sensitive();
        if value.is_null() {
            let detail = "The expression result is null. Cannot include a null value in a string \
                          template.";
            return self.fail(node, SUMMARY, detail);
        }
        match value.bare().convert(&Type::String) {
            Ok(Value::String(text)) => {
                self.check_size(node, out, text.len())?;
                out.text.push_str(&text);
            }
            Ok(unknown) => out.push_unknown(&unknown),
            Err(error) => {
                let detail =
                    format!("Cannot include the given value in a string template: {error}.");
                return self.fail(node, SUMMARY, detail);
            }
        }
        Ok(())
    }

    /// Fails if `more` additional bytes would exceed the size limit.
    fn check_size(
        &mut self,
        node: &Expression,
        out: &Rendered,
        more: usize,
    ) -> Result<(), Reported> {
        if out.text.len() + more <= MAX_BYTES {
            return Ok(());
        }
        let detail = format!("The rendered template would exceed {} MiB.", MAX_BYTES >> 20);
        self.fail(node, "Template too large", detail)
    }

    fn if_directive(&mut self, node: &IfDirective, out: &mut Rendered) -> Result<(), Reported> {
        let condition = self.value(&node.if_expr.cond_expr)?;
        out.sensitive |= condition.is_sensitive();
        match self.condition(&node.if_expr.cond_expr, &condition)? {
            Some(true) => self.render(&node.if_expr.template, out),
            Some(false) => match &node.else_expr {
                Some(otherwise) => self.render(&otherwise.template, out),
                None => Ok(()),
            },
            None => {
                out.push_unknown(&condition);
                Ok(())
            }
        }
    }

    fn for_directive(&mut self, node: &ForDirective, out: &mut Rendered) -> Result<(), Reported> {
        let intro = &node.for_expr;
        let (collection, pairs) = self.iterate(&intro.collection_expr)?;
        let sensitive = collection.is_sensitive();
        out.sensitive |= sensitive;
        if pairs.is_none() {
            out.push_unknown(&collection);
        }
        for pair in pairs.unwrap_or_default() {
            self.with_bound((&intro.key_var, &intro.value_var), pair, sensitive, |inside| {
                inside.render(&intro.template, out)
            })?;
            self.check_size(&intro.collection_expr, out, 0)?;
        }
        Ok(())
    }
}
