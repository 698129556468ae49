//! The functions and arithmetic operators of Redis 8.10. A wrong type or number of arguments is not an error: the
//! result is [`Outcome::Nothing`].
//!
//! Source: Redis documentation, "Path".

#![allow(
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    reason = "indexes are truncated toward zero, and statistics are floats"
)]

use super::budget::{Budget, BudgetExceeded};
use super::outcome::{Outcome, array_of};
use crate::document::Document;
use crate::number::Number;
use crate::value::{Container, Value};

#[derive(Clone, Copy, Debug)]
pub(super) enum Function {
    /// A binary operator.
    Arithmetic(Arithmetic),
    /// A unary operator or a function of one number.
    Unary(fn(i64) -> Option<i64>, fn(f64) -> f64),
    /// A statistic of at least one number.
    Statistic(fn(&[f64]) -> f64),
    Length,
    Count,
    Value,
    Keys,
    Concat,
    /// `first` and `last`, which have a fixed index, or `index`.
    Element(Option<i64>),
    Append,
    Unknown,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

impl Function {
    pub(super) const PLUS: Function = Function::Unary(Some, |number| number);
    pub(super) const MINUS: Function = Function::Unary(i64::checked_neg, |number| -number);

    pub(super) fn named(name: &[u8]) -> Function {
        match name {
            b"abs" => Function::Unary(i64::checked_abs, f64::abs),
            b"ceiling" => Function::Unary(Some, f64::ceil),
            b"floor" => Function::Unary(Some, f64::floor),
            b"min" => Function::Statistic(|all| all.iter().copied().fold(f64::MAX, f64::min)),
            b"max" => Function::Statistic(|all| all.iter().copied().fold(f64::MIN, f64::max)),
            b"sum" => Function::Statistic(|all| all.iter().sum()),
            b"avg" => Function::Statistic(mean),
            b"stddev" => Function::Statistic(standard_deviation),
            b"length" => Function::Length,
            b"count" => Function::Count,
            b"value" => Function::Value,
            b"keys" => Function::Keys,
            b"concat" => Function::Concat,
            b"first" => Function::Element(Some(0)),
            b"last" => Function::Element(Some(-1)),
            b"index" => Function::Element(None),
            b"append" => Function::Append,
            _ => Function::Unknown,
        }
    }

    pub(super) fn call<'r>(
        self,
        arguments: &[Outcome<'_>],
        budget: &mut Budget<'_>,
    ) -> Result<Outcome<'r>, BudgetExceeded> {
        let count = |count: usize| i64::try_from(count).ok().map(Number::Integer);
        Ok(match (self, arguments) {
            _ if arguments.iter().any(|one| matches!(one, Outcome::Nothing)) => Outcome::Nothing,
            (Function::Arithmetic(operator), [left, right]) => {
                let operands = left.number().zip(right.number());
                Outcome::of_number(operands.and_then(|(left, right)| operator.apply(left, right)))
            }
            (Function::Unary(integer, float), [operand]) => {
                Outcome::of_number(operand.number().and_then(|number| match number {
                    Number::Integer(number) => integer(number).map(Number::Integer),
                    _ => Some(Number::Float(float(number.to_f64()))),
                }))
            }
            (Function::Statistic(statistic), [list]) => {
                let elements = list.elements(budget)?.unwrap_or_default().into_iter();
                let numbers: Option<Vec<_>> = elements.map(to_f64).collect();
                let numbers = numbers.filter(|numbers| !numbers.is_empty());
                Outcome::of_number(numbers.map(|numbers| Number::Float(statistic(&numbers))))
            }
            (Function::Length, [operand]) => {
                let len = operand.single().map(|value| length(value, budget)).transpose()?;
                Outcome::of_number(len.flatten().and_then(count))
            }
            (Function::Count, [operand]) => Outcome::of_number(count(operand.values().len())),
            (Function::Value, [operand]) => match *operand.values() {
                [value] => copy(Some(value), budget)?,
                _ => Outcome::Nothing,
            },
            (Function::Keys, [operand]) => {
                let objects = operand.values().into_iter().filter_map(Value::object);
                let names = objects.flat_map(Container::items).map(|(name, _)| Value::String(name));
                Outcome::List(array_of(names, budget)?)
            }
            (Function::Concat, [_, ..]) => concat(arguments, budget)?,
            (Function::Element(Some(index)), [list]) => element(list, index, budget)?,
            (Function::Element(None), [list, index]) => match index.number() {
                Some(index) => element(list, index.to_f64() as i64, budget)?,
                None => Outcome::Nothing,
            },
            (Function::Append, [list, tail @ ..]) if !tail.is_empty() => {
                append(list, tail, budget)?
            }
            _ => Outcome::Nothing,
        })
    }
}

impl Arithmetic {
    /// Integers stay integers, except in a division or if they overflow.
    fn apply(self, left: Number, right: Number) -> Option<Number> {
        type Operation = (fn(i64, i64) -> Option<i64>, fn(f64, f64) -> f64);
        let (integers, floats): Operation = match self {
            Arithmetic::Add => (i64::checked_add, |a, b| a + b),
            Arithmetic::Subtract => (i64::checked_sub, |a, b| a - b),
            Arithmetic::Multiply => (i64::checked_mul, |a, b| a * b),
            Arithmetic::Divide => (|_, _| None, |a, b| a / b),
            Arithmetic::Remainder => (i64::checked_rem, |a, b| a % b),
        };
        if let (Number::Integer(left), Number::Integer(right)) = (left, right)
            && let Some(exact) = integers(left, right)
        {
            return Some(Number::Integer(exact));
        }
        Some(floats(left.to_f64(), right.to_f64())).filter(|one| one.is_finite()).map(Number::Float)
    }
}

/// Returns the number of characters, elements or members.
pub(super) fn length(
    value: Value<'_>,
    budget: &mut Budget<'_>,
) -> Result<Option<usize>, BudgetExceeded> {
    let Value::String(text) = value else { return Ok(value.container().map(Container::len)) };
    budget.spend_bytes(text.len())?;
    Ok(Some(text.iter().filter(|&&byte| byte & 0xc0 != 0x80).count()))
}

pub(super) fn to_f64(value: Value<'_>) -> Option<f64> {
    if let Value::Number(number) = value { Some(number.to_f64()) } else { None }
}

fn mean(numbers: &[f64]) -> f64 {
    numbers.iter().sum::<f64>() / numbers.len() as f64
}

/// Returns the standard deviation of a population.
fn standard_deviation(numbers: &[f64]) -> f64 {
    let mean = mean(numbers);
    let squares: f64 = numbers.iter().map(|number| (number - mean).powi(2)).sum();
    (squares / numbers.len() as f64).sqrt()
}

fn copy<'r>(
    value: Option<Value<'_>>,
    budget: &mut Budget<'_>,
) -> Result<Outcome<'r>, BudgetExceeded> {
    let Some(value) = value else { return Ok(Outcome::Nothing) };
    budget.spend(value.size())?;
    Ok(Outcome::Owned(value.into()))
}

fn concat<'r>(
    parts: &[Outcome<'_>],
    budget: &mut Budget<'_>,
) -> Result<Outcome<'r>, BudgetExceeded> {
    let mut text = Vec::new();
    for part in parts {
        let Some(Value::String(part)) = part.single() else { return Ok(Outcome::Nothing) };
        budget.spend(part.len())?;
        text.extend_from_slice(part);
    }
    Ok(Outcome::Owned(Value::String(&text).into()))
}

fn element<'r>(
    list: &Outcome<'_>,
    index: i64,
    budget: &mut Budget<'_>,
) -> Result<Outcome<'r>, BudgetExceeded> {
    let position = |len: usize| {
        let size = usize::try_from(index.unsigned_abs()).ok()?;
        if index < 0 { len.checked_sub(size) } else { Some(size) }
    };
    let element = match list.single().and_then(Value::array) {
        Some(array) => position(array.len()).and_then(|at| array.get(at)),
        None => list.elements(budget)?.and_then(|all| all.get(position(all.len())?).copied()),
    };
    copy(element, budget)
}

fn append<'r>(
    list: &Outcome<'_>,
    tail: &[Outcome<'_>],
    budget: &mut Budget<'_>,
) -> Result<Outcome<'r>, BudgetExceeded> {
    let mut added = Vec::new();
    for argument in tail {
        added.push(match (argument.single(), argument.values()) {
            (Some(value), _) => budget.spend(value.size()).map(|()| value.into())?,
            (None, values) if values.is_empty() => return Ok(Outcome::Nothing),
            (None, values) => array_of(values, budget)?,
        });
    }
    let elements = list.elements(budget)?.unwrap_or_else(|| list.values());
    array_of(elements.into_iter().chain(added.iter().map(Document::root)), budget)
        .map(Outcome::List)
}
