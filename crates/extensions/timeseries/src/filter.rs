//! Filters on labels.
//!
//! | Predicate | The series |
//! |---|---|
//! | `l=v`, `l=(a,b)` | has the label with one of the values. A filter needs at least one of these *matchers* |
//! | `l!=v`, `l!=(a,b)` | does not have the label with any of the values |
//! | `l=` | does not have the label |
//! | `l!=` | has the label |

use crate::error::Error;
use crate::labels::Labels;

/// The operators, in the order in which they are searched for.
const OPERATORS: [&[u8]; 4] = [b"!=(", b"!=", b"=(", b"="];

/// A condition on one label.
struct Predicate<'a> {
    name: &'a [u8],
    /// The sorted values, or `None` for any value.
    values: Option<Vec<&'a [u8]>>,
    /// Whether the label must be present with one of the values, instead of absent.
    is_required: bool,
}

/// Predicates that must all hold. The default has none.
#[derive(Default)]
pub(crate) struct Filter<'a>(Vec<Predicate<'a>>);

impl<'a> Predicate<'a> {
    fn parse(text: &'a [u8]) -> Option<Predicate<'a>> {
        let occurs =
            |operator: &&[u8]| text.windows(operator.len()).any(|window| window == *operator);
        let operator = OPERATORS.into_iter().find(occurs)?;
        // As in Redis, each character of the operator ends the name and the value.
        let mut parts = text.split(|byte| operator.contains(byte)).filter(|part| !part.is_empty());
        let name = parts.next()?;
        let value = parts.next();
        let values = if operator.ends_with(b"(") {
            let list = value?.strip_suffix(b")")?;
            let mut values: Vec<_> =
                list.split(|&byte| byte == b',').filter(|_| !list.is_empty()).collect();
            values.sort_unstable();
            values.dedup();
            if values.first().is_some_and(|value| value.is_empty()) {
                return None;
            }
            Some(values)
        } else {
            value.map(|value| vec![value])
        };
        Some(Predicate {
            name,
            is_required: operator.starts_with(b"!") == values.is_none(),
            values,
        })
    }

    fn holds(&self, labels: &Labels) -> bool {
        let is_listed =
            |value| self.values.as_ref().is_none_or(|values| values.binary_search(&value).is_ok());
        labels.iter().any(|(name, value)| name == self.name && is_listed(value)) == self.is_required
    }
}

impl<'a> Filter<'a> {
    pub(crate) fn parse(words: &[&'a [u8]]) -> Result<Filter<'a>, Error> {
        let predicates: Option<_> = words.iter().map(|word| Predicate::parse(word)).collect();
        let filter = Filter(predicates.ok_or(Error::Filter)?);
        if filter.matchers().next().is_none() { Err(Error::NoMatcher) } else { Ok(filter) }
    }

    /// Iterates over the names and values of the matchers.
    pub(crate) fn matchers(&self) -> impl Iterator<Item = (&[u8], &[&[u8]])> {
        let required = self.0.iter().filter(|predicate| predicate.is_required);
        required.filter_map(|predicate| Some((predicate.name, predicate.values.as_deref()?)))
    }

    pub(crate) fn matches(&self, labels: &Labels) -> bool {
        self.0.iter().all(|predicate| predicate.holds(labels))
    }
}
