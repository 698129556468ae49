//! Filter expressions. A comparison holds if it holds for any pair of values that its operands select.

use super::Segment;
use super::select::{Budget, BudgetExceeded, Matches, select};
use crate::document::Document;
use crate::value::Value;
use regex::bytes::Regex;
use std::cmp::Ordering;
use std::sync::OnceLock;

/// The cost, in evaluation steps, of compiling a regular expression that comes from the document.
const COMPILATION_STEPS: usize = 1000;
/// The number of bytes that one step compares or searches.
const STEP_BYTES: usize = 16;

#[derive(Debug)]
pub(super) enum Filter {
    /// Holds if all conditions of any alternative hold.
    Any(Vec<Vec<Filter>>),
    Exists(Operand),
    Compare(Box<(Operand, Operator, Operand)>),
}

#[derive(Debug)]
pub(super) enum Operand {
    Literal(Document),
    /// A path from `@`.
    Current(Vec<Segment>),
    /// A path from `$`.
    Root(Vec<Segment>),
}

#[derive(Debug)]
pub(super) enum Operator {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    /// `=~`, with the first pattern that it has compiled. An invalid pattern matches nothing.
    Matches(OnceLock<(Box<[u8]>, Option<Regex>)>),
}

impl Filter {
    pub(super) fn holds(
        &self,
        root: Value<'_>,
        current: Value<'_>,
        budget: &mut Budget,
    ) -> Result<bool, BudgetExceeded> {
        budget.spend(1)?;
        match self {
            Filter::Any(alternatives) => any(alternatives, |conditions| {
                any(conditions, |one| Ok(!one.holds(root, current, budget)?)).map(|fails| !fails)
            }),
            Filter::Exists(operand) => Ok(!operand.values(root, current, budget)?.is_empty()),
            Filter::Compare(comparison) => {
                let (left, operator, right) = &**comparison;
                let lefts = left.values(root, current, budget)?;
                let rights = right.values(root, current, budget)?;
                let is_found = any(&lefts, |&left| {
                    any(&rights, |&right| operator.relates(left, right, budget))
                })?;
                Ok(is_found != matches!(operator, Operator::NotEqual))
            }
        }
    }
}

impl Operand {
    fn values<'a>(
        &'a self,
        root: Value<'a>,
        current: Value<'a>,
        budget: &mut Budget,
    ) -> Result<Matches<'a>, BudgetExceeded> {
        match self {
            Operand::Literal(literal) => Ok(std::iter::once(literal.root()).collect()),
            // As in Redis, `$` in a filter within this path means the value that the path starts from.
            Operand::Current(segments) => select(segments, current, budget),
            Operand::Root(segments) => select(segments, root, budget),
        }
    }
}

impl Operator {
    /// Applies the operator to one pair. `!=` is applied as `==`, and the caller negates the result for all pairs.
    fn relates(
        &self,
        left: Value<'_>,
        right: Value<'_>,
        budget: &mut Budget,
    ) -> Result<bool, BudgetExceeded> {
        budget.spend(1 + left.size().min(right.size()) / STEP_BYTES)?;
        Ok(match self {
            Operator::Equal | Operator::NotEqual => is_equal(left, right),
            Operator::Less => compare(left, right).is_some_and(Ordering::is_lt),
            Operator::LessOrEqual => compare(left, right).is_some_and(Ordering::is_le),
            Operator::Greater => compare(left, right).is_some_and(Ordering::is_gt),
            Operator::GreaterOrEqual => compare(left, right).is_some_and(Ordering::is_ge),
            Operator::Matches(first) => {
                let (Value::String(text), Value::String(pattern)) = (left, right) else {
                    return Ok(false);
                };
                budget.spend(text.len() / STEP_BYTES)?;
                let compile = || Regex::new(str::from_utf8(pattern).ok()?).ok();
                let (first_pattern, regex) = first.get_or_init(|| (pattern.into(), compile()));
                if **first_pattern == *pattern {
                    regex.as_ref().is_some_and(|regex| regex.is_match(text))
                } else {
                    budget.spend(COMPILATION_STEPS)?;
                    compile().is_some_and(|regex| regex.is_match(text))
                }
            }
        })
    }
}

fn any<T>(
    items: &[T],
    mut holds: impl FnMut(&T) -> Result<bool, BudgetExceeded>,
) -> Result<bool, BudgetExceeded> {
    items.iter().map(&mut holds).find(|result| *result != Ok(false)).unwrap_or(Ok(false))
}

/// Orders two scalars of the same type.
fn compare(left: Value<'_>, right: Value<'_>) -> Option<Ordering> {
    match (left, right) {
        (Value::Null, Value::Null) => Some(Ordering::Equal),
        (Value::Bool(left), Value::Bool(right)) => Some(left.cmp(&right)),
        (Value::Number(left), Value::Number(right)) => left.compare(right),
        (Value::String(left), Value::String(right)) => Some(left.cmp(right)),
        _ => None,
    }
}

/// Tests deep equality, in which `1` equals `1.0`.
fn is_equal(left: Value<'_>, right: Value<'_>) -> bool {
    match (left, right) {
        (Value::Array(left), Value::Array(right)) => {
            left.len() == right.len()
                && left.values().zip(right.values()).all(|(a, b)| is_equal(a, b))
        }
        (Value::Object(left), Value::Object(right)) => {
            left.len() == right.len()
                && left.items().all(|(name, a)| right.member(name).is_some_and(|b| is_equal(a, b)))
        }
        _ => compare(left, right) == Some(Ordering::Equal),
    }
}
