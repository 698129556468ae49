//! Evaluates a path. Matches are reported depth-first, in document order within each segment.

use super::budget::{Budget, BudgetExceeded};
use super::expression::Scope;
use super::outcome::Matches;
use super::{Path, Segment};
use crate::location::{Location, Step};
use crate::value::{Container, Value};

impl Path {
    /// Returns the values that the path selects in the document `root`.
    ///
    /// # Errors
    /// Returns an error if the evaluation exceeds `budget`.
    pub fn select<'a>(
        &self,
        root: Value<'a>,
        budget: &mut Budget<'_>,
    ) -> Result<Matches<'a>, BudgetExceeded> {
        select(&self.segments, root, budget)
    }

    /// Returns the locations of the values that the path selects.
    pub(crate) fn locate(
        &self,
        root: Value<'_>,
        budget: &mut Budget<'_>,
    ) -> Result<Vec<Location>, BudgetExceeded> {
        let mut locations = Vec::new();
        let found = &mut |_, trail: Option<&Trail<'_>>| {
            let links = std::iter::successors(trail, |link| link.parent);
            let mut location: Location = links.map(Trail::step).collect();
            location.reverse();
            let cost = location.iter().map(|step| 1 + step.name().len() / 32).sum();
            locations.push(location);
            cost
        };
        Evaluation { root, budget, found }.visit(&self.segments, root, None)?;
        Ok(locations)
    }
}

pub(super) fn select<'a>(
    segments: &[Segment],
    root: Value<'a>,
    budget: &mut Budget<'_>,
) -> Result<Matches<'a>, BudgetExceeded> {
    let mut matches = Matches::new();
    let found = &mut |value, _: Option<&Trail<'_>>| {
        matches.push(value);
        1
    };
    Evaluation { root, budget, found }.visit(segments, root, None)?;
    Ok(matches)
}

/// The way from the current value back to the root.
struct Trail<'a> {
    parent: Option<&'a Trail<'a>>,
    position: usize,
    /// The name of a member.
    name: Option<&'a [u8]>,
}

impl Trail<'_> {
    fn step(&self) -> Step {
        self.name.map_or(Step::Index(self.position), |name| Step::Name(name.into()))
    }
}

struct Evaluation<'a, 'b, 'r> {
    root: Value<'a>,
    budget: &'b mut Budget<'r>,
    /// Records a match and returns the number of steps that it costs.
    found: &'b mut dyn FnMut(Value<'a>, Option<&Trail<'_>>) -> usize,
}

impl<'a> Evaluation<'a, '_, '_> {
    fn visit(
        &mut self,
        segments: &[Segment],
        value: Value<'a>,
        trail: Option<&Trail<'_>>,
    ) -> Result<(), BudgetExceeded> {
        let Some((segment, rest)) = segments.split_first() else {
            return self.budget.spend((self.found)(value, trail));
        };
        self.budget.spend(1)?;
        // Every segment selects items, and `..` is followed by such a segment.
        let Some(container) = value.container() else { return Ok(()) };
        match segment {
            Segment::Name(_) | Segment::Index(_) => self.visit_one(segment, rest, value, trail),
            Segment::Union(all) => all.iter().try_for_each(|one| {
                self.budget.spend(1)?;
                self.visit_one(one, rest, value, trail)
            }),
            &Segment::Slice { start, end, step } => {
                let Some(array) = value.array() else { return Ok(()) };
                let range = clamp(start, array)..clamp(end, array);
                self.budget.spend(range.len())?;
                let elements = range.clone().zip(array.items_from(range.start));
                elements.step_by(step).try_for_each(|(position, (_, element))| {
                    self.visit(rest, element, Some(&Trail { parent: trail, position, name: None }))
                })
            }
            Segment::Wildcard | Segment::Descendants | Segment::Filter(_) => {
                let mut next = rest;
                if let Segment::Descendants = segment {
                    self.visit(rest, value, trail)?;
                    next = segments;
                }
                for (position, (name, item)) in container.items().enumerate() {
                    if let Segment::Filter(filter) = segment
                        && !filter.holds(Scope { root: self.root, current: item }, self.budget)?
                    {
                        continue;
                    }
                    let name = value.object().map(|_| name);
                    self.visit(next, item, Some(&Trail { parent: trail, position, name }))?;
                }
                Ok(())
            }
        }
    }

    /// Visits the item that a name or an index selects.
    fn visit_one(
        &mut self,
        segment: &Segment,
        rest: &[Segment],
        value: Value<'a>,
        parent: Option<&Trail<'_>>,
    ) -> Result<(), BudgetExceeded> {
        let (position, name, item) = match (segment, value) {
            (Segment::Name(name), Value::Object(object)) => (0, Some(&**name), object.member(name)),
            (&Segment::Index(index), Value::Array(array)) => {
                let position = clamp(index, array);
                (position, None, array.get(position))
            }
            _ => return Ok(()),
        };
        item.map_or(Ok(()), |item| self.visit(rest, item, Some(&Trail { parent, position, name })))
    }
}

/// Converts an index to a position from 0 to the length. As in Redis, an index before the start selects the first element.
fn clamp(index: i64, array: Container<'_>) -> usize {
    let size = usize::try_from(index.unsigned_abs()).unwrap_or(usize::MAX);
    if index < 0 { array.len().saturating_sub(size) } else { size.min(array.len()) }
}
