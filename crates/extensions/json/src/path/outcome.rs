//! The result of an expression: values of the document, or values that were computed from them.

use super::budget::{Budget, BudgetExceeded};
use crate::document::Document;
use crate::number::Number;
use crate::packed::{self, Shape};
use crate::value::{Container, Value};
use smallvec::SmallVec;

/// The values that a path selects.
pub(crate) type Matches<'a> = SmallVec<[Value<'a>; 2]>;

#[derive(Debug)]
pub(crate) enum Outcome<'a> {
    /// The match of a path of names and indexes, a literal, or a computed number or boolean.
    Single(Option<Value<'a>>),
    /// The matches of any other path.
    Nodes(Matches<'a>),
    /// A computed value.
    Owned(Document),
    /// Computed values, as an array.
    List(Document),
    /// The computation is undefined for its operands. Unlike a path without matches, this is not unequal to anything.
    Nothing,
}

impl Outcome<'_> {
    /// Returns a number. A float that is not finite is undefined.
    pub(super) fn of_number<'r>(number: Option<Number>) -> Outcome<'r> {
        let number = number.filter(|number| number.to_f64().is_finite());
        number.map_or(Outcome::Nothing, |number| Outcome::Single(Some(Value::Number(number))))
    }

    pub(crate) fn values(&self) -> Matches<'_> {
        match self {
            Outcome::Single(value) => value.iter().copied().collect(),
            Outcome::Nodes(nodes) => Matches::from_slice(nodes),
            Outcome::Owned(document) => Matches::from_slice(&[document.root()]),
            Outcome::List(list) => {
                list.root().array().into_iter().flat_map(Container::values).collect()
            }
            Outcome::Nothing => Matches::new(),
        }
    }

    /// Returns the value if there is exactly one. A computed list counts as one array.
    pub(super) fn single(&self) -> Option<Value<'_>> {
        match self {
            Outcome::Single(value) => *value,
            Outcome::Nodes(nodes) => nodes.first().copied().filter(|_| nodes.len() == 1),
            Outcome::Owned(document) | Outcome::List(document) => Some(document.root()),
            Outcome::Nothing => None,
        }
    }

    pub(super) fn number(&self) -> Option<Number> {
        if let Value::Number(number) = self.single()? { Some(number) } else { None }
    }

    /// Returns the operand of an array function: the elements of a single array, or else the matches of a path that
    /// can have several.
    pub(super) fn elements(
        &self,
        budget: &mut Budget<'_>,
    ) -> Result<Option<Matches<'_>>, BudgetExceeded> {
        if let Some(array) = self.single().and_then(Value::array) {
            budget.spend(array.len())?;
            return Ok(Some(array.values().collect()));
        }
        Ok(matches!(self, Outcome::Nodes(_)).then(|| self.values()))
    }

    /// Returns the operands of a set relation: each array that was matched, or else [`Outcome::elements`].
    pub(super) fn sets(&self, budget: &mut Budget<'_>) -> Result<Vec<Matches<'_>>, BudgetExceeded> {
        let mut sets = Vec::new();
        if let Outcome::Nodes(nodes) = self {
            for array in nodes.iter().filter_map(|node| node.array()) {
                budget.spend(array.len())?;
                sets.push(array.values().collect());
            }
        }
        if sets.is_empty() {
            sets.extend(self.elements(budget)?);
        }
        Ok(sets)
    }
}

/// Copies `values` into an array.
pub(super) fn array_of<'a>(
    values: impl IntoIterator<Item = Value<'a>>,
    budget: &mut Budget<'_>,
) -> Result<Document, BudgetExceeded> {
    let mut out = Vec::new();
    let start = packed::open(&mut out);
    let mut count = 0;
    for value in values {
        budget.spend(value.size())?;
        packed::push_value(&mut out, value);
        count += 1;
    }
    packed::close(&mut out, start, Shape::Array, count);
    Ok(Document::from_packed(out))
}
