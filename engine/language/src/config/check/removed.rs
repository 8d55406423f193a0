//! Checks `removed` blocks against the declared configuration.

use super::super::Removed;
use super::Checker;
use crate::diag::Diagnostic;

impl Checker<'_> {
    pub(super) fn removed(&mut self, removed: &Removed) {
        if !self.modules.contains_key(&self.path.join(&removed.from)) {
            return;
        }
        let detail = format!(
            "This block declares that {} was removed, but it is still in the configuration.",
            removed.from
        );
        let help = "To stop managing the module, delete its module block. To keep managing it, \
                    delete this block.";
        let error = Diagnostic::error("Removed module still exists", detail);
        self.diags.error(error.at(removed.span).help(help));
    }
}
