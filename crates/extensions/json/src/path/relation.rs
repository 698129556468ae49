//! The comparison operators of filters.

use super::budget::{Budget, BudgetExceeded};
use super::function::{length, to_f64};
use super::outcome::Outcome;
use super::pattern::Matcher;
use crate::value::Value;
use std::cmp::Ordering;

#[derive(Debug)]
pub(super) enum Relation {
    Equal,
    NotEqual,
    /// `<`, `<=`, `>` or `>=`.
    Order(fn(Ordering) -> bool),
    Matches(Matcher),
    In,
    NotIn,
    SubsetOf,
    AnyOf,
    NoneOf,
    Size,
    Empty,
}

type Verdict = Result<bool, BudgetExceeded>;

impl Relation {
    /// Returns the operator that `word` spells.
    pub(super) fn named(word: &[u8]) -> Option<Relation> {
        Some(match word {
            b"==" => Relation::Equal,
            b"!=" => Relation::NotEqual,
            b"<" => Relation::Order(Ordering::is_lt),
            b"<=" => Relation::Order(Ordering::is_le),
            b">" => Relation::Order(Ordering::is_gt),
            b">=" => Relation::Order(Ordering::is_ge),
            b"=~" => Relation::Matches(Matcher::new(false)),
            b"in" => Relation::In,
            b"nin" => Relation::NotIn,
            b"subsetof" => Relation::SubsetOf,
            b"anyof" => Relation::AnyOf,
            b"noneof" => Relation::NoneOf,
            b"size" | b"sizeof" => Relation::Size,
            b"empty" => Relation::Empty,
            _ => return None,
        })
    }

    pub(super) fn holds(
        &self,
        left: &Outcome<'_>,
        right: &Outcome<'_>,
        budget: &mut Budget<'_>,
    ) -> Verdict {
        if matches!(left, Outcome::Nothing) || matches!(right, Outcome::Nothing) {
            return Ok(false);
        }
        let is_found = match self {
            Relation::In | Relation::NotIn => {
                any_pair(&left.values(), &right.sets(budget)?, |&one, set| {
                    contains(set, one, budget)
                })
            }
            Relation::SubsetOf | Relation::AnyOf | Relation::NoneOf => {
                let lefts = left.sets(budget)?;
                let rights = right.sets(budget)?;
                any_pair(&lefts, &rights, |left, right| self.relates_sets(left, right, budget))
            }
            _ => any_pair(&left.values(), &right.values(), |&a, &b| self.relates(a, b, budget)),
        }?;
        Ok(is_found != matches!(self, Relation::NotEqual | Relation::NotIn))
    }

    /// Applies the operator to one pair. `!=` is applied as `==`, and the caller negates the result for all pairs.
    fn relates(&self, left: Value<'_>, right: Value<'_>, budget: &mut Budget<'_>) -> Verdict {
        budget.spend_bytes(left.size().min(right.size()))?;
        Ok(match (self, left, right) {
            (Relation::Equal | Relation::NotEqual, ..) => is_equal(left, right),
            (Relation::Order(holds), ..) => compare(left, right).is_some_and(holds),
            (Relation::Matches(matcher), Value::String(text), Value::String(pattern)) => {
                matcher.is_match(text, pattern, budget)?
            }
            (Relation::Size, ..) => {
                let len = length(left, budget)?.and_then(|len| u32::try_from(len).ok());
                len.is_some_and(|len| Some(f64::from(len)) == to_f64(right).map(f64::trunc))
            }
            (Relation::Empty, _, Value::Bool(is_empty)) => {
                length(left, budget)?.is_some_and(|len| (len == 0) == is_empty)
            }
            _ => false,
        })
    }

    fn relates_sets(
        &self,
        left: &[Value<'_>],
        right: &[Value<'_>],
        budget: &mut Budget<'_>,
    ) -> Verdict {
        budget.spend(1)?;
        // A subset has no element outside the other set; the other relations depend on an element inside it.
        let is_inside = !matches!(self, Relation::SubsetOf);
        let exists = any(left, |&one| Ok(contains(right, one, budget)? == is_inside))?;
        Ok(exists == matches!(self, Relation::AnyOf))
    }
}

fn any<T>(items: &[T], holds: impl FnMut(&T) -> Verdict) -> Verdict {
    items.iter().map(holds).find(|result| *result != Ok(false)).unwrap_or(Ok(false))
}

fn any_pair<L, R>(lefts: &[L], rights: &[R], mut holds: impl FnMut(&L, &R) -> Verdict) -> Verdict {
    any(lefts, |left| any(rights, |right| holds(left, right)))
}

fn contains(set: &[Value<'_>], value: Value<'_>, budget: &mut Budget<'_>) -> Verdict {
    budget.spend(1)?;
    any(set, |&element| Relation::Equal.relates(element, value, budget))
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
