//! Static validation: finds references to undeclared objects without evaluating anything.

mod import;
mod names;
mod removed;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Block, Call, Depends, DependsOn, Module, Repetition, Variable};
use crate::addr::{BlockAddr, ModulePath};
use crate::diag::{Diagnostic, Diagnostics};
use crate::eval::{InvalidCall, function_names, invalid_calls};
use crate::source::Span;
use crate::suggest;
use crate::syntax::{Expr, each_reference};
use crate::value::Text;

/// The maximum number of "Did you mean" suggestions per configuration. Each one scans all names in
/// a module, which could take minutes for a file full of errors.
const MAX_SUGGESTIONS: usize = 20;

/// The root names that a reference can start with, other than resource types.
pub(super) const ROOTS: &[&str] =
    &["count", "data", "each", "local", "module", "path", "terraform", "var"];

/// The modules of a configuration, keyed by module path.
pub(super) type Modules = BTreeMap<ModulePath, Arc<Module>>;

/// Checks each module once, even if several calls share it.
pub(super) fn check(modules: &Modules, diags: &mut Diagnostics) {
    let mut seen = BTreeSet::new();
    let mut suggestions = MAX_SUGGESTIONS;
    for (path, module) in modules {
        if seen.insert(Arc::as_ptr(module)) {
            Checker { modules, path, module, diags, suggestions: &mut suggestions }.module();
        }
    }
}

/// Checks a standalone expression in the scope of the root module.
pub fn check_expression(modules: &Modules, expr: &Expr, diags: &mut Diagnostics) {
    let path = ModulePath::default();
    let Some(module) = modules.get(&path) else { return };
    let suggestions = &mut { MAX_SUGGESTIONS };
    Checker { modules, path: &path, module, diags, suggestions }.expr(expr, Bound::default());
}

/// Validates one module.
struct Checker<'a> {
    modules: &'a Modules,
    path: &'a ModulePath,
    module: &'a Module,
    diags: &'a mut Diagnostics,
    /// The remaining suggestion budget.
    suggestions: &'a mut usize,
}

impl<'a> Checker<'a> {
    /// Takes one suggestion from the budget. Returns false if the budget is exhausted.
    fn may_suggest(&mut self) -> bool {
        let may = *self.suggestions > 0;
        *self.suggestions = self.suggestions.saturating_sub(1);
        may
    }

    /// Returns the called module, or `None` if it failed to load (which was already reported).
    fn child(&self, call: &Text) -> Option<&'a Module> {
        self.modules.get(&self.path.child(call.clone())).map(|module| &**module)
    }

    /// Returns the name of this module for use in diagnostics.
    fn module_name(&self) -> String {
        if self.path.0.is_empty() { "the root module".to_owned() } else { self.path.to_string() }
    }

    fn error(&mut self, summary: &'static str, detail: impl Into<String>, at: Span) {
        self.diags.error(Diagnostic::error(summary, detail).at(at));
    }

    /// Reports an unknown name and suggests the closest known one.
    fn unknown<'n, N: AsRef<str> + ?Sized + 'n>(
        &mut self,
        error: Diagnostic,
        name: &str,
        known: impl IntoIterator<Item = &'n N>,
    ) {
        let help = if self.may_suggest() { suggest::did_you_mean(name, known) } else { None };
        self.diags.error(error.maybe_help(help));
    }

    /// Checks the arguments of a module call against the child module's variables.
    fn arguments(&mut self, call: &Call) {
        let Some(child) = self.child(&call.name) else { return };
        for (name, (at, _)) in &call.arguments {
            if !child.variables.contains_key(name) {
                let detail = format!(
                    "An argument named {name:?} is not expected here: {} does not declare a \
                     variable with that name.",
                    call.source
                );
                let error = Diagnostic::error("Unsupported argument", detail).at(*at);
                self.unknown(error, name, child.variables.keys());
            }
        }
        for (name, variable) in &child.variables {
            if variable.default.is_none() && !call.arguments.contains_key(name) {
                let mut detail = format!("The module requires the argument {name:?}.");
                if let Some(description) = &variable.description {
                    detail.push_str(&format!(" Description: {}", description.trim()));
                }
                self.error("Missing required argument", detail, call.span);
            }
        }
    }
}

/// The context-dependent names that an expression may refer to.
#[derive(Clone, Copy, Default)]
struct Bound<'a> {
    pub each: bool,
    pub count: bool,
    /// The enclosing block, which must not refer to itself.
    pub enclosing: Option<&'a BlockAddr>,
}

impl<'a> Bound<'a> {
    fn by(repetition: &Repetition) -> Self {
        Bound {
            each: matches!(repetition, Repetition::ForEach(_)),
            count: matches!(repetition, Repetition::Count(_)),
            ..Bound::default()
        }
    }
}

impl Checker<'_> {
    /// Checks the whole module.
    fn module(&mut self) {
        for (name, variable) in &self.module.variables {
            self.variable(name, variable);
        }
        for local in self.module.locals.values() {
            self.expr(&local.value, Bound::default());
        }
        for output in self.module.outputs.values() {
            self.expr(&output.value, Bound::default());
            self.depends_on(&output.depends_on);
        }
        for block in self.module.blocks.values() {
            self.block(block);
        }
        for call in self.module.calls.values() {
            self.call(call);
        }
        self.module.imports.iter().for_each(|import| self.import(import));
        self.module.removed.iter().for_each(|removed| self.removed(removed));
    }

    fn variable(&mut self, name: &Text, variable: &Variable) {
        for validation in &variable.validations {
            let mut refers = false;
            each_reference(&validation.condition, &mut |found| {
                refers |= found.root == "var" && found.path().next() == Some(name);
            });
            if !refers {
                let detail = format!(
                    "The condition must refer to var.{name}, the variable that it validates."
                );
                let summary = "Invalid variable validation condition";
                self.error(summary, detail, validation.condition.span());
            }
            self.expr(&validation.condition, Bound::default());
            self.expr(&validation.message, Bound::default());
        }
    }

    fn block(&mut self, block: &Block) {
        let bound = Bound { enclosing: Some(&block.addr), ..Bound::by(&block.repetition) };
        let outside = Bound { enclosing: bound.enclosing, ..Bound::default() };
        self.repetition(&block.repetition, outside);
        self.depends_on(&block.depends_on);
        for Depends { on, span } in &block.depends_on {
            if matches!(on, DependsOn::Block(on) if *on == block.addr) {
                self.error("Self-referential block", "A block cannot depend on itself.", *span);
            }
        }
        for (_, expr) in block.attrs.values() {
            self.expr(expr, bound);
        }
    }

    fn call(&mut self, call: &Call) {
        self.repetition(&call.repetition, Bound::default());
        self.depends_on(&call.depends_on);
        let bound = Bound::by(&call.repetition);
        for (_, value) in call.arguments.values() {
            self.expr(value, bound);
        }
        self.arguments(call);
    }

    fn repetition(&mut self, repetition: &Repetition, bound: Bound<'_>) {
        if let Repetition::Count(expr) | Repetition::ForEach(expr) = repetition {
            self.expr(expr, bound);
        }
    }

    fn depends_on(&mut self, depends: &[Depends]) {
        for Depends { on, span } in depends {
            match on {
                DependsOn::Block(addr) => self.declared(addr, *span),
                DependsOn::Module(name) => self.module_call(name, *span),
                DependsOn::Named(root, name) => self.named(root, name, *span),
            }
        }
    }

    /// Checks all references and function calls in an expression.
    fn expr(&mut self, expr: &Expr, bound: Bound<'_>) {
        if each_reference(expr, &mut |mention| self.reference(mention, bound)) {
            self.calls(expr);
        }
    }

    /// Checks the functions that an expression calls.
    fn calls(&mut self, expr: &Expr) {
        for InvalidCall { problem, unknown } in invalid_calls(expr) {
            match unknown {
                Some(name) => self.unknown(problem, &name, function_names()),
                None => drop(self.diags.error(problem)),
            }
        }
    }
}
