//! Functions on sets.

use std::collections::HashSet;

use super::limit;
use super::signature::{Call, Function, FunctionError, Outcome, Param, Shape};
use crate::value::{Type, Value, unify};

const SET: Param = Param::new("set", Shape::Set);

pub const TABLE: &[Function] = &[
    Function::new("setintersection", &[SET], Shape::Set, |call| {
        choose(call, |element, others| others.iter().all(|other| other.contains(element)))
    })
    .variadic(SET),
    Function::new("setproduct", &[], Shape::Any, product)
        .variadic(Param::new("sets", Shape::Elements).elements()),
    Function::new("setsubtract", &[SET, SET], Shape::Set, |call| {
        choose(call, |element, others| !others.iter().any(|other| other.contains(element)))
    }),
    Function::new("setunion", &[SET], Shape::Set, |call| {
        let (ty, sets) = of_one_type(call)?;
        let items = sets.iter().filter_map(Value::elements).flatten().cloned();
        Value::tuple(items).convert(&ty).map_err(|_| incompatible_types())
    })
    .variadic(SET),
];

fn incompatible_types() -> FunctionError {
    FunctionError::new("given sets must all have compatible element types")
}

/// Converts the arguments to a common set type. Empty sets do not affect that type.
fn of_one_type(call: &Call) -> Result<(Type, Vec<Value>), FunctionError> {
    let filled =
        call.args.iter().filter(|set| set.elements().is_some_and(|items| !items.is_empty()));
    let types: Vec<Type> = filled.map(Value::type_of).collect();
    let ty = if types.is_empty() { Some(call.args[0].type_of()) } else { unify(&types) };
    let ty = ty.ok_or_else(incompatible_types)?;
    let sets: Option<Vec<Value>> = call.args.iter().map(|set| set.convert(&ty).ok()).collect();
    Ok((ty, sets.ok_or_else(incompatible_types)?))
}

/// Filters the first set with `keep`, which also receives the other sets.
fn choose(call: &Call, keep: fn(&Value, &[HashSet<&Value>]) -> bool) -> Outcome {
    let (ty, sets) = of_one_type(call)?;
    let mut sets = sets.iter().filter_map(Value::elements);
    let first = sets.next().unwrap_or_default();
    let others: Vec<HashSet<&Value>> = sets.map(|set| set.iter().collect()).collect();
    let kept = first.iter().filter(|element| keep(element, &others)).cloned();
    Value::tuple(kept).convert(&ty).map_err(|_| incompatible_types())
}

/// Returns the Cartesian product as tuples: a set if any argument is a set, otherwise a list.
fn product(call: &Call) -> Outcome {
    let factors: Vec<&[Value]> = call.args.iter().filter_map(Value::elements).collect();
    if factors.len() < 2 {
        return Err(FunctionError::new("at least two arguments are required"));
    }
    let count = factors.iter().fold(1_usize, |count, items| count.saturating_mul(items.len()));
    limit::elements(count)?;
    let tuples = Value::tuple((0..count).map(|number| nth(&factors, number)));
    let set = call.args.iter().any(|arg| matches!(arg, Value::Set(_)));
    let ty = if set { Type::set(Type::Any) } else { Type::list(Type::Any) };
    Ok(tuples.convert(&ty)?)
}

/// Returns a tuple of the product by its number; the last factor changes fastest.
fn nth(factors: &[&[Value]], mut number: usize) -> Value {
    let mut items = Vec::with_capacity(factors.len());
    for factor in factors.iter().rev() {
        items.push(factor[number % factor.len()].clone());
        number /= factor.len();
    }
    items.reverse();
    Value::tuple(items)
}
