//! Functions that convert types and that add or remove the sensitive mark.

use super::signature::{Call, Function, FunctionError, Outcome, Param, Shape};
use crate::value::Type;

const VALUE: &[Param] = &[Param::new("value", Shape::Any).raw()];

pub const TABLE: &[Function] = &[
    Function::new("issensitive", VALUE, Shape::Bool, |call| Ok(call.args[0].is_sensitive().into())),
    Function::new("nonsensitive", VALUE, Shape::Any, |call| Ok(call.args[0].bare().clone())),
    Function::new("sensitive", VALUE, Shape::Any, |call| Ok(call.args[0].clone().sensitive())),
    Function::new("tobool", VALUE, Shape::Bool, |call| to(call, &Type::Bool)),
    Function::new("tolist", VALUE, Shape::List, |call| to(call, &Type::list(Type::Any))),
    Function::new("tomap", VALUE, Shape::Any, |call| to(call, &Type::map(Type::Any))),
    Function::new("tonumber", VALUE, Shape::Number, |call| to(call, &Type::Number)),
    Function::new("toset", VALUE, Shape::Set, |call| to(call, &Type::set(Type::Any))),
    Function::new("tostring", VALUE, Shape::String, |call| to(call, &Type::String)),
];

fn to(call: &Call, ty: &Type) -> Outcome {
    let value = &call.args[0];
    value.convert(ty).map_err(|_| {
        let given = match value.as_str() {
            Some(text) => format!("{text:?}"),
            None => value.type_of().friendly_name(),
        };
        FunctionError::at(0, format!("cannot convert {given} to {}", ty.constraint_name()))
    })
}
