//! Functions on numbers.

use super::signature::{Call, Function, FunctionError, Outcome, Param, Shape};
use crate::value::{Number, Type, Value};

const ONE: &[Param] = &[Param::new("num", Shape::Number)];
const NUMBERS: Param = Param::new("numbers", Shape::Number);

pub const TABLE: &[Function] = &[
    Function::new("ceil", ONE, Shape::Number, |call| Ok(Value::Number(call.number(0)?.ceil()))),
    Function::new("floor", ONE, Shape::Number, |call| Ok(Value::Number(call.number(0)?.floor()))),
    Function::new("max", &[NUMBERS], Shape::Number, |call| extreme(numbers(call).max()))
        .variadic(NUMBERS),
    Function::new("min", &[NUMBERS], Shape::Number, |call| extreme(numbers(call).min()))
        .variadic(NUMBERS),
    Function::new("sum", &[Param::new("list", Shape::Elements)], Shape::Number, sum),
];

fn numbers<'a>(call: &Call<'a>) -> impl Iterator<Item = &'a Number> + use<'a> {
    call.args.iter().filter_map(Value::as_number)
}

fn extreme(found: Option<&Number>) -> Outcome {
    let found = found.cloned().map(Value::Number);
    found.ok_or_else(|| FunctionError::new("at least one number is required"))
}

fn sum(call: &Call) -> Outcome {
    let mut total = Number::ZERO;
    for item in call.elements(0)? {
        let item = item.convert(&Type::Number);
        let item = item.map_err(|_| FunctionError::at(0, "all elements must be numbers"))?;
        let number = item.as_number().ok_or_else(|| FunctionError::at(0, "an element is null"))?;
        total = total.add(number)?;
    }
    Ok(Value::Number(total))
}
