//! Functions on lists and tuples.

use std::collections::HashSet;

use super::limit;
use super::signature::{Call, Function, FunctionError, Outcome, Param, Shape};
use crate::value::{Number, Type, Unknown, Value, unify};

const LIST: Param = Param::new("list", Shape::Elements).elements();
const ORDERED: Param = Param::new("list", Shape::Ordered).elements();
const BOOLS: &[Param] = &[Param::new("list", Shape::Bools).partly_known()];
const WANTED: Param = Param::new("value", Shape::Any);

/// The maximum length of the result of `range`, as in Terraform.
const RANGE_LIMIT: usize = 1024;

pub const TABLE: &[Function] = &[
    Function::new("alltrue", BOOLS, Shape::Bool, |call| {
        Ok(short_circuit(call.elements(0)?, false))
    }),
    Function::new("anytrue", BOOLS, Shape::Bool, |call| Ok(short_circuit(call.elements(0)?, true))),
    Function::new("compact", &[Param::new("list", Shape::Strings)], Shape::Strings, |call| {
        let items = call.elements(0)?.iter();
        let kept = items.filter(|element| element.as_str().is_some_and(|text| !text.is_empty()));
        Ok(Value::list(Type::String, kept.cloned()))
    }),
    Function::new("concat", &[ORDERED], Shape::Any, concat).variadic(ORDERED),
    Function::new(
        "contains",
        &[Param::new("list", Shape::Elements).partly_known(), WANTED.unknown()],
        Shape::Bool,
        |call| {
            let same = call.elements(0)?.iter().map(|element| element.equals(&call.args[1]));
            Ok(short_circuit(&same.collect::<Vec<_>>(), true))
        },
    ),
    Function::new("distinct", &[Param::new("list", Shape::List)], Shape::List, |call| {
        let mut seen = HashSet::new();
        let kept =
            call.elements(0)?.iter().filter(|element| seen.insert(*element)).cloned().collect();
        Ok(same_kind(&call.args[0], kept))
    }),
    Function::new("element", &[ORDERED, Param::new("index", Shape::Number)], Shape::Any, element),
    Function::new("flatten", &[LIST], Shape::Any, flatten),
    Function::new("index", &[Param::new("list", Shape::Ordered), WANTED], Shape::Number, |call| {
        let is_wanted = |element: &Value| element.equals(&call.args[1]).as_bool() == Some(true);
        let place = call.elements(0)?.iter().position(is_wanted);
        place.map(Value::from).ok_or_else(|| FunctionError::new("item not found"))
    }),
    Function::new("one", &[LIST], Shape::Any, |call| match (call.elements(0)?, &call.args[0]) {
        ([only], _) => Ok(only.clone()),
        ([], Value::List(sequence) | Value::Set(sequence)) => {
            Ok(Value::Null(sequence.elem.clone()))
        }
        ([], _) => Ok(Value::NULL),
        _ => Err(FunctionError::at(0, "must have either zero or one elements")),
    }),
    Function::new("range", &[], Shape::List, range).variadic(Param::new("params", Shape::Number)),
    Function::new("reverse", &[LIST], Shape::Any, |call| {
        Ok(same_kind(&call.args[0], call.elements(0)?.iter().rev().cloned().collect()))
    }),
    Function::new(
        "slice",
        &[
            ORDERED,
            Param::new("start_index", Shape::Number),
            Param::new("end_index", Shape::Number),
        ],
        Shape::Any,
        slice,
    ),
    Function::new("sort", &[Param::new("list", Shape::Strings)], Shape::Strings, |call| {
        let mut texts = call.elements(0)?.to_vec();
        if texts.iter().any(Value::is_null) {
            return Err(FunctionError::at(0, "cannot sort a list that contains null"));
        }
        texts.sort_by(|a, b| a.as_str().cmp(&b.as_str()));
        Ok(Value::list(Type::String, texts))
    }),
];

/// Wraps `items` in a list if `original` is a list or set, otherwise in a tuple.
fn same_kind(original: &Value, items: Vec<Value>) -> Value {
    match original {
        Value::List(sequence) | Value::Set(sequence) => Value::list(sequence.elem.clone(), items),
        _ => Value::tuple(items),
    }
}

/// Returns `decisive` if any element equals it, even if others are unknown. Null counts as false.
fn short_circuit(answers: &[Value], decisive: bool) -> Value {
    let truth = |answer: &Value| if answer.is_null() { Some(false) } else { answer.as_bool() };
    if answers.iter().any(|answer| truth(answer) == Some(decisive)) {
        return decisive.into();
    }
    let unknown = answers.iter().find(|answer| answer.is_unknown());
    unknown.cloned().unwrap_or_else(|| (!decisive).into())
}

/// Returns a list if all arguments are lists, otherwise a tuple.
fn concat(call: &Call) -> Outcome {
    let items: Vec<Value> =
        call.args.iter().filter_map(Value::elements).flatten().cloned().collect();
    limit::elements(items.len())?;
    let whole = Value::tuple(items);
    if !call.args.iter().all(|arg| matches!(arg, Value::List(_))) {
        return Ok(whole);
    }
    let types: Vec<Type> = call.args.iter().map(Value::type_of).collect();
    let list = unify(&types).and_then(|ty| whole.convert(&ty).ok());
    Ok(list.unwrap_or(whole))
}

/// An index past the end wraps around, and a negative index counts from the end.
fn element(call: &Call) -> Outcome {
    let items = call.elements(0)?;
    let length = i64::try_from(items.len()).unwrap_or(i64::MAX);
    let place =
        call.int(1)?.checked_rem_euclid(length).and_then(|index| usize::try_from(index).ok());
    let item = place.and_then(|place| items.get(place)).cloned();
    item.ok_or_else(|| FunctionError::at(0, "the list must not be empty"))
}

fn flatten(call: &Call) -> Outcome {
    let mut flat = Flat::default();
    flat.add(&call.args[0]);
    limit::elements(flat.items.len())?;
    let whole = if flat.unknown_length {
        Unknown::of(Type::Any).never_null().because(call.args).value()
    } else {
        Value::tuple(flat.items)
    };
    Ok(whole.sensitive_if(flat.sensitive))
}

#[derive(Default)]
struct Flat {
    items: Vec<Value>,
    /// True if one of the flattened lists is sensitive.
    sensitive: bool,
    /// True if the number of elements is not known, since an element may turn out to be a list.
    unknown_length: bool,
}

impl Flat {
    fn add(&mut self, value: &Value) {
        let may_be_list =
            |ty: Type| matches!(ty, Type::Any | Type::List(_) | Type::Set(_) | Type::Tuple(_));
        self.unknown_length |= value.has_unknown_length() && may_be_list(value.type_of());
        match value.elements() {
            Some(items) => {
                self.sensitive |= value.is_sensitive();
                for element in items {
                    self.add(element);
                }
            }
            None => self.items.push(value.clone()),
        }
    }
}

fn range(call: &Call) -> Outcome {
    let one = Number::from(1);
    let back = Number::from(-1);
    let (start, end, step) = match call.args.len() {
        1 => (&Number::ZERO, call.number(0)?, None),
        2 => (call.number(0)?, call.number(1)?, None),
        3 => (call.number(0)?, call.number(1)?, Some(call.number(2)?)),
        _ => return Err(FunctionError::new("must have one, two, or three arguments")),
    };
    let step = step.unwrap_or(if end < start { &back } else { &one });
    if (step.is_negative() && end > start) || (!step.is_negative() && end < start) {
        return Err(FunctionError::new("the sign of the step must lead from the start to the end"));
    }
    let mut numbers = Vec::new();
    let mut next = start.clone();
    while if step.is_negative() { next > *end } else { next < *end } {
        if numbers.len() == RANGE_LIMIT {
            return Err(FunctionError::new("the range would have more than 1024 numbers"));
        }
        numbers.push(Value::Number(next.clone()));
        next = next.add(step)?;
    }
    Ok(Value::list(Type::Number, numbers))
}

fn slice(call: &Call) -> Outcome {
    let place = |index| call.int(index).map(|place| usize::try_from(place).unwrap_or(usize::MAX));
    let part = call.elements(0)?.get(place(1)?..place(2)?).ok_or_else(|| {
        FunctionError::new("the indexes must satisfy 0 <= start_index <= end_index <= length(list)")
    })?;
    Ok(same_kind(&call.args[0], part.to_vec()))
}
