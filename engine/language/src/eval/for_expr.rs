//! `[for x in y : z]` and `{for k, v in m : k => v...}`.

use std::collections::BTreeMap;

use hcl::edit::expr::{Expression, ForExpr};

use super::evaluator::{Evaluator, Outcome};
use crate::diag::{Diagnostic, Reported};
use crate::value::{Text, Type, Unknown, Value};

/// Keys and values.
type Pairs = Vec<(Value, Value)>;

/// The results of a loop so far.
#[derive(Default)]
struct Collected {
    items: Vec<Value>,
    /// The values by key. Each key has exactly one value unless the loop groups them.
    entries: BTreeMap<Text, Vec<Value>>,
    /// The first unknown value that a part of the result depends on.
    unknown: Option<Value>,
    sensitive: bool,
    /// The memory that the results take.
    bytes: usize,
}

impl Evaluator<'_> {
    pub(super) fn for_expr(&mut self, node: &Expression, for_expr: &ForExpr) -> Outcome {
        let intro = &for_expr.intro;
        let (collection, pairs) = self.iterate(&intro.collection_expr)?;
        let sensitive = collection.is_sensitive();
        let unknown = pairs.is_none().then_some(collection);
        let mut collected = Collected { unknown, sensitive, ..Collected::default() };
        for pair in pairs.unwrap_or_default() {
            self.with_bound((&intro.key_var, &intro.value_var), pair, sensitive, |inside| {
                inside.iteration(node, for_expr, &mut collected)
            })?;
            self.check_loop_size(node, collected.bytes)?;
        }
        Ok(collected.into_value(for_expr))
    }

    /// Evaluates a collection and returns it with its key-value pairs, or `None` if unknown.
    pub(super) fn iterate(
        &mut self,
        node: &Expression,
    ) -> Result<(Value, Option<Pairs>), Reported> {
        let value = self.value(node)?;
        self.spend_iterations(node, &value)?;
        let numbered = |items: &[Value]| {
            items.iter().enumerate().map(|(index, item)| (index.into(), item.clone())).collect()
        };
        let named = |entries: &BTreeMap<Text, Value>| {
            let pair = |(key, value): (&Text, &Value)| (Value::String(key.clone()), value.clone());
            entries.iter().map(pair).collect()
        };
        let pairs: Option<Pairs> = match value.bare() {
            Value::Null(_) => {
                let detail = "A null value cannot be used as the collection in a 'for' expression.";
                return self.fail(node, "Iteration over null value", detail);
            }
            bare if bare.has_unknown_length() && !bare.type_of().is_primitive() => None,
            Value::List(list) => Some(numbered(&list.items)),
            Value::Tuple(items) => Some(numbered(items)),
            Value::Set(set) => {
                Some(set.items.iter().map(|element| (element.clone(), element.clone())).collect())
            }
            Value::Map(map) => Some(named(&map.items)),
            Value::Object(attrs) => Some(named(attrs)),
            other => {
                let ty = other.type_of().friendly_name();
                let detail = format!(
                    "A value of type {ty} cannot be used as the collection in a 'for' expression."
                );
                return self.fail(node, "Iteration over non-iterable value", detail);
            }
        };
        Ok((value, pairs))
    }

    /// Evaluates one iteration of the loop.
    fn iteration(
        &mut self,
        node: &Expression,
        for_expr: &ForExpr,
        collected: &mut Collected,
    ) -> Result<(), Reported> {
        if !self.selects(for_expr, collected)? {
            return Ok(());
        }
        let Some(key_node) = &for_expr.key_expr else {
            let value = self.value(&for_expr.value_expr)?;
            collected.bytes += value.unshared_bytes();
            collected.items.push(value);
            return Ok(());
        };
        let invalid = "Invalid object key";
        let null = "Key expression in 'for' expression must not produce a null value.";
        let other = "The key expression produced an invalid result";
        let key = self.key_text(key_node, (invalid, null), (invalid, other));
        let value = self.value(&for_expr.value_expr);
        // Both were evaluated before failing, so that the errors of both are reported.
        let key = key?;
        let value = value?;
        collected.bytes += value.unshared_bytes();
        collected.sensitive |= key.is_sensitive();
        let Value::String(text) = key.bare() else {
            collected.unknown.get_or_insert(key);
            return Ok(());
        };
        let values = collected.entries.entry(text.clone()).or_default();
        values.push(value);
        if values.len() == 1 || for_expr.grouping || collected.unknown.is_some() {
            return Ok(());
        }
        self.duplicate(node, key_node, &key)
    }

    /// Returns true if the `if` clause selects this iteration, or may select it.
    fn selects(&mut self, for_expr: &ForExpr, collected: &mut Collected) -> Result<bool, Reported> {
        let Some(condition) = &for_expr.cond else { return Ok(true) };
        let value = self.value(&condition.expr)?;
        collected.sensitive |= value.is_sensitive();
        if value.is_null() {
            let detail = "The value of the 'if' clause must not be null.";
            return self.fail(&condition.expr, "Condition is null", detail);
        }
        match value.bare().convert(&Type::Bool) {
            Ok(Value::Bool(selected)) => Ok(selected),
            Ok(_) => {
                collected.unknown.get_or_insert(value);
                Ok(true)
            }
            Err(error) => {
                let detail = format!("The 'if' clause value is invalid: {error}.");
                self.fail(&condition.expr, "Invalid 'for' condition", detail)
            }
        }
    }

    fn duplicate(
        &mut self,
        node: &Expression,
        key_node: &Expression,
        key: &Value,
    ) -> Result<(), Reported> {
        let hidden = self.redact_values || key.is_sensitive();
        let key = if hidden { "(sensitive value)".to_owned() } else { format!("{key:?}") };
        let detail = format!(
            "Two different items produced the key {key} in this 'for' expression. If duplicates \
             are expected, use the ellipsis (...) after the value expression to enable grouping \
             by key."
        );
        let problem = Diagnostic::error("Duplicate object key", detail);
        let problem = problem.at(self.span(key_node)).within(self.span(node));
        Err(self.report(problem, key_node))
    }
}

impl Collected {
    fn into_value(self, for_expr: &ForExpr) -> Value {
        let value = match self.unknown {
            Some(unknown) => Unknown::of(Type::Any).never_null().because([&unknown]).value(),
            None if for_expr.key_expr.is_none() => Value::tuple(self.items),
            None if for_expr.grouping => {
                let group = |(key, values): (Text, Vec<Value>)| (key, Value::tuple(values));
                Value::object(self.entries.into_iter().map(group))
            }
            None => {
                let single = |(key, mut values): (Text, Vec<Value>)| Some((key, values.pop()?));
                Value::object(self.entries.into_iter().filter_map(single))
            }
        };
        value.sensitive_if(self.sensitive)
    }
}
