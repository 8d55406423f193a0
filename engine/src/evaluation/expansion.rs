//! Expands `count` and `for_each` into instances and their keys.

use super::scope::ModuleScope;
use super::tables::{Each, Expansion, InstanceRef, NodeRef, Shape};
use super::{EvalMode, Evaluator};
use crate::addr::Key;
use crate::config::Repetition;
use crate::config_graph::Node;
use crate::diag::{Diagnostic, Diagnostics};
use crate::eval::{evaluate, referenced_values};
use crate::value::{Type, Value};

/// The maximum number of instances of a block. Each uses about 20 kB, and a larger count is a
/// mistake, such as a size in bytes instead of a number of members.
const MAX_INSTANCES: usize = 100_000;

impl Evaluator<'_> {
    /// Evaluates the `count` or `for_each` of a block or call. Also returns the referenced nodes.
    pub(super) fn expand(
        &self,
        node: usize,
        module: usize,
        repetition: &Repetition,
        diagnostics: &mut Diagnostics,
    ) -> (Expansion, Vec<NodeRef>) {
        let scope = self.scope(self.graph.nodes[node].module(), module);
        let expansion = expand(repetition, &scope, self.mode_of(node), diagnostics);
        (expansion, scope.into_deps())
    }

    /// Re-evaluates a block's `for_each` if this instance's `each.value` was unknown at plan time
    /// (planning needs only the keys). Everything that `for_each` references is known by now, so
    /// all instances are updated.
    ///
    /// # Errors
    /// Returns the first evaluation error.
    pub(crate) fn resolve_each(
        &mut self,
        InstanceRef { node, module, index }: InstanceRef,
    ) -> Result<(), Diagnostic> {
        let instances = self.tables.instances(node, module);
        let unresolved =
            instances.is_some_and(|instances| has_unknown_value(&instances.each[index]));
        if !unresolved {
            return Ok(());
        }
        let Some(block) = self.blocks[node] else { return Ok(()) };
        let expansion = self.expand_again(node, module, &block.repetition)?;
        self.tables.set_each(node, module, expansion);
        Ok(())
    }

    /// Like `resolve_each`, but for a module call. Does nothing for other nodes.
    ///
    /// # Errors
    /// Returns the first evaluation error.
    pub(crate) fn resolve_each_of_call(
        &mut self,
        node: usize,
        module: usize,
    ) -> Result<(), Diagnostic> {
        let Node::Call(path, name) = &self.graph.nodes[node] else { return Ok(()) };
        let inner = path.child(name.clone());
        let instances = self.tables.instances_of(&inner);
        let children = self.tables.children(&inner, module);
        if !children.all().any(|(child, _)| has_unknown_value(&instances[child].each)) {
            return Ok(());
        }
        let Some(caller) = self.inputs.config.modules.get(path) else { return Ok(()) };
        let Some(call) = caller.calls.get(name) else { return Ok(()) };
        let expansion = self.expand_again(node, module, &call.repetition)?;
        self.tables.set_module_each(&inner, module, expansion);
        Ok(())
    }

    fn expand_again(
        &self,
        node: usize,
        module: usize,
        repetition: &Repetition,
    ) -> Result<Expansion, Diagnostic> {
        let mut diagnostics = Diagnostics::default();
        let (expansion, _) = self.expand(node, module, repetition, &mut diagnostics);
        diagnostics.iter().next().cloned().map_or(Ok(expansion), Err)
    }
}

fn has_unknown_value(each: &Option<Each>) -> bool {
    matches!(each, Some(Each::Entry(_, value)) if !value.is_wholly_known())
}

/// Evaluates `count` or `for_each`. An error or an unknown value yields no instances, except in
/// [`EvalMode::Types`], where a single placeholder instance represents all of them.
pub(super) fn expand(
    repetition: &Repetition,
    scope: &ModuleScope<'_>,
    mode: EvalMode,
    diagnostics: &mut Diagnostics,
) -> Expansion {
    let (expr, found) = match repetition {
        Repetition::Single => {
            return Expansion { shape: Shape::Single, instances: vec![(None, None)] };
        }
        Repetition::Count(expr) => {
            (expr, evaluate(expr, scope, diagnostics).map(|value| (count(&value), value)))
        }
        Repetition::ForEach(expr) => {
            (expr, evaluate(expr, scope, diagnostics).map(|value| (for_each(&value), value)))
        }
    };
    let placeholder = match (mode, repetition, &found) {
        (EvalMode::Types, Repetition::Count(_), _) => {
            let index = Value::unknown_not_null(Type::Number);
            Some((Shape::SomeByCount, Each::Count(index)))
        }
        (EvalMode::Types, _, Ok((_, value))) => Some((Shape::SomeByForEach, any_entry(value))),
        (EvalMode::Types, _, Err(_)) => Some((Shape::SomeByForEach, any_entry(&Value::NULL))),
        _ => None,
    };
    // A block that is known to have no instances is not evaluated, as in a plan. Its `count` or
    // `for_each` often guards a null.
    let is_known = matches!(found, Ok((Ok(_), _)));
    let mut expansion = match found {
        Err(_) => Expansion::default(),
        Ok((Ok(expansion), _)) => expansion,
        // The value may be unknown only because of an error that was already reported.
        Ok((Err(ExpansionError::Unknown(_)), _))
            if placeholder.is_some() || scope.depends_on_error() =>
        {
            Expansion::default()
        }
        Ok((Err(ExpansionError::Invalid(diagnostic) | ExpansionError::Unknown(diagnostic)), _)) => {
            let mut diagnostic = diagnostic.at(expr.span());
            diagnostic.values = referenced_values(expr, scope);
            diagnostics.error(diagnostic);
            Expansion::default()
        }
    };
    if let Some((shape, each)) = placeholder {
        expansion.shape = shape;
        if !is_known {
            expansion.instances.push((None, Some(each)));
        }
    }
    expansion
}

/// Returns a placeholder `each` that represents any entry of a collection.
fn any_entry(value: &Value) -> Each {
    let key = Value::unknown_not_null(Type::String);
    match value.bare().type_of() {
        Type::Map(elem) => Each::Entry(key, Value::unknown((*elem).clone())),
        Type::Set(_) => Each::Entry(key.clone(), key),
        _ => Each::Entry(key, Value::unknown(Type::Any)),
    }
}

/// Why a value cannot be expanded into instances.
enum ExpansionError {
    /// The value is invalid.
    Invalid(Diagnostic),
    /// The value is not known yet.
    Unknown(Diagnostic),
}

const COUNT: &str = "Invalid count argument";
const FOR_EACH: &str = "Invalid for_each argument";

fn count(value: &Value) -> Result<Expansion, ExpansionError> {
    let invalid = |detail: String| Err(ExpansionError::Invalid(Diagnostic::error(COUNT, detail)));
    // An instance count reveals little about a secret. Terraform also accepts it.
    let value = match value.bare().convert(&Type::Number) {
        Ok(value) => value,
        Err(reason) => return invalid(format!("The \"count\" value is unsuitable: {reason}.")),
    };
    if value.is_unknown() {
        return Err(unknown_until_apply("count", COUNT, &value));
    }
    let Some(number) = value.as_number() else {
        return invalid("The \"count\" value is null. A whole number is required.".into());
    };
    if number.is_negative() {
        return invalid("The \"count\" value is negative. It must be zero or more.".into());
    }
    if !number.is_integer() {
        return invalid("The \"count\" value is not a whole number.".into());
    }
    let count = number.as_i64().and_then(|count| usize::try_from(count).ok());
    let Some(count) = count.filter(|count| *count <= MAX_INSTANCES) else {
        return invalid(too_many());
    };
    let instance =
        |index: usize| (Some(Key::Index(index as u64)), Some(Each::Count(Value::from(index))));
    Ok(Expansion { shape: Shape::Count, instances: (0..count).map(instance).collect() })
}

fn for_each(value: &Value) -> Result<Expansion, ExpansionError> {
    let invalid =
        |detail: String| Err(ExpansionError::Invalid(Diagnostic::error(FOR_EACH, detail)));
    let hides_keys = match value.bare() {
        Value::Set(_) => value.has_sensitive(),
        // Sensitive elements of a map do not matter, because only the keys are shown.
        _ => value.is_sensitive(),
    };
    if hides_keys {
        return invalid(
            "Sensitive values, or values derived from them, cannot be used as \"for_each\" \
             arguments, because instance keys are displayed and stored in the state."
                .into(),
        );
    }
    let bare = value.bare();
    match bare {
        Value::Unknown(unknown) => match &unknown.ty {
            Type::Any | Type::Map(_) | Type::Object(_) => {
                Err(unknown_until_apply("for_each", FOR_EACH, value))
            }
            Type::Set(elem) if matches!(**elem, Type::Any | Type::String) => {
                Err(unknown_until_apply("for_each", FOR_EACH, value))
            }
            ty => invalid(unsuitable(ty)),
        },
        Value::Null(_) => {
            let allowed = "A map, an object or a set of strings is required.";
            invalid(format!("The \"for_each\" value is null. {allowed}"))
        }
        Value::Set(set) if !matches!(set.elem, Type::String | Type::Any) => {
            invalid(unsuitable(&bare.type_of()))
        }
        _ if bare.parts().count() > MAX_INSTANCES => invalid(too_many()),
        Value::Map(_) | Value::Object(_) => {
            let entries = bare.entries().into_iter().flatten();
            let instances = entries.map(|(key, value)| {
                let each = Each::Entry(Value::String(key.clone()), value.clone());
                (Some(Key::Name(key.clone())), Some(each))
            });
            Ok(Expansion { shape: Shape::ForEach, instances: instances.collect() })
        }
        Value::Set(set) => match set.items.iter().find(|element| element.is_unknown()) {
            Some(unresolved) => Err(unknown_until_apply("for_each", FOR_EACH, unresolved)),
            None => members(&set.items).ok_or_else(|| {
                let detail = "The \"for_each\" set contains null. Instance keys must be strings.";
                ExpansionError::Invalid(Diagnostic::error(FOR_EACH, detail))
            }),
        },
        other => invalid(unsuitable(&other.type_of())),
    }
}

fn members(items: &[Value]) -> Option<Expansion> {
    let instance = |element: &Value| match element.bare() {
        Value::String(key) => Some((
            Some(Key::Name(key.clone())),
            Some(Each::Entry(element.clone(), element.clone())),
        )),
        _ => None,
    };
    let instances = items.iter().map(instance).collect::<Option<Vec<_>>>()?;
    Some(Expansion { shape: Shape::ForEach, instances })
}

fn unsuitable(ty: &Type) -> String {
    let what = "The \"for_each\" argument must be a map, an object or a set of strings";
    let found = match ty {
        Type::Set(elem) => format!("set of {}", elem.friendly_name()),
        ty => ty.friendly_name(),
    };
    let hint = match ty {
        Type::List(_) | Type::Tuple(_) => {
            ". If the elements are distinct strings, convert them with toset(...). \
             Otherwise, assign keys with a for expression: { for x in ... : x.name => x }"
        }
        Type::Set(_) => ". Convert the elements to strings, or assign keys with a for expression",
        _ => "",
    };
    format!("{what}, but the given value is a {found}{hint}.")
}

fn too_many() -> String {
    format!("A block cannot have more than {MAX_INSTANCES} instances.")
}

fn unknown_until_apply(what: &str, summary: &'static str, value: &Value) -> ExpansionError {
    let cause = match value.bare() {
        Value::Unknown(unknown) => unknown.cause.as_ref(),
        _ => None,
    };
    let waits = cause.map_or(String::new(), |cause| format!(" It depends on {cause}."));
    let detail = format!(
        "The \"{what}\" value depends on values that cannot be determined until apply, so Quorate \
         cannot predict how many instances will be created.{waits}"
    );
    let help = match what {
        "count" => "Use a number that is known at plan time.",
        _ => {
            "Use a map whose keys are known at plan time, and put apply-time results only in \
             its values."
        }
    };
    ExpansionError::Unknown(Diagnostic::error(summary, detail).help(help))
}
