//! Evaluates the attributes of a block and converts them to the types of its schema.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::locations::Locations;
use super::scope::ModuleScope;
use crate::addr::{BlockAddr, Mode};
use crate::config::{Block, IgnoreChanges};
use crate::diag::{Diagnostic, Diagnostics, Reported};
use crate::eval::evaluate;
use crate::provider::schema::{Attr, Role, Schema};
use crate::provider::sensitive::Secrets;
use crate::provider::{Refusal, Registry};
use crate::source::Span;
use crate::suggest::did_you_mean;
use crate::syntax::Expr;
use crate::value::{Text, Type, Value};

/// The configuration of one instance.
#[derive(Clone, Debug)]
pub struct Configured {
    /// The configured attributes, converted to the schema's types. Unset attributes are null.
    /// Includes values that are not stored in the state.
    pub raw: Value,
    /// The attributes with defaults. Computed attributes are unknown.
    pub typed: Value,
    /// The source locations that diagnostics point to.
    pub places: Arc<Locations>,
}

impl Configured {
    /// Converts a validation failure to a diagnostic that points to the offending attribute.
    pub fn refused(&self, refusal: Refusal, address: &dyn std::fmt::Display) -> Diagnostic {
        let span = refusal.attr.and_then(|attr| self.places.attr(attr));
        let mut diagnostic = Secrets::of(&self.typed).redact_diagnostic(refusal.diagnostic);
        let is_set = |name: &str| self.places.has_input(name);
        diagnostic.help = diagnostic.help.map(|help| help.with_inputs(is_set));
        diagnostic.about(address.to_string()).at(span.or(self.places.header))
    }
}

pub(super) fn configure(
    registry: &Registry,
    block: &Block,
    places: &Arc<Locations>,
    scope: &ModuleScope<'_>,
    diagnostics: &mut Diagnostics,
) -> Result<Configured, Reported> {
    let BlockAddr { mode, kind, .. } = &block.addr;
    let Some(schema) = registry.schema(*mode, kind) else {
        let (what, known): (_, Vec<&str>) = match mode {
            Mode::Managed => ("resource type", registry.resource_kinds().collect()),
            Mode::Data => ("data source", registry.data_kinds().collect()),
        };
        let detail = format!("There is no {what} named {:?}.", &**kind);
        let diagnostic = Diagnostic::error("Invalid resource type", detail).at(block.span);
        return Err(diagnostics.error(diagnostic.maybe_help(did_you_mean(kind, known))));
    };
    let configured = by_schema(schema, block, places, scope, diagnostics)?;
    let before = diagnostics.len();
    for refusal in registry.check(&block.addr, &configured.raw) {
        diagnostics.push(configured.refused(refusal, &configured.places.addr));
    }
    diagnostics.reported_since(before).map(|()| configured)
}

fn by_schema(
    schema: &Schema,
    block: &Block,
    places: &Arc<Locations>,
    scope: &ModuleScope<'_>,
    diagnostics: &mut Diagnostics,
) -> Result<Configured, Reported> {
    let before = diagnostics.len();
    let mut evaluated = BTreeMap::new();
    for (name, (span, expr)) in block.attrs.iter() {
        if let Ok(value) = attribute(schema, name, *span, expr, scope, diagnostics) {
            evaluated.insert(&**name, value);
        }
    }
    check_ignore_changes(schema, block, diagnostics);
    let mut raw_attrs = Vec::with_capacity(schema.attrs.len());
    let mut typed_attrs = Vec::with_capacity(schema.attrs.len());
    for attr in &schema.attrs {
        let raw = evaluated.remove(attr.name).unwrap_or(Value::NULL);
        let value = typed(attr, &raw, block, places, diagnostics);
        raw_attrs.push((attr.key.clone(), as_written(&raw, &value)));
        typed_attrs.push((attr.key.clone(), value));
    }
    diagnostics.reported_since(before)?;
    Ok(Configured {
        raw: Value::object(raw_attrs),
        typed: Value::object(typed_attrs),
        places: places.clone(),
    })
}

/// Reports names in `ignore_changes` that the type does not have.
fn check_ignore_changes(schema: &Schema, block: &Block, diagnostics: &mut Diagnostics) {
    let IgnoreChanges::Names(ignored) = &block.lifecycle.ignore_changes else { return };
    for name in ignored.iter().filter(|name| schema.attr(name).is_none()) {
        let detail = format!(
            "\"ignore_changes\" lists {:?}, which is not an attribute of this type.",
            &**name
        );
        let problem = Diagnostic::error("Unsupported attribute", detail).at(block.span);
        let names = schema.attrs.iter().map(|attr| attr.name);
        diagnostics.push(problem.maybe_help(did_you_mean(name, names)));
    }
}

fn attribute(
    schema: &Schema,
    name: &Text,
    span: Span,
    expr: &Expr,
    scope: &ModuleScope<'_>,
    diagnostics: &mut Diagnostics,
) -> Result<Value, Reported> {
    let Some(attr) = schema.attr(name) else {
        let detail = format!("An argument named {:?} is not expected here.", &**name);
        let diagnostic = Diagnostic::error("Unsupported argument", detail).at(span);
        let names =
            schema.attrs.iter().filter(|attr| attr.role != Role::Computed).map(|attr| attr.name);
        return Err(diagnostics.error(diagnostic.maybe_help(did_you_mean(name, names))));
    };
    if attr.role == Role::Computed {
        let detail = format!("{:?} is computed by Quorate and cannot be set.", attr.name);
        let summary = "Value for unconfigurable attribute";
        return Err(diagnostics.error(Diagnostic::error(summary, detail).at(span)));
    }
    evaluate(expr, scope, diagnostics)
}

fn typed(
    attr: &Attr,
    raw: &Value,
    block: &Block,
    places: &Locations,
    diagnostics: &mut Diagnostics,
) -> Value {
    let span = places.attr(attr.name);
    let unknown = || Value::unknown(attr.ty.clone());
    if raw.is_null() {
        return match &attr.role {
            Role::Optional(default) => default.convert(&attr.ty).unwrap_or_else(|_| unknown()),
            Role::Computed | Role::OptionalComputed => unknown(),
            Role::Required => {
                let detail = format!(
                    "The argument {:?} is required, but no definition was found.",
                    attr.name
                );
                let place = span.unwrap_or(block.span);
                diagnostics.error(Diagnostic::error("Missing required argument", detail).at(place));
                unknown()
            }
        };
    }
    let invalid = |summary, problem: String| {
        let detail = format!("Inappropriate value for attribute {:?}: {problem}.", attr.name);
        Diagnostic::error(summary, detail).at(span.or(places.header))
    };
    let problem = match raw.convert(&attr.ty) {
        Ok(value) => match attr.validation_error(&value) {
            None => return value,
            Some(objection) => invalid("Invalid value", objection).about(places.addr.to_string()),
        },
        Err(error) => invalid("Incorrect attribute value type", error.to_string()),
    };
    diagnostics.error(problem);
    unknown()
}

/// Returns a configured value with its converted types. Keeps attributes that the type does not
/// declare.
fn as_written(raw: &Value, typed: &Value) -> Value {
    match (raw, typed) {
        _ if raw == typed => raw.clone(),
        (Value::Null(_), _) => raw.clone(),
        (Value::Sensitive(inner), _) => as_written(inner, typed.bare()).sensitive(),
        (_, Value::Sensitive(inner)) => as_written(raw, inner).sensitive(),
        (Value::Object(_), Value::Object(_)) => attrs_as_written(raw, typed),
        (Value::Map(_) | Value::Object(_), Value::Map(map))
            if matches!(map.elem, Type::Object(_)) =>
        {
            attrs_as_written(raw, typed)
        }
        (Value::List(_) | Value::Tuple(_), Value::List(list))
            if matches!(list.elem, Type::Object(_)) =>
        {
            let pairs = raw.elements().into_iter().flatten().zip(&list.items);
            Value::tuple(pairs.map(|(raw, typed)| as_written(raw, typed)))
        }
        _ => typed.clone(),
    }
}

/// Applies [`as_written`] to each attribute. An object in which none changes is shared and not
/// copied, because every object on a host refers to the whole `data.host`.
fn attrs_as_written(raw: &Value, typed: &Value) -> Value {
    let mut attrs = Vec::with_capacity(raw.part_count());
    for (name, raw) in raw.entries().into_iter().flatten() {
        let written = typed.attr(name).map_or_else(|| raw.clone(), |typed| as_written(raw, typed));
        attrs.push((name.clone(), written));
    }
    let is_unchanged = raw.parts().eq(attrs.iter().map(|(_, written)| written));
    if is_unchanged && matches!(raw, Value::Object(_)) { raw.clone() } else { Value::object(attrs) }
}
