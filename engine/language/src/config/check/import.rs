//! Checks `import` blocks against the declared configuration.

use super::super::Import;
use super::{Bound, Checker};
use crate::addr::ConfigAddr;
use crate::diag::Diagnostic;
use crate::syntax::{Expr, Reference, references};

impl Checker<'_> {
    pub(super) fn import(&mut self, import: &Import) {
        if !self.path.0.is_empty() {
            let detail = format!(
                "An import block was detected in {:?}. Import blocks are only allowed in the root \
                 module.",
                self.path.to_string()
            );
            return self.error("Invalid import configuration", detail, import.span);
        }
        if let Some(for_each) = &import.for_each {
            self.expr(for_each, Bound::default());
        }
        let bound = Bound { each: import.for_each.is_some(), ..Bound::default() };
        self.expr(&import.id, bound);
        import.keys().for_each(|key| self.expr(key, bound));
        self.import_target(&import.target(), import);
    }

    fn import_target(&mut self, target: &ConfigAddr, import: &Import) {
        let ConfigAddr { module, block } = target;
        let Some(found) = self.modules.get(module) else {
            let call = module.0.first().cloned().unwrap_or_default();
            return self.module_call(&call, import.to);
        };
        if !found.blocks.contains_key(block) {
            let detail = format!(
                "The configuration for the given import target {target} does not exist. All target \
                 instances must have an associated configuration to be imported."
            );
            let here = if module.0.is_empty() { "the root module" } else { "its module" };
            let help = format!(
                "Declare the resource in {here} first: resource {:?} {:?} {{ ... }}",
                block.kind, block.name
            );
            let summary = "Configuration for import target does not exist";
            self.diags.error(Diagnostic::error(summary, detail).at(import.to).help(help));
        }
        let refers_to_target = |expr: &&Expr| {
            let is_target = |reference: &Reference| {
                reference.root == block.kind && reference.path.first() == Some(&block.name)
            };
            module.0.is_empty() && references(expr).iter().any(is_target)
        };
        if let Some(expr) = import.for_each.iter().chain([&import.id]).find(refers_to_target) {
            let detail = "The import ID cannot reference the resource being imported.";
            self.error("Invalid import id argument", detail, expr.span());
        }
    }
}
