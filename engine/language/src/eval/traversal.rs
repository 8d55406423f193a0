//! References, attributes, indexes and splats.

use hcl::edit::expr::{Expression, Traversal, TraversalOperator};
use hcl::edit::{Decorated, Span as _};

use super::evaluator::{Evaluator, Outcome};
use super::{Resolved, TraversalStep, access, operand_values};
use crate::diag::{Diagnostic, Reported};
use crate::source::Span;
use crate::value::{Type, Unknown, Value, unify};

/// The label for the index value in diagnostics.
const THE_INDEX: &str = "the index";

/// The maximum number of chained splats. Each one adds a level of recursion.
const MAX_SPLATS: usize = 64;

type Operators<'n> = &'n [Decorated<TraversalOperator>];

impl Evaluator<'_> {
    pub(super) fn traversal(&mut self, node: &Traversal) -> Outcome {
        let outcome = self.traversed(node);
        if outcome.is_err() {
            self.omit_literal_index(node);
        }
        outcome
    }

    /// Removes a literal index from the last diagnostic's values: the snippet already shows it.
    fn omit_literal_index(&mut self, node: &Traversal) {
        let literal = |operator: &&Decorated<TraversalOperator>| {
            use Expression::{Number, String};
            matches!(operator.value(), TraversalOperator::Index(Number(_) | String(_)))
        };
        let literals = node.operators.iter().filter(literal);
        let spans: Vec<Span> = literals.map(|operator| self.operator_span(operator)).collect();
        if let Some(last) = self.diagnostics.last_mut()
            && last.span.is_some_and(|span| spans.contains(&span))
        {
            last.values.retain(|(name, _)| name != THE_INDEX);
        }
    }

    fn traversed(&mut self, node: &Traversal) -> Outcome {
        let splat = node.operators.iter().position(is_splat);
        let (plain, rest) = node.operators.split_at(splat.unwrap_or(node.operators.len()));
        let steps = self.steps(plain)?;
        let value = match &node.expr {
            Expression::Variable(name) => {
                let at = self.span(&node.expr);
                let at = steps.last().map_or(at, |last| at.to(step_span(last)));
                self.root(name.as_str(), &steps, at)?
            }
            other => {
                let value = self.value(other)?;
                self.apply(value, &steps, |inside, _, _| operand_values::values(inside, other))?
            }
        };
        self.operators(value, rest)
    }

    /// Returns a reference and its value, or `None` if not even a prefix of it can be evaluated.
    pub(super) fn named_value(&mut self, node: &Expression) -> Option<(String, Value)> {
        let (root, operators) = match node {
            Expression::Traversal(traversal) => (&traversal.expr, &traversal.operators[..]),
            _ => (node, Operators::default()),
        };
        let name = root.as_variable()?.as_str();
        let at = self.span(root);
        let plain = operators.iter().take_while(|operator| !is_splat(operator)).count();
        let steps = self.attempt(|quiet| quiet.steps(&operators[..plain])).ok()?;
        // The last step may be the one that failed, so use the longest prefix that evaluates.
        (0..=steps.len()).rev().find_map(|length| {
            let steps = &steps[..length];
            let value = self.attempt(|quiet| quiet.root(name, steps, at)).ok()?;
            Some((operand_values::format_reference(name, steps), value))
        })
    }

    /// Resolves a root name and applies the steps that follow it.
    pub(super) fn root(&mut self, name: &str, steps: &[TraversalStep], at: Span) -> Outcome {
        let bound = self.bound.iter().rev().find(|(bound, _)| **bound == *name);
        let found = match bound {
            Some((_, value)) => Ok(Resolved { value: value.clone(), consumed: 0 }),
            None => self.scope.resolve(name, steps, at),
        };
        let Resolved { value, consumed } =
            found.map_err(|problem| self.diagnostics.error(*problem))?;
        let consumed = consumed.min(steps.len());
        let value = self.apply(value, &steps[consumed..], |inside, value, done| {
            if value.has_sensitive() {
                return Vec::new();
            }
            let Some(shown) = operand_values::describe(value, inside.scope) else {
                return Vec::new();
            };
            vec![(operand_values::format_reference(name, &steps[..consumed + done]), shown)]
        })?;
        // `can` and `try` need this: the expression could still fail once the value is known.
        if self.saw_unknown == Some(false) {
            self.saw_unknown = Some(!value.is_wholly_known());
        }
        Ok(value)
    }

    /// Applies `steps` to a value. If a step fails, `context_values` supplies the values for the
    /// diagnostic, given the last good value and the number of steps applied.
    fn apply(
        &mut self,
        mut value: Value,
        steps: &[TraversalStep],
        context_values: impl Fn(&mut Self, &Value, usize) -> Vec<(String, String)>,
    ) -> Outcome {
        for (done, step) in steps.iter().enumerate() {
            match access::step(&value, step) {
                Ok(next) => value = next,
                Err(mut problem) => {
                    if !self.quiet && !self.redact_values {
                        problem.values = context_values(self, &value, done);
                        if let TraversalStep::Index(key, _) = step
                            && !key.has_sensitive()
                        {
                            let shown = operand_values::describe(key, self.scope);
                            problem.values.extend(shown.map(|shown| (THE_INDEX.to_owned(), shown)));
                        }
                    }
                    return Err(self.diagnostics.error(problem.at(step_span(step))));
                }
            }
        }
        Ok(value)
    }

    /// Evaluates the indexes of operators, none of which is a splat.
    fn steps(&mut self, operators: Operators<'_>) -> Result<Vec<TraversalStep>, Reported> {
        self.all(operators, Self::step)
    }

    fn operator_span(&self, operator: &Decorated<TraversalOperator>) -> Span {
        let range = operator.span().or_else(|| operator.value().span()).unwrap_or_default();
        Span::new(self.source, range)
    }

    fn step(&mut self, operator: &Decorated<TraversalOperator>) -> Result<TraversalStep, Reported> {
        let span = self.operator_span(operator);
        Ok(match operator.value() {
            TraversalOperator::GetAttr(name) => TraversalStep::Attr(name.as_str().into(), span),
            TraversalOperator::Index(key) => TraversalStep::Index(self.value(key)?, span),
            TraversalOperator::LegacyIndex(index) => {
                TraversalStep::Index(Value::from(*index.value() as usize), span)
            }
            // Callers stop before a splat.
            TraversalOperator::AttrSplat(_) | TraversalOperator::FullSplat(_) => {
                TraversalStep::Attr("*".into(), span)
            }
        })
    }

    /// Applies operators that may be splats.
    fn operators(&mut self, mut value: Value, mut operators: Operators<'_>) -> Outcome {
        while let Some((first, rest)) = operators.split_first() {
            operators = rest;
            value = match first.value() {
                TraversalOperator::FullSplat(_) => return self.splat(value, first, rest),
                TraversalOperator::AttrSplat(_) => {
                    let each = rest.iter().take_while(|operator| is_attr(operator)).count();
                    let (each, rest) = rest.split_at(each);
                    operators = rest;
                    self.splat(value, first, each)?
                }
                _ => {
                    let step = self.step(first)?;
                    self.apply(value, &[step], |_, _, _| Vec::new())?
                }
            }
        }
        Ok(value)
    }

    /// Applies a splat like [`Evaluator::each_of`], but limits the nesting.
    fn splat(
        &mut self,
        value: Value,
        splat: &Decorated<TraversalOperator>,
        each: Operators<'_>,
    ) -> Outcome {
        if self.splats == MAX_SPLATS {
            let detail = format!("At most {MAX_SPLATS} splat operators can be chained.");
            let problem = Diagnostic::error("Nesting too deep", detail);
            return Err(self.diagnostics.error(problem.at(self.operator_span(splat))));
        }
        self.splats += 1;
        let outcome =
            self.within(value.is_sensitive(), |inside| inside.each_of(value.bare(), splat, each));
        self.splats -= 1;
        Ok(outcome?.sensitive_if(value.is_sensitive()))
    }

    /// Applies operators to each element. A non-sequence counts as one element, and null as none.
    fn each_of(
        &mut self,
        value: &Value,
        splat: &Decorated<TraversalOperator>,
        each: Operators<'_>,
    ) -> Outcome {
        match value {
            Value::Null(Type::List(_) | Type::Set(_) | Type::Tuple(_)) => {
                let detail = "Splat expressions (with the * symbol) cannot be applied to null \
                              sequences.";
                let problem = Diagnostic::error("Splat of null value", detail);
                Err(self.diagnostics.error(problem.at(self.operator_span(splat))))
            }
            Value::Null(_) => Ok(Value::tuple([])),
            _ if value.has_unknown_length()
                && !(value.is_never_null() && is_single(&value.type_of())) =>
            {
                self.splat_unknown(value, each)
            }
            Value::Tuple(items) => Ok(Value::tuple(self.each(items, each)?)),
            Value::List(sequence) | Value::Set(sequence) => {
                let items = self.each(&sequence.items, each)?;
                Ok(self.splat_list(&sequence.elem, items, each))
            }
            single => Ok(Value::tuple(self.each(std::slice::from_ref(single), each)?)),
        }
    }

    fn each(&mut self, items: &[Value], each: Operators<'_>) -> Result<Vec<Value>, Reported> {
        items.iter().map(|element| self.operators(element.clone(), each)).collect()
    }

    fn splat_list(&mut self, elem: &Type, items: Vec<Value>, each: Operators<'_>) -> Value {
        if items.is_empty() {
            let element = Value::unknown_not_null(elem.clone());
            let result = self.attempt(|quiet| quiet.operators(element, each));
            return Value::list(result.map_or(Type::Any, |value| value.type_of()), []);
        }
        let types: Vec<Type> = items.iter().map(Value::type_of).collect();
        let list = unify(&types).and_then(|ty| {
            let items = items.iter().map(|element| element.convert(&ty).ok());
            Some(Value::list(ty.clone(), items.collect::<Option<Vec<Value>>>()?))
        });
        list.unwrap_or_else(|| Value::tuple(items))
    }

    /// Applies a splat to an unknown value. It may turn out null, so the length is unknown too.
    fn splat_unknown(&mut self, value: &Value, each: Operators<'_>) -> Outcome {
        let ty = match &value.type_of() {
            Type::List(elem) | Type::Set(elem) => {
                let element = Value::unknown_not_null((**elem).clone());
                Type::list(self.operators(element, each)?.type_of())
            }
            Type::Tuple(types) => {
                let elements: Vec<Value> =
                    types.iter().cloned().map(Value::unknown_not_null).collect();
                let items = self.each(&elements, each)?;
                Type::Tuple(items.iter().map(Value::type_of).collect::<Vec<_>>().into())
            }
            // A splat on a single value gives zero or one elements. An operator that is invalid for
            // the value's type is still an error.
            single if is_single(single) => {
                self.operators(Value::unknown_not_null(single.clone()), each)?;
                Type::Any
            }
            _ => Type::Any,
        };
        Ok(Unknown::of(ty).never_null().because([value]).value())
    }
}

fn is_attr(operator: &Decorated<TraversalOperator>) -> bool {
    use TraversalOperator::{GetAttr, LegacyIndex};
    matches!(operator.value(), GetAttr(_) | LegacyIndex(_))
}

/// Returns true if a splat treats a value of this type as a single element.
fn is_single(ty: &Type) -> bool {
    !matches!(ty, Type::Any | Type::List(_) | Type::Set(_) | Type::Tuple(_))
}

fn is_splat(operator: &Decorated<TraversalOperator>) -> bool {
    use TraversalOperator::{AttrSplat, FullSplat};
    matches!(operator.value(), AttrSplat(_) | FullSplat(_))
}

fn step_span(step: &TraversalStep) -> Span {
    match step {
        TraversalStep::Attr(_, span) | TraversalStep::Index(_, span) => *span,
    }
}
