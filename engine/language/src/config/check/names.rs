//! Checks that references point to declared objects.

use std::fmt::Display;

use super::{Bound, Checker, ROOTS};
use crate::addr::{BlockAddr, Mode};
use crate::advice::help;
use crate::config::Repetition;
use crate::diag::Diagnostic;
use crate::source::Span;
use crate::suggest;
use crate::syntax::Mention;

impl Checker<'_> {
    /// Checks that the target of a reference is declared.
    pub(super) fn reference(&mut self, reference: Mention<'_>, bound: Bound<'_>) {
        let Mention { root, span, .. } = reference;
        let path: [Option<&str>; 3] = reference.leading();
        match root {
            "var" | "local" => match path[0] {
                Some(name) => self.named(root, name, span),
                None => self.incomplete(reference, "a dot and a name"),
            },
            "module" => self.module_output(reference),
            "each" if !bound.each => {
                let summary = "Reference to \"each\" in context without for_each";
                self.unbound(reference, summary, "for_each");
            }
            "each" => self.attribute(reference, &["key", "value"]),
            "count" if !bound.count => {
                self.unbound(reference, "Reference to \"count\" in non-counted context", "count");
            }
            "count" => self.attribute(reference, &["index"]),
            "path" => self.attribute(reference, &["module", "root", "cwd"]),
            "terraform" => self.attribute(reference, &["workspace"]),
            "data" => match path {
                [Some(kind), Some(name), rest] => {
                    self.block_ref(Mode::Data, kind, name, rest, span, bound);
                }
                _ => self.incomplete(reference, "a data source type and name"),
            },
            _ => match path {
                [Some(name), rest, _] => {
                    self.block_ref(Mode::Managed, root, name, rest, span, bound);
                }
                _ => self.bare_name(reference),
            },
        }
    }

    /// Checks `var.name` and `local.name`.
    pub(super) fn named(&mut self, root: &str, name: &str, at: Span) {
        if root == "var" && !self.module.variables.contains_key(name) {
            let detail = format!("An input variable with the name {name:?} has not been declared.");
            let error = Diagnostic::error("Reference to undeclared input variable", detail).at(at);
            let declare =
                format!("This variable can be declared with a variable {name:?} {{}} block.");
            self.unknown(error.help(declare), name, self.module.variables.keys());
        }
        if root == "local" && !self.module.locals.contains_key(name) {
            let detail = format!("A local value with the name {name:?} has not been declared.");
            let error = Diagnostic::error("Reference to undeclared local value", detail).at(at);
            self.unknown(error, name, self.module.locals.keys());
        }
    }

    /// Checks that a module call is declared.
    pub(super) fn module_call(&mut self, name: &str, at: Span) {
        if !self.module.calls.contains_key(name) {
            let detail =
                format!("No module call named {name:?} is declared in {}.", self.module_name());
            let error = Diagnostic::error("Reference to undeclared module", detail).at(at);
            self.unknown(error, name, self.module.calls.keys());
        }
    }

    fn module_output(&mut self, reference: Mention<'_>) {
        let [Some(name), output] = reference.leading() else {
            return self.incomplete(reference, "the name of a module call");
        };
        let Some(call) = self.module.calls.get(name) else {
            return self.module_call(name, reference.span);
        };
        let Some(output) = output else { return };
        let Some(child) = self.child(&call.name) else { return };
        let what = format!("module.{name}");
        if !self.lacks_key(&what, &call.repetition, reference.span)
            && !child.outputs.contains_key(output)
        {
            let detail = format!("The module {name:?} declares no output named {output:?}.");
            let error = Diagnostic::error("Unsupported attribute", detail).at(reference.span);
            self.unknown(error, output, child.outputs.keys());
        }
    }

    fn block_ref(
        &mut self,
        mode: Mode,
        kind: &str,
        name: &str,
        attribute: Option<&str>,
        at: Span,
        bound: Bound<'_>,
    ) {
        let addr = BlockAddr { mode, kind: kind.into(), name: name.into() };
        if bound.enclosing == Some(&addr) {
            let detail = format!("Configuration for {addr} may not refer to itself.");
            return self.error("Self-referential block", detail, at);
        }
        let Some(block) = self.module.blocks.get(&addr) else { return self.undeclared(&addr, at) };
        if attribute.is_some() {
            self.lacks_key(&addr, &block.repetition, at);
        }
    }

    /// Checks that a resource or data source is declared.
    pub(super) fn declared(&mut self, addr: &BlockAddr, at: Span) {
        if !self.module.blocks.contains_key(addr) {
            self.undeclared(addr, at);
        }
    }

    fn undeclared(&mut self, addr: &BlockAddr, at: Span) {
        let what = match addr.mode {
            Mode::Managed => "managed resource",
            Mode::Data => "data resource",
        };
        let detail = format!(
            "A {what} {:?} {:?} has not been declared in {}.",
            addr.kind,
            addr.name,
            self.module_name()
        );
        let mut error = Diagnostic::error("Reference to undeclared resource", detail).at(at);
        if self.may_suggest() {
            error.help = self.nearest_block(addr).map(|near| help!("Did you mean {near}?"));
        }
        self.diags.error(error);
    }

    /// Suggests a similar address: a block with the same name or type, or a reference with a
    /// different root.
    fn nearest_block(&self, addr: &BlockAddr) -> Option<String> {
        let blocks = || self.module.blocks.keys();
        let other_mode = blocks().find(|block| block.kind == addr.kind && block.name == addr.name);
        if let Some(other) = other_mode {
            return Some(other.to_string());
        }
        let same_type = blocks().filter(|block| block.mode == addr.mode && block.kind == addr.kind);
        if let Some(name) = suggest::nearest(&addr.name, same_type.map(|block| &block.name)) {
            return Some(BlockAddr { name: name.into(), ..addr.clone() }.to_string());
        }
        let same_name = blocks().filter(|block| block.mode == addr.mode && block.name == addr.name);
        if let Some(kind) = suggest::nearest(&addr.kind, same_name.map(|block| &block.kind)) {
            return Some(BlockAddr { kind: kind.into(), ..addr.clone() }.to_string());
        }
        if addr.mode != Mode::Managed {
            return None;
        }
        let root = suggest::nearest(&addr.kind, ROOTS)?;
        Some(format!("{root}.{}", addr.name))
    }

    /// Reports an attribute access on a repeated block that has no instance key. Returns true if it
    /// reported one.
    fn lacks_key(&mut self, what: &dyn Display, repetition: &Repetition, at: Span) -> bool {
        let (argument, key) = match repetition {
            Repetition::Single => return false,
            Repetition::ForEach(_) => ("for_each", "each.key"),
            Repetition::Count(_) => ("count", "count.index"),
        };
        let detail = format!(
            "Because {what} has \"{argument}\" set, its attributes must be accessed on specific \
             instances, for example {what}[{key}]."
        );
        self.error("Missing resource instance key", detail, at);
        true
    }

    fn unbound(&mut self, reference: Mention<'_>, summary: &'static str, argument: &str) {
        let detail = format!(
            "The {:?} object can be used only in resource, data and module blocks, and only when \
             the {argument:?} argument is set.",
            reference.root
        );
        self.error(summary, detail, reference.span);
    }

    /// Checks the first attribute of a built-in object such as `each` or `path`.
    fn attribute(&mut self, reference: Mention<'_>, known: &[&str]) {
        let root = reference.root;
        let Some(name) = reference.path().next() else { return };
        if known.contains(&name) {
            return;
        }
        let detail = format!(
            "The {root:?} object does not have an attribute named {name:?}. Valid attributes: {}.",
            known.join(", ")
        );
        let error = Diagnostic::error("Unsupported attribute", detail).at(reference.span);
        self.diags.error(error.maybe_help(suggest::did_you_mean(name, known)));
    }

    fn incomplete(&mut self, reference: Mention<'_>, missing: &str) {
        let detail = format!("{:?} must be followed by {missing}.", reference.root);
        self.error("Invalid reference", detail, reference.span);
    }

    fn bare_name(&mut self, reference: Mention<'_>) {
        let root = reference.root;
        let detail = format!(
            "{root:?} is not a valid reference. Use TYPE.NAME for a resource, var.NAME for a \
             variable or local.NAME for a local value. For a literal string, add quotes."
        );
        let mut error = Diagnostic::error("Invalid reference", detail).at(reference.span);
        if self.module.variables.contains_key(root) {
            error = error.help(format!("Did you mean \"var.{root}\"?"));
        } else if self.module.locals.contains_key(root) {
            error = error.help(format!("Did you mean \"local.{root}\"?"));
        }
        self.diags.error(error);
    }
}
