//! Splits a block into its header, arguments and nested blocks, and reports unsupported ones.

use std::collections::BTreeMap;

use hcl::edit::Span as _;
use hcl::edit::structure::{Block, BlockLabel, Body, Structure};

use super::Decoder;
use super::unsupported::advice;
use crate::advice::{Help, help};
use crate::diag::Diagnostic;
use crate::source::{SourceId, Span};
use crate::syntax::Expr;
use crate::value::{Text, is_name, normalized};

/// A label in a block's header.
pub(in crate::config) struct Label {
    pub text: Text,
    pub span: Span,
}

/// A block with a decoded header and an undecoded body.
pub(in crate::config) struct BlockBody {
    /// The block's type.
    pub kind: Text,
    pub labels: Vec<Label>,
    /// The header, from the block's type to its last label.
    pub span: Span,
    pub body: Vec<Item>,
}

/// An attribute or block in a body.
pub(in crate::config) enum Item {
    Attr(Argument),
    Block(BlockBody),
}

/// A `name = expression` pair.
pub(in crate::config) struct Argument {
    pub name: Text,
    /// The span of the name.
    pub at: Span,
    pub expr: Expr,
}

/// Returns the contents of a body in HCL's native syntax.
pub(in crate::config) fn items(body: Body, source: SourceId) -> Vec<Item> {
    let item = |structure| match structure {
        Structure::Attribute(attr) => Item::Attr(Argument {
            name: normalized(attr.key.as_str()),
            at: Span::new(source, attr.key.span().unwrap_or_default()),
            expr: Expr::new(source, attr.value),
        }),
        Structure::Block(block) => Item::Block(open(block, source)),
    };
    body.into_iter().map(item).collect()
}

fn open(block: Block, source: SourceId) -> BlockBody {
    let kind = Span::new(source, block.ident.span().unwrap_or_default());
    let label = |label: &BlockLabel| Label {
        text: normalized(label.as_str()),
        span: label.span().map_or(kind, |range| Span::new(source, range)),
    };
    let labels: Vec<Label> = block.labels.iter().map(label).collect();
    let span = labels.last().map_or(kind, |last| kind.to(last.span));
    let body = items(block.body, source);
    BlockBody { kind: normalized(block.ident.as_str()), labels, span, body }
}

/// The contents of a block. Decoders remove the parts that they handle.
pub(super) struct Contents {
    attrs: BTreeMap<Text, Expr>,
    blocks: Vec<BlockBody>,
    /// The block's header.
    pub span: Span,
}

impl Contents {
    /// Removes and returns an argument.
    pub fn take(&mut self, name: &str) -> Option<Expr> {
        self.attrs.remove(name)
    }

    /// Removes and returns all nested blocks of the given type.
    pub fn take_blocks(&mut self, kind: &str) -> Vec<BlockBody> {
        self.blocks.extract_if(.., |block| &*block.kind == kind).collect()
    }

    /// Removes and returns a required argument, reporting an error if it is missing.
    pub fn required(&mut self, name: &str, decoder: &mut Decoder<'_>) -> Option<Expr> {
        let found = self.take(name);
        if found.is_none() {
            let detail = format!("The argument {name:?} is required, but no definition was found.");
            decoder.error("Missing required argument", detail, self.span);
        }
        found
    }
}

impl Decoder<'_> {
    /// Splits a block into its labels and the allowed arguments and nested blocks. Reports
    /// everything else as unsupported.
    pub(super) fn contents<const N: usize>(
        &mut self,
        block: BlockBody,
        labels: [&str; N],
        attrs: &[&str],
        blocks: &[&str],
    ) -> (Option<[Text; N]>, Contents) {
        let labels = self.labels(&block, labels);
        let mut contents = Contents { attrs: BTreeMap::new(), blocks: vec![], span: block.span };
        for item in block.body {
            match item {
                Item::Attr(attr) if attrs.contains(&&*attr.name) => {
                    contents.attrs.insert(attr.name, attr.expr);
                }
                Item::Attr(Argument { name, at, .. }) => {
                    let help = match blocks.contains(&&*name) {
                        true => Some(help!(
                            "To define a block of type {name:?}, remove the equals sign."
                        )),
                        false => advice(&name, attrs),
                    };
                    self.unknown_attr(&name, at, help);
                }
                Item::Block(nested) if blocks.contains(&&*nested.kind) => {
                    contents.blocks.push(nested);
                }
                Item::Block(nested) => {
                    let help = match attrs.contains(&&*nested.kind) {
                        true => Some(missing_equals_hint(&nested.kind)),
                        false => advice(&nested.kind, blocks),
                    };
                    self.unknown_block(&nested, help);
                }
            }
        }
        (labels, contents)
    }

    /// Calls `decode` for each argument of a body that does not allow nested blocks.
    pub(super) fn arguments(
        &mut self,
        body: Vec<Item>,
        mut decode: impl FnMut(&mut Self, Argument),
    ) {
        for item in body {
            match item {
                Item::Attr(argument) => decode(self, argument),
                Item::Block(nested) => {
                    let mut help = advice(&nested.kind, &[]);
                    // With labels, it is a block that belongs outside, and not an argument.
                    if help.is_none() && nested.labels.is_empty() {
                        help = Some(missing_equals_hint(&nested.kind));
                    }
                    self.unknown_block(&nested, help);
                }
            }
        }
    }

    pub(super) fn unknown_attr(&mut self, name: &str, at: Span, help: Option<Help>) {
        let detail = format!("An argument named {name:?} is not expected here.");
        let error = Diagnostic::error("Unsupported argument", detail).at(at);
        self.diags.error(error.maybe_help(help));
    }

    pub(super) fn unknown_block(&mut self, block: &BlockBody, help: Option<Help>) {
        let detail = format!("Blocks of type {:?} are not expected here.", block.kind);
        let error = Diagnostic::error("Unsupported block type", detail).at(block.span);
        self.diags.error(error.maybe_help(help));
    }

    /// Reports a duplicate of a block type that may appear only once.
    pub(super) fn duplicate_block(&mut self, block: &BlockBody, first: Span) {
        let kind = &block.kind;
        let place = self.sources.location(first);
        let detail = format!("Only one {kind:?} block is allowed; the first is at {place}.");
        self.error("Duplicate block", detail, block.span);
    }

    /// Checks the number of labels, and that each is a valid name.
    pub(super) fn labels<const N: usize>(
        &mut self,
        block: &BlockBody,
        names: [&str; N],
    ) -> Option<[Text; N]> {
        let kind = &block.kind;
        let plural = if N == 1 { "label" } else { "labels" };
        let count = || format!("{N} {plural} ({})", names.join(", "));
        if let Some(extra) = block.labels.get(N) {
            let detail = match N {
                0 => format!("Blocks of type {kind:?} take no labels."),
                _ => format!("Blocks of type {kind:?} take only {}.", count()),
            };
            self.error("Extraneous block label", detail, extra.span);
            return None;
        }
        if block.labels.len() < N {
            let detail = format!("Blocks of type {kind:?} must have {}.", count());
            self.error("Missing block label", detail, block.span);
            return None;
        }
        let invalid = block.labels.iter().filter(|label| !self.name(label)).count();
        (invalid == 0).then(|| std::array::from_fn(|index| block.labels[index].text.clone()))
    }

    fn name(&mut self, label: &Label) -> bool {
        let valid = is_name(&label.text);
        if !valid {
            let detail = format!(
                "{:?} is not a valid name. A name must start with a letter or underscore and may \
                 contain only letters, digits, underscores, and dashes.",
                label.text
            );
            self.error("Invalid name", detail, label.span);
        }
        valid
    }
}

/// Returns the hint for an argument that was written as a block.
pub(super) fn missing_equals_hint(kind: &str) -> Help {
    help!("To set the argument {kind:?}, add an equals sign after its name.")
}
