//! Decodes static references, which are read as addresses and never evaluated: the arguments of
//! `depends_on`, `import` and `removed`.

use hcl::edit::Span as _;
use hcl::edit::expr::{Expression, TraversalOperator};

use super::Decoder;
use crate::addr::{BlockAddr, Key, Mode};
use crate::config::{Depends, DependsOn};
use crate::source::Span;
use crate::syntax::Expr;
use crate::value::{Text, normalized};

/// One step of a static reference. `K` is a constant key or, where allowed, an expression.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Part<K> {
    Name(Text),
    Key(K),
}

/// Splits a static reference into steps. Returns `None` for other expressions or rejected keys.
pub(super) fn parts<K>(
    expr: &Expression,
    key: &dyn Fn(&Expression) -> Option<K>,
) -> Option<Vec<Part<K>>> {
    let Expression::Traversal(traversal) = expr else {
        return Some(vec![Part::Name(normalized(expr.as_variable()?.as_str()))]);
    };
    let mut parts = parts(&traversal.expr, key)?;
    for operator in &traversal.operators {
        parts.push(match operator.value() {
            TraversalOperator::GetAttr(name) => Part::Name(normalized(name.as_str())),
            TraversalOperator::Index(index) => Part::Key(key(index)?),
            TraversalOperator::LegacyIndex(index) => {
                Part::Key(key(&Expression::from(*index.value()))?)
            }
            _ => return None,
        });
    }
    Some(parts)
}

/// Returns the key if the expression is a string or integer literal.
pub(super) fn constant_key(expr: &Expression) -> Option<Key> {
    match expr {
        Expression::String(text) => Some(Key::Name(normalized(text.value()))),
        Expression::Number(number) => number.value().as_u64().map(Key::Index),
        _ => None,
    }
}

/// Consumes a leading name.
fn name<'p, K>(parts: &mut &'p [Part<K>]) -> Option<&'p Text> {
    let (Part::Name(name), rest) = parts.split_first()? else { return None };
    *parts = rest;
    Some(name)
}

/// Consumes a leading key, if any.
fn key<K: Clone>(parts: &mut &[Part<K>]) -> Option<K> {
    let (Part::Key(key), rest) = parts.split_first()? else { return None };
    *parts = rest;
    Some(key.clone())
}

/// Consumes a leading `type.name`, `resource.type.name` or `data.type.name`.
fn block<K>(parts: &mut &[Part<K>]) -> Option<BlockAddr> {
    let first = name(parts)?;
    let (mode, kind) = match &**first {
        "data" => (Mode::Data, name(parts)?),
        "resource" => (Mode::Managed, name(parts)?),
        _ => (Mode::Managed, first),
    };
    Some(BlockAddr { mode, kind: kind.clone(), name: name(parts)?.clone() })
}

/// Module calls with their keys, optionally followed by a resource and its key.
type Address<K> = (Vec<(Text, Option<K>)>, Option<(BlockAddr, Option<K>)>);

/// Parses `module.a["x"].type.name[0]`.
pub(super) fn address<K: Clone>(mut parts: &[Part<K>]) -> Option<Address<K>> {
    let rest = &mut parts;
    let mut module = Vec::new();
    while matches!(rest.first(), Some(Part::Name(name)) if &**name == "module") {
        name(rest)?;
        module.push((name(rest)?.clone(), key(rest)));
    }
    if rest.is_empty() {
        return Some((module, None));
    }
    let object = (block(rest)?, key(rest));
    rest.is_empty().then_some((module, Some(object)))
}

impl Decoder<'_> {
    /// Decodes `depends_on`. `attributes` allows attribute references, which outputs accept.
    pub(super) fn depends_on(&mut self, expr: Option<Expr>, attributes: bool) -> Vec<Depends> {
        let Some(expr) = expr else { return Vec::new() };
        let Expression::Array(items) = &*expr.node else {
            let detail = "The value of depends_on must be a list of references: [a.b, module.c].";
            self.error("Invalid depends_on", detail, expr.span());
            return Vec::new();
        };
        let mut found = Vec::new();
        for item in items {
            let parts = parts(item, &constant_key);
            if let Some(on) = parts.and_then(|parts| depends(&parts, attributes)) {
                found.push(Depends { on, span: part_span(&expr, item) });
                continue;
            }
            let detail = "References in depends_on must be to a whole resource, data source or \
                          module, such as pki_ca.etcd or module.etcd.";
            self.invalid_reference("Invalid depends_on", detail, &expr, item);
        }
        found
    }

    /// Reports a list element that is not a static reference.
    pub(super) fn invalid_reference(
        &mut self,
        summary: &'static str,
        detail: &str,
        list: &Expr,
        item: &Expression,
    ) {
        let is_text = matches!(item, Expression::String(_));
        let quotes = if is_text { " References must not be quoted." } else { "" };
        self.error(summary, format!("{detail}{quotes}"), part_span(list, item));
    }
}

fn part_span(whole: &Expr, part: &Expression) -> Span {
    Span::new(whole.source, part.span().unwrap_or_default())
}

fn depends(mut parts: &[Part<Key>], attributes: bool) -> Option<DependsOn> {
    let rest = &mut parts;
    let Part::Name(first) = rest.first()? else { return None };
    let on = match &**first {
        "module" => {
            name(rest)?;
            let call = name(rest)?.clone();
            key(rest);
            // As in Terraform, depending on an output means depending on its whole module.
            name(rest);
            DependsOn::Module(call)
        }
        "var" | "local" => DependsOn::Named(name(rest)?.clone(), name(rest)?.clone()),
        "each" | "count" | "self" | "path" | "terraform" => return None,
        _ => DependsOn::Block(block(rest)?),
    };
    // An instance key selects the whole block. Attributes would be misleading and are rejected.
    key(rest);
    (rest.is_empty() || attributes).then_some(on)
}

/// Returns true if `root` is a reserved name that can never be a resource type.
pub(super) fn is_reserved(root: &str) -> bool {
    matches!(root, "count" | "each" | "local" | "path" | "self" | "terraform" | "var")
}
