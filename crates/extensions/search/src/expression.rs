//! The expressions of APPLY and FILTER.

mod functions;
mod parser;
mod time;

use crate::arguments::Bytes;
use crate::clock::Clock;
use crate::error::{Code, Error, Result, show};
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
    /// An operand, and the operations that are applied to it from left to right. A list of any length is one level.
    Chain(Box<Expression>, Vec<(Operator, Expression)>),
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

/// Estimates the memory of the expression `text`, in which every second byte can be an operand.
pub(crate) fn parsed_bytes(text: &[u8]) -> usize {
    text.len() / 2 * size_of::<(Operator, Expression)>()
}

impl Expression {
    /// Computes the value for one row.
    pub(crate) fn evaluate(&self, row: &[Value], clock: &Clock<'_>) -> Result<Value> {
        self.compute(row, false, clock)
    }

    /// Tests the FILTER of an index, in which a missing operand makes only its own condition false.
    pub(crate) fn holds(&self, row: &[Value], clock: &Clock<'_>) -> Result<bool> {
        Ok(self.compute(row, true, clock)?.is_true())
    }

    /// Appends the columns that the expression reads.
    pub(crate) fn add_columns(&self, columns: &mut Vec<usize>) {
        let mut add = |operand: &Expression| operand.add_columns(columns);
        match self {
            Expression::Literal(_) => {}
            Expression::Property(_, column) => columns.push(*column),
            Expression::Not(operand) | Expression::Exists(operand) => add(operand),
            Expression::Chain(first, others) => {
                others.iter().map(|one| &one.1).chain([&**first]).for_each(add);
            }
            Expression::Call(_, operands) => operands.iter().for_each(add),
            Expression::Case(operands) => operands.iter().for_each(add),
        }
    }

    fn compute(&self, row: &[Value], allows_missing: bool, clock: &Clock<'_>) -> Result<Value> {
        let operand_of = |operand: &Expression| operand.compute(row, allows_missing, clock);
        let value = match self {
            Expression::Literal(value) => value.clone(),
            Expression::Property(name, column) => match row.get(*column) {
                Some(value) if allows_missing || !value.is_missing() => value.clone(),
                _ => {
                    return Code::NoValue.fail(format_args!(
                        "Could not find the value for a parameter name, consider using EXISTS if applicable for {}",
                        show(name)
                    ));
                }
            },
            Expression::Not(operand) => (!operand_of(operand)?.is_true()).into(),
            Expression::Exists(operand) => match operand.evaluate(row, clock) {
                Err(Error::Reply(_)) => false.into(),
                other => (!other?.is_absent()).into(),
            },
            Expression::Case(parts) => parts
                [if parts[0].evaluate(row, clock)?.is_true() { 1 } else { 2 }]
            .evaluate(row, clock)?,
            Expression::Call(function, arguments) => {
                let mut values = smallvec::SmallVec::<[Value; 3]>::new();
                for argument in arguments {
                    values.push(argument.evaluate(row, clock)?);
                }
                let result = (function.run)(&values, clock)?;
                clock.allocate(result.as_text().map_or(0, <[u8]>::len))?;
                result
            }
            Expression::Chain(first, operations) => {
                clock.spend(operations.len())?;
                let mut value = operand_of(first)?;
                for (operator, operand) in operations {
                    value = match operator {
                        Operator::And if !value.is_true() => false.into(),
                        Operator::Or if value.is_true() => true.into(),
                        _ => operator.apply(&value, &operand_of(operand)?)?,
                    };
                }
                value
            }
        };
        // This covers the operator or function that receives the value.
        clock.spend(2)?;
        value.measure(clock)?;
        Ok(value)
    }
}

impl Operator {
    fn apply(self, left: &Value, right: &Value) -> Result<Value> {
        Ok(match self {
            Operator::And => (left.is_true() && right.is_true()).into(),
            Operator::Or => (left.is_true() || right.is_true()).into(),
            _ if left.is_missing() || right.is_missing() => Value::Missing,
            Operator::Equal => order(left, right).is_ok_and(Ordering::is_eq).into(),
            Operator::Unequal => (!order(left, right).is_ok_and(Ordering::is_eq)).into(),
            Operator::Order(holds) => holds(order(left, right)?).into(),
            Operator::Arithmetic(compute) => Value::Number(compute(number(left)?, number(right)?)),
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
