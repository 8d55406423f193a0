//! Arithmetic, comparison and logic.

use hcl::edit::expr::{BinaryOp, BinaryOperator, Expression, UnaryOp, UnaryOperator};

use super::evaluator::{Evaluator, Outcome};
use crate::diag::Reported;
use crate::value::{Number, NumberError, Type, Unknown, Value};

impl Evaluator<'_> {
    pub(super) fn unary(&mut self, node: &Expression, operation: &UnaryOp) -> Outcome {
        let ty = match operation.operator.value() {
            UnaryOperator::Neg => Type::Number,
            UnaryOperator::Not => Type::Bool,
        };
        let value = self.operand(&operation.expr, "unary operand", &ty)?;
        self.not_null(node, &[&value])?;
        let result = match value.bare() {
            Value::Number(number) => {
                self.calculated(node, BinaryOperator::Minus, &Number::ZERO, number)?
            }
            Value::Bool(truth) => Value::Bool(!truth),
            unknown => Unknown::of(ty).never_null().because([unknown]).value(),
        };
        Ok(result.sensitive_if(value.is_sensitive()))
    }

    pub(super) fn binary(&mut self, node: &Expression, operation: &BinaryOp) -> Outcome {
        match operation.operator.value() {
            BinaryOperator::And => self.logic(node, operation, false),
            BinaryOperator::Or => self.logic(node, operation, true),
            BinaryOperator::Eq => self.equal(operation),
            BinaryOperator::NotEq => {
                let equal = self.equal(operation)?;
                Ok(match equal.as_bool() {
                    Some(truth) => Value::Bool(!truth).sensitive_if(equal.is_sensitive()),
                    None => equal,
                })
            }
            operator => self.numeric(node, operation, *operator),
        }
    }

    fn equal(&mut self, operation: &BinaryOp) -> Outcome {
        // Evaluate both before failing, so that the errors of both are reported.
        let left = self.value(&operation.lhs_expr);
        let right = self.value(&operation.rhs_expr);
        Ok(left?.equals(&right?))
    }

    /// Evaluates `&&` or `||`. `decisive` on either side (`false` or `true`) decides the result.
    fn logic(&mut self, node: &Expression, operation: &BinaryOp, decisive: bool) -> Outcome {
        let left = self.operand(&operation.lhs_expr, "left operand", &Type::Bool)?;
        if left.as_bool() == Some(decisive) {
            return Ok(left);
        }
        let right = self.operand(&operation.rhs_expr, "right operand", &Type::Bool)?;
        self.not_null(node, &[&left, &right])?;
        let result = match (left.as_bool(), right.as_bool()) {
            (_, Some(right)) if right == decisive => Value::Bool(decisive),
            (Some(_), Some(right)) => Value::Bool(right),
            _ => Unknown::of(Type::Bool).never_null().because([&left, &right]).value(),
        };
        Ok(result.sensitive_if(left.is_sensitive() || right.is_sensitive()))
    }

    fn numeric(
        &mut self,
        node: &Expression,
        operation: &BinaryOp,
        operator: BinaryOperator,
    ) -> Outcome {
        use BinaryOperator::{Greater, GreaterEq, Less, LessEq};
        let left = self.operand(&operation.lhs_expr, "left operand", &Type::Number);
        let right = self.operand(&operation.rhs_expr, "right operand", &Type::Number);
        // Both were evaluated before failing, so that the errors of both are reported.
        let left = left?;
        let right = right?;
        self.not_null(node, &[&left, &right])?;
        let result = match (left.as_number(), right.as_number()) {
            (Some(left), Some(right)) => self.calculated(node, operator, left, right)?,
            _ => {
                let compares = matches!(operator, Less | LessEq | Greater | GreaterEq);
                let ty = if compares { Type::Bool } else { Type::Number };
                Unknown::of(ty).never_null().because([&left, &right]).value()
            }
        };
        Ok(result.sensitive_if(left.is_sensitive() || right.is_sensitive()))
    }

    fn calculated(
        &mut self,
        node: &Expression,
        operator: BinaryOperator,
        left: &Number,
        right: &Number,
    ) -> Outcome {
        calculate(operator, left, right).or_else(|error| {
            let detail = format!("Error during operation: {error}.");
            self.fail(node, "Operation failed", detail)
        })
    }

    fn not_null(&mut self, node: &Expression, operands: &[&Value]) -> Result<(), Reported> {
        if operands.iter().any(|operand| operand.is_null()) {
            let detail = "Error during operation: argument must not be null.";
            return self.fail(node, "Operation failed", detail);
        }
        Ok(())
    }

    /// Evaluates an operand and converts it to the operator's type.
    fn operand(&mut self, node: &Expression, name: &str, ty: &Type) -> Outcome {
        self.value(node)?.convert(ty).or_else(|error| {
            let detail = format!("Unsuitable value for {name}: {error}.");
            self.fail(node, "Invalid operand", detail)
        })
    }
}

fn calculate(operator: BinaryOperator, a: &Number, b: &Number) -> Result<Value, NumberError> {
    Ok(match operator {
        BinaryOperator::Plus => Value::Number(a.add(b)?),
        BinaryOperator::Minus => Value::Number(a.sub(b)?),
        BinaryOperator::Mul => Value::Number(a.mul(b)?),
        BinaryOperator::Div => Value::Number(a.div(b)?),
        BinaryOperator::Mod => Value::Number(a.rem(b)?),
        BinaryOperator::Less => Value::Bool(a < b),
        BinaryOperator::LessEq => Value::Bool(a <= b),
        BinaryOperator::Greater => Value::Bool(a > b),
        BinaryOperator::GreaterEq => Value::Bool(a >= b),
        BinaryOperator::Eq | BinaryOperator::NotEq | BinaryOperator::And | BinaryOperator::Or => {
            return Err(NumberError::NotANumber);
        }
    })
}
