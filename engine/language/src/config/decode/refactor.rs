//! `moved` and `import` blocks.

use hcl::edit::expr::Expression;

use super::contents::BlockBody;
use super::{Decoder, address};
use crate::addr::Mode;
use crate::config::{Import, MoveEndpoint, Moved};
use crate::syntax::Expr;

impl Decoder<'_> {
    pub(super) fn moved(&mut self, block: BlockBody) {
        let (_, mut contents) = self.contents(block, [], &["from", "to"], &[]);
        let span = contents.span;
        let from = contents.required("from", self).and_then(|expr| self.move_end(&expr));
        let to = contents.required("to", self).and_then(|expr| self.move_end(&expr));
        let (Some(from), Some(to)) = (from, to) else { return };
        if is_data(&from) && is_data(&to) {
            // Data sources are not stored in the state, so there is nothing to move.
            return;
        }
        if from.object.is_some() != to.object.is_some() || is_data(&from) != is_data(&to) {
            let detail = "The \"from\" and \"to\" addresses must either both refer to resources or \
                          both refer to modules.";
            self.error("Invalid \"moved\" addresses", detail, span);
        } else if from == to {
            let detail = "This statement declares a move to the same address.";
            self.error("Redundant move statement", detail, span);
        } else {
            self.module.moved.push(Moved { from, to, span });
        }
    }

    pub(super) fn import(&mut self, block: BlockBody) {
        let (_, mut contents) = self.contents(block, [], &["to", "id", "for_each"], &[]);
        let span = contents.span;
        let to = contents.required("to", self);
        let id = contents.required("id", self);
        let for_each = contents.take("for_each");
        let (Some(to), Some(id)) = (to, id) else { return };
        let key = |key: &Expression| Some(Expr::new(to.source, key.clone()));
        let found = address::parts(&to.node, &key).and_then(|parts| address::address(&parts));
        match found {
            Some((module, Some((block, key))))
                if block.mode == Mode::Managed && !address::is_reserved(&block.kind) =>
            {
                let to = to.span();
                self.module.imports.push(Import { module, block, key, to, id, for_each, span });
            }
            _ => {
                let detail = "The import target must be the address of a managed resource, such as \
                              pki_ca.etcd or host_file.hosts[each.key].";
                self.error("Invalid address", detail, to.span());
            }
        }
    }
}

fn is_data(end: &MoveEndpoint) -> bool {
    end.object.as_ref().is_some_and(|(block, _)| block.mode == Mode::Data)
}
