//! Decodes HCL bodies into typed blocks. Decoding continues after errors, to report all of them.

mod address;
mod contents;
mod import;
mod quorate_block;
mod removed;
mod resource;
mod unsupported;
mod variable;

use hcl::edit::expr::Expression;

pub(super) use self::contents::{Argument, BlockBody, Item, items};
use self::unsupported::advice;
use super::{Local, Module, Settings, constant};
use crate::addr::Mode;
use crate::diag::{Diagnostic, Diagnostics, Reported};
use crate::source::{Sources, Span, TOP};
use crate::suggest;
use crate::syntax::Expr;
use crate::value::Value;

/// Decodes the files of a module.
pub(super) struct Decoder<'a> {
    /// The source files loaded so far, for formatting locations.
    pub sources: &'a Sources,
    /// The collected diagnostics.
    pub diags: &'a mut Diagnostics,
    /// The module that is being decoded.
    pub module: &'a mut Module,
    /// The settings that are being decoded.
    pub settings: &'a mut Settings,
}

impl Decoder<'_> {
    /// Decodes all blocks of a file.
    pub fn file(&mut self, body: Vec<Item>) {
        for item in body {
            match item {
                Item::Block(block) => self.block(block),
                Item::Attr(attr) => self.stray_attribute(&attr.name, attr.at),
            }
        }
    }

    fn block(&mut self, block: BlockBody) {
        match &*block.kind {
            "variable" => self.variable(block),
            "locals" => self.locals(block),
            "output" => self.output(block),
            "resource" => self.resource(block, Mode::Managed),
            "data" => self.resource(block, Mode::Data),
            "module" => self.call(block),
            "import" => self.import(block),
            "removed" => self.removed(block),
            "quorate" => self.quorate(block),
            kind => self.unknown_block(&block, advice(kind, TOP)),
        }
    }

    fn stray_attribute(&mut self, name: &str, at: Span) {
        let detail = format!("An argument named {name:?} is not expected outside of a block.");
        let mut diagnostic = Diagnostic::error("Unsupported argument", detail).at(at);
        if let Some(help) = suggest::did_you_mean(name, TOP) {
            diagnostic = diagnostic.help(help);
        } else if name != "locals" {
            diagnostic = diagnostic.help(
                "Define local values in a \"locals\" block. Set input variables in a file named \
                 *.vars.hcl.",
            );
        }
        self.diags.error(diagnostic);
    }

    fn locals(&mut self, block: BlockBody) {
        self.labels(&block, []);
        self.arguments(block.body, |decoder, Argument { name, at, expr }| {
            let first = decoder.module.locals.get(&name).map(|first| first.span);
            if decoder.check_unique("local value", &name, first, at) {
                decoder.module.locals.insert(name, Local { value: expr, span: at });
            }
        });
    }

    /// Returns true if the name is not declared yet. Otherwise reports a duplicate declaration.
    fn check_unique(&mut self, what: &str, name: &str, first: Option<Span>, second: Span) -> bool {
        let Some(first) = first else { return true };
        let detail = format!(
            "The {what} {name:?} was already declared at {}. Names must be unique within a \
             module.",
            self.sources.location(first)
        );
        self.error("Duplicate declaration", detail, second);
        false
    }

    /// Reports an error at the given span.
    fn error(&mut self, summary: &'static str, detail: impl Into<String>, at: Span) -> Reported {
        self.diags.error(Diagnostic::error(summary, detail).at(at))
    }

    /// Decodes a bool argument. Returns `missing` if it is omitted, null or invalid.
    fn bool_or(&mut self, expr: Option<Expr>, missing: bool) -> bool {
        let Some(expr) = expr else { return missing };
        let Some(value) = self.constant(&expr) else { return missing };
        match (value.as_bool(), value.as_str()) {
            (Some(value), _) => value,
            (_, Some("true")) => true,
            (_, Some("false")) => false,
            _ if value.is_null() => missing,
            _ => {
                let detail = "This argument must be either true or false.";
                self.error("Unsuitable value", detail, expr.span());
                missing
            }
        }
    }

    /// Decodes a string argument.
    fn string(&mut self, expr: Option<Expr>) -> Option<String> {
        let expr = expr?;
        if let Expression::String(literal) = &*expr.node {
            return Some(literal.value().clone());
        }
        let value = self.constant(&expr)?;
        if value.is_null() {
            return None;
        }
        let text = value.as_str().map(str::to_owned);
        if text.is_none() {
            self.error("Unsuitable value", "This argument must be a string.", expr.span());
        }
        text
    }

    /// Evaluates a constant argument. References cannot be resolved during decoding.
    fn constant(&mut self, expr: &Expr) -> Option<Value> {
        constant(expr, self.diags).ok()
    }
}
