//! `import` blocks.

use hcl::edit::expr::Expression;

use super::contents::BlockBody;
use super::{Decoder, address};
use crate::addr::Mode;
use crate::config::Import;
use crate::syntax::Expr;

impl Decoder<'_> {
    pub(super) fn import(&mut self, block: BlockBody) {
        let (_, mut contents) = self.contents(block, [], &["to", "id", "for_each"], &[]);
        let span = contents.span;
        let to = contents.required("to", self);
        let id = contents.required("id", self);
        let for_each = contents.take("for_each");
        let Some(to) = to else { return };
        let Some(id) = id else { return };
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
