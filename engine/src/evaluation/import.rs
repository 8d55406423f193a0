//! Evaluates `import` blocks: which existing object each instance imports.

use std::collections::BTreeMap;

use super::scope::{ModuleScope, key_of};
use super::{EvalMode, Evaluator, expansion};
use crate::addr::{BlockAddr, InstanceAddr, Key, ModulePath};
use crate::config::{Import, Repetition};
use crate::diag::{Diagnostic, Diagnostics, Reported};
use crate::eval::{evaluate, referenced_values};
use crate::source::Span;
use crate::syntax::Expr;
use crate::value::{Text, Type};

/// A request to import an existing object.
#[derive(Clone, Debug, PartialEq)]
pub struct ImportRequest {
    /// The import ID.
    pub id: Text,
    /// The location of the `import` block.
    pub span: Span,
}

impl Evaluator<'_> {
    /// Returns the requests of all `import` blocks.
    ///
    /// # Errors
    /// Adds all errors to `diagnostics`, and still returns the valid requests.
    pub(crate) fn import_requests(
        &self,
        diagnostics: &mut Diagnostics,
    ) -> BTreeMap<InstanceAddr, ImportRequest> {
        let mut found: BTreeMap<InstanceAddr, ImportRequest> = BTreeMap::new();
        for import in self.imports() {
            for (addr, request) in self.requests_of(import, diagnostics) {
                let first = found.entry(addr.clone()).or_insert_with(|| request.clone());
                // An import block may name the same object for several keys of its for_each.
                if *first != request {
                    let detail = format!(
                        "An import block for the resource \"{addr}\" was already declared at {}. A \
                         resource can have only one import block.",
                        self.inputs.config.sources.location(first.span)
                    );
                    let error = Diagnostic::error("Duplicate import configuration", detail);
                    diagnostics.push(error.at(request.span));
                }
            }
        }
        found
    }

    /// Returns the import requests that target one resource block. Errors are reported by
    /// [`Evaluator::import_requests`].
    pub(super) fn requests_for(
        &self,
        module: &ModulePath,
        block: &BlockAddr,
    ) -> BTreeMap<InstanceAddr, ImportRequest> {
        let is_for = |import: &&Import| import.block == *block && import.target().module == *module;
        let mut dropped = Diagnostics::default();
        let imports = self.imports().iter().filter(is_for);
        imports.flat_map(|import| self.requests_of(import, &mut dropped)).collect()
    }

    fn imports(&self) -> &[Import] {
        let root = self.inputs.config.modules.get(&ModulePath::default());
        root.map_or(&[], |module| &module.imports)
    }

    fn requests_of(
        &self,
        import: &Import,
        diagnostics: &mut Diagnostics,
    ) -> Vec<(InstanceAddr, ImportRequest)> {
        let root = ModulePath::default();
        let instances = match &import.for_each {
            None => vec![(None, None)],
            Some(for_each) => {
                let repetition = Repetition::ForEach(for_each.clone());
                let scope = self.scope(&root, 0);
                expansion::expand(&repetition, &scope, EvalMode::Strict, diagnostics).instances
            }
        };
        let mut requests = Vec::new();
        for (_, each) in instances {
            let mut scope = self.scope(&root, 0);
            scope.each = each;
            let mut problems = Diagnostics::default();
            requests.extend(import_request(import, &scope, &mut problems).ok());
            if !scope.depends_on_error() {
                diagnostics.extend(problems);
            }
        }
        requests
    }
}

fn import_request(
    import: &Import,
    scope: &ModuleScope<'_>,
    diagnostics: &mut Diagnostics,
) -> Result<(InstanceAddr, ImportRequest), Reported> {
    let addr = import.address(|key| instance_key(key, scope, diagnostics));
    let id = id(&import.id, scope, diagnostics)?;
    Ok((addr?, ImportRequest { id, span: import.span }))
}

fn instance_key(
    expr: &Expr,
    scope: &ModuleScope<'_>,
    diagnostics: &mut Diagnostics,
) -> Result<Key, Reported> {
    let value = evaluate(expr, scope, diagnostics)?;
    if !value.has_sensitive()
        && let Some(key) = key_of(&value)
    {
        return Ok(key);
    }
    let detail = "An instance key must be a string or a whole number that is known at plan time \
                  and is not sensitive.";
    let mut diagnostic = Diagnostic::error("Invalid import to argument", detail).at(expr.span());
    diagnostic.values = referenced_values(expr, scope);
    Err(diagnostics.error(diagnostic))
}

fn id(
    expr: &Expr,
    scope: &ModuleScope<'_>,
    diagnostics: &mut Diagnostics,
) -> Result<Text, Reported> {
    let value = evaluate(expr, scope, diagnostics)?;
    let text = value.convert(&Type::String).map_err(|error| error.to_string());
    let problem = match &text {
        Err(error) => format!("The import ID value is unsuitable: {error}."),
        _ if value.has_sensitive() => {
            "The import ID cannot be sensitive, because it is shown in the plan.".to_owned()
        }
        Ok(text) if text.is_unknown() => {
            "The import block \"id\" argument depends on resource attributes that cannot be \
             determined until apply, so Quorate cannot plan to import this resource."
                .to_owned()
        }
        Ok(text) => match text.as_str() {
            None => "The import ID cannot be null.".to_owned(),
            Some("") => {
                "The import ID value evaluates to an empty string, please provide a non-empty value."
                    .to_owned()
            }
            Some(id) => return Ok(id.into()),
        },
    };
    let mut error = Diagnostic::error("Invalid import id argument", problem).at(expr.span());
    error.values = referenced_values(expr, scope);
    Err(diagnostics.error(error))
}
