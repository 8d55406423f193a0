//! `removed` blocks. Unlike Terraform's, they take only whole modules and never destroy anything.

use hcl::edit::expr::Expression;

use super::contents::BlockBody;
use super::{Decoder, address};
use crate::addr::{ModuleInstance, ModulePath};
use crate::advice::{Argument, Quorate, Scope, help};
use crate::config::Removed;
use crate::diag::Diagnostic;
use crate::source::Span;
use crate::syntax::Expr;

impl Decoder<'_> {
    pub(super) fn removed(&mut self, block: BlockBody) {
        let (_, mut contents) = self.contents(block, [], &["from"], &["lifecycle"]);
        let from = contents.required("from", self);
        let module = from.as_ref().and_then(|from| self.removed_module(from));
        if let Some(span) = self.asks_to_destroy(contents.take_blocks("lifecycle"), contents.span) {
            self.diags.error(cannot_destroy(module.as_ref()).at(span));
        }
        let Some(from) = from else { return };
        let Some(module) = module else { return };
        self.module.removed.push(Removed { from: module, span: from.span() });
    }

    /// Decodes the `from` argument.
    fn removed_module(&mut self, from: &Expr) -> Option<ModulePath> {
        let parts = address::parts(&from.node, &address::constant_key);
        let Some((calls, resource)) = parts.and_then(|parts| address::address(&parts)) else {
            self.diags.error(not_an_address(from));
            return None;
        };
        if resource.is_some() {
            self.diags.error(not_a_module().at(from.span()));
            return None;
        }
        let module = ModuleInstance(calls);
        if module.0.iter().any(|(_, key)| key.is_some()) {
            self.diags.error(instance_key(&module).at(from.span()));
            return None;
        }
        Some(module.path())
    }

    /// Returns the part of a block that asks for destruction, which is Terraform's default.
    fn asks_to_destroy(&mut self, lifecycles: Vec<BlockBody>, header: Span) -> Option<Span> {
        let mut lifecycles = lifecycles.into_iter();
        let Some(lifecycle) = lifecycles.next() else { return Some(header) };
        for duplicate in lifecycles {
            self.duplicate_block(&duplicate, lifecycle.span);
        }
        let (_, mut contents) = self.contents(lifecycle, [], &["destroy"], &[]);
        let destroy = contents.required("destroy", self)?;
        let value = self.constant(&destroy)?;
        let keeps = value.as_bool() == Some(false) || value.as_str() == Some("false");
        if keeps { None } else { Some(destroy.span()) }
    }
}

fn not_an_address(from: &Expr) -> Diagnostic {
    let mut detail =
        "The argument \"from\" must be the address of a module, such as module.etcd.".to_owned();
    if matches!(&*from.node, Expression::String(_)) {
        detail.push_str(" References must not be quoted.");
    }
    Diagnostic::error("Invalid address", detail).at(from.span())
}

fn not_a_module() -> Diagnostic {
    let detail = "A removed block takes a whole module, such as module.etcd. A part of a cluster \
                  cannot be managed safely without the rest.";
    let help =
        help!("To stop managing a single object, run \"{}\".", Quorate::StateRm.with("ADDRESS"));
    Diagnostic::error("Only modules can be removed", detail).help(help)
}

fn instance_key(module: &ModuleInstance) -> Diagnostic {
    let detail = format!(
        "A removed block takes all instances of a module, so the address must be {}.",
        module.path()
    );
    let help = help!(
        "To stop managing only this instance, run:\n  {}",
        Quorate::StateRm.with(Argument::Address(module.to_string()))
    );
    Diagnostic::error("Module instance keys not allowed", detail).help(help)
}

fn cannot_destroy(module: Option<&ModulePath>) -> Diagnostic {
    let detail = "A removed block only stops managing a module, and must say so with lifecycle { \
                  destroy = false }.";
    let target = module.map_or("MODULE".to_owned(), ModulePath::to_string);
    let help = help!(
        "To destroy the module instead, delete this block and run:\n  {}",
        Quorate::Destroy.with(format!("-target={target}")).scope(Scope::AsWritten)
    );
    Diagnostic::error("A removed block cannot destroy", detail).help(help)
}
