//! The expressions of APPLY and FILTER.

mod functions;
mod parser;
mod time;

use crate::arguments::Bytes;
use crate::error::{Code, Result, show};
use crate::value::Value;
use functions::Function;
pub(crate) use parser::parse;
use std::cmp::Ordering;

/// The hidden property that `matched_terms()` reads.
pub(crate) const MATCHED_TERMS: &[u8] = b"\0matched_terms";

#[derive(Clone, Debug)]
pub(crate) enum Expression {
    Literal(Value),
    /// A property, with its position in a row.
    Property(Bytes, usize),
    Not(Box<Expression>),
    Binary(Operator, Box<[Expression; 2]>),
    Call(&'static Function, Vec<Expression>),
    Exists(Box<Expression>),
    /// A condition and the two alternatives.
    Case(Box<[Expression; 3]>),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Operator {
    And,
    Or,
    Equal,
    Unequal,
    Order(fn(Ordering) -> bool),
    Arithmetic(fn(f64, f64) -> f64),
}

impl Expression {
    /// Computes the value for one row.
    pub(crate) fn evaluate(&self, row: &[Value]) -> Result<Value> {
        Ok(match self {
            Expression::Literal(value) => value.clone(),
            Expression::Property(name, column) => match row.get(*column) {
                Some(value) if !value.is_missing() => value.clone(),
                _ => {
                    return Code::NoValue.fail(format_args!(
                        "Could not find the value for a parameter name, consider using EXISTS if applicable for {}",
                        show(name)
                    ));
                }
            },
            Expression::Not(operand) => (!operand.evaluate(row)?.is_true()).into(),
            Expression::Exists(operand) => {
                operand.evaluate(row).is_ok_and(|value| !value.is_absent()).into()
            }
            Expression::Case(parts) => {
                parts[if parts[0].evaluate(row)?.is_true() { 1 } else { 2 }].evaluate(row)?
            }
            Expression::Call(function, arguments) => {
                let values = arguments.iter().map(|argument| argument.evaluate(row));
                (function.run)(&values.collect::<Result<smallvec::SmallVec<[Value; 3]>>>()?)?
            }
            Expression::Binary(operator, operands) => {
                let (left, right) = (operands[0].evaluate(row)?, || operands[1].evaluate(row));
                match operator {
                    Operator::And => (left.is_true() && right()?.is_true()).into(),
                    Operator::Or => (left.is_true() || right()?.is_true()).into(),
                    Operator::Equal => order(&left, &right()?).is_ok_and(Ordering::is_eq).into(),
                    Operator::Unequal => {
                        (!order(&left, &right()?).is_ok_and(Ordering::is_eq)).into()
                    }
                    Operator::Order(holds) => holds(order(&left, &right()?)?).into(),
                    Operator::Arithmetic(compute) => {
                        Value::Number(compute(number(&left)?, number(&right()?)?))
                    }
                }
            }
        })
    }
}

fn number(value: &Value) -> Result<f64> {
    value.to_number().ok_or_else(|| Code::Number.error("Invalid numeric value"))
}

/// Compares two operands. A text that is compared with a number must contain a number.
fn order(left: &Value, right: &Value) -> Result<Ordering> {
    match (left.plain(), right.plain()) {
        (Value::Number(_), Value::Number(_) | Value::Text(_))
        | (Value::Text(_), Value::Number(_)) => {
            Ok(number(left)?.partial_cmp(&number(right)?).unwrap_or(Ordering::Equal))
        }
        _ => Ok(left.compare(right)),
    }
}
