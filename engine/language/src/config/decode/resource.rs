//! `resource`, `data` and `module` blocks.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use hcl::edit::expr::Expression;

use super::Decoder;
use super::contents::{Argument, BlockBody, Item, missing_equals_hint};
use super::unsupported::advice;
use crate::addr::{BlockAddr, Mode};
use crate::config::check::ROOTS;
use crate::config::{Block, Call, Depends, IgnoreChanges, Lifecycle, Repetition};
use crate::source::Span;
use crate::syntax::Expr;
use crate::value::{Text, normalized};

impl Decoder<'_> {
    pub(super) fn resource(&mut self, block: BlockBody, mode: Mode) {
        let labels = self.labels(&block, ["type", "name"]);
        let span = block.span;
        let mut attrs = BTreeMap::new();
        let mut lifecycle: Option<(Lifecycle, Span)> = None;
        for item in block.body {
            match item {
                Item::Attr(Argument { name, at, .. }) if &*name == "provider" => {
                    self.unknown_attr(&name, at, advice(&name, &[]));
                }
                Item::Attr(Argument { name, at, expr }) => drop(attrs.insert(name, (at, expr))),
                Item::Block(nested) if &*nested.kind == "lifecycle" => match &lifecycle {
                    Some((_, first)) => self.duplicate_block(&nested, *first),
                    None => {
                        let at = nested.span;
                        lifecycle = Some((self.lifecycle(nested, mode), at));
                    }
                },
                Item::Block(nested) => {
                    let help = advice(&nested.kind, &[])
                        .unwrap_or_else(|| missing_equals_hint(&nested.kind));
                    self.unknown_block(&nested, Some(help));
                }
            }
        }
        let (repetition, depends_on) = self.meta(&mut attrs);
        let Some([kind, name]) = labels else { return };
        let addr = BlockAddr { mode, kind, name };
        let lifecycle = lifecycle.map(|(lifecycle, _)| lifecycle).unwrap_or_default();
        self.declare(Block { addr, repetition, depends_on, lifecycle, attrs, span });
    }

    fn declare(&mut self, block: Block) {
        if ROOTS.contains(&&*block.addr.kind) {
            let detail =
                format!("{:?} is reserved and cannot be used as a resource type.", block.addr.kind);
            self.error("Reserved name", detail, block.span);
        }
        let first = match self.module.blocks.entry(block.addr.clone()) {
            Entry::Occupied(first) => first.get().span,
            Entry::Vacant(place) => {
                place.insert(Arc::new(block));
                return;
            }
        };
        let detail = format!(
            "{} was already declared at {}. Names must be unique per type in a module.",
            block.addr,
            self.sources.location(first)
        );
        self.error("Duplicate declaration", detail, block.span);
    }

    /// Removes and decodes the meta-arguments common to resources and module calls.
    pub(super) fn meta(
        &mut self,
        attrs: &mut BTreeMap<Text, (Span, Expr)>,
    ) -> (Repetition, Vec<Depends>) {
        let repetition = match (attrs.remove("count"), attrs.remove("for_each")) {
            (Some(_), Some((at, _))) => {
                let detail = "The \"count\" and \"for_each\" meta-arguments are mutually \
                              exclusive. Use only one of them to set the number of instances.";
                self.error("Invalid combination of count and for_each", detail, at);
                Repetition::Single
            }
            (Some((_, count)), None) => Repetition::Count(count),
            (None, Some((_, for_each))) => Repetition::ForEach(for_each),
            (None, None) => Repetition::Single,
        };
        let depends_on = attrs.remove("depends_on").map(|(_, expr)| expr);
        (repetition, self.depends_on(depends_on, false))
    }

    pub(super) fn call(&mut self, block: BlockBody) {
        let labels = self.labels(&block, ["name"]);
        let span = block.span;
        let mut arguments = BTreeMap::new();
        self.arguments(block.body, |_, Argument { name, at, expr }| {
            arguments.insert(name, (at, expr));
        });
        for name in ["version", "providers"] {
            if let Some((at, _)) = arguments.remove(name) {
                self.unknown_attr(name, at, advice(name, &[]));
            }
        }
        let (repetition, depends_on) = self.meta(&mut arguments);
        let source = arguments.remove("source").map(|(_, expr)| expr);
        let Some((source, source_span)) = self.call_source(source, span) else { return };
        let Some([name]) = labels else { return };
        let first = self.module.calls.get(&name).map(|first| first.span);
        if self.check_unique("module call", &name, first, span) {
            let call = Call { name, source, source_span, repetition, depends_on, arguments, span };
            self.module.calls.insert(call.name.clone(), Arc::new(call));
        }
    }

    fn call_source(&mut self, source: Option<Expr>, header: Span) -> Option<(Text, Span)> {
        let Some(source) = source else {
            let detail = "The argument \"source\" is required. Set it to the module's location, \
                          such as \"./modules/etcd\" or \"builtin:etcd-static-pod\".";
            self.error("Missing required argument", detail, header);
            return None;
        };
        let span = source.span();
        let text = self.string(Some(source));
        if text.is_none() && !self.diags.has_errors() {
            self.error("Unsuitable value", "The source of a module cannot be null.", span);
        }
        Some((normalized(&text?), span))
    }

    fn lifecycle(&mut self, block: BlockBody, mode: Mode) -> Lifecycle {
        let attrs = ["create_before_destroy", "prevent_destroy", "ignore_changes"];
        let (_, mut contents) = self.contents(block, [], &attrs, &[]);
        if mode == Mode::Data {
            for name in attrs {
                let Some(expr) = contents.take(name) else { continue };
                let detail = format!(
                    "The lifecycle argument {name:?} is defined only for managed resources, and is \
                     not valid for data sources."
                );
                self.error("Invalid lifecycle argument", detail, expr.span());
            }
        }
        Lifecycle {
            create_before_destroy: self.bool_or(contents.take("create_before_destroy"), false),
            prevent_destroy: self.bool_or(contents.take("prevent_destroy"), false),
            ignore_changes: self.ignore_changes(contents.take("ignore_changes")),
        }
    }

    fn ignore_changes(&mut self, expr: Option<Expr>) -> IgnoreChanges {
        let Some(expr) = expr else { return IgnoreChanges::None };
        match &*expr.node {
            Expression::Variable(name) if name.as_str() == "all" => IgnoreChanges::All,
            Expression::Array(items) => {
                let names = items.iter().filter_map(|name| self.ignored_name(&expr, name));
                IgnoreChanges::Names(names.collect())
            }
            _ => {
                let detail = "The value of ignore_changes must be a list of attribute names, or \
                              the keyword all.";
                self.error("Invalid ignore_changes", detail, expr.span());
                IgnoreChanges::None
            }
        }
    }

    fn ignored_name(&mut self, list: &Expr, item: &Expression) -> Option<Text> {
        let Expression::Variable(name) = item else {
            let detail = "An entry of ignore_changes must be the name of a whole attribute.";
            self.invalid_reference("Invalid ignore_changes", detail, list, item);
            return None;
        };
        Some(name.as_str().into())
    }
}
