//! The expressions of filters and projections. A comparison holds if it holds for any pair of values that its operands
//! select.

use super::Segment;
use super::budget::{Budget, BudgetExceeded};
use super::function::Function;
use super::outcome::Outcome;
use super::relation::Relation;
use super::select::select;
use crate::document::Document;
use crate::value::Value;
use smallvec::SmallVec;

#[derive(Debug)]
pub(super) enum Expression {
    Literal(Document),
    /// A path from `@`.
    Current(Vec<Segment>),
    /// A path from `$`.
    Root(Vec<Segment>),
    Call(Function, Vec<Expression>),
    /// The first expression if it has a value, and otherwise the second.
    Fallback(Box<[Expression; 2]>),
    /// `||`.
    Any(Vec<Expression>),
    /// `&&`.
    All(Vec<Expression>),
    /// `!`.
    Not(Box<Expression>),
    Compare(Box<(Expression, Relation, Expression)>),
}

/// The values of `$` and `@`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scope<'a> {
    pub(super) root: Value<'a>,
    pub(super) current: Value<'a>,
}

impl Expression {
    /// Evaluates the expression as a condition. A path or a computation holds if it has a value, even `false`.
    pub(super) fn holds(
        &self,
        scope: Scope<'_>,
        budget: &mut Budget<'_>,
    ) -> Result<bool, BudgetExceeded> {
        budget.spend(1)?;
        match self {
            Expression::Any(all) | Expression::All(all) => {
                let decisive = matches!(self, Expression::Any(_));
                for one in all {
                    if one.holds(scope, budget)? == decisive {
                        return Ok(decisive);
                    }
                }
                Ok(!decisive)
            }
            Expression::Not(condition) => Ok(!condition.holds(scope, budget)?),
            Expression::Compare(comparison) => {
                let (left, relation, right) = &**comparison;
                let (left, right) = (left.evaluate(scope, budget)?, right.evaluate(scope, budget)?);
                relation.holds(&left, &right, budget)
            }
            _ => Ok(!self.evaluate(scope, budget)?.values().is_empty()),
        }
    }

    pub(super) fn evaluate<'a>(
        &'a self,
        scope: Scope<'a>,
        budget: &mut Budget<'_>,
    ) -> Result<Outcome<'a>, BudgetExceeded> {
        let mut matches = |segments: &[Segment], start| {
            let nodes = select(segments, start, budget)?;
            let is_static = segments.iter().all(Segment::is_static);
            Ok(if is_static {
                Outcome::Single(nodes.first().copied())
            } else {
                Outcome::Nodes(nodes)
            })
        };
        match self {
            Expression::Literal(literal) => Ok(Outcome::Single(Some(literal.root()))),
            // As in Redis, `$` in a filter within this path means the value that the path starts from.
            Expression::Current(segments) => matches(segments, scope.current),
            Expression::Root(segments) => matches(segments, scope.root),
            Expression::Call(function, arguments) => {
                budget.spend(1 + arguments.len())?;
                let arguments = arguments.iter().map(|one| one.evaluate(scope, budget));
                let arguments = arguments.collect::<Result<SmallVec<[_; 2]>, _>>()?;
                function.call(&arguments, budget)
            }
            Expression::Fallback(both) => {
                let first = both[0].evaluate(scope, budget)?;
                if first.values().is_empty() { both[1].evaluate(scope, budget) } else { Ok(first) }
            }
            _ => Ok(Outcome::Single(Some(Value::Bool(self.holds(scope, budget)?)))),
        }
    }
}
